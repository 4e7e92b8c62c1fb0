"""A node behaves as a service should: it notifies systemd, reopens its log, survives a lack of descriptors and stops cleanly."""

import http.client
import json
import os
import re
import signal
import socket
import time
from contextlib import ExitStack, closing, suppress

import pytest

from harness import ROOT, VIP, wait
from harness.network import TIMEOUT


@pytest.fixture
def node(cluster):
    """A single node without a VIP, not yet started. It has a TCP frontend on port 81, and an access log."""
    cluster.start_api()
    cluster.config["frontends"] += [{"name": "stream", "mode": "tcp", "port": 81, "backend": "api"}]
    cluster.config["backends"][0]["check"] = {"type": "http", "timeout": "30s"}
    cluster.config |= {"vip": None, "workers": 1, "log": {"access": {"to": "access.log"}}, "timeouts": {"drain": "1s"}}
    return cluster.add_nodes(1)[0]


def connect(node, port=80):
    connection = http.client.HTTPConnection(node.address, port, timeout=TIMEOUT)
    # A connection that the node has closed must fail the test.
    connection.auto_open = False
    with node.cluster.client.entered():
        connection.connect()
    return closing(connection)


def served(connection, target="/"):
    connection.request("GET", target)
    return b"API #1" in connection.getresponse().read()


def test_a_node_without_descriptors_serves_the_clients_that_are_connected(cluster, node):
    node.configure()
    node.start("prlimit", "--nofile=128")
    cluster.wait_until_healthy()
    with connect(node) as kept, ExitStack() as crowd:
        assert served(kept)
        for _ in range(150):
            crowd.enter_context(connect(node))
        node.process.wait_for("a worker has reached its connection limit (limits.connections, ulimit -n)")
        assert all(served(kept) for _ in range(5))
    wait("new clients to be served", lambda: cluster.serves(node.address))
    wait("the metric", lambda: re.search(r'triad_accept_pauses_total{reason="full"} [1-9]', node.get(f"{node.url}/metrics")))


def test_sigusr1_reopens_the_access_log(cluster, node):
    cluster.start()
    log = node.folder / "access.log"
    with connect(node) as client:
        assert served(client, "/?before")
        wait("a line in the log", lambda: '"target":"/?before"' in log.read_text())
        rotated = log.rename(node.folder / "access.log.1")
        node.process.popen.send_signal(signal.SIGUSR1)
        wait("a new log", log.exists)
        assert served(client, "/?after")
    wait("a line in the new log", lambda: '"target":"/?after"' in log.read_text())
    assert "?after" not in rotated.read_text()
    assert "\ntriad_access_log_dropped_total 0\n" in wait("the metrics", lambda: node.get(f"{node.url}/metrics"))


def test_a_stop_resets_and_logs_the_connections_that_outlast_the_drain(cluster, node):
    cluster.start()
    with connect(node, 81) as stream:
        assert served(stream)
        with connect(node) as last:
            assert served(last, "/?last")
        assert node.process.stop() == 0
        # An orderly close would tell the client that the server had finished.
        with pytest.raises(ConnectionResetError):
            stream.sock.recv(1)
    lines = [json.loads(line) for line in (node.folder / "access.log").read_text().splitlines()]
    assert "/?last" in [line.get("target") for line in lines]
    assert [line["end"] for line in lines if line["frontend"] == "stream"] == ["KD"]


@pytest.mark.needs("nft")
def test_a_node_notifies_systemd_and_needs_only_the_capabilities_of_its_unit(cluster):
    def hear(start):
        """Reads notifications up to the next one that starts with this text."""
        wait(f"the notification {start}", lambda: systemd.recv(4096).decode().startswith(start))

    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    events = node.folder / "events"
    events.touch()
    node.configure(timeouts={"drain": "200ms"}, notify={"command": ["/bin/sh", "-c", f"cat >>{events}"]})
    capabilities = re.findall(r"^CapabilityBoundingSet=(.*)", (ROOT / "cluster/triad.service").read_text(), re.MULTILINE)[0]
    bounding_set = ",".join(["-all", *capabilities.lower().replace("cap_", "+").split()])
    # The default queue of ten notifications would overflow while the test waits for something else.
    node.run("sh", "-c", "echo 1000 >/proc/sys/net/unix/max_dgram_qlen").expect()
    with node.entered():
        systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    with systemd:
        systemd.bind(str(cluster.folder / "notify"))
        systemd.settimeout(TIMEOUT)
        process = node.spawn(
            node.name,
            *("setpriv", f"--bounding-set={bounding_set}", "--no-new-privs", cluster.binary, "run"),
            NOTIFY_SOCKET=systemd.getsockname(),
            WATCHDOG_USEC="600000",
            TRIAD_NODE=node.name,
            TRIAD_CONFIG=str(node.file),
        )
        hear("READY=1")
        hear("STATUS=leader")
        hear("WATCHDOG=1")
        wait("the notify command", lambda: re.search(rf'"event":"vip-acquired".*"vips":\["{VIP}/32"\]', events.read_text()))
        wait("the VIP to serve", cluster.serves)
        process.wait_for("the nftables gate protects")

        process.popen.send_signal(signal.SIGHUP)
        hear("RELOADING=1")
        hear("READY=1")

        # No other process pings the watchdog for a main process that hangs.
        process.popen.send_signal(signal.SIGSTOP)
        os.waitpid(process.popen.pid, os.WUNTRACED)
        systemd.setblocking(False)
        with suppress(BlockingIOError):
            while systemd.recv(4096):
                pass
        systemd.settimeout(1.5)
        with pytest.raises(TimeoutError):
            systemd.recv(4096)
        systemd.settimeout(TIMEOUT)
        process.popen.send_signal(signal.SIGCONT)
        hear("WATCHDOG=1")

        process.popen.send_signal(signal.SIGTERM)
        hear("STOPPING=1")
        assert process.popen.wait(TIMEOUT) == 0
    wait("the last event", lambda: re.findall(r'"event":"(vip-\w+)"', events.read_text())[-1] == "vip-released")


@pytest.mark.needs("nft")
def test_a_stopping_node_waits_for_a_stalled_fence_to_release_the_vip(cluster):
    """Without the event, the notify command would leave the VIP's services running on this machine."""
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), timeouts={"drain": "200ms"})
    fence = int(node.run("pgrep", "--parent", str(node.process.popen.pid), "--exact", "triad-fence").expect())
    os.kill(fence, signal.SIGSTOP)
    node.process.popen.terminate()
    node.process.wait_for("leader-lost")
    time.sleep(1.5)
    os.kill(fence, signal.SIGCONT)
    assert node.process.popen.wait(TIMEOUT) == 0
    assert re.findall(r" (vip-acquired|vip-released): ", node.process.output)[-1] == "vip-released"
