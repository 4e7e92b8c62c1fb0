"""A cluster with kernel frontends for TCP and UDP, two servers that say who they are, and the faults that move the VIP."""

import os
import signal
import socket
import time
from contextlib import suppress

from harness.cluster import VIP, Cluster, Config, Node
from harness.network import TIMEOUT, Host, program, wait

PORT, VIP6 = 7000, "fd80::100"
# An emulated machine needs longer timeouts in Triad too, and its times mean nothing.
IS_SLOW = TIMEOUT >= 300
FAULTS = ["handover", "restart", "kill", "freeze", "death"]


def ask(connection: socket.socket) -> tuple[str, str, int]:
    """The server's name, and the address and port that it sees as its client. A lost datagram is repeated."""
    for _ in range(int(TIMEOUT * 5)):
        connection.send(b"?")
        try:
            name, host, port = connection.recv(99).decode().split()
            return name, host, int(port)
        except TimeoutError:
            if connection.type == socket.SOCK_STREAM:
                raise
    raise TimeoutError("no response")


def send(pids: list[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def route_replies(server: Host, port: int, nodes: dict[str, list[str]]) -> None:
    """Does what kernel.md tells a server of `keepSource` to do. `nodes` has each VIP with the nodes' addresses of its family."""
    marking = f"meta l4proto {{ tcp, udp }} th sport {port} meta mark set 1"
    server.run("nft", f"table inet replies {{ chain out {{ type route hook output priority -150; {marking}; }}; }}").expect()
    marking = f"meta l4proto {{ tcp, udp }} ct status dnat ct direction reply ct original proto-dst {port} meta mark set 1"
    chain = f"chain published {{ type filter hook prerouting priority -150; {marking}; }}"
    server.run("nft", f"table inet replies {{ {chain}; }}").expect()
    for vip, addresses in nodes.items():
        routes = [f"default via {vip}", *(f"throw {address}" for address in addresses)]
        for command in ["rule add fwmark 1 lookup 100", *(f"route add {route} table 100" for route in routes)]:
            server.run("ip", "-6" if ":" in vip else "-4", *command.split()).expect()


class Forwarding:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.sockets: list[socket.socket] = []
        self.hosts = {name: cluster.host(name, f"10.80.0.{21 + number}") for number, name in enumerate("ab")}
        self.servers = {name: host.spawn(name, *program("name_echo"), name, str(PORT)) for name, host in self.hosts.items()}
        for node in cluster.add_nodes():
            # A new namespace inherits this setting from the machine.
            node.run("sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_forward").expect()
        cluster.config |= {"frontends": [self.frontend("tcp"), self.frontend("udp")], "backends": [self.backend()]}
        cluster.config["leadership"] = {"fitnessHold": "10m"}
        if IS_SLOW:
            cluster.config["gossip"] |= {"heartbeat": "300ms", "lease": "2s", "electionTimeout": ["3s", "4s"]}
        for server in self.servers.values():
            server.wait_for("listening")

    def enable_ipv6(self) -> None:
        """Gives the client fd80::1, the servers fd80::2 and fd80::3, and the nodes the next addresses."""
        for number, host in enumerate([self.cluster.client, *self.hosts.values(), *self.cluster.nodes], 1):
            host.ip(f"address add fd80::{number}/64 dev eth0 nodad")
        for node in self.cluster.nodes:
            # Before Linux 6.17 the operator must do this.
            node.run("sh", "-c", "cd /proc/sys/net/ipv6/conf/all; [ -e force_forwarding ] || echo 1 >forwarding").expect()

    def route_back(self, *names: str, has_ipv6: bool = False) -> None:
        """Gives these servers the routes that `keepSource` needs."""
        nodes = {VIP: [node.address for node in self.cluster.nodes]}
        if has_ipv6:
            nodes[VIP6] = [f"fd80::{number}" for number in (4, 5, 6)]
        for name in names:
            route_replies(self.hosts[name], PORT, nodes)

    @staticmethod
    def frontend(mode: str, **keys: object) -> Config:
        return {"name": mode, "port": PORT, "mode": mode, "forward": "kernel", "backend": "echo"} | keys

    def backend(self, **keys: object) -> Config:
        span = "3s" if IS_SLOW else "300ms"
        check = {"type": "tcp", "interval": span, "timeout": span, "fall": 4}
        servers = [{"id": name, "address": f"{host.address}:{PORT}"} for name, host in self.hosts.items()]
        return {
            "name": "echo",
            "check": check,
            "servers": servers,
        } | keys

    def start(self, **sections: object) -> None:
        self.cluster.start(None, **sections)
        self.wait_until_fit()
        names = {server["id"] for server in self.cluster.config["backends"][0]["servers"]}
        wait("a server", lambda: self.reached() & names)

    def wait_until_fit(self, count: int | None = None) -> None:
        """Waits until all nodes can take over, and have this many flows."""

        def is_ready(peer: Config) -> bool:
            flows = peer.get("kernelFlows")
            return bool(peer["alive"] and not peer["unfit"] and flows and count in (None, flows["count"]))

        def agrees(node: Node) -> bool:
            peers = node.status().get("nodes", [])
            return bool(peers) and all(map(is_ready, peers))

        wait(f"fit nodes with {count} flows", lambda: all(map(agrees, self.cluster.nodes)))

    def connect(
        self, kind: int = socket.SOCK_STREAM, vip: str = VIP, source: str = "", host: Host | None = None
    ) -> socket.socket:
        with (host or self.cluster.client).entered():
            self.sockets.append(connection := socket.socket(socket.AF_INET6 if ":" in vip else socket.AF_INET, kind))
        connection.settimeout(TIMEOUT if kind == socket.SOCK_STREAM else 0.2)
        connection.bind((source, 0))
        connection.connect((vip, PORT))
        return connection

    def reached(self, count: int = 4, source: str = "") -> set[str]:
        """The servers that new connections reach, and `refused`."""
        names = set()
        for _ in range(count):
            try:
                with self.connect(source=source) as connection:
                    names.add(ask(connection)[0])
            except OSError:
                names.add("refused")
        return names

    def move_vip(self, fault: str) -> float:
        """Does this to the owner, waits for another owner, and brings the node back. Returns the time of the fault."""
        cluster, former = self.cluster, self.cluster.owner()
        others = [node for node in cluster.nodes if node is not former]
        pids = former.pids()
        if fault == "death":
            cluster.switch.ip(f"link set {former}-eth0 nomaster")
        start = time.monotonic()
        if fault == "handover":
            cluster.handover(others[0])
        elif fault in ("restart", "kill"):
            former.process.stop(signal.SIGTERM if fault == "restart" else signal.SIGKILL)
        else:
            send(pids, signal.SIGSTOP)
        wait("another owner", lambda: any(vip["heldHere"] for node in others for vip in node.status().get("vips", [])))
        if fault == "freeze":
            send(pids, signal.SIGCONT)
            wait(f"{former} to follow", lambda: former.status().get("role") == "follower")
        if fault == "death":
            self.reboot(former)
        if not former.process.running:
            former.start()
        return start

    def reboot(self, node: Node) -> None:
        send(node.pids(), signal.SIGKILL)
        wait("the processes to end", lambda: node.process.popen.poll() is not None and not node.pids())
        for command in ("nft flush ruleset", "conntrack -F"):
            node.run(*command.split()).expect()
        # A VIP that stayed without its gate would answer the new owner's probes, and attract clients.
        for vip in (f"{VIP}/32", f"{VIP6}/128"):
            node.run("ip", "address", "delete", vip, "dev", "eth0")
        self.cluster.switch.ip(f"link set {node}-eth0 master br0")

    def close(self) -> None:
        for connection in self.sockets:
            connection.close()
