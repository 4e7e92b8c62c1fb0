"""Clients and servers that are quick rather than thorough: they know what they send and how long its answer is."""
import contextlib
import contextlib
import ctypes
import functools
import os
import select
import signal
import socket
import ssl

BODY = b"x" * 65536
PAGE = b"".join(b"<p>%d</p>" % (number * number) for number in range(4000))
CHUNKED = b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in (BODY[:100], BODY[:30000], BODY[:35000])) + b"0\r\n\r\n"
ANSWERS = {
    b"/small": b'HTTP/1.1 200 OK\r\nServer: origin\r\nContent-Length: 22\r\n\r\n{"message": "API  #1"}',
    b"/large": b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(BODY), BODY),
    b"/chunked": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + CHUNKED,
    b"/page": b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s" % (len(PAGE), PAGE),
    b"/upload": b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\ntaken",
    b"/verify": b"HTTP/1.1 200 OK\r\nRemote-User: ann\r\nContent-Length: 2\r\n\r\nOK",
    b"/renew": b"HTTP/1.1 200 OK\r\nRemote-User: ann\r\nSet-Cookie: s=new\r\nContent-Length: 0\r\n\r\n",
    b"/moved": b"HTTP/1.1 200 OK\r\nLocation: http://hot.path/small\r\nContent-Length: 0\r\n\r\n",
}
ANSWERS[b"/%6doved?debug=%30"] = ANSWERS[b"/moved"]
ANSWERS[b"/%73mall"] = ANSWERS[b"/small"]


def bare(target):
    return b"GET %s HTTP/1.1\r\nHost: hot.path\r\nAccept: */*\r\nUser-Agent: load\r\nReferer: http://hot.path/?a\r\n\r\n" % target


REQUESTS = {
    "kept": bare(b"/small"),
    "closing": b"GET /small HTTP/1.1\r\nHost: hot.path\r\nConnection: close\r\n\r\n",
    "large": bare(b"/large"),
    "chunked": bare(b"/chunked"),
    "captured": bare(b"/u/%73mall"),
    "relocated": bare(b"/app/moved"),
    "guarded": b"GET /site/%6doved?debug=%30 HTTP/1.1\r\nHost: hot.path\r\nCookie: s=old; beta=0\r\n\r\n",
    "fixed": bare(b"/robots.txt"),
    "upload": b"POST /upload HTTP/1.1\r\nHost: hot.path\r\nContent-Length: %d\r\n\r\n%s" % (len(BODY), BODY),
    "index": bare(b"/docs/"),
    "immutable": bare(b"/docs/assets/%61pp.js").replace(b"Accept: */*", b"Accept-Encoding: gzip, br\r\nIf-None-Match: \"old\""),
    "fallback": bare(b"/docs/orders/7").replace(b"*/*", b"text/html"),
    "long-page": bare(b"/long.html"),
}
# The published site. Its `small` is as long as the servers' answer, for `Multiplexed`.
SITE = {"small": b"x" * 22, "large": BODY, "index.html": b"<p>home</p>", "assets/app.js": PAGE}


PR_SET_PDEATHSIG = 1
# What clients send that stop in the middle.
STOPPED_BODY = b"PUT /upload HTTP/1.1\r\nHost: hot.path\r\nContent-Length: 131072\r\n\r\n" + BODY[:40_000]
STOPPED_HEAD = b"GET /small HTTP/1.1\r\nHost: hot.path\r\n"


def listener():
    made = socket.socket()
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.bind(("127.0.0.1", 0))
    made.listen(1024)
    return made


def start_server(listening):
    """Serves in a process of its own, which ends with this one; its id."""
    child = os.fork()
    if child != 0:
        return child
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    try:
        serve(listening)
    finally:
        os._exit(1)


def serve(listening):
    polling = select.epoll()
    polling.register(listening, select.EPOLLIN)
    # By descriptor: the connection, what it sent of a head, and what is to come of a body.
    connections = {}
    while True:
        for descriptor, _ in polling.poll():
            if descriptor == listening.fileno():
                made, _ = listening.accept()
                made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connections[made.fileno()] = [made, b"", 0, None]
                polling.register(made, select.EPOLLIN)
                continue
            state = connections[descriptor]
            try:
                data = state[0].recv(1 << 18)
                if not data:
                    raise ConnectionError
                answer(state, data)
            except OSError:
                state[0].close()
                del connections[descriptor]


def answer(state, data):
    connection, held, left, target = state
    data = held + data
    while data:
        if left == 0:
            end = data.find(b"\r\n\r\n")
            if end < 0:
                break
            head, data = data[:end], data[end + 4:]
            target = head.split(b" ", 2)[1]
            at = head.lower().find(b"content-length:")
            left = int(head[at + 15:].split(b"\r\n", 1)[0]) if at >= 0 else 0
        taken = min(left, len(data))
        left, data = left - taken, data[taken:]
        if left == 0:
            connection.sendall(ANSWERS[target])
    state[1:] = [data, left, target]


def length(port, request):
    """How long the answer to a request is."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.sendall(request)
        data = b""
        while b"\r\n\r\n" not in data:
            data += receive(connection)
        head, body = data.split(b"\r\n\r\n", 1)
        if not head.startswith(b"HTTP/1.1 200"):
            raise AssertionError(f"answered {head!r}")
        if b"chunked" in head:
            while not data.endswith(b"\r\n0\r\n\r\n"):
                data += receive(connection)
            return len(data)
        return len(data) - len(body) + int(head.lower().split(b"content-length:")[1].split(b"\r\n")[0])


def returning(port):
    """A request of a client that has the cookie which it was given."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.sendall(REQUESTS["kept"])
        data = b""
        while b"\r\n\r\n" not in data:
            data += receive(connection)
    if b"Set-Cookie: " not in data:
        raise AssertionError(f"answered {data!r}")
    cookie = data.split(b"Set-Cookie: ")[1].split(b";")[0]
    return REQUESTS["kept"].replace(b"Accept", b"Cookie: a=1; %s; b=2\r\nAccept" % cookie)


def begun(port, part):
    """A connection on which a part of a request was sent."""
    connection = socket.create_connection(("127.0.0.1", port), timeout=60)
    connection.sendall(part)
    return connection


def stalled_upload(port):
    """A connection whose endless body has filled all buffers on its way to a server that doesn't read."""
    connection = begun(port, b"POST /deaf HTTP/1.1\r\nHost: hot.path\r\nContent-Length: 1000000000\r\n\r\n")
    connection.settimeout(0.2)
    with contextlib.suppress(TimeoutError):
        while True:
            connection.sendall(BODY)
    return connection


@functools.cache
def client_hello():
    context, sent = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    context.set_alpn_protocols(["h2"])
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), sent, server_hostname="www.hot.path").do_handshake()
    return sent.read()


def turned_away(port, source):
    """Sends a ClientHello, and expects a reset."""
    with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", port), 60, (source, 0)) as connection:
        connection.sendall(client_hello())
        raise AssertionError(f"{source} wasn't turned away: {connection.recv(100)!r}")


def receive(connection):
    data = connection.recv(1 << 18)
    if not data:
        raise AssertionError("the connection ended within an answer")
    return data


def run_compressed(port: int, requests: int) -> None:
    """Requests a page in each encoding in turn. The length of such a response depends on where the encoder was flushed."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        for number in range(requests):
            encoding = (b"zstd", b"br", b"gzip")[number % 3]
            connection.sendall(bare(b"/page").replace(b"Accept: */*", b"Accept-Encoding: " + encoding))
            data = b""
            while not data.endswith(b"\r\n0\r\n\r\n"):
                data += receive(connection)
                if b"\r\n\r\n" in data and b"Content-Encoding: " + encoding not in data:
                    raise AssertionError(f"answered {data[:200]!r}")


class Multiplexed:
    """A client of HTTP/2 that stays, and makes ten requests at a time."""

    AT_A_TIME = 10
    # GET /small, HPACK's numbers for what it knows.
    HEADER = b"\x82\x86\x04\x06/small\x01\x08hot.path"

    def __init__(self, port):
        self.connection = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self.frame(4, 0, 0, b""))
        self.data = b""
        self.stream = 1

    @staticmethod
    def frame(kind, flags, stream, payload):
        return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload

    def run(self, requests):
        # What the answers before took of the connection's window; in one piece with the requests, or the kernel would hold them back.
        more = self.frame(8, 0, 0, (self.AT_A_TIME * 22).to_bytes(4, "big"))
        for _ in range(requests // self.AT_A_TIME):
            numbers = range(self.stream, self.stream + 2 * self.AT_A_TIME, 2)
            self.connection.sendall(more + b"".join(self.frame(1, 5, number, self.HEADER) for number in numbers))
            self.stream = numbers.stop
            ended = 0
            while ended < self.AT_A_TIME:
                while len(self.data) < 9 or len(self.data) < 9 + int.from_bytes(self.data[:3], "big"):
                    self.data += receive(self.connection)
                length, kind, flags = int.from_bytes(self.data[:3], "big"), self.data[3], self.data[4]
                # :status 200 is the number 8, behind the word that nothing will be remembered.
                if kind == 1 and b"\x88" not in self.data[9:11] or kind in (3, 7):
                    raise AssertionError(f"answered {self.data[:100]!r}")
                ended += kind == 0 and flags & 1
                self.data = self.data[9 + length:]


def run(port, kind, requests, clients):
    """Makes so many requests, each client one at a time, and takes their answers, all of which must be good."""
    request = REQUESTS[kind]
    expected = length(port, request)
    polling = select.epoll()
    # By descriptor: the connection, and how much of an answer is to come.
    states = {}
    begun, ended = 0, 0

    def open_client():
        made = socket.create_connection(("127.0.0.1", port), timeout=60)
        polling.register(made, select.EPOLLIN)
        made.sendall(request)
        states[made.fileno()] = [made, expected]

    for _ in range(min(clients, requests)):
        open_client()
        begun += 1
    while states:
        events = polling.poll(60)
        if not events:
            raise AssertionError(f"no answer for 60 s, {requests - ended} are missing ({kind})")
        for descriptor, _ in events:
            state = states[descriptor]
            data = state[0].recv(1 << 18)
            if not data:
                raise AssertionError(f"a connection ended within an answer ({kind})")
            if state[1] == expected and not data.startswith(b"HTTP/1.1 200"):
                raise AssertionError(f"answered {data[:200]!r} ({kind})")
            state[1] -= len(data)
            if state[1] < 0:
                raise AssertionError(f"an answer is too long ({kind})")
            if state[1] > 0:
                continue
            ended += 1
            if kind != "closing" and begun < requests:
                state[0].sendall(request)
                state[1] = expected
                begun += 1
                continue
            del states[descriptor]
            state[0].close()
            if kind == "closing" and begun < requests:
                open_client()
                begun += 1
    polling.close()
