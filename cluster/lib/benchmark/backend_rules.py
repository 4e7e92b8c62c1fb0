"""The cost of a request when each of 4,000 backends has three rules, beside one such backend and beside haproxy."""

import json
from argparse import Namespace
from collections.abc import Iterable
from typing import Protocol

import loads
import proxies
import report
from machine import Process
from sites import Figures, Site

BACKENDS = 4_000
RULES = [
    {"path": "/admin", "notFrom": ["10.0.0.0/8"], "answer": 403},
    {"setRequestHeaders": {"X-Site": "shop"}},
    {"setResponseHeaders": {"X-Frame-Options": "DENY"}},
]
HAPROXY_RULES = """
    http-request deny if { path_beg /admin } !{ src 10.0.0.0/8 }
    http-request set-header X-Site shop
    http-response set-header X-Frame-Options DENY"""
ONE, MANY = "triad, 1 backend", f"triad, {BACKENDS} backends"


class Bench(Protocol):
    """The part of the benchmark's state that this scenario uses."""

    given: Namespace
    work: str
    proxy_core: int
    load_cores: list[int]
    running: list[Process]

    def addresses(self, count: int) -> list[tuple[str, int]]: ...
    def alternate(self, load: loads.Load, started: dict[str, Process]) -> Figures: ...
    def stop(self, processes: Iterable[Process]) -> None: ...


def _triad(bench: Bench, backends: int) -> Process:
    site = Site(bench, bench.given.binary, f"ruled-{backends}", backends, backends)
    # The load asks for the last host of the large site.
    site.sections["frontends"][0]["routes"][-1]["host"] = _host(BACKENDS - 1)
    for backend in site.sections["backends"]:
        backend["rules"] = RULES
    proxies.write(site.file, json.dumps(site.sections))
    site.start()
    return site.process


def _haproxy(bench: Bench) -> Process:
    port = proxies.free_port()
    hosts = proxies.write(f"{bench.work}/hosts.map", "".join(f"{_host(index)} b{index}\n" for index in range(BACKENDS)))
    backends = "".join(
        f"backend b{index}{HAPROXY_RULES}\n    server s {host}:{server}\n"
        for index, (host, server) in enumerate(bench.addresses(BACKENDS))
    )
    text = f"""
global
    nbthread 1
    maxconn 1000
defaults
    mode http
    http-reuse always
    option forwardfor
    timeout connect 1s
    timeout client 300s
    timeout server 300s
frontend front
    bind 127.0.0.1:{port}
    use_backend %[req.hdr(host),lower,map({hosts})]
{backends}"""
    command = ["haproxy", "-db", "-f", proxies.write(f"{bench.work}/ruled.cfg", text)]
    process = Process("haproxy-ruled", command, [bench.proxy_core], bench.work, port)
    bench.running.append(process)
    return process


def _host(index: int) -> str:
    return f"site{index:04}.example.com"


def measure(bench: Bench) -> Figures:
    started = {ONE: _triad(bench, 1), MANY: _triad(bench, BACKENDS), "haproxy": _haproxy(bench)}
    load = loads.Load("backendrules", "", 64, lua=f'wrk.headers["Host"] = "{_host(BACKENDS - 1)}"\n')
    rounds: Figures = bench.alternate(load, started)
    bench.stop(started.values())
    return rounds


def say(found: Figures) -> None:
    print(f"\nCPU per request with three rules on each backend; haproxy has {BACKENDS} backends:")
    for label, rounds in found.items():
        print(f"  {label:<24} {report.median(rounds, 'cpu'):6.2f} µs")
    # Only Triad checks its servers, so its worker alone shows the cost of a request.
    for base, key, counted in ((ONE, "worker_cpu", "the worker"), (ONE, "cpu", "all threads"), ("haproxy", "cpu", "all threads")):
        ratio, low, high = report.ratio(found[MANY], found[base], key)
        print(f"  {MANY} to {base}, {counted}: {ratio:.2f} ({low:.2f}–{high:.2f})")
