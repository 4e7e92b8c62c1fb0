"""The keys that applications rely on: upload limits, collected bodies, waits for a server, and repaired responses."""

import http.client
import re
import resource
import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from zlib import crc32

import pytest

from harness import program, wait
from harness.manual import DOCS, parse
from harness.network import TIMEOUT

APP = 8080


class Application(BaseHTTPRequestHandler):
    """Reads a body by its length or in chunks, and says how it came. `X-Respond` has header lines for the response."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        length = self.headers["Content-Length"]
        body = self.rfile.read(int(length or 0))
        while self.headers["Transfer-Encoding"] and (size := int(self.rfile.readline(), 16)):
            body += self.rfile.read(size + 2)[:-2]
        if self.headers["Transfer-Encoding"]:
            self.rfile.readline()
        text = f"{length} {crc32(body)}".encode()
        self.send_response(200)
        for line in self.headers.get_all("X-Respond", []):
            self.send_header(*line.split(": ", 1))
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def do_GET(self):
        """Accepts an upgrade, and echoes one line."""
        self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        self.wfile.write(self.rfile.readline())
        self.close_connection = True

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 1_024

    def handle_error(self, *_):
        """Tests break uploads off."""


class Stage:
    """One node, with the application on its loopback."""

    def __init__(self, cluster):
        self.cluster, self.node, self.server = cluster, cluster.add_nodes(1)[0], None

    def start_application(self):
        with self.node.entered():
            self.server = Server(("127.0.0.1", APP), Application)
        threading.Thread(target=self.server.serve_forever, args=[0.01], daemon=True).start()

    def close(self):
        if self.server:
            self.server.shutdown()
            self.server.server_close()
        self.server = None

    def start(self, frontend=None, sections=None, others=(), **keys):
        self.start_application()
        self.cluster.start(
            vip=None,
            workers=1,
            frontends=[{"name": "http", "port": 80, "backend": "app"} | (frontend or {})],
            backends=[{"name": "app", "servers": [f"127.0.0.1:{APP}"]} | keys, *others],
            **(sections or {}),
        )

    def connect(self):
        with self.node.entered():
            return socket.create_connection(("127.0.0.1", 80), TIMEOUT)

    def post(self, body=b"", respond=(), path="/"):
        """Sends a list of byte strings in chunks. Returns the response, with its body in `text`."""
        with closing(http.client.HTTPConnection("shop.example")) as connection:
            connection.sock = self.connect()
            connection.putrequest("POST", path)
            is_chunked = isinstance(body, list)
            connection.putheader(*(("Transfer-Encoding", "chunked") if is_chunked else ("Content-Length", len(body))))
            for line in respond:
                connection.putheader("X-Respond", line)
            connection.endheaders(body, encode_chunked=is_chunked)
            response = connection.getresponse()
            response.text = response.read().decode()
            return response


@pytest.fixture
def stage(cluster):
    with closing(Stage(cluster)) as stage:
        yield stage


def content(count):
    return (bytes(range(251)) * (count // 251 + 1))[:count]


def chunks(body):
    return [body[at : at + 7_000] for at in range(0, len(body), 7_000)]


def test_a_backend_s_upload_limit_replaces_the_cluster_s(stage):
    stage.start(sections={"limits": {"requestBody": "1KiB"}}, limits={"requestBody": "4KiB"})
    bodies = [content(4_096), [content(3_000)], content(4_097), [content(4_097)]]
    assert [stage.post(body).status for body in bodies] == [200, 200, 413, 413]


def test_a_collected_body_gets_its_length_and_a_larger_one_streams(stage):
    stage.start({"http2": True}, bufferBody="1MiB")
    for count in (1, 1_000, 16_384, 65_537, 1 << 20, (1 << 20) + 1, 3 << 20):
        body = content(count)
        assert stage.post(body).text == f"{count} {crc32(body)}"
        expected = f"{count if count <= 1 << 20 else None} {crc32(body)}"
        assert stage.post(chunks(body)).text == expected
        file = stage.node.folder / "body"
        file.write_bytes(body)
        # From standard input, curl sends no length. Over HTTP/1.1 it waits for 100 Continue.
        for version in ("--http1.1", "--http2-prior-knowledge"):
            command = f"curl -sS {version} --expect100-timeout 600 -X POST -T - http://127.0.0.1/ <{file}"
            assert stage.node.run("sh", "-c", command).expect() == expected


def test_grpc_and_upgrades_are_never_held(stage):
    stage.node.spawn("grpc", *program("grpc_server"), "127.0.0.1:50051")
    grpc = {"name": "grpc", "servers": ["127.0.0.1:50051"], "http2": True, "bufferBody": "1MiB"}
    stage.start({"http2": True, "routes": [{"path": "/shop.Shop", "backend": "grpc"}]}, others=[grpc], bufferBody="1MiB")
    stage.node.run(*program("grpc_dialog"), "127.0.0.1:80").expect()
    with stage.connect() as client, client.makefile("rb") as stream:
        client.sendall(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert b" 101 " in stream.readline()
        client.sendall(b"ping\n")
        assert b"ping\n" in stream


def test_a_collection_keeps_its_framing_through_a_reload(stage):
    """The next request on the connection shows that the proxy and the server agree on the end of the body."""
    stage.start(bufferBody="1MiB")
    body, head = content(100_000), b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
    message = head + b"".join(b"%x;a=b\r\n%b\r\n" % (len(chunk), chunk) for chunk in [*chunks(body), b""])
    frontend, backend = stage.cluster.config["frontends"][0], stage.cluster.config["backends"][0]
    for keys, length in [({"bufferBody": "2MiB"}, len(body)), ({"bufferBody": "0B"}, None), ({"name": "renamed"}, len(body))]:
        stage.node.reload().expect()
        with stage.connect() as client, client.makefile("rb") as stream:
            client.sendall(message[:50_000])
            wait("the first half", lambda: stage.node.get(f"{stage.node.url}/metrics").count("\ntriad_requests_in_flight 1\n"))
            changed = backend | keys
            stage.node.reload(frontends=[frontend | {"backend": changed["name"]}], backends=[changed]).expect()
            client.sendall(message[50_000:] + b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nConnection: close\r\n\r\n!")
            bodies = re.findall(r"\r\n\r\n(\w+ \d+)", stream.read().decode())
            assert bodies == [f"{length} {crc32(body)}", f"1 {crc32(b'!')}"], keys


def test_slow_uploads_stay_within_the_bound_while_a_visitor_is_served(stage):
    def resident():
        return max(int(text.split()[1]) * 4_096 for text in stage.node.proc_files("statm").values())

    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    stage.start(bufferBody="1MiB", timeouts={"connect": "1m"})
    before, body = resident(), content(500_000)
    uploads = [stage.connect() for _ in range(1_000)]
    for upload in uploads:
        upload.setblocking(False)
        upload.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\n" + body)
    wait("the memory to fill", lambda: resident() - before > 50 << 20)
    assert stage.post(chunks(body)).text == f"{len(body)} {crc32(body)}"
    # Each connection has its usual buffers too.
    assert resident() - before < (256 + 64) << 20
    # The uploads for which there was no memory stream.
    wait("streaming uploads", lambda: 0 < sum(server["sessions"] for server in stage.node.servers()) < len(uploads))
    for upload in uploads:
        upload.close()


def test_requests_wait_for_the_only_server_longer_than_the_queue_timeout(stage):
    stage.start(waitForServer="10m", timeouts={"queue": "100ms"})
    stage.close()
    with ThreadPoolExecutor() as pool:
        posts = [pool.submit(stage.post, b"order")]
        wait("the outage", lambda: stage.node.reports("wait for a server", "no server can serve"))
        posts.append(pool.submit(stage.post, b"order"))
        stage.start_application()
        assert [post.result().status for post in posts] == [200, 200]


@pytest.mark.parametrize("reads", [False, True])
def test_a_get_waits_behind_a_port_that_closes_without_reading(stage, reads):
    """Docker's published port does that until the application listens. A server that has read the request may have died of it."""
    stage.start(waitForServer="10m", check=False)
    stage.close()
    with stage.node.entered():
        listener = socket.create_server(("127.0.0.1", APP))
    with listener, stage.connect() as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        attempts = 0
        while select.select([listener, client], [], [], TIMEOUT)[0] == [listener]:
            attempts += 1
            with listener.accept()[0] as connection:
                connection.recv(65536, 0 if reads or attempts > 8 else socket.MSG_PEEK)
                if attempts > 8:
                    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        assert client.recv(12) == (b"HTTP/1.1 502" if reads else b"HTTP/1.1 200")


def test_redirects_lead_to_the_site_as_the_client_named_it(stage):
    stage.start({"clientScheme": "https", "rules": [{"rewriteLocation": True, "setRequestHeaders": {"Host": "app.internal"}}]})
    for sent, expected in {
        f"http://127.0.0.1:{APP}/login?a=b": "/login?a=b",
        f"http://127.0.0.1:{APP}": "/",
        f"http://127.0.0.1:{APP}//other.example/": "/.//other.example/",
        "http://Shop.example/login": "/login",
        "http://app.internal/login": "/login",
        "https://shop.example/login": None,
        "http://shop.example:9000/": None,
        "http://127.0.0.1:9000/": None,
        "http://other.example/": None,
    }.items():
        assert stage.post(respond=[f"Location: {sent}"]).getheader("Location") == (expected or sent)


def test_a_pattern_edits_each_line_of_a_header(stage):
    cookies = {"^(session=.*)$": "{1}; Secure", "Domain=app": "Domain=shop.example"}
    stage.start({"rules": [{"replaceResponseHeaders": {"Set-Cookie": cookies, "X-End": {"$": "!"}, "X-Long": {".+": "-"}}}]})
    response = stage.post(respond=["set-cookie: session=1; Domain=app", "Set-Cookie: theme=dark", "X-End: a", "X-Long: abc"])
    assert response.headers.get_all("Set-Cookie") == ["session=1; Domain=shop.example; Secure", "theme=dark"]
    assert (response.getheader("X-End"), response.getheader("X-Long")) == ("a!", "-")


def test_the_manuals_rule_moves_only_the_cookies_of_its_application(stage):
    stage.start(parse(re.search(r"(?m)^rules: .*Set-Cookie.*", (DOCS / "routing.md").read_text())[0]))
    sent = ["a=1; Path=/", "b=1; path=/; HttpOnly", "c=1; Path=/cart"]
    moved = ["a=1; Path=/app", "b=1; Path=/app; HttpOnly", "c=1; Path=/app/cart"]
    for path, expected in {"/app": moved, "/app/login": moved, "/apple": sent, "/": sent}.items():
        response = stage.post(path=path, respond=[f"Set-Cookie: {cookie}" for cookie in sent])
        assert response.headers.get_all("Set-Cookie") == expected


def test_a_replacement_and_its_header_may_be_empty(stage):
    stage.start({"rules": [{"replaceResponseHeaders": {"Set-Cookie": {"; Domain=[^;]*": ""}, "X-Empty": {"(.*)": "<{1}>"}}}]})
    response = stage.post(respond=["Set-Cookie: a=1; Domain=app; Path=/", "X-Empty: "])
    assert (response.getheader("Set-Cookie"), response.getheader("X-Empty")) == ("a=1; Path=/", "<>")


def test_a_replacement_may_grow_a_head_but_not_add_a_line(stage):
    stage.start({"rules": [{"replaceResponseHeaders": {"X-Long": {"(.+)": "{1}{1}"}}}]})
    assert stage.post(respond=["X-Long: " + "a" * 5_000]).getheader("X-Long") == "a" * 10_000
    assert stage.post(respond=["X-Long: " + "a" * 9_000]).status == 500
    rules = [{"replaceResponseHeaders": {"X-Long": {"a": "b\r\nX-Other: c"}}}]
    result = stage.node.reload(frontends=[stage.cluster.config["frontends"][0] | {"rules": rules}])
    assert result.code != 0
