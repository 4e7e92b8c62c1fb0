"""Test programs that have a harness of their own. The first lines of each say what it proves."""

import re

import pytest

from harness import ROOT
from harness.network import run

# In a PID namespace, none of their processes outlives the test.
ISOLATED = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def script(command, *programs):
    return pytest.param(command, marks=[pytest.mark.long, pytest.mark.needs(*programs)], id=command)


@pytest.mark.parametrize(
    "command",
    [
        script("Tests/HotPath/run --vip", "cc", "nft"),
        script("Tests/Differential/run", "haproxy", "nginx"),
        script("cluster/soak --seconds 15"),
    ],
)
def test_script(cluster, command):
    path, *arguments = command.split()
    process = cluster.host("script").spawn("script", *ISOLATED, ROOT / path, *arguments, "--binary", cluster.binary)
    assert process.popen.wait(900) == 0, process.output[-8000:]


@pytest.mark.slow
def test_libfuzzer():
    """Shows that every target builds with coverage guidance. Longer runs are for changes of a parser."""
    run(ROOT / "Tests/Fuzz/run", "--seconds", "5", "--seed", "1", timeout=3600).expect()


@pytest.mark.slow
def test_the_control_threads_work_grows_linearly():
    script = '. Tests/build.bash; build_swift_tests; "${swift_tests[@]}" --no-parallel --filter SiteSizeTests'
    result = run("env", "-C", ROOT, "bash", "-eo", "pipefail", "-c", script, timeout=3600, TRIAD_TEST_SLOW="1")
    result.expect("Suite SiteSizeTests passed")


@pytest.mark.needs("nm")
def test_the_release_build_has_no_deliberate_faults(binary):
    # The Node module may keep the names of its faults, but not the property that switches them on.
    assert not re.findall(r"V8breakage|Gossip\w*Breakage", run("nm", binary).expect())


@pytest.mark.parametrize(("version", "is_accepted"), [("dev", True), ("v2.3.0", True), ("1.29.2", True), ("1.25.0", False)])
def test_the_compose_scripts_refuse_only_old_versions(version, is_accepted):
    programs = f'docker() {{ [ "$1" = version ]; }}; docker-compose() {{ echo {version}; }}'
    result = run("bash", "-c", f"set -euo pipefail; {programs}; . {ROOT}/cluster/compose.bash; find_compose")
    assert (result.code, result.text) == (0, "") if is_accepted else "too old" in result.text
