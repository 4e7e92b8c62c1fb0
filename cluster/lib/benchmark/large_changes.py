"""Changes of a site with 4,000 backends, beside haproxy and nginx: the slowest request, and the control thread's longest turn."""

import http.client
import json
import os
import resource
import signal
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import proxies
from backend_rules import Bench
from machine import Failure, Process
from proxies import free_port

BACKENDS = 4_000
DEAD_SERVERS = 3_000
TOKEN = "bench-token-bench-token-bench-token"
# How long a change may take to run its course.
SECONDS = 5

Figures = dict[str, Any]


class Proxy:
    """A proxy with a host name for each backend, on one core. Each reload adds a route to the first backend."""

    name: str
    reload_signal = signal.SIGHUP

    def __init__(self, bench: Bench, backends: int = BACKENDS) -> None:
        self.bench, self.port, self.routes = bench, free_port(), backends
        self.file = f"{bench.work}/large-{self.name}-{self.port}.conf"
        self.servers = [f"{host}:{port}" for host, port in bench.addresses(backends)]

    def text(self) -> str:
        raise NotImplementedError

    def commands(self) -> tuple[list[str], list[str]]:
        """The commands that check the file and that run it."""
        raise NotImplementedError

    def hosts(self) -> list[tuple[str, str]]:
        return [(f"site{index:04}.example.com", f"b{index if index < len(self.servers) else 0}") for index in range(self.routes)]

    def launch(self) -> None:
        proxies.write(self.file, self.text())
        cores, environment = [self.bench.proxy_core], {"TRIAD_TOKEN": TOKEN}
        self.process = Process(f"large-{self.name}", self.commands()[1], cores, self.bench.work, None, environment)
        self.bench.running.append(self.process)

    def start(self) -> None:
        self.launch()
        self.process.wait_for_port(self.port)

    def check_ms(self) -> float:
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(self.commands()[0], capture_output=True, check=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000

    def add_route(self) -> None:
        self.routes += 1
        self.reload()

    def reload(self) -> None:
        proxies.write(self.file, self.text())
        self.process.child.send_signal(self.reload_signal)

    def status_of(self, host: str) -> int:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request("GET", "/small", headers={"Host": host})
            return connection.getresponse().status
        finally:
            connection.close()

    def slowest_request_ms(self) -> float:
        """During a reload. Each request has a new connection, because the peers close idle ones."""
        self.add_route()
        slowest, end = 0.0, time.monotonic() + SECONDS
        while (begun := time.monotonic()) < end:
            if (status := self.status_of("site0001.example.com")) != 200:
                raise Failure(f"{self.name} responded with {status} during a reload")
            slowest = max(slowest, time.monotonic() - begun)
            time.sleep(0.002)
        if self.status_of(self.hosts()[-1][0]) != 200:
            raise Failure(f"{self.name} did not reload within {SECONDS} s")
        return slowest * 1000


class HAProxy(Proxy):
    name, reload_signal = "haproxy", signal.SIGUSR2

    def text(self) -> str:
        hosts = proxies.write(f"{self.file}.map", "".join(f"{host} {backend}\n" for host, backend in self.hosts()))
        backends = (f"backend b{index}\n server s {server} check inter 10m\n" for index, server in enumerate(self.servers))
        return (
            "global\n nbthread 1\n maxconn 100\n no strict-limits\n"
            "defaults\n mode http\n timeout connect 1s\n timeout client 60s\n timeout server 60s\n"
            f"frontend front\n bind 127.0.0.1:{self.port}\n use_backend %[req.hdr(host),map({hosts})]\n{''.join(backends)}"
        )

    def commands(self) -> tuple[list[str], list[str]]:
        return ["haproxy", "-c", "-f", self.file], ["haproxy", "-W", "-db", "-f", self.file]


class Nginx(Proxy):
    name = "nginx"

    def text(self) -> str:
        upstreams = "".join(f"upstream b{index} {{ server {server}; }}\n" for index, server in enumerate(self.servers))
        sites = "".join(
            f"server {{ listen 127.0.0.1:{self.port}; server_name {host}; location / {{ proxy_pass http://{backend}; }} }}\n"
            for host, backend in self.hosts()
        )
        return (
            f"worker_processes 1; {proxies.nginx_start(self.bench.work, 'large')}"
            f"http {{ {proxies.nginx_http(self.bench.work, 'large')} server_names_hash_max_size 65536;"
            f"server {{ listen 127.0.0.1:{self.port} default_server; return 404; }}\n{upstreams}{sites} }}"
        )

    def commands(self) -> tuple[list[str], list[str]]:
        return ["nginx", "-t", "-c", self.file], ["nginx", "-c", self.file]


class Triad(Proxy):
    name = "triad"

    def __init__(self, bench: Bench, backends: int = BACKENDS) -> None:
        super().__init__(bench, backends)
        self.binary: str = bench.given.binary
        self.ports = {"gossip": free_port(), "status": free_port(), "https": free_port()}
        self.dead: list[str] = []
        self.certificate = proxies.make_certificate(bench.work)

    def text(self) -> str:
        check = {"type": "tcp", "interval": "10m", "timeout": "10s", "rise": 1}
        backends = [{"name": f"b{index}", "check": check, "servers": [server]} for index, server in enumerate(self.servers)]
        routes = [{"host": host, "backend": backend} for host, backend in self.hosts()]
        sections = {
            "cluster": "bench",
            "nodes": [{"id": "n1", "address": "127.0.0.1"}],
            "gossip": {"port": self.ports["gossip"]},
            "status": {"port": self.ports["status"]},
            "data": f"{self.file}-data",
            "workers": 1,
            "certificates": [{"file": self.certificate}],
            "frontends": [
                {"name": "http", "address": "127.0.0.1", "port": self.port, "routes": routes},
                {"name": "https", "address": "127.0.0.1", "port": self.ports["https"], "backend": "b0", "tls": True},
            ],
            "backends": [*backends, {"name": "dead", "check": check, "servers": self.dead}],
        }
        return json.dumps(sections)

    def commands(self) -> tuple[list[str], list[str]]:
        return [self.binary, "check", self.file], [self.binary, "run", "--config", self.file]

    def renew_certificate(self) -> None:
        os.remove(self.certificate)
        proxies.make_certificate(self.bench.work)
        # The node looks at the file every two seconds, and waits until it is stable.
        time.sleep(SECONDS)

    def deploy(self) -> None:
        address = f"127.0.200.1:{self.bench.addresses(1)[0][1]}"
        command = [self.binary, "deploy", "b0", address, "--watch", "0s"]
        environment = os.environ | {"TRIAD_TOKEN": TOKEN, "TRIAD_URL": f"http://127.0.0.1:{self.ports['status']}"}
        subprocess.run(command, env=environment, capture_output=True, check=True)

    def add_dead_servers(self) -> None:
        closed = free_port()
        self.dead = [f"{host}:{closed}" for host, _ in self.bench.addresses(DEAD_SERVERS)]
        self.reload()

    def longest_turn_ms(self, change: Callable[[], None]) -> float:
        """The most CPU time that the control thread used without leaving its core. That is one turn, or several in a row."""
        with ThreadPoolExecutor(1) as pool, open(f"/proc/{self.process.child.pid}/schedstat", "rb", buffering=0) as file:
            job = pool.submit(_run_its_course, change)
            longest = 0
            before, _, run = map(int, file.read().split())
            begun = before
            while not job.done():
                time.sleep(0.001)
                used, _, runs = map(int, os.pread(file.fileno(), 100, 0).split())
                longest = max(longest, used - begun)
                if runs != run:
                    begun = before
                before, run = used, runs
            job.result()
        return longest / 1e6


def _run_its_course(change: Callable[[], None]) -> None:
    change()
    time.sleep(SECONDS)


@contextmanager
def on_load_cores(bench: Bench) -> Iterator[None]:
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, bench.load_cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def measure(bench: Bench) -> Figures:
    triad = Triad(bench)
    all_three = [triad, HAProxy(bench), Nginx(bench)]
    rounds: Figures = {proxy.name: {"slowestMs": [], "checkMs": []} for proxy in all_three}
    with on_load_cores(bench):
        for proxy in all_three:
            proxy.start()
        # The first health checks, of which Triad starts 500 a second.
        time.sleep(BACKENDS / 500 + SECONDS)
        for _ in range(bench.given.rounds):
            for proxy in all_three:
                rounds[proxy.name]["checkMs"].append(proxy.check_ms())
                rounds[proxy.name]["slowestMs"].append(proxy.slowest_request_ms())
        changes = {
            "a route": triad.add_route,
            "a certificate": triad.renew_certificate,
            "a deploy": triad.deploy,
            f"{DEAD_SERVERS} dead servers": triad.add_dead_servers,
        }
        turns = {name: triad.longest_turn_ms(change) for name, change in changes.items()}
    bench.stop(proxy.process for proxy in all_three)
    return {"rounds": rounds, "turnsMs": turns}


def say(found: Figures) -> None:
    for key, title in (("slowestMs", "the slowest request during a reload, on one core"), ("checkMs", "checking the file")):
        print(f"\n{BACKENDS} backends, {title}:")
        own = found["rounds"]["triad"][key]
        for name, figures in found["rounds"].items():
            values = figures[key]
            ratio = statistics.median(mine / other for mine, other in zip(own, values, strict=True))
            print(
                f"  {name:<8} {statistics.median(values):6.0f} ms ({min(values):.0f}–{max(values):.0f})  triad ÷ it: {ratio:.2f}"
            )
    print("\nthe control thread's longest turn, in CPU time:")
    for name, milliseconds in found["turnsMs"].items():
        print(f"  {name:<18} {milliseconds:6.1f} ms")
