"""A file with only a port and servers repeats no write, avoids sick servers, and tells both sides the truth."""

import http.client
import select
import signal
import socket
import struct
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from harness import SERVERS, VIP, wait
from harness.failover import wait_for_gates
from harness.network import TIMEOUT

PORTS = (8081, 8082, 8083)
# Longer than the time in which an EOF counts as having come with its request.
AFTER_THE_REQUEST = 0.5


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.server.application(self)

    do_HEAD = do_POST = do_PUT = do_DELETE = do_QUERY = do_GET

    def respond(self, status=200, **headers):
        self.send_response(status)
        for name, value in {"Content-Length": 0, **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()

    def hang_up(self):
        self.close_connection = True

    def sees_eof(self, seconds=TIMEOUT):
        return bool(select.select([self.connection], [], [], seconds)[0]) and not self.connection.recv(1)

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 256

    def handle_error(self, *_):
        """Tests break connections."""


class Shop:
    """Servers that run one function for each request, and the nodes in front of them."""

    def __init__(self, cluster):
        self.cluster, self.listeners = cluster, []

    def serve(self, application, port, on_loopback=False):
        address = "127.0.0.1" if on_loopback else SERVERS
        with (self.node if on_loopback else self.cluster.servers).entered():
            server = Server((address, port), Handler)
        server.application = application
        self.listeners.append(server)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        return f"{address}:{port}"

    def start(self, application, count=1, nodes=1, frontend=None, **keys):
        self.frontend = {"name": "http", "port": 80, "backend": "shop"} | (frontend or {})
        self.backend = {"name": "shop", "servers": [self.serve(application, port) for port in PORTS[:count]]} | keys
        self.node = self.cluster.add_nodes(nodes)[0]
        self.address = VIP if nodes > 1 else self.node.address
        self.cluster.start(frontends=[self.frontend], backends=[self.backend], workers=1, **({} if nodes > 1 else {"vip": None}))

    def connect(self):
        with self.cluster.client.entered():
            return socket.create_connection((self.address, 80), TIMEOUT)

    def send(self, method="GET", path="/"):
        client = self.connect()
        client.sendall(f"{method} {path} HTTP/1.1\r\nHost: shop.example\r\n\r\n".encode())
        return client

    def ask(self, method="GET", path="/", body=None, **headers):
        with closing(http.client.HTTPConnection("shop.example")) as connection:
            connection.sock = self.connect()
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            response.read()
            return response

    def close(self):
        for server in self.listeners:
            server.shutdown()
            server.server_close()


@pytest.fixture
def shop(cluster):
    with closing(Shop(cluster)) as shop:
        yield shop


# Writes


@pytest.mark.parametrize(
    "method, keys, runs",
    [
        ("DELETE", {}, 2),
        ("PUT", {}, 2),
        ("DELETE", {"retries": {"max": 0}}, 1),
        ("POST", {}, 1),
        ("QUERY", {"reuse": "never"}, 3),
    ],
)
def test_a_write_that_crashes_its_servers_is_repeated_at_most_once(shop, method, keys, runs):
    seen = []

    def application(request):
        if request.command == "GET":
            return request.respond()
        seen.append(request.body)
        request.hang_up()

    shop.start(application, count=3, **keys)
    assert [shop.ask().status for _ in PORTS] == [200] * 3
    assert shop.ask(method, body=b"item").status == 502
    assert seen == [b"item"] * runs


def test_a_write_that_is_read_before_a_reset_is_not_repeated_while_its_backend_waits(shop):
    seen = []

    def application(request):
        seen.append(request.command)
        request.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        request.connection.close()
        request.hang_up()

    shop.start(application, waitForServer="10m")
    assert shop.ask("DELETE").status == 502
    assert seen == ["DELETE"] * 2


@pytest.mark.parametrize("method, moves", [("PUT", False), ("DELETE", False), ("QUERY", True)])
def test_only_a_request_that_changes_nothing_leaves_a_server_that_fails_its_check(shop, method, moves):
    ports, thawed = [], threading.Event()

    def application(request):
        port = request.server.server_port
        if request.path != "/health":
            ports.append(port)
        if ports and ports[0] == port:
            thawed.wait(TIMEOUT)
        request.respond()

    shop.start(application, count=3, check={"path": "/health", "timeout": "1s"})
    with shop.send(method) as client:
        wait("the server to be down", lambda: "down" in [server["health"] for server in shop.node.servers()])
        if moves:
            wait("the second attempt", lambda: len(ports) == 2)
        else:
            assert not select.select([client], [], [], 1)[0]
        thawed.set()
        assert client.recv(12) == b"HTTP/1.1 200"
    assert len(ports) == 1 + moves


def test_only_a_request_that_can_be_repeated_takes_a_connection_that_has_been_idle_for_a_second(shop):
    shop.start(lambda request: request.respond(Peer=request.client_address[1]))
    peers = [shop.ask().getheader("Peer")]
    for method in "GET", "PUT", "POST":
        time.sleep(1.1)
        peers.append(shop.ask(method).getheader("Peer"))
    assert peers[0] == peers[1] == peers[2] != peers[3]


@pytest.mark.needs("nft")
def test_a_stopping_leader_ends_streams_first_and_lets_requests_finish(shop):
    arrived, finish = threading.Event(), threading.Event()

    def application(request):
        if request.path == "/events":
            request.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        else:
            arrived.set()
        finish.wait(TIMEOUT)
        request.respond()

    shop.start(application, nodes=3)
    wait_for_gates(shop.cluster)
    leader = shop.cluster.owner()
    with shop.send("POST", "/export") as export, shop.send("GET", "/events") as events:
        assert events.recv(4096).startswith(b"HTTP/1.1 200") and arrived.wait(TIMEOUT)
        leader.process.popen.send_signal(signal.SIGTERM)
        with pytest.raises(ConnectionResetError):
            events.recv(1)
        assert not select.select([export], [], [], 1)[0]
        finish.set()
        assert export.recv(12) == b"HTTP/1.1 200"
    wait("the node to exit", lambda: not leader.process.running)


# Sick and new servers


def test_a_new_url_stays_with_a_silent_server_and_a_known_one_moves(shop):
    seen, is_stuck, thawed = [], threading.Event(), threading.Event()

    def application(request):
        seen.append(request.path)
        if is_stuck.is_set() and request.server.server_port == PORTS[0]:
            thawed.wait(TIMEOUT)
        request.respond()

    shop.start(application, count=2)
    assert {shop.ask(path="/login?known").status for _ in range(20)} == {200}
    is_stuck.set()
    links, clients = [f"/login?{number}" for number in range(12)], []
    for path in links + ["/login?known"] * 4:
        clients.append(shop.send(path=path))
        # Only a request that came after the silence began can move.
        time.sleep(0.005)
    assert [client.recv(12) for client in clients[-4:]] == [b"HTTP/1.1 200"] * 4
    thawed.set()
    assert {client.recv(12) for client in clients[:-4]} == {b"HTTP/1.1 200"}
    assert [seen.count(path) for path in links] == [1] * len(links)


@pytest.mark.parametrize("status", [404, 503])
def test_servers_whose_check_says_no_get_no_requests(shop, status):
    migrating, orders = threading.Event(), []

    def application(request):
        if request.path != "/health":
            orders.append(request.command)
        request.respond(status if migrating.is_set() and request.path == "/health" else 200)

    shop.start(application, count=2, check={"path": "/health", "timeout": "5s"})
    migrating.set()
    wait("the remedies", lambda: shop.node.reports("liveness path", "`panicThreshold`"))
    assert shop.ask("POST").status == 503
    assert orders == []


def test_requests_wait_for_the_first_check_of_a_backend_that_a_reload_adds(shop):
    may_pass = threading.Event()

    def blog(request):
        may_pass.wait(TIMEOUT)
        request.respond()

    shop.start(Handler.respond)
    added = {
        "name": "blog",
        "servers": [shop.serve(blog, PORTS[1])],
        "check": {"path": "/health", "interval": "1m", "timeout": "1m"},
    }
    frontend = shop.frontend | {"rules": [{"path": "/blog", "backend": "blog"}]}
    shop.node.reload(frontends=[frontend], backends=[shop.backend, added | {"timeouts": {"queue": "5m"}}]).expect()
    with shop.send(path="/blog") as client:
        assert not select.select([client], [], [], 1)[0]
        may_pass.set()
        assert client.recv(12) == b"HTTP/1.1 200"


# Clients that leave


def test_the_request_of_a_client_that_has_left_is_not_repeated(shop):
    seen, has_left = [], threading.Event()

    def application(request):
        seen.append(request.path)
        has_left.wait(TIMEOUT)
        request.hang_up()

    shop.start(application, count=3)
    with shop.send(path="/vote") as client:
        time.sleep(AFTER_THE_REQUEST)
        client.shutdown(socket.SHUT_WR)
        wait("the EOF", lambda: shop.node.status()["backends"][0]["outcomes"]["abandoned"])
        has_left.set()
        assert client.recv(12) == b"HTTP/1.1 502"
    assert seen == ["/vote"]


def test_a_quiet_stream_whose_client_has_left_is_no_error_of_its_server(shop):
    def application(request):
        request.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        request.sees_eof()
        request.hang_up()

    shop.start(application, timeouts={"server": "2s"})
    with shop.send(path="/events") as client:
        assert client.recv(4096).startswith(b"HTTP/1.1 200")
        client.shutdown(socket.SHUT_WR)
        with pytest.raises(ConnectionResetError):
            client.recv(1)
    wait("the request to be counted", lambda: [(one["requests"], one["sessions"]) for one in shop.node.servers()] == [(1, 0)])
    assert shop.node.servers()[0]["errors"] == 0


def test_a_half_closed_client_gets_the_whole_of_a_response_that_ends_with_its_connection(shop):
    def application(request):
        request.wfile.write(b"HTTP/1.1 200 OK\r\n\r\npart")
        # Like nginx, which ends the response at an EOF.
        request.wfile.write(b"" if request.sees_eof(2) else b"rest")
        request.hang_up()

    shop.start(application)
    with shop.send() as client:
        assert client.recv(4096).endswith(b"part")
        time.sleep(AFTER_THE_REQUEST)
        client.shutdown(socket.SHUT_WR)
        assert client.makefile("rb").read() == b"rest"


@pytest.mark.parametrize("head", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n"])
def test_a_request_whose_client_has_left_keeps_its_place_until_the_server_responds(shop, head):
    finish = threading.Event()

    def application(request):
        if request.path == "/report":
            request.wfile.write(head)
            # Like nginx in front of PHP, which works on.
            if request.sees_eof(3):
                return request.connection.shutdown(socket.SHUT_RDWR)
            finish.wait(TIMEOUT)
        request.respond()

    shop.start(application, maxConnections=1, timeouts={"queue": "5m"})
    with shop.send(path="/report") as first:
        wait("the report", lambda: shop.node.servers()[0]["sessions"] == 1)
        time.sleep(AFTER_THE_REQUEST)
        first.shutdown(socket.SHUT_WR)
        with shop.send() as second:
            assert not select.select([second], [], [], 1)[0]
            finish.set()
            assert first.recv(12) == second.recv(12) == b"HTTP/1.1 200"


@pytest.mark.parametrize("method, pause", [("GET", 0), ("GET", AFTER_THE_REQUEST), ("POST", AFTER_THE_REQUEST)])
def test_the_eof_of_a_client_is_not_passed_on(shop, method, pause):
    shop.start(lambda request: request.respond(409 if request.sees_eof(2) else 200))
    with shop.connect() as client:
        # The request and the EOF of a corked socket travel in one segment.
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, not pause)
        client.sendall(f"{method} / HTTP/1.1\r\nHost: shop.example\r\n\r\n".encode())
        time.sleep(pause)
        client.shutdown(socket.SHUT_WR)
        assert client.recv(12) == b"HTTP/1.1 200"


# Redirects

OWN = f"http://{SERVERS}:{PORTS[0]}"


def redirecting(request):
    request.respond(
        int(request.headers["Status"] or 302), Location=request.headers["To"], Refresh=f"0; url={request.headers['To']}"
    )


@pytest.mark.parametrize("frontend", [{}, {"rules": [{"setRequestHeaders": {"Host": "app.example"}}]}])
def test_redirects_are_repaired_unless_that_would_loop(shop, frontend):
    shop.start(redirecting, frontend={"clientScheme": "https"} | frontend)
    long = "/a?" + "b" * 1_000
    for method, path, status, sent, expected in [
        ("GET", "/", 302, f"{OWN}/login?a=b", "/login?a=b"),
        ("GET", "/", 302, "http://shop.example/login", "/login"),
        ("GET", "/", 302, f"http://shop.example:{PORTS[0]}/login", "/login"),
        ("GET", "/", 302, f"http://0.0.0.0:{PORTS[0]}/login", "/login"),
        ("GET", "/", 302, f"http://[::]:{PORTS[0]}/login", "/login"),
        ("GET", "/", 302, "http://0.0.0.0:9000/login", None),
        ("GET", "/", 302, f"http://localhost:{PORTS[0]}/login", None),
        ("POST", "/form", 303, f"{OWN}/form", "/form"),
        ("POST", "/form", 302, f"{OWN}/form", "/form"),
        ("GET", "/page?a", 302, "http://shop.example/page?a#top", None),
        ("GET", long, 302, f"http://shop.example{long}", None),
        ("GET", "/", 302, "http://shop.example", None),
        ("GET", "/", 302, "http://app.example/login", None),
        ("GET", "/", 302, f"http://{SERVERS}:9000/login", None),
    ]:
        response = shop.ask(method, path, b"x" * 100_000 if method == "POST" else None, To=sent, Status=status)
        assert (response.getheader("Location"), response.getheader("Refresh")) == (expected or sent, f"0; url={expected or sent}")


def test_a_redirect_to_https_on_the_servers_port_stays(shop):
    shop.start(redirecting)
    url = f"https://shop.example:{PORTS[0]}/login"
    assert shop.ask(To=url).getheader("Location") == url


def test_localhost_names_a_server_on_loopback(shop):
    shop.start(redirecting)
    local = shop.serve(redirecting, PORTS[1], on_loopback=True)
    shop.node.reload(backends=[shop.backend | {"servers": [local]}]).expect()
    wait("the repair", lambda: shop.ask(To=f"http://localhost:{PORTS[1]}/login").getheader("Location") == "/login")


@pytest.mark.parametrize("rules, is_repaired", [([], False), ([{"rewriteLocation": True}], True)])
def test_a_redirect_to_another_frontend_stays_unless_a_rule_repairs_it(shop, rules, is_repaired):
    shop.start(redirecting, frontend={"rules": rules})
    url = f"http://shop.example:{PORTS[0]}/login"
    assert shop.ask(To=url).getheader("Location") == "/login"
    shop.node.reload(frontends=[shop.frontend, {"name": "login", "port": PORTS[0], "backend": "shop"}]).expect()
    assert shop.ask(To=url).getheader("Location") == ("/login" if is_repaired else url)
    assert shop.ask(To=f"{OWN}/login").getheader("Location") == "/login"


@pytest.mark.parametrize("public, other", [({"address": "10.80.0.11"}, "10.80.0.99"), ({}, "127.0.0.1")])
def test_a_frontend_at_another_address_does_not_stop_the_repair(shop, public, other):
    shop.start(redirecting, frontend=public)
    internal = {"name": "internal", "address": other, "port": PORTS[0], "backend": "shop"}
    shop.node.reload(frontends=[shop.frontend, internal]).expect()
    assert shop.ask(To=f"http://shop.example:{PORTS[0]}/login").getheader("Location") == "/login"


def test_the_redirects_of_a_login_service_stay_but_keep_https(shop):
    shop.start(redirecting, frontend={"clientScheme": "https"})
    login = {"name": "login", "servers": [shop.serve(lambda request: request.respond(302, Location=url), PORTS[1])]}
    url = f"http://{login['servers'][0]}/sign-in"
    rules = [{"path": "/wiki", "forwardAuth": {"backend": "login", "path": "/check"}}, {"path": "/sso", "backend": "login"}]
    shop.node.reload(frontends=[shop.frontend | {"rules": rules}], backends=[shop.backend, login]).expect()
    for method, path, body in ("GET", "/sso/sign-out", None), ("GET", "/wiki", None), ("POST", "/wiki", b"text"):
        assert shop.ask(method, path, body).getheader("Location") == url
    assert shop.ask(To=f"{OWN}/login").getheader("Location") == "/login"
    url = "http://shop.example/sso/form"
    assert shop.ask(path="/sso/start").getheader("Location") == "/sso/form"


def test_the_location_of_a_new_item_or_of_a_repeated_write_stays(shop):
    shop.start(redirecting, frontend={"clientScheme": "https"})
    url = "http://shop.example/item"
    for method, path, status in ("POST", "/", 201), ("POST", "/item", 307), ("PUT", "/item", 302):
        assert shop.ask(method, path, To=url, Status=status).getheader("Location") == url


def test_a_backend_can_keep_its_redirects(shop):
    shop.start(redirecting, repairRedirects=False)
    assert shop.ask(To=f"{OWN}/login").getheader("Location") == f"{OWN}/login"


def test_a_replacement_sees_the_redirect_as_the_server_sent_it(shop):
    shop.start(redirecting, rules=[{"replaceResponseHeaders": {"Location": {"^http://[0-9.:]+/": "/app/"}}}])
    assert shop.ask(To=f"{OWN}/login").getheader("Location") == "/app/login"


def test_a_restored_prefix_does_not_lead_into_a_loop(shop):
    rules = [{"path": "/app", "stripPath": "/app", "rewriteLocation": True}]
    shop.start(redirecting, frontend={"clientScheme": "https", "rules": rules})
    assert shop.ask(path="/app/x", To="http://shop.example/y").getheader("Location") == "/app/y"
    assert shop.ask(path="/app/x", To="http://shop.example/x").getheader("Location") == "http://shop.example/app/x"
