"""A client and a server whose messages have parts that are empty, repeated or at a limit, over HTTP/1.1 and HTTP/2."""

import re
import socket
import ssl
from contextlib import suppress
from random import Random
from socketserver import BaseRequestHandler, ThreadingTCPServer

import hpack

from keys.drawing import HEADERS, HOSTS, PATHS, Json

Fields = list[tuple[str, str]]
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEAD, RESET, SETTINGS, GOAWAY, CONTINUATION = 0, 1, 3, 4, 7, 9
END_STREAM, END_HEADERS, FRAME_BYTES = 1, 4, 16384
VALUES = ["", "", "", "a", "a=b; c=", ",", "/a", "text/plain", "http://shop.example/"]
NAMES = [*HEADERS, "Accept-Encoding", "X-Forwarded-For", "Forwarded", "X-Request-Id", "Authorization", "Refresh", "Vary"]
# Drawn timeouts and queues may hold a request for days, and no response is needed.
PATIENCE = 0.3


def head_limit(config: Json) -> int:
    found = re.fullmatch(r"(\d+)(\w+)", config.get("limits", {}).get("requestHead", "16KiB"))
    assert found
    return int(found[1]) << {"B": 0, "KiB": 10, "MiB": 20}[found[2]]


def fields(chance: Random, limit: int) -> Fields:
    drawn = [(name, chance.choice(VALUES)) for name in NAMES for _ in range(chance.choice([0, 1, 1, 2]))]
    kind = chance.random()
    if kind < 0.15:
        # With the other lines, the head is near the limit, on either side.
        used = sum(len(name) + len(value) + 4 for name, value in drawn)
        drawn.append((chance.choice(NAMES), "a" * (limit - used - chance.randrange(400))))
    elif kind < 0.25:
        drawn += [(chance.choice(NAMES), chance.choice(VALUES))] * chance.choice([80, 100, 1000])
    return drawn


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def http2_message(stream: int, head: Fields, body: bytes) -> bytes:
    encoded = hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(name.lower(), value) for name, value in head], huffman=False)
    starts = range(0, len(encoded), FRAME_BYTES)
    frames = [
        frame(CONTINUATION if at else HEAD, END_HEADERS * (at == starts[-1]), stream, encoded[at : at + FRAME_BYTES])
        for at in starts
    ]
    return b"".join(frames) + frame(DATA, END_STREAM, stream, body)


def http1_message(chance: Random, line: str, head: Fields, body: bytes) -> bytes:
    if chance.random() < 0.3:
        head = [*head, ("Transfer-Encoding", "chunked")]
        body = (b"%x\r\n%s\r\n" % (len(body), body) if body else b"") + b"0\r\n" + chance.choice([b"", b"X-Test:\r\n"]) + b"\r\n"
    else:
        head = [*head, ("Content-Length", str(len(body)))]
    return "".join([f"{line}\r\n", *(f"{name}: {value}\r\n" for name, value in head), "\r\n"]).encode() + body


def draw_body(chance: Random) -> bytes:
    return b"b" * chance.choice([0, 0, 1, 4096, FRAME_BYTES])


class Server(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int, chance: Random) -> None:
        super().__init__(("127.0.0.1", port), Responder)
        self.chance = chance
        self.limit = 16 << 10


class Responder(BaseRequestHandler):
    server: Server

    def handle(self) -> None:
        chance = Random(self.server.chance.random())
        with suppress(OSError):
            first = self.request.recv(1 << 16)
            head = fields(chance, self.server.limit)
            # Health checks have no Accept header, and must pass.
            is_check = b"Accept: */*;q=1" not in first and PREFACE not in first
            status = "200" if is_check else chance.choice(["200", "200", "200", "204", "302", "304", "401", "500"])
            if PREFACE in first:
                self.serve_http2(first.partition(PREFACE)[2], chance)
            else:
                head = [*([] if is_check else head), ("Connection", "close")]
                self.request.sendall(http1_message(chance, f"HTTP/1.1 {status} ", head, draw_body(chance)))
                self.request.shutdown(socket.SHUT_WR)
                while self.request.recv(1 << 16):
                    pass

    def serve_http2(self, received: bytes, chance: Random) -> None:
        self.request.sendall(frame(SETTINGS, 0, 0) + frame(SETTINGS, 1, 0))
        while True:
            while len(received) >= 9 and len(received) >= (end := 9 + int.from_bytes(received[:3])):
                if received[3] == HEAD:
                    head = [(":status", "200"), *fields(chance, self.server.limit)]
                    self.request.sendall(http2_message(int.from_bytes(received[5:9]), head, draw_body(chance)))
                received = received[end:]
            if not (more := self.request.recv(1 << 16)):
                return
            received += more


def send(chance: Random, frontend: Json, limit: int) -> str:
    """Sends one request to a frontend, and returns the kind of its response."""
    uses_http2 = frontend.get("http2", bool(frontend.get("tls"))) and chance.random() < 0.5
    method, host = chance.choice(["GET", "GET", "POST", "HEAD", "OPTIONS"]), chance.choice(HOSTS)
    ends = ["", "", "", "?", "?a", "?a=&a=&X-Test", "/", ";", "/./", "//", "%2F", "/" + "a" * (limit - chance.randrange(600))]
    target = chance.choice(PATHS) + chance.choice(ends)
    head = [("Accept", "*/*;q=1"), *fields(chance, limit), ("Accept-Encoding", chance.choice(["gzip", "br", "zstd"]))]
    body = draw_body(chance) if method == "POST" else b""
    if uses_http2:
        start = [(":method", method), (":scheme", "https" if frontend.get("tls") else "http"), (":authority", host)]
        message = PREFACE + frame(SETTINGS, 0, 0) + http2_message(1, [*start, (":path", target), *head], body)
    else:
        message = http1_message(chance, f"{method} {target} HTTP/1.1", [("Host", host), *head], body)
    with suppress(OSError), connect(frontend, host, "h2" if uses_http2 else "http/1.1") as connection:
        connection.sendall(message)
        response = receive_http2(connection) if uses_http2 else connection.recv(1 << 16)
        return response[:12].decode("latin-1") if response.startswith(b"HTTP/") else "no response"
    return "no response"


def connect(frontend: Json, host: str, protocol: str) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", frontend["port"]), PATIENCE)
    if frontend.get("acceptProxy"):
        connection.sendall(b"PROXY UNKNOWN\r\n")
    if not frontend.get("tls"):
        return connection
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols([protocol])
    return context.wrap_socket(connection, server_hostname=host)


def receive_http2(connection: socket.socket) -> bytes:
    with connection.makefile("rb") as stream:
        while len(header := stream.read(9)) == 9 and header[3] not in (RESET, GOAWAY):
            stream.read(int.from_bytes(header[:3]))
            if header[3] == HEAD:
                return b"HTTP/2"
    return b""
