"""A worker's instructions per request, counted by Valgrind's callgrind. Unlike CPU time, the count doesn't depend on other load.

The node runs under Valgrind, and only its worker thread counts: Triad's code and the libraries that it calls, but not the
kernel. Each load runs twice, with few and with many requests. The difference leaves out the clients' handshakes.
The worker's clock nearly stands still (under_valgrind.c), so work that is limited per second is left out too.
"""

import json
import os
import re
import shutil
import subprocess
from argparse import Namespace
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

import machine
import proxies
import report
from machine import Failure, Process

HOST = "shop.example.com"
FEW_REQUESTS, MANY_REQUESTS = 640, 7_040
START_SECONDS = 120
# A click on a link, with ten cookies of 1 KB in all.
BROWSER_HEADERS = (
    "user-agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36",
    "accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,*/*;q=0.8",
    "accept-encoding: gzip, deflate, br, zstd",
    "accept-language: en-US,en;q=0.9",
    f"referer: https://{HOST}/products?page=2",
    'sec-ch-ua: "Chromium";v="140", "Not=A?Brand";v="24"',
    "sec-ch-ua-mobile: ?0",
    'sec-ch-ua-platform: "Linux"',
    "sec-fetch-dest: document",
    "sec-fetch-mode: navigate",
    "sec-fetch-site: same-origin",
    "priority: u=0, i",
    *(f"cookie: name{number}={'0123456789abcdef' * 6}" for number in range(10)),
)


@dataclass(frozen=True)
class Load:
    name: str
    is_secure: bool
    # Options of h2load.
    options: tuple[str, ...]


LOADS = (
    Load("HTTP", False, ("--h1", "-c", "64")),
    Load("HTTPS", True, ("--h1", "-c", "32")),
    Load("HTTP/2", True, ("-c", "8", "-m", "8")),
    Load("browser", True, ("-c", "8", "-m", "8", *(f"--header={header}" for header in BROWSER_HEADERS))),
    Load("new connection", False, ("--h1", "-c", "64", "-H", "Connection: close")),
)


class Bench(Protocol):
    """The part of the benchmark's state that this scenario uses."""

    given: Namespace
    work: str
    running: list[Process]

    def addresses(self, count: int) -> list[tuple[str, int]]: ...
    def stop(self, processes: Iterable[Process]) -> None: ...


def _minimal(frontends: list[dict[str, Any]], servers: list[str], _directory: Path) -> dict[str, Any]:
    return {
        "frontends": [frontend | {"backend": "shop"} for frontend in frontends],
        "backends": [{"name": "shop", "servers": servers}],
    }


def _production(frontends: list[dict[str, Any]], servers: list[str], directory: Path) -> dict[str, Any]:
    """The file of cluster/docs/production.md. Both frontends serve the sites, and the load stays below the limits."""
    plain, secure = frontends
    sites = {
        "compress": True,
        "perSource": {"connections": 10_000, "requestRate": "1000000/s", "exemptSources": ["10.0.0.0/24"]},
        "rules": [
            {"host": ["example.com", "www.example.com"], "redirect": f"https://{HOST}", "status": 301},
            {"setResponseHeaders": {"X-Content-Type-Options": "nosniff"}},
        ],
        "routes": [{"host": HOST, "backend": "shop"}, {"host": "blog.example.com", "backend": "blog"}],
    }
    shop = {
        "name": "shop",
        "servers": servers,
        "check": {"type": "http", "path": "/small", "host": HOST, "interval": "2s", "timeout": "2s"},
        "maxConnections": 100,
        "timeouts": {"server": "60s"},
        "rules": [
            {"path": "/login", "method": "POST", "rateLimit": {"rate": "10/m"}},
            {"path": "/admin", "notFrom": ["10.0.0.0/24"], "answer": 403},
        ],
    }
    return {
        "limits": {"requestBody": "100MiB"},
        "log": {"keep": "7d", "access": {"to": str(directory / "access.log")}},
        "frontends": [plain | sites, secure | sites | {"tls": secure["tls"] | {"hsts": "1d"}}],
        "backends": [shop, {"name": "blog", "servers": [f"{server.split(':')[0]}:{proxies.free_port()}" for server in servers]}],
    }


FILES = {"minimal": _minimal, "production": _production}


class CountedNode:
    """A node with one worker under callgrind."""

    def __init__(self, bench: Bench, label: str, binary: str, file: str) -> None:
        self.directory = Path(bench.work, f"instructions-{label}-{file}")
        self.directory.mkdir()
        self.plain_port = proxies.free_port()
        self.secure_port = proxies.free_port()
        # Valgrind 3.19 can't read Swift's debug information.
        stripped = str(self.directory / "triad")
        subprocess.run(["objcopy", "--strip-debug", binary, stripped], check=True)
        self.pipes = f"--vgdb-prefix={self.directory}/vgdb"
        command = [
            *("valgrind", "--tool=callgrind", "--separate-threads=yes", "--dump-instr=yes", "--instr-atstart=no", self.pipes),
            f"--callgrind-out-file={self.directory}/profile",
            *(stripped, "run", "--config", self._write_configuration(bench, file), "--node", "n1"),
        ]
        environment = {"LD_PRELOAD": machine.compiled("under_valgrind", bench.work, "-shared", "-fPIC"), "BENCH_BINARY": stripped}
        cores = sorted(os.sched_getaffinity(0))
        self.process = Process(f"{label}-{file}", command, cores, str(self.directory), environment=environment)
        bench.running.append(self.process)
        self.process.wait_for_port(self.secure_port, START_SECONDS)
        # Under Valgrind, the first health checks can take longer than a starting node lets requests wait.
        log = Path(self.process.log)
        self.process.wait_until(lambda: "server-up: shop/" in log.read_text(), START_SECONDS, "no server came up")
        self._tell("instrumentation", "on")

    def _write_configuration(self, bench: Bench, file: str) -> str:
        tls = {"certificates": [{"file": proxies.make_certificate(bench.work)}], "defaultCertificate": "bench.example"}
        frontends: list[dict[str, Any]] = [
            {"name": "http", "address": "127.0.0.1", "port": self.plain_port},
            {"name": "https", "address": "127.0.0.1", "port": self.secure_port, "tls": tls},
        ]
        node = {"id": "n1", "address": "127.0.0.1", "gossipPort": proxies.free_port(), "statusPort": proxies.free_port()}
        sections = {"cluster": "bench", "nodes": [node], "data": str(self.directory / "data"), "workers": 1}
        servers = [f"{address}:{port}" for address, port in bench.addresses(2)]
        sections |= FILES[file](frontends, servers, self.directory)
        return str(proxies.write(self.directory / "triad.json5", json.dumps(sections)))

    def _tell(self, *command: str) -> None:
        done = subprocess.run(["vgdb", self.pipes, *command], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failure(f"callgrind didn't accept `{' '.join(command)}`:\n{done.stderr}{Path(self.process.log).read_text()}")

    def _send(self, load: Load, requests: int) -> None:
        url = f"https://127.0.0.1:{self.secure_port}" if load.is_secure else f"http://127.0.0.1:{self.plain_port}"
        command = ["h2load", "-n", str(requests), *load.options, "-H", f":authority: {HOST}", f"{url}/small"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if f"status codes: {requests} 2xx" not in done.stdout:
            raise Failure(f"requests of the load {load.name} failed:\n{done.stdout}{done.stderr}")

    def count(self, load: Load, requests: int) -> tuple[int, Path]:
        """The worker's instructions for these requests, and the file with their profile."""
        for former in self.directory.glob("profile.*"):
            former.unlink()
        self._tell("zero")
        self._send(load, requests)
        self._tell("dump")
        # There is a profile for each thread.
        for profile in self.directory.glob("profile.*"):
            text = profile.read_text(errors="replace")
            if "Proxy6WorkerV" in text and (total := re.search(r"^totals: (\d+)", text, re.MULTILINE)):
                return int(total[1]), profile
        raise Failure("callgrind has no profile of a worker; the binary needs its symbols")


def _per_request(node: CountedNode, load: Load) -> tuple[float, Path]:
    # The first run opens the connections to the servers, and allocates the buffers.
    node.count(load, FEW_REQUESTS)
    few, _ = node.count(load, FEW_REQUESTS)
    many, profile = node.count(load, MANY_REQUESTS)
    return (many - few) / (MANY_REQUESTS - FEW_REQUESTS), profile


def measure(bench: Bench) -> dict[str, dict[str, dict[str, float]]]:
    """Instructions per request by file, load and binary."""
    found: dict[str, dict[str, dict[str, float]]] = {file: {load.name: {} for load in LOADS} for file in FILES}
    for file in FILES:
        for label, binary in (("triad", bench.given.binary), ("triad-other", bench.given.against)):
            if not binary:
                continue
            node = CountedNode(bench, label, binary, file)
            for load in LOADS:
                machine.progress(f"instructions: {label}, {file} file, {load.name}")
                found[file][load.name][label], profile = _per_request(node, load)
                if bench.given.profiles:
                    os.makedirs(bench.given.profiles, exist_ok=True)
                    name = re.sub(r"\W", "", load.name).lower()
                    shutil.copy(profile, Path(bench.given.profiles, f"{label}-{file}-{name}.callgrind"))
            bench.stop([node.process])
    machine.progress("")
    return found


def say(found: dict[str, dict[str, dict[str, float]]]) -> None:
    lines = []
    for file, by_load in found.items():
        for load, counts in by_load.items():
            cells = {"file": file, "load": load} | {label: f"{count:,.0f}" for label, count in counts.items()}
            if len(counts) == 2:
                cells["ratio"] = f"{counts['triad'] / counts['triad-other']:.2f}"
            lines.append(cells)
    print("\na worker's instructions per request, without the kernel's:")
    print(report.columns([list(lines[0]), *(list(cells.values()) for cells in lines)]), end="")
