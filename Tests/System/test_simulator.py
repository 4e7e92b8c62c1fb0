"""The release build of the simulator (Tests/Simulation/DESIGN.md) finds no violation, and is deterministic."""

import pytest

from harness.network import run

pytestmark = pytest.mark.simulation


@pytest.fixture
def simulate(binary):
    simulator = binary.with_name("simulator")
    if not simulator.exists():
        pytest.skip("needs the simulator in the directory of --binary")
    return lambda options: run("nice", "-n19", simulator, *options.split(), timeout=3600).expect("no violation")


@pytest.mark.parametrize(
    "options",
    [
        "--seeds 300 --seconds 20",
        "--seeds 100 --seconds 20 --nodes 5",
        "--seeds 300 --seconds 10 --bad-disks",
        "--seeds 60 --forced",
        "--seeds 20 --forced --nodes 5",
        "--seeds 150 --survivor",
        "--seeds 40 --survivor --nodes 5",
        "--seeds 10 --survivor --nodes 7",
        "--seeds 200 --seconds 5 --mixed --witness",
        "--seeds 100 --seconds 10 --checks",
        "--seeds 20 --seconds 100 --network",
    ],
)
def test_no_violation(simulate, options):
    simulate(options)


def test_the_same_seeds_give_the_same_trace_in_another_process(simulate):
    first, second = (simulate("--seeds 10 --seconds 20").split("trace ")[1] for _ in range(2))
    assert first == second
