"""One side of a comparison: a host with a single node, its servers and its clients, all on loopback."""

import http.client
import json
import socket
import ssl
import threading
import time
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness import TOKEN, Cluster, Config, Result, wait
from harness.network import TIMEOUT
from harness.site import TLS

REPORT_SECONDS = 5


@dataclass(frozen=True)
class Response:
    status: int
    body: str
    cookie: str = field(default="", repr=False)

    @property
    def server(self) -> str:
        """The port of the server that has responded, or else the status."""
        return self.body.partition(" ")[0] if self.is_served else str(self.status)

    @property
    def is_served(self) -> bool:
        return self.status == 200


class Server(ThreadingHTTPServer):
    """An application with one worker. It responds with its port and the target, after a delay for /report.

    It closes the connection of a request for /drop, and keeps that of an upgrade open.
    """

    request_queue_size = 200
    health = 200

    def __init__(self, port: int) -> None:
        self.worker, self.reporting = threading.Lock(), threading.Event()
        super().__init__(("127.0.0.1", port), Handler)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Health checks give up on a busy server."""


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        # `self.path` lacks repeated slashes at its start.
        target = self.requestline.split()[1]
        if target == "/drop":
            return
        if self.headers["Upgrade"]:
            self.wfile.write(
                f"HTTP/1.1 101 {self.server.server_port}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n".encode()
            )
            self.rfile.read()
            return
        with self.server.worker:
            if target == "/report":
                self.server.reporting.set()
                time.sleep(REPORT_SECONDS)
        status = self.server.health if target == "/health" else 500 if target.startswith("/broken") else 200
        body = f"{self.server.server_port} {target}"
        self.wfile.write(f"HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    do_POST = do_GET

    def log_message(self, *_: object) -> None:
        pass


class Side:
    def __init__(self, cluster: Cluster, name: str, binary: Path) -> None:
        self.host, self.folder, self.binary = cluster.host(name), cluster.folder / name, binary
        self.servers: dict[int, Server] = {}
        self.folder.mkdir()
        self.write("gossip.key", cluster.key)
        self.write("admin.token", TOKEN)

    def write(self, name: str, text: str) -> None:
        (self.folder / name).touch(0o600)
        (self.folder / name).write_text(text)

    def triad(self, *words: str) -> Result:
        return self.host.run("env", "-C", self.folder, self.binary, *words, TRIAD_TOKEN=TOKEN)

    def status(self) -> Config:
        status: Config = json.loads(self.host.get("http://127.0.0.1:8084/status") or "{}")
        return status

    def start(self, config: Config, *wrapper: str) -> None:
        """`wrapper` is a command that runs the node."""
        self.write("triad.json5", json.dumps(config))
        file = self.folder / "triad.json5"
        node = self.host.spawn(self.host.name, *wrapper, self.binary, "run", "--config", file, "--node", "n1")
        wait(f"{self.host} to lead", lambda: self.status().get("role") == "leader" or not node.running)
        assert node.running, node.output[-500:]
        self.settle()

    def settle(self) -> None:
        """Waits until no deploy runs, and the node knows which of its servers do."""

        def is_settled(backend: Config) -> bool:
            is_deploying = backend.get("deploy", {}).get("phase", "deployed") not in ("deployed", "failed", "returned")
            checked = [one for one in backend["servers"] if one["admin"] != "maint"]
            expected = ["up" if int(one["address"].split(":")[1]) in self.servers else "down" for one in checked]
            return not is_deploying and [one["health"] for one in checked] == expected

        wait(f"{self.host} to settle", lambda: (status := self.status()) and all(map(is_settled, status["backends"])))

    def serve(self, *ports: int) -> None:
        with self.host.entered():
            self.servers |= {port: Server(port) for port in ports if port not in self.servers}

    def stop(self, *ports: int) -> None:
        for server in [self.servers.pop(port) for port in ports if port in self.servers]:
            server.shutdown()
            server.server_close()

    def connect(self, port: int = 80) -> socket.socket:
        with self.host.entered():
            return socket.create_connection(("127.0.0.1", port), TIMEOUT)

    def send(self, head: bytes, port: int = 80) -> Response:
        """The status is 0 if there is no response."""
        try:
            with self.connect(port) as connection:
                connection.sendall(head)
                response = http.client.HTTPResponse(connection)
                response.begin()
                cookie = response.getheader("Set-Cookie", "").partition(";")[0]
                return Response(response.status, response.read().decode(errors="replace"), cookie)
        except (OSError, http.client.HTTPException) as error:
            return Response(0, repr(error))

    def get(self, target: str = "/", *lines: str, host: str = "shop.example", method: str = "GET") -> Response:
        head = [f"{method} {target} HTTP/1.1", f"Host: {host}", "Connection: close", *lines, "", ""]
        return self.send("\r\n".join(head).encode())

    def certificate(self, context: ssl.SSLContext = TLS) -> str:
        """The certificate that port 443 presents, as PEM; empty if the handshake fails."""
        try:
            with context.wrap_socket(self.connect(443), server_hostname="shop.example") as connection:
                return ssl.DER_cert_to_PEM_cert(connection.getpeercert(True) or b"")
        except OSError:
            return ""
