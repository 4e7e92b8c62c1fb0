"""What worked with the previous release still works: both binaries get the same files, requests and commands.

A test fails where only the previous release serves a request, keeps a user on one server, exits with 0 or prints a field.
releases/corrections.py lists the exceptions.
"""

from contextlib import closing

import pytest

from releases import scenarios, sites
from releases.pair import Pair, lost_fields

pytestmark = [pytest.mark.differential, pytest.mark.needs("openssl")]


@pytest.fixture
def compare(cluster, previous, pytestconfig):
    def compare(scenario, *arguments):
        with closing(Pair(cluster, previous)) as pair:
            scenario(pair, *arguments)
        assert pair.compared, "nothing worked with the previous release"
        if pair.findings:
            summary = f"regressions since {pair.release}, with --seed {pytestconfig.option.seed}: {len(pair.findings)}"
            pytest.fail("\n\n".join([summary, *pair.findings[:20]]), pytrace=False)

    return compare


def test_names(compare):
    compare(scenarios.names)


def test_configurations(compare, chance, scale):
    compare(scenarios.configurations, chance, 30 * scale)


def test_requests(compare, chance, scale):
    compare(scenarios.requests, chance, 12 * scale)


@pytest.mark.parametrize("machine", sites.MACHINES)
@pytest.mark.parametrize("scenario", [sites.sessions, sites.rooms])
def test_who_stays_together(compare, chance, scenario, machine):
    compare(scenario, chance, sites.MACHINES[machine])


@pytest.mark.parametrize("machine", sites.MACHINES)
def test_a_waiting_crowd(compare, chance, machine):
    compare(sites.crowd, chance, sites.MACHINES[machine])


def test_a_failing_check(compare):
    compare(sites.failing_check)


def test_hosts_that_share_servers(compare, chance, scale):
    compare(sites.shared_servers, chance, 30 * scale)


def test_a_slow_report(compare):
    compare(scenarios.slow_report)


def test_the_request_log(compare, chance):
    compare(scenarios.request_log, chance)


@pytest.mark.parametrize("kind", scenarios.CERTIFICATES)
def test_certificates(compare, kind):
    compare(scenarios.certificates, kind)


def test_daily_work(compare, chance, scale):
    compare(scenarios.daily_work, chance, 6 * scale)


@pytest.mark.parametrize("state", ["crashed", "running"])
@pytest.mark.parametrize("way_back", scenarios.RETURNS)
def test_a_bad_release(compare, chance, way_back, state):
    compare(scenarios.bad_release, chance, way_back, state == "crashed")


def test_only_lost_and_retyped_fields_count():
    old = [{"status": 200, "tries": [{"ms": 1}], "note": "a"}, {"status": 502, "tries": []}]
    assert lost_fields(old, [{"status": 2.5, "tries": [], "added": 1}]) == []
    assert lost_fields(old, [{"status": 200, "tries": [{"ms": "1"}]}, {"tries": []}]) == [
        ".status was number, and is absent or number",
        ".tries[].ms was number, and is str",
    ]
