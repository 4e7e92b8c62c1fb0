"""Reloads fail no request and leak nothing. A rejected file changes nothing, and nodes name what differs between their files."""

import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from harness import VIP, wait
from harness.operations import CHECK, agree, backend, member, prepare

pytestmark = [pytest.mark.needs("nft"), pytest.mark.usefixtures("ownership")]
REJECTED = "the new configuration file was rejected, and the old one stays in use: "


@pytest.fixture(autouse=True)
def nodes(cluster):
    prepare(cluster, servers=4)
    return cluster.start(backends=[backend(1, 2, 3)])


def changed(port=8081, timeout="17s"):
    """Another name and backend for the clients' frontend, one more frontend, one server less, other timeouts and limits."""
    second = backend(1, 2, 4, name="second", balance="leastconn", check={"type": "tcp", "timeout": "3s"})
    return {
        "frontends": [{"name": "web", "port": 80, "backend": "second"}, {"name": "extra", "port": port, "backend": "api"}],
        "backends": [second, backend(1, 2, balance="leastconn")],
        "timeouts": {"keepAlive": "15s", "server": timeout, "drain": "4s"},
        "limits": {"retries": 3, "connections": 5000, "headers": 90},
    }


def reload(nodes, sections):
    for node in nodes:
        node.reload(**sections).expect()


def hang_up(node, **sections):
    """Reloads as a service manager does."""
    node.configure(**sections)
    node.process.popen.send_signal(signal.SIGHUP)


def names(status):
    return [one["name"] for one in status["traffic"]["frontends"] + status["backends"]]


def descriptors(node):
    """The numbers of the main process's TCP connections and of its other descriptors."""
    process, links = Path(f"/proc/{node.process.popen.pid}"), []
    for path in (process / "fd").iterdir():
        with suppress(FileNotFoundError):
            links.append(os.readlink(path))
    sockets = [line.split() for table in ("tcp", "tcp6") for line in (process / "net" / table).read_text().splitlines()[1:]]
    # The state 0A is LISTEN.
    connected = {f"socket:[{words[9]}]" for words in sockets if words[3] != "0A"}
    connections = sum(link in connected for link in links)
    return connections, len(links) - connections


def test_sixty_reloads_under_load_lose_nothing(cluster, nodes, tmp_path):
    owner, log = cluster.owner(), tmp_path / "streams"
    connections, others = descriptors(owner)
    options = f"streams http://{VIP}/ --log {log} --downloads 2 --seconds 2 --websockets 1 --patience 30000"
    streams = cluster.client.spawn("streams", cluster.binary, *options.split())
    wait("the first echo", lambda: log.exists() and log.read_text())
    with cluster.no_request_fails():
        for sections in [changed(), changed(8082, "18s"), {}] * 20 + [changed()]:
            reload(nodes, sections)
        agree(nodes, "the last file", lambda status: names(status) == ["web", "extra", "second", "api"])
        wait("the added frontend", lambda: cluster.serves(f"{VIP}:8081"))
        wait("the added servers", lambda: [one["requests"] > 0 for one in owner.servers("second")] == [True] * 3)
        reload(nodes, {})
        wait("the added frontend to close", lambda: not cluster.serves(f"{VIP}:8081"))
    wait("four downloads", lambda: log.read_text().count("download") >= 4)
    streams.stop(signal.SIGINT)
    assert [line for line in log.read_text().splitlines() if line.split()[2] != "ok"] == []
    # A leak would leave a listener for each worker and reload, or its connections. Idle connections to servers may remain,
    # and each worker keeps a pipe that a download has used.
    pipes = max(len(owner.workers()), 2)
    wait("descriptors as before", lambda: (now := descriptors(owner))[0] <= connections + 40 and now[1] <= others + 2 * pipes)


def test_a_rejected_file_changes_nothing_and_is_explained(cluster, nodes):
    owner = cluster.owner()
    digest = wait("a status", owner.status)["state"]["configDigest"]
    other_program = owner.spawn("other", cluster.binary, "api", "--id", "7", "--port", "8081")
    other_program.wait_for(":8081")
    with cluster.no_request_fails():
        for sections, reason in [
            ({"backends": [backend(1, 2, 3, balance="roundrobbin")]}, "backends[0].balance"),
            (changed(), "frontend extra ([::]:8081): port 8081 is in use"),
        ]:
            hang_up(owner, **sections)
            wait(f"the reason {reason!r}", lambda: owner.reports(REJECTED, reason))
            status = wait("a status", owner.status)
            assert status["state"]["configDigest"] == digest and names(status) == ["http", "api"]
        other_program.kill()
        for node in nodes:
            hang_up(node, **changed())
        agree(nodes, "the new file", lambda status: names(status) == ["web", "extra", "second", "api"])
        wait("the problem to end", lambda: "configuration file" not in str(owner.status()["problems"]))


def test_nodes_with_different_files_name_the_sections(nodes):
    n1, n2, n3 = nodes
    limits = {"buffer": "32KiB"}
    hang_up(n2, limits=limits)
    wait("the setting that needs a restart", lambda: n2.reports("needs a restart of this node: limits.buffer"))
    # The node still uses the old value.
    assert member(wait("a status", n1.status), n2)["configDiffers"] == []
    hang_up(n2, limits=limits, backends=[backend(1, 2, 3, check=CHECK | {"interval": "2s"})])
    for one, other in [(n1, n2), (n3, n2), (n2, n1), (n2, n3)]:
        wait(f"{one} to see what differs on {other}", lambda: member(one.status(), other)["configDiffers"] == ["backends"])
    assert "differs: backends" in n1.triad("status").out
    assert n2.process.stop() == 0
    wait("the processes of n2 to end", lambda: not n2.pids())
    n2.start()
    wait("both differences", lambda: member(n1.status(), n2)["configDiffers"] == ["backends", "limits"])
