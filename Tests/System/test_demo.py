"""`triad demo` runs to its end and sees no second owner. On a quiet machine, its scenarios keep the promised times."""

import os
import signal
import time
from contextlib import suppress

import pytest

from harness import SERVERS, wait
from harness.network import run

pytestmark = pytest.mark.needs("nft")
UNPLANNED = ["kill-main", "kill-all", "crash", "freeze", "cut-off"]
SCENARIOS = [
    *UNPLANNED,
    *["stall", "cut-link", "loss", "no-server", "handovers", "terminate", "rolling", "pair"],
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


def test_a_read_only_proc_sys_is_named_at_once(cluster):
    """As in a container of systemd-nspawn."""
    script = 'mount --bind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys && exec "$0" demo'
    process = cluster.host("demo").spawn("demo", "unshare", "--mount", "sh", "-c", script, cluster.binary)
    process.wait_for("agreed on all nodes")
    assert process.output.startswith("/proc/sys is read-only")
    assert process.stop(signal.SIGINT) == 130


@pytest.mark.parametrize("options", [[], ["--new-connections"]], ids=["keep-alive", "new connections"])
def test_a_client_that_stalls_blames_no_server(cluster, options):
    cluster.start_api()
    wait("the server", lambda: cluster.serves(f"{SERVERS}:8080"))
    url = f"http://{SERVERS}:8080/slow?bytes=100&seconds=0.2"
    load = cluster.client.spawn("load", cluster.binary, "load", url, "--rate", "50", "--timeout", "4s", *options)
    load.wait_for("1 s")
    load.popen.send_signal(signal.SIGSTOP)
    time.sleep(4.5)
    load.popen.send_signal(signal.SIGCONT)
    load.wait_for("7 s")
    assert load.stop(signal.SIGINT) == 0 and "delayed: " in load.output and "fell behind" in load.output, load.output


def family(pid):
    """The process and all its descendants."""
    parents = [tuple(map(int, line.split())) for line in run("ps", "-eo", "pid=,ppid=").expect().splitlines()]
    pids = [pid]
    for member in pids:
        pids += [child for child, parent in parents if parent == member]
    return pids


@pytest.mark.needs("ps")
def test_a_machine_that_stalls_breaks_no_promise(cluster):
    """It runs without real root, as a first demo usually does."""
    unprivileged = ["setpriv", "--bounding-set", "-sys_admin,-net_admin,-sys_nice"]
    if run(*unprivileged, "unshare", "--map-root-user", "--net", "true").code != 0:
        pytest.skip("needs user namespaces")
    process = cluster.host("demo").spawn("demo", *unprivileged, cluster.binary, "demo", "--seconds", "14")
    for step in ("0  start of", "1  kill -9", "2  crash of", "3  restart of"):
        process.wait_for(step)
    pids = family(process.popen.pid)
    for number in (signal.SIGSTOP, signal.SIGCONT):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        time.sleep(2)
    process.popen.wait(300)
    assert "too busy" in process.output and "BROKEN" not in process.output, process.output


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", *(f"--repeat 2 --scenario {name}" for name in SCENARIOS)], ids=["steps", *SCENARIOS])
def test_every_promise_holds(cluster, options):
    code, output = demo(cluster, options)
    assert code == 0 and "every promise held" in output, output
