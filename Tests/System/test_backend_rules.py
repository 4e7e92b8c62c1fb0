"""A backend's rules hold for every way to it, rules see only verified identity, and every response gets its rules."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wait
from harness.mirror import backends
from test_rules import ANN, AUTH, VERSIONS, receive, stage, values

__all__ = ["stage"]
pytestmark = pytest.mark.needs("curl")


def ruled(rules, **keys):
    api, sso = backends()
    return [api | {"rules": rules} | keys, sso]


def test_a_backends_rules_see_the_request_as_it_is_sent(stage):
    front = [
        {"path": "/app", "stripPath": "/app", "rewriteLocation": True, "backend": "api"},
        {"query": {"env": "test"}, "setRequestHeaders": {"X-Env": "test"}},
        {"setResponseHeaders": {"X-Last": "frontend"}},
    ]
    rules = [
        {"path": "/admin", "answer": 403},
        {"header": {"X-Env": "test", "X-Forwarded-For": "127.0.0.1"}, "answer": 410},
        {"path": "/once", "rateLimit": {"rate": "1/h"}},
        {"path": "/old", "replacePath": "/new", "rewriteLocation": True},
        {"path": "/v1*", "replacePath": "/v2"},
        {"setResponseHeaders": {"X-Last": "backend", "X-Site": "api"}, "setRequestHeaders": {"X-Path": "{path}"}},
    ]
    routed = {"name": "routed", "port": 81, "routes": [{"host": "api.example", "backend": "api"}]}
    stage.start(front)
    stage.node.reload(frontends=[*stage.frontends(front), routed], backends=ruled(rules)).expect()
    for version in VERSIONS:
        for target, status in {
            "/admin": 403,
            "/app/admin": 403,
            "/app/%61dmin/": 403,
            "/?env=test": 410,
            "/a/../app": 400,
        }.items():
            response = stage.get(target, version=version)
            assert (response.status, response.headers["x-last"]) == (status, "frontend"), target
        response = stage.get("/app/old/a?b", version=version)
        assert response.request["target"] == "/new/a?b" and values(response.request, "x-path") == ["/old/a"]
        assert (response.headers["x-last"], response.headers["x-site"]) == ("frontend", "api")
        assert stage.get("/app/old?to=/new/b", version=version).headers["location"] == "/app/old/b"
    assert stage.get("/v10/a").request["target"] == "/v20/a"
    assert stage.logged("/app/admin")["backendRule"] == 1
    assert [stage.get(target, f"Host: {host}").status for target, host in ((":81/admin", "api.example"), (":81/", "b"))] == [
        403,
        404,
    ]
    assert [stage.get(target, "Host: api.example").status for target in ("/once", ":81/once")] == [200, 429]
    stage.node.triad("explain", "http://a/app/admin").expect("response 403 (rule 1 of backend api)")
    stage.node.triad("explain", "http://a:81/").expect("response 404 (no route matches)")
    tcp = stage.node.reload(frontends=[{"name": "tcp", "port": 82, "mode": "tcp", "backend": "api"}], backends=ruled(rules))
    assert tcp.code != 0 and "would bypass the rules of backend" in tcp.text, tcp


def test_a_backend_whose_rules_all_have_paths_guards_every_spelling(stage):
    front = [{"path": "/app", "stripPath": "/app"}]
    rules = [{"path": "/admin", "answer": 403}, {"pathIs": "/env", "answer": 403}]
    stage.start(front)
    stage.node.reload(frontends=stage.frontends(front), backends=ruled(rules)).expect()
    denied = ["/admin?a", "/ADMIN/a", "/%61dmin", "/a/../admin", "/admin;a", "/app/admin", "/env/"]
    expected = dict.fromkeys(denied, 403) | dict.fromkeys(["/", "/admins", "/a?/admin", "/env/a", "/app/a"], 200)
    for version in VERSIONS:
        assert {target: stage.get(target, version=version).status for target in expected} == expected


def test_connection_hides_no_header_from_a_backends_rules(stage):
    front = [
        {"path": "/login", "forwardAuth": AUTH},
        {"path": "/ws", "unless": {"header": {"Upgrade": "websocket"}}, "answer": 410},
        {"setRequestHeaders": {"X-Env": "live"}, "removeRequestHeaders": ["X-Role"]},
    ]
    rules = [
        {"header": {"User-Agent": "*sqlmap*"}, "answer": 403},
        {"header": {"Cookie": "role=root"}, "answer": 403},
        {"header": {"Upgrade": True}, "answer": 403},
        {"header": {"X-Role": True}, "answer": 403},
        {"header": {"Remote-User": "root"}, "answer": 403},
        {"path": "/data", "unless": {"header": {"X-Key": "1"}}, "answer": 403},
        {"header": {"X-Zone": True}, "removeRequestHeaders": ["X-Debug"]},
        {"unless": {"header": {"X-Key": "1"}}, "setRequestHeaders": {"X-User": "guest"}},
    ]
    stage.start(front)
    stage.node.reload(frontends=stage.frontends(front), backends=ruled(rules)).expect()

    def get(target, named, *headers):
        return stage.get(target, f"Connection: {named}", *headers, version=VERSIONS[0])

    assert get("/", "user-agent", "User-Agent: sqlmap/1").status == 403
    assert get("/", "close, COOKIE", 'Cookie: a=b; role="root"').status == 403
    assert get("/", "close", "Upgrade: websocket").status == 403
    assert [get("/ws", named, "Upgrade: websocket").status for named in ("close", "upgrade")] == [410, 403]
    assert [get("/data", named, "X-Key: 1").status for named in ("close", "x-key")] == [200, 403]
    sent = get("/", "x-zone, x-key", "X-Zone: a", "X-Debug: 1", "X-Key: 1", "X-User: root").request
    assert [values(sent, name) for name in ("x-zone", "x-debug", "x-user")] == [[], [], ["guest"]]
    # What the frontend has removed stays removed, and what it has set or verified stays too.
    sent = get("/login", "remote-user, x-env, x-role, x-user", ANN, "Remote-User: root", "X-Role: a").request
    assert [values(sent, name) for name in ("remote-user", "x-env", "x-user")] == [["ann"], ["live"], ["guest"]]


@pytest.mark.parametrize("key", ["rules", "routes"])
def test_no_spelling_takes_an_open_route_to_a_guarded_path(stage, key):
    """Both backends have the same server, and some servers don't resolve dot segments."""
    api, sso = ruled([{"path": "/admin", "answer": 403}])
    stage.start([])
    frontends = [frontend | {key: [{"path": "/open", "backend": "open"}]} for frontend in stage.frontends([])]
    stage.node.reload(frontends=frontends, backends=[api, sso, api | {"name": "open", "rules": []}]).expect()
    stage.cluster.wait_until_healthy()
    statuses = {"/open/a": 200, "/open/a/../b": 200, "/admin/../open/a": 400, "/open%2Fa": 400, "/open/%2e%2e/admin": 400}
    statuses |= {"/%6fpen": 200, "/open/../admin": 400}
    for version in VERSIONS:
        assert {target: stage.get(target, version=version).status for target in statuses} == statuses
        assert stage.get("//open/admin?a", version=version).request["target"] == "/open/admin?a"
    assert stage.logged("//open/admin?a")["backend"] == "open"
    stage.node.triad("explain", "http://a/open/../admin").expect(f"response {stage.get('/open/../admin').status}")


@pytest.mark.parametrize("key", ["rules", "routes"])
def test_capitals_reach_a_shared_server_only_through_its_guards(stage, key):
    api, sso = ruled([])
    guarded = api | {"name": "admin", "rules": [{"forwardAuth": AUTH}]}
    stage.start([])
    frontends = [frontend | {key: [{"path": "/admin", "backend": "admin"}]} for frontend in stage.frontends([])]
    stage.node.reload(frontends=frontends, backends=[api, sso, guarded]).expect()
    wait("the guarded backend", lambda: stage.get("/admin", ANN).status == 200)
    assert [stage.get(target).status for target in ("/Admin/a", "//Admin/a", "/Other")] == [302, 400, 200]
    assert stage.get("/Admin/a", ANN).request["target"] == "/Admin/a"


def test_capitals_meet_the_guards_while_a_command_makes_a_server_shared(stage):
    api, sso = ruled([])
    guarded = sso | {"name": "admin", "rules": [{"answer": 403}]}
    stage.start([])
    frontends = [frontend | {"routes": [{"path": "/admin", "backend": "admin"}]} for frontend in stage.frontends([])]
    stage.node.reload(frontends=frontends, backends=[api, sso, guarded]).expect()
    wait("the default backend", lambda: stage.get("/Admin").status == 200)
    stage.node.triad("add", "admin/shared", api["servers"][0]["address"]).expect()
    wait("the guard", lambda: stage.get("/Admin").status == 403)
    stage.node.reload(frontends=frontends, backends=[guarded, api, sso]).expect()
    assert [stage.get(target).status for target in ("/Admin", "/Other")] == [403, 200]

    stage.node.process.stop()
    stage.node.start()
    wait("the port", lambda: stage.node.run("ss", "-Htln", "sport = :80").out)
    assert stage.get("/Admin").status == 403
    stage.node.process.wait_for("leader-elected")
    stage.node.triad("remove", "admin/shared").expect()
    wait("the default backend", lambda: stage.get("/Admin").status == 200)


def test_rate_limits_of_two_backends_refuse_no_capitals(stage):
    api, sso = ruled([{"rateLimit": {"rate": "1000/s"}}])
    limited = api | {"name": "login", "rules": [{"rateLimit": {"rate": "1/h"}}]}
    stage.start([])
    frontends = [frontend | {"routes": [{"path": "/login", "backend": "login"}]} for frontend in stage.frontends([])]
    stage.node.reload(frontends=frontends, backends=[api, sso, limited]).expect()
    stage.node.process.wait_for("login/a is up")
    assert [stage.get("/Login").status for _ in range(2)] == [200, 429]


def test_no_parameter_takes_a_route_past_a_backends_header_rules(stage):
    api, sso = ruled([{"setRequestHeaders": {"X-User": "guest"}}])
    stage.start([])
    for rule in ({"pathEnds": ".css"}, {"pathMatches": r"\.css$"}, {"unless": {"pathEnds": ".php"}}):
        frontends = stage.frontends([rule | {"backend": "open"}])
        stage.node.reload(frontends=frontends, backends=[api, sso, api | {"name": "open", "rules": []}]).expect()
        stage.cluster.wait_until_healthy()
        assert values(stage.get("/a.css", "X-User: root").request, "x-user") == ["root"], rule
        assert [stage.get(target).status for target in ("/a.css;.php", "/a.php;.css", "/a;v=1")] == [400, 400, 200], rule


@pytest.mark.parametrize("place", ["frontend", "backend"])
def test_an_exception_to_a_protection_holds_only_for_every_reading(stage, place):
    exceptions = [{"pathEnds": ".css"}, {"pathMatches": r"\.js$"}, {"query": {"open": "1"}}, {"header": {"X-Open": "1"}}]
    exempt = [("/a.css",), ("/a.js",), ("/a;v=1/b.css",), ("/?open=1",), ("/", "X-Open: 1")]
    doubtful = [("/a.css;.php",), ("/a.js;.php",), ("/a.php;.css",), ("/?open=1&open=0",), ("/", "X-Open: 1", "X-Open: 0")]
    actions = [
        ({"answer": 403}, 403),
        ({"redirect": "https://login.example/"}, 302),
        ({"setRequestHeaders": {"X-User": "guest"}}, ["guest"]),
        ({"removeRequestHeaders": ["X-User"]}, []),
        ({"removeRequestHeaders": ["X-User"], "addRequestHeaders": {"X-Env": "live"}}, []),
    ]

    def outcomes(requests):
        responses = [stage.get(*request, "X-User: root") for request in requests]
        return [values(one.request, "x-user") if one.status == 200 else one.status for one in responses]

    stage.start([])
    for action, protected in actions:
        rules = [{"unless": exceptions} | action]
        front, back = (rules, []) if place == "frontend" else ([], rules)
        stage.node.reload(frontends=stage.frontends(front), backends=ruled(back)).expect()
        assert outcomes(exempt) == [["root"]] * len(exempt), action
        assert outcomes(doubtful) == [protected] * len(doubtful), action


def test_a_removal_applies_to_any_reading_beside_other_changes(stage):
    stage.start([{"query": {"guest": "1"}, "removeRequestHeaders": ["X-User"], "setRequestHeaders": {"X-Env": "demo"}}])
    for target, expected in {"/": [["root"], []], "/?guest=1": [[], ["demo"]], "/?a=b;guest=1": [[], []]}.items():
        sent = stage.get(target, "X-User: root").request
        assert [values(sent, "x-user"), values(sent, "x-env")] == expected, target


def test_a_backend_overrides_the_compression(stage):
    compress = {"types": ["*"], "minSize": "1B", "encodings": ["gzip"]}
    stage.start([])
    for frontend, backend, encoding in ((False, compress, "gzip"), (compress, False, None), (compress, None, "gzip")):
        keys = {} if backend is None else {"compress": backend}
        rules = [{"setResponseHeaders": {"Content-Type": "text/plain"}}]
        stage.node.reload(frontends=stage.frontends([], compress=frontend), backends=ruled(rules, **keys)).expect()
        assert stage.get("/", more=["--compressed"]).headers.get("content-encoding") == encoding


@pytest.mark.parametrize("place", ["frontend", "backend"])
def test_rules_see_only_the_verified_user(stage, place):
    early = [{"header": {"Remote-User": True}, "answer": 410}]
    rules = [
        {"forwardAuth": AUTH},
        {"path": "/admin", "unless": {"header": {"Remote-User": "ann"}}, "answer": 403},
        {"path": "/once", "rateLimit": {"rate": "1/h", "by": "header:Remote-User"}},
    ]
    strip = [{"stripPath": "/app"}]
    stage.start(early + rules + strip)
    if place == "backend":
        stage.node.reload(frontends=stage.frontends(early + strip), backends=ruled(early + rules)).expect()
    bob = "Cookie: session=bob"
    assert values(stage.get("/admin", ANN, "Remote_User: root").request, "remote-user") == ["ann"]
    assert stage.get("/admin", bob, "Remote-User: ann").status == 403
    assert [stage.get("/once", user, f"Remote-User: u{n}").status for n, user in enumerate((ANN, ANN, bob))] == [200, 429, 200]
    assert stage.get("/app/a").headers["location"].endswith("%2Fapp%2Fa"), "the user returns to the public URL"
    explain = ["explain", "http://a/admin"]
    stage.node.triad(*explain, "--header", "Remote-User: ann").expect("response 403", "assumes:  no Remote-User")
    stage.node.triad(*explain, "--identity", "Remote-User: ann").expect("result:   backend api")


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("place", ["frontend", "backend"])
def test_one_host_needs_a_client_certificate(stage, place):
    site, ann = (stage.cluster.certify(name, "IP:127.0.0.1") for name in ("site", "ann"))
    rules = [{"host": "staff", "unless": {"header": {"X-Client-Cert-Subject": "CN=ann"}}, "answer": 403}]
    tls = {"clientCA": ann["file"], "clientCertificate": "optional"}
    frontends = stage.frontends(rules if place == "frontend" else [], port=443, tls=tls)
    stage.cluster.start(vip=None, certificates=[site], frontends=frontends, backends=ruled(rules if place == "backend" else []))

    def status(host, *more):
        command = ["curl", "-sko/dev/null", "-w%{http_code}", "-H", f"Host: {host}", *more, "https://127.0.0.1/"]
        return stage.node.run(*command).expect()

    assert status("shop") == status("staff", "--cert", ann["file"], "--key", ann["keyFile"]) == "200"
    assert status("staff") == status("staff", "-H", "X-Client-Cert-Subject: CN=ann") == "403"


def test_an_ambiguous_request_is_not_exempt_from_later_guards(stage):
    stage.start(
        [
            {"query": {"view": "public"}, "backend": "api"},
            {"path": "/open", "rateLimit": {"rate": "100/s"}, "backend": "api"},
            {"answer": 403},
        ]
    )
    assert [stage.get(target).status for target in ("/?view=public", "/?vie%77=publi%63", "/open")] == [200] * 3
    for target in ("/?view=public&view=all", "/?view=public&VIEW=all", "/?view=public&a=1;view=all", "/OPEN"):
        assert stage.get(target).status == 403, target


def test_every_response_gets_its_headers(stage):
    stage.node.write("users", "ann:{PLAIN}secret\n")
    policy = "default-src " + " ".join(f"https://cdn{number}.example" for number in range(200))
    rules = [
        {"path": "/api/limited", "rateLimit": {"rate": "1/h"}},
        {"path": "/api/password", "users": "users"},
        {"path": "/api/login", "forwardAuth": AUTH},
        {"path": "/api/page", "answer": 503, "body": "x" * 15_000},
        *({"host": f"site{number}", "setResponseHeaders": {"X-Site": str(number)}} for number in range(100)),
        {"path": "/api", "setResponseHeaders": {"Content-Security-Policy": policy}},
        {"setResponseHeaders": {"X-Always": "1"}},
    ]
    stage.start(rules, perSource={"requestRate": "9/h"})

    def status(target, *headers):
        response = stage.get(f"/api/{target}", "Host: site99", *headers)
        assert (response.headers["x-site"], response.headers["content-security-policy"]) == ("99", policy), response.status
        return response.status

    assert [status(target) for target in ("limited", "limited", "password", "login", "page", "%00")] == [
        200,
        429,
        401,
        302,
        503,
        400,
    ]
    with stage.connect() as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: site99\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert re.match(rb"(?s)HTTP/1.1 101.*X-Site: 99", receive(connection, b"\r\n\r\n"))
    with stage.connect() as connection:
        connection.sendall(b"\x16 not HTTP")
        assert re.match(rb"(?s)HTTP/1.1 400.*X-Always: 1", receive(connection, b"\r\n\r\n"))
    assert [status("") for _ in range(3)] == [200, 200, 429]


def test_a_response_keeps_its_headers_through_a_reload(stage):
    # The login service stands in for a slow application.
    stage.start([{"path": "/a", "backend": "sso", "setResponseHeaders": {"Cache-Control": "no-store"}}])
    with ThreadPoolExecutor() as pool:
        response = pool.submit(stage.get, "/a", "Misbehave: hold")
        wait("the request at the server", lambda: stage.login.seen)
        stage.node.reload(frontends=stage.frontends([{"path": "/b", "setResponseHeaders": {"X-New": "1"}}])).expect()
        wait("the new rules", lambda: "x-new" in stage.get("/b").headers)
        stage.login.release.set()
        assert response.result().headers["cache-control"] == "no-store"


def test_a_renewed_cookie_reaches_the_client_and_no_shared_cache(stage):
    cached = {"Cache-Control": "public, max-age=60, s-maxage=600", "CDN-Cache-Control": "max-age=600"}
    stage.start([{"forwardAuth": AUTH, "setResponseHeaders": cached}, {"path": "/admin", "answer": 403}])
    assert stage.get("/", ANN).headers["cache-control"] == cached["Cache-Control"]
    # The service is asked twice about the last path, and accepts the old cookie only once.
    for number, target in enumerate(("/", "/admin", "/%61")):
        head = stage.node.run("curl", "-sSi", "-H", f"Cookie: a=b; session=old{number}", f"127.0.0.1{target}").expect()
        assert head.split()[1] == ("403" if target == "/admin" else "200"), head
        assert re.findall(r"(?im)^(?:set-cookie|.*cache-control): (.*)", head) == ["session=ann; Path=/", "private", "max-age=60"]
    assert values(stage.login.seen[-1], "cookie") == ["session=ann; a=b"]


def test_a_service_that_is_asked_twice_sets_its_cookie_once(stage):
    stage.start([{"forwardAuth": AUTH}])
    head = stage.node.run("curl", "-sSi", "-H", "Cookie: session=sliding", "127.0.0.1/%61").expect()
    assert len(stage.login.seen) == 2 and re.findall(r"(?im)^set-cookie: (.*)", head) == ["session=sliding"]


def test_a_slash_evades_no_guard_and_widens_no_exception(stage):
    stage.start(
        [
            {"pathEnds": ".png", "redirect": "/images"},
            {"pathEnds": ".php", "answer": 403},
            {"pathEnds": ".env", "answer": 404},
            {"pathMatches": r"\.bak$", "answer": 403},
            {"pathMatches": "^/dirs/.*[^/]$", "answer": 403},
            {"path": "/private", "unless": {"pathEnds": ".css"}, "answer": 403},
            {"method": "DELETE", "answer": 403},
            {"header": {"Cookie": "beta=1"}, "answer": 403},
        ]
    )
    for status, targets in {
        403: "/db.php/ /db.php/x /db.PHP%2Fx /db.php;v=1/x /a.bak/ /private/a.css/ /private/a.css/x /?_method=DELETE",
        404: "/.env/",
        200: "/db.phpx/ /a.png/ /a.png/x /a.bak/x /dirs/a/ /private/a.css",
    }.items():
        assert {target: stage.get(target).status for target in targets.split()} == dict.fromkeys(targets.split(), status)
    assert [stage.get("/", f"Cookie: a=b; {name}=1").status for name in ("beta[]", "beta%5Bx]", "betas[]")] == [403, 403, 200]
