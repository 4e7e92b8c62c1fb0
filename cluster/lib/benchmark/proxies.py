"""The proxies side by side: their configurations, as equal as their languages allow.

All check their servers once a second, reuse connections to them, count, and keep their timeouts. None writes an
access log. `haproxy-tuned` has what its documentation recommends for large bodies: splicing and 64 KiB buffers.
"""

import json
import os
import random
import subprocess
import sys

from machine import Process, compiled
from rules import RULES, Rules

sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from ports import free_port  # noqa: E402

CONNECTIONS_MAX = 10_500
# What triad prefers with clients of TLS 1.3.
CIPHER = "TLS_AES_128_GCM_SHA256"


class Settings:
    """What a case asks of every proxy."""

    def __init__(self, mode="http", workers=1, servers=None, certificate=None, compresses=False, rules=None,
                 balance="roundrobin"):
        self.mode, self.workers = mode, workers
        # For haproxy and triad.
        self.balance = balance
        self.compresses = compresses
        self.rules = RULES[rules] if rules else Rules()
        # A file with certificate and key, for clients over HTTPS; None: they speak clear text.
        self.certificate = certificate
        # (address, port) of each server.
        self.servers = servers or []


def nginx_start(work, name):
    return f"""
        daemon off; pid {work}/{name}.pid; error_log {work}/{name}.err crit;
        events {{ worker_connections {CONNECTIONS_MAX + 500}; }}
    """


def nginx_http(work, name):
    return f"""
        access_log off; keepalive_requests 1000000000; keepalive_timeout 300s; sendfile on; tcp_nopush on;
        client_max_body_size 64m; client_body_temp_path {work}/{name}-body; proxy_temp_path {work}/{name}-proxy;
        fastcgi_temp_path {work}/{name}-f; uwsgi_temp_path {work}/{name}-u; scgi_temp_path {work}/{name}-s;
    """


def write(path, text):
    with open(path, "w") as file:
        file.write(text)
    return path


def make_certificate(work):
    """ECDSA P-256, which most sites have today."""
    path = f"{work}/site.pem"
    if not os.path.exists(path):
        subprocess.run(
            ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "2",
             "-subj", "/CN=bench.example", "-addext", "subjectAltName=DNS:bench.example", "-keyout", path,
             "-out", f"{work}/site.crt"], check=True, capture_output=True)
        with open(path, "a") as whole, open(f"{work}/site.crt") as certificate:
            whole.write(certificate.read())
    return path


def page() -> bytes:
    """100 KiB of HTML, the same in every run. It compresses about as well as a real page: to a fifth."""
    chance = random.Random(1)
    words = ["".join(chance.choices("eeettaaooiinnsshrdlcumwfgypb", k=chance.randint(2, 9))) for _ in range(600)]
    weights = [1 / rank for rank in range(1, len(words) + 1)]
    text = "<!doctype html><title>Products</title><ul>\n"
    while len(text) < 102_400:
        name, about = (" ".join(chance.choices(words, weights, k=count)) for count in (2, chance.randint(5, 20)))
        text += (
            f'<li class="product card"><a class="card-link" href="/products/{chance.randrange(10_000)}">'
            f'<h3 class="card-title">{name}</h3></a>\n  <p class="card-text text-muted">{about}</p></li>\n')
    return text.encode()[:102_400]


def start_servers(work, on_cores):
    """nginx as the servers behind the proxies; answers on every loopback address at the port returned."""
    www = os.path.join(work, "www")
    os.mkdir(www)
    # The workers of an nginx started as root drop to another user.
    os.chmod(work, 0o755)
    for name, content in {
        "small": b'{"message": "API #1"}', "1k": b"x" * 1024, "64k": b"x" * 65_536, "1m": b"x" * 1_048_576,
        "page.html": page(),
    }.items():
        with open(os.path.join(www, name), "wb") as file:
            file.write(content)
    port = free_port()
    configuration = write(f"{work}/servers.conf", f"""
        worker_processes 1; {nginx_start(work, "servers")}
        http {{
            {nginx_http(work, "servers")}
            open_file_cache max=10 inactive=1h;
            server {{
                listen {port} backlog=4096; root {www}; default_type application/json;
                location /upload {{ return 200 "taken"; }}
                location /address {{ return 200 "$server_addr:$server_port"; }}
                location /connection {{ return 200 "$connection"; }}
                location /page.html {{ default_type text/html; }}
                location /verify {{ add_header Remote-User ann; return 204; }}
            }}
        }}
    """)
    return Process("servers", ["nginx", "-c", configuration], on_cores, work, port), port


def start_haproxy(name, work, on_cores, settings, tuned=False):
    port = free_port()
    servers = "\n".join(
        f"    server s{index} {address}:{server} check inter 1s" for index, (address, server) in
        enumerate(settings.servers, 1))
    bind = f"ssl crt {settings.certificate} alpn h2,http/1.1" if settings.certificate else ""
    configuration = write(f"{work}/{name}.cfg", f"""
global
    default-path config
    ssl-default-bind-ciphersuites {CIPHER}
    nbthread {settings.workers}
    maxconn {CONNECTIONS_MAX}
    no strict-limits
    {"tune.bufsize 65536" if tuned else ""}
    {settings.rules.haproxy_global}
defaults
    mode {settings.mode}
    {"http-reuse always" if settings.mode == "http" else ""}
    {"option splice-request" if tuned else ""}
    {"option splice-response" if tuned else ""}
    {"option forwardfor" if settings.mode == "http" else ""}
    timeout connect 1s
    timeout client 300s
    timeout server 300s
    timeout http-keep-alive 300s
frontend front
    bind 127.0.0.1:{port} {bind}
    {"compression algo gzip" if settings.compresses else ""}
{settings.rules.haproxy}
    default_backend api
backend api
    balance {settings.balance}
    {settings.rules.haproxy_backend}
{servers}
""")
    return Process(name, ["haproxy", "-db", "-f", configuration], on_cores, work, port)


def start_nginx(name, work, on_cores, settings):
    port = free_port()
    servers = " ".join(f"server {address}:{server};" for address, server in settings.servers)
    http, stream = "", ""
    tls = "" if settings.certificate is None else f"""
        ssl_certificate {settings.certificate}; ssl_certificate_key {settings.certificate};
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_conf_command Ciphersuites {CIPHER}; http2_max_requests 1000000000;
    """
    if settings.mode == "http":
        http = f"""http {{
            {nginx_http(work, name)} {settings.rules.nginx_http}
            upstream api {{ {servers} keepalive {max(256, 2 * len(settings.servers))}; keepalive_requests 1000000000; }}
            server {{
                listen 127.0.0.1:{port} {"ssl http2" if tls else ""} backlog=4096 reuseport; {tls} {settings.rules.nginx_server}
                gzip {"on" if settings.compresses else "off"}; gzip_comp_level 1;
                location / {{
                    {settings.rules.nginx_location}
                    proxy_pass {settings.rules.nginx_scheme}://api; proxy_http_version 1.1; proxy_set_header Connection "";
                    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
                }}
            }}
        }}"""
    else:
        stream = f"""
        load_module /usr/lib/nginx/modules/ngx_stream_module.so;
        stream {{
            upstream api {{ {servers} }}
            server {{ listen 127.0.0.1:{port} backlog=4096 reuseport; proxy_pass api; {settings.rules.nginx_server} }}
        }}"""
    module, _, rest = stream.partition(";")
    load_module = f"{module.strip()};" if stream else ""
    configuration = write(f"{work}/{name}.conf", f"""
        {load_module} worker_processes {settings.workers}; {nginx_start(work, name)} {http} {rest}
    """)
    return Process(name, ["nginx", "-c", configuration], on_cores, work, port)


def start_relay(work: str, on_cores: list[int], server: tuple[str, int]) -> Process:
    """The relay of relay.c, which parses nothing."""
    port = free_port()
    return Process("relay", [compiled("relay", work), str(port), server[0], str(server[1])], on_cores, work, port)


def start_triad(name, work, on_cores, settings, binary, extra=""):
    port, gossip, status = free_port(), free_port(), free_port()
    servers = ", ".join(
        f'{{ id: "s{index}", address: "{address}:{server}" }}' for index, (address, server) in
        enumerate(settings.servers, 1))
    tls = "" if settings.certificate is None else (
        f'tls: {{ certificates: [{{ file: "{settings.certificate}" }}], defaultCertificate: "bench.example" }},')
    rules = f"rules: {json.dumps(settings.rules.triad)}," if settings.rules.triad else ""
    configuration = write(f"{work}/{name}.json5", f"""
{{
  cluster: "bench",
  nodes: [{{ id: "n1", address: "127.0.0.1" }}],
  gossip: {{ port: {gossip} }},
  status: {{ port: {status} }},
  data: "{work}/{name}-data",
  workers: {settings.workers},
  limits: {{ connections: {CONNECTIONS_MAX} }},
  timeouts: {{ keepAlive: "300s" }},
  frontends: [{{ name: "front", address: "127.0.0.1", port: {port}, mode: "{settings.mode}", {tls} {rules}
    {"compress: true," if settings.compresses else ""} backend: "api" }}],
  backends: [{{ name: "api", balance: "{settings.balance}", check: {{ type: "tcp", interval: "1s" }}, servers: [{servers}],
    {settings.rules.triad_backend} }}],
  {extra}
}}
""")
    process = Process(
        name, [binary, "run", "--config", configuration, "--node", "n1"], on_cores, work, port,
        environment={"TRIAD_TOKEN": "bench-token-bench-token-bench-token"} | settings.rules.triad_environment)
    process.status_port = status
    return process
