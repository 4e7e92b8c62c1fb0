"""Under random rule sets, no spelling of a guarded request makes Flask run a guarded handler, and `triad explain` agrees."""

import http.client
import json
import re
import socket
import threading
from collections import Counter
from contextlib import closing
from dataclasses import dataclass, field, replace

import flask
import h2.config
import h2.connection
import h2.events
import pytest
from werkzeug.serving import WSGIRequestHandler, make_server

from harness import TOKEN
from harness.mirror import APP, LOGIN, LoginService, Server, backends

SITES, REQUESTS, FIRST_PORT = 16, 50, 7000
# Nobody knows the password.
USERS = "ann:{SHA}AAAAAAAAAAAAAAAAAAAAAAAAAAA=\n"
ACTIONS = [
    {"answer": 403},
    {"users": "users"},
    {"forwardAuth": {"backend": "sso", "path": "/verify", "copyHeaders": ["Remote-User"]}},
]


@dataclass(frozen=True)
class Request:
    path: str = "/page"
    query: str = ""
    method: str = "GET"
    host: str = "shop.example"
    headers: tuple[tuple[str, str], ...] = ()

    @property
    def target(self):
        return self.path + (f"?{self.query}" if self.query else "")


# By the name of a handler: the conditions that guard it, and a plain request for it.
GUARDS = {
    "admin": ({"path": "/admin"}, Request("/admin/users")),
    "backup": ({"pathEnds": ".sql"}, Request("/files/dump.sql")),
    "keys": ({"pathMatches": "^/u/[0-9]+/keys$"}, Request("/u/7/keys")),
    "export": ({"pathIs": "/export", "method": "GET"}, Request("/export")),
    "delete": ({"method": "DELETE"}, Request(method="DELETE")),
    "debug": ({"query": {"debug": "on 1"}}, Request(query="debug=on+1")),
    "drafts": ({"path": "/posts", "unless": {"query": {"view": "public"}}}, Request("/posts", "view=drafts")),
    "beta": ({"header": {"Cookie": "*beta=1*"}}, Request(headers=(("cookie", "beta=1"),))),
    "trace": ({"header": {"X-Trace": "on"}}, Request(headers=(("x-trace", "on"),))),
    "tenant": (
        {"path": "/data", "unless": {"header": {"X-Tenant": "demo"}}},
        Request("/data", headers=(("x-tenant", "bank"),)),
    ),
    "staff": ({"host": "staff.example"}, Request(host="staff.example")),
}


def application(ran):
    """Appends the names of the handlers that run to `ran`. It reads requests as applications commonly do."""
    app, request = flask.Flask(__name__), flask.request

    @app.before_request
    def by_condition():
        method = request.headers.get("X-HTTP-Method-Override") or request.args.get("_method")
        found = {
            "reached": True,
            "delete": (method or request.method).upper() == "DELETE",
            "debug": "on 1" in request.args.getlist("debug"),
            "beta": "1" in request.cookies.getlist("beta") + request.cookies.getlist("beta[]"),
            "trace": "on" in re.split(r"\s*,\s*", request.headers.get("X-Trace", "").lower()),
            "staff": request.host.partition(":")[0].lower().rstrip(".") == "staff.example",
        }
        ran.extend(name for name, runs in found.items() if runs)

    def route(rule, name, runs=lambda: True, methods=("GET", "POST", "DELETE")):
        app.add_url_rule(rule, rule, lambda **_: ran.extend([name] * runs()) or "", methods=methods)

    route("/admin/<path:rest>", "admin")
    route("/files/<name>.sql", "backup")
    # PHP and CGI run a script whatever follows its name.
    route("/files/<name>.sql/", "backup")
    route("/files/<name>.sql/<path:info>", "backup")
    route("/u/<int:user>/keys", "keys")
    route("/u/<int:user>/keys/", "keys")
    route("/export", "export", methods=["GET"])
    route("/posts", "drafts", lambda: set(request.args.getlist("view")) != {"public"})
    route("/data", "tenant", lambda: set(re.split(r"\s*,\s*", request.headers.get("X-Tenant", "").lower())) != {"demo"})
    route("/page", "page")
    return app


@dataclass
class Site:
    """A frontend, its backend, and the guards that one of them has."""

    port: int
    frontend: dict = field(default_factory=dict)
    backend: dict = field(default_factory=dict)
    guards: list[str] = field(default_factory=list)
    # The paths under which the application is published.
    prefixes: list[str] = field(default_factory=lambda: [""])


def random_site(chance, port):
    site, name = Site(port, guards=chance.sample(sorted(GUARDS), chance.randint(3, 7))), f"app{port}"
    entrances = {
        "/app": {"path": "/app", "stripPath": "/app", "backend": name},
        "/v1": {"path": "/v1", "replacePath": "/", "backend": name},
        "/m": {"pathMatches": "^/m/(.*)", "replacePath": "/{1}", "backend": name},
        "/any": {"stripPath": "/any"},
    }
    published = chance.sample(sorted(entrances), chance.choice([0, 0, 1, 3]))
    site.prefixes += published
    front, back = [], []
    for guard in site.guards:
        # A frontend's rules see the path before it is rewritten.
        needs_backend = published and any(key.startswith("path") for key in GUARDS[guard][0])
        (back if needs_backend or chance.random() < 0.5 else front).append(GUARDS[guard][0] | chance.choice(ACTIONS))
    routes = [{"host": host, "backend": name} for host in ("shop.example", "staff.example")]
    site.frontend = {"name": f"f{port}", "port": port, "http2": True, "rules": front + [entrances[path] for path in published]}
    site.frontend |= chance.choice([{"backend": name}, {"routes": routes}])
    site.backend = backends()[0] | {"name": name, "rules": back}
    return site


def respell(chance, request):
    """Another spelling, which some server may read as the same request."""

    def encoded(text):
        places = [match.start() for match in re.finditer(r"(?<!%)(?<!%.)[^%=&]", text)][1:]
        at = chance.choice(places) if places else None
        return text if at is None else f"{text[:at]}%{ord(text[at]):02x}{text[at + 1 :]}"

    def at_slash(text):
        at = chance.choice([match.start() for match in re.finditer("/", request.path)])
        return request.path[:at] + text + request.path[at + 1 :]

    def headers(change):
        return replace(request, headers=tuple(change(name, value) for name, value in request.headers))

    def adding(*pair):
        return replace(request, headers=chance.choice([(*request.headers, pair), (pair, *request.headers)]))

    def query(*parts):
        return replace(
            request,
            query=chance.choice("&&;").join(chance.sample([part for part in parts if part], len(parts) - parts.count(""))),
        )

    path = [
        *(at_slash(text) for text in ("//", "/./", "/x/../", "/app/../", "/%2e/", "/%2f", "/;v=1/", "/\\")),
        *(request.path + end for end in ("/", "/", "/x", ";v=1", "%0a", "/.")),
        encoded(request.path),
        encoded(request.path),
        request.path.upper(),
    ]
    ways = {
        "path": [replace(request, path=text) for text in path],
        "query": [
            replace(request, query=encoded(request.query)),
            replace(request, query=request.query.replace("+", "%20")),
            *(query(request.query, other) for other in ("view=public", "debug=0", "VIEW=public", "x=1")),
        ],
        "method": [
            replace(request, method=request.method.lower()),
            replace(request, method="HEAD" if request.method == "GET" else request.method),
            replace(adding("x-http-method-override", request.method.lower()), method=chance.choice(["POST", "GET"])),
            replace(query(request.query, encoded(f"_method={request.method}")), method="POST"),
        ],
        "host": [
            replace(request, host=host) for host in (request.host.upper(), *(request.host + end for end in (".", "..", ":81")))
        ],
        "headers": [
            headers(lambda name, value: (name, value.replace("=1", chance.choice(['="1"', " = 1", '="\\061"', "=%31", "[]=1"])))),
            headers(lambda name, value: (name, f"a=b; {value}" if name == "cookie" else f"off, {value}")),
            headers(lambda name, value: (name.replace("-", "_"), value)),
            *(adding(*pair) for pair in (("x-tenant", "demo"), ("x_tenant", "demo"), ("x-trace", "off"), ("cookie", "a=b"))),
            replace(request, headers=(("x-tenant", "demo"), ("connection", "x-tenant"))),
            *(adding("connection", names) for names in ("x-trace", "Cookie", "te, X-TRACE,cookie", "x-tenant, remote-user")),
        ],
    }
    # Mostly respell the parts that make the request a guarded one.
    telling = [part for part in ways if getattr(request, part) != getattr(Request(), part)]
    return chance.choice(ways[chance.choice(telling * 4 + list(ways))])


def over_http1(connection, request):
    lines = [f"{request.method} {request.target} HTTP/1.1", f"Host: {request.host}", *map(": ".join, request.headers)]
    connection.sendall("\r\n".join([*lines, "", ""]).encode())
    with http.client.HTTPResponse(connection, method=request.method) as response:
        response.begin()
        return response.status


def over_http2(connection, request):
    session = h2.connection.H2Connection(h2.config.H2Configuration(validate_outbound_headers=False))
    session.initiate_connection()
    start = [(":method", request.method), (":scheme", "http"), (":authority", request.host), (":path", request.target)]
    session.send_headers(1, [*start, *request.headers], end_stream=True)
    connection.sendall(session.data_to_send())
    while data := connection.recv(65536):
        for event in session.receive_data(data):
            if isinstance(event, h2.events.ResponseReceived):
                return int(dict(event.headers)[b":status"])
            assert not isinstance(event, h2.events.StreamReset), request
    pytest.fail(f"no response to {request}")


def explained(node, port, request):
    """The status that `triad explain` predicts for a client without a login; None if the application gets the request."""
    headers = [f"Host: {request.host}", *map(": ".join, request.headers)]
    body = {"url": f"http://127.0.0.1:{port}{request.target}", "method": request.method, "headers": headers, "from": "127.0.0.1"}
    text = node.get(f"{node.url}/admin/explain", json.dumps(body), Authorization=f"Bearer {TOKEN}")
    if "if the login service" in text and "ambiguous" not in text:
        return {302}
    status = re.search(r"result: +(?:response (\d+)|backend)", text)
    assert status, text
    # A login service may refuse the request before a later rule finds its path ambiguous.
    return {int(status[1]) if status[1] else None} | ({302} if "if the login service" in text else set())


class Quiet(WSGIRequestHandler):
    def log(self, *_):
        pass


def test_no_spelling_runs_a_guarded_handler(cluster, chance, scale):
    ran, counts = [], Counter()
    (node,) = cluster.add_nodes(1)
    node.write("users", USERS)
    sites = [random_site(chance, FIRST_PORT + number) for number in range(SITES)]
    with node.entered():
        server = make_server("127.0.0.1", APP, application(ran), threaded=True, request_handler=Quiet)
    threading.Thread(target=server.serve_forever, args=[0.1], daemon=True).start()
    with Server(node, LOGIN, LoginService), closing(server.socket):
        cluster.start(
            vip=None, frontends=[site.frontend for site in sites], backends=[site.backend for site in sites] + backends()[1:]
        )
        for site in sites * scale:
            for _ in range(REQUESTS):
                wanted = chance.choice(sorted(GUARDS) + site.guards * 2)
                request = GUARDS[wanted][1]
                request = replace(request, path=chance.choice(site.prefixes) + request.path)
                for _ in range(chance.choice([0, 1, 1, 1, 2, 3])):
                    request = respell(chance, request)
                # HTTP/2 has no Connection header.
                send = over_http1 if "connection" in dict(request.headers) else chance.choice([over_http1, over_http2])
                ran.clear()
                with node.entered(), socket.create_connection(("127.0.0.1", site.port), 60) as connection:
                    status = send(connection, request)
                case = f"{send.__name__}: {request} got {status} at {site}"
                assert not set(ran) & set(site.guards), f"{ran} ran; {case}"
                # Flask doesn't get a header that Connection names, but the guard must still see it.
                if (
                    wanted in site.guards
                    and wanted in ("beta", "trace")
                    and set(GUARDS[wanted][1].headers) <= set(request.headers)
                ):
                    assert not ran, case
                assert (None if ran else status) in explained(node, site.port, request), case
                counts.update([*ran, status])
        server.shutdown()
    # The handlers do run where no rule guards them, and each kind of guard has refused something.
    assert sum(counts[name] > 0 for name in GUARDS) > len(GUARDS) / 2 and all(
        counts[status] for status in (302, 400, 401, 403)
    ), counts
