"""Large sites: the cost of the status port, `triad check` and a request, and of adding dead servers."""

import http.client
import json
import math
import os
import resource
import signal
import statistics
import subprocess
import time
from collections.abc import Callable
from typing import Any

import loads
import proxies
import report
from machine import Failure, Process
from proxies import free_port

# Backends and servers. Every version accepts the first size.
SIZES = [(250, 1_250), (400, 400), (4_000, 4_000)]
VIEWS = {"status": "/status", "metrics": "/metrics", "page": "/"}
SITES = 3_000
DEAD_SERVERS = 3_000

Figures = dict[str, Any]


def _servers(prefix: str, addresses: list[tuple[str, int]]) -> list[Figures]:
    return [{"id": f"{prefix}{index}", "address": f"{host}:{port}"} for index, (host, port) in enumerate(addresses)]


class Site:
    """One node with a host name for each backend."""

    def __init__(self, bench: Any, binary: str, name: str, backends: int, servers: int) -> None:
        self.bench, self.binary, self.name = bench, binary, name
        self.file, self.port, self.status_port = f"{bench.work}/{name}.json5", free_port(), free_port()
        listed = _servers("s", bench.addresses(servers))
        # Checks are rare, so that they don't disturb the measurements.
        check = {"type": "tcp", "interval": "10m", "timeout": "10s", "rise": 1}
        routes = [{"host": f"site{index:04}.example.com", "backend": f"b{index}"} for index in range(backends)]
        self.sections: Figures = {
            "cluster": "bench", "nodes": [{"id": "n1", "address": "127.0.0.1"}], "gossip": {"port": free_port()},
            "status": {"port": self.status_port}, "data": f"{bench.work}/{name}-data", "workers": 1,
            "frontends": [
                {"name": "front", "address": "127.0.0.1", "port": self.port, "backend": "b0", "routes": routes}],
            "backends": [
                {"name": f"b{index}", "check": check, "servers": listed[index::backends]} for index in range(backends)],
        }
        proxies.write(self.file, json.dumps(self.sections))

    def check_ms(self, timeout_seconds: float | None = None) -> float | None:
        """CPU time of `triad check`; None if this version refuses the file, and infinite after the timeout."""
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        try:
            done = subprocess.run(
                [self.binary, "check", self.file], capture_output=True, check=False, timeout=timeout_seconds)
        except subprocess.TimeoutExpired:
            return math.inf
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        return seconds * 1000 if done.returncode == 0 else None

    def launch(self) -> None:
        command = [self.binary, "run", "--config", self.file, "--node", "n1"]
        self.process = Process(self.name, command, [self.bench.proxy_core], self.bench.work)
        self.process.port = self.port
        self.bench.running.append(self.process)

    def start(self) -> None:
        self.launch()
        self.process.wait_for_port(self.status_port)
        self.wait_for_health()

    def get(self, path: str) -> bytes:
        connection = http.client.HTTPConnection("127.0.0.1", self.status_port, timeout=60)
        try:
            connection.request("GET", path, headers={"Accept": "text/html" if path == "/" else "*/*"})
            return connection.getresponse().read()
        finally:
            connection.close()

    def wait_for_health(self) -> None:
        """Waits until the node has a result for each server of the file."""
        wanted = sum(len(backend["servers"]) for backend in self.sections["backends"])
        for _ in range(120):
            backends = json.loads(self.get("/status"))["backends"]
            if sum(server["health"] != "unknown" for backend in backends for server in backend["servers"]) == wanted:
                return
            time.sleep(1)
        raise Failure(f"{self.name} did not check all its servers")

    def view_ms(self, path: str) -> float:
        """CPU time of the node for one response."""
        before = self.process.cpu_us()
        self.get(path)
        return float(self.process.cpu_us() - before) / 1000

    def request(self, index: int, seconds: int) -> Figures:
        """The figures of a load on one site."""
        load = loads.Load("site", "", 64, lua=f'wrk.headers["Host"] = "site{index:04}.example.com"\n')
        return dict(loads.measured(self.process, load, seconds, self.bench.load_cores, self.bench.work))

    def slowest_request_ms(self, seconds: float) -> float:
        """The longest of the requests that one client sends in a row."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        slowest, end = 0.0, time.monotonic() + seconds
        while (begun := time.monotonic()) < end:
            connection.request("GET", "/small")
            connection.getresponse().read()
            slowest = max(slowest, time.monotonic() - begun)
            time.sleep(0.002)
        connection.close()
        return slowest * 1000


def measure(bench: Any) -> Figures:
    binaries = {"triad": bench.given.binary} | ({"triad-other": bench.given.against} if bench.given.against else {})
    return {
        "costs": {
            f"{label}, {backends} backends, {servers} servers": costs
            for backends, servers in SIZES for label, binary in binaries.items()
            if (costs := _costs(Site(bench, binary, f"{label}-{backends}", backends, servers)))},
        "requests": _requests(Site(bench, bench.given.binary, "sites", SITES, SITES)),
        "deadServers": {
            label: _add_dead_servers(Site(bench, binary, f"{label}-dead", 1, 2)) for label, binary in binaries.items()},
    }


def _costs(site: Site) -> Figures | None:
    def median(cost: Callable[[], float | None]) -> float:
        return statistics.median(cost() or 0.0 for _ in range(2 * site.bench.given.rounds + 1))

    if site.check_ms() is None:
        return None
    costs = {"check": median(site.check_ms)}
    site.start()
    costs |= {name: median(lambda path=path: site.view_ms(path)) for name, path in VIEWS.items()}
    site.process.end()
    return costs


def _requests(site: Site) -> Figures:
    site.start()
    rounds: Figures = {"first": [], "last": []}
    for _ in range(site.bench.given.rounds):
        for name, index in (("first", 0), ("last", SITES - 1)):
            rounds[name].append(site.request(index, site.bench.given.seconds))
    site.process.end()
    return rounds


def _add_dead_servers(site: Site) -> Figures:
    site.start()
    quiet = site.slowest_request_ms(3)
    closed = free_port()
    dead = _servers("d", [(host, closed) for host, _ in site.bench.addresses(DEAD_SERVERS)])
    backend = site.sections["backends"][0]
    backend |= {"check": {"type": "tcp"}, "servers": backend["servers"] + dead}
    proxies.write(site.file, json.dumps(site.sections))
    os.kill(site.process.child.pid, signal.SIGHUP)
    during = site.slowest_request_ms(6)
    site.wait_for_health()
    site.process.end()
    return {"quietMs": quiet, "duringMs": during}


def say(found: Figures) -> None:
    print("\nCPU time on large sites, in ms:")
    for label, costs in found["costs"].items():
        print(f"  {label:<42}" + "".join(f"  {name} {ms:6.1f}" for name, ms in costs.items()))
    first, last = found["requests"]["first"], found["requests"]["last"]
    ratio, low, high = report.ratio(last, first, "worker_cpu")
    print(f"\na request for the first of {SITES} sites: {report.median(first, 'worker_cpu'):.2f} µs; for the last: "
          f"{report.median(last, 'worker_cpu'):.2f} µs, {ratio:.2f} ({low:.2f}–{high:.2f})")
    print(f"\nthe slowest request while a reload adds {DEAD_SERVERS} dead servers:")
    for label, figures in found["deadServers"].items():
        print(f"  {label:<15} {figures['duringMs']:6.1f} ms (before it: {figures['quietMs']:.1f} ms)")
