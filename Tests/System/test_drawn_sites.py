"""`cluster/compare --sick --against` draws varied sites and tells regressions from noise, and this version has none."""

import sys
from dataclasses import replace

import pytest

from harness import ROOT
from releases.corrections import TRADES, Trade

sys.path.append(str(ROOT / "cluster/lib/comparing/sick"))
import regressions  # noqa: E402
from judging import MEASURES, Figures, excuse, losses  # noqa: E402
from sites import SITE_FAULTS, draw  # noqa: E402
from traffic import Traffic  # noqa: E402

USUAL = Figures(requests=500, failed=20, timely=480, p99_ms=300, lost_sessions=10)
SLOW = replace(USUAL, p99_ms=2800)
STICKY = replace(draw(1), has_cookie=True)


@pytest.mark.slow
def test_no_drawn_site_is_worse_than_with_the_previous_release(cluster, previous, chance):
    binaries = ["--binary", cluster.binary, "--against", previous]
    sites = ["--seed", str(chance.randrange(10**6)), "--sites", "15"]
    process = cluster.host("compare").spawn("compare", ROOT / "cluster/compare", "--sick", *binaries, *sites)
    assert process.popen.wait(1200) == 0, process.output


def test_a_seed_decides_the_site_and_its_requests():
    def schedule(seed):
        traffic = Traffic(draw(seed))
        return traffic.site, [*traffic.disturbances(start=0), *traffic.clicks(start=0)]

    assert all(schedule(seed) == schedule(seed) != schedule(seed + 1) for seed in range(5))
    assert {draw(seed).fault for seed in range(500)} == SITE_FAULTS.keys()


def test_only_clear_differences_are_losses():
    close = Figures(requests=500, failed=26, timely=450, p99_ms=700, lost_sessions=14)
    bad = Figures(requests=500, failed=45, timely=300, p99_ms=2800, lost_sessions=20)
    assert losses(USUAL, close) == losses(bad, USUAL) == set()
    assert losses(USUAL, bad) == MEASURES.keys()


def test_serving_clients_comes_first():
    assert excuse("p99_ms", STICKY, "0.2.1", USUAL, replace(SLOW, failed=0), {})
    trades = {"sessions": Trade("0.2.1", "Users lost sessions.", loses={"failed": 1}, gains="lost_sessions")}
    assert not excuse("failed", STICKY, "0.2.1", USUAL, replace(USUAL, failed=60, lost_sessions=0), trades)


def test_a_trade_excuses_only_what_it_names():
    trades = {"sessions": Trade("0.2.9", "Users lost sessions.", {"p99_ms": 2500}, "lost_sessions", {"has_cookie": (True,)})}
    traded = replace(SLOW, lost_sessions=0)
    assert excuse("p99_ms", STICKY, "0.2.9", USUAL, traded, trades) == "sessions"
    assert not excuse("p99_ms", STICKY, "0.2.9", USUAL, traded, {})
    assert not excuse("p99_ms", STICKY, "0.2.10", USUAL, traded, trades)
    assert not excuse("p99_ms", STICKY, "0.2.9", USUAL, SLOW, trades)
    assert not excuse("timely", STICKY, "0.2.9", USUAL, traded, trades)
    assert not excuse("p99_ms", replace(STICKY, has_cookie=False), "0.2.9", USUAL, traded, trades)


def test_a_trade_excuses_no_loss_beyond_its_bound():
    trades = {"sessions": Trade("0.2.9", "Users lost sessions.", {"p99_ms": 2500, "failed": 0.1}, None)}
    for measure, highest in (("p99_ms", 2800), ("failed", 70)):
        assert excuse(measure, STICKY, "0.2.9", USUAL, replace(USUAL, **{measure: highest}), trades)
        assert not excuse(measure, STICKY, "0.2.9", USUAL, replace(USUAL, **{measure: highest + 1}), trades)


def test_the_trades_name_known_measures_and_fields():
    for trade in TRADES.values():
        assert {*trade.loses, trade.gains} <= {*MEASURES, None}
        assert all(hasattr(STICKY, name) for name in trade.where)


@pytest.mark.parametrize(
    ("rounds", "is_worse"),
    [([USUAL], False), ([SLOW, SLOW, USUAL], False), ([SLOW, replace(USUAL, failed=90)], False), ([SLOW] * 3, True)],
)
def test_a_finding_shows_in_every_round(monkeypatch, rounds, is_worse):
    remaining = list(rounds)
    monkeypatch.setattr(regressions, "measure_together", lambda binaries, site: [remaining.pop(0), USUAL])
    report = regressions.examine(STICKY, regressions.Binary("new", "1.0.2"), [regressions.Binary("old", "1.0.1")], rounds=3)
    assert (report.is_worse, remaining) == (is_worse, [])
    assert report.lines[-1].endswith("--binary new --against old --seed 1") == is_worse
