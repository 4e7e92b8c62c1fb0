"""The clients: a steady stream of new connections, and long ones. They record every outcome and judge nothing."""

import gzip
import itertools
import random
import select
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from http.client import HTTPException, HTTPResponse
from ipaddress import IPv4Network
from time import monotonic

from chaos.configuration import OFFICE, PORTS, UPLOADS
from chaos.history import Exchange, History
from chaos.model import FAILED, HTTP, NODES, Request
from chaos.servers import background
from harness import VIP, Host
from harness.site import TLS

# `far` and `abroad` are behind a router with a small MTU. The nodes are clients too.
ADDRESSES = {"office": OFFICE, "near": "10.80.0.51", "far": "10.81.0.2", "abroad": "10.81.0.3"}
# The first client asks each node to route to the address with that node's number.
TRANSIT, TRANSIT_PORT = "10.82.0.", 7300
TIMEOUT = 30
# Seconds between new connections, and between the requests of a long connection.
INTERVAL, PAUSE = 0.05, 1.0
# A canary needs more requests, from many addresses. A client of the crowd is named by its address.
CROWD, CROWD_INTERVAL = "10.81.4.0/22", 0.015

PAGES = [
    *(Request("", "", "shop.test", target) for target in ("/", "/admin/users", "/app/cart", "/?debug=1", *UPLOADS)),
    Request("", "", "blog.test", "/"),
    Request("", "", "release.test", "/"),
    Request("", "", "box.test", "/"),
    *(Request("", "", "wiki.test", path, group) for path in ("/", "/staff/pay") for group in ("", "guests", "staff")),
]
STREAMS = [service for service in PORTS if service not in HTTP]
LONG = [
    *(Request(client, service) for client in ("office", "far") for service in STREAMS if service != "udp"),
    Request("near", "http", "shop.test", "/"),
    Request("far", "https", "shop.test", "/admin/users"),
]
# These pause for a tenth of the time, so that they have packets in flight when the VIP moves.
BUSY = [Request("near", "tcp"), Request("near", "kernel")]


def respell(target: str, chance: random.Random) -> str:
    """Another spelling, which common servers read as the same target."""
    letters = [at for at, character in enumerate(target) if character.isalnum()]
    if letters and chance.random() < 0.5:
        at = chance.choice(letters)
        return f"{target[:at]}%{ord(target[at]):02x}{target[at + 1 :]}"
    return chance.choice(["/", "/.", "/x/..", "/admin/..", "/app/.."]) + target


def choose(chance: random.Random) -> Request:
    client = chance.choice([*ADDRESSES, *ADDRESSES, *NODES])
    if chance.random() < 0.05:
        return Request("office", "transit", chance.choice(NODES))
    if chance.random() < 0.55:
        return Request(client, chance.choice([*STREAMS, "udp"]))
    page = replace(chance.choice(PAGES), client=client, service=chance.choice(["http", "http", "https"]))
    if chance.random() < 0.3:
        return replace(page, target=respell(page.target, chance))
    return replace(page, forged="staff") if chance.random() < 0.3 else page


def fetch(connection: socket.socket, exchange: Exchange) -> tuple[str, str, bool]:
    """Returns the outcome, the address that the server saw, and whether the connection stays open."""
    request = exchange.request
    headers = {"Host": request.host, "X-Number": exchange.number, "Accept-Encoding": "gzip", "Remote-Groups": request.forged}
    headers["Cookie"] = request.group and f"group={request.group}"
    method, chunks = "GET", ""
    if size := UPLOADS.get(request.path):
        method, chunks = "PUT", f"3e8\r\n{'x' * 1000}\r\n" * (size // 1000) + "0\r\n\r\n"
        headers["Transfer-Encoding"] = "chunked"
    lines = [f"{method} {request.target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items() if value), "", chunks]
    connection.sendall("\r\n".join(lines).encode())
    with HTTPResponse(connection) as response:
        response.begin()
        body, is_compressed = response.read(), response.getheader("Content-Encoding") == "gzip"
    words = [str(response.status)]
    if response.status == 200:
        words = (gzip.decompress(body) if is_compressed else body).decode().split()
        words[2] = replace(request, target=words[2]).path
        words += ["renewed"] * ("Set-Cookie" in response.headers) + ["gzip"] * is_compressed
        words += ["repaired"] * (response.getheader("Location") == "/next")
        words += ["edited"] * (response.getheader("X-Edited") == "yes")
    words += ["marked"] * ("X-Marked" in response.headers)
    return " ".join(words), response.getheader("X-Peer", ""), not response.will_close


def converse(connection: socket.socket, exchange: Exchange) -> tuple[str, str, bool]:
    """Like `fetch`, for the echo servers. Every third response over TCP needs many packets."""
    is_udp = connection.type == socket.SOCK_DGRAM
    line = f"{exchange.number} {0 if is_udp or exchange.number % 3 else 20_000}\n".encode()
    connection.sendall(line)
    # A lost datagram is repeated each second, as resolvers do. No response is due in transit.
    while is_udp and not select.select([connection], [], [], 1)[0]:
        if exchange.request.service == "transit" or monotonic() > exchange.sent + TIMEOUT:
            raise TimeoutError("no response")
        connection.sendall(line)
    with connection.makefile("rb") as stream:
        if not (response := stream.readline()).endswith(b"\n"):
            raise ConnectionError("closed")
    name, peer = response.decode().split()
    is_kept = exchange.request.service == "kernel" and not exchange.request.server and peer == connection.getsockname()[0] != VIP
    return name + " kept" * is_kept, peer, True


class Clients:
    def __init__(self, history: History, hosts: dict[str, Host], seed: int) -> None:
        self.history, self.hosts, self.chance = history, hosts, random.Random(seed)
        self.nodes = {hosts[name].address: name for name in NODES}
        self.ended = threading.Event()
        self.sockets: set[socket.socket] = set()
        self.threads: list[threading.Thread] = []

    def start(self) -> None:
        self.threads = [background(self.arrive), *(background(partial(self.stay, request)) for request in LONG + BUSY)]

    @contextmanager
    def crowd(self, interval: float = CROWD_INTERVAL) -> Iterator[None]:
        ended, addresses = threading.Event(), list(IPv4Network(CROWD).hosts())

        def arrive() -> None:
            # A fixed schedule keeps the rate on a busy machine.
            schedule = itertools.count(time.monotonic(), interval)
            while not ended.wait(next(schedule) - time.monotonic()):
                request = replace(self.chance.choice(PAGES), client=str(self.chance.choice(addresses)), service="http")
                background(partial(self.visit, request, 1))

        thread = background(arrive)
        try:
            yield
        finally:
            ended.set()
            thread.join()

    def arrive(self) -> None:
        while not self.ended.wait(INTERVAL):
            background(partial(self.visit, choose(self.chance), 1))

    def stay(self, request: Request) -> None:
        while not self.ended.wait(PAUSE):
            self.visit(request, None)

    def visit(self, request: Request, count: int | None) -> None:
        """Opens a connection, and sends `count` requests, or as many as it lasts for."""
        is_http, exchange = request.service in HTTP, self.history.begin(request)
        with self.hosts.get(request.client, self.hosts["far"]).entered():
            connection = socket.socket(type=socket.SOCK_DGRAM if request.service in ("udp", "transit") else socket.SOCK_STREAM)
        if request.service == "https":
            connection = TLS.wrap_socket(connection, server_hostname=request.host)
        self.sockets.add(connection)
        try:
            connection.settimeout(TIMEOUT)
            connection.bind(("" if request.client in NODES else ADDRESSES.get(request.client, request.client), 0))
            is_transit = request.service == "transit"
            connection.connect((TRANSIT + request.host[1:], TRANSIT_PORT) if is_transit else (VIP, PORTS[request.service]))
            for number in itertools.count(1):
                exchange.written = monotonic()
                outcome, peer, stays_open = (fetch if is_http else converse)(connection, exchange)
                exchange.via = outcome if request.service == "floating" else self.nodes.get(peer, exchange.via)
                self.history.end(exchange, outcome)
                if number == count or not stays_open or self.ended.wait(PAUSE / 10 if request in BUSY else PAUSE):
                    break
                # An HTTP server may close a connection between requests.
                if is_http and select.select([connection], [], [], 0)[0]:
                    break
                exchange = self.history.begin(request if is_http else replace(request, server=outcome.split()[0]), exchange)
        except (OSError, HTTPException) as error:
            self.history.end(exchange, FAILED, f"({error})")
        finally:
            self.sockets.discard(connection)
            connection.close()

    def close(self) -> None:
        self.ended.set()
        for connection in list(self.sockets):
            with suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
        for thread in self.threads:
            thread.join()
