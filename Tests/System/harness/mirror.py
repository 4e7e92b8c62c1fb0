"""An application that responds with the request it got, and a login service that follows Authelia's forward-auth protocol."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote, urlsplit

from harness.cluster import Config
from harness.network import Host

APP, LOGIN = 8070, 9091


class Server(ThreadingHTTPServer):
    """Listens on one of the host's addresses, and records the requests."""

    request_queue_size = 200

    def __init__(self, host: Host, port: int, handler: type["Handler"], address: str = "127.0.0.1") -> None:
        self.seen: list[Config] = []
        self.connections: set[int] = set()
        # Ends the requests that are held.
        self.release = threading.Event()
        with host.entered():
            super().__init__((address, port), handler)
        threading.Thread(target=self.serve_forever, args=[0.1], daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.release.set()
        self.shutdown()
        self.server_close()

    def handle_error(self, *_: object) -> None:
        """Triad closes connections whose response it doesn't need."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def record(self) -> Config:
        """Reads the body, and records the request. Trailers count as headers, as they do for some servers."""
        headers, size = [[name.lower(), value] for name, value in self.headers.items()], 0
        if self.headers["Transfer-Encoding"]:
            while chunk := int(self.rfile.readline(), 16):
                size += len(self.rfile.read(chunk + 2)) - 2
            while line := self.rfile.readline().strip():
                headers.append(line.decode().lower().split(": ", 1))
        size += len(self.rfile.read(int(self.headers["Content-Length"] or 0)))
        self.server.connections.add(self.client_address[1])
        self.server.seen.append({"method": self.command, "target": self.requestline.split()[1], "headers": headers, "size": size})
        return self.server.seen[-1]

    def respond(self, status: int, headers: str = "", body: bytes = b"") -> None:
        head = f"HTTP/1.1 {status} -\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode("latin-1")
        self.wfile.write(head + (b"" if self.command == "HEAD" else body))

    def log_message(self, *_: object) -> None:
        pass


class Mirror(Handler):
    """`?to=URL` redirects there. After an upgrade it echoes one line."""

    def do_GET(self) -> None:
        request = self.record()
        if self.headers["Upgrade"]:
            self.wfile.write(b"HTTP/1.1 101 -\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
            self.wfile.write(self.rfile.readline())
        elif target := parse_qs(urlsplit(self.path).query).get("to"):
            self.respond(302, f"Location: {target[0]}\r\n")
        else:
            self.respond(200, body=json.dumps(request).encode())

    do_HEAD = do_POST = do_GET


class LoginService(Handler):
    """The cookie `session=NAME` is a login. Paths that begin with /public/, and with `Host: open` all but /admin, need none.

    It compares paths as they are written, like the simplest real policy, after removing the path at which it is asked.
    The header `Misbehave` selects a fault. A session whose name begins with `old` is renewed, once, and `sliding` always.
    """

    def do_GET(self) -> None:
        self.record()
        user = (self.headers["Cookie"] or "").partition("session=")[2].partition(";")[0]
        host, uri = self.headers["X-Forwarded-Host"], self.headers["X-Forwarded-Uri"] or ""
        path = uri.partition("?")[0].removeprefix(self.path.rstrip("/"))
        if fault := self.headers["Misbehave"]:
            self.misbehave(fault)
        elif user.startswith("old"):
            is_fresh = sum(user in str(request["headers"]) for request in self.server.seen) == 1
            self.respond(200 if is_fresh else 401, "Set-Cookie: session=ann; Path=/\r\n")
        elif user == "sliding":
            self.respond(200, "Set-Cookie: session=sliding\r\n")
        elif user:
            self.respond(200, f"Remote-User: {user}\r\nX-Internal: yes\r\n", b"200 OK")
        elif path.startswith("/public/") or (host == "open" and not f"{path}/".startswith("/admin/")):
            self.respond(200)
        else:
            back = quote(f"{self.headers['X-Forwarded-Proto']}://{host}{uri}", safe="")
            self.respond(302, f"Location: https://login.example/?rd={back}\r\nSet-Cookie: state=1\r\n", b"Found")

    do_HEAD = do_GET

    def misbehave(self, fault: str) -> None:
        self.close_connection = True
        if fault in ("hold", "endless body"):
            self.wfile.write(b"" if fault == "hold" else b"HTTP/1.1 200 OK\r\nRemote-User: ann\r\n\r\n" + b"x" * 50_000)
            self.server.release.wait()
        responses = {
            "hold": "HTTP/1.1 204 -\r\nRemote-User: ann\r\n\r\n",
            "interim": "HTTP/1.1 100 -\r\n\r\nHTTP/1.1 103 -\r\n\r\nHTTP/1.1 204 -\r\nRemote-User: ann\r\n\r\n",
            "garbage": "200 OK\r\n\r\n",
            "huge head": f"HTTP/1.1 200 OK\r\nX: {'x' * 100_000}\r\n\r\n",
            "control character": "HTTP/1.1 204 -\r\nRemote-User: a\x0bb\r\n\r\n",
            "upgrade": "HTTP/1.1 101 -\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
            "large denial": f"HTTP/1.1 403 -\r\nContent-Length: 3000000\r\n\r\n{'x' * 3_000_000}",
        }
        self.wfile.write(responses.get(fault, "").encode())


def backends() -> list[Config]:
    """The application as `api`, and the login service as `sso`."""
    check = {"type": "tcp", "timeout": "1s", "fall": 10}
    return [
        {"name": name, "check": check, "servers": [{"id": "a", "address": f"127.0.0.1:{port}"}]}
        for name, port in (("api", APP), ("sso", LOGIN))
    ]
