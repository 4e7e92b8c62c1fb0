"""A Triad cluster on one switch: nodes (10.80.0.11 and up), a host for servers (.21), a client (.50) and a VIP (.100)."""

import itertools
import json
import shutil
import signal
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Any, NoReturn

from harness.network import Host, NoResponseError, Process, Result, Word, run, wait
from harness.switch import SwitchedNetwork

VIP, SERVERS = "10.80.0.100", "10.80.0.21"
TOKEN = "admin-token-of-the-tests"

Config = dict[str, Any]


class NoStatus(Config):
    """The empty status of a node that doesn't respond."""

    def __missing__(self, key: str) -> NoReturn:
        raise NoResponseError(f"a node doesn't respond, so it has no {key!r}")


class Node(Host):
    """A host that runs `triad run` with a directory of its own for configuration, keys and data."""

    process: Process

    def __init__(self, cluster: "Cluster", name: str) -> None:
        super().__init__(name, cluster.folder)
        self.cluster, self.folder, self.url = cluster, cluster.folder / name, ""
        self.file = self.folder / "triad.json5"
        self.installed: Path | None = None
        self.folder.mkdir()
        self.write("gossip.key", cluster.key)
        self.write("admin.token", TOKEN + "\n")

    def write(self, name: str, text: str) -> None:
        (self.folder / name).touch(0o600)
        (self.folder / name).write_text(text)

    @property
    def binary(self) -> Path:
        return self.installed or self.cluster.binary

    @property
    def data(self) -> Path:
        return self.folder / "data"

    def install(self, binary: Path) -> None:
        """Gives the node a binary of its own, as a package does. A running node keeps its version until it restarts."""
        self.installed = Path(shutil.copy(binary, self.folder / "triad.new")).rename(self.folder / "triad")

    def configure(self, **sections: object) -> None:
        """Writes this node's file: the cluster's configuration with these sections replaced."""
        self.file.write_text(self.cluster.text(**sections))

    def start(self, *wrapper: Word, **environment: str) -> None:
        command: list[Word] = [self.binary, "run", "--config", self.file, "--node", self.name]
        # The test's own number goes before TRIAD_TEST_WORKERS.
        environment = ({"TRIAD_WORKERS": ""} if "workers" in self.cluster.config else {}) | environment
        self.process = self.spawn(self.name, *wrapper, *command, **environment)
        self.follow_status_port()

    def reload(self, **sections: object) -> Result:
        self.configure(**sections)
        result = self.triad("reload")
        if result.code == 0:
            self.follow_status_port()
        return result

    def follow_status_port(self) -> None:
        self.url = f"http://127.0.0.1:{self.cluster.config['status'].get('port', 8084)}"

    def triad(self, *arguments: Word, **environment: str) -> Result:
        """Runs a command on this node, with the admin token."""
        return self.run(self.binary, *arguments, TRIAD_URL=self.url, TRIAD_TOKEN=TOKEN, **environment)

    def apply(self, *options: Word, **sections: object) -> Result:
        return self.triad("apply", self.cluster.save(**sections), *options)

    def spawn_triad(self, *arguments: Word) -> Process:
        """Starts a command in the background, as the operator anna."""
        environment = {"TRIAD_URL": self.url, "TRIAD_TOKEN": TOKEN, "USER": "anna", "SUDO_USER": "anna"}
        return self.spawn(f"{self.name}-command{len(self.processes)}", self.binary, *arguments, **environment)

    def status(self, **headers: str) -> Config:
        """The node's /status; empty while it doesn't respond."""
        text = self.get(f"{self.url}/status", **headers) if self.url else ""
        status: Config = json.loads(text) if text.startswith("{") else NoStatus()
        return status

    def workers(self) -> list[str]:
        """The names of the worker threads."""
        names = []
        for task in Path(f"/proc/{self.process.popen.pid}/task").iterdir():
            # The thread of a background task may have ended since the listing.
            with suppress(FileNotFoundError, ProcessLookupError):
                names.append((task / "comm").read_text().strip())
        return [name for name in names if name.startswith("worker")]

    def reports(self, *texts: str) -> bool:
        """Whether one of the node's problems contains all texts."""
        return any(all(text in problem for text in texts) for problem in self.status().get("problems", []))

    def reports_to_admin(self, *texts: str) -> bool:
        """Like `reports`, for a reader with the admin token, who also sees the output of scripts."""
        problems = self.status(Authorization=f"Bearer {TOKEN}").get("problems", [])
        return any(all(text in problem for text in texts) for problem in problems)

    def servers(self, backend: str = "") -> list[Config]:
        return [one for b in self.status().get("backends", []) if backend in ("", b["name"]) for one in b["servers"]]

    def sees(self, members: Iterable["Node"]) -> bool:
        """Whether the node has a quorum, and its members are exactly these, all reachable."""
        status = self.status()
        seen = {(node["id"], node["alive"]) for node in status.get("nodes", [])}
        return status.get("quorum") is True and seen == {(node.name, True) for node in members}


class Cluster(SwitchedNetwork):
    """Creates hosts on demand. `close` removes them and ends their processes."""

    def __init__(self, binary: Path, folder: Path) -> None:
        super().__init__(folder)
        self.binary = binary
        self.numbers = itertools.count(1)
        self.nodes: list[Node] = []
        self.config: Config = {
            "cluster": "test",
            "data": "data",
            "vip": {"address": f"{VIP}/32", "interface": "eth0"},
            "gossip": {"keyFile": "gossip.key"},
            "status": {"tokenFile": "admin.token"},
            "frontends": [{"name": "http", "port": 80, "backend": "api"}],
            "backends": [{"name": "api", "servers": [{"id": "api_1", "address": f"{SERVERS}:8080"}]}],
        }
        self.lengthen_lease(1)

    # The network.

    @cached_property
    def client(self) -> Host:
        return self.host("client", "10.80.0.50")

    @cached_property
    def servers(self) -> Host:
        return self.host("servers", SERVERS)

    def isolate(self, node: Node, one_way: bool = False) -> None:
        """Cuts a node off from the other nodes. It still reaches clients and servers."""
        self.cut([node], [other for other in self.nodes if other is not node], one_way)

    # Nodes and servers.

    @cached_property
    def key(self) -> str:
        return run(self.binary, "keygen").expect()

    def certify(self, name: str, names: str, days: int = 2) -> Config:
        """Creates a self-signed NAME.crt and NAME.key for a subjectAltName. Returns their entry of `certificates`."""
        files = {"file": f"{self.folder}/{name}.crt", "keyFile": f"{self.folder}/{name}.key"}
        command = f"openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days {days} -subj /CN={name}".split()
        run(*command, "-addext", f"subjectAltName={names}", "-keyout", files["keyFile"], "-out", files["file"]).expect()
        return files

    def add_nodes(self, count: int = 3) -> list[Node]:
        """Creates the nodes' hosts and makes them the members. Starts nothing."""
        self.nodes = [self.add(Node(self, f"n{number}"), f"10.80.0.{10 + number}") for number in range(1, count + 1)]
        self.config["nodes"] = self.members(self.nodes)
        return self.nodes

    @staticmethod
    def members(nodes: Iterable[Node]) -> list[Config]:
        return [{"id": node.name, "address": node.address} for node in nodes]

    def text(self, **sections: object) -> str:
        """The configuration as a file, with these sections replaced. None removes a section."""
        return json.dumps({key: value for key, value in (self.config | sections).items() if value is not None}, indent=1) + "\n"

    def save(self, **sections: object) -> Path:
        """Writes the configuration with these sections replaced to a new file in the operator's directory, `desk`."""
        file = self.folder / f"desk/{next(self.numbers)}.json5"
        file.parent.mkdir(exist_ok=True)
        file.write_text(self.text(**sections))
        return file

    def uses(self, nodes: list[Node] | None = None, /, **sections: object) -> bool:
        """Whether the nodes (all by default) have this configuration in their files and in use, with no change pending."""
        text, nodes = self.text(**sections), nodes or self.nodes
        if any(node.file.read_text() != text or node.triad("show").out != text for node in nodes):
            return False
        statuses = [node.status() for node in nodes]
        return all(status and status["change"] is None and status["revision"] == statuses[0]["revision"] for status in statuses)

    def lengthen_lease(self, seconds: int = 3) -> None:
        """Call this before `start`, so that a shorter stall causes no failover. An election then takes a third longer or more."""
        timeouts = [f"{seconds * 1350}ms", f"{seconds * 1600}ms"]
        self.config["gossip"] |= {"heartbeat": "100ms", "lease": f"{seconds}s", "electionTimeout": timeouts}

    def use_default_timings(self) -> None:
        """Triad's own timings, with which any stall of a busy machine may move the VIP."""
        for key in ("heartbeat", "lease", "electionTimeout"):
            self.config["gossip"].pop(key, None)

    def start_api(self, number: int = 1, port: int = 8080, address: str = SERVERS) -> Process:
        """Starts a server whose responses contain `API #number`."""
        return self.servers.spawn(f"api{number}", self.binary, *f"api --id {number} --address {address} --port {port}".split())

    def start(self, nodes: list[Node] | None = None, **sections: object) -> list[Node]:
        """Starts the nodes (three by default) with these sections, and waits until the cluster is healthy."""
        nodes = nodes or self.nodes or self.add_nodes()
        self.config |= sections
        for node in nodes:
            node.configure()
            node.start()
        self.wait_until_healthy(nodes)
        return nodes

    def wait_until_healthy(self, members: list[Node] | None = None) -> None:
        """Waits until the members see each other, all servers are up, and one member owns the VIP if there is one."""
        members = members or self.nodes
        wait(f"the members {members}", lambda: all(node.sees(members) for node in members))
        wait("healthy servers", lambda: all(one["health"] == "up" for node in members for one in node.servers()))
        wait("a VIP owner", lambda: not self.config["vip"] or self.owners() in [[node] for node in members])

    def wait_until_joined(self, node: Node) -> None:
        """Waits until a node that has just joined is a voting member, by handing over to it."""
        wait(f"{node} to be a member", lambda: node.triad("handover", "--to", node.name).code == 0 and self.owner() is node)

    def owners(self) -> list[Node]:
        return [node for node in self.nodes if any(vip["heldHere"] for vip in node.status().get("vips", []))]

    def owner(self) -> Node:
        """Waits until exactly one node owns the VIP."""
        return wait("a VIP owner", lambda: owners[0] if len(owners := self.owners()) == 1 else None)

    def standbys(self) -> list[Node]:
        owner = self.owner()
        return [node for node in self.nodes if node is not owner]

    def handover(self, to: Node) -> None:
        """Moves the VIP, unless it is there. A node that has just started is refused until it has caught up."""
        if self.owner() is not to:
            wait(f"a handover to {to}", lambda: "leads now" in to.triad("handover", "--to", to.name).out)
            wait(f"{to} to own the VIP", lambda: self.owners() == [to])

    # Clients.

    def serves(self, address: str = VIP) -> bool:
        return "API #" in self.client.get(f"http://{address}/")

    def load(self, *options: Word, url: str = f"http://{VIP}/", rate: int = 50) -> Process:
        """Starts `triad load` on the client and waits for its first responses."""
        command: list[Word] = [self.binary, "load", url, "--rate", str(rate), "--timeout", "10000", *options]
        load = self.client.spawn(f"load{len(self.client.processes)}", *command)
        load.wait_for("requests/s")
        return load

    @contextmanager
    def no_request_fails(self, *urls: str, rate: int = 50) -> Iterator[None]:
        """Asserts that all requests succeed during the block, on persistent connections and on new ones."""
        loads = [
            self.load(*more, url=url, rate=rate) for url in urls or [f"http://{VIP}/"] for more in ([], ["--new-connections"])
        ]
        for load in loads:
            load.wait_for("API #")
        yield
        for load in loads:
            assert load.stop(signal.SIGINT) == 0, f"requests failed: {load.output[-1000:]}"

    @contextmanager
    def connection_survives(self, vip: str = VIP) -> Iterator[None]:
        """Asserts that a download which began before the block still receives data after it."""
        url = f"http://{vip}/slow?bytes=36000&seconds=3600"
        download = self.client.spawn(f"download{len(self.client.processes)}", "curl", "-sSN", url)
        wait("the download to begin", lambda: download.output)
        yield
        before = len(download.output)
        wait("more data on the same connection", lambda: len(download.output) > before + 1)
        assert download.running and "curl:" not in download.output, download.output[-200:]
        download.kill()
