"""The same rules in each proxy's language. Every request of a load is examined by all of them, and none is refused."""

import random
from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass
class Rules:
    triad: list[dict[str, object]] = field(default_factory=list)
    # Keys of Triad's backend, each followed by a comma.
    triad_backend: str = ""
    triad_environment: dict[str, str] = field(default_factory=dict)
    # Lines of the frontend; empty if haproxy lacks the feature.
    haproxy: str = ""
    # Lines of the global section, which further sections may follow.
    haproxy_global: str = ""
    haproxy_backend: str = ""
    nginx_http: str = ""
    nginx_server: str = ""
    nginx_location: str = ""
    nginx_scheme: str = "http"
    # Makes the files that the rules name, by their path in the configuration's directory.
    files: Callable[[], dict[str, str]] = dict


def _network_lists() -> dict[str, str]:
    numbers = random.Random(1).sample(range(11 << 16, 127 << 16), 1_000_000)
    networks = [f"{number >> 16}.{number >> 8 & 255}.{number & 255}.0/24" for number in numbers]
    return {"networks.txt": "\n".join(networks) + "\n", "networks.geo": " 1;\n".join(networks) + " 1;\n"}


PATTERNS = [
    *(f"^/api/v[0-9]+/{name}/([0-9]+)$" for name in ("users", "orders", "carts", "items", "files", "teams", "keys", "jobs")),
    *(f"^/{name}/[a-z0-9-]+/(edit|delete)$" for name in ("blog", "wiki", "shop", "site", "store", "static")),
    *(r"[.](php|aspx?|jsp)$", r"[.](bak|old|swp)$", r"/[.](git|svn|env)", r"(?i)/wp-(admin|login)", r"/cgi-bin/", r"~$"),
]

RULES = {
    "patterns": Rules(
        triad=[{"pathMatches": pattern, "answer": 403} for pattern in PATTERNS],
        haproxy="\n".join(f"    http-request deny if {{ path_reg '{pattern}' }}" for pattern in PATTERNS),
        nginx_server=" ".join(f'location ~ "{pattern}" {{ return 403; }}' for pattern in PATTERNS),
    ),
    "list": Rules(
        triad=[{"fromFile": "networks.txt", "answer": 403}],
        haproxy="    http-request deny if { src -f networks.txt }",
        nginx_http="geo $blocked { default 0; include networks.geo; }",
        nginx_server="if ($blocked) { return 403; }",
        files=_network_lists,
    ),
    "ratelimit": Rules(
        triad=[{"path": "/small", "rateLimit": {"rate": "1000000/s"}}],
        haproxy="""
    stick-table type ipv6 size 64k expire 10s store http_req_rate(1s)
    http-request track-sc0 src if { path_beg /small }
    http-request deny deny_status 429 if { sc_http_req_rate(0) gt 1000000 }""",
        nginx_http="limit_req_zone $binary_remote_addr zone=clients:8m rate=1000000r/s;",
        nginx_location="limit_req zone=clients burst=1000000 nodelay;",
    ),
    # nginx collects bodies by default. haproxy collects only one buffer.
    "buffered": Rules(triad_backend='bufferBody: "1MiB",'),
    "auth": Rules(
        triad=[{"forwardAuth": {"backend": "api", "path": "/verify", "copyHeaders": ["Remote-User"]}}],
        nginx_server="""
            location = /verify {
                internal; proxy_pass http://api; proxy_http_version 1.1; proxy_set_header Connection "";
                proxy_pass_request_body off; proxy_set_header Content-Length "";
                proxy_set_header X-Forwarded-Method $request_method; proxy_set_header X-Forwarded-Proto $scheme;
                proxy_set_header X-Forwarded-Host $http_host; proxy_set_header X-Forwarded-Uri $request_uri;
                proxy_set_header X-Forwarded-For $remote_addr;
            }""",
        nginx_location="""
            auth_request /verify; auth_request_set $user $upstream_http_remote_user; proxy_set_header Remote-User $user;""",
    ),
}
