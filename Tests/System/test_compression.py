"""Compressed responses decode to the server's bytes in every client, and compression stays within its limits."""

import http.client
import random
import re
import resource
import socket
import socketserver
import sys
import threading
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import brotli
import pytest
import requests

from harness import SERVERS, VIP, wait
from harness.browser import Browser
from harness.network import TIMEOUT

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

pytestmark = pytest.mark.needs("curl", "openssl")
ENCODINGS = ["zstd", "br", "gzip"]
WORDS = [f"<b>{number:x}</b> ".encode() for number in range(500)]
PAGE = b"".join(random.Random(1).choices(WORDS, k=30_000))
CHUNKED = "Transfer-Encoding: chunked"


def head(*fields, status=200, media="text/html"):
    lines = [f"HTTP/1.1 {status} Reason", *([f"Content-Type: {media}"] if media else []), *fields]
    return "\r\n".join([*lines, "", ""]).encode()


def whole(*fields, body=PAGE, **options):
    return head(f"Content-Length: {len(body)}", *fields, **options) + body


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


class Decoder:
    """Decodes a stream piece by piece."""

    def __init__(self, encoding):
        self.state = {"zstd": zstd.ZstdDecompressor, "br": brotli.Decompressor, "gzip": lambda: zlib.decompressobj(31)}[
            encoding
        ]()
        self.feed = self.state.process if encoding == "br" else self.state.decompress

    @property
    def is_complete(self):
        return self.state.eof if hasattr(self.state, "eof") else self.state.is_finished()


def decode(encoding, data):
    decoder = Decoder(encoding)
    content = decoder.feed(data)
    assert decoder.is_complete
    return content


class Stage:
    """A node before a scripted server. `scripts[path]` lists bytes to send, events to wait for, and None to close."""

    def __init__(self, cluster):
        self.cluster, self.scripts = cluster, {"/": [whole()]}
        scripts = self.scripts

        class Connection(socketserver.StreamRequestHandler):
            disable_nagle_algorithm = True

            def handle(self):
                with suppress(OSError):
                    while line := self.rfile.readline():
                        http.client.parse_headers(self.rfile)
                        for step in scripts.get(line.split()[1].decode(), [whole(body=b"", status=404)]):
                            if step is None:
                                return
                            step.wait(TIMEOUT) if isinstance(step, threading.Event) else self.wfile.write(step)

        class Server(socketserver.ThreadingTCPServer):
            daemon_threads, request_queue_size = True, 1024

        with cluster.servers.entered():
            self.server = Server((SERVERS, 8080), Connection)
        threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()

    def start(self, environment=None, sections=None, **keys):
        cluster = self.cluster
        frontend = {"backend": "api", "compress": True, "http2": True} | keys
        https = {"name": "https", "port": 443, "tls": {"defaultCertificate": "shop.example"}}
        (self.node,) = cluster.add_nodes(1)
        cluster.config |= {
            "vip": None,
            "workers": 1,
            "certificates": [cluster.certify("site", f"DNS:shop.example,IP:{self.node.address}")],
            "frontends": [frontend | {"name": "http", "port": 80}, frontend | https],
        } | (sections or {})
        self.node.configure()
        self.node.start(**environment or {})
        cluster.wait_until_healthy()

    def connect(self, window=0):
        with self.cluster.client.entered():
            client = socket.socket()
        if window:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, window)
        client.settimeout(TIMEOUT)
        client.connect((self.node.address, 80))
        return client

    def request(self, path, encoding="gzip", *fields, method="GET", version="1.1", client=None):
        """Sends a request, and returns the response after its head."""
        with ExitStack() as stack:
            client = client or stack.enter_context(self.connect())
            lines = [
                f"{method} {path} HTTP/{version}",
                "Host: a",
                *([f"Accept-Encoding: {encoding}"] if encoding else []),
                *fields,
            ]
            client.sendall("\r\n".join([*lines, "", ""]).encode())
            response = http.client.HTTPResponse(client, method=method)
            response.begin()
            return response

    def respond(self, response, *request, **options):
        """The client's view of a response that the server sends."""
        self.scripts["/one"] = [response]
        return self.request("/one", *request, **options)

    def curl(self, path, *options, scheme="http"):
        return self.cluster.client.run("curl", "-sSk", "--compressed", *options, f"{scheme}://{self.node.address}{path}")


def metric(node, name, label=""):
    lines = re.findall(rf"^triad_{name}\b(.*) (\d+)$", node.get(f"{node.url}/metrics"), re.MULTILINE)
    return sum(int(value) for labels, value in lines if label in labels)


def hide(folder, *libraries):
    """An environment in which these libraries can't be loaded."""
    for name in libraries:
        (folder / name).touch()
    return {"LD_LIBRARY_PATH": str(folder)}


def shrink_socket_buffers(*hosts):
    for host in hosts:
        with host.entered():
            for name in ("tcp_rmem", "tcp_wmem"):
                Path(f"/proc/sys/net/ipv4/{name}").write_text("4096 8192 8192")


@pytest.fixture
def stage(cluster):
    stage = Stage(cluster)
    yield stage
    stage.server.shutdown()
    stage.server.server_close()


def test_curl_and_requests_decode_every_encoding(stage, tmp_path):
    stage.start()
    for encoding in ENCODINGS:
        for scheme, http2 in [("http", "--http2-prior-knowledge"), ("https", "--http2")]:
            for option, version in [("--http1.1", "1.1"), (http2, "2")]:
                report = "%{stderr}%{http_version} %header{content-encoding}"
                result = stage.curl("/", option, "-H", f"Accept-Encoding: {encoding}", "-w", report, scheme=scheme)
                assert (result.code, result.err, result.out.encode() == PAGE) == (0, f"{version} {encoding}", True)
            with stage.cluster.client.entered(), requests.Session() as session:
                session.trust_env = False
                url, headers = f"{scheme}://{stage.node.address}/", {"Accept-Encoding": encoding}
                response = session.get(url, headers=headers, verify=str(tmp_path / "site.crt"), timeout=TIMEOUT)
            assert (response.headers["Content-Encoding"], response.content == PAGE) == (encoding, True)
    wait("the metrics", lambda: metric(stage.node, "compression_input_bytes_total") == 18 * len(PAGE))
    assert [metric(stage.node, "compressed_responses_total", f'"{name}"') for name in ENCODINGS] == [6, 6, 6]
    assert 0 < metric(stage.node, "compression_output_bytes_total") < 18 * len(PAGE) / 3


@pytest.mark.slow
@pytest.mark.needs("chromium")
def test_chromium_decodes_every_encoding(stage):
    ports = {(encoding, kind): 8000 + 10 * row + column for row, encoding in enumerate(ENCODINGS)
             for column, kind in enumerate(["clear", "http/1.1", "h2"])}  # fmt: skip
    frontends = [
        {"name": f"f{port}", "port": port, "backend": "api", "compress": {"encodings": [encoding]}}
        | ({} if kind == "clear" else {"tls": {"defaultCertificate": "shop.example"}, "http2": kind == "h2"})
        for (encoding, kind), port in ports.items()
    ]
    stage.start(sections={"frontends": frontends})
    # Chromium offers zstd and br in clear text only to loopback addresses.
    with stage.node.entered():
        browser = Browser()
    try:
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        stage.scripts["/start"] = [whole(body=b"<title>start</title>")]
        for (encoding, kind), port in ports.items():
            url = f"{'http' if kind == 'clear' else 'https'}://127.0.0.1:{port}/start"
            browser.open(url)
            wait(url, lambda url=url: browser.run("location.href") == url)
            found = browser.run(
                "fetch('/').then(async r => [r.headers.get('content-encoding'), await r.text(),"
                " performance.getEntriesByType('navigation')[0].nextHopProtocol])"
            )
            assert found == [encoding, PAGE.decode(), "h2" if kind == "h2" else "http/1.1"]
    finally:
        browser.close()


def test_only_suitable_responses_are_compressed_and_vary_is_right(stage):
    def seen(*arguments, **options):
        response = stage.respond(*arguments, **options)
        body, encoding = response.read(), response.headers["Content-Encoding"]
        if encoding in ENCODINGS:
            body = decode(encoding, body)
        assert body == arguments[0].partition(b"\r\n\r\n")[2] or CHUNKED.encode() in arguments[0]
        return encoding, response.headers["Vary"]

    exempt = {"header": {"X-Secret": "yes"}, "addResponseHeaders": {"Cache-Control": "no-transform"}}
    uncached = {"header": {"X-Store": "no"}, "setResponseHeaders": {"Cache-Control": "no-store"}}
    paged = {"header": {"X-Page": "1"}, "setResponseHeaders": {"Content-Range": "items 0-1/9"}}
    stage.start(rules=[exempt, uncached, paged, {"header": {"X-Cors": "yes"}, "setResponseHeaders": {"Vary": "Origin"}}])
    compressed, varied, untouched = ("gzip", "Accept-Encoding"), (None, "Accept-Encoding"), (None, None)
    assert seen(whole()) == seen(whole(status=404)) == seen(whole(body=PAGE[:1024])) == compressed
    assert seen(whole(media="Application/LD+JSON; charset=utf-8")) == compressed
    assert seen(whole(), "gzip;q=0.9, br;q=0.8, zstd;q=0") == seen(whole("Vary: Accept-Encoding")) == compressed
    assert seen(whole(), "gzip, br, zstd") == ("zstd", "Accept-Encoding")
    assert seen(whole("Vary: Cookie")) == ("gzip", "Cookie, Accept-Encoding")
    assert seen(whole("Vary: *")) == ("gzip", "*")
    assert seen(whole(), "gzip", "X-Cors: yes") == ("gzip", "Origin, Accept-Encoding")

    assert seen(whole(), "") == seen(whole(), "deflate") == seen(whole(), version="1.0") == varied
    assert seen(whole(), "gzip", "Range: bytes=0-") == seen(whole(), "gzip", "Cache-Control: no-transform") == varied
    assert seen(whole("Content-Range: bytes 0-1/9999", status=206, body=b"ab")) == varied
    assert seen(whole("Content-Range: bytes 0-1/9999")) == seen(whole(), "gzip", "X-Secret: yes", "X-Store: no") == varied
    assert seen(whole("Content-Range: items 0-1/9", body=b"ab")) == seen(whole(body=b"ab"), "gzip", "X-Page: 1") == varied
    assert seen(whole("Cache-Control: no-transform"), "gzip", "X-Store: no") == varied
    assert seen(head("Content-Length: 9999"), method="HEAD") == varied
    assert seen(head(CHUNKED) + chunk(b"short") + chunk(b"")) == varied

    assert seen(whole(body=PAGE[:1023])) == seen(whole(media="image/png")) == seen(whole(media="")) == untouched
    assert seen(whole("Cache-Control: public, no-transform")) == seen(whole(), "gzip", "X-Secret: yes") == untouched
    assert seen(head(status=204)) == seen(head(status=304, media="")) == seen(whole("Content-Digest: x")) == untouched
    assert seen(head(CHUNKED, "Trailer: X-A, Content-Digest") + chunk(PAGE) + chunk(b"")) == untouched
    assert seen(whole("Content-Encoding: compress")) == ("compress", None)

    stage.scripts["/hints"] = [head("Link: </a>", status=103) + whole()]
    interim, final = stage.curl("/hints", "-D-", "-o/dev/null").expect().split("\n\n")[:2]
    assert "103" in interim and "Encoding" not in interim and "Content-Encoding: zstd" in final

    stage.node.reload(frontends=[{"name": "http", "port": 80, "backend": "api", "compress": {"types": ["*"]}}]).expect()
    wait("the new types", lambda: seen(whole(media="image/png")) == compressed)
    assert seen(whole(media="application/grpc+proto")) == untouched


def test_entity_tags_become_weak_and_still_validate(stage):
    stage.start()
    tagged, weak = whole('ETag: "v1"', "Accept-Ranges: bytes"), 'If-None-Match: W/"v1"'
    response = stage.respond(tagged)
    assert [response.headers[name] for name in ("ETag", "Accept-Ranges", "Content-Length")] == ['W/"v1"', None, None]
    assert decode("gzip", stage.respond(whole(f'ETag: "{"x" * 15_500}"')).read()) == PAGE
    assert stage.respond(tagged, "").headers["ETag"] == '"v1"'
    assert stage.respond(whole('ETag: W/"v1"')).headers["ETag"] == 'W/"v1"'
    assert stage.respond(whole('ETag: "v2"'), "gzip", weak).status == 200
    not_modified = head('ETag: "v1"', status=304, media="")
    assert stage.respond(not_modified, "gzip", 'If-None-Match: "v1"').headers["ETag"] == '"v1"'
    with stage.connect() as client:
        # The second server compares tags as strings, and sends its page again.
        for answer in (not_modified, tagged):
            response = stage.respond(answer, "gzip", weak, client=client)
            assert (response.status, response.read(), response.headers["Content-Encoding"]) == (304, b"", None)
            assert (response.headers["ETag"], response.headers["Vary"]) == ('W/"v1"', "Accept-Encoding")
        assert decode("gzip", stage.request("/", client=client).read()) == PAGE


def test_events_arrive_one_by_one_and_trailers_follow(stage):
    stage.start()
    events = [b"data: %d\n\n" % number for number in range(5)]
    for encoding in ENCODINGS:
        for framing, frame in [(CHUNKED, chunk), ("Connection: close", bytes)]:
            gates = [threading.Event() for _ in events]
            steps = [step for gate, event in zip(gates, events, strict=True) for step in (gate, frame(event))]
            stage.scripts["/events"] = [head(framing, media="text/event-stream"), *steps, frame(b""), None]
            response, decoder = stage.request("/events", encoding), Decoder(encoding)
            for gate, event in zip(gates, events, strict=True):
                gate.set()
                received = b""
                while len(received) < len(event):
                    received += decoder.feed(response.read1() or pytest.fail("the stream ended early"))
                assert received == event
            rest = response.read()
            assert (not rest or decoder.feed(rest) == b"") and decoder.is_complete, (encoding, framing, rest)
    # The long trailer doesn't fit behind the last chunk. curl accepts it only over HTTP/2.
    for size, version in [(5, "--http1.1"), (5, "--http2-prior-knowledge"), (15_000, "--http2-prior-knowledge")]:
        trailer = f"x-sum: {'7' * size}"
        stage.scripts["/sum"] = [head(CHUNKED, "Trailer: x-sum") + chunk(PAGE[:9000]) + f"0\r\n{trailer}\r\n\r\n".encode()]
        result = stage.curl("/sum", version, "-D/dev/stderr")
        assert (result.code, result.out.encode()) == (0, PAGE[:9000]) and trailer in result.err and "zstd" in result.err


def test_a_truncated_response_never_looks_complete(stage):
    stage.start()
    chunked = head(CHUNKED) + chunk(PAGE)
    for script in ([whole()[:-1], None], [chunked, None], [chunked + b"0\r\n", None], [chunked + b"nonsense\r\n"]):
        stage.scripts["/cut"] = script
        for encoding in ENCODINGS:
            for version in ("--http1.1", "--http2-prior-knowledge"):
                result = stage.curl("/cut", version, "-H", f"Accept-Encoding: {encoding}", "-D/dev/stderr")
                assert result.code != 0
                # curl may discard the headers of an HTTP/2 stream that is reset.
                assert version != "--http1.1" or f"Content-Encoding: {encoding}" in result.err
    assert stage.respond(head(CHUNKED) + chunk(PAGE[:2000]) + b"nonsense\r\n").status == 502


@pytest.mark.parametrize("hidden", [[], ["libisal.so.2"]], ids=["isal", "zlib"])
def test_random_bodies_cuts_and_slow_readers(stage, chance, scale, tmp_path, hidden):
    def visit(seed):
        chance = random.Random(seed)
        with stage.connect(window=chance.choice([0, 2048])) as client:
            for _ in range(4):
                sizes = [chance.randrange(1 << chance.randrange(1, 19)) + 1 for _ in range(chance.randrange(1, 6))]
                parts = [chance.choice([chance.randbytes(size), bytes(size), PAGE[-size:]]) for size in sizes]
                body, framing = b"".join(parts), chance.choice(["length", "chunks", "chunks", "close"])
                wire = {
                    "length": whole(body=body),
                    "chunks": head(CHUNKED)
                    + b"".join(map(chunk, parts))
                    + chance.choice([b"0\r\n\r\n", b"00;a\r\nA: b\r\n\r\n"]),
                    "close": head() + body,
                }[framing]
                is_cut = framing != "close" and len(body) > 100 and chance.random() < 0.2
                wire = wire[: -chance.randrange(20, len(body))] if is_cut else wire
                cuts = sorted(chance.choices(range(len(wire)), k=chance.randrange(20)))
                pieces = [wire[start:end] for start, end in zip([0, *cuts], [*cuts, None], strict=True)]
                stage.scripts[f"/{seed}"] = pieces + ([None] if is_cut or framing == "close" else [])
                encoding, data = chance.choice(["gzip"] if hidden else ENCODINGS), b""
                try:
                    response = stage.request(f"/{seed}", encoding, client=client)
                    while piece := response.read(chance.randrange(1, 30_000)):
                        data += piece
                        time.sleep(chance.choice([0, 0.002]))
                except (http.client.IncompleteRead, ConnectionError):
                    assert is_cut
                    return
                assert not is_cut and response.headers["Content-Encoding"] == encoding and decode(encoding, data) == body
                if framing == "close":
                    return

    stage.start(hide(tmp_path, *hidden), compress={"minSize": "1B"})
    shrink_socket_buffers(stage.cluster.client)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(visit, [chance.getrandbits(48) for _ in range(60 * scale)]))
    wait("all requests to end", lambda: metric(stage.node, "requests_in_flight") == 0)


def test_a_missing_library_is_named_and_its_encoding_skipped(stage, tmp_path):
    environment = hide(tmp_path, "libbrotlienc.so.1")
    stage.start(environment)
    stage.node.run(stage.cluster.binary, "check", stage.node.file, **environment).expect("libbrotlienc.so.1", "libbrotli1")
    assert stage.request("/", "br, gzip").headers["Content-Encoding"] == "gzip"


def test_responses_go_out_uncompressed_while_the_pool_is_empty(stage):
    stage.start()
    end = threading.Event()
    stage.scripts["/stalled"] = [head(CHUNKED), end, None]
    stalled = [stage.request("/stalled", "br") for _ in range(30)]
    assert [response.headers["Content-Encoding"] for response in stalled] == ["br"] * 25 + [None] * 5
    response = stage.request("/", "br")
    assert (response.headers["Vary"], response.read()) == ("Accept-Encoding", PAGE)
    assert metric(stage.node, "compression_skipped_total", "memory") == 6
    assert stage.request("/", "gzip, br").headers["Content-Encoding"] == "gzip"
    end.set()
    wait("all requests to end", lambda: metric(stage.node, "requests_in_flight") == 0)
    assert all(stage.request("/", encoding).headers["Content-Encoding"] == encoding for encoding in ENCODINGS)


@pytest.mark.needs("h2load")
def test_responses_go_out_uncompressed_while_the_worker_is_short_of_cpu(stage, tmp_path):
    # zlib is slow enough to be the bottleneck.
    stage.start(hide(tmp_path, "libisal.so.2"))
    stage.scripts["/large"] = [whole(body=PAGE * 10)]
    command = ["h2load", "-n100000", "--h1", "-c64", "-Haccept-encoding: gzip", f"http://{stage.node.address}/large"]
    load = stage.cluster.client.spawn("h2load", *command)
    wait("skipped responses", lambda: metric(stage.node, "compression_skipped_total", "cpu"))
    load.kill()
    wait("compression to resume", lambda: stage.request("/").headers["Content-Encoding"])


@pytest.mark.slow
@pytest.mark.needs("nginx")
def test_ten_thousand_slow_readers_cost_neither_the_memory_nor_the_vip(cluster, tmp_path):
    # The node needs two descriptors for each reader. A hard limit of 20,000 allows 9,500.
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    readers = min(10_000, (limit - 1000) // 2)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    (tmp_path / "page.html").write_bytes(PAGE * 4)
    (tmp_path / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {tmp_path}/nginx.pid; error_log stderr; events {{ worker_connections 11000; }}"
        f"http {{ access_log off; sendfile on; send_timeout 1h; server {{ listen 8080 backlog=4096; root {tmp_path}; }} }}"
    )
    cluster.servers.spawn("nginx", "nginx", "-c", tmp_path / "nginx.conf")
    cluster.config["frontends"][0]["compress"] = True
    shrink_socket_buffers(cluster.client, cluster.servers, *cluster.add_nodes())
    cluster.start(workers=1, timeouts={"client": "10m", "queue": "10m"}, limits={"minimumRate": "0B"})
    owner = cluster.owner()
    term = owner.status()["term"]
    with ExitStack() as stack:
        clients = []
        for number in range(readers):
            with cluster.client.entered():
                clients.append(stack.enter_context(socket.create_connection((VIP, 80), TIMEOUT)))
            clients[-1].sendall(
                f"GET /page.html HTTP/1.1\r\nHost: a\r\nAccept-Encoding: {ENCODINGS[number % 3]}\r\n\r\n".encode()
            )
            assert clients[-1].recv(12) == b"HTTP/1.1 200"
        for _ in range(5):
            assert all(client.recv(4096) for client in clients)
        assert metric(owner, "requests_in_flight") == readers
        assert metric(owner, "compressed_responses_total") > 30
        status = Path(f"/proc/{owner.process.popen.pid}/status").read_text()
        peak_kb = int(re.findall(r"VmHWM:\s+(\d+)", status)[0])
    print(f"{readers} readers: {peak_kb * 1024 / 1e6:.0f} MB")
    assert peak_kb * 1024 < 256e6 - (10_000 - readers) * 18e3
    assert cluster.owners() == [owner] and owner.status()["term"] == term
