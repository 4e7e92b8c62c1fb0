"""A VIP on a bond or on its VLAN moves with its connections, stays when the bond loses a cable, and moves when it loses both."""

import signal

import pytest

from harness import Node, wait
from harness.arp import single_owner

pytestmark = [pytest.mark.slow, pytest.mark.needs("nft", "curl")]
VIPS = {"bond0": "10.80.0.100", "bond0.20": "10.80.2.100"}


def add_vlan(host, link, number):
    vlan = f"{link}.20"
    host.ip(
        f"link add link {link} name {vlan} type vlan id 20", f"address add 10.80.2.{number}/24 dev {vlan}", f"link set {vlan} up"
    )


def bonded_node(cluster, number, fail_over_mac):
    node = cluster.add(Node(cluster, f"n{number}"), "")
    node.ip(f"link add bond0 type bond mode active-backup miimon 50 fail_over_mac {fail_over_mac}")
    for cable in ("eth0", "eth1"):
        cluster.plug(node, cable)
        node.ip(f"link set {cable} master bond0")
    node.ip("link set bond0 up", f"address add 10.80.0.{10 + number}/24 dev bond0")
    add_vlan(node, "bond0", 10 + number)
    return node


def active_cable(node):
    return node.run("ip", "-d", "link", "show", "bond0").out.partition("active_slave ")[2].partition(" ")[0]


def configure(cluster, own_link, links):
    """Connections survive a handover only if the nodes' own addresses are on the VIP's link."""
    subnet = VIPS[own_link].rpartition(".")[0]
    members = [{"id": f"n{number}", "address": f"{subnet}.{10 + number}"} for number in (1, 2, 3)]
    members[2]["interface"] = {link: link.replace("bond0", "eth0") for link in links}
    cluster.config |= {"nodes": members, "vip": [{"address": f"{VIPS[link]}/24", "interface": link} for link in links]}


@pytest.mark.parametrize("link", VIPS)
def test_a_vip_on_a_bond(cluster, link):
    if cluster.host("probe").run("sh", "-c", "ip link add b0 type bond && ip link add link b0 name v0 type vlan id 20").code:
        pytest.skip("needs the kernel modules bonding and 8021q")
    n3 = cluster.add(Node(cluster, "n3"), "10.80.0.13")
    n1, n2, _ = cluster.nodes = [bonded_node(cluster, 1, "none"), bonded_node(cluster, 2, "active"), n3]
    add_vlan(n3, "eth0", 13)
    add_vlan(cluster.client, "eth0", 50)
    cluster.start_api()
    configure(cluster, link, [link])
    # Timings for an emulated machine.
    cluster.config["gossip"] |= {"heartbeat": "200ms", "lease": "2s", "electionTimeout": ["3s", "4s"]}
    for node in cluster.start(timeouts={"drain": "10m"}):
        node.process.wait_for("the nftables gate protects the VIP")

    with single_owner(cluster.client, VIPS["bond0"], "eth0", 0.2), single_owner(cluster.client, VIPS["bond0.20"], "eth0.20", 0.2):
        for node in (n1, n2):
            with cluster.connection_survives(VIPS[link]):
                cluster.handover(node)
            cable = active_cable(node)
            with cluster.connection_survives(VIPS[link]):
                cluster.cable(node, "down", cable)
                wait("the other cable", lambda: active_cable(node) not in ("", cable) and cluster.serves(VIPS[link]))
            assert cluster.owners() == [node]
            cluster.cable(node, "up", cable)
        configure(cluster, link, VIPS)
        for node in cluster.nodes:
            node.configure()
            node.process.popen.send_signal(signal.SIGHUP)
        wait("both VIPs", lambda: all(map(cluster.serves, VIPS.values())))
        for cable in ("eth0", "eth1"):
            cluster.cable(n2, "down", cable)
        wait("another owner of both VIPs", lambda: cluster.owners() in ([n1], [n3]) and all(map(cluster.serves, VIPS.values())))
