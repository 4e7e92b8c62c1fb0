"""Random files with guards, rewrites and shared servers: the time for `triad check` and for a start, at two sizes.

A finding is a time that grows much faster than the file, exceeds the other binary's by far, or reaches the timeout.
"""

import http.client
import json
import random
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import Any

import machine
import proxies
from backend_rules import Bench
from machine import Failure
from sites import Site

SMALL, LARGE = 200, 2_000
TIMEOUT_SECONDS = 20
# From SMALL to LARGE, a linear cost grows 10 times and a quadratic one 100 times.
GROWTH_MAX = 30
RATIO_MAX = 2
# Smaller differences are noise.
NOISE_SECONDS = 0.5

Figures = dict[str, Any]
# Seconds by binary and number of sites. TIMEOUT_SECONDS stands for any longer time.
Times = dict[str, dict[int, float]]

ALLOW_LIST = {"notFrom": ["10.0.0.0/8"], "answer": 403}
# The numbers of a site's servers.
SERVERS: dict[str, Callable[[int], list[int]]] = {
    "one server for all sites": lambda site: [0],
    "a shared server and one for each site": lambda site: [0, 1 + site],
    "three pairs of servers": lambda site: [site % 3, 3 + site % 3],
    "a server for each site": lambda site: [site],
}
# Each of these returns the rules that one site adds to the frontend, and the rules of its backend.
Rules = Callable[[int], tuple[list[Figures], list[Figures]]]
GUARDS: dict[str, Rules] = {
    "allow lists for /admin": lambda site: ([], [{"path": "/admin"} | ALLOW_LIST, {"path": "/.git", "answer": 404}]),
    "allow lists with patterns": lambda site: ([], [{"pathMatches": f"(?i)^/(admin|staff{site})/"} | ALLOW_LIST]),
    "a frontend's allow list that exempts a host": lambda site: (
        [{"path": "/admin", "unless": {"host": _host(0)}} | ALLOW_LIST] if site == 0 else [],
        [],
    ),
    "a frontend's allow list for every tenth host": lambda site: (
        [{"host": _host(site), "path": "/admin"} | ALLOW_LIST] if site % 10 == 0 else [],
        [{"path": "/.git", "answer": 404}],
    ),
}
REWRITES: dict[str, Rules] = {
    "one rewrite": lambda site: ([], [{"path": "/feed", "replacePath": "/rss"}] if site == 0 else []),
    "a rewrite in each backend": lambda site: ([], [{"path": "/feed", "replacePath": f"/rss/{site}"}]),
    "a stripped prefix in each backend": lambda site: ([], [{"stripPath": "/app"}]),
    "language prefixes": lambda site: ([{"pathMatches": "^/(en|de|fr)/(.*)", "replacePath": "/{2}"}] if site == 0 else [], []),
}


@dataclass(frozen=True)
class Shape:
    """The choices that make a file, at any size."""

    servers: str
    guards: str
    rewrites: str
    has_suffix_rule: bool

    def __str__(self) -> str:
        return f"{self.servers}, {self.guards}, {self.rewrites}" + (", a rule for .css" if self.has_suffix_rule else "")


def draw(seed: int, count: int) -> list[Shape]:
    """Each set of four files has every kind of servers, guards and rewrites, in random combinations."""
    chance = random.Random(seed)
    shapes: list[Shape] = []
    while len(shapes) < count:
        columns = [chance.sample(list(kinds), len(kinds)) for kinds in (SERVERS, GUARDS, REWRITES)]
        for servers, guards, rewrites in zip(*columns, strict=True):
            shapes.append(Shape(servers, guards, rewrites, has_suffix_rule=chance.random() < 0.3))
    return shapes[:count]


def _host(index: int) -> str:
    return f"site{index:04}.example.com"


def _site(bench: Bench, binary: str, name: str, shape: Shape, size: int) -> Site:
    site = Site(bench, binary, name, size, size)
    addresses = [f"{host}:{port}" for host, port in bench.addresses(size + 1)]
    in_front: list[Figures] = []
    for kind in (GUARDS[shape.guards], REWRITES[shape.rewrites]):
        for index, backend in enumerate(site.sections["backends"]):
            front, back = kind(index)
            in_front += front
            backend["rules"] = backend.get("rules", []) + back
    for index, backend in enumerate(site.sections["backends"]):
        backend["servers"] = [addresses[number] for number in SERVERS[shape.servers](index)]
    if shape.has_suffix_rule:
        in_front.append({"pathEnds": ".css", "backend": "b1"})
    site.sections["frontends"][0]["rules"] = in_front
    proxies.write(site.file, json.dumps(site.sections))
    return site


def _check_seconds(site: Site) -> float:
    """CPU time."""
    milliseconds: float | None = site.check_ms(TIMEOUT_SECONDS)
    if milliseconds is None:
        raise Failure(f"{site.binary} refuses the file of {site.name}")
    return min(milliseconds / 1000, TIMEOUT_SECONDS)


def _start_seconds(site: Site) -> float:
    """The time until a client gets a server's response."""
    begun = time.monotonic()
    site.launch()
    while time.monotonic() - begun < TIMEOUT_SECONDS and not _serves(site):
        if site.process.child.poll() is not None:
            with open(site.process.log, errors="replace") as output:
                raise Failure(f"{site.name} did not start:\n{output.read()}")
        time.sleep(0.02)
    seconds = time.monotonic() - begun
    if seconds >= TIMEOUT_SECONDS:
        site.process.child.kill()
    site.process.end()
    return min(seconds, TIMEOUT_SECONDS)


def _serves(site: Site) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", site.port, timeout=1)
    try:
        connection.request("GET", "/small", headers={"Host": _host(0)})
        return connection.getresponse().status == 200
    except OSError:
        return False
    finally:
        connection.close()


def findings(times: Times) -> list[str]:
    small, large = times["triad"][SMALL], times["triad"][LARGE]
    found = []
    if large >= TIMEOUT_SECONDS:
        found.append(f"takes over {TIMEOUT_SECONDS} s at {LARGE} sites")
    if large > GROWTH_MAX * small + NOISE_SECONDS:
        found.append(f"grows {large / small:.0f} times from {SMALL} to {LARGE} sites")
    for size, other in times.get("triad-other", {}).items():
        if times["triad"][size] > RATIO_MAX * other + NOISE_SECONDS:
            found.append(f"takes {times['triad'][size] / other:.1f} times as long as triad-other at {size} sites")
    return found


def _times(bench: Bench, name: str, shape: Shape, seconds: Callable[[Site], float]) -> Times:
    """Repeats a measurement that has a finding, and keeps the shorter times. A timeout isn't repeated."""
    binaries = {"triad": bench.given.binary} | ({"triad-other": bench.given.against} if bench.given.against else {})
    times: Times = {label: {} for label in binaries}
    for attempt in range(2):
        for size in (SMALL, LARGE):
            for label, binary in binaries.items():
                earlier = times[label].get(size)
                if earlier != TIMEOUT_SECONDS:
                    taken = seconds(_site(bench, binary, f"{label}-{name}-{size}-{attempt}", shape, size))
                    times[label][size] = min(taken, earlier or taken)
        if not findings(times):
            break
    return times


def measure(bench: Bench) -> Figures:
    files = []
    for number, shape in enumerate(draw(bench.given.seed, bench.given.rounds), 1):
        machine.progress(f"guarded sites: file {number} of {bench.given.rounds}")
        times = {
            step: _times(bench, f"{step}{number}", shape, seconds)
            for step, seconds in (("check", _check_seconds), ("start", _start_seconds))
        }
        found = [f"the {step} {finding}" for step in times for finding in findings(times[step])]
        files.append({"shape": asdict(shape), "seconds": times, "findings": found})
    machine.progress("")
    return {"seed": bench.given.seed, "files": files}


def say(found: Figures) -> None:
    def shown(seconds: float) -> str:
        return f"{seconds:6.2f}" if seconds < TIMEOUT_SECONDS else f"{f'>{TIMEOUT_SECONDS}':>6}"

    print(f"\nseconds for `triad check` (CPU time) and until a new node serves, at {SMALL} and {LARGE} guarded sites:")
    for number, file in enumerate(found["files"], 1):
        print(f"  file {number}: {Shape(**file['shape'])}")
        for label in file["seconds"]["check"]:
            steps = (f"  {step} {' '.join(map(shown, times[label].values()))}" for step, times in file["seconds"].items())
            print(f"    {label:<12}{''.join(steps)}")
        for finding in file["findings"]:
            print(f"    FINDING: {finding}")
    count = len(found["files"])
    print(
        f"{sum(bool(file['findings']) for file in found['files'])} of {count} files have findings; "
        f"to draw them again: --only guarded --seed {found['seed']} --rounds {count}"
    )
