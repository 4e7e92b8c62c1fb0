"""A web site around a cluster: servers that record every request, and clients with addresses from 198.18.0.0/16."""

import itertools
import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.cluster import SERVERS, VIP, Cluster, Config, Node
from harness.network import TIMEOUT, wait

# Each server responds with its port. The last four are faulty, but pass their health checks.
PORTS = GOOD, OTHER, FAILS_POST, NOT_FOUND, SLOW, HANGS = range(8080, 8086)
CHECK = {"type": "http", "path": "/health", "timeout": "1s", "fall": 5}
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


def backend(name: str, port: int = GOOD, **keys: object) -> Config:
    return {"name": name, "check": CHECK, "servers": [{"id": "a", "address": f"{SERVERS}:{port}"}]} | keys


class Server(ThreadingHTTPServer):
    request_queue_size = 200

    def __init__(self, port: int, site: "Site") -> None:
        self.port, self.site = port, site
        super().__init__((SERVERS, port), Handler)
        threading.Thread(target=self.serve_forever, args=[0.1], daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Nodes get killed, and reset their connections."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def do_GET(self) -> None:
        port, site, status = self.server.port, self.server.site, 200
        if (self.path, self.headers["User-Agent"]) != ("/health", "triad-check"):
            site.seen.append((self.headers["X-Number"], self.path))
            status = {FAILS_POST: 503 if self.command == "POST" else 200, NOT_FOUND: 404}.get(port, 200)
            time.sleep({SLOW: 0.1, HANGS: TIMEOUT}.get(port, 0))
        if self.path == "/hold":
            site.release.wait()
        self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: 4\r\n\r\n%d" % (status, port))

    do_POST = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass


class Client(HTTPConnection):
    """One connection to the VIP, from a new address by default. It never reconnects."""

    auto_open = 0

    def __init__(self, site: "Site", port: int = 80, name: str = "shop.example", source: str = "") -> None:
        super().__init__(name)
        self.site, source = site, source or site.new_address()
        with site.cluster.client.entered():
            self.sock = socket.create_connection((VIP, port), TIMEOUT / 18, (source, 0))
        if port == 443:
            self.sock = TLS.wrap_socket(self.sock, server_hostname=name)

    def send_request(self, method: str = "GET", path: str = "/", host: str = "") -> None:
        number = str(next(self.site.cluster.numbers))
        self.site.sent.add(number)
        self.request(method, path, headers={"Host": host or self.host, "X-Number": number})

    def outcome(self) -> str:
        """The server's port for status 200, otherwise the status."""
        response = self.getresponse()
        body = response.read().decode()
        return body if response.status == 200 else str(response.status)

    def ask(self, method: str = "GET", path: str = "/", host: str = "") -> str:
        self.send_request(method, path, host)
        return self.outcome()


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.addresses = cluster, itertools.count()
        self.sent: set[str] = set()
        self.seen: list[tuple[str, str]] = []
        # Ends the requests for /hold.
        self.release = threading.Event()
        cluster.client.ip("route add local 198.18.0.0/16 dev lo")
        with cluster.servers.entered():
            self.servers = [Server(port, self) for port in PORTS]

    def close(self) -> None:
        self.release.set()
        for server in self.servers:
            server.shutdown()
            server.server_close()

    def start(self, **sections: object) -> list[Node]:
        for node in self.cluster.nodes or self.cluster.add_nodes():
            node.ip(f"route add 198.18.0.0/16 via {self.cluster.client.address}")
        return self.cluster.start(None, **sections)

    def wait_for_rates(self) -> None:
        """A canary depends on the owner's rates. It reads its counters once a second, and updates the rates a second later."""
        owner = self.cluster.owner()
        end = owner.status()["uptimeSeconds"] + 2.2
        wait("the owner to measure its traffic", lambda: owner.status()["uptimeSeconds"] > end)

    def new_address(self) -> str:
        high, low = divmod(next(self.addresses), 250)
        return f"198.18.{high % 250}.{low + 1}"

    def ask(self, method: str = "GET", path: str = "/", port: int = 80) -> str:
        """The outcome of one request of a new client; `failed` without a response."""
        try:
            with closing(Client(self, port)) as client:
                return client.ask(method, path)
        except (OSError, HTTPException):
            return "failed"

    @contextmanager
    def crowd(self) -> Iterator[list[str]]:
        """Sends up to 80 requests a second during the block, each from a new client. Yields the growing list of outcomes."""
        outcomes: list[str] = []
        ended = threading.Event()

        def visit() -> None:
            while not ended.wait(0.0125):
                outcomes.append(self.ask("POST" if len(outcomes) % 2 else "GET"))

        thread = threading.Thread(target=visit)
        thread.start()
        try:
            yield outcomes
        finally:
            ended.set()
            thread.join()

    def unsolicited(self) -> list[tuple[str, str]]:
        """The requests at the servers that no client or health check sent, including repetitions."""
        counts = Counter(number for number, _ in self.seen)
        return [(number, path) for number, path in self.seen if number not in self.sent or counts[number] > 1]
