"""A realistic site in Triad, haproxy, Traefik and Caddy: HTTPS, 200 hosts, a header rule and an access log.

Each proxy has one core, the same certificate and cipher, and one server for each host, without health checks. It reuses its
connections to the servers, adds X-Forwarded-For and a response header, and logs every request to a file. Update checks,
telemetry and ACME are off. The benchmark fails if a response lacks the header or comes from the wrong server, or if the log
misses requests.
"""

import json
import os
import shutil
import statistics
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import fixed_rate
import loads
import machine
import proxies
import report
from backend_rules import Bench
from containers import LUA, SITES, wait_for_sites
from machine import Failure, Process
from sites import Figures

# Requests a second. Every proxy sustains this on a slow core.
RATE = 1_000
HEADER, VALUE = "Strict-Transport-Security", "max-age=31536000"


@dataclass
class Setup:
    """One proxy's copy of the site. The methods write a configuration, and return the arguments that run it."""

    directory: str
    port: int
    pem: str
    # ADDRESS:PORT by host name.
    servers: dict[str, str]
    log: str

    def write(self, name: str, content: Figures | str) -> str:
        return str(proxies.write(f"{self.directory}/{name}", content if isinstance(content, str) else json.dumps(content)))

    def triad(self) -> list[str]:
        frontend = {
            "name": "https",
            "address": "127.0.0.1",
            "port": self.port,
            "tls": {"certificates": [{"file": self.pem}], "defaultCertificate": "bench.example"},
            "rules": [{"setResponseHeaders": {HEADER: VALUE}}],
            "routes": [{"host": host, "backend": host} for host in self.servers],
        }
        sections = {
            "cluster": "bench",
            "data": f"{self.directory}/data",
            "workers": 1,
            "nodes": [{"id": "n1", "address": "127.0.0.1", "gossipPort": proxies.free_port(), "statusPort": proxies.free_port()}],
            "log": {"access": {"to": self.log}},
            "frontends": [frontend],
            "backends": [
                {"name": host, "check": False, "servers": [{"id": "s", "address": server}]}
                for host, server in self.servers.items()
            ],
        }
        return ["run", "--config", self.write("triad.json5", sections), "--node", "n1"]

    def haproxy(self) -> list[str]:
        backends = "".join(f"backend {host}\n    server s {server}\n" for host, server in self.servers.items())
        text = f"""
global
    nbthread 1
    maxconn 1000
    ssl-default-bind-ciphersuites {proxies.CIPHER}
defaults
    mode http
    http-reuse always
    option forwardfor
    timeout connect 1s
    timeout client 300s
    timeout server 300s
frontend https
    bind 127.0.0.1:{self.port} ssl crt {self.pem}
    log stdout format raw daemon
    option httplog
    http-response set-header {HEADER} {VALUE}
    use_backend %[req.hdr(host),lower]
{backends}"""
        return ["-db", "-f", self.write("haproxy.cfg", text)]

    def traefik(self) -> list[str]:
        http = {
            "middlewares": {"header": {"headers": {"customResponseHeaders": {HEADER: VALUE}}}},
            "routers": {
                host: {"rule": f"Host(`{host}`)", "service": host, "middlewares": ["header"], "tls": {}} for host in self.servers
            },
            "services": {
                host: {"loadBalancer": {"servers": [{"url": f"http://{server}"}]}} for host, server in self.servers.items()
            },
        }
        tls = {"stores": {"default": {"defaultCertificate": {"certFile": self.pem, "keyFile": self.pem}}}}
        static = {
            "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
            "entryPoints": {"https": {"address": f"127.0.0.1:{self.port}"}},
            "accessLog": {"filePath": self.log, "bufferingSize": 100},
            "providers": {"file": {"filename": self.write("sites.yaml", {"http": http, "tls": tls}), "watch": False}},
        }
        return ["--configFile", self.write("traefik.yaml", static)]

    def caddy(self) -> list[str]:
        header = {"handle": [{"handler": "headers", "response": {"set": {HEADER: [VALUE]}}}]}
        routes = [
            {"match": [{"host": [host]}], "handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": server}]}]}
            for host, server in self.servers.items()
        ]
        https = {
            "listen": [f"127.0.0.1:{self.port}"],
            "protocols": ["h1", "h2"],
            "automatic_https": {"disable": True},
            "tls_connection_policies": [{"default_sni": "bench.example", "fallback_sni": "bench.example"}],
            "logs": {},
            "routes": [header, *routes],
        }
        tls = {"certificates": {"load_files": [{"certificate": self.pem, "key": self.pem}]}, "disable_ocsp_stapling": True}
        sections = {
            "admin": {"disabled": True, "config": {"persist": False}},
            "logging": {"logs": {"default": {"writer": {"output": "file", "filename": self.log, "roll": False}}}},
            "apps": {"http": {"servers": {"https": https}}, "tls": tls},
        }
        return ["run", "--config", self.write("caddy.json", sections)]


def _start(bench: Bench, name: str, binary: str, servers: dict[str, str]) -> tuple[Process, Path]:
    """Starts a proxy, and returns it with its access log."""
    directory = f"{bench.work}/realistic-{name}"
    os.mkdir(directory)
    setup = Setup(directory, proxies.free_port(), proxies.make_certificate(bench.work), servers, f"{directory}/access.log")
    # Caddy would keep its state in the user's home.
    environment = {"XDG_DATA_HOME": directory, "XDG_CONFIG_HOME": directory}
    process = Process(name, [binary, *getattr(setup, name)()], [bench.proxy_core], directory, setup.port, environment)
    bench.running.append(process)
    wait_for_sites(process)
    # haproxy can't open a log file, so it writes to its redirected output.
    return process, Path(process.log if name == "haproxy" else setup.log)


def _at_fixed_rate(bench: Bench, process: Process, servers: dict[str, str]) -> Figures:
    with ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, bench.load_cores)
        connections = []
        try:
            for host, server in servers.items():
                stream = fixed_rate.connect(stack, process.port, host)
                if (cipher := stream.cipher()) and cipher[0] != proxies.CIPHER:
                    raise Failure(f"the cipher is {cipher[0]} instead of {proxies.CIPHER}")
                connections.append(fixed_rate.Connection(stream, "/address", f"{HEADER}: {VALUE}", server))
                # An uncounted request opens the connection to the server, and keeps a silent client from timing out.
                fixed_rate.run(connections[-1:], RATE, 1)
            before = process.cpu_us()
            latencies = fixed_rate.run(connections, RATE, RATE * bench.given.seconds)
        except (Failure, OSError) as problem:
            raise Failure(f"{process.name}: {problem}") from problem
        return {"cpu": (process.cpu_us() - before) / len(latencies), "memory": process.memory_bytes(), "latencies": latencies}


def _check_log(log: Path, path: str, requests: int) -> None:
    deadline = time.monotonic() + 5
    while (logged := log.read_bytes().count(path.encode())) < requests:
        if time.monotonic() > deadline:
            raise Failure(f"{log} has only {logged} of {requests} requests for {path}")
        time.sleep(0.5)


def measure(bench: Bench) -> Figures:
    servers = {f"site{number}.example": f"{host}:{port}" for number, (host, port) in enumerate(bench.addresses(SITES), 1)}
    started, logs = {}, {}
    for name in ("triad", "haproxy", "traefik", "caddy"):
        if binary := bench.given.binary if name == "triad" else shutil.which(name):
            started[name], logs[name] = _start(bench, name, binary, servers)
        else:
            print(f"bench: skipping {name}; put it on the PATH, or install micromamba to have it fetched", file=sys.stderr)
    saturated = bench.alternate(loads.Load("realistic", "", 64, lua=LUA, secure=True), started)
    if failed := [name for name, rounds in saturated.items() if any(one["errors"] for one in rounds)]:
        raise Failure(f"requests to the realistic site failed: {', '.join(failed)}")
    # Writing those logs back to the disk would delay whichever proxy is measured at the time.
    os.sync()
    fixed: Figures = {name: [] for name in started}
    for turn in range(bench.given.rounds):
        machine.progress(f"realistic, fixed rate: round {turn + 1} of {bench.given.rounds}")
        for name, process in started.items():
            fixed[name].append(_at_fixed_rate(bench, process, servers))
    machine.progress("")
    percentiles = {}
    for name, log in logs.items():
        latencies = [latency for one in fixed[name] for latency in one.pop("latencies")]
        _check_log(log, "/address", len(latencies) + SITES * bench.given.rounds)
        _check_log(log, "/small", sum(one["requests"] for one in saturated[name]))
        cuts = statistics.quantiles(latencies, n=1000, method="inclusive")
        percentiles[name] = {f"p{permille / 10:g}": cuts[permille - 1] * 1000 for permille in (500, 990, 999)}
    bench.stop(started.values())
    return {"saturated": saturated, "fixedRate": fixed, "latencyMs": percentiles}


def say(found: Figures) -> None:
    def cpu(load: str, name: str) -> str:
        ratio, low, high = report.ratio(found[load][name], found[load]["haproxy"], "cpu")
        return f"  {name:<16} {report.median(found[load][name], 'cpu'):6.1f} µs, {ratio:.2f} × haproxy ({low:.2f}–{high:.2f})"

    print(f"\nCPU per request to {SITES} hosts over HTTPS with a header rule and an access log, at full load:")
    for name, rounds in found["saturated"].items():
        print(f"{cpu('saturated', name)}; {report.median(rounds, 'rate'):.0f} requests a second")
    print(f"at {RATE} requests a second, with the latency over all rounds:")
    for name, rounds in found["fixedRate"].items():
        latency = ", ".join(f"{label} {ms:.2f} ms" for label, ms in found["latencyMs"][name].items())
        print(f"{cpu('fixedRate', name)}; {report.median(rounds, 'memory') / 2**20:.0f} MiB; {latency}")
