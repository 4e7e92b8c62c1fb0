"""Each command and status route of a node with 40, 400 and 4,000 sites: CPU time, peak memory, and how they grow."""

import json
import os
import re
import resource
import statistics
import subprocess
from itertools import pairwise
from pathlib import Path

import machine
import proxies
from backend_rules import Bench
from feature_sites import binaries, settle
from large_changes import TOKEN, HAProxy
from machine import Failure
from sites import Figures, Site

SIZES = (40, 400, 4_000)
# The arguments of each command, and a text that it must print. Each change is undone by a later command.
COMMANDS = {
    "check FILE": "",
    "import HAPROXY.CFG": "{last}",
    "status": "n1",
    "status --json": '"b{number}"',
    "events": "",
    "requests": "",
    "show": "{last}",
    "show --effective": "{last}",
    "explain URL": "b{number}",
    "diff FILE": "41s",
    "plan FILE": "timeouts",
    "reload": "",
    "apply FILE --at-once --yes": "",
    "history": "",
    "rollback --at-once": "",
    "certificates": "bench.example",
    "drain b0/s0": "",
    "maint b0/s0": "",
    "ready b0/s0": "",
    "weight b0/s0 1": "",
    "add b0/new ADDRESS": "",
    "remove b0/new": "",
    "ban 192.0.2.1": "",
    "bans": "192.0.2.1",
    "unban 192.0.2.1": "",
    "check-data DIR": "",
}
ROUTES = {
    "/": "<html",
    "/status": '"b{number}"',
    "/metrics": '"b{number}"',
    "/stats;csv": "b{number},",
    "/timeline": "events",
    "/bans": "bans",
    "/health": "ok",
    "/ready": "ready",
}


class Node:
    def __init__(self, bench: Bench, label: str, binary: str, size: int) -> None:
        self.site = site = Site(bench, binary, f"commands-{label}-{size}", size, size)
        token = proxies.write(f"{site.file}.token", TOKEN)
        os.chmod(token, 0o600)
        site.sections["status"]["tokenFile"] = token
        site.sections["certificates"] = [{"file": proxies.make_certificate(bench.work)}]
        proxies.write(site.file, json.dumps(site.sections))
        haproxy = HAProxy(bench, size)
        self.names = {"number": size - 1, "last": haproxy.hosts()[-1][0]}
        self.arguments = {
            "FILE": proxies.write(f"{site.file}.new", json.dumps(site.sections | {"timeouts": {"server": "41s"}})),
            "HAPROXY.CFG": proxies.write(haproxy.file, haproxy.text()),
            "DIR": site.sections["data"],
            "URL": f"http://{self.names['last']}:{site.port}/",
            "ADDRESS": f"127.0.200.1:{bench.addresses(1)[0][1]}",
        }
        site.start()
        settle(site.process.cpu_us)

    def command(self, line: str) -> tuple[bytes, int]:
        """The output, and the command's peak memory in KiB."""
        # The peak of Python's own child would start at Python's size.
        peak = f"{self.site.file}.peak"
        words = ["/usr/bin/time", "-f%M", "-o", peak, self.site.binary, *(self.arguments.get(one, one) for one in line.split())]
        environment = os.environ | {"TRIAD_TOKEN": TOKEN, "TRIAD_URL": f"http://127.0.0.1:{self.site.status_port}"}
        done = subprocess.run(words, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode:
            raise Failure(f"`triad {line}` failed in {self.site.name}: {(done.stdout + done.stderr).decode()[-500:]}")
        return done.stdout, int(Path(peak).read_text())

    def route(self, path: str) -> tuple[bytes, int]:
        """The response's body, and the node's peak memory meanwhile in KiB."""
        process = Path(f"/proc/{self.site.process.child.pid}")
        (process / "clear_refs").write_text("5")
        body = self.site.get(path)
        return body, int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0])

    def cost(self, name: str) -> Figures:
        """The CPU time is that of the command and the node together."""

        def cpu_us() -> float:
            return float(self.site.process.cpu_us() + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) * 1e6)

        before = cpu_us()
        output, peak = self.route(name) if name in ROUTES else self.command(name)
        settle(cpu_us)
        expected = (COMMANDS | ROUTES)[name].format(**self.names)
        if expected.encode() not in output:
            raise Failure(f"the output of `{name}` in {self.site.name} lacks {expected}: {output[:300]!r}")
        return {"ms": (cpu_us() - before) / 1000, "MiB": peak / 1024}


def measure(bench: Bench) -> Figures:
    """The median costs by binary and command, with an entry for each size."""
    names = [*COMMANDS, *ROUTES]
    found: Figures = {label: {name: [] for name in names} for label in binaries(bench)}
    for size in SIZES:
        for label, binary in binaries(bench).items():
            machine.progress(f"commands: {label}, {size} sites")
            node = Node(bench, label, binary, size)
            rounds = [{name: node.cost(name) for name in names} for _ in range(bench.given.rounds)]
            node.site.process.end()
            for name in names:
                found[label][name].append({unit: statistics.median(one[name][unit] for one in rounds) for unit in ("ms", "MiB")})
    return found


def table(costs: Figures) -> list[list[str]]:
    rows = [["command or route", *(f"{size:,} sites" for size in SIZES), "growth of time", "growth of memory"]]
    for name, sizes in costs.items():
        growth = (max(large[unit] / small[unit] for small, large in pairwise(sizes)) for unit in ("ms", "MiB"))
        cells = (f"{one['ms']:,.0f} ms, {one['MiB']:.0f} MiB" for one in sizes)
        rows.append([f"`{name}`", *cells, *(f"{factor:.1f}" for factor in growth)])
    return rows
