"""The owner is stopped or hands over. With the gate nothing breaks, and without it only what is under way."""

import signal
import socket
from contextlib import suppress

import pytest

from harness import VIP, wait
from harness.failover import (
    ELECTION,
    SLACK,
    Clients,
    agree,
    also_timed,
    besides,
    bring_back,
    no_harm,
    now,
    outage,
    prepare,
    start,
    wait_for_gates,
)

pytestmark = pytest.mark.needs("nft", "curl")


def test_a_rolling_restart_moves_the_vip_once_and_breaks_nothing(cluster, ownership):
    prepare(cluster)
    start(cluster, timeouts={"drain": "10m"})
    wait_for_gates(cluster)
    first = ownership.owner()
    # A WebSocket never ends by itself, so it would last as long as the drain.
    with no_harm(cluster, websockets=0):
        with no_harm(cluster) as clients:
            for node in besides(cluster, first):
                assert node.process.stop() == 0
                bring_back(cluster, node)
                wait(f"{node} to be ready", lambda: node.run("curl", "-f", f"{node.url}/ready").code == 0)
            # A node that has just started may have forgotten a lease, which a new owner would have to wait for.
            wait("that lease to expire", lambda: node.status()["uptimeSeconds"] > ELECTION)
            first.process.popen.send_signal(signal.SIGTERM)
            second = ownership.owner(besides=first)
            clients.wait_until_served()
            assert first.process.running
        wait(f"{first} to end with its last connection", lambda: not first.process.running)
        assert first.process.popen.returncode == 0
        bring_back(cluster, first)
    assert ownership.history() == [first, second]


def test_endless_connections_are_closed_at_the_end_of_the_drain_and_no_sooner(cluster, ownership):
    prepare(cluster)
    start(cluster, timeouts={"drain": "3s"})
    wait_for_gates(cluster)
    former = ownership.owner()
    clients = Clients(cluster, f"http://{VIP}/", timeout=20)
    # This client only reads, so it notices the end only if the node closes the connection.
    with cluster.client.entered(), socket.create_connection((VIP, 80), 20) as idle:
        idle.sendall(b"GET /slow?bytes=2&seconds=600 HTTP/1.1\r\nHost: test\r\n\r\n")
        assert idle.recv(4096).startswith(b"HTTP/1.1 200")
        drained = now() + 3
        former.process.popen.send_signal(signal.SIGTERM)
        with suppress(ConnectionResetError):
            assert idle.recv(4096) == b""
        assert now() > drained - 0.2
    clients.finish()
    assert "websocket-1" in [one.who for one in clients.failures()]
    assert [one for one in clients.failures() if one.end < drained - 0.2] == []
    wait(f"{former} to end", lambda: not former.process.running)
    assert former.process.popen.returncode == 0 and len(ownership.history()) == 2


@also_timed
def test_without_the_gate_only_requests_under_way_fail(cluster, ownership, timed):
    def move(action, *arguments):
        former, changes = ownership.owner(), len(ownership.changes)
        clients = Clients(cluster, f"http://{VIP}/", timeout=0.25 if timed else 3, rate=200 if timed else 20)
        began = now()
        action(*arguments)
        owner = ownership.owner(besides=former)
        clients.wait_until_served()
        arrived = now()
        clients.finish()
        assert [one for one in clients.failures() if one.end < began or one.start > arrived] == []
        assert not timed or (clients.outage() <= 0.05 * SLACK and ownership.longest_gap(changes) <= 0.01 * SLACK)
        wait(f"a leader after {former}", lambda: agree(besides(cluster, former)))
        return owner

    prepare(cluster, "wait", long_lease=not timed)
    start(cluster, timeouts={"drain": "500ms"})
    first = ownership.owner()
    second, third = besides(cluster, first)
    assert move(lambda: third.triad("handover", "--to", second.name).expect()) is second
    after_stop = move(second.process.stop)
    assert second.process.popen.returncode == 0
    bring_back(cluster, second)
    # A node that has just started may have forgotten whom it followed. That must not hold up a planned move.
    last = move(lambda: second.triad("handover").expect())
    assert ownership.history() == [first, second, after_stop, last]


def test_an_owner_that_is_made_a_witness_hands_over(cluster, ownership):
    prepare(cluster)
    start(cluster)
    witness = ownership.owner()
    members = [one | {"votesOnly": one["id"] == witness.name} for one in cluster.config["nodes"]]
    with no_harm(cluster, websockets=0):
        for node in cluster.nodes:
            node.configure(nodes=members)
            node.process.popen.send_signal(signal.SIGHUP)
        owner = ownership.owner(besides=witness)
    assert owner.triad("handover", "--to", witness.name).code != 0
    (last,) = besides(cluster, witness, owner)
    with outage(cluster, False, 0):
        owner.kill()
        assert ownership.owner(besides=owner) is last
    bring_back(cluster, owner)
    assert ownership.history() == [witness, owner, last]
