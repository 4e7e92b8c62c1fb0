"""An HTTPS client that sends requests on a fixed schedule, over one persistent connection for each host.

Latency counts from the time at which a request was due, even if its connection was still busy then. A proxy that stalls is
therefore charged for every request that it delayed: there is no coordinated omission. wrk and hey slow down instead.
"""

import select
import socket
import ssl
import time
from collections import deque
from contextlib import ExitStack

from machine import Failure

TIMEOUT_SECONDS = 10


class Connection:
    """A connection that repeats one request. Each response must have status 200, this header line and this body."""

    def __init__(self, stream: ssl.SSLSocket, path: str, header: str, body: str) -> None:
        self.stream, self.header, self.body = stream, header.lower().encode(), body.encode()
        self.request = f"GET {path} HTTP/1.1\r\nHost: {stream.server_hostname}\r\n\r\n".encode()
        self.received = b""
        # The due times of the request under way and of those that wait for it.
        self.due: deque[float] = deque()
        stream.setblocking(False)

    def enqueue(self, due: float) -> None:
        self.due.append(due)
        if len(self.due) == 1:
            self.stream.sendall(self.request)

    def receive(self) -> float | None:
        """The latency in seconds, once the response is complete."""
        try:
            more = self.stream.recv(65_536)
        except ssl.SSLWantReadError:
            return None
        now = time.monotonic()
        self.received += more
        head, _, body = self.received.partition(b"\r\n\r\n")
        if more and len(body) < len(self.body):
            return None
        if not head.startswith(b"HTTP/1.1 200") or self.header not in head.lower() or body != self.body:
            raise Failure(f"wrong response for {self.stream.server_hostname}: {self.received!r}")
        self.received, due = b"", self.due.popleft()
        if self.due:
            self.stream.sendall(self.request)
        return now - due


def connect(stack: ExitStack, port: int, host: str) -> ssl.SSLSocket:
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    plain = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stack.enter_context(trusting.wrap_socket(plain, server_hostname=host))


def run(connections: list[Connection], rate: int, count: int) -> list[float]:
    """Sends `count` requests over the connections in turn, and returns their latencies in seconds."""
    by_descriptor = {connection.stream.fileno(): connection for connection in connections}
    latencies: list[float] = []
    with select.epoll() as readable:
        for descriptor in by_descriptor:
            readable.register(descriptor, select.EPOLLIN)
        begun, sent = time.monotonic(), 0
        while len(latencies) < count:
            while sent < count and (due := begun + sent / rate) <= time.monotonic():
                connections[sent % len(connections)].enqueue(due)
                sent += 1
            timeout = max(0, due - time.monotonic()) if sent < count else TIMEOUT_SECONDS
            # epoll alone would round the timeout up to a millisecond.
            if not select.select([readable], [], [], timeout)[0] and sent == count:
                raise Failure(f"{count - len(latencies)} of {count} requests got no complete response")
            for descriptor, _ in readable.poll(0):
                if (latency := by_descriptor[descriptor].receive()) is not None:
                    latencies.append(latency)
    return latencies
