"""Replies follow `vip.routes`, whatever else the machine's tables hold. A node whose kernel rejects them is unfit."""

import pytest

from harness import VIP, wait

pytestmark = pytest.mark.needs("nft")
#: Only the first router leads to the distant client.
ROUTER, OTHER_ROUTER, DISTANT = "10.80.0.1", "10.80.0.254", "10.88.0.2"


@pytest.fixture
def far(cluster):
    """A client behind the router."""
    cluster.start_api()
    cluster.lengthen_lease()
    router, far = cluster.host("router", ROUTER), cluster.host("far")
    router.ip(f"link add eth1 type veth peer eth0 netns {far.namespace}", "link set eth1 up", "address add 10.88.0.1/24 dev eth1")
    router.run("sysctl", "net.ipv4.ip_forward=1").expect()
    far.ip("link set eth0 up", f"address add {DISTANT}/24 dev eth0", "route add default via 10.88.0.1")
    return far


def vip(to):
    return {"address": f"{VIP}/24", "interface": "eth0", "routes": [{"to": to, "via": ROUTER}]}


def wait_until_served(far):
    wait("the distant client to be served", lambda: "API #" in far.get(f"http://{VIP}/"))


def wait_for_route(node, destination, text):
    wait(f"{text} for {destination}", lambda: text in node.run("ip", "route", "get", destination, "from", VIP).text)


def rules(node):
    return [" ".join(line.split()) for line in node.run("ip", "rule").expect().splitlines() if VIP in line]


def unfit(node):
    return {peer["id"]: peer["unfit"] for peer in node.status()["nodes"] if peer["unfit"]}


def test_the_most_specific_route_wins(cluster, far):
    for node in cluster.add_nodes():
        node.ip(f"route add 10.0.0.0/8 via {OTHER_ROUTER}", f"route add 0.0.0.0/1 via {OTHER_ROUTER}")
    cluster.start(vip=vip("10.88.0.0/24"))
    wait_until_served(far)
    cluster.handover(owner := cluster.standbys()[0])
    wait_until_served(far)
    owner.run("ip", "route", "get", DISTANT).expect(f"via {OTHER_ROUTER}")
    wait_for_route(owner, "10.89.0.2", f"via {OTHER_ROUTER}")

    owner.ip("route add 10.88.0.128/25 via 10.80.0.253", "route add blackhole 10.88.0.32")
    wait_for_route(owner, "10.88.0.200", "via 10.80.0.253")
    wait_for_route(owner, "10.88.0.32", "Invalid argument")
    owner.ip("route delete 10.88.0.128/25")
    wait_for_route(owner, "10.88.0.200", f"via {ROUTER} ")
    assert unfit(owner) == {} and not owner.reports("vip.routes")

    owner.ip("route delete 10.0.0.0/8", "route delete 0.0.0.0/1")
    wait("the end of the override", lambda: [rule[:4] for rule in rules(owner)] == ["8401", "8402"])
    wait_until_served(far)
    for node in cluster.nodes:
        assert node.process.stop() == 0
        assert rules(node) == [] and f"via {ROUTER} " not in node.run("ip", "route", "show", "table", "all").expect()


def test_a_rejecting_default_route_drops_no_replies(cluster, far):
    (node,) = cluster.start(cluster.add_nodes(1), vip=vip("default"))
    for kind in ("unreachable", "blackhole", "prohibit"):
        node.ip(f"route add {kind} default")
        wait_until_served(far)
        # Clients on the link still get their replies directly.
        assert "via" not in node.run("ip", "route", "get", cluster.client.address, "from", VIP).expect()
        assert node.run("ip", "route", "get", DISTANT).code != 0
        node.ip(f"route delete {kind} default")
        wait("the end of the override", lambda: len(rules(node)) == 2)

    node.ip("route add unreachable default")
    wait_until_served(far)
    node.reload(vip=vip("default") | {"routes": [{"to": "default", "via": OTHER_ROUTER}]}).expect()
    wait_for_route(node, DISTANT, f"via {OTHER_ROUTER}")
    node.reload(vip=vip("default") | {"routes": []}).expect()
    wait("the end of the rules", lambda: rules(node) == [])


def test_a_node_whose_kernel_rejects_the_replies_is_unfit(cluster, far):
    cluster.start(vip=vip("default"))
    owner, (standby, sound) = cluster.owner(), cluster.standbys()
    # A rule that comes after Triad's own is harmless, also on a node that has never had the VIP.
    sound.ip("rule add to 10.80.0.0/24 lookup main pref 29999", "rule add prohibit pref 30000")
    standby.ip("route add blackhole 0.0.0.0/1", "route add blackhole 128.0.0.0/1")
    wait("the standby's fault", lambda: unfit(owner) == {standby.name: ["route"]})
    owner.ip("rule add to 10.80.0.0/24 lookup main pref 99", "rule add unreachable pref 100")
    wait("the sound node to own the VIP", lambda: cluster.owners() == [sound])
    wait_until_served(far)
    for node in (owner, standby):
        wait("the reason", lambda node=node: sound.reports(f"node {node} can't send replies along vip.routes", "ip rule"))

    sound.ip("rule add to 10.80.0.0/24 lookup main pref 99", "rule add blackhole pref 100")
    wait("the fault of all nodes", lambda: owner.reports(f"node {sound} can't", f"rejects packets from {VIP} to 0.0.0.0/0"))
    standby.ip("route delete blackhole 0.0.0.0/1", "route delete blackhole 128.0.0.0/1")
    wait("its recovery", lambda: standby.name not in unfit(sound) and not sound.reports(f"node {standby} can't"))


def test_an_ipv6_route_that_loses_against_a_rejecting_one_is_reported(cluster):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.ip("address add fd80::11/64 dev eth0 nodad", "route add unreachable ::/0 metric 5000")
    cluster.start(vip={"address": "fd80::100/64", "interface": "eth0", "routes": [{"to": "default", "via": "fd80::1"}]})
    node.ip("route add unreachable ::/0 metric 1024")
    wait("the problem", lambda: node.reports("rejects packets from fd80::100 to ::/0"))
    node.ip("route delete unreachable ::/0 metric 1024")
    wait("its end", lambda: not node.reports("vip.routes"))


@pytest.mark.parametrize("crashes", [False, True], ids=["stop", "crash"])
def test_an_upgrade_and_a_downgrade_leave_no_rule_that_misroutes(cluster, far, previous, crashes):
    def replace(binary, router, change):
        (node.kill if crashes else node.process.stop)()
        node.ip(change)
        node.install(binary)
        node.start()
        cluster.wait_until_healthy()
        node.reload(vip=vip("default") | {"routes": [{"to": "default", "via": router}]}).expect()
        wait_for_route(node, DISTANT, f"via {router} ")

    (node,) = cluster.add_nodes(1)
    node.install(previous)
    cluster.start(vip=vip("default"))
    wait_until_served(far)
    replace(cluster.binary, ROUTER, "route add unreachable default")
    wait_until_served(far)
    assert [rule[:4] for rule in rules(node)] == ["8400", "8401", "8402"] and "main" not in rules(node)[0]

    replace(previous, OTHER_ROUTER, "route delete unreachable default")
    # A leftover override would hide this route.
    node.ip("route add 10.88.0.0/24 via 10.80.0.253")
    wait_for_route(node, DISTANT, "via 10.80.0.253")
    assert [rule[:4] for rule in rules(node)] == ["8400", "8401"] + ["8402"] * crashes
