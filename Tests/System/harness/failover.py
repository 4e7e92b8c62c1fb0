"""What the failover tests share: a cluster that has settled, the loss and return of a machine, and every kind of client."""

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

import pytest

from harness.cluster import SERVERS, VIP, Cluster, Config, Node
from harness.network import Host, Process, wait

# Runs a test twice. CI asserts the order of events, with a lease that outlasts a stall. The slow run has the default timings,
# and asserts the promised times as well.
also_timed = pytest.mark.parametrize("timed", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["order", "times"])
LEASE = 2
# Seconds after which a node with that lease has started an election, if it is going to.
ELECTION = 3.5
# A factor for all promised times. `triad demo --scenario` has narrower limits.
SLACK = 4


def now() -> float:
    """The clock of the clients' logs."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def endpoint(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def prepare(cluster: Cluster, fencing: str = "auto", long_lease: bool = True, apis: int = 1, at: str = SERVERS) -> list[Process]:
    """Starts the servers, and configures a cluster in which a stalled server stays up. Returns the servers."""
    cluster.nodes = cluster.nodes or cluster.add_nodes()
    if long_lease:
        cluster.lengthen_lease(LEASE)
    else:
        cluster.use_default_timings()
    numbers = range(1, apis + 1)
    cluster.config["vip"]["fencing"] = fencing
    cluster.config["backends"][0] |= {
        "check": {"type": "http", "path": "/health", "interval": "500ms", "timeout": "3s" if long_lease else "500ms", "fall": 2},
        "servers": [{"id": f"api_{number}", "address": endpoint(at, 8079 + number)} for number in numbers],
    }
    return [cluster.start_api(number, 8079 + number, at) for number in numbers]


def start(cluster: Cluster, **sections: object) -> None:
    cluster.start(None, **sections)
    settle(cluster)


def agree(nodes: list[Node]) -> bool:
    """Whether the nodes have the same term and state, and the same leader among them."""
    views = {(one["leader"], one["term"], one["state"]["index"], one["state"]["digest"]) for one in map(Node.status, nodes)}
    return len(views) == 1 and views.pop()[0] in [node.name for node in nodes]


def settle(cluster: Cluster) -> None:
    cluster.wait_until_healthy()
    wait("the nodes to agree", lambda: agree(cluster.nodes))


def wait_for_gates(cluster: Cluster) -> None:
    wait("a gate on every node", lambda: all(node.status()["fencing"] == "gate" for node in cluster.nodes))


def besides(cluster: Cluster, *hosts: Host) -> list[Node]:
    return [node for node in cluster.nodes if node not in hosts]


def entry(asked: Node, node: Node) -> Config:
    """What one node says about another."""
    return next(one for one in asked.status()["nodes"] if one["id"] == node.name)


def has_event(node: Node, kind: str, text: str) -> bool:
    return any(event["kind"] == kind and text in event["text"] for event in node.status()["events"])


def crash(cluster: Cluster, node: Node) -> None:
    """A power failure: the link goes down with the processes."""
    node.freeze()
    cluster.cable(node, "down")
    node.kill()


def bring_back(cluster: Cluster, node: Node, **environment: str) -> None:
    """Starts a node again. A fence that outlived its main process needs a moment to release the VIP first."""
    wait(f"the processes on {node} to end", lambda: not node.process.running and not node.pids())
    cluster.cable(node, "up")
    node.start(**environment)
    settle(cluster)


class Request(NamedTuple):
    """A line of a client's log. For a stream, `who` is its name, and otherwise the server's."""

    kind: str
    start: float
    end: float
    outcome: str
    who: str


class Clients:
    """New connections, persistent ones, connections that begin with an empty neighbour cache, downloads and a WebSocket."""

    def __init__(self, cluster: Cluster, url: str, timeout: float, rate: int = 20, websockets: int = 1) -> None:
        self.cluster = cluster
        self.streams = {"download-1", "download-2"} | {f"websocket-{number + 1}" for number in range(websockets)}
        self.processes: dict[str, Process] = {}
        cold = next((host for host in cluster.hosts if host.name == "cold"), None) or cluster.host("cold", "10.80.0.51")
        load = f"load {url} --timeout {timeout * 1000:.0f}"
        self.spawn(cluster.client, "new", f"{load} --rate {rate} --new-connections")
        self.spawn(cluster.client, "kept", f"{load} --rate {rate} --connections 4")
        self.spawn(cold, "cold", f"{load} --rate 5 --new-connections --forget-neighbour eth0")
        streams = f"--downloads 2 --bytes 50000 --seconds 0.4 --websockets {websockets} --patience {timeout * 1000:.0f}"
        self.spawn(cluster.client, "streams", f"streams {url} {streams}")
        self.wait_until_served()

    def spawn(self, host: Host, kind: str, command: str) -> None:
        name = f"{kind}{next(self.cluster.numbers)}"
        log = self.cluster.folder / f"{name}.requests"
        log.touch()
        self.processes[kind] = host.spawn(name, self.cluster.binary, *command.split(), "--log", log)

    def requests(self) -> list[Request]:
        logs = {kind: process.log.with_suffix(".requests").read_text() for kind, process in self.processes.items()}
        lines = [(kind, line.split(" ", 3)) for kind, text in logs.items() for line in text.split("\n")[:-1]]
        return [Request(kind, int(start) / 1e9, int(end) / 1e9, outcome, who) for kind, (start, end, outcome, who) in lines]

    def failures(self) -> list[Request]:
        """Includes connections that were closed without notice, even if no request was lost."""
        # The cold client's next request aborts a lookup after 200 ms, so that failure only shows a delay.
        return [one for one in self.requests() if one.outcome != "ok" and (one.kind, one.outcome) != ("cold", "unreachable")]

    def wait_until_served(self) -> None:
        """Waits until every client has completed a request that it began after this call."""
        since, everyone = now(), {"new", "kept", "cold"} | self.streams

        def served() -> set[str]:
            recent = [one for one in self.requests() if one.start > since and one.outcome == "ok"]
            return {one.who if one.kind == "streams" else one.kind for one in recent}

        wait("every kind of client to be served", lambda: served() == everyone)

    def finish(self) -> None:
        """Stops the clients after they have been served. They let their requests end first."""
        self.wait_until_served()
        for process in self.processes.values():
            process.stop(signal.SIGINT)

    def outage(self) -> float:
        """Seconds from the start of the first new connection that failed to the start of the one after the last."""
        new = sorted(one for one in self.requests() if one.kind == "new")
        failed = [index for index, one in enumerate(new) if one.outcome != "ok"]
        return new[min(failed[-1] + 1, len(new) - 1)].start - new[failed[0]].start if failed else 0


@contextmanager
def no_harm(cluster: Cluster, url: str = f"http://{VIP}/", websockets: int = 1) -> Iterator[Clients]:
    """Asserts that no request fails and no connection breaks during the block."""
    clients = Clients(cluster, url, timeout=20, websockets=websockets)
    yield clients
    clients.finish()
    assert not clients.failures(), clients.failures()


@contextmanager
def outage(cluster: Cluster, timed: bool, promised: float, url: str = f"http://{VIP}/") -> Iterator[Clients]:
    """Asserts that all clients are served after the block, and if `timed`, that the outage lasted the promised seconds."""
    clients = Clients(cluster, url, timeout=0.25, rate=200) if timed else Clients(cluster, url, timeout=1)
    yield clients
    clients.finish()
    assert not timed or clients.outage() <= promised * SLACK, clients.failures()
