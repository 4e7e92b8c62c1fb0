"""A cluster with several servers whose leader changes only if the test causes it, and what operators see of it."""

import re
from collections.abc import Callable

from harness.cluster import SERVERS, VIP, Cluster, Config, Node
from harness.network import Process, wait

# The timeout outlasts the stalls of a busy test machine.
CHECK = {"type": "http", "path": "/health", "interval": "500ms", "timeout": "3s"}


def backend(*numbers: int, **keys: object) -> Config:
    """The backend `api`, with the server api_N on port 8080 + N for each number."""
    servers = [{"id": f"api_{number}", "address": f"{SERVERS}:{8080 + number}"} for number in numbers]
    return {"name": "api", "check": CHECK, "servers": servers} | keys


def start_server(cluster: Cluster, number: int) -> Process:
    process = cluster.start_api(number, port=8080 + number)
    wait(f"API #{number} to listen", lambda: cluster.client.get(f"http://{SERVERS}:{8080 + number}/"))
    return process


def prepare(cluster: Cluster, servers: int = 2, fencing: str = "auto", **keys: object) -> dict[int, Process]:
    """Starts the servers, and configures three nodes with these keys in their backend. Starts no node."""
    numbers = range(1, servers + 1)
    cluster.add_nodes()
    cluster.lengthen_lease()
    cluster.config["vip"]["fencing"] = fencing
    cluster.config["backends"] = [backend(*numbers, **keys)]
    return {number: start_server(cluster, number) for number in numbers}


def member(status: Config, node: Node) -> Config:
    return next(one for one in status["nodes"] if one["id"] == node.name)


def server(status: Config, name: str) -> Config:
    """The status of a server; empty if there is none of this name."""
    return next((one for group in status["backends"] for one in group["servers"] if one["id"] == name), {})


def agree(nodes: list[Node], what: str, condition: Callable[[Config], object] = bool) -> Config:
    """Waits until the nodes have the same state, term and leader, and each status meets the condition. Returns the first."""

    def agreed() -> Config | None:
        statuses = [node.status() for node in nodes]
        views = {(one["state"]["index"], one["state"]["digest"], one["term"], one["leader"]) for one in statuses}
        led = all(one["quorum"] and one["leader"] in [node.name for node in nodes] for one in statuses)
        return statuses[0] if len(views) == 1 and led and all(map(condition, statuses)) else None

    return wait(f"{nodes} to agree on {what}", agreed)


def agree_on_server(nodes: list[Node], name: str, **fields: object) -> Config:
    return agree(nodes, f"{name} with {fields}", lambda status: fields.items() <= server(status, name).items())


def responders(cluster: Cluster, requests: int = 12) -> set[int | None]:
    """The numbers of the servers that respond to some requests in a row. None stands for a failed request."""
    found = [re.search(r"API #(\d+)", cluster.client.get(f"http://{VIP}/")) for _ in range(requests)]
    return {int(one[1]) if one else None for one in found}
