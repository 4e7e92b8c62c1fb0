"""`triad demo` runs to its end and sees no second owner. On a quiet machine, its scenarios keep the promised times."""

import pytest

pytestmark = pytest.mark.needs("nft")
UNPLANNED = ["kill-main", "kill-all", "crash", "freeze", "cut-off"]
SCENARIOS = [
    *UNPLANNED,
    *["stall", "cut-link", "loss", "no-server", "handovers", "terminate", "rolling"],
    *[f"{name} --fencing wait" for name in UNPLANNED],
    *[f"{name} --ipv6" for name in ("crash", "stall", "handovers")],
    *[f"{name} --https" for name in ("kill-all", "crash", "handovers")],
    "crash --timings lan",
]


def demo(cluster, options):
    """Returns the exit code and the output."""
    process = cluster.host("demo").spawn("demo", cluster.binary, "demo", *options.split())
    return process.popen.wait(900), process.output


def test_a_scenario_sees_one_owner_at_a_time(cluster):
    """On a busy machine the demo says that it couldn't measure the promised times, and exits with 1."""
    code, output = demo(cluster, "--scenario crash --repeat 1")
    assert "(active: gate)" in output and "moved after" in output and "never two owners" in output, output
    assert code == (0 if "every promise held" in output else 1)


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", *(f"--repeat 2 --scenario {name}" for name in SCENARIOS)], ids=["steps", *SCENARIOS])
def test_every_promise_holds(cluster, options):
    code, output = demo(cluster, options)
    assert code == 0 and "every promise held" in output, output
