"""Triad and a real Traefik read the same labels. Each request gets the same container, path, status and headers from both,
unless Triad refuses the container and names the label. The same holds for Traefik's own configuration, once printed."""

import base64
import itertools
import json
import shutil
import socket
from contextlib import closing

import pytest

from harness import VIP, wait
from harness.docker import SERVER, RealEngine, StandIn, fetch, labels
from harness.manual import parse

USERS = "basicauth.users=ann:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/,bob:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
STRIP, REDIRECT = "stripprefix.prefixes=/api", "redirectscheme.scheme=https"
LOGIN = "forwardauth.address=http://login:8000/verify?a=b\nforwardauth.authResponseHeaders=Remote-User,X-Test"
SECURITY = "frameDeny=true contentTypeNosniff=true browserXssFilter=true referrerPolicy=same-origin stsSeconds=9 stsPreload=true"
CUSTOM = "customRequestHeaders.X-Test= customRequestHeaders.X-Env=live customResponseHeaders.X-Powered-By="


def chain(*middlewares):
    """The labels of these middlewares, each with one option on a line, for the router `web`."""
    options = [f"middlewares.NAME{n}.{option}" for n, one in enumerate(middlewares) for option in one.split("\n")]
    return [*options, "routers.web.middlewares=" + ", ".join(f"NAME{n}@docker" for n in range(len(middlewares)))]


def headers(options):
    return "\n".join(f"headers.{option}" for option in options.split())


def second(rule, *more):
    """A second router, to the container's other port."""
    services = ["services.NAME1.loadbalancer.server.port=8000", "services.NAME2.loadBalancer.server.port=9000"]
    own = [f"rule={rule}", "service=NAME2", "entrypoints=web", *more]
    return [*services, "routers.web.service=NAME1", *(f"routers.NAME2.{option}" for option in own)]


SECURE = ["routers.web.entrypoints=websecure", "routers.web.tls=true"]
SERVED = {
    "login": [],
    "secure": SECURE,
    "anywhere": ["routers.web.entrypoints=web,websecure", "routers.web.tls=true"],
    "prefix": second("HOST && PathPrefix(`/api`)"),
    "exact": second('HOST && (Path("/api") || Path(`/`) || PathPrefix(`/api/v1/`))'),
    "priority": second("HOST && PathPrefix(`/api`)", "priority=1"),
    "except": ["routers.web.rule=HOST && !PathPrefix(`/api`)"],
    "rest": second("HOST && !(Path(`/api`) || PathPrefix(`/api/v1`))"),
    "narrow": ["routers.web.rule=PathPrefix(`/api/`) && (Host(`other.apps.test`) || HOST)"],
    "redirect": chain(REDIRECT) + second("HOST", "entrypoints=websecure", "tls=true"),
    "permanent": chain(f"{REDIRECT}\nredirectscheme.permanent=true\nredirectscheme.port=8443"),
    "strip": chain(STRIP),
    "strips": chain("stripPrefix.prefixes=/api/v1/, /api"),
    "password": chain(STRIP, USERS),
    "realm": chain(f"{USERS}\nbasicauth.realm=staff\nbasicauth.removeheader=true"),
    "allowed": chain("ipallowlist.sourcerange=192.0.2.1, 10.80.0.9/24"),
    "denied": chain("ipwhitelist.sourcerange=192.0.2.0/24", USERS),
    "sso": chain(LOGIN, STRIP),
    "custom": chain(headers(CUSTOM)),
    "security": chain(headers(SECURITY)),
    "hsts": chain(headers(f"{SECURITY} stsIncludeSubdomains=true customFrameOptionsValue=SAMEORIGIN")) + SECURE,
    "twice": chain(*(headers(f"customRequestHeaders.X-A={n} customResponseHeaders.X-B={n}") for n in (1, 2))),
    "compress": chain("compress=true"),
    "borrowed": chain("chain.middlewares=password1,strip0"),
    "regex": chain("replacepathregex.regex=^/a\nreplacepathregex.replacement=/b"),
    "cors": chain(headers("accessControlAllowOriginList=*")),
    "added": chain("addprefix.prefix=/v2"),
    "moved": chain("redirectregex.regex=^https?://(.*)/api/(.*)\nredirectregex.replacement=https://www.${1}/new/${2}"),
    "limited": chain("ratelimit.average=1000\nratelimit.burst=1000", "retry.attempts=2"),
    "checked": ["services.NAME.loadbalancer.healthcheck.path=/health", "services.NAME.loadbalancer.sticky.cookie.name=lb"],
}
REFUSED = {
    "method": (second("HOST && Method(`POST`)", "middlewares=strip0"), "Method"),
    "order": (chain(STRIP, LOGIN), "wouldn't see"),
}
PATHS = ["/", "/api", "/api/", "/apix", "/api?q=%20", "/api/v1/a%20b?c", "/API"]
FORGED = {"X-Real-Ip": "192.0.2.1", "X-Forwarded-For": "192.0.2.1", "X-Forwarded-Prefix": "/x", "X-Forwarded-Port": "1"}
KNOWN = {"Authorization": "Basic " + base64.b64encode(b"bob:password").decode(), "Cookie": "a=b", "X-Test": "1"}
REQUESTS = [
    *((path, KNOWN, None) for path in PATHS),
    ("/api", {}, None),
    ("/api/x", KNOWN, b"body"),
    ("/", KNOWN | FORGED | {"Remote-User": "eve"}, None),
    ("/", {"Accept-Encoding": "gzip"}, None),
]


def essence(response):
    """Without the headers in which each proxy names itself, and without the form of its own pages."""
    seen, fields = response.seen, dict(response.headers)
    received = {
        name: value for name, value in seen.pop("headers", {}).items() if name not in ("x-request-id", "x-forwarded-server")
    }
    for name, separator in (("www-authenticate", ","), ("set-cookie", "=")):
        fields[name] = fields.get(name, "").partition(separator)[0]
    ignored = {"date", "content-length", "transfer-encoding", "x-request-id"}
    # Triad also protects shared caches from a sticky cookie, and from the uncompressed form of a response.
    ignored |= {"cache-control"} if fields["set-cookie"] else set() if "content-encoding" in fields else {"vary"}
    kept = set(fields) - ignored if response.status == 200 else {"location", "www-authenticate"}
    assert response.status
    return {response.status, *seen.items(), *received.items(), *(("response", name, fields.get(name)) for name in kept)}


def start_traefik(cluster, engine, certificate):
    tls = {"tls": {"certificates": [{"certFile": certificate["file"], "keyFile": certificate["keyFile"]}]}}
    (cluster.folder / "tls.yaml").write_text(json.dumps(tls))
    # In place of Docker's name server.
    (cluster.folder / "hosts").write_text("172.17.0.2 login\n")
    private = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', cluster.folder / "hosts"]
    options = ["global.checkNewVersion=false", "entrypoints.web.address=:80", "entrypoints.websecure.address=:443"]
    options += [f"providers.docker.endpoint={engine.url}", f"providers.file.filename={cluster.folder}/tls.yaml"]
    engine.host.spawn("traefik", *private, "traefik", *(f"--{option}" for option in options), DOCKER_HOST=engine.url)


@pytest.mark.slow
@pytest.mark.needs("traefik")
def test_both_treat_every_request_alike(cluster):
    certificate = cluster.certify("site", "DNS:*.apps.test")
    frontends = [{"name": "http", "port": 80, "hideHeaders": []}, {"name": "https", "port": 443, "tls": True, "hideHeaders": []}]
    cluster.lengthen_lease()
    sections = {"frontends": frontends, "backends": None, "certificates": [certificate], "docker": {"names": ["*.apps.test"]}}
    (node,) = cluster.start(cluster.add_nodes(1), **sections)
    with closing(StandIn(cluster, cluster.servers)) as engine:
        for name, lines in (SERVED | {name: lines for name, (lines, _) in REFUSED.items()}).items():
            own = [line.replace("NAME", name).replace("HOST", f"Host(`{name}.apps.test`)") for line in lines]
            found = labels(name, "routers.web.entrypoints=web", *own)
            # Traefik's routers have one name space.
            engine.start(name, {key.replace(".web.", f".{name}."): value for key, value in found.items()})
        start_traefik(cluster, engine, certificate)
        engine.start_agent("--url", node.address)
        wait("Traefik", lambda: fetch(cluster.client, "checked.apps.test", at=engine.host.address).status == 200)

        def decided():
            found = {one["container"]: one for one in node.status()["containers"] if one["state"] != "waiting"}
            return len(found) == len(SERVED | REFUSED) and found

        listed = wait("Triad", decided)
        assert [listed[name] for name in SERVED if listed[name]["state"] != "served"] == []
        for name, (_, label) in REFUSED.items():
            assert label in listed[name]["reason"] and fetch(cluster.client, f"{name}.apps.test").status == 503
        compare(cluster, engine, SERVED)


def compare(cluster, engine, names, allowed=frozenset()):
    differences = []
    for name, scheme, (path, fields, body) in itertools.product(names, ["", "https://"], REQUESTS):
        url = f"{scheme}{name}.apps.test{path}"
        ours, theirs = (essence(fetch(cluster.client, url, fields, body, at)) for at in (VIP, engine.host.address))
        if (ours ^ theirs) - allowed:
            differences.append(f"{url} {list(fields)}: only Triad {ours - theirs}, only Traefik {theirs - ours}")
    assert not differences, f"{len(differences)} differences:\n" + "\n".join(differences)


STATIC = """
global: { checkNewVersion: false }
providers:
  docker: { endpoint: "ENGINE", exposedByDefault: false }
  file: { directory: "FOLDER/rules" }
entryPoints:
  plain: { address: ":80", http: PLAIN }
  public:
    address: ":443"
    asDefault: true
    http: { tls: {}, middlewares: [lan@file, marked@file] }
"""
DYNAMIC = """
http:
  middlewares:
    lan: { ipAllowList: { sourceRange: [192.0.2.1, {{ env "LAN" }}] } }
    office: { ipallowlist: { sourcerange: [192.0.2.0/24] } }
    marked:
      headers: &marks
        customRequestHeaders: { X-Env: live, X-Test: "" }
    framed: { headers: { <<: *marks, frameDeny: true } }
    strip: { stripPrefix: { prefixes: [/api] } }
    gzip: { compress: {} }
    secured: { chain: { middlewares: [staff@docker, strip] } }
"""
FILE_MIDDLEWARES = ["office", "framed", "gzip", "secured"]


def describe_traefik(cluster, engine, plain):
    """Writes Traefik's files, and lists its container. Returns its arguments, of which it ignores the second."""
    folder = cluster.folder
    certificate = cluster.certify("site", "DNS:*.apps.test")
    tls = {"tls": {"certificates": [{"certFile": certificate["file"], "keyFile": certificate["keyFile"]}]}}
    (folder / "rules/more").mkdir(parents=True)
    (folder / "rules/more/tls.yaml").write_text(json.dumps(tls))
    (folder / "rules/middlewares.yml").write_text(DYNAMIC)
    (folder / "static.yml").write_text(
        STATIC.replace("PLAIN", plain).replace("ENGINE", engine.url).replace("FOLDER", str(folder))
    )
    arguments = [f"--configFile={folder}/static.yml", "--entrypoints.public.http.middlewares=office@file"]
    own = {"traefik.enable": "true", "traefik.http.middlewares.staff.basicauth.users": USERS.partition("=")[2]}
    engine.api.add("edge", own, "172.17.1.1", [80, 443], image={"org.opencontainers.image.title": "Traefik"})
    edge = engine.api.containers["edge"]
    edge |= {"Path": "traefik", "Args": arguments, "Mounts": [{"Source": str(folder), "Destination": str(folder)}]}
    edge["Config"]["Env"] = ["LAN=10.0.0.0/8"]
    edge["HostConfig"]["PortBindings"] = {f"{port}/tcp": [{"HostPort": str(port)}] for port in (80, 443)}
    return arguments


def print_file(cluster, engine):
    printed = engine.host.run(cluster.binary, "docker", "--print", DOCKER_HOST=engine.url)
    printed.expect()
    return printed.out


@pytest.mark.slow
@pytest.mark.needs("traefik")
@pytest.mark.parametrize("plain", ["{ redirections: { entryPoint: { to: public } } }", "{ middlewares: [staff@docker] }"])
def test_the_printed_file_does_what_traefik_does(cluster, plain):
    sites = {name: ["routers.web.entrypoints=plain,public", f"routers.web.middlewares={name}@file"] for name in FILE_MIDDLEWARES}
    sites["default"] = []
    with closing(StandIn(cluster, cluster.servers)) as engine:
        for name, lines in sites.items():
            engine.start(name, {key.replace(".web.", f".{name}."): value for key, value in labels(name, *lines).items()})
        engine.host.spawn(
            "traefik", "traefik", *describe_traefik(cluster, engine, plain), LAN="10.0.0.0/8", DOCKER_HOST=engine.url
        )
        wait("Traefik", lambda: fetch(cluster.client, "https://secured.apps.test", at=engine.host.address).status == 401)
        printed = parse(print_file(cluster, engine))
        # Without an event, Traefik keeps the labels that Triad must do without.
        edge = engine.api.containers.pop("edge")
        sections = {key: printed[key] for key in ("certificates", "docker", "timeouts", "limits")}
        frontends = [one | {"hideHeaders": []} for one in printed["frontends"]]
        cluster.lengthen_lease()
        (node,) = cluster.start(cluster.add_nodes(1), frontends=frontends, backends=None, **sections)
        engine.start_agent("--url", node.address)
        wait("Triad", lambda: [one["state"] for one in node.status()["containers"]] == ["served"] * len(sites))
        compare(cluster, engine, sites, allowed={301, 308})
        engine.api.containers["edge"] = edge
        engine.check("--url", node.address).expect("No guard would be lost")


@pytest.mark.needs("openssl")
def test_one_machine_starts_from_the_printed_file_and_keeps_its_guards(cluster):
    file = cluster.folder / "etc/triad.json5"
    file.parent.mkdir()
    with closing(StandIn(cluster, cluster.servers)) as engine:
        engine.start("shop", labels("shop", "routers.web.entrypoints=plain,public"))
        describe_traefik(cluster, engine, "{ middlewares: [office@file] }")
        engine.check().expect("guard: middleware office@file on entry point plain", code=1)
        with engine.host.entered():
            application = socket.create_server(("127.0.0.1", 8084))
        with application:
            file.write_text(print_file(cluster, engine))
            engine.check("--config", file).expect("No guard would be lost")
            engine.api.remove("edge")
            node = engine.host.spawn("node", cluster.binary, "init", "--run", "--docker", "", "--directory", file.parent)
            node.wait_for("this machine is node n1")
            engine.start_agent("--url", "127.0.0.1:8085", "--token-file", file.parent / "admin.token")
            wait("the site", lambda: fetch(cluster.client, "https://shop.apps.test", at=engine.host.address).outcome == "shop")
            assert fetch(cluster.client, "shop.apps.test", at=engine.host.address).status == 403


def test_the_printed_file_admits_the_same_clients(cluster):
    """The client is in a trusted network, the login service has no labels, and one site is on the host's network."""
    file = cluster.folder / "etc/triad.json5"
    file.parent.mkdir()
    guards = {"panel": "ipallowlist.sourcerange=192.0.2.1", "slow": "ratelimit.average=1\nratelimit.period=1h", "sso": LOGIN}
    with closing(StandIn(cluster, cluster.servers)) as engine:
        host = engine.host
        host.ip("link add docker0 type bridge", "address add 172.17.0.1/32 dev docker0", "link set docker0 up")
        engine.start("login", {})
        for name, middleware in guards.items():
            found = labels(name, *(line.replace("NAME", name) for line in chain(middleware)))
            engine.start(name, {key.replace(".web.", f".{name}."): value for key, value in found.items()})
        home = host.spawn("home", *SERVER, "home", "0.0.0.0:7000")
        home.wait_for("ready")
        engine.api.add("home", labels("home"), "", [7000], pid=home.popen.pid, network="host")
        engine.api.add("edge", {}, "172.17.1.1", [80], image={"org.opencontainers.image.title": "Traefik"})
        options = ["providers.docker", "entrypoints.web.address=:80", "entrypoints.web.forwardedHeaders.trustedIPs=10.0.0.0/8"]
        engine.api.containers["edge"] |= {"Path": "traefik", "Args": [f"--{option}" for option in options]}
        engine.api.containers["edge"]["HostConfig"]["PortBindings"] = {"80/tcp": [{"HostPort": "80"}]}
        file.write_text(print_file(cluster, engine))
        engine.check("--config", file).expect("No guard would be lost")
        engine.api.remove("edge")
        host.spawn("node", cluster.binary, "init", "--run", "--directory", file.parent).wait_for("this machine is node n1")
        engine.start_agent("--url", "127.0.0.1:8084", "--token-file", file.parent / "admin.token")

        def get(name, client="192.0.2.1", **fields):
            return fetch(cluster.client, f"{name}.apps.test", {"X-Forwarded-For": client} | fields, at=host.address)

        wait("the sites", lambda: get("home").outcome == "home" and get("sso", Cookie="a=b").outcome == "sso")
        assert [get("sso").status, get("panel").status] == [401, 403]
        assert [get("slow", client).status for client in ("192.0.2.1", "192.0.2.2")] == [200, 429]
        assert get("home").seen["headers"]["x-real-ip"] == "192.0.2.1"
        connections = host.run("ss", "-Htn", "state", "established", "sport = :7000").expect()
        assert "172.17.0.1" in connections and "127.0.0.1" not in connections


@pytest.mark.slow
@pytest.mark.needs("traefik", "dockerd")
def test_a_real_engine_sends_files_that_are_in_no_volume(cluster):
    folder = cluster.folder / "conf"
    (folder / "rules/büro").mkdir(parents=True)
    (folder / "real.txt").write_text(DYNAMIC)
    (folder / "rules/büro/a link.yml").symlink_to("../../real.txt")
    (folder / "traefik.yml").write_text(
        "global: { checkNewVersion: false }\nproviders: { docker: {}, file: { directory: rules } }"
    )
    with closing(RealEngine(cluster, cluster.servers)) as engine:
        image = engine.docker("import", "-", stdin="\0" * 1024)
        options = [f"--volume={shutil.which('traefik')}:/traefik:ro", "--workdir=/conf", "--env=LAN=10.0.0.0/8", "-p8080:80"]
        engine.docker("create", "--name=edge", *options, image, "/traefik")
        engine.docker("cp", f"{folder}/.", "edge:/conf")
        engine.docker("start", "edge")
        printed = parse(print_file(cluster, engine))
        assert printed["frontends"] == [{"name": "http", "port": 8080}]
        assert printed["docker"]["policies"]["lan@file"] == {"ipAllowList.sourceRange": "192.0.2.1,10.0.0.0/8"}
