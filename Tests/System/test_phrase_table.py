"""Each row of the phrase table in caddy-nginx.md gives the same result in nginx and in Triad, or a documented one.

The directives and keys come from the manual. A case supplies the rest of both files, and runs against each proxy in turn.
"""

import gzip
import http.client
import itertools
import json
import re
import shutil
import socket
import ssl
import threading
import time
from base64 import b64encode
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urljoin, urlsplit

import pytest

from harness import program, wait
from harness.manual import DOCS, parse
from harness.network import TIMEOUT, run
from harness.site import TLS

pytestmark = pytest.mark.xdist_group("phrases")
PAGE = (DOCS / "caddy-nginx.md").read_text()
STREAM_MODULE = Path("/usr/lib/nginx/modules/ngx_stream_module.so")
# The servers. The second port of A fails, and the third is closed unless a case opens it.
A, B, FAILING, CLOSED = "10.0.0.21:3000", "10.0.0.22:3000", "10.0.0.21:3001", "10.0.0.21:3002"
PASS = f"proxy_pass http://{A};"
PORTS = itertools.count(9000)
CASES = {}


def read_rows():
    """By task: the table's heading, and the code in the columns of nginx and Triad."""
    rows = {}
    for table in PAGE.partition("## Phrase table")[2].partition("\n## ")[0].split("### ")[1:]:
        for line in re.findall(r"(?m)^\|.*", table)[2:]:
            task, _, *cells = (cell.strip() for cell in line.split("|")[1:-1])
            nginx, triad = ("".join(re.findall("`(.*?)`", cell)) for cell in cells)
            rows[re.sub(r"\[(.*)]\(.*\)", r"\1", task)] = SimpleNamespace(place=table.split("\n")[0], nginx=nginx, triad=triad)
    return rows


ROWS = read_rows()


def case(task, site=f"ROW location / {{ {PASS} }}", main="", listen="", keys=None, pool=(A,), fill=""):
    """Registers a function that asserts the row's effect. Its result must be equal for both proxies, except for DIFFERENCES.

    `site` and `main` are nginx's server and http blocks, with ROW for the manual's directive and `fill` for its ellipsis. Without
    `site`, open-source nginx has no such directive. `keys` are further keys of Triad's frontend.
    """

    def register(function):
        CASES[task] = SimpleNamespace(run=function, site=site, main=main, listen=listen, keys=keys or {}, pool=pool, fill=fill)
        return function

    return register


def upstream(task, servers=(A, B), **more):
    lines = "".join(f"server {server}; " for server in servers)
    return case(task, "location / { proxy_pass http://pool; }", f"upstream pool {{ ROW {lines} }}", pool=servers, **more)


class Server(BaseHTTPRequestHandler):
    """Describes the request that it got. `X-Respond` is a header line for the response."""

    def do_GET(self):
        self.server.paths.append(self.path)
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if self.path == "/held":
            self.server.gate.wait(TIMEOUT)
        is_denied = self.path == "/verify" and self.headers["Cookie"] != "staff"
        # `self.path` has lost its repeated leading slashes.
        seen = {"server": self.server.name, "target": self.requestline.split()[1], "bytes": len(body)}
        text = json.dumps(seen | {"headers": {name.lower(): value for name, value in self.headers.items()}}).ljust(2_000)
        self.send_response(503 if self.server.name == FAILING else 401 if is_denied else 302 if self.path == "/moved" else 200)
        for line in ["Content-Type: text/html", f"Content-Length: {len(text)}", *self.headers.get_all("X-Respond", [])]:
            self.send_header(*line.split(": ", 1))
        self.end_headers()
        with suppress(OSError):
            self.wfile.write(text.encode())

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


class Listener(ThreadingHTTPServer):
    request_queue_size = 128

    def server_bind(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)


class Stage:
    """One host with a Triad node, the servers, and all addresses of 10.0.0.0/16."""

    def __init__(self, cluster):
        self.cluster, self.node = cluster, cluster.add_nodes(1)[0]
        self.paths, self.gate = [], threading.Event()
        self.node.ip("route add local 10.0.0.0/16 dev lo")
        for file in cluster.certify("site", "DNS:a.example.com,IP:10.0.0.21").values():
            shutil.copy(file, self.node.folder)
        self.node.write("busy.html", "Come back later")
        self.site = self.node.folder / "site"
        self.site.mkdir()
        for name, text in {"index.html": "home", "app.js": "script"}.items():
            (self.site / name).write_text(text)
        self.node.write("staff.htpasswd", "anna:" + run("openssl", "passwd", "-apr1", "secret").expect())

    @contextmanager
    def serving(self, name, is_secure=False):
        host, port = name.split(":")
        with self.node.entered():
            server = Listener((host, int(port)), Server)
        server.name, server.paths, server.gate = name, self.paths, self.gate
        if is_secure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.node.folder / "site.crt", self.node.folder / "site.key")
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        with server:
            yield
            server.shutdown()


@pytest.fixture(scope="module")
def stage(shared_cluster):
    stage = Stage(shared_cluster)
    with ExitStack() as stack:
        for name in (A, B, FAILING):
            stack.enter_context(stage.serving(name))
        stack.enter_context(stage.serving("10.0.0.21:8443", is_secure=True))
        stage.node.spawn("grpc", *program("grpc_server"), "10.0.0.21:50051")
        backends = [{"name": "app", "servers": [A]}]
        # The HTTPS server's certificate stands in for one from a public CA.
        shared_cluster.config |= {"vip": None, "workers": 1, "frontends": [{"name": "f", "port": 80, "backend": "app"}]}
        shared_cluster.config |= {"backends": backends, "timeouts": {"connect": "20s"}}
        stage.node.configure()
        stage.node.start(SSL_CERT_FILE=str(stage.node.folder / "site.crt"))
        shared_cluster.wait_until_healthy()
        yield stage


class Proxy:
    def __init__(self, stage, task):
        self.stage, self.node, self.port = stage, stage.node, next(PORTS)
        self.row, self.case = ROWS[task], CASES[task]
        self.log = self.node.folder / f"{self.port}.log"

    def connect(self, source="127.0.0.1"):
        with self.node.entered():
            return socket.create_connection(("127.0.0.1", self.port), TIMEOUT, (source, 0))

    def get(self, target="/", headers=None, source="127.0.0.1", body=None, is_secure=False):
        """The response, with its body in `text`, and in `seen` what a server has received."""
        with closing(http.client.HTTPConnection("a.example.com")) as connection:
            connection.sock = TLS.wrap_socket(self.connect(source)) if is_secure else self.connect(source)
            certificate = connection.sock.getpeercert(True) if is_secure else None
            # A proxy may respond to a large body before it has all of it.
            with suppress(BrokenPipeError, ConnectionResetError):
                connection.request("GET" if body is None else "POST", target, body, headers or {})
            response = http.client.HTTPResponse(connection.sock)
            response.begin()
            response.text, response.certificate = response.read(), certificate
        response.seen = json.loads(response.text) if response.text.startswith(b'{"server"') else {}
        return response

    def parallel(self, function, inputs):
        with ThreadPoolExecutor(16) as pool:
            return list(pool.map(function, inputs))

    def servers(self, count=32, **options):
        return Counter(self.parallel(lambda _: self.get(**options).seen.get("server"), range(count)))

    def outcomes(self, path, **options):
        """By awkward spelling of the path: the status, or the server and the target that it got."""
        last = f"{path[:-1]}%{ord(path[-1]):02x}"
        ends = ["", "/", "/x", "s", "/x?q=%2F&r=a+b", "/a%20b", "/%C3%A4", "/a%2Fb", "//x", "/../x", ";v=1"]
        targets = [*(path + end for end in ends), f"/{path}/x", f"/x/..{path}/x", f"{last}/x", f"{path.upper()}/x"]

        def outcome(target):
            response = self.get(target, **options)
            if response.status != 200 or not response.seen:
                return response.status
            return f"{'A' if response.seen['server'] == A else 'B'} {response.seen['target']}"

        return dict(zip(targets, self.parallel(outcome, targets), strict=True))

    @contextmanager
    def holding(self):
        """A server works on one request during the block. Yields the future of its response."""
        self.stage.paths.clear()
        self.stage.gate.clear()
        with ThreadPoolExecutor() as pool:
            held = pool.submit(self.get, "/held")
            wait("the held request", lambda: "/held" in self.stage.paths)
            try:
                yield held
            finally:
                self.stage.gate.set()


class Nginx(Proxy):
    def write(self, extra=""):
        case, folder = self.case, self.node.folder
        directive = self.row.nginx.replace("…", case.fill.replace("PORT", str(self.port)))
        temporary = "".join(f"{kind}_temp_path {folder}/nginx; " for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        site = f"server {{ listen {self.port} {case.listen}; root {folder}; {extra} {case.site} }}"
        block = "ROW" if directive.startswith("stream") else f"http {{ access_log off; {temporary} {case.main} {site} }}"
        block = block.replace("ROW", directive).replace("PORT", str(self.port)).replace("LOG", str(self.log))
        block = block.replace("/srv/site", str(self.stage.site))
        start = f"load_module {STREAM_MODULE}; user root; daemon off; pid {folder}/nginx.pid; error_log stderr; events {{}}"
        self.node.write("nginx.conf", f"{start} {block}")

    def command(self):
        return self.node.run(*self.row.nginx.split(), "-c", self.node.folder / "nginx.conf")

    @contextmanager
    def running(self):
        self.write()
        process = self.node.spawn("nginx", "nginx", "-c", self.node.folder / "nginx.conf")
        try:
            wait("nginx", lambda: not process.running or self.node.run("ss", "-Hltn", f"sport = {self.port}").out)
            assert process.running, process.output
            yield self
        finally:
            process.kill()


class Triad(Proxy):
    def sections(self, **extra):
        frontend = {"name": "f", "port": self.port, "backend": "app"} | self.case.keys
        backend = {"name": "app", "servers": list(self.case.pool)} | extra
        others = [{"name": name, "servers": [B]} for name in ("a", "api", "sso") if f'"{name}"' in self.row.triad]
        sections = {"frontends": [frontend], "backends": [backend, *others]}
        if self.row.place == "Commands":
            # A request is held for as long as `triad apply` takes.
            backend["timeouts"] = {"server": "5m"}
        else:
            keys = parse(self.row.triad.replace("/var/log/triad/access.log", str(self.log)))
            {"On a frontend": frontend, "At the top level": sections}.get(self.row.place, backend).update(keys)
        if "files" in backend:
            del backend["servers"]
        if "redirect" in frontend:
            del frontend["backend"]
            sections["frontends"].append({"name": "https", "port": 443, "tls": True, "backend": "app"})
            sections["certificates"] = [{"file": "site.crt", "keyFile": "site.key"}]
        return sections

    def write(self, **extra):
        self.node.write("new.json5", self.stage.cluster.text(**self.sections(**extra)))

    def command(self, *options):
        return self.node.triad(*self.row.triad.replace("new.json5", f"{self.node.folder}/new.json5").split()[1:], *options)

    @contextmanager
    def running(self):
        self.node.reload(**self.sections()).expect()
        wait("the first checks", lambda: all(server["health"] in ("up", "down") for server in self.node.servers()))
        yield self


# On a frontend.


@case("serve a host name", f"location / {{ {PASS} }} }} server {{ listen PORT; ROW location / {{ proxy_pass http://{B}; }}")
def host_name(proxy):
    hosts = {"a.example.com": B, "A.Example.COM:80": B, "a.example.com.": B, "b.example.com": A, "x.a.example.com": A}
    assert proxy.parallel(lambda host: proxy.get(headers={"Host": host}).seen["server"], hosts) == list(hosts.values())


@case("route a path", fill=f"proxy_pass http://{B};")
def route(proxy):
    assert proxy.get("/api/x").seen["server"] == B
    return proxy.outcomes("/api")


@case("redirect HTTP to HTTPS", "ROW")
def to_https(proxy):
    for target in ("/", "/a%2Fb//c?q=%20&r"):
        response = proxy.get(target)
        assert (response.status, response.getheader("Location")) == (308, f"https://a.example.com{target}")


@case("compress")
def compress(proxy):
    assert json.loads(gzip.decompress(proxy.get(headers={"Accept-Encoding": "gzip"}).text))["server"] == A
    assert proxy.get().seen


@case(
    "trust a proxy in front",
    f"ROW location / {{ proxy_set_header X-Real-IP $remote_addr; {PASS} }}",
    keys={"rules": [{"setRequestHeaders": {"X-Real-IP": "{client}"}}]},
)
def trust(proxy):
    for source, client in {"10.0.1.5": "192.0.2.7", "10.0.2.5": "10.0.2.5"}.items():
        response = proxy.get(headers={"X-Forwarded-For": "192.0.2.6, 192.0.2.7"}, source=source)
        assert response.seen["headers"]["x-real-ip"] == client


@case("show an error page", "ROW location = /busy.html { } location / { return 503; }", pool=[CLOSED])
def error_page(proxy):
    response = proxy.get()
    assert (response.status, response.text) == (503, b"Come back later")


@case("forward TCP", fill=f"server {{ listen PORT; proxy_pass {A}; }}")
def tcp(proxy):
    assert set(proxy.get(body=bytes(100_000)).seen["headers"]) == {"host", "accept-encoding", "content-length"}
    return proxy.outcomes("/api")


# On a backend.


@case("name a server", "location / { ROW }", pool=[B])
def name_a_server(proxy):
    assert proxy.servers() == {A: 32}
    return proxy.outcomes("/api")


def publish(proxy):
    if isinstance(proxy, Triad):
        proxy.node.triad("publish", "app", proxy.stage.site).expect("is live")


@case("serve static files", "location / { ROW }")
def static_files(proxy):
    publish(proxy)
    assert [proxy.get(path).text for path in ("/", "/app.js")] == [b"home", b"script"]
    assert proxy.get("/orders/7", {"Accept": "text/html"}).status == 404


@case("serve a single-page application", "location / { root /srv/site; ROW }")
def single_page(proxy):
    publish(proxy)
    assert [proxy.get(path, {"Accept": "text/html"}).text for path in ("/orders/7", "/app.js")] == [b"home", b"script"]


@case("use HTTPS to a server", "location / { ROW }", fill="10.0.0.21:8443")
def https_server(proxy):
    assert proxy.servers() == {"10.0.0.21:8443": 32}


@case("pass gRPC", "location / { ROW grpc://10.0.0.21:50051; }", listen="http2", keys={"http2": True}, pool=["10.0.0.21:50051"])
def pass_grpc(proxy):
    proxy.node.run(*program("grpc_dialog"), f"127.0.0.1:{proxy.port}").expect()


@upstream("choose the least busy server")
def least_busy(proxy):
    with proxy.holding() as held:
        chosen = {proxy.get().seen["server"] for _ in range(4)}
    assert chosen == {A, B} - {held.result().seen["server"]}


@upstream("choose by client address")
def by_address(proxy):
    with proxy.holding():
        chosen = [proxy.servers(16, source=f"10.0.{network}.9") for network in range(16)]
    assert all(len(servers) == 1 for servers in chosen)
    assert set().union(*chosen) == {A, B}


@case("keep sessions on a server", None, pool=[A, B])
def sticky(proxy):
    first = proxy.get()
    cookie = first.getheader("Set-Cookie").partition(";")[0]
    assert cookie.startswith("srv=")
    assert proxy.servers(headers={"Cookie": cookie}) == {first.seen["server"]: 32}


@case("check health", None, pool=[A, FAILING])
def health(proxy):
    assert proxy.servers() == {A: 32}


@case(
    "avoid failing servers",
    "location / { proxy_next_upstream error http_503; proxy_pass http://pool; }",
    f"upstream pool {{ server {A} ROW; server {FAILING} ROW; }}",
    pool=[A, FAILING],
)
def avoid(proxy):
    assert proxy.servers() == {A: 32}


@case("limit one site's uploads")
@case("limit uploads")
def limit(proxy):
    assert proxy.get(body=bytes(10 << 20)).seen["bytes"] == 10 << 20
    assert proxy.get(body=bytes((10 << 20) + 1)).status == 413


@case("collect uploads")
def collect(proxy):
    sizes = [1, 20_000, 1 << 20] * 4
    assert proxy.parallel(lambda size: proxy.get(body=[bytes(size - 1), b"!"]).seen["bytes"], sizes) == sizes


@case("wait for a restart", None, pool=[CLOSED])
def restart(proxy):
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(proxy.get, body=b"order")
        wait("a queued request", lambda: 'queue_length{backend="app"} 1' in proxy.node.get(f"{proxy.node.url}/metrics"))
        with proxy.stage.serving(CLOSED):
            assert waiting.result().seen["bytes"] == 5


@case("wait for slow pages")
def slow_page(proxy):
    with proxy.holding() as held:
        # Longer than the proxy's default.
        time.sleep(61 if isinstance(proxy, Nginx) else 31)
    assert held.result().status == 200


# Rules.


@case("redirect", f"location = /old {{ ROW }} location / {{ {PASS} }}")
def redirect(proxy):
    location = urlsplit(urljoin("http://a.example.com/", proxy.get("/old?a=b").getheader("Location")))
    assert (location.hostname, location.path) == ("a.example.com", "/new")
    return proxy.outcomes("/old") | {"query": location.query}


@case("remove a prefix", f"location /api/ {{ ROW }} location / {{ {PASS} }}", f"upstream api {{ server {A}; }}")
def strip(proxy):
    assert proxy.get("/api/x").seen["target"] == "/x"
    return proxy.outcomes("/api")


@case("rewrite a path", f"location / {{ ROW {PASS} }}")
def rewrite(proxy):
    assert proxy.get("/u/anna?a=b").seen["target"] == "/users/anna?a=b"
    return proxy.outcomes("/u")


@case("set a request header")
def request_header(proxy):
    assert proxy.get(headers={"X-Real-IP": "192.0.2.7"}, source="10.0.2.5").seen["headers"]["x-real-ip"] == "10.0.2.5"


@case("change `Host`")
def change_host(proxy):
    assert proxy.get().seen["headers"]["host"] == "app.internal"


@case("set a response header")
def response_header(proxy):
    assert proxy.get().getheader("X-Frame-Options") == "DENY"
    return {"the server's own": proxy.get(headers={"X-Respond": "X-Frame-Options: SAMEORIGIN"}).getheader("X-Frame-Options")}


@case("repair redirects", f"location / {{ {PASS} }}")
def repair(proxy):
    site = f"http://a.example.com:{proxy.port}"
    for sent, expected in {
        f"http://{A}/in?a=%2F": f"{site}/in?a=%2F",
        "/in": f"{site}/in",
        f"http://{B}/": f"http://{B}/",
    }.items():
        response = proxy.get("/moved", {"Host": site.removeprefix("http://"), "X-Respond": f"Location: {sent}"})
        assert urljoin(site, response.getheader("Location")) == expected


@case("edit cookies")
def cookies(proxy):
    sent = ["a=1; Path=/", "a=1; Path=/cart; Secure", "a=1", "a=1; path=/", "a=1;Path=/", "returnPath=/x; Path=/"]
    edited = {cookie: proxy.get(headers={"X-Respond": f"Set-Cookie: {cookie}"}).getheader("Set-Cookie") for cookie in sent}
    assert edited["a=1; Path=/"] == "a=1; Path=/app/"
    return {cookie: result.lower().replace("; ", ";") for cookie, result in edited.items()}


@case("respond directly", f"location = /ping {{ ROW }} location / {{ {PASS} }}")
def respond(proxy):
    assert proxy.get("/ping?a").text == b"ok"
    return proxy.outcomes("/ping")


@case("allow one network")
def network(proxy):
    assert (proxy.get(source="10.0.2.5").status, proxy.get(headers={"X-Forwarded-For": "10.0.2.5"}).status) == (200, 403)
    return proxy.outcomes("/admin")


@case("ask for a password", f"location /staff {{ auth_basic x; ROW staff.htpasswd; {PASS} }} location / {{ {PASS} }}")
def password(proxy):
    for login, status in {b"anna:secret": 200, b"anna:wrong": 401}.items():
        assert proxy.get("/staff/x", {"Authorization": f"Basic {b64encode(login).decode()}"}).status == status
    return proxy.outcomes("/staff")


@case("use a login service", f"location /staff {{ ROW /verify; {PASS} }} location / {{ {PASS} }}")
def login(proxy):
    assert (proxy.get("/staff/x", {"Cookie": "staff"}).status, proxy.get("/staff/x").status) == (200, 401)
    return proxy.outcomes("/staff")


@case(
    "limit the request rate",
    f"location /login {{ ROW zone=logins burst=4 nodelay; {PASS} }} location / {{ {PASS} }}",
    "limit_req_zone $binary_remote_addr zone=logins:1m rate=5r/m;",
)
def rate(proxy):
    statuses = Counter(proxy.parallel(lambda _: proxy.get("/login").status, range(16)))
    assert (statuses.pop(200), proxy.get().status, proxy.get("/login", source="10.0.2.5").status) == (5, 200, 200)
    return {"status": list(statuses)}


# At the top level, and commands.


@case("use your own certificate", f"ROW ssl_certificate_key site.key; location / {{ {PASS} }}", listen="ssl", keys={"tls": True})
def certificate(proxy):
    assert proxy.get(is_secure=True).certificate == ssl.PEM_cert_to_DER_cert((proxy.node.folder / "site.crt").read_text())


@case("log requests", f"ROW LOG; location / {{ {PASS} }}")
def log(proxy):
    proxy.servers(target="/logged")
    wait("a line for each request", lambda: proxy.log.exists() and proxy.log.read_text().count("/logged") == 32)


@case("check a file", f"location / {{ {PASS} }}")
def check(proxy):
    proxy.write()
    proxy.command().expect()
    proxy.write(extra="misspelled;") if isinstance(proxy, Nginx) else proxy.write(misspelled=True)
    result = proxy.command()
    assert result.code != 0 and "misspelled" in result.text


@case("load a changed file", f"location / {{ {PASS} }}")
def load(proxy):
    with proxy.holding() as held:
        if isinstance(proxy, Nginx):
            proxy.write("add_header X-New yes;")
        else:
            proxy.write(rules=[{"setResponseHeaders": {"X-New": "yes"}}])
        proxy.command().expect()
        wait("the new header", lambda: proxy.get().getheader("X-New"))
    assert held.result().status == 200


# nginx has no directive for these, and test_certificates.py and test_proxy_command.py run them.
ELSEWHERE = {"get certificates", "run without a file"}


GUARDS = ["ask for a password", "use a login service"]
# By row of the manual's "Differences in defaults", and by task: the results of nginx and Triad.
DIFFERENCES = {
    "the path `/api` matches": {
        "route a path": {"/api": (301, "B /api")},
        "remove a prefix": {"/api": (301, "A /")},
        **{task: {"/staffs": (401, "A /staffs")} for task in GUARDS},
    },
    "an ambiguous path, such as `/x/../api`, is": {
        "route a path": {"/api/../x": ("A /api/../x", 400), "/x/../api/x": ("B /x/../api/x", 400)}
        | {"/api;v=1": ("A /api;v=1", "B /api;v=1"), "//api/x": ("B //api/x", "B /api/x")},
        "remove a prefix": {path: (f"A {path}", 400) for path in ("/api/../x", "/api;v=1")} | {"/x/../api/x": ("A /x", 400)},
        "rewrite a path": {"/u/../x": ("A /u/../x", 400), "/x/../u/x": ("A /users/x", 400)},
        "redirect": {"/old;v=1": ("A /old;v=1", 301)},
        "respond directly": {"/ping;v=1": ("A /ping;v=1", 200)},
        **{task: {path: (f"A {path}", 401) for path in ("/staff/../x", "/STAFF/x")} for task in GUARDS},
    },
    "a rewritten path is": {
        "remove a prefix": {"/api/a%2Fb": ("A /a/b", "A /a%2Fb")},
        "rewrite a path": {"/u/a%2Fb": ("A /users/a/b", "A /users/a%2Fb"), "/u//x": ("A /users/x", "A /users//x")},
    },
    "a redirect's query is": {"redirect": {"query": ("", "a=b")}},
    "a server's header that you also set is": {"set a response header": {"the server's own": ("SAMEORIGIN, DENY", "DENY")}},
    "a request over a rate limit gets": {"limit the request rate": {"status": ([503], [429])}},
}


def test_every_row_has_a_case_and_every_difference_a_row():
    assert set(ROWS) == set(CASES) | ELSEWHERE
    assert [row for row in DIFFERENCES if f"\n| {row} |" not in PAGE] == []


@pytest.mark.slow
@pytest.mark.needs("nginx", "openssl")
@pytest.mark.skipif(not STREAM_MODULE.exists(), reason="needs libnginx-mod-stream")
@pytest.mark.parametrize("task", CASES)
def test_a_row(stage, task):
    case, results = CASES[task], []
    for kind in (Nginx, Triad) if case.site else (Triad,):
        with kind(stage, task).running() as proxy:
            results.append(case.run(proxy) or {})
    nginx, triad = results[0], results[-1]
    documented = {key: pair for row in DIFFERENCES.values() for key, pair in row.get(task, {}).items()}
    assert {key: (nginx[key], triad[key]) for key in nginx if nginx[key] != triad[key]} == documented
