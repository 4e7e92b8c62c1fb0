"""VIPs come and go on machines as people have them. Their addresses, routes and own programs keep working."""

import pytest

from harness import VIP, wait
from harness.failover import now, prepare, settle, start, wait_for_gates

pytestmark = pytest.mark.needs("nft", "ss")
# On an interface where the nodes have no address of their own.
LONELY, ROUTER = "203.0.113.100", "203.0.113.200"


def test_a_machine_keeps_its_address_and_its_routes(cluster, ownership):
    prepare(cluster)
    cluster.switch.ip("link add br1 type bridge", "link set br1 up")
    cluster.plug(cluster.client, "eth1", f"{ROUTER}/24", bridge="br1")
    for number, node in enumerate(cluster.nodes, 11):
        cluster.plug(node, "eth1", bridge="br1")
        node.ip("link set eth1 up", f"route add default via {ROUTER} dev eth1 onlink")
        node.ip(f"address add fd80::{number}/64 dev eth0 nodad")
        node.run("sysctl", "net.ipv4.conf.eth0.promote_secondaries=0").expect()
    vips = [{"address": address, "interface": "eth0"} for address in (f"{VIP}/32", "10.80.0.101/24", "fd80::101/64")]
    vips += [{"address": f"{LONELY}/24", "interface": "eth1", "routes": [{"to": "192.0.2.0/24", "via": "203.0.113.201"}]}]
    start(cluster, vip=vips)
    first = ownership.owner()

    # As ifup and DHCP clients do. The VIP is now the older address.
    first.ip(f"address delete {first.address}/24 dev eth0", f"address add {first.address}/24 dev eth0")
    settle(cluster)
    first.triad("handover").expect()
    ownership.owner(besides=first)
    wait(f"the VIPs to leave {first}", lambda: LONELY not in first.run("ip", "address").out)
    first.run("ip", "-4", "address").expect(f" {first.address}/24 ")
    for node in cluster.nodes:
        node.run("ip", "route").expect(f"default via {ROUTER} dev eth1")
        # An autoconfigured host has no other route to its link, and the VIP's prefix is the link's.
        assert "expires" not in node.run("ip", "-6", "route", "show", "fd80::/64").expect("dev eth0")

    settle(cluster)
    first.triad("handover", "--to", first.name).expect()
    # Only the default route leads back to the first source.
    cluster.client.ip("address add 198.51.100.7/32 dev lo")
    for source in ("198.51.100.7", ROUTER):
        cluster.client.ip(f"route replace {LONELY}/32 dev eth1 src {source}")
        wait(f"{source} to be served", lambda: cluster.serves(LONELY))
    assert ownership.owner() is first
    # The configured route applies to the VIP, and to nothing else on the machine.
    wait("the VIP's route", lambda: "via 203.0.113.201" in first.run("ip", "route", "get", "192.0.2.7", "from", LONELY).out)
    first.run("ip", "route", "get", "192.0.2.7").expect(f"via {ROUTER}")


def test_programs_on_the_nodes_follow_the_vip(cluster, ownership, tmp_path):
    def all_are_served():
        since = now() * 1e9

        def is_served(node):
            lines = [line.split() for line in (tmp_path / f"{node}.requests").read_text().split("\n")[:-1]]
            return any(int(began) > since and outcome == "ok" for began, _, outcome, *_ in lines)

        wait("the programs on every node to be served", lambda: all(map(is_served, cluster.nodes)))

    prepare(cluster)
    start(cluster, timeouts={"drain": "1s"})
    former = ownership.owner()
    for node in cluster.nodes:
        (log := tmp_path / f"{node}.requests").touch()
        # No program gives up by itself.
        node.spawn(f"{node}-load", cluster.binary, "load", f"http://{VIP}/", "--rate", "20", "--timeout", "600000", "--log", log)
    all_are_served()
    former.triad("handover").expect()
    ownership.owner(besides=former)
    wait(f"the VIP to leave {former}", lambda: VIP not in former.run("ip", "address").out)
    wait("its local connections to be closed", lambda: not former.run("ss", "-Htn", "src", VIP, "dst", VIP).expect())
    all_are_served()


def test_interfaces_have_other_names(cluster, ownership):
    """On one machine `eth0` is an alternative name, and for another the file gives the name."""
    prepare(cluster)
    n1, n2, n3 = cluster.nodes
    for node, name in ((n2, "ens18"), (n3, "ens19")):
        node.ip("link set eth0 down", f"link set eth0 name {name}", f"link set {name} up")
    n2.ip("link property add dev ens18 altname eth0")
    cluster.config["nodes"][2]["interface"] = "ens19"
    start(cluster)
    wait_for_gates(cluster)
    for node in (n2, n3):
        if ownership.owner() is not node:
            n1.triad("handover", "--to", node.name).expect()
        wait(f"{node} to serve", lambda: ownership.owners() == {node} and cluster.serves())
        settle(cluster)
    wait("no problems", lambda: all(node.status()["problems"] == [] for node in cluster.nodes))
