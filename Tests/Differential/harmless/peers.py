"""triad, haproxy and nginx with the same four ways: a client and a server of HTTP/1.1 or HTTP/2 each, in clear text."""

import importlib
import json
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "cluster/lib"))
free_port: Callable[[], int] = importlib.import_module("ports").free_port


@dataclass
class Proxy:
    name: str
    command: list[str]
    # By whether the client and whether the server speak HTTP/2.
    ports: dict[tuple[bool, bool], int]


def _ports() -> dict[tuple[bool, bool], int]:
    return {(client, server): free_port() for client in (False, True) for server in (False, True)}


def triad(binary: Path, folder: Path, origins: list[int]) -> Proxy:
    ports, path = _ports(), folder / "triad.json5"
    frontends = [
        {"name": f"f{port}", "address": "127.0.0.1", "port": port, "backend": f"b{int(server)}", "http2": client}
        for (client, server), port in ports.items()
    ]
    backends = [
        {
            "name": f"b{version}",
            "http2": bool(version),
            # The HTTP/1.1 server closes each connection without notice, and a POST that meets the close can't be retried.
            "reuse": "safe" if version else "never",
            "check": {"type": "tcp"},
            "servers": [{"id": "s", "address": f"127.0.0.1:{port}"}],
        }
        for version, port in enumerate(origins)
    ]
    configuration = {
        "cluster": "harmless",
        "data": "data",
        "workers": 1,
        "nodes": [{"id": "n", "address": "127.0.0.1", "gossipPort": free_port()}],
        "status": {"address": "127.0.0.1", "port": free_port()},
        "timeouts": {"connect": "10s", "server": "10s", "drain": "0s"},
        "frontends": frontends,
        "backends": backends,
    }
    path.write_text(json.dumps(configuration))
    return Proxy("triad", [str(binary), "run", "--config", str(path), "--node", "n"], ports)


def haproxy(folder: Path, origins: list[int]) -> Proxy:
    ports, path = _ports(), folder / "haproxy.cfg"
    text = """
defaults
    mode http
    http-reuse never
    timeout connect 1s
    timeout client 2s
    timeout http-request 2s
    timeout server 3s
"""
    for (_, server), port in ports.items():
        text += f"frontend f{port}\n    bind 127.0.0.1:{port}\n    default_backend b{int(server)}\n"
    for version, port in enumerate(origins):
        text += f"backend b{version}\n    server s 127.0.0.1:{port}{' proto h2' if version else ''}\n"
    path.write_text(text)
    return Proxy("haproxy", ["haproxy", "-db", "-f", str(path)], ports)


def nginx(folder: Path, origins: list[int]) -> Proxy:
    ports, path = _ports(), folder / "nginx.conf"
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    servers = "".join(
        f"server {{ listen 127.0.0.1:{port}{' http2' if client else ''}; location / {{ "
        + (f"grpc_pass grpc://127.0.0.1:{origins[1]}" if server else f"proxy_pass http://127.0.0.1:{origins[0]}")
        + "; } }\n"
        for (client, server), port in ports.items()
    )
    path.write_text(f"""
worker_processes 1; daemon off; pid {folder}/nginx.pid; error_log {folder}/nginx.log; user root;
events {{ worker_connections 2000; }}
http {{
access_log off; {" ".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)}
client_header_timeout 2s; client_body_timeout 2s; send_timeout 2s; proxy_http_version 1.1; proxy_read_timeout 3s;
{servers}}}
""")
    return Proxy("nginx", ["nginx", "-c", str(path)], ports)
