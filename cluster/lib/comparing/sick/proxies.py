"""The proxies' configurations. A tuned peer has one for all faults, which knows the servers' threads and allows a response 4s."""

import json
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

PORT = 8000
SYSTEMS = ["triad", "triad-off", "haproxy", "haproxy-tuned", "nginx", "nginx-tuned"]


@dataclass(frozen=True)
class Options:
    # Of each server.
    threads: int
    has_http_check: bool = False
    # The servers get no more requests than they have threads.
    is_limited: bool = False
    is_sticky: bool = False
    # Only for Triad: its workers, and further keys of its backend.
    workers: int = 2
    backend_keys: dict[str, object] = field(default_factory=dict)


def triad(addresses: list[str], options: Options, is_adaptive: bool) -> str:
    """What `triad init` writes, and the key that the fault is about."""
    backend: dict[str, object] = {"name": "web", "servers": addresses, **options.backend_keys}
    if options.has_http_check:
        backend["check"] = {"type": "http", "path": "/health"}
    if options.is_limited:
        backend["maxConnections"] = options.threads
    file: dict[str, object] = {
        "cluster": "web",
        "data": "data",
        "workers": options.workers,
        "nodes": [{"id": "n1", "address": "127.0.0.1"}],
        "frontends": [{"name": "http", "port": PORT, "backend": "web"}],
        "backends": [backend],
    }
    if options.is_sticky:
        backend["stickCookie"] = "server"
        file["gossip"] = {"keyFile": "key"}
    return json.dumps(file | {"adaptive": is_adaptive})


def haproxy(addresses: list[str], options: Options, is_tuned: bool) -> str:
    def servers(words: str) -> list[str]:
        cookie = ["cookie server insert indirect"] if options.is_sticky else []
        return cookie + [f"server s{number} {address} cookie s{number} {words}" for number, address in enumerate(addresses)]

    lines = ["global", "maxconn 8000", "defaults", "mode http", "timeout connect 5s", "timeout client 50s", "timeout server 50s"]
    frontend = ["frontend http", f"bind :{PORT}", "default_backend web"]
    check = "option httpchk GET /health"
    limit = f"maxconn {options.threads}"
    if is_tuned:
        no_post = "http-request disable-l7-retry if METH_POST"
        lines += ["timeout connect 300ms", "timeout queue 500ms", "timeout server 4s", "timeout check 500ms"]
        lines += ["balance leastconn", "retries 2", "option redispatch 1", "retry-on all-retryable-errors", *frontend]
        lines += [f"use_backend panic if {{ nbsrv(web) lt {(len(addresses) + 1) // 2} }}", "backend web", check, no_post]
        lines += servers(f"check inter 1s fall 2 rise 2 observe layer7 error-limit 3 on-error mark-down slowstart 10s {limit}")
        lines += ["backend panic", no_post, *servers(limit)]
    else:
        lines += [*frontend, "backend web", "balance roundrobin", check if options.has_http_check else ""]
        lines += servers(f"check {limit}" if options.is_limited else "check")
    return "\n".join(lines) + "\n"


def nginx(addresses: list[str], options: Options, is_tuned: bool) -> str:
    words = f"max_fails=3 max_conns={4 * options.threads}" if is_tuned else ""
    method = "hash $cookie_user consistent;" if options.is_sticky else "least_conn;" if is_tuned else ""
    upstream = method + "".join(f"server {address} {words};" for address in addresses)
    location = "proxy_pass http://web;"
    if is_tuned:
        upstream = f"zone web 256k; {upstream} keepalive 32;"
        location += """proxy_http_version 1.1; proxy_set_header Connection ""; proxy_connect_timeout 300ms;
            proxy_read_timeout 4s; proxy_next_upstream error timeout http_500 http_502 http_503;"""
    return f"""daemon off; master_process off; pid pid; error_log stderr crit; events {{ worker_connections 16000; }}
        http {{ access_log off; upstream web {{ {upstream} }} server {{ listen {PORT}; location / {{ {location} }} }} }}"""


def prepare(system: str, binary: str, addresses: list[str], options: Options) -> list[str]:
    """Writes the configuration into the current directory, and returns the command."""
    program, _, variant = system.partition("-")
    file = Path("configuration")
    if program == "triad":
        Path("key").touch(mode=0o600)
        Path("key").write_bytes(subprocess.check_output([binary, "keygen"]))
        file.write_text(triad(addresses, options, is_adaptive=not variant))
        return [binary, "run", "--node", "n1", "--config", file.name]
    if program == "haproxy":
        file.write_text(haproxy(addresses, options, is_tuned=bool(variant)))
        return ["haproxy", "-db", "-f", file.name]
    file.write_text(nginx(addresses, options, is_tuned=bool(variant)))
    return ["nginx", "-e", "stderr", "-p", ".", "-c", file.name]
