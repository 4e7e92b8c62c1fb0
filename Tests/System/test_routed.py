"""With the files in routed.md, a router follows the VIP's owner by BGP, and spreads clients over clusters by ECMP."""

import re
import select
import signal
import socket
import time
from collections import Counter
from contextlib import suppress
from datetime import datetime

import pytest

from harness import ROOT, SERVERS, program, wait
from harness.cluster import Node
from harness.manual import parse
from harness.network import TIMEOUT
from test_connections import lose_power, send, wait_for_counts

pytestmark = pytest.mark.needs("bird", "nft")
PAGE = (ROOT / "cluster/docs/routed.md").read_text()
NODE_FILE, ROUTER_FILE = re.findall(r"^```bird\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
ECMP_KEYS, BGP_KEYS = re.findall(r"^```json5\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
(ECMP_COMMANDS,) = re.findall(r"^```sh\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
VIP, VIP6, PORT = "192.0.2.100", "2001:db8::100", 7000
REAL_TIME = ["chrt", "--rr", "1"]


def manual_settings(folder):
    """The nodes share a file system, so each one's check must find its own BIRD."""
    settings = parse(BGP_KEYS)
    command = settings["leadership"]["checks"][-1]["command"]
    script = command[0].replace("/usr/share/triad", str(ROOT / "cluster"))
    command[:1] = ["/bin/sh", "-c", f'cd {folder} && BIRD_SOCKET=$TRIAD_NODE.ctl exec "$0" "$@"', script]
    return settings


class Network:
    """A router between the clients' and servers' network and the nodes' subnets. It records every change of its routes."""

    def __init__(self, cluster):
        self.cluster, self.subnets, self.birds, self.sockets = cluster, set(), {}, []
        self.router = cluster.host("router", "10.80.0.1")
        self.router.run("sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1").expect()
        self.router.ip("address add fd80::1/64 dev eth0 nodad")
        cluster.client.ip("address add fd80::50/64 dev eth0 nodad", "route add default via 10.80.0.1")
        cluster.client.run("ip", "route", "add", "default", "via", "fd80::1").expect()
        cluster.servers.ip("route add default via 10.80.0.1")
        cluster.client.ip("route add local 198.18.0.0/16 dev lo")
        self.router.ip(f"route add 198.18.0.0/16 via {cluster.client.address}")
        cluster.client.ip("route add local fd18::/64 dev lo")
        cluster.client.run("sysctl", "net.ipv6.ip_nonlocal_bind=1").expect()
        self.router.ip("route add fd18::/64 via fd80::50")
        self.monitor = self.router.spawn("routes", *REAL_TIME, "ip", "-oneline", "-tshort", "monitor", "route")
        cluster.start_api()
        cluster.servers.spawn("echo", *program("echo_server"), str(PORT))
        echo = {"name": "echo", "check": {"type": "tcp", "timeout": "1s", "interval": "1s"}}
        cluster.config["frontends"].append({"name": "echo", "port": PORT, "mode": "tcp", "backend": "echo"})
        cluster.config["backends"].append(echo | {"servers": [{"id": "a", "address": f"{SERVERS}:{PORT}"}]})
        cluster.config |= manual_settings(cluster.folder) | {"timeouts": {"drain": "200ms"}}

    def plug(self, host, interface, subnet, number):
        self.cluster.plug(host, interface, f"10.0.{subnet}.{number}/24")
        self.cluster.switch.ip(f"link set {host}-{interface} master br{subnet}")
        host.ip(f"address add fd00:{subnet}::{number}/64 dev {interface} nodad")

    def add_node(self, subnet):
        if subnet not in self.subnets:
            self.subnets.add(subnet)
            self.cluster.switch.ip(f"link add br{subnet} type bridge", f"link set br{subnet} up")
            self.plug(self.router, f"net{subnet}", subnet, 1)
        number = len(self.cluster.nodes) + 1
        node = self.cluster.add(Node(self.cluster, f"n{number}"), "")
        node.address = f"10.0.{subnet}.{10 + number}"
        self.plug(node, "eth0", subnet, 10 + number)
        node.ip(f"route add default via 10.0.{subnet}.1")
        node.run("ip", "route", "add", "default", "via", f"fd00:{subnet}::1").expect()
        self.cluster.nodes.append(node)
        return node

    def start_bird(self, host):
        text = ROUTER_FILE if host is self.router else NODE_FILE.replace("10.0.1.1", host.address.rpartition(".")[0] + ".1")
        (file := self.cluster.folder / f"{host}.conf").write_text(text)
        # The socket's name is relative, because the folder's path may be too long for one.
        command = ["env", "-C", file.parent, *REAL_TIME, "bird", "-d", "-c", file, "-s", f"{host}.ctl"]
        self.birds[host] = host.spawn(f"bird-{host}", *command)

    def start_bgp(self):
        for host in [self.router, *self.cluster.nodes]:
            self.start_bird(host)

    def wait_for_sessions(self):
        command = ["env", "-C", self.cluster.folder, "birdc", "-s", "router.ctl", "show", "protocols"]
        wait("the BGP sessions", lambda: self.router.run(*command).out.count("Established") == len(self.cluster.nodes))

    def start(self, *subnets, **sections):
        """Starts one cluster with a node in each of these subnets."""
        nodes = [self.add_node(subnet) for subnet in subnets]
        self.start_bgp()
        self.cluster.config["nodes"] = self.cluster.members(nodes)
        for node in self.cluster.start(nodes, **sections):
            node.process.wait_for("the nftables gate protects the VIP")
        self.wait_for_sessions()
        wait("fit nodes", lambda: not any(peer["unfit"] for node in nodes for peer in node.status()["nodes"]))
        self.wait_for_route(self.cluster.owner())
        return nodes

    def next_hops(self, vip=VIP):
        """The names of the nodes that the router sends a VIP's packets to."""
        return hops(self.router.run("ip", "-6" if ":" in vip else "-4", "route", "show", vip).expect())

    def wait_for_route(self, *nodes):
        names = {node.name for node in nodes}
        wait(f"routes to {nodes}", lambda: self.next_hops(VIP) == self.next_hops(VIP6) == names)

    def history(self):
        """The time and the next hops of every IPv4 route to the VIP so far."""
        routes = re.findall(rf"^\[(\S+)\] {VIP} (.*)", self.monitor.output, re.MULTILINE)
        return [(datetime.fromisoformat(stamp).timestamp(), hops(route)) for stamp, route in routes]

    def handover(self, to):
        self.cluster.handover(to)
        self.wait_for_route(to)

    def connect(self, count):
        """Connections to the echo server, through both VIPs."""
        with self.cluster.client.entered():
            opened = [socket.create_connection(([VIP, VIP6][number % 2], PORT), TIMEOUT) for number in range(count)]
        self.sockets += opened
        assert survivors(opened) == opened
        return opened

    def connect_from_many_addresses(self, count, port, vip=VIP):
        pattern = "fd18::{}:{}" if vip == VIP6 else "198.18.{}.{}"
        sources = [(pattern.format(number // 200, number % 200 + 1), 0) for number in range(count)]
        with self.cluster.client.entered():
            opened = [socket.create_connection((vip, port), TIMEOUT, source) for source in sources]
        self.sockets += opened
        return opened


def hops(route):
    return {f"n{int(number) - 10}" for number in re.findall(r"via \S+[.:](\d+) ", route)}


def survivors(sockets):
    """The connections that still echo. One that hangs fails the test."""
    alive = []
    for one in sockets:
        with suppress(ConnectionError):
            one.sendall(b"x")
            alive += [one] * len(one.recv(1))
    return alive


def wait_for_resets(sockets):
    """The clients send nothing, so they must be told."""
    wait("the resets", lambda: len(select.select(sockets, [], [], 0)[0]) == len(sockets))


@pytest.fixture
def network(cluster):
    network = Network(cluster)
    yield network
    for one in network.sockets:
        one.close()


def test_the_router_follows_the_owner_through_three_subnets(cluster, network):
    network.start(1, 2, 3)
    for target in cluster.standbys():
        listening = network.connect(2)
        network.handover(target)
        wait_for_resets(listening)
    assert all(len(names) == 1 for _, names in network.history())
    assert not [problem for node in cluster.nodes for problem in node.status()["problems"] if "VIP" in problem]

    owner, listening = cluster.owner(), network.connect(4)
    wait_for_counts(cluster.nodes, {owner.name: 4})
    lose_power(cluster, owner)
    network.wait_for_route(cluster.owner())
    wait_for_resets(listening)
    assert cluster.serves(VIP)


def test_a_draining_node_is_not_announced_and_its_clients_never_hang(cluster, network):
    n1, n2, far = network.start(1, 1, 2)
    network.handover(n1)
    kept = network.connect(4)
    network.handover(n2)
    assert VIP in n1.run("ip", "address", "show", "eth0").out
    network.connect(20)
    assert survivors(kept) == kept

    network.handover(far)
    assert not survivors(kept[:2])
    wait_for_resets(kept[2:])
    assert all(len(names) == 1 for _, names in network.history())


@pytest.mark.slow
@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_a_node_without_a_bgp_session_is_unfit(cluster, network, fault):
    network.start(1, 2, 3)
    owner, (unfit, fit) = cluster.owner(), cluster.standbys()
    network.birds[unfit].popen.send_signal(fault)
    wait("the failed check", lambda: owner.reports_to_admin(unfit.name, "no BGP session"))
    begun = time.time()
    network.birds[owner].popen.send_signal(fault)
    network.wait_for_route(fit)
    print(f"the router had the new owner after {(network.history()[-1][0] - begun) * 1000:.0f} ms")
    assert cluster.serves(VIP)

    network.birds[owner].kill()
    network.start_bird(owner)
    network.handover(owner)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("right", "wrong", "problem"),
    [
        ("192.0.2.0/24+", "192.0.2.0/24", f"VIPS4 in BIRD's file doesn't match {VIP}"),
        ("export where net ~ VIPS4", "export none", f"doesn't export {VIP}"),
        ("export where net ~ VIPS6", "export none", f"doesn't export {VIP6}"),
        ("as 65000", "as 65002", "no BGP session"),
    ],
    ids=["set", "filter", "filter6", "session"],
)
def test_a_mistake_in_birds_file_is_reported_and_moves_the_vip(cluster, network, right, wrong, problem):
    network.start(1, 2, 3)
    owner = cluster.owner()
    file = cluster.folder / f"{owner}.conf"
    file.write_text(file.read_text().replace(right, wrong))
    network.birds[owner].popen.send_signal(signal.SIGHUP)
    owner.process.wait_for(problem)
    wait("another owner", lambda: cluster.owner() is not owner)
    network.wait_for_route(cluster.owner())
    assert cluster.serves(VIP)


@pytest.mark.slow
def test_a_former_owner_behind_a_router_stops_draining(cluster, network):
    n1, n2, far = network.start(1, 1, 2)
    network.handover(n1)
    network.connect(4)
    network.handover(n2)
    network.handover(far)
    n1.process.wait_for("the VIP's owner is behind a router")
    wait("the VIP to leave the former owner", lambda: VIP not in n1.run("ip", "address").out)


@pytest.mark.slow
def test_a_canary_node_is_not_announced(cluster, network):
    network.start(1, 1, 1)
    owner, before = cluster.owner(), len(network.history())
    for client in network.connect_from_many_addresses(300, 80):
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert client.recv(1)
    measured = owner.status()["uptimeSeconds"] + 1.2
    wait("the owner to measure its traffic", lambda: owner.status()["uptimeSeconds"] > measured)
    command = owner.spawn_triad("apply", cluster.save(timeouts={"drain": "200ms", "server": "40s"}), "--yes")
    wait("the traffic split", lambda: "jhash" in owner.run("nft", "list", "ruleset").out or not command.running)
    assert command.running, command.output
    assert any(VIP in node.run("ip", "address", "show", "eth0").out for node in cluster.standbys())
    network.connect(20)
    assert network.history()[before:] == []


@pytest.mark.slow
def test_routed_can_be_switched_on_and_off_at_runtime(cluster, network):
    network.start(1, 2, 3)
    owner = cluster.owner()
    owner.apply("--at-once", vip=[vip | {"routed": False} for vip in cluster.config["vip"]]).expect()
    network.wait_for_route()
    owner.apply("--at-once").expect()
    network.wait_for_route(cluster.owner())


@pytest.mark.slow
@pytest.mark.parametrize("subnets", ["123", "111"])
def test_handovers_never_have_two_next_hops(cluster, network, chance, scale, subnets):
    network.start(*subnets)
    before = len(network.monitor.output)
    for _ in range(20 * scale):
        network.handover(chance.choice(cluster.standbys()))
    assert all(len(names) == 1 for _, names in network.history())
    stamps = re.findall(
        rf"^\[(\S+)\] Deleted {VIP} .*?^\[(\S+)\] {VIP} ", network.monitor.output[before:], re.DOTALL | re.MULTILINE
    )
    gaps = sorted((datetime.fromisoformat(end) - datetime.fromisoformat(start)).total_seconds() for start, end in stamps)
    print("no route for (ms):", [round(gap * 1000, 1) for gap in gaps])


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "seconds"), [("machine", 0.5), ("main process", 0.5), ("freeze", 2.5)])
def test_the_router_has_only_the_new_owner_in_time(cluster, network, fault, seconds):
    network.start(1, 2, 3)
    owner, listening = cluster.owner(), network.connect(2)
    wait_for_counts(cluster.nodes, {owner.name: 2})
    bird = network.birds[owner].popen.pid
    begun = time.time()
    if fault == "machine":
        lose_power(cluster, owner)
    elif fault == "main process":
        owner.process.stop(signal.SIGKILL)
        cluster.nodes.remove(owner)
    else:
        send(owner, signal.SIGSTOP, besides=bird)
        cluster.nodes.remove(owner)
    network.wait_for_route(cluster.owner())
    wait_for_resets(listening)
    took = network.history()[-1][0] - begun
    print(f"{fault}: the router had only the new owner after {took * 1000:.0f} ms")
    assert took < seconds


def test_with_their_own_vips_as_next_hops_clusters_do_not_disturb_each_other(cluster, network):
    groups = [[network.add_node(subnet) for _ in range(size)] for subnet, size in [(1, 1), (2, 3), (3, 1)]]
    for subnet, group in enumerate(groups, 1):
        keys = parse(ECMP_KEYS.replace("10.0.1.", f"10.0.{subnet}.").replace("fd00:1:", f"fd00:{subnet}:"))
        for node in group:
            node.configure(cluster=f"web{subnet}", nodes=cluster.members(group), leadership=None, **keys)
            node.start()
    network.router.run("sh", "-ec", ECMP_COMMANDS).expect()
    troubled = groups[1]

    def owner():
        return wait("an owner", lambda: [node for node in cluster.owners() if node in troubled])[0]

    def usable_hops():
        return len(re.findall(r"lladdr .* managed", network.router.run("ip", "neighbour").out))

    def wait_for_all_clusters():
        wait("three owners", lambda: len(cluster.owners()) == 3)
        wait("healthy servers", lambda: all(one["health"] == "up" for node in cluster.nodes for one in node.servers()))
        wait("six next hops", lambda: usable_hops() == 6)

    def connect():
        opened = [one for vip in (VIP, VIP6) for one in network.connect_from_many_addresses(50, PORT, vip)]
        assert survivors(opened) == opened
        return opened

    def served_by(node, sockets):
        """Every owner must have clients of both families."""
        peers = node.run("ss", "-Htn", "state", "established").out.replace("]", "")
        served = [one for one in sockets if re.search(r"{}:{}\b".format(*one.getsockname()), peers)]
        assert {one.family for one in served} == {socket.AF_INET, socket.AF_INET6}
        return served

    def undisturbed_until(what, condition):
        """The other clusters' clients keep sending, so even a short change of the hashing would reset some."""

        def holds():
            assert survivors(others) == others
            return condition()

        wait(what, holds)

    wait_for_all_clusters()
    for node in troubled:
        node.process.wait_for("the nftables gate protects the VIP")
    sockets, first = connect(), owner()
    own = served_by(first, sockets)
    others = served_by(groups[0][0], sockets) + served_by(groups[2][0], sockets)

    handover = first.spawn_triad("handover")
    undisturbed_until("the handover", lambda: not handover.running)
    assert owner() is not first, handover.output
    assert survivors(sockets) == sockets

    crashed = owner()
    lose_power(cluster, crashed)
    undisturbed_until("the failover", lambda: len(cluster.owners()) == 3)
    served_by(owner(), connect())

    remaining = [node for node in troubled if node is not crashed]
    for node in remaining:
        lose_power(cluster, node)
    begun = time.monotonic()
    undisturbed_until("the router to notice", lambda: usable_hops() == 4)
    connect()
    print(f"all clients were served {time.monotonic() - begun:.1f} s after the loss of a cluster")
    assert not survivors(own)

    for node in remaining:
        cluster.switch.ip(f"link set {node}-eth0 master br2")
        cluster.nodes.append(node)
        node.start()
    wait_for_all_clusters()
    served_by(owner(), connect())
    assert survivors(others) == others


@pytest.mark.slow
def test_three_clusters_share_the_vip_by_ecmp(cluster, network):
    groups = [[network.add_node(subnet) for subnet in subnets] for subnets in ((1, 2, 3), (4,), (5,))]
    network.start_bgp()
    for number, group in enumerate(groups):
        for node in group:
            node.configure(cluster=f"web{number}", nodes=cluster.members(group))
            node.start()
    wait("three owners", lambda: len(cluster.owners()) == 3)
    wait("healthy servers", lambda: all(one["health"] == "up" for node in cluster.nodes for one in node.servers()))
    network.wait_for_sessions()

    def broken_by(name, change):
        """The share of each cluster's idle connections that a change breaks."""
        network.wait_for_route(*cluster.owners())
        sockets = network.connect_from_many_addresses(600, PORT)
        assert survivors(sockets) == sockets
        place = {
            (address, int(port)): index
            for index, group in enumerate(groups)
            for node in group
            for address, port in re.findall(r"(198\.18\.[\d.]+)]?:(\d+)", node.run("ss", "-Htn", "state", "established").out)
        }
        had = Counter(place[one.getsockname()] for one in sockets)
        change()
        network.wait_for_route(*cluster.owners())
        left = Counter(place[one.getsockname()] for one in survivors(sockets))
        for one in sockets:
            one.close()
        print(f"{name}: broken", {index: f"{had[index] - left[index]} of {had[index]}" for index in sorted(had)})
        assert min(had.values()) > 600 / len(had) * 0.7
        return [1 - left[index] / had[index] for index in sorted(had)]

    (last,) = groups[2]

    def return_of_last():
        last.start()
        wait("three owners", lambda: len(cluster.owners()) == 3)

    assert broken_by("handover", lambda: groups[0][0].triad("handover").expect("leads now")) == [1, 0, 0]
    first, second, own = broken_by("a cluster leaves", last.process.stop)
    assert own == 1 and 0.15 < (first + second) / 2 < 0.35
    assert 0.4 < sum(broken_by("a cluster is added", return_of_last)) / 2 < 0.6
