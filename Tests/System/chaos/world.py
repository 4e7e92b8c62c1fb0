"""Three nodes, two servers, a router with a name server, and the clients' hosts, with the means to operate them."""

import random
import socket
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeVar

from chaos import model
from chaos.clients import ADDRESSES, CROWD, TRANSIT, TRANSIT_PORT, Clients
from chaos.configuration import (
    CONTAINER_PORTS,
    DOCKER_HOST,
    LAST_NODE,
    LEADERSHIP_PORT,
    PORTS,
    RELEASES,
    ROUTER,
    SERVERS,
    SETTINGS,
    SITES,
    sections,
)
from chaos.history import DELAY, LEASE, History
from chaos.invariants import Judge, Violation, ViolationError
from chaos.servers import Servers
from chaos.watch import StatusWatch
from harness import VIP, Cluster, Config, Host, Node, Ownership, program
from harness.docker import StandIn, labels
from harness.kernel import route_replies
from harness.network import TIMEOUT, NoResponseError, Word

Value = TypeVar("Value")
FIRST_FACTS = {"compress", "guard", "named a", "container a"}
# What a node's machine looks like. A clean stop restores it.
INSPECTION = "ip -4 address; ip -4 rule; ip -4 route show table all; nft list ruleset; grep -r . /proc/sys/net/ipv4/conf"


def replace_file(file: Path, text: str) -> None:
    file.with_name("new").write_text(text)
    file.with_name("new").rename(file)


class World:
    def __init__(self, cluster: Cluster, previous: Path | None, seed: int) -> None:
        self.cluster, self.binary, self.previous = cluster, cluster.binary, previous
        chance = random.Random(seed)
        self.workers = chance.choice([1, 2, 4, 16])
        drawn = {LAST_NODE} if chance.random() < 0.7 else set()
        self.history = History(FIRST_FACTS | drawn | {"docker", "adaptive", "applications"})
        self.facts, self.judge, self.servers = self.history.facts, Judge(self.history), Servers(self.history)
        self.nodes = cluster.add_nodes()
        self.hosts: dict[str, Host] = {node.name: node for node in self.nodes}
        self.build_network()
        self.docker = StandIn(cluster, cluster.host("docker", DOCKER_HOST))
        self.clients, self.ownership = Clients(self.history, self.hosts, seed), Ownership(cluster)
        self.certificate = cluster.certify("site", "DNS:shop.test,DNS:wiki.test,DNS:blog.test,DNS:release.test,DNS:box.test")
        self.blocklist, self.names = cluster.folder / "blocked.txt", cluster.folder / "names"
        # The functions that end the current faults.
        self.remedies: list[Callable[[], None]] = []
        # The settings of the agreed revisions.
        self.revisions: dict[int, set[str]] = {}
        self.checked: dict[Node, socket.socket] = {}
        self.former: Node | None = None
        # The node whose data directory was last copied, and the copy.
        self.backup: tuple[Node, Path] | None = None
        self.pristine: dict[Node, set[str]] = {}
        self.watch = StatusWatch(self.judge, self.well_nodes)

    def build_network(self) -> None:
        cluster = self.cluster
        self.router, far = cluster.host("router", ROUTER), cluster.host("far")
        self.hosts |= {name: cluster.host(name, address) for name, address in SERVERS.items()}
        self.hosts |= {"office": cluster.client, "near": cluster.client, "far": far, "abroad": far}
        self.router.ip(f"link add eth1 up type veth peer eth0 netns {far.namespace}")
        self.router.ip("address add 10.81.0.1/24 dev eth1", f"address add {TRANSIT}0/24 dev lo")
        self.router.run("sysctl", "net.ipv4.ip_forward=1").expect()
        far.ip("link set eth0 up", *(f"address add {ADDRESSES[name]}/24 dev eth0" for name in ("far", "abroad")))
        far.ip("route add default via 10.81.0.1", f"route add local {CROWD} dev lo")
        # The routes have the small MTU, not the link: a veth drops a packet that is too large for its receiver without an error.
        self.router.ip("route replace 10.81.0.0/24 dev eth1 mtu lock 1400")
        self.router.ip(f"route add {CROWD} via {ADDRESSES['far']} mtu lock 1400")
        for name in SERVERS:
            self.hosts[name].ip(f"route add default via {ROUTER}")
            route_replies(self.hosts[name], PORTS["kernel"], {VIP: [node.address for node in self.nodes]})
        cluster.client.ip(f"address add {ADDRESSES['near']}/24 dev eth0")
        cluster.client.run("sysctl", *(f"net.ipv4.conf.{name}.accept_redirects=0" for name in ("all", "eth0"))).expect()
        for node in self.nodes:
            node.ip(f"route add default via {ROUTER}", "link set eth0 gso_max_segs 1")
            node.run("sysctl", "net.ipv4.ip_forward=0").expect()
            cluster.client.ip(f"route add {TRANSIT}{node.name[1:]} via {node.address}")

    def start_servers(self) -> None:
        servers = self.servers
        for name in SERVERS:
            for site, port in SITES.items():
                servers.listen(self.hosts[name], port, partial(servers.web, name, site))
            for service in ("tcp", "kernel", "db", "kerneldb"):
                servers.listen(self.hosts[name], PORTS[service], partial(servers.echo, name))
            servers.listen(self.docker.host, CONTAINER_PORTS[name], partial(servers.web, name, "box"))
            servers.listen_udp(self.hosts[name], PORTS["udp"])
        for node in self.nodes:
            servers.listen(node, PORTS["floating"], partial(servers.echo, node.name))
            self.pass_check(node)
        servers.listen_udp(self.router, TRANSIT_PORT)
        for site, port in RELEASES.items():
            servers.listen(self.router, port, partial(servers.web, "a", site))
        self.names.mkdir()
        self.write_names()
        self.router.spawn("names", *program("name_server"), self.names).wait_for("ready")

    def start(self) -> None:
        self.start_servers()
        self.write_list()
        self.cluster.lengthen_lease(LEASE)
        self.cluster.config |= self.sections() | {"workers": self.workers}
        self.pristine = {node: self.inspect(node) for node in self.nodes}
        for node in self.nodes:
            node.install(self.binary)
            node.configure()
        for node in self.nodes:
            node.start()
        self.wait_until_ready()
        self.start_container("a")
        self.start_agent()
        self.expect_containers()
        self.expect_status()
        self.clients.start()

    def close(self) -> None:
        self.watch.close()
        self.clients.close()
        self.servers.close()
        self.docker.close()
        for node in self.nodes:
            (node.folder / "triad").unlink(missing_ok=True)

    # Files and processes.

    def sections(self) -> Config:
        return sections(self.facts, self.certificate, str(self.blocklist))

    def settings(self) -> set[str]:
        return self.facts & set(SETTINGS)

    def record_revision(self, number: int, changed: set[str]) -> None:
        # The first change also records the file that it replaces.
        self.revisions.setdefault(1, self.settings() ^ changed)
        self.revisions[number] = self.settings()

    def write_list(self) -> None:
        listed = [address for client, address in ADDRESSES.items() if f"listed {client}" in self.facts]
        replace_file(self.blocklist, "".join(f"{entry}\n" for entry in ["192.0.2.0/24", *listed]))

    def write_names(self) -> None:
        records = [socket.inet_aton(address).hex() for name, address in SERVERS.items() if f"named {name}" in self.facts]
        replace_file(self.names / "blog.test.1", " ".join(records))

    def start_agent(self) -> None:
        self.docker.start_agent("--url", ",".join(node.address for node in self.nodes))

    def start_container(self, name: str) -> None:
        """`a` is behind the relay, and `b` has a published port."""
        port = CONTAINER_PORTS[name]
        self.docker.api.add(name, labels("box", rule="Host(`box.test`)"), "172.17.0.2", [port], published=port * (name == "b"))

    def pass_check(self, node: Node) -> None:
        self.checked[node] = self.servers.listen(node, LEADERSHIP_PORT, partial(self.servers.echo, node.name))

    def inspect(self, node: Node) -> set[str]:
        return set(node.run("sh", "-ec", INSPECTION).expect().splitlines())

    # The operator's view.

    def has(self, prefix: str) -> bool:
        return any(fact.startswith(prefix) for fact in self.facts)

    def present(self) -> list[Node]:
        return [node for node in self.nodes if f"away {node}" not in self.facts]

    def owner(self) -> Node:
        def find() -> Node | None:
            owners = self.ownership.owners()
            return next((node for node in self.present() if owners == {node}), None)

        return self.expect("an owner of the VIP", find)

    def node(self, role: str) -> Node:
        """The `owner`, the `former` owner if it is a standby, or the other `standby`. Roles let a run be repeated."""
        owner = self.owner()
        standbys = sorted((node for node in self.present() if node is not owner), key=lambda node: node is not self.former)
        return {"owner": owner, "former": standbys[0], "standby": standbys[-1]}[role]

    def command(self, *words: Word, node: Node | None = None) -> str:
        """Runs a command that must succeed, by default on a standby."""
        result = (node or self.node("standby")).triad(*words)
        if result.code != 0:
            raise ViolationError(Violation("a command failed", str(words[0]), result.text.strip()))
        return result.out

    def expect(self, what: str, condition: Callable[[], Value | None], detail: Callable[[], object] = str) -> Value:
        """Like the harness's `wait`, but a timeout is a violation."""
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            try:
                if value := condition():
                    return value
            except NoResponseError:
                pass
            time.sleep(0.25)
        raise ViolationError(Violation("the cluster didn't get there in time", what, str(detail() or self.problems())))

    def problems(self) -> dict[Node, list[str]]:
        """Without notices, which are about files and binaries."""
        statuses = {node: node.status() or {"problems": ["no status"], "notices": []} for node in self.present()}
        return {node: [text for text in one["problems"] if text not in one["notices"]] for node, one in statuses.items()}

    def well_nodes(self) -> list[str]:
        """Without those that have just started, and have yet to resolve names and hear their peers."""
        statuses = {node.name: one for node in self.present() if (one := node.status()) and one["uptimeSeconds"] > DELAY}
        return [name for name, one in statuses.items() if set(one["problems"]) <= set(one["notices"])]

    def wait_until_ready(self) -> None:
        """Waits until the nodes that are present agree, use the current file, and can take over unless their check fails."""
        present, text = self.present(), self.cluster.text()
        fit = {node.name for node in present if f"failing {node}" not in self.facts}

        def is_ready(node: Node) -> bool:
            status = node.status()
            seen = {peer["id"] for peer in status["nodes"] if peer["alive"] and not peer["unfit"] and not peer["configDiffers"]}
            return bool(status["quorum"] and status["leader"] in fit and seen >= fit and node.file.read_text() == text)

        self.expect("nodes that are ready", lambda: all(map(is_ready, present)))
        self.expect("a fit owner", lambda: self.owner().name in fit)

    def expect_containers(self) -> None:
        def served() -> set[str]:
            return {one["container"] for one in self.owner().status()["containers"] if one["state"] == "served"}

        self.expect("the containers", lambda: "docker" not in self.facts or served() == set(self.docker.api.containers))

    def expect_status(self) -> None:
        """Waits until every node reports each of the model's troubles, or nothing if there is none."""
        # After a reload the files may differ from the agreed revision.
        has_drifted = bool(self.revisions) and self.revisions[max(self.revisions)] != self.settings()
        words = model.troubles(self.facts) + ["no longer use revision"] * has_drifted

        def is_right(problems: list[str]) -> bool:
            return all(any(word in text for text in problems) for word in words) if words else not problems

        what = f"a problem about {' and '.join(words)}" if words else "a status without problems"
        self.expect(what, lambda: all(map(is_right, self.problems().values())))

    def can_call_from_vip(self) -> bool:
        server = min(model.usable(self.facts))
        with self.owner().entered(), socket.socket() as connection:
            connection.settimeout(5)
            try:
                connection.bind((VIP, 0))
                connection.connect((SERVERS[server], PORTS["tcp"]))
            except OSError:
                return False
        return True
