"""The servers, as threads of the test. Each records the requests that it receives, and responds with its name."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import BinaryIO

from chaos.configuration import SERVERS, SITES
from chaos.history import History
from harness import Host

# Serves one request of a connection, and returns the response. It gets the first line, the rest, and the peer's address.
Protocol = Callable[[str, BinaryIO, str], bytes]


def background(work: Callable[[], object]) -> threading.Thread:
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


def read_body(headers: dict[str, str], stream: BinaryIO) -> str:
    """Says how the body came, and how large it was."""
    if length := headers.get("content-length"):
        return f" collected={len(stream.read(int(length)))}"
    if "transfer-encoding" not in headers:
        return ""
    total = 0
    while size := int(stream.readline().strip() or "0", 16):
        total += len(stream.read(size + 2)) - 2
    stream.readline()
    return f" chunked={total}"


class Servers:
    def __init__(self, history: History) -> None:
        self.history = history
        self.sockets: set[socket.socket] = set()
        self.response_time = 0.0
        # By server: its shop "fails", "hangs" or "lags".
        self.sickness: dict[str, str] = {}

    @contextmanager
    def responding_after(self, seconds: float) -> Iterator[None]:
        self.response_time = seconds
        yield
        self.response_time = 0.0

    def listen(self, host: Host, port: int, protocol: Protocol) -> socket.socket:
        def serve(connection: socket.socket, peer: str) -> None:
            self.sockets.add(connection)
            with suppress(OSError), connection, connection.makefile("rb") as stream:
                while (line := stream.readline()).endswith(b"\n"):
                    connection.sendall(protocol(line.decode(), stream, peer))
            self.sockets.discard(connection)

        def accept() -> None:
            with suppress(OSError), listener:
                while True:
                    connection, (peer, _) = listener.accept()
                    background(partial(serve, connection, peer))

        with host.entered():
            self.sockets.add(listener := socket.create_server(("", port), backlog=1024))
        background(accept)
        return listener

    def listen_udp(self, host: Host, port: int) -> None:
        def serve() -> None:
            with listener:
                while (received := listener.recvfrom(99))[0]:
                    with suppress(OSError):
                        listener.sendto(self.echo(host.name, received[0].decode(), None, received[1][0]), received[1])

        with host.entered():
            self.sockets.add(listener := socket.socket(type=socket.SOCK_DGRAM))
        listener.bind(("", port))
        background(serve)

    def echo(self, name: str, line: str, _: BinaryIO | None, peer: str) -> bytes:
        """The request is a line with its number and the size of the response."""
        number, size = map(int, line.split())
        self.history.arrive(number, name)
        return f"{name} {peer}".ljust(size).encode() + b"\n"

    def web(self, name: str, site: str, line: str, stream: BinaryIO, peer: str) -> bytes:
        fields = (field.decode().partition(":") for field in iter(lambda: stream.readline().strip(), b""))
        headers = {key.lower(): value.strip() for key, _, value in fields}
        target, status, extra, body = line.split()[1], 200, "", ""
        if site == "login":
            group = headers.get("cookie", "").removeprefix("group=")
            status = 404 if target != "/verify" else 200 if group else 401
            extra = f"Remote-Groups: {group}\r\nSet-Cookie: group={group}\r\n" * (status == 200)
        elif "x-number" in headers:
            self.history.arrive(int(headers["x-number"]), name)
            group = f" group={headers.get('remote-groups')}" * (site == "wiki")
            extra, body = f"X-Peer: {peer}\r\n", f"{name} {site} {target}{read_body(headers, stream)}{group}".ljust(3000)
            if site == "app":
                extra += f"Location: http://{SERVERS[name]}:{SITES[site]}/next\r\nX-Edited: no\r\n"
        if site.startswith("shop"):
            while (sickness := self.sickness.get(name)) == "hangs":
                time.sleep(0.05)
            time.sleep(0.4 if sickness == "lags" else 0)
            status = 503 if sickness == "fails" else status
        time.sleep(self.response_time)
        return f"HTTP/1.1 {status} -\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}\r\n{extra}\r\n{body}".encode()

    def stop(self, listener: socket.socket) -> None:
        """Ends the thread that waits on this socket, which then closes it."""
        self.sockets.discard(listener)
        with suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.sickness.clear()
        for one in list(self.sockets):
            self.stop(one)
