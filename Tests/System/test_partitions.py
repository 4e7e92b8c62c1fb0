"""Gossip is cut or lost. A majority keeps or gets the VIP, a minority never has it, and the nodes name the cause."""

import time
from contextlib import contextmanager

import pytest

from harness import wait
from harness.failover import ELECTION, agree, also_timed, besides, no_harm, outage, prepare, settle, start

pytestmark = pytest.mark.needs("nft")


@contextmanager
def firewall(nodes, hook, condition=""):
    """Drops gossip during the block."""
    chain = f"chain c {{ type filter hook {hook} priority 0; udp dport 7946 {condition} drop; }}"
    for node in nodes:
        node.run("nft", f"table inet wall {{ {chain}; }}").expect()
    yield
    for node in nodes:
        node.run("nft", "delete table inet wall").expect()


def test_one_cut_link_or_packet_loss_changes_nothing(cluster, ownership):
    prepare(cluster)
    start(cluster)
    owner, (first, second) = cluster.owner(), cluster.standbys()
    term = owner.status()["term"]
    with no_harm(cluster):
        for one, other in ((owner, first), (first, second), (second, owner)):
            cluster.cut([one], [other])
            time.sleep(ELECTION)
            cluster.heal()
            settle(cluster)
        with firewall(cluster.nodes, "input", "numgen random mod 100 < 30"):
            time.sleep(ELECTION)
        settle(cluster)
    assert ownership.history() == [owner] and owner.status()["term"] == term


@also_timed
def test_links_fail_in_one_direction(cluster, ownership, timed):
    apis = prepare(cluster, "wait", long_lease=not timed, apis=2)
    start(cluster)
    owner, standbys = cluster.owner(), cluster.standbys()
    # A standby that doesn't hear the leader learns everything from the other one.
    with outage(cluster, timed, 1.5):
        cluster.cut([owner], standbys[:1], one_way=True)
        apis[1].kill()
        wait("the standbys to know", lambda: all(node.servers()[1]["health"] == "down" for node in standbys))
    cluster.heal()
    cluster.start_api(2, 8081)
    settle(cluster)
    # A leader that hears nobody loses its lease, although the others still hear it.
    with outage(cluster, timed, 1.5):
        cluster.cut(standbys, [owner], one_way=True)
        successor = ownership.owner(besides=owner)
        wait("the others to agree", lambda: agree(standbys))
    cluster.heal()
    settle(cluster)
    assert ownership.history() == [owner, successor]


def test_a_minority_never_owns_the_vip(cluster, ownership):
    def assert_no_owner(nodes):
        # Until the lease of 150 ms has expired, an owner that lost the VIP may take it back.
        time.sleep(0.15)
        wait("the VIP to be released", lambda: not ownership.owners() and not any(node.status()["quorum"] for node in nodes))
        changes = len(ownership.changes)
        # Longer than an election and the lifetime of an address.
        time.sleep(2)
        assert not ownership.owners() and len(ownership.changes) == changes
        assert not any(node.status()["quorum"] for node in nodes)

    prepare(cluster, "wait", long_lease=False)
    start(cluster)
    cluster.cut(cluster.nodes, cluster.nodes)
    assert_no_owner(cluster.nodes)
    cluster.heal()
    settle(cluster)

    last = ownership.owner()
    for node in besides(cluster, last):
        node.kill()
    assert_no_owner([last])
    for node in besides(cluster, last):
        node.start()
    settle(cluster)


def test_nodes_say_why_they_do_not_hear_each_other(cluster, ownership):
    def says(asked, text):
        wait(f"{asked} to say {text!r}", lambda: text in " ".join(asked.triad("status").out.split()))

    prepare(cluster)
    start(cluster)
    leader, (node, _) = cluster.owner(), cluster.standbys()
    with firewall([node], "output"):
        says(node, f"nothing can be sent to node {leader}")
        says(node, "a firewall on this machine blocks it")
    with firewall([leader], "input", f"ip saddr {node.address}"):
        says(node, f"node {leader} gets no gossip from this node: look for a firewall")
        says(leader, f"node {node} reaches other nodes but not this one")
    node.ip(f"address delete {node.address}/24 dev eth0")
    says(node, f"this machine has lost {node.address}, the address of node {node}")
    assert not node.reports("is unreachable")
    node.ip(f"address add {node.address}/24 dev eth0")
    settle(cluster)
    wait("no problems", lambda: all(one.status()["problems"] == [] for one in cluster.nodes))
