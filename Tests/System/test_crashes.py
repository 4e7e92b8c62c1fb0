"""A bug that crashes a process on all nodes at once costs a short outage, or only the check, name or order that triggers it."""

import signal
import time

import pytest

from harness import ROOT, SERVERS, wait
from harness.network import run

pytestmark = pytest.mark.needs("nft")


def events(node, kind):
    return [event["text"] for event in node.status()["events"] if event["kind"] == kind]


def first_success(log, after):
    """When a request that started after this time was first served, according to the log of `triad load`."""
    requests = [line.split() for line in log.read_text().split("\n")[:-1]]
    return min((int(end) for start, end, outcome, *_ in requests if int(start) > after and outcome == "ok"), default=None)


@pytest.mark.parametrize("timed", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["untimed", "timed"])
def test_all_nodes_crash_at_once_and_restart_in_place(cluster, ownership, scale, timed):
    cluster.start_api()
    nodes = cluster.start()
    log = cluster.folder / "requests"
    cluster.load("--new-connections", "--log", log)
    for crashes in range(1, scale + 1):
        began = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        for node in nodes:
            node.process.popen.send_signal(signal.SIGILL)
            # The first nodes restart while the last one still runs.
            time.sleep(0.03)
        ended = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        outage = (wait("clients to be served", lambda: first_success(log, ended)) - began) / 1e9
        print(f"clients were served {outage:.2f} s after the first crash")
        assert not timed or outage < 1
        for node in nodes:
            wait(f"{node} to restart", lambda: node.process.output.count(" restarted") >= crashes and events(node, "restarted"))
            assert node.process.running
        cluster.wait_until_healthy()
        wait("the VIP to serve", cluster.serves)


@pytest.mark.needs("cc")
def test_work_that_crashes_the_scout_is_quarantined_until_it_is_retried(cluster, ownership, tmp_path):
    def wait_for_health(**expected):
        def agrees(node):
            return {server["id"]: server["health"] for server in node.servers("checked")} == expected

        wait(f"{expected}", lambda: all(agrees(node) for node in nodes))

    def wait_for_quarantine(work, on):
        for node in on:
            wait(f"{node} to quarantine {work}", lambda: work in node.status()["leftOut"])
            wait(f"{node} to report it", lambda: any(f"worked on {work}" in text for text in events(node, "scout-died")))

    library, crashes = tmp_path / "crashing_scout.so", tmp_path / "crashes"
    run("cc", "-shared", "-fPIC", "-o", library, ROOT / "Tests/System/programs/crashing_scout.c", "-ldl").expect()
    crashes.mkdir()
    _, a, b = [cluster.start_api(number, port) for number, port in enumerate([8080, 8081, 8082], 1)]
    servers = [{"id": "a", "address": f"{SERVERS}:8081"}, {"id": "b", "address": f"{SERVERS}:8082"}]
    cluster.config["backends"] += [
        {"name": "checked", "check": {"type": "http", "interval": "300ms", "timeout": "30s"}, "servers": servers},
        {"name": "named", "discover": {"name": "localhost", "port": 8089}},
    ]
    cluster.config |= {"certificates": [{"names": ["shop.example"], "acme": True}], "acme": {"directory": "https://127.0.0.1:9/"}}
    cluster.lengthen_lease()
    for node in (nodes := cluster.add_nodes()):
        node.configure()
        # A backtrace takes seconds of CPU time.
        node.start(LD_PRELOAD=str(library), CRASHES=str(crashes), SWIFT_BACKTRACE="enable=no")
    wait_for_health(a="up", b="up")
    owner = ownership.owner()
    wait("the VIP to serve", cluster.serves)

    with cluster.no_request_fails():
        (crashes / "8081").touch()
        wait_for_quarantine("check checked/a", nodes)
        (crashes / "localhost").touch()
        wait_for_quarantine("name localhost:8089", nodes)
        (crashes / "9").touch()
        owner.triad("certificates", "renew", "shop.example")
        # Only the leader orders certificates.
        wait_for_quarantine("order shop.example", [owner])
    assert ownership.history() == [owner]

    # The other checks continue, and the quarantined server keeps its health.
    a.kill()
    b.kill()
    wait_for_health(a="up", b="down")
    for trigger in crashes.iterdir():
        trigger.unlink()
    for node in nodes:
        node.triad("retry", "checked/a").expect()
        node.triad("retry", "localhost:8089").expect()
    wait_for_health(a="down", b="down")
