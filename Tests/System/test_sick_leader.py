"""A leader that misses a backend, a route or a resource, or loses packets, is named and hands over to a better node."""

import contextlib
import resource
import socket

import pytest

from harness import SERVERS, VIP, wait
from harness.network import TIMEOUT

pytestmark = pytest.mark.needs("nft")
LOSS = "numgen random mod 100 < 10"


def drop(cluster, node, *matches, interface="eth0"):
    """Makes the switch drop these packets from and to the node, until `cluster.heal`."""
    port = f'"{node.name}-{interface}"'
    rules = "".join(f"{side} {port} {match} drop; " for side in ("iifname", "oifname") for match in matches)
    cluster.switch.run("nft", f"table bridge cuts {{ chain cut {{ type filter hook forward priority 0; {rules}}}; }}").expect()


def wait_for_report(cluster, *texts):
    wait(f"all nodes to report {texts}", lambda: all(node.reports(*texts) for node in cluster.nodes))


def unfit(node):
    return {peer["id"]: peer["unfit"] for peer in node.status()["nodes"] if peer["unfit"]}


def test_the_vip_moves_only_to_a_node_that_serves_more(cluster, ownership):
    ports = {"shop": 8080, "pay": 8081}
    for number, port in enumerate(ports.values(), 1):
        cluster.start_api(number, port)
    cluster.lengthen_lease()
    cluster.start(
        timeouts={"keepAlive": "10m"},
        frontends=[{"name": name, "port": port - 8000, "backend": name} for name, port in ports.items()],
        backends=[{"name": name, "servers": [f"{SERVERS}:{port}"]} for name, port in ports.items()],
    )
    first = cluster.owner()
    second, third = cluster.standbys()
    with cluster.client.entered():
        idle = socket.create_connection((VIP, 81), TIMEOUT)
    idle.sendall(b"HEAD / HTTP/1.1\r\nHost: pay\r\n\r\n")
    assert idle.recv(4096).startswith(b"HTTP/1.1 200")
    drop(cluster, second, "tcp dport 8080")
    drop(cluster, first, "tcp dport 8081")
    assert ownership.owner(besides=first) is third
    with idle:
        assert idle.recv(1) == b"", "an idle client is sent to the new owner before its next request"
    wait("both sites", lambda: all(cluster.serves(f"{VIP}:{port}") for port in (80, 81)))
    wait_for_report(cluster, f"node {first} reaches no server of backend pay")
    wait_for_report(cluster, f"node {second} reaches no server of backend shop")

    drop(cluster, third, "tcp dport 8081")
    wait_for_report(cluster, f"node {third} reaches no server of backend pay", "it keeps the VIP")
    assert cluster.owner() is third
    assert cluster.serves()


@pytest.mark.parametrize(
    ("matches", "text"),
    [
        pytest.param([f"ip saddr {SERVERS} {LOSS}", f"ip daddr {SERVERS} {LOSS}"], f"server {SERVERS}", id="servers"),
        pytest.param(["meta l4proto icmp", "meta l4proto udp numgen random mod 100 < 20"], "cluster's network", id="gossip"),
        pytest.param(["meta length > 1400"], "MTU", id="large frames"),
    ],
)
def test_a_lossy_leader_hands_over(cluster, ownership, matches, text):
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.start()
    lossy = cluster.owner()
    drop(cluster, lossy, *matches)
    successor = ownership.owner(besides=lossy)
    wait_for_report(cluster, f"node {lossy} loses", text)
    wait("the lossy node alone to be unfit", lambda: unfit(successor) == {lossy.name: ["loss"]})
    assert cluster.serves()


def lose_route(node, _):
    node.ip("route delete default")


def lose_ports(node, stack):
    node.run("sysctl", "net.ipv4.ip_local_port_range=40000 40001").expect()

    def leak():
        with node.entered(), contextlib.suppress(OSError):
            leaked.append(stack.enter_context(socket.create_server(("", 40000 + len(leaked)))))
        return len(leaked) == 2

    leaked = []
    wait("both ports", leak)


def lose_descriptors(node, _):
    resource.prlimit(node.process.popen.pid, resource.RLIMIT_NOFILE, (3, 3))


def lose_new_connections(node, _):
    chain = "chain out { type filter hook output priority 0; meta l4proto != udp ct state new numgen random mod 10 < 3 drop; }"
    node.run("nft", f"table inet full {{ {chain}; }}").expect()


def lose_packets_to_the_router(node, _):
    drop(node.cluster, node, "ip6 daddr fe80::1 icmpv6 type echo-request numgen random mod 10 < 3")


@pytest.mark.needs("sysctl")
@pytest.mark.parametrize(
    ("fault", "reason", "text"),
    [
        (lose_route, "route", "has no default route for IPv4"),
        pytest.param(lose_ports, "resources", "has no local port", marks=pytest.mark.slow),
        pytest.param(lose_descriptors, "resources", "is out of file descriptors", marks=pytest.mark.slow),
        pytest.param(lose_new_connections, "loss", "loses new connections", marks=pytest.mark.slow),
        pytest.param(lose_packets_to_the_router, "loss", "probes of the gateway", marks=pytest.mark.slow),
    ],
)
def test_a_leader_that_can_do_less_for_clients_hands_over(cluster, ownership, fault, reason, text):
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.host("router", "10.80.0.1").ip("address add fe80::1/64 dev eth0 nodad", "address add fd80::1/64 dev eth0 nodad")
    for number, node in enumerate(cluster.add_nodes(), 11):
        node.ip(f"address add fd80::{number}/64 dev eth0 nodad", "route add default via 10.80.0.1")
        node.ip("route add ::/0 via fe80::1 dev eth0")
    cluster.start(vip=[{"address": address, "interface": "eth0"} for address in (VIP, "fd80::100")])
    sick = cluster.owner()
    with contextlib.ExitStack() as stack:
        fault(sick, stack)
        successor = ownership.owner(besides=sick)
        wait("the reason", lambda: successor.reports(f"node {sick} ", text) and reason in unfit(successor).get(sick.name, []))
        assert list(unfit(successor)) == [sick.name]
        assert "no interface" not in sick.process.output
        successor.triad("handover", "--to", sick.name).expect(f"{sick} can't take over", code=1)
        assert cluster.serves()


def test_a_standby_that_restarts_with_a_wrong_route_gets_no_vip(cluster):
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.host("router", "10.80.0.1")
    for node in cluster.add_nodes():
        node.ip("route add default via 10.80.0.1", "route add blackhole 198.51.100.0/24")
    cluster.start()
    owner = cluster.owner()
    faults = {"replace default via 10.80.0.254": "no response from its IPv4 router", "delete default": "no default route"}
    standbys = cluster.standbys()
    for node, change in zip(standbys, faults, strict=True):
        wait("the saved route", (node.folder / "data/routed-vips").exists)
        node.process.stop()
        node.ip(f"route {change}")
        node.start()
        wait(f"{node} to follow", lambda node=node: node.status().get("leader") == owner.name)
    for node, text in zip(standbys, faults.values(), strict=True):
        wait(text, lambda node=node, text=text: owner.reports(f"node {node} ", text))
        owner.triad("handover", "--to", node.name).expect(text, code=1)


@pytest.mark.parametrize("way", ["rule", *(pytest.param(way, marks=pytest.mark.slow) for way in ("routes", "rule6", "routes6"))])
def test_only_the_router_of_the_replies_counts(cluster, way):
    """Replies leave through a second interface. One node loses the router there, and the others lose their default route."""
    network, prefix, anywhere = ("fd82::", 64, "::/0") if "6" in way else ("10.80.2.", 24, "0.0.0.0/0")
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.switch.ip("link add br1 type bridge mcast_snooping 0", "link set br1 up")
    router = cluster.host("router", "10.80.0.1")
    cluster.plug(router, "eth1", f"{network}1/{prefix}", bridge="br1")
    for number, node in enumerate(cluster.add_nodes(), 11):
        cluster.plug(node, "eth1", f"{network}{number}/{prefix}", bridge="br1")
        node.ip("route add default via 10.80.0.1")
        if "rule" in way:
            node.ip(f"route add {network}0/{prefix} dev eth1 table 300", f"route add {anywhere} via {network}1 table 300")
            node.run("ip", "-6" if "6" in way else "-4", "rule", "add", "from", f"{network}100", "lookup", "300").expect()
    routes = [] if "rule" in way else [{"to": "default", "via": f"{network}1"}]
    cluster.start(vip={"address": f"{network}100/{prefix}", "interface": "eth1", "routes": routes})
    sick = cluster.owner()
    for node in cluster.standbys():
        node.ip("route delete default")
    drop(cluster, sick, 'iifname "router-eth1"', interface="eth1")
    sick.ip("neighbour flush dev eth1")
    successor = wait("another owner", lambda: next((node for node in cluster.owners() if node is not sick), None))
    wait("the reason", lambda: successor.reports(f"node {sick} gets no response from its IPv"))
    wait("that node alone to be unfit", lambda: unfit(successor) == {sick.name: ["route"]})


def test_loss_on_the_clients_network_is_only_named_without_adaptive(cluster):
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.switch.ip("link add br1 type bridge", "link set br1 up")
    for node in cluster.add_nodes():
        cluster.plug(node, "eth1", f"{node.address.replace('.0.', '.2.')}/24", bridge="br1")
    cluster.start(adaptive=False, vip={"address": "10.80.2.100/32", "interface": "eth1"})
    lossy = cluster.owner()
    drop(cluster, lossy, LOSS, interface="eth1")
    wait_for_report(cluster, f"node {lossy} loses packets", "clients' network", "`adaptive` is off")
    cluster.heal()
    wait("the problem to end", lambda: not any(unfit(node) or node.reports("loses") for node in cluster.nodes))
    assert cluster.owner() is lossy
