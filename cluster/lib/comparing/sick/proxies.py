"""The proxies' configurations. A tuned peer has one for all faults, which knows the servers' threads and allows a response 4s."""

import json
from pathlib import Path

from servers import Fault

PORT = 8000
SYSTEMS = ["triad", "triad-off", "haproxy", "haproxy-tuned", "nginx", "nginx-tuned"]


def triad(addresses: list[str], threads: int, fault: Fault, is_adaptive: bool) -> str:
    """What `triad init` writes, and the key that the fault is about."""
    backend: dict[str, object] = {"name": "web", "servers": addresses}
    if fault.is_of_checks:
        backend["check"] = {"type": "http", "path": "/health"}
    if fault.is_overload:
        backend["maxConnections"] = threads
    file = {
        "cluster": "web",
        "data": "data",
        "workers": 2,
        "nodes": [{"id": "n1", "address": "127.0.0.1"}],
        "frontends": [{"name": "http", "port": PORT, "backend": "web"}],
        "backends": [backend],
    }
    return json.dumps(file | {"adaptive": True} if is_adaptive else file)


def haproxy(addresses: list[str], threads: int, fault: Fault, is_tuned: bool) -> str:
    def servers(options: str) -> list[str]:
        return [f"server s{number} {address} {options}" for number, address in enumerate(addresses)]

    lines = ["global", "maxconn 8000", "defaults", "mode http", "timeout connect 5s", "timeout client 50s", "timeout server 50s"]
    frontend = ["frontend http", f"bind :{PORT}", "default_backend web"]
    check = "option httpchk GET /health"
    limit = f"maxconn {threads}"
    if is_tuned:
        no_post = "http-request disable-l7-retry if METH_POST"
        lines += ["timeout connect 300ms", "timeout queue 500ms", "timeout server 4s", "timeout check 500ms"]
        lines += ["balance leastconn", "retries 2", "option redispatch 1", "retry-on all-retryable-errors", *frontend]
        lines += [f"use_backend panic if {{ nbsrv(web) lt {(len(addresses) + 1) // 2} }}", "backend web", check, no_post]
        lines += servers(f"check inter 1s fall 2 rise 2 observe layer7 error-limit 3 on-error mark-down slowstart 10s {limit}")
        lines += ["backend panic", no_post, *servers(limit)]
    else:
        lines += [*frontend, "backend web", "balance roundrobin", check if fault.is_of_checks else ""]
        lines += servers(f"check {limit}" if fault.is_overload else "check")
    return "\n".join(lines) + "\n"


def nginx(addresses: list[str], threads: int, is_tuned: bool) -> str:
    options = f"max_fails=3 max_conns={4 * threads}" if is_tuned else ""
    upstream = "".join(f"server {address} {options};" for address in addresses)
    location = "proxy_pass http://web;"
    if is_tuned:
        upstream = f"zone web 256k; least_conn; {upstream} keepalive 32;"
        location += """proxy_http_version 1.1; proxy_set_header Connection ""; proxy_connect_timeout 300ms;
            proxy_read_timeout 4s; proxy_next_upstream error timeout http_500 http_502 http_503;"""
    return f"""daemon off; master_process off; pid pid; error_log stderr crit; events {{ worker_connections 16000; }}
        http {{ access_log off; upstream web {{ {upstream} }} server {{ listen {PORT}; location / {{ {location} }} }} }}"""


def prepare(system: str, binary: str, addresses: list[str], threads: int, fault: Fault) -> list[str]:
    """Writes the configuration into the current directory, and returns the command."""
    program, _, variant = system.partition("-")
    file = Path("configuration")
    if program == "triad":
        file.write_text(triad(addresses, threads, fault, is_adaptive=not variant))
        return [binary, "run", "--node", "n1", "--config", file.name]
    if program == "haproxy":
        file.write_text(haproxy(addresses, threads, fault, is_tuned=bool(variant)))
        return ["haproxy", "-db", "-f", file.name]
    file.write_text(nginx(addresses, threads, is_tuned=bool(variant)))
    return ["nginx", "-e", "stderr", "-p", ".", "-c", file.name]
