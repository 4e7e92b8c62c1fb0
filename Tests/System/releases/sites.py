"""Scenarios about whole sites: who stays together on one server, who may wait, and what hosts that share servers may ask for."""

import os
import random
import resource
import select
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from harness import Config, wait
from releases.pair import Outcome, Pair
from releases.scenarios import CHECK, HTTP, backend, site
from releases.side import Side

SERVERS = (8001, 8002, 8003, 8004)
# By the host's name. The backends of all hosts have the same servers.
METHODS: dict[str, Config] = {
    "cookie": {"stickCookie": "srv"},
    "header": {"balance": "hash", "hashOn": "header:X-User"},
    "query": {"balance": "hash", "hashOn": "query:user"},
    "uri": {"balance": "hash", "hashOn": "uri"},
}
OUTSIDERS = {"notFrom": ["192.0.2.0/24"], "answer": 403}
# The servers that the requests of each user or room have reached, in order.
Groups = dict[str, list[str]]


@dataclass(frozen=True)
class Machine:
    """Without `workers`, the node may use only one of the machine's cores."""

    workers: int | None

    def start(self, pair: Pair, chance: random.Random, config: Config) -> None:
        config = {key: value for key, value in (config | {"workers": self.workers}).items() if value is not None}
        pinning = [] if self.workers else ["taskset", "--cpu-list", str(chance.choice(sorted(os.sched_getaffinity(0))))]
        pair.start(config, "env", "TRIAD_WORKERS=", *pinning)


MACHINES = {"1-worker": Machine(1), "16-workers": Machine(16), "pinned": Machine(None)}


def start_hosts(pair: Pair, chance: random.Random, machine: Machine) -> None:
    ports = chance.sample(SERVERS, chance.randint(3, 4))
    backends = [backend(*ports, name=name, **keys) for name, keys in METHODS.items()]
    routes = [{"host": name, "backend": name} for name in METHODS]
    frontend = HTTP | {"backend": "cookie", "routes": routes}
    pair.each(lambda side: side.serve(*ports))
    machine.start(pair, chance, site(frontends=[frontend], backends=backends, adaptive=chance.random() < 0.5))


def compare_groups(pair: Pair, old: Groups, new: Groups) -> None:
    def outcome(servers: list[str]) -> Outcome:
        return Outcome(len(set(servers)) == 1 and servers[0] in map(str, SERVERS), " ".join(servers))

    for name in old:
        pair.judge(f"{name} stays on one server", outcome(old[name]), outcome(new[name]))


def sessions(pair: Pair, chance: random.Random, machine: Machine) -> None:
    """Users of every host click, and between their clicks the servers close the connection of a single request."""
    users = [f"user{number}" for number in chance.sample(range(1_000), 12)]
    scans = [chance.choice(["GET", "POST"]) for _ in range(3)]

    def browse(side: Side) -> Groups:
        groups: Groups = defaultdict(list)
        cookies: dict[str, str] = {}
        for host in METHODS:
            for method in [None, *scans]:
                if method:
                    side.get("/drop", "X-User: scanner", host=host, method=method)
                for user in users:
                    cookie = cookies.get(user, "theme=dark")
                    response = side.get(f"/{user}?user={user}", f"X-User: {user}", f"Cookie: {cookie}", host=host)
                    cookies[user] = response.cookie or cookie
                    groups[f"{user} of host {host}"].append(response.server)
        return groups

    start_hosts(pair, chance, machine)
    compare_groups(pair, *pair.each(browse))


def rooms(pair: Pair, chance: random.Random, machine: Machine) -> None:
    """WebSockets join a large room and some small ones. They are fewer than two workers of any release keep together."""
    large, *small = (f"room{number}" for number in chance.sample(range(1_000), 4))
    joins = [large] * 25 + small * 2
    chance.shuffle(joins)

    def join(side: Side) -> Groups:
        groups: Groups = defaultdict(list)
        with ExitStack() as sockets:
            for host in [name for name, keys in METHODS.items() if "hashOn" in keys]:
                for room in joins:
                    connection = sockets.enter_context(side.connect())
                    lines = f"Host: {host}\r\nX-User: {room}\r\nConnection: Upgrade\r\nUpgrade: websocket"
                    connection.sendall(f"GET /{room}?user={room} HTTP/1.1\r\n{lines}\r\n\r\n".encode())
                    groups[f"{room} of host {host}"].append(connection.recv(4_096).split()[2].decode())
        return groups

    start_hosts(pair, chance, machine)
    compare_groups(pair, *pair.each(join))


def crowd(pair: Pair, chance: random.Random, machine: Machine) -> None:
    """More requests than one worker's queue holds by default wait for a server that is down."""
    count = chance.randint(1_050, 1_150)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    def count_waiting(side: Side) -> int:
        answered = select.poll()
        with ExitStack() as sockets:
            for _ in range(count):
                connection = sockets.enter_context(side.connect())
                connection.sendall(b"GET / HTTP/1.1\r\nHost: shop.example\r\n\r\n")
                answered.register(connection, select.POLLIN)
            wait(
                "all requests to arrive", lambda: side.status()["backends"][0]["queue"]["length"] + len(answered.poll(0)) == count
            )
            return count - len(answered.poll(0))

    machine.start(pair, chance, site(backends=[backend(SERVERS[0], waitForServer="10m")]))
    old, new = pair.each(count_waiting)
    pair.judge(f"{count} requests wait", Outcome(old > 0, str(old)), Outcome(new >= old, str(new)))


def failing_check(pair: Pair) -> None:
    """The only server of a backend with `waitForServer` has a broken check, and then says that it is migrating."""

    def order(status: int, side: Side) -> Outcome:
        side.servers[SERVERS[0]].health = status

        def is_known() -> bool:
            (server,) = side.status()["backends"][0]["servers"]
            return bool(server["health"] == "down" and f"HTTP {status}" in str(server))

        wait(f"the check's {status}", is_known)
        # The first order waits for a restart.
        responses = [side.get("/order", "Content-Length: 0", method="POST") for _ in range(2)]
        is_right = responses[1].is_served if status == 500 else all(one.status == 503 for one in responses)
        return Outcome(is_right, str(responses))

    pair.each(lambda side: side.serve(SERVERS[0]))
    pair.start(site(backends=[backend(SERVERS[0], check=CHECK, waitForServer="500ms", adaptive=True)]))
    pair.compare("a server with a broken check gets orders", partial(order, 500))
    pair.compare("a migrating server gets no orders", partial(order, 503))


def shared_servers(pair: Pair, chance: random.Random, count: int) -> None:
    """A public site shares its server with a guarded host, a guarded path and a rate-limited one. /docs is elsewhere."""
    shared, internal = SERVERS[:2]
    backends = [
        backend(shared),
        backend(shared, name="files"),
        backend(shared, name="admin", rules=[OUTSIDERS]),
        backend(shared, name="api", rules=[{"rateLimit": {"rate": "1000/s"}}]),
        backend(internal, name="docs", rules=[OUTSIDERS]),
        # The node waits for this name for some seconds after its start.
        {"name": "jobs", "discover": {"name": "jobs.test", "port": 9000}},
    ]
    guarded = chance.choice([{"host": "admin.example"}, {"path": "/admin"}])
    routes = [guarded | {"backend": "admin"}] + [
        {"path": f"/{name}", "backend": name} for name in ("files", "api", "docs", "jobs")
    ]
    folders = ["/files/notes", "/files", "/api/projects/1/files", "/wiki/pages", "/Wiki"]
    names = ["notes/..%2Fa.md", ".%2FREADME.md", "a%2Fb", "a/%2e%2e/b", "a.md"]
    paths = ["/Docs", "/API%2Fv2", "/API/v2"] + [f"{chance.choice(folders)}/{chance.choice(names)}" for _ in range(count)]

    def is_served(path: str, side: Side) -> Outcome:
        response = side.get(path)
        return Outcome(response.is_served, str(response))

    pair.each(lambda side: side.serve(shared, internal))
    pair.start(site(frontends=[HTTP | {"routes": routes}], backends=backends, resolvers={"servers": ["127.0.0.1:1"]}))
    for path in paths:
        pair.compare(f"GET {path}", partial(is_served, path))
