"""The one configuration that uses all features together. Its switches are facts of the model."""

from collections.abc import Container

from harness import Config

# Each server's host runs all services.
SERVERS = {"a": "10.80.0.21", "b": "10.80.0.22"}
# Only this client may use /admin.
OFFICE = "10.80.0.50"
ROUTER = "10.80.0.1"
# The frontends' ports. Servers use the same ones for TCP and UDP. `floating` is no frontend, but a service on every node.
PORTS = {"http": 80, "https": 443, "tcp": 7000, "kernel": 7001, "db": 7002, "kerneldb": 7003, "udp": 53, "floating": 7100}
# The servers' ports of the HTTP applications.
SITES = {"shop": 8080, "shop2": 8081, "app": 8082, "wiki": 8083, "login": 8084, "blog": 8085}
# The two versions that `deploy` alternates between. They run on the router, which no other operation touches.
RELEASES = {"blue": 8086, "green": 8087}
# The containers of box.test have the names of the servers, but run on a host of their own.
DOCKER_HOST, CONTAINER_PORTS = "10.80.0.23", {"a": 8086, "b": 8087}
LEADERSHIP_PORT = 7200
LAST_NODE = "last-node"
# `apply` and `reload` turn these on and off.
SETTINGS = ["compress", "guard", "header", "new-port", "timeout", LAST_NODE]
SETTINGS += ["adaptive", "applications", "backend-rules", "docker", "keep-source"]
# The sizes of chunked uploads, by path. Both exceed one buffer, and the second exceeds the limit of "applications".
UPLOADS, UPLOAD_MAX = {"/app/upload": 20_000, "/app/video": 30_000}, 24 << 10

# The kernel answers a `tcp` check, so a server that stalls stays up.
CHECK = {"type": "tcp", "interval": "1s", "timeout": "3s", "rise": 1, "fall": 3}


def pool(name: str, port: int, **keys: object) -> Config:
    servers = [{"id": server, "address": f"{address}:{port}"} for server, address in SERVERS.items()]
    return {"name": name, "check": CHECK, "servers": servers} | keys


def sections(facts: Container[str], certificate: Config, blocklist: str) -> Config:
    """The sections of the file, other than those that every test cluster has."""
    login: list[Config] = [
        {"forwardAuth": {"backend": "login", "path": "/verify", "copyHeaders": ["Remote-Groups"]}},
        {"path": "/staff", "unless": {"header": {"Remote-Groups": "staff"}}, "answer": 403},
    ]
    rules: list[Config] = [
        *[{"setResponseHeaders": {"X-Marked": "yes"}}] * ("header" in facts),
        {"fromFile": blocklist, "answer": 403},
        *[{"path": "/admin", "notFrom": [OFFICE], "answer": 403}] * ("guard" in facts),
        {"query": {"debug": "1"}, "answer": 403},
        *[rule | {"host": "wiki.test"} for rule in login if "backend-rules" not in facts],
        {"host": "shop.test", "path": "/app", "stripPath": "/app", "backend": "app"},
    ]
    routes = [{"host": f"{site}.test", "backend": site} for site in ("wiki", "blog", "release")]
    web: Config = {"backend": "shop", "routes": routes, "rules": rules} | ({"compress": True} if "compress" in facts else {})
    kernel: Config = {"mode": "tcp", "forward": "kernel"}
    keeping = kernel | ({"keepSource": True} if "keep-source" in facts else {})
    streams = {"tcp": {"mode": "tcp"}, "kernel": keeping, "db": {"mode": "tcp"}, "kerneldb": kernel, "udp": {"mode": "udp"}}
    reject = [{"fromFile": blocklist, "reject": True}]
    application: Config = {
        "bufferBody": f"{UPLOAD_MAX}B",
        "limits": {"requestBody": f"{UPLOAD_MAX}B"},
        "waitForServer": "1s",
        "rules": [{"rewriteLocation": True, "replaceResponseHeaders": {"X-Edited": {"^no$": "yes"}}}],
    }
    leadership: Config = {"fitnessHold": "10m", "checks": [CHECK | {"name": "own", "address": f"127.0.0.1:{LEADERSHIP_PORT}"}]}
    return {
        "adaptive": "adaptive" in facts,
        "certificates": [certificate],
        "docker": {"names": ["box.test"], "publishedPorts": True} if "docker" in facts else None,
        "resolvers": {"servers": [ROUTER]},
        "leadership": leadership | ({"withoutQuorum": "serve"} if LAST_NODE in facts else {}),
        "timeouts": {"connect": "3s", "queue": "15s", "request": "30s", "server": "25s" if "timeout" in facts else "20s"},
        "frontends": [
            {"name": "http", "port": PORTS["http"]} | web,
            {"name": "https", "port": PORTS["https"], "tls": True} | web,
            *({"name": name, "port": PORTS[name], "backend": name, "rules": reject} | keys for name, keys in streams.items()),
        ],
        "backends": [
            pool("shop", SITES["shop2" if "new-port" in facts else "shop"]),
            pool("app", SITES["app"]) | (application if "applications" in facts else {}),
            pool("wiki", SITES["wiki"]) | ({"rules": login} if "backend-rules" in facts else {}),
            pool("login", SITES["login"]),
            {"name": "release", "check": CHECK, "servers": [{"id": "blue", "address": f"{ROUTER}:{RELEASES['blue']}"}]},
            {"name": "blog", "check": CHECK, "discover": {"name": "blog.test.", "port": SITES["blog"]}},
            *(pool(name, PORTS[name], onDown="reset") for name in ("tcp", "kernel")),
            *(pool(name, PORTS[name], onDown="reset", balance="single") for name in ("db", "kerneldb")),
            pool("udp", PORTS["udp"], check=CHECK | {"port": PORTS["tcp"]}),
        ],
    }


# Harmful edits of the file: the text to replace everywhere, and its replacement.
MISTAKES = {
    "balance": ('"single"', '"roundrobin"'),
    "login-path": ('"/verify"', '"/verfy"'),
    "query-guard": ('"debug"', '"debgu"'),
    "server-port": (f':{SITES["app"]}"', ':8099"'),
    "check-port": (f':{LEADERSHIP_PORT}"', ':7299"'),
}
