"""Two valid configurations for each key of the manual, which differ in that key.

A key whose form and default suggest another value needs no entry here. Any other new key fails `test_keys.py` until it has one.
"""

import copy
import re
from dataclasses import dataclass
from typing import Any

WEB, OTHER, SECURE = 8080, 8081, 8443
TRUE, OWN = ["/bin/true"], ["127.0.0.0/8"]
SHOP, BLOG = ({"file": f"../{name}.crt", "keyFile": f"../{name}.key"} for name in ("shop", "blog"))
VIP = {"address": "10.80.0.100/32", "interface": "eth0"}
PEERS = [{"id": "n1", "address": "127.0.0.1"}, {"id": "n2", "address": "127.0.0.2"}, {"id": "n3", "address": "127.0.0.3"}]
FILES = {
    "users": "ann:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n",
    "own.txt": "127.0.0.0/8\n",
    "page.html": "<p>Sorry</p>\n",
    "password": "abcd" * 11 + "\n",
    "dns.env": "DNS_TOKEN=abcd\n",
    "update.env": "RFC2136_NAMESERVER=127.0.0.1:1\n",
    "alerts.txt": "json://127.0.0.1:1/\n",
    "password2": "efgh" * 11 + "\n",
}


def servers(port: int, name: str = "a") -> list[dict[str, str]]:
    return [{"id": name, "address": f"127.0.0.1:{port}"}]


FAST = {"interval": "100ms", "timeout": "2s"}
BASE: dict[str, Any] = {
    "cluster": "test",
    "data": "data",
    "workers": 1,
    "nodes": PEERS[:1],
    # With the default lease, a starved node would lose its own quorum.
    "gossip": {"keyFile": "gossip.key", "lease": "3s", "electionTimeout": ["4s", "5s"]},
    "status": {"tokenFile": "admin.token"},
    "certificates": [SHOP],
    "acme": {"directory": "https://127.0.0.1:1/"},
    "resolvers": {"servers": ["127.0.0.1:1"]},
    "frontends": [
        {"name": "http", "port": 80, "backend": "web", "rules": [{"path": "/rule", "setResponseHeaders": {"X-Rule": "1"}}]},
        {"name": "https", "port": 443, "backend": "web", "tls": {}},
        {"name": "tcp", "port": 5432, "backend": "other", "mode": "tcp"},
    ],
    "backends": [
        {"name": "web", "servers": servers(WEB), "check": {"type": "http"} | FAST},
        {"name": "other", "servers": servers(OTHER), "check": {"type": "tcp"} | FAST},
    ],
}


@dataclass
class With:
    """A key's new value, and what both configurations need for it: by path, which begins at the key's object or with `/`."""

    value: object
    needs: dict[str, Any]


def of_type(kind: str, value: object) -> With:
    return With(value, {"type": kind})


CONDITIONS = {"from": OWN, "notFrom": OWN, "fromFile": "own.txt", "notFromFile": "own.txt"}
HEADERS = {"X-Test": "set"}
LOGIN = {"backend": "other", "path": "/verify"}
PASSWORD = {"user": "ann", "passwordFile": "password"}
TOKEN = {"name": "ci", "file": "password", "may": ["deploy", "docker"], "address": "10.80.0.1"}
TOKEN |= {"backends": ["web"], "networks": ["10.80.0.0/16"]}
MUTUAL = {"clientCA": SHOP["file"]}
ORDERED = {"/certificates": [{"names": ["a.example"], "acme": True}, SHOP]}
SITE: dict[str, Any] = {"/backends/0/servers": None, "/backends/0/check": None, "/backends/0/files": {}}
SCALING = {"min": 1, "max": 3, "requestsPerServer": 1000}
TIMEOUTS = dict.fromkeys(
    ["request", "client", "keepAlive", "queue", "connect", "server", "tunnel", "halfClosed", "idleServer"], "7s"
)

# By section of the manual: the path of an object, what that object needs, and the new values of its keys.
# fmt: off
SECTIONS: dict[str, tuple[str, dict[str, Any], dict[str, Any]]] = {
    "Top level": ("", {}, {
        "cluster": "other", "nodes": PEERS, "vip": VIP, "gossip": BASE["gossip"] | {"port": 7947}, "data": "data2",
        "status": {"tokenFile": "admin.token", "names": ["a.example"]}, "certificates": [BLOG], "acme": {}, "workers": 2,
        "frontends": BASE["frontends"][1:], "backends": BASE["backends"][::-1], "resolvers": {"servers": ["127.0.0.1:2"]},
        "leadership": {"fitnessHold": "3s"}, "timeouts": {"server": "9s"}, "limits": {"headers": 9}, "log": {"format": "json"},
        "notify": {"command": TRUE}, "alerts": {"command": TRUE}, "docker": {"names": ["a.example"]}}),
    "docker": ("docker", {"/docker": {"names": ["a.example"]}}, {
        "names": ["b.example"], "shared": ["a.example"], "entrypoints": {"web": "http"}, "acme": True, "relayClients": OWN,
        "defaultEntrypoints": ["web"], "tlsOptions": ["modern"], "tlsEntrypoints": ["web"], "loginServices": ["sso:80"],
        "frontendPolicies": With({"http": ["zip"]}, {"policies": {"zip": {"compress": "true"}}}),
        "policies": {"lan": [{"notFrom": OWN, "answer": 403}]}, "relayPorts": "21000-21999", "defaultHost": "{service}.example"}),
    "nodes[]": ("nodes/0", {}, {
        "id": With([PEERS[0], PEERS[1] | {"id": "n4"}, PEERS[2]], {}), "address": "127.0.0.9", "gossipPort": 7947,
        "statusPort": 8085, "machine": "pve1", "interface": With("eth1", {"/vip": VIP}),
        "votesOnly": With([*PEERS[:2], PEERS[2] | {"votesOnly": True}], {})}),
    "vip": ("vip", VIP, {
        "address": "10.80.0.101/32", "interface": "eth1", "routes": [{"to": "10.9.0.0/16"}], "platform": "/bin/true"}),
    "vip.routes[]": ("vip/routes/0", {"/vip": VIP | {"routes": [{"to": "10.9.0.0/16"}]}}, {
        "to": "10.8.0.0/16", "via": "10.80.0.1", "metric": 5}),
    "gossip": ("gossip", {}, {"keyFile": "gossip2.key", "lease": "2s", "electionTimeout": ["5s", "6s"]}),
    "status": ("status", {}, {
        "address": "0.0.0.0", "tokenFile": "admin2.token", "user": With("bob", PASSWORD), "names": ["a.example"],
        "passwordFile": With("password2", PASSWORD), "tokens": [TOKEN], "readers": OWN}),
    "status.tokens[]": ("status/tokens/0", {"/status/tokens": [TOKEN]}, {
        "name": "cd", "file": "password2", "may": ["deploy", "docker", "evacuate"], "backends": ["other"],
        "networks": ["10.80.0.0/24"], "address": "10.80.0.2", "names": ["a.example"]}),
    "leadership": ("leadership", {}, {"gateway": "10.80.0.1", "checks": [{"name": "a", "command": TRUE}]}),
    "leadership.checks[]": ("leadership/checks/0", {"/leadership": {"checks": [{"name": "a", "type": "tcp",
        "address": f"127.0.0.1:{WEB}"}]}}, {
        "name": "b", "command": With(["/bin/false"], {"type": None, "address": None, "command": TRUE}), "type": "http",
        "address": "127.0.0.1:1", "timeout": "3s"}),
    "certificates[]": ("certificates/0", {}, {
        "file": With("../blog.pem", {"file": "../shop.pem", "keyFile": None}), "keyFile": "../shop.pem",
        "names": With(["b.example"], ORDERED), "acme": With({"email": "a@a.example"}, ORDERED)}),
    "acme": ("acme", {}, {
        "directory": "https://127.0.0.1:2/", "staging": With(True, {"directory": None}), "caFile": SHOP["file"],
        "account": {"id": "a", "keyFile": "password"}, "dns": {"command": TRUE}, "profile": "shortlived"}),
    "acme.account": ("acme/account", {"id": "a", "keyFile": "password"}, {"id": "b", "keyFile": "password2"}),
    "acme.dns": ("acme/dns", {"command": TRUE}, {
        "command": ["/bin/false"], "credentialsFile": "dns.env", "resolvers": ["127.0.0.1:1"], "wait": "5s",
        "provider": BASE["acme"] | {"dns": {"provider": "rfc2136", "credentialsFile": "update.env"}}}),
    "frontends[]": ("frontends/0", {}, {
        "name": "www", "address": "127.0.0.1", "port": 81, "mode": With("tcp", {"rules": None}), "backend": "other",
        "forward": With("kernel", {"rules": None, "mode": "tcp", "/vip": VIP, "/backends/0/servers/0/address": "10.80.0.1:80"}),
        "keepSource": With(True, {"rules": None, "mode": "tcp", "forward": "kernel", "/vip": VIP,
        "/backends/0/servers/0/address": "10.80.0.1:80"}),
        "routes": [{"path": "/rule", "backend": "other"}], "rules": [{"path": "/rule", "answer": 403}], "acceptProxy": OWN,
        "perSource": {"requestRate": "1/h"}, "maxConnections": 50, "trustedProxies": OWN, "hideHeaders": [], "compress": True,
        "trustedHeaders": With(["X-Forwarded-Proto"], {"trustedProxies": OWN}), "tls": True, "http2": True,
        "errorPages": With({"403": "page.html"}, {"rules/0/answer": 403}), "redirect": "https", "timeouts": {"client": "7s"},
        "minimumRate": "1B"}),
    "frontends[].tls": ("frontends/1/tls", {}, {
        "acme": With(True, {"/frontends/1/routes": [{"host": "a.example", "backend": "web"}]}),
        "certificates": [BLOG], "defaultCertificate": "shop.example", "ciphers": ["ECDHE-ECDSA-AES256-GCM-SHA384"],
        "cipherSuites": ["TLS_AES_256_GCM_SHA384"], "clientCA": BLOG["file"], "clientCertificate": With("optional", MUTUAL),
        "forwardCertificate": With(True, MUTUAL), "alpn": With(["http/1.1"], {"/frontends/1/mode": "tcp"})}),
    "frontends[].compress": ("frontends/0/compress", {"minSize": "1B"}, {"encodings": ["br"], "types": ["image/png"]}),
    "frontends[].routes[]": ("frontends/0/routes/0", {"/frontends/0/routes": [{"path": "/rule", "backend": "other"}]}, {
        "host": "blog.example", "path": "/else", "backend": "web",
        "sni": With("blog.example", {"/frontends/0/mode": "tcp", "/frontends/0/rules": None, "path": None,
        "sni": "shop.example"})}),
    "frontends[].rules[]": ("frontends/0/rules/0", {}, CONDITIONS | {
        "host": "blog.example", "path": "/else", "pathIs": With("/rule", {"path": None}), "pathEnds": ".css", "method": "POST",
        "header": {"X-Test": "b"}, "query": {"a": "2"}, "pathMatches": With("css$", {"path": None}), "hostMatches": "^blog",
        "headerMatches": {"X-Test": "^b"}, "scheme": "https", "unless": {"method": "GET"}, "redirect": "/else",
        "status": With(301, {"redirect": "/else"}), "answer": 403, "body": With("no", {"answer": 403}),
        "bodyFile": With("page.html", {"answer": 403}), "contentType": With("text/css", {"answer": 200, "body": "a"}),
        "rateLimit": {"rate": "1/h"}, "users": "users", "realm": With("staff", {"users": "users"}), "forwardAuth": LOGIN,
        "backend": "other", "stripPath": "/rule", "replacePath": "/else", "rewriteLocation": With(True, {"stripPath": "/rule"}),
        "setRequestHeaders": HEADERS, "addRequestHeaders": HEADERS, "removeRequestHeaders": ["X-Test"],
        "setResponseHeaders": HEADERS, "addResponseHeaders": HEADERS, "removeResponseHeaders": ["Location"],
        "replaceResponseHeaders": {"Location": {"$": "x"}}}),
    "frontends[].rules[].rateLimit": ("frontends/0/rules/0/rateLimit", {"rate": "1/h"}, {
        "rate": "100/s", "burst": 50, "by": "header:X-Client"}),
    "frontends[].rules[].forwardAuth": ("frontends/0/rules/0/forwardAuth", LOGIN, {
        "backend": "web", "path": "/denied", "copyHeaders": ["X-User"]}),
    "frontends[].rules[] in mode tcp": ("frontends/2/rules/0", {"/frontends/2/rules": [{"from": ["127.0.0.0/9"],
        "backend": "web"}]}, CONDITIONS | {
        "sni": "shop.example", "alpn": "h2", "backend": "other", "reject": With([{"from": OWN, "reject": True}], {})}),
    "frontends[].perSource": ("frontends/0/perSource", {"connections": 50}, {
        "connections": 60, "connectionRate": "1/h", "requestRate": "1/h", "exemptSources": With(OWN, {"requestRate": "1/h"})}),
    "frontends[].timeouts": ("frontends/0/timeouts", {}, TIMEOUTS),
    "backends[]": ("backends/0", {}, {
        "name": With("www", {"/frontends/0/backend": "other", "/frontends/1/backend": "other"}), "check": False,
        "tls": With({"verify": False}, {"servers": servers(SECURE)}), "servers": servers(OTHER, "b"),
        "discover": {"name": "web.example", "port": 80}, "sendProxy": "v1", "stickCookie": "server", "adaptive": False,
        "hashOn": With("uri", {"balance": "hash"}), "hashBound": With("none", {"balance": "hash"}), "slowStart": "1s",
        "maxConnections": 50, "retries": {"max": 1}, "outlier": {}, "panicThreshold": "50%", "autoscale": SCALING,
        "timeouts": {"server": "7s"}, "rules": [{"path": "/rule", "answer": 403}], "compress": True,
        "limits": {"requestBody": "1B"}, "waitForServer": "1s", "files": With({"fallback": "/index.html"}, SITE)}),
    "backends[].files": ("backends/0/files", SITE, {"fallback": "/index.html", "immutable": "/assets"}),
    "backends[].tls": ("backends/0/tls", {"caFile": SHOP["file"], "name": "shop.example",
        "/backends/0/servers": servers(SECURE)}, {
        "caFile": BLOG["file"], "name": "blog.example", "verify": With(False, {"caFile": None}), "certificate": "../blog.pem",
        "keyFile": With(BLOG["keyFile"], {"certificate": BLOG["file"], "keyFile": "../blog.pem"})}),
    "backends[].check": ("backends/0/check", {}, {
        "type": "tcp", "path": "/denied", "host": "a.example", "expect": 204, "expectBody": "absent", "headers": HEADERS,
        "send": of_type("tcp", "a"), "receive": of_type("tcp", "a"), "steps": of_type("tcp", [{"send": "a"}]),
        "query": of_type("dns", "a.example"), "transport": of_type("dns", "tcp"), "user": of_type("redis", "a"),
        "database": of_type("postgresql", "a"), "hello": of_type("smtp", "a.example"), "role": of_type("redis", "any"),
        "passwordFile": of_type("redis", "password"), "service": of_type("grpc", "a"), "port": 1, "address": "127.0.0.2",
        "tls": True}),
    "backends[].check.steps[]": ("backends/1/check/steps/0", {"/backends/1/check/steps": [{"send": "GET / HTTP/1.0\r\n\r\n",
        "receive": "200"}]}, {
        "send": "GET /denied HTTP/1.0\r\n\r\n", "receive": "404", "sendHex": With("00", {"send": None}),
        "receiveHex": With("48", {"receive": None})}),
    "backends[].servers[]": ("backends/0/servers/0", {}, {
        "id": "b", "address": f"127.0.0.1:{OTHER}", "maxConnections": 50, "check": False, "machine": "pve1",
        "tls": With({"name": "shop.example"}, {"address": f"127.0.0.1:{SECURE}", "/backends/0/tls": {"caFile": SHOP["file"]}})}),
    "backends[].servers[].check": ("backends/0/servers/0/check", {}, {"port": 1, "address": "127.0.0.2"}),
    "backends[].discover": ("backends/0/discover", {"name": "web.example"}, {"name": "www.example", "port": 80}),
    "backends[].stickCookie": ("backends/0/stickCookie", {"name": "server"}, {"name": "node"}),
    "backends[].retries": ("backends/0/retries", {}, {"max": 1}),
    "backends[].limits": ("backends/0/limits", {}, {"requestBody": "1B"}),
    "backends[].outlier": ("backends/0/outlier", {"errors": 900}, {}),
    "backends[].timeouts": ("backends/0/timeouts", {}, TIMEOUTS),
    "backends[].autoscale": ("backends/0/autoscale", SCALING, {
        "min": 2, "max": 4, "requestsPerServer": 900, "sessionsPerServer": With(900, {"requestsPerServer": None,
        "sessionsPerServer": 800})}),
    "resolvers": ("resolvers", {}, {"servers": ["127.0.0.1:2"]}),
    "timeouts": ("timeouts", {}, {"drain": "5s"}),
    "limits": ("limits", {}, {"requestHead": "1KiB", "headers": 8, "requestBody": "1B"}),
    "log": ("log", {}, {"to": "syslog://127.0.0.1:1", "syslog": {"facility": "user"}, "access": {"to": "stderr"},
        "keep": "7d"}),
    "log.syslog": ("log/syslog", {}, {}),
    "log.access": ("log/access", {"to": "stderr"}, {"to": "stdout"}),
    "notify": ("notify", {"command": TRUE}, {"command": ["/bin/echo"], "events": ["server-down"], "retry": "5s"}),
    "alerts": ("alerts", {"command": TRUE}, {"command": ["/bin/echo"], "urlsFile": "alerts.txt",
        "heartbeat": f"http://127.0.0.1:{WEB}/"}),
}
# fmt: on
# The keys that can't change alone. Their value above replaces the whole list or enclosing object.
WHOLE_LIST = {
    ("nodes[]", "id"),
    ("nodes[]", "votesOnly"),
    ("frontends[].rules[] in mode tcp", "reject"),
    ("acme.dns", "provider"),
}


def another_value(form: str, default: str) -> object:
    """A value that the form allows and that isn't the default; None if the two don't tell."""
    words = re.findall(r'"([^"]+)"', form)
    if form.startswith("true") and default in ("true", "false"):
        return default == "false"
    if form.startswith('"') and default.strip('"') in words:
        return next(word for word in words if word != default.strip('"'))
    if default.isdigit():
        return int(default) + 1
    quantity = re.fullmatch(r'"(\d+)(\D+)"', default)
    return f"{int(quantity[1]) + 1}{quantity[2]}" if quantity else None


def put(config: dict[str, Any], path: str, value: object) -> None:
    """Sets the value at a path such as `frontends/0/port`. None removes the key."""
    *parents, last = [int(part) if part.isdigit() else part for part in path.split("/") if part]
    place: Any = config
    for part in parents:
        place = place[part] if isinstance(part, int) else place.setdefault(part, {})
    if value is None:
        place.pop(last, None)
    else:
        place[last] = copy.deepcopy(value)


def change(section: str, key: str, form: str, default: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """The configurations before and after a change of the key."""
    assert section in SECTIONS, f"keys/examples.py needs an entry for the section {section}"
    place, needs, values = SECTIONS[section]
    example = values.get(key, another_value(form, default))
    assert example is not None, f"keys/examples.py needs a value for {key} in {section}"
    example = example if isinstance(example, With) else With(example, {})
    before = copy.deepcopy(BASE)
    for path, value in [*needs.items(), *example.needs.items()]:
        put(before, path if path.startswith("/") else f"{place}/{path}", value)
    after = copy.deepcopy(before)
    put(after, place.rpartition("/")[0] if (section, key) in WHOLE_LIST else f"{place}/{key}", example.value)
    return before, after
