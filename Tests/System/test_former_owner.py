"""A draining former owner is invisible to everything but its old connections, and resets them if it fails a check."""

import re
import socket
import threading
from contextlib import suppress

import pytest

from harness import VIP, wait
from harness.kernel import PORT, VIP6, Forwarding, ask
from harness.network import TIMEOUT, program
from harness.ownership import Ownership

pytestmark = pytest.mark.needs("nft")
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
PROXIED, SERVICE, BULK, CLOSED, PUBLISHED = range(7001, 7006)
SIZE = 50_000
IP_MTU_DISCOVER = 10


def serve_bulk(host):
    """Responds to `d` with many bytes, and to anything that ends in `?` with one."""
    with host.entered():
        listener = socket.create_server(("", BULK), family=socket.AF_INET6, dualstack_ipv6=True)

    def serve(connection):
        with connection, suppress(OSError):
            while data := connection.recv(SIZE):
                connection.sendall(b"x" * (SIZE if data == b"d" else data.endswith(b"?")))

    def accept():
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return listener


def add_container(cluster, node):
    """A container with a published port, as Docker sets it up."""
    container = cluster.host(f"container-{node}")
    node.ip(f"link add docker0 type veth peer eth0 netns {container.namespace}", "address add 172.17.0.1/24 dev docker0")
    node.ip("link set docker0 up")
    container.ip("link set eth0 up", "address add 172.17.0.2/24 dev eth0", "route add default via 172.17.0.1")
    node.ip("address add fd17::1/64 dev docker0 nodad")
    container.ip("address add fd17::2/64 dev eth0 nodad", "route add default via fd17::1")
    node.run(
        "nft", "table ip6 docker { chain out { type nat hook postrouting priority 100; ip6 saddr fd17::2 masquerade; }; }"
    ).expect()
    container.spawn(container.name, *program("name_echo"), node.name, str(PUBLISHED)).wait_for("listening")
    node.run("sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1").expect()
    published = f"fib daddr type local tcp dport {PUBLISHED} dnat to 172.17.0.2"
    for hook, rule in {"prerouting": published, "output": published, "postrouting": "ip saddr 172.17.0.2 masquerade"}.items():
        priority = 100 if hook == "postrouting" else -100
        node.run("nft", f"table ip docker {{ chain {hook} {{ type nat hook {hook} priority {priority}; {rule}; }}; }}").expect()
    return container


class Lan(Forwarding):
    """Adds services on the nodes, a container behind each node, and a far client behind a router with a small MTU."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.enable_ipv6()
        router, self.far = cluster.host("router", "10.80.0.1"), cluster.host("far")
        router.ip(
            "address add fd80::99/64 dev eth0 nodad",
            f"link add eth1 type veth peer eth0 netns {self.far.namespace}",
            "link set eth1 up",
            "address add 10.81.0.1/24 dev eth1",
            "address add fd81::1/64 dev eth1 nodad",
            *(f"route add {host} dev eth1 mtu lock 1300" for host in ("10.81.0.2", "fd81::2")),
            f"route add {VIP} dev eth0 mtu lock 1300",
        )
        router.run("sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1").expect()
        self.far.ip(
            "link set eth0 gso_max_segs 1 up", "address add 10.81.0.2/24 dev eth0", "address add fd81::2/64 dev eth0 nodad"
        )
        self.far.ip("route add default via 10.81.0.1", "route add default via fd81::1")
        self.listeners = []
        self.containers = {node: add_container(cluster, node) for node in cluster.nodes}
        for node in cluster.nodes:
            node.ip("link set eth0 gso_max_segs 1", "route add 10.81.0.0/24 via 10.80.0.1", "route add fd81::/64 via fd80::99")
            node.spawn(f"service-{node}", *program("name_echo"), node.name, str(SERVICE)).wait_for("listening")
            self.listeners.append(serve_bulk(node))
        backend = self.backend()
        backend["servers"].append({"id": "a6", "address": f"[fd80::2]:{PORT}"})
        proxied = {"name": "proxied", "port": PROXIED, "mode": "tcp", "backend": "echo"}
        vips = [{"address": address, "interface": "eth0"} for address in (VIP, VIP6)]
        # The lease outlasts the stalls of a busy test machine.
        cluster.config["gossip"] |= {"heartbeat": "100ms", "lease": "1s", "electionTimeout": ["1500ms", "2s"]}
        self.start(vip=vips, frontends=[*cluster.config["frontends"], proxied], backends=[backend])

    def open(self, host, address, port, kind=TCP, source=""):
        with host.entered():
            self.sockets.append(connection := socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind))
        connection.settimeout(TIMEOUT / 6 if kind == TCP else 0.2)
        connection.bind((source, 0))
        connection.connect((address, port))
        return connection

    def session(self, vip):
        """A connection of the far client, on which no large packet has been sent."""
        connection = self.open(self.far, vip, BULK)
        connection.sendall(b"?")
        assert connection.recv(1) == b"x"
        return connection

    def downloads(self, connection):
        """The router tells the VIP that its packets are too big."""
        for node in self.cluster.nodes:
            node.run("sh", "-c", "ip route flush cache; ip -6 route flush cache").expect()
        connection.sendall(b"d")
        with connection.makefile("rb") as file:
            return len(file.read(SIZE)) == SIZE

    @staticmethod
    def uploads_fragments(connection):
        """The router fragments the packets. Only IPv4 has that."""
        connection.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, 0)
        connection.sendall(b"u" * SIZE + b"?")
        return connection.recv(1) == b"x"

    def packets(self, owner, sessions):
        """For each kind of packet, a function that says whether it works."""
        server, table = self.hosts["a"], {}

        def reaches(host, vip, port, kind, names):
            with self.open(host, vip, port, kind) as connection:
                return ask(connection)[0] in names

        def sends_fragments(vip):
            with self.open(self.cluster.client, vip, PORT, UDP) as connection:
                connection.settimeout(TIMEOUT / 6)
                return connection.send(b"u" * 4000) and connection.recv(99)

        def calls(vip, address):
            with self.open(owner, address, PORT, source=vip) as connection:
                return ask(connection)[1] == vip

        def is_refused(vip, address):
            with pytest.raises(ConnectionRefusedError):
                self.open(owner, address, CLOSED, source=vip)
            return True

        for vip, address in [(VIP, server.address), (VIP6, "fd80::2")]:
            hosts = [self.cluster.client, *self.cluster.nodes, *self.containers.values()]
            targets = [(PROXIED, TCP, "ab"), (PORT, TCP, "ab"), (PORT, UDP, "ab"), (SERVICE, TCP, [owner.name])]
            for host, (port, kind, names) in [(host, target) for host in hosts for target in targets]:
                table[f"{host} to {vip} port {port} {kind.name}"] = (reaches, host, vip, port, kind, names)
            for host in set(hosts if vip == VIP else []) - {self.containers[owner]}:
                table[f"{host} to a published port"] = (reaches, host, vip, PUBLISHED, TCP, [owner.name])
            table[f"UDP fragments to {vip}"] = (sends_fragments, vip)
            table[f"a connection from {vip}"] = (calls, vip, address)
            table[f"a refused connection from {vip}"] = (is_refused, vip, address)
        for name, connection in sessions.items():
            table[f"ICMP errors for {name}"] = (self.downloads, connection)
            if connection.family == socket.AF_INET:
                table[f"fragments of {name}"] = (self.uploads_fragments, connection)
        return table

    def failures(self, owner, sessions):
        failed = {}
        for name, (function, *arguments) in self.packets(owner, sessions).items():
            try:
                if not function(*arguments):
                    failed[name] = "wrong result"
            except OSError as error:
                failed[name] = repr(error)
        return failed


@pytest.fixture
def lan(cluster):
    lan = Lan(cluster)
    yield lan
    lan.close()
    for listener in lan.listeners:
        listener.close()


def rules_of(node):
    return node.run("sh", "-c", "ip -4 -d rule; ip -6 -d rule").expect()


def is_drained(node):
    return VIP not in node.run("ip", "address").out and VIP6 not in rules_of(node) and VIP not in rules_of(node)


def test_every_kind_of_packet_before_during_and_after_a_drain(cluster, lan):
    former, (owner, _) = cluster.owner(), cluster.standbys()
    rules = rules_of(former)
    assert lan.failures(former, {f"a session at {vip}": lan.session(vip) for vip in (VIP, VIP6)}) == {}, "without a move"

    kept = {f"an old session at {vip}": lan.session(vip) for vip in (VIP, VIP6)}
    local = [lan.open(former, vip, SERVICE) for vip in (VIP, VIP6)] + [lan.open(lan.containers[former], VIP, SERVICE)]
    local.append(lan.open(former, VIP, PUBLISHED))
    cluster.handover(owner)
    wait(
        "the former owner's routes",
        lambda: all(" src " + vip not in former.run("ip", "route", "get", vip).out for vip in (VIP, VIP6)),
    )
    fresh = {f"a new session at {vip}": lan.session(vip) for vip in (VIP, VIP6)}
    assert lan.failures(owner, kept | fresh) == {}, "draining"
    assert [ask(connection)[0] for connection in local] == [former.name] * 4

    outbound = [lan.open(former, vip, SERVICE) for vip in (VIP, VIP6)]
    for connection in set(lan.sockets) - set(outbound):
        connection.close()
    wait("the end of the drain", lambda: is_drained(former))
    assert lan.failures(owner, {f"a session at {vip}": lan.session(vip) for vip in (VIP, VIP6)}) == {}, "drained"
    assert [ask(connection)[0] for connection in outbound] == [owner.name] * 2
    assert rules_of(former) == rules and "former_" not in former.run("nft", "list tables").out


def test_a_former_owners_programs_follow_each_further_move(cluster, lan):
    former, others = cluster.owner(), cluster.standbys()
    lan.session(VIP)
    for owner in others * 2:
        cluster.handover(owner)
        lan.session(VIP)
        hardware = owner.run("ip", "-brief", "link", "show", "eth0").out.split()[2]
        # Without an announcement, only Triad can change the entry in time.
        former.run(
            "nft", "table arp deaf { chain in { type filter hook input priority 0; arp saddr ip 10.80.0.100 drop; }; }"
        ).expect()
        for vip in (VIP, VIP6):
            wait("the next hop", lambda vip=vip, hardware=hardware: hardware in former.run("ip", "neighbour", "show", vip).out)
            wait("the owner", lambda vip=vip, owner=owner: ask(lan.open(former, vip, SERVICE))[0] == owner.name)


def test_the_owners_broken_connections_dont_prolong_a_drain(cluster, lan):
    former, (owner, _) = cluster.owner(), cluster.standbys()
    former.reload(timeouts={"drain": "1s"}).expect()
    assert [ask(lan.open(owner, vip, SERVICE))[0] for vip in (VIP, VIP6)] == [former.name] * 2
    # Whether the resets of these connections still leave the machine depends on cached routes.
    owner.run("nft", "table inet mute { chain out { type filter hook output priority 0; tcp flags & rst != 0 drop; }; }").expect()
    cluster.handover(owner)
    wait("the end of the drain", lambda: is_drained(former))
    wait("no route for the VIP", lambda: VIP6 not in former.run("ip", "-6", "route", "show", "table", "all").out)


def test_a_former_owner_stays_silent_when_its_firewall_is_flushed(cluster, lan):
    former, (owner, _) = cluster.owner(), cluster.standbys()
    lan.session(VIP)
    cluster.handover(owner)
    wait("the second guard", lambda: former.run("nft", "list tables").out.count("mute_") == 2)
    # A node that owns the VIP again still has these tables for a moment.
    for table in re.findall(r"\w+ mute_\w+", former.run("nft", "list tables").out):
        owner.run("nft", former.run("nft", f"list table {table}").out.replace("flags owner", "")).expect()
    # Frozen, the node can't shorten the time without its gate.
    former.freeze()
    former.run("nft", "flush ruleset").expect()
    former.ip(f"address replace {VIP}/32 dev eth0", f"address replace {VIP6}/128 dev eth0 nodad")
    for vip in (VIP, VIP6):
        with Ownership(cluster, vip) as ownership:
            assert former not in ownership.owners()
            assert ownership.owner() is owner
    former.thaw()
    wait("the gate", lambda: "netdev triad_" in former.run("nft", "list tables").out)
    lan.close()
    wait("the second guard to go", lambda: "mute_" not in former.run("nft", "list tables").out)


def start_with_agents(cluster):
    """Returns the processes that the nodes' leadership checks connect to."""
    agents = {node: node.spawn(f"agent-{node}", *program("name_echo"), "agent", str(PORT)) for node in cluster.nodes}
    cluster.start_api()
    check = {"name": "agent", "type": "tcp", "address": f"127.0.0.1:{PORT}", "interval": "200ms", "timeout": "5s"}
    cluster.config["gossip"] |= {"heartbeat": "100ms", "lease": "1s", "electionTimeout": ["1500ms", "2s"]}
    cluster.start(leadership={"checks": [check]}, timeouts={"drain": "10m"})
    return agents


def test_connections_to_published_ports_survive_moves_until_the_check_fails(cluster):
    for node in cluster.add_nodes():
        add_container(cluster, node)
    agents = start_with_agents(cluster)
    former, (owner, last) = cluster.owner(), cluster.standbys()
    with cluster.client.entered(), socket.create_connection((VIP, PUBLISHED), TIMEOUT) as connection:
        for node in (owner, last, former, owner):
            assert ask(connection)[0] == former.name
            cluster.handover(node)
        wait("the other drains to end", lambda: is_drained(last))
        wait("its count", lambda: "draining (1)" in owner.triad("status").out)
        assert ask(connection)[0] == former.name
        agents[former].kill()
        wait("the end of the drain", lambda: is_drained(former))
        with pytest.raises(ConnectionError):
            ask(connection)


def test_a_former_owner_that_fails_a_check_resets_the_clients_of_its_services(cluster):
    for node in cluster.add_nodes():
        node.spawn(f"service-{node}", *program("name_echo"), node.name, str(SERVICE)).wait_for("listening")
    agents = start_with_agents(cluster)

    def connect(node):
        with cluster.client.entered():
            connection = socket.create_connection((VIP, SERVICE), TIMEOUT)
        assert ask(connection)[0] == node.name
        return connection

    early, (owner, last) = cluster.owner(), cluster.standbys()
    with connect(early) as of_early, cluster.connection_survives():
        cluster.handover(owner)
        with connect(owner) as of_owner:
            assert ask(of_early)[0] == early.name
            # One node fails while it drains, and one while it owns the VIP.
            for node, connection in [(early, of_early), (owner, of_owner)]:
                assert ask(of_owner)[0] == owner.name
                agents[node].kill()
                with pytest.raises(ConnectionResetError):
                    connection.recv(1)
        wait(f"{last} to own the VIP", lambda: cluster.owners() == [last])
        connect(last).close()
    early.process.wait_for("it reset its services' connections: 1")
