"""Small requests through 16 workers beside haproxy with 16 threads: CPU time, connections to servers, and memory.

The workers share all cores with the load and the servers. So this shows what sharing costs, and not how a node scales.
"""

import http.client
import subprocess
from argparse import Namespace
from collections.abc import Iterable
from typing import Any, Protocol

import loads
import proxies
import report
from machine import Process

WORKERS = 16
SERVERS = 5
METHODS = ("roundrobin", "leastconn")
SINGLE_REQUESTS = 200


class Bench(Protocol):
    """The part of the benchmark's state that this scenario uses."""

    given: Namespace
    work: str
    proxy_core: int
    load_cores: list[int]
    server_port: int
    running: list[Process]

    def addresses(self, count: int) -> list[tuple[str, int]]: ...
    def alternate(self, load: loads.Load, started: dict[str, Process]) -> dict[str, list[dict[str, float]]]: ...
    def stop(self, processes: Iterable[Process]) -> None: ...


def _start(bench: Bench, method: str) -> dict[str, Process]:
    cores = [bench.proxy_core, *bench.load_cores]
    settings = proxies.Settings(workers=WORKERS, servers=bench.addresses(SERVERS), balance=method)
    started = {"haproxy": proxies.start_haproxy(f"haproxy-{method}", bench.work, cores, settings)}
    bench.running.append(started["haproxy"])
    for label, binary in (("triad", bench.given.binary), ("triad-other", bench.given.against)):
        if binary:
            started[label] = proxies.start_triad(
                f"{label}-{method}", bench.work, cores, settings, binary, bench.given.triad_config
            )
            bench.running.append(started[label])
    return started


def _connections_of_single_requests(process: Process) -> int:
    """The connections that the servers see for requests that come one after the other, each from a new client."""
    seen = set()
    for _ in range(SINGLE_REQUESTS):
        client = http.client.HTTPConnection("127.0.0.1", process.port, timeout=10)
        client.request("GET", "/connection")
        response = client.getresponse()
        if response.status == 200:
            seen.add(response.read())
        client.close()
    return len(seen)


def _open_connections(process: Process, server_port: int) -> int:
    listed = subprocess.run(["ss", "-Htnp", f"dport = :{server_port}"], capture_output=True, text=True, check=True)
    return listed.stdout.count(f"pid={process.child.pid},")


def measure(bench: Bench) -> dict[str, dict[str, Any]]:
    found: dict[str, dict[str, Any]] = {}
    load = loads.Load("workers", "", 64)
    for method in METHODS:
        started = _start(bench, method)
        counts = {label: {"single": _connections_of_single_requests(process)} for label, process in started.items()}
        rounds = bench.alternate(load, started)
        for label, process in started.items():
            loads.measured(process, load, 1, bench.load_cores, bench.work)
            counts[label] |= {"loaded": _open_connections(process, bench.server_port), "bytes": process.memory_bytes()}
        found[method] = {"rounds": rounds, "counts": counts}
        bench.stop(started.values())
    return found


def say(found: dict[str, dict[str, Any]]) -> None:
    print(
        f"\n{WORKERS} workers and {SERVERS} servers; server connections for {SINGLE_REQUESTS} single requests and for 64 clients:"
    )
    for method, figures in found.items():
        for label, rounds in figures["rounds"].items():
            ratio, low, high = report.ratio(rounds, figures["rounds"]["haproxy"], "cpu")
            line = (
                f"  {method:<11} {label:<16} {report.median(rounds, 'cpu'):6.2f} µs a request, {ratio:.2f} ({low:.2f}–{high:.2f})"
            )
            if counts := figures["counts"].get(label):
                line += f"; {counts['single']} and {counts['loaded']} connections; {counts['bytes'] / (1 << 20):.0f} MiB"
            print(line)
