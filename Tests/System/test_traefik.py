"""Triad and a real Traefik read the same labels. Each request gets the same container, path, status and headers from both,
unless Triad refuses the container and names the label."""

import base64
import itertools
import json
from contextlib import closing

import pytest

from harness import VIP, wait
from harness.docker import StandIn, fetch, labels

pytestmark = [pytest.mark.slow, pytest.mark.needs("traefik")]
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
    "checked": ["services.NAME.loadbalancer.healthcheck.path=/health", "services.NAME.loadbalancer.sticky.cookie.name=lb"],
}
REFUSED = {
    "regex": (chain("replacepathregex.regex=^/a\nreplacepathregex.replacement=/b"), "replacepathregex"),
    "method": (second("HOST && Method(`POST`)"), "Method"),
    "order": (chain(STRIP, LOGIN), "wouldn't see"),
    "cors": (chain(headers("accessControlAllowOriginList=*")), "accessControlAllowOriginList"),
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
    engine.host.spawn("traefik", *private, "traefik", *(f"--{option}" for option in options))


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
        differences = []
        for name, scheme, (path, fields, body) in itertools.product(SERVED, ["", "https://"], REQUESTS):
            url = f"{scheme}{name}.apps.test{path}"
            ours, theirs = (essence(fetch(cluster.client, url, fields, body, at)) for at in (VIP, engine.host.address))
            if ours != theirs:
                differences.append(f"{url} {list(fields)}: only Triad {ours - theirs}, only Traefik {theirs - ours}")
        assert not differences, f"{len(differences)} differences:\n" + "\n".join(differences)
