"""Nodes join, leave and change their ports while clients are served, and the VIP never has two owners."""

import shutil
import socket

import pytest

from harness import VIP, wait
from harness.arp import single_owner

pytestmark = pytest.mark.needs("nft")
FIREWALL = "add table ip firewall; add chain ip firewall in { type filter hook input priority 0; udp dport 7000 drop; }"


@pytest.fixture
def nodes(cluster):
    """Five hosts, none of them started."""
    cluster.start_api()
    with single_owner(cluster.client, VIP):
        yield cluster.add_nodes(5)


@pytest.fixture
def three(cluster, nodes):
    cluster.config["nodes"] = cluster.members(nodes[:3])
    return cluster.start(nodes[:3])


def reload(members, *nodes):
    for node in nodes:
        node.reload(nodes=node.cluster.members(members)).expect()


def set_ports(cluster, gossip, status):
    cluster.config["gossip"]["port"], cluster.config["status"]["port"] = gossip, status


def listens(node, *ports):
    """Waits until the node listens on exactly these ports of its address, not counting frontends."""

    def sockets():
        return {local for line in node.run("ss", "-Hlntu").out.splitlines() if (local := line.split()[4]).startswith("10.")}

    wait(f"{node} to listen on {ports}", lambda: sockets() == {f"{node.address}:{port}" for port in ports})


def test_three_nodes_become_five_when_most_files_agree(cluster, nodes, three):
    n1, n2, n3, n4, n5 = nodes
    with cluster.no_request_fails():
        for node in (n4, n5):
            node.configure(nodes=cluster.members(nodes))
            node.start()
        reload(nodes, n2)
        wait("n1 to report the file of n2", lambda: n1.reports("n2: n1, n2, n3, n4 and n5"))
        assert n3.sees(three)
        reload(nodes, n3)
        cluster.wait_until_healthy()
        wait("n1 to report its own file", lambda: n1.reports("n1: n1, n2 and n3"))
        reload(nodes, n1)


def shrink(cluster):
    n1, n2, n3, n4, n5 = cluster.nodes
    cluster.handover(n5)
    reload([n1, n2, n3], n5, n1, n4)
    # Three of five files agree, but two of the remaining three would undo the change.
    wait("n1 to wait for the others", lambda: n1.reports("waits for n2 and n3"))
    reload([n1, n2, n3], n3)
    cluster.wait_until_healthy([n1, n2, n3])
    wait("n5 to know that it has left", lambda: n5.reports("n5 doesn't belong"))
    reload([n1, n2, n3], n2)


def test_five_nodes_become_three_without_the_owner(cluster, nodes):
    cluster.start()
    with cluster.no_request_fails():
        shrink(cluster)
        wait("the report of n5", lambda: nodes[0].reports("n5 was removed from the cluster but still runs"))
    removed = nodes[4]
    wait("the members to fall silent", lambda: not removed.status()["quorum"])
    assert removed.reports("n5 doesn't belong", "it was removed") and not removed.reports("unreachable")

    def serves():
        return "API #" in cluster.client.get(f"http://{removed.address}/")

    def probe(path):
        return removed.run("curl", "-so", "/dev/null", "-w", "%{http_code}", f"{removed.url}/{path}").out

    wait("the closed port", lambda: ":80 " not in removed.run("ss", "-ltn").out)
    assert [probe("health"), probe("ready")] == ["503", "503"]
    reload(nodes, *nodes)
    cluster.wait_until_healthy(nodes)
    wait("the open port", serves)
    assert probe("health") == "200"


def test_old_files_partitions_and_empty_disks_disturb_nobody(cluster, nodes):
    n1, n2, n3, n4, n5 = cluster.start()
    shrink(cluster)
    n5.process.kill()
    n5.configure()
    n5.start()
    wait("n5 to report its old file", lambda: n5.reports("n5"))
    cluster.cable(n3, "down")
    reload([n1, n2, n4], n1, n2, n4)
    cluster.wait_until_healthy([n1, n2, n4])
    cluster.cable(n3, "up")
    reload([n1, n2, n4], n3)
    n2.process.kill()
    shutil.rmtree(n2.folder / "data")
    n2.start()
    cluster.wait_until_healthy([n1, n2, n4])
    wait("n2 to catch up", lambda: all("was removed" in problem for problem in n2.status()["problems"]))


def test_ports_change_once_the_firewalls_allow_it(cluster, three):
    n1, n2, n3 = three
    with cluster.no_request_fails():
        set_ports(cluster, 7000, 8084)
        with n1.entered(), socket.socket(type=socket.SOCK_DGRAM) as other_program:
            other_program.bind(("", 7000))
            n1.reload().expect("nothing changed", "another process uses it", code=1)
        for node in three:
            node.run("nft", FIREWALL).expect()
        set_ports(cluster, 7000, 8000)
        for node in (n1, n2):
            assert "restart" not in node.reload().expect("gossip")
        for node in three:
            wait(f"{node} to report the firewall", lambda: node.reports(f"doesn't reach node {node}", ":7000"))
            listens(node, 7946, 7000, 8084, 8000)
        cluster.wait_until_healthy(three)
        n1.triad("restart", "n2").expect("nothing was restarted", "firewalls", code=1)
        for node in three:
            node.run("nft", "delete table ip firewall").expect()
        listens(n1, 7000, 8000)
        n3.reload().expect()
        listens(n3, 7000, 8000)


def test_ports_change_while_a_node_is_down(cluster, three):
    n1, n2, n3 = three
    with cluster.no_request_fails():
        cluster.handover(n1)
        n3.process.kill()
        set_ports(cluster, 7000, 8000)
        for node in (n1, n2):
            node.reload().expect()
        listens(n1, 7946, 7000, 8000)
        n3.start()
        listens(n3, 7946, 7000, 8084, 8000)
        listens(n1, 7000, 8000)
        n3.reload().expect()
        cluster.wait_until_healthy(three)


def test_the_owner_gets_another_address(cluster, three):
    owner = cluster.owner()
    with cluster.no_request_fails():
        owner.address = "10.80.0.31"
        owner.ip("address add 10.80.0.31/32 dev eth0")
        reload(three, *three)
        listens(owner, 7946, 8084)
        cluster.wait_until_healthy(three)


def test_a_new_cluster_waits_for_all_nodes_unless_forced(cluster, nodes):
    n1, n2, n3 = three = nodes[:3]
    for node in three:
        node.configure(nodes=cluster.members(three))
    n1.start()
    n2.start()
    wait("the cluster to wait for n3", lambda: n1.reports("waits for n3", "force-leader"))
    assert cluster.owners() == []
    n1.triad("force-leader", "--node", "n1", "--i-accept-two-owners").expect()
    cluster.owner()
    n3.start()
    cluster.wait_until_healthy(three)
