"""Regular expressions, rate limits, fixed responses and forward authentication work over HTTP/1.1 and HTTP/2."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from harness import TOKEN, wait
from harness.mirror import APP, LOGIN, LoginService, Mirror, Server, backends

pytestmark = pytest.mark.needs("curl")
VERSIONS = ["--http1.1", "--http2-prior-knowledge"]
AUTH = {"backend": "sso", "path": "/verify", "copyHeaders": ["Remote-User", "Remote-Groups"]}
ANN = "Cookie: session=ann"


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: str

    @property
    def request(self):
        assert self.status == 200, self
        return json.loads(self.body)


def values(request, name):
    return [value for field, value in request["headers"] if field.replace("_", "-").replace(".", "-") == name]


class Stage:
    """One node, with the application and the login service on its loopback address."""

    def __init__(self, cluster, node, app, login):
        self.cluster, self.node, self.app, self.login = cluster, node, app, login

    @staticmethod
    def frontends(rules, **keys):
        return [{"name": "http", "port": 80, "backend": "api", "http2": True, "rules": rules} | keys]

    def start(self, rules, **keys):
        log = {"access": {"to": str(self.cluster.folder / "access.log")}}
        self.cluster.start(vip=None, workers=2, log=log, backends=backends(), frontends=self.frontends(rules, **keys))

    def get(self, target, *headers, version=VERSIONS[0], more=()):
        words = [word for header in headers for word in ("-H", header)]
        text = self.node.run("curl", "-sSig", "--path-as-is", version, *words, *more, f"http://127.0.0.1{target}").expect()
        head, _, body = text.partition("\n\n")
        while head.split()[1] == "100":
            head, _, body = body.partition("\n\n")
        fields = (line.partition(": ") for line in head.splitlines()[1:])
        return Response(int(head.split()[1]), {name.lower(): value for name, _, value in fields}, body)

    def connect(self):
        with self.node.entered():
            return socket.create_connection(("127.0.0.1", 80), 30)

    def logged(self, target):
        def find():
            lines = map(json.loads, (self.cluster.folder / "access.log").read_text().splitlines())
            return [line for line in lines if line["target"] == target]

        return wait(f"{target} in the access log", find)[-1]

    def shows(self, route, *texts):
        wait(
            f"{texts} in {route}", lambda: all(text in self.node.get(self.node.url + route, Accept="text/html") for text in texts)
        )


@pytest.fixture
def stage(cluster):
    (node,) = cluster.add_nodes(1)
    with Server(node, APP, Mirror) as app, Server(node, LOGIN, LoginService) as login:
        yield Stage(cluster, node, app, login)


def receive(connection, end):
    data = b""
    while end not in data:
        data += (more := connection.recv(65536))
        assert more, data
    return data


def test_a_guard_holds_below_a_route_and_only_its_unless_exempts(stage):
    wiki, shop, preflight = "Host: wiki.example", "Host: shop.example", ("-X", "OPTIONS")
    stage.node.write("users", "ann:{PLAIN}a\n")
    routes = [{"pathIs": "/callback"}, {"path": "/.well-known/acme-challenge"}, {"method": "OPTIONS"}, {"host": "shop.example"}]
    login, password = {"host": "wiki.example", "forwardAuth": AUTH}, {"path": "/api", "users": "users"}
    rules = [route | {"backend": "api"} for route in routes] + [login | {"unless": routes[0]}]
    stage.start([*rules, password, {"pathMatches": "^/secret", "answer": 403}])
    for version in VERSIONS:
        for target, host, more, status in [
            ("/callback", wiki, (), 200),
            ("/.well-known/acme-challenge/a", wiki, (), 302),
            ("/page", wiki, (), 302),
            ("/page", shop, (), 200),
            ("/api/a", shop, (), 401),
            ("/api/a", shop, ("-u", "ann:a"), 200),
            ("/api/a", "Host: other.example", preflight, 401),
            ("/SECRET", shop, (), 403),
        ]:
            assert stage.get(target, host, version=version, more=more).status == status, (target, host, more)
    stage.node.triad("explain", "http://shop.example/SECRET").expect("response 403 (rule 7)")
    stage.node.triad("check", stage.node.file).expect('add unless: [{ method: "OPTIONS" }, { host: "shop.example" }]')
    stage.node.reload(frontends=stage.frontends([*rules, password | {"unless": {"method": "OPTIONS"}}])).expect()
    # The application has no handler for OPTIONS.
    assert [stage.get("/api/a", shop, more=more).status for more in (preflight, ())] == [501, 401]


def test_a_guard_sees_the_rewritten_path_and_runs_once(stage):
    stage.node.write("users", "ann:{PLAIN}a\n")
    stage.start(
        [
            {"path": "/admin", "rateLimit": {"rate": "3/h"}},
            {"path": ["/admin", "/en/admin"], "users": "users"},
            {"pathEnds": ".php", "rateLimit": {"rate": "2/h"}},
            {"path": "/wiki", "forwardAuth": AUTH, "unless": {"path": "/de"}},
            {"pathMatches": "^/(en|de)(/.*)", "replacePath": "/{2}"},
        ]
    )
    ann = ("-u", "ann:a")
    assert stage.get("/de/admin").status == 401
    assert [stage.get("/en/admin", more=more).status for more in (ann, (), ann)] == [200, 401, 429]
    assert [stage.get("/en/wiki/a.php", ANN).status for _ in range(3)] == [200, 200, 429]
    assert [stage.get(target).status for target in ("/en/wiki", "/en/%57iki", "/de/wiki", "/en/cart")] == [302, 302, 200, 200]
    stage.node.triad("explain", "http://shop.example/de/admin").expect("rule 1: limits", "401", "(rule 2)")


def test_a_guard_holds_for_a_rewrite_that_follows_from_a_later_login(stage):
    stage.start(
        [
            {"path": "/admin", "rateLimit": {"rate": "1/h"}},
            {"rateLimit": {"rate": "100/s"}, "forwardAuth": AUTH},
            {"path": "/home", "header": {"Remote-User": "ann"}, "replacePath": "/admin"},
        ]
    )
    assert [stage.get("/home", ANN).status for _ in range(2)] == [200, 429]


def test_patterns_match_and_their_captures_stay_text(stage):
    origin = {"Origin": r"^(https://[a-z]+\.example)$"}
    stage.start(
        [
            {"pathMatches": "^/secret/.*[0-9]$", "answer": 403},
            {"pathMatches": "^/u/([0-9]+)$", "replacePath": "/users/{1}"},
            {"pathMatches": "^/static(.*)", "replacePath": "/files/{1}"},
            {"pathMatches": "^/wiki/(.+)", "replacePath": "/index.php?title={1}", "setRequestHeaders": {"X-Title": "{1}"}},
            {"pathMatches": "^/old(-v2)?(.*)", "redirect": "/{1}/{2}"},
            {"pathMatches": "^/moved(.*)", "redirect": "https://new.example{1}"},
            {"pathMatches": "^/site/(.*)", "redirect": "https://{1}.example/"},
            {"hostMatches": r"^(?<shop>\w+)\.shops$", "pathMatches": "^/p/(.*)", "redirect": "https://x.example/{shop}/{1}"},
            {"path": "/keyed", "unless": {"headerMatches": {"X-Key": "^S3cret$"}}, "answer": 403},
            {"headerMatches": origin, "setResponseHeaders": {"Access-Control-Allow-Origin": "{1}"}},
            {"pathMatches": "^/slow/(a+)+$", "answer": 404},
            {"headerMatches": {"X-Long": "[a-z]+[0-9]"}, "answer": 404},
        ]
    )
    for version in VERSIONS:

        def get(target, *headers, version=version):
            return stage.get(target, *headers, version=version)

        for target, rewritten in {
            "/u/42?a=b": "/users/42?a=b",
            "/u/%342": "/users/%342",
            "/static/a;b%2F/c": "/files/a;b%2F/c",
            "/U/42": "/U/42",
            "/u/42%0A": "/u/42%0A",
            "/static/a%20b%3F%25": "/files/a%20b%3F%25",
            "/wiki/a&b=c?x=1": "/index.php?title=a%26b%3Dc&x=1",
        }.items():
            assert get(target).request["target"] == rewritten
        assert values(get("/wiki/a%0D%0AEvil:%201").request, "x-title") == ["a%0D%0AEvil:%201"]
        for target, location in {
            "/old/a?b": "/a?b",
            "/old//evil.example": "/evil.example",
            "/old/a%0D%0ASet-Cookie:x": "/a%0D%0ASet-Cookie:x",
            "/moved.evil.example": "https://new.example/.evil.example",
            "/site/evil.com/@": "https://evil.com%2F%40.example/",
        }.items():
            assert get(target).headers["location"] == location
        assert get("/p/1", "Host: Toys.Shops:80").headers["location"] == "https://x.example/toys/1"
        for target in ["/secret/1", "/%73ecret/1", "/x/../secret/1", "//secret/1", "/secret%2F1", "/secret/%0A1", "/secret/1;a"]:
            assert get(target).status == 403, target
        assert get("/static../admin").status == 400
        assert [get("/keyed", f"X-Key: {key}").status for key in ("S3cret", "s3cret", "S3crets")] == [200, 403, 403]
        assert get("/", "Origin: https://a.example").headers["access-control-allow-origin"] == "https://a.example"
        assert "access-control-allow-origin" not in get("/", "Origin: https://a.example.evil").headers
        # Exponential backtracking, and a scan from every position.
        assert [get("/slow/" + "a" * 60 + "b").status, get("/", f"X-Long: {'a' * 12000}").status] == [400, 400]
        assert get("/slow/aaa").status == 404
    assert stage.logged("/slow/" + "a" * 60 + "b")["rule"] == 11
    stage.node.process.wait_for("a regular expression of rule 11")
    stage.shows("/metrics", 'triad_frontend_pattern_limits_total{frontend="http"} 4')
    stage.shows("/", "path matching …")
    assert "path matching ^/u/([0-9]+)$" in stage.node.get(stage.node.url, Accept="text/html", Authorization=f"Bearer {TOKEN}")
    assert "S3cret" not in json.dumps(stage.node.status())
    stage.node.triad("explain", "http://a/u/7").expect("rule 2", "rewritten to /users/7")


def test_a_bad_pattern_or_a_missing_library_leaves_the_rules_in_use(stage, tmp_path):
    stage.start([{"pathMatches": "^/a+$", "answer": 403}])
    (tmp_path / "libpcre2-8.so.0").touch()
    check = stage.node.run(stage.cluster.binary, "check", stage.node.file, LD_LIBRARY_PATH=str(tmp_path))
    assert check.code != 0 and "need PCRE2" in check.text and "install the package" in check.text, check
    reload = stage.node.reload(frontends=stage.frontends([{"pathMatches": "^/(a", "answer": 403}]))
    assert reload.code != 0 and "missing closing parenthesis" in reload.text, reload
    assert stage.get("/aa").status == 403


def test_rate_limits(stage):
    login = {"path": "/login", "rateLimit": {"rate": "2/h"}}
    stage.start([login, {"path": "/api", "rateLimit": {"rate": "1/h", "by": "header:X-Key"}}], trustedProxies=["127.0.0.1"])
    for number, version in enumerate(VERSIONS):
        client = f"X-Forwarded-For: 192.0.2.{number}"
        responses = [stage.get(target, client, version=version) for target in ("/login", "/LOGIN", "/%6cogin", "/other")]
        assert [response.status for response in responses] == [200, 200, 429, 200]
        assert 1700 < int(responses[2].headers["retry-after"]) <= 1800
        keys = [[f"a{number}"], [f"b{number}"], [f"a{number}"], [f"c{number}", f"a{number}"], [], []]
        statuses = [stage.get("/api", client, *(f"X_Key: {key}" for key in some), version=version).status for some in keys]
        assert statuses == [200, 200, 429, 429, 200, 429]
    assert stage.logged("/%6cogin")["rule"] == 1
    stage.shows("/metrics", 'triad_frontend_rate_limited_total{frontend="http"} 8')
    stage.shows("/", "limited to 2/h by source", "8 over a rate limit")
    moved = stage.frontends([{"path": "/gone", "answer": 410}, login], trustedProxies=["127.0.0.1"])
    stage.node.reload(frontends=moved).expect()
    assert stage.get("/login", "X-Forwarded-For: 192.0.2.0").status == 429
    for _ in range(5):
        stage.get("/other")
    stricter = stage.frontends([{"path": "/other", "rateLimit": {"rate": "1/h"}}], trustedProxies=["127.0.0.1"])
    stage.node.triad("plan", stage.cluster.save(frontends=stricter)).expect("429 because of the rateLimit of rule 1")


def test_fixed_responses_and_redirects_under_a_sub_path(stage):
    stage.node.write("closed.html", "<h1>Back soon</h1>")
    stage.start(
        [
            {"pathIs": "/robots.txt", "answer": 200, "body": "User-agent: *\n"},
            {"pathIs": "/.well-known/matrix/server", "answer": 200, "body": "{}", "contentType": "application/json"},
            {"path": "/shop", "answer": 503, "bodyFile": "closed.html", "setResponseHeaders": {"Retry-After": "600"}},
            {"path": "/app", "stripPath": "/app", "rewriteLocation": True},
            {"path": "/v2", "replacePath": "/inner", "rewriteLocation": True},
            {"path": "/plain", "stripPath": "/plain"},
        ]
    )
    for version in VERSIONS:
        for target, expected in {
            "/robots.txt": (200, "text/plain; charset=utf-8", "User-agent: *\n", None),
            "/.well-known/matrix/server": (200, "application/json", "{}", None),
            "/shop/cart": (503, "text/html; charset=utf-8", "<h1>Back soon</h1>", "600"),
        }.items():
            got = stage.get(target, version=version)
            assert (got.status, got.headers["content-type"], got.body, got.headers.get("retry-after")) == expected
        assert stage.get("/robots.txt", version=version, more=["-I"]).headers["content-length"] == "14"
        for target, location in {
            "/app?to=/login": "/app/login",
            "/app?to=https://Site.example/login": "https://Site.example/app/login",
            f"/app?to=http://127.0.0.1:{APP}/login": "/app/login",
            "/app?to=https://other.example/login": "https://other.example/login",
            "/app?to=//other.example/": "//other.example/",
            "/app?to=login": "login",
            "/v2?to=/inner/a": "/v2/a",
            "/v2?to=/innermost": "/innermost",
            "/plain?to=/login": "/login",
        }.items():
            assert stage.get(target, "Host: site.example", version=version).headers["location"] == location
    stage.node.write("closed.html", "<h1>Back later</h1>")
    stage.node.triad("reload").expect()
    assert stage.get("/shop").body == "<h1>Back later</h1>"


def test_the_login_service_decides_and_alone_names_the_user(stage):
    limit = {"path": "/once", "rateLimit": {"rate": "1/h"}}
    stage.start([limit, {"unless": {"path": "/free"}, "forwardAuth": AUTH}], trustedProxies=["127.0.0.1"])
    forged = ["Remote-User: eve", "Remote_Groups: admins", "remote.user: eve"]
    lies = ["X-Forwarded-Uri: /public/", "X-Forwarded-Method: GET", "X_Forwarded_Host: open", "X-Original-URL: /public/"]
    for version in VERSIONS:
        denied = stage.get("/page?a=b", "Host: wiki", *lies, version=version)
        assert (denied.status, denied.body, denied.headers["set-cookie"]) == (302, "Found", "state=1")
        assert denied.headers["location"].endswith("rd=http%3A%2F%2Fwiki%2Fpage%3Fa%3Db")
        assert stage.get("/page", version=version, more=["-I"]).status == 302

        headers = [ANN, "Host: wiki", "X-Forwarded-For: 192.0.2.9", *forged, *lies]
        request = stage.get("/edit?a=b", *headers, version=version, more=["-d", "text"]).request
        assert [values(request, name) for name in ("remote-user", "remote-groups", "x-internal")] == [["ann"], [], []]
        question = stage.login.seen[-1]
        assert (request["size"], question["size"], question["method"], question["target"]) == (4, 0, "GET", "/verify")
        told = [values(question, f"x-forwarded-{name}") for name in ("method", "proto", "host", "uri", "for")]
        assert told == [["POST"], ["http"], ["wiki"], ["/edit?a=b"], ["192.0.2.9"]]
        assert values(question, "remote-user") + values(question, "x-original-url") == []

        for target in ("/public/a", "/free"):
            assert "eve" not in stage.get(target, *forged, version=version).body
        for target in ("/public/../page", "/public/%2e%2e/page", "/public/..;/page", "/public/..%2Fpage"):
            assert stage.get(target, version=version).status in (302, 400), target
        for target in (
            "/%61dmin",
            "//admin",
            "/x/../admin",
            "/admin;x",
            "/admin%2Fx",
            "/%2561dmin",
            "//x/admin",
            "/a%2Fb/../admin",
        ):
            assert stage.get(target, "Host: open", version=version).status == 302, target
        assert stage.get("/a%2Fb;c//d", ANN, version=version).request["target"] == "/a%2Fb;c//d"
    assert [stage.get("/once", ANN).status for _ in range(2)] == [200, 429]
    assert len(stage.login.connections) <= 4

    with stage.connect() as connection:
        head = f"POST / HTTP/1.1\r\nHost: a\r\n{ANN}\r\nConnection: Remote-User\r\nTransfer-Encoding: chunked\r\n\r\n"
        # A denied request leaves the connection usable.
        connection.sendall(f"GET / HTTP/1.1\r\nHost: a\r\n\r\n{head}1\r\na\r\n0\r\nRemote-User: eve\r\n\r\n".encode())
        assert receive(connection, b'"size": 1}').startswith(b"HTTP/1.1 302")
        assert values(stage.app.seen[-1], "remote-user") == ["ann"]

    denied, allowed = stage.logged("/page?a=b"), stage.logged("/edit?a=b")
    assert (denied["backend"], denied["rule"], denied["status"]) == ("sso", 2, 302)
    assert allowed["backend"] == "api" and allowed["ms"]["auth"] >= 0
    stage.shows("/", "login at sso", "denied by a login service")
    stage.node.triad("explain", "http://wiki/page").expect("asks the login service sso at /verify", "if the login service sso")
    plan = stage.node.triad("plan", stage.cluster.save(frontends=stage.frontends([{"path": "/free", "forwardAuth": AUTH}])))
    plan.expect("would need a login at backend sso", "would no longer need a login")


def test_uploads_and_websockets_wait_for_the_login_service(stage, tmp_path):
    stage.start([{"forwardAuth": AUTH}])
    (tmp_path / "upload").write_bytes(b"x" * 5_000_000)
    upload = ["--data-binary", f"@{tmp_path}/upload"]
    for version in VERSIONS:
        for expect in ("Expect: 100-continue", "Expect:"):
            assert stage.get("/", ANN, expect, version=version, more=upload).request["size"] == 5_000_000
    with stage.connect() as connection:
        # The body of a denied request is never read as a request.
        body = f"GET /smuggled HTTP/1.1\r\nHost: a\r\n{ANN}\r\n\r\n"
        connection.sendall(
            f"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        response = receive(connection, b"Found")
        assert response.startswith(b"HTTP/1.1 302") and b"Connection: close" in response and not connection.recv(100)
    with stage.connect() as connection:
        connection.sendall(f"GET / HTTP/1.1\r\nHost: a\r\n{ANN}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n".encode())
        assert receive(connection, b"\r\n\r\n").startswith(b"HTTP/1.1 101")
        connection.sendall(b"hello\n")
        receive(connection, b"hello\n")
    assert len(stage.app.seen) == 5 and all(question["size"] == 0 for question in stage.login.seen)

    # A request that waits while the rules change must pass the new ones.
    with ThreadPoolExecutor() as pool:
        asked = len(stage.login.seen)
        held = [pool.submit(stage.get, target, "Misbehave: hold") for target in ("/kept", "/closed")]
        wait("two questions", lambda: len(stage.login.seen) == asked + 2)
        stage.node.reload(frontends=stage.frontends([{"path": "/closed", "answer": 403}, {"forwardAuth": AUTH}])).expect()
        stage.login.release.set()
        assert (values(held[0].result().request, "remote-user"), held[1].result().status) == (["ann"], 403)


def test_a_faulty_login_service_lets_nothing_through(stage):
    stage.start([{"forwardAuth": AUTH}])
    for version in VERSIONS:
        for fault in ("close", "garbage", "huge head", "control character", "upgrade"):
            assert stage.get("/", f"Misbehave: {fault}", version=version).status == 503, fault
        assert len(stage.get("/", "Misbehave: large denial", version=version).body) == 3_000_000
    assert not stage.app.seen
    for fault in ("interim", "endless body"):
        assert values(stage.get("/", f"Misbehave: {fault}").request, "remote-user") == ["ann"]
    api, sso = backends()
    stage.node.reload(backends=[api, sso | {"timeouts": {"server": "1s"}}]).expect()
    assert stage.get("/", "Misbehave: hold").status == 503
    stage.node.triad("maint", "sso/a").expect()
    wait("503 without a server", lambda: stage.get("/", ANN).status == 503)
    stage.shows("/metrics", 'triad_frontend_forward_auth_total{frontend="http",result="denied"} 2', "requests_in_flight 0")


def test_a_fixed_response_keeps_its_headers_while_stalled_uploads_hold_all_large_buffers(stage):
    policy, chunk = "p" * 3_000, b"10000\r\n" + b"x" * 0x10000 + b"\r\n"
    rule = {"pathIs": "/page", "answer": 200, "body": "b" * 15_000, "setResponseHeaders": {"Content-Security-Policy": policy}}
    with ExitStack() as sockets:
        with stage.node.entered():
            deaf = sockets.enter_context(socket.create_server(("127.0.0.1", 0), backlog=200))
        backend = {"name": "api", "servers": [{"id": "deaf", "address": f"127.0.0.1:{deaf.getsockname()[1]}"}]}
        stage.cluster.start(vip=None, workers=1, backends=[backend], frontends=stage.frontends([rule]))
        uploads = [sockets.enter_context(stage.connect()) for _ in range(40)]

        def upload_until_stalled(connection):
            connection.settimeout(1)
            connection.sendall(b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
            with pytest.raises(TimeoutError):
                while True:
                    connection.sendall(chunk)

        with ThreadPoolExecutor(len(uploads)) as pool:
            list(pool.map(upload_until_stalled, uploads))
        assert stage.get("/page").headers.get("content-security-policy") == policy
