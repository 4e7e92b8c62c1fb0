"""Clients are on a second network, without gossip. The VIPs go to a node that has a link there, and to no other."""

import pytest

from harness import VIP, Ownership, wait
from harness.failover import besides, bring_back, entry, has_event, prepare, settle, start, wait_for_gates

pytestmark = pytest.mark.needs("nft", "curl")
FRONT = "10.80.2.100"


def plug(cluster, host):
    cluster.plug(host, "eth1", f"{host.address.replace('.0.', '.2.')}/24", bridge="br1")


@pytest.fixture
def front(cluster, ownership):
    """The record of the second VIP. A node that waited for `fitnessHold` would fail the test."""
    prepare(cluster)
    cluster.switch.ip("link add br1 type bridge", "link set br1 up")
    for host in [*cluster.nodes, cluster.client]:
        plug(cluster, host)
    with Ownership(cluster, FRONT, "br1") as record:
        vips = [{"address": f"{VIP}/32", "interface": "eth0"}, {"address": f"{FRONT}/32", "interface": "eth1"}]
        start(cluster, vip=vips, leadership={"fitnessHold": "10m"})
        wait_for_gates(cluster)
        yield record
        record.check()


def wait_for_both(cluster, ownership, front, node):
    wait(f"{node} to own both VIPs", lambda: ownership.owners() == front.owners() == {node})
    wait("clients to be served", lambda: cluster.serves(FRONT))


def is_ready(node):
    return node.run("curl", "-f", f"{node.url}/ready").code == 0


def test_both_vips_leave_an_owner_that_loses_one_link(cluster, ownership, front):
    causes = {
        "eth1 has no carrier": (lambda node: cluster.cable(node, "down", "eth1"), lambda node: cluster.cable(node, "up", "eth1")),
        "eth1 is down": (lambda node: node.ip("link set eth1 down"), lambda node: node.ip("link set eth1 up")),
        "no interface eth1": (lambda node: node.ip("link delete eth1"), lambda node: plug(cluster, node)),
    }
    owners = [front.owner()]
    for cause, (lose, repair) in causes.items():
        former = owners[-1]
        lose(former)
        owners.append(owner := ownership.owner(besides=former))
        wait_for_both(cluster, ownership, front, owner)
        for node in (former, owner):
            wait(f"{node} to say why", lambda: node.reports(f"clients can't reach node {former}", cause))
            assert entry(node, former)["unfit"] == ["link"]
        assert not is_ready(former) and is_ready(owner)
        assert has_event(former, "network", cause)
        repair(former)
        wait(f"{former} to be fit again", lambda: entry(owner, former)["unfit"] == [] and is_ready(former))
        wait_for_gates(cluster)
        assert front.history() == owners


def test_a_node_without_a_link_is_not_elected(cluster, ownership, front):
    owners = [front.owner()]
    for _ in range(3):
        former, (unplugged, fit) = owners[-1], besides(cluster, owners[-1])
        cluster.cable(unplugged, "down", "eth1")
        wait("the others to know", lambda: all(entry(node, unplugged)["unfit"] == ["link"] for node in (former, fit)))
        former.kill()
        wait_for_both(cluster, ownership, front, fit)
        owners.append(fit)
        cluster.cable(unplugged, "up", "eth1")
        bring_back(cluster, former)
        wait("all to be fit", lambda: all(entry(fit, node)["unfit"] == [] for node in cluster.nodes))
    assert ownership.history() == front.history() == owners


def test_the_first_node_that_gets_its_link_back_gets_the_vips(cluster, ownership, front):
    for node in [*cluster.standbys(), cluster.owner()]:
        cluster.cable(node, "down", "eth1")
    wait("all to know", lambda: all(entry(asked, node)["unfit"] == ["link"] for asked in cluster.nodes for node in cluster.nodes))
    settle(cluster)
    owner = ownership.owner()
    assert owner.status()["leader"] == owner.name and owner.reports("it keeps the VIP until another node can serve them")
    first = besides(cluster, owner)[-1]
    cluster.cable(first, "up", "eth1")
    wait_for_both(cluster, ownership, front, first)
