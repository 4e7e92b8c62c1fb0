"""Each feature beside the better of haproxy and nginx, and the cost of each command at three sizes, as Markdown tables.

A feature whose responses are wrong gets no ratio, and the benchmark fails after it has measured the others.
"""

import os
import statistics
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

import feature_commands
import feature_loads
import feature_sites
import feature_udp
import loads
import machine
import proxies
import report
from backend_rules import Bench
from feature_cases import CASES, Draw, Feature
from feature_sites import HTTPS_SITES, PLAIN_SITES, Steps, binaries
from machine import Failure, Process
from sites import Figures

# The features that wrk and h2load can't measure: title, unit, and what sets up the measurement.
OTHERS: dict[str, tuple[str, str, Callable[[Bench], AbstractContextManager[Steps]]]] = {
    "udp": ("UDP, with the client's and the server's time", "µs", feature_udp.datagrams),
    "check-https": (f"`check` of {HTTPS_SITES} verified HTTPS backends", "ms", partial(feature_sites.checks, is_https=True)),
    "check-sites": (f"`check` of {PLAIN_SITES:,} plain sites", "ms", partial(feature_sites.checks, is_https=False)),
    "reload": (f"the slowest request in a reload of {HTTPS_SITES} HTTPS backends", "ms", feature_sites.reloads),
    "reload-tls": ("the same, if each backend's `tls` changes", "ms", partial(feature_sites.reloads, changes_tls=True)),
}
NAMES = [*CASES, *OTHERS, "commands"]
# These aren't ratios to a peer's CPU time.
UNRANKED = {"rules-growth", "reload", "reload-tls"}
# The mean is about requests, and the cache of passwords would dominate it.
OUTSIDE_MEAN = UNRANKED | {"passwords", "check-https", "check-sites"}


def _start(bench: Bench, name: str, feature: Feature, ports: dict[str, int]) -> dict[str, Process]:
    traffic = feature.traffic
    settings = proxies.Settings(
        feature.mode,
        servers=[(host, ports[feature.protocol]) for host, _ in bench.addresses(2)],
        certificate=proxies.make_certificate(bench.work) if traffic.is_http2 else None,
        compresses="Accept-Encoding" in traffic.exchange.headers,
    )
    makers = {
        label: partial(proxies.start_triad, binary=binary, extra=bench.given.triad_config)
        for label, binary in binaries(bench).items()
    }
    peers = {
        "haproxy": proxies.start_haproxy,
        "haproxy-tuned": partial(proxies.start_haproxy, tuned=True),
        "nginx": proxies.start_nginx,
    }
    makers |= {"baseline": makers["triad"]} if feature.baseline else {label: peers[label] for label in feature.peers}
    started = {}
    for label, make in makers.items():
        settings.rules = feature.baseline if label == "baseline" else feature.rules
        started[label] = make(f"{label}-{name}", bench.work, [bench.proxy_core], settings)
        bench.running.append(started[label])
    return started


def _alternate(bench: Bench, name: str, steps: dict[str, Callable[[], Figures]]) -> Figures:
    """The figures of each round, by proxy."""
    rounds: Figures = {label: [] for label in steps}
    order = list(steps)
    for turn in range(bench.given.rounds):
        machine.progress(f"{name}: round {turn + 1} of {bench.given.rounds}")
        for label in order[turn % len(order) :] + order[: turn % len(order)]:
            rounds[label].append(steps[label]())
    return rounds


def _requests(bench: Bench, name: str, ports: dict[str, int]) -> Figures:
    feature = CASES[name](Draw(f"{bench.given.seed} {name}", bench.work))

    def step(process: Process, is_warm_up: bool = False) -> Figures:
        try:
            if is_warm_up:
                feature.traffic.prove(process.port, bench.work)
            seconds = 1 if is_warm_up else bench.given.seconds
            return dict(loads.measured(process, feature.traffic, seconds, bench.load_cores, bench.work))
        except Failure as problem:
            raise Failure(f"{process.name}: {problem}") from problem

    started = _start(bench, name, feature, ports)
    for process in started.values():
        step(process, is_warm_up=True)
    steps = {label: partial(step, process) for label, process in started.items()}
    return {"title": feature.title, "unit": "µs", "rounds": _alternate(bench, name, dict(steps))}


def _other(bench: Bench, name: str) -> Figures:
    title, unit, set_up = OTHERS[name]

    def step(label: str) -> Figures:
        return {"cpu": steps[label]()}

    with set_up(bench) as steps:
        return {"title": title, "unit": unit, "rounds": _alternate(bench, name, {label: partial(step, label) for label in steps})}


def measure(bench: Bench) -> Figures:
    found: Figures = {"seed": bench.given.seed, "features": {}, "commands": {}, "failures": {}}
    servers, ports = feature_loads.start_servers(bench.work, bench.load_cores)
    bench.running.append(servers)
    for name in bench.given.features:
        earlier = len(bench.running)
        try:
            if name == "udp" and os.geteuid() != 0:
                print("bench: skipping udp, because only root can create network namespaces", file=sys.stderr)
            elif name == "commands":
                found["commands"] = feature_commands.measure(bench)
            else:
                found["features"][name] = _requests(bench, name, ports) if name in CASES else _other(bench, name)
        except (Failure, OSError) as problem:
            found["failures"][name] = str(problem)
        bench.stop(bench.running[earlier:])
    machine.progress("")
    servers.end()
    return found


def _print_table(rows: list[list[str]]) -> None:
    head, *body = (f"| {' | '.join(row)} |" for row in rows)
    print("", head, "|---" * len(rows[0]) + "|", *body, sep="\n")


def _better_peer(rounds: Figures) -> str:
    peers: list[str] = [label for label in rounds if not label.startswith("triad")]
    return min(peers, key=lambda label: report.median(rounds[label], "cpu"))


def _row(name: str, feature: Figures) -> list[str]:
    def cost(label: str) -> str:
        return f"{report.median(rounds[label], 'cpu'):,.1f} {feature['unit']}"

    def ratio(label: str) -> str:
        return "**{:.2f}** ({:.2f}–{:.2f})".format(*report.ratio(rounds["triad"], rounds[label], "cpu"))

    rounds = feature["rounds"]
    peer = _better_peer(rounds)
    other = [cost("triad-other"), ratio("triad-other")] if "triad-other" in rounds else []
    return [f"`{name}`", feature["title"], cost("triad"), f"{cost(peer)} ({peer})", ratio(peer), *other]


def say(found: Figures) -> None:
    for label, costs in found["commands"].items():
        print(
            f"\n{label}: the CPU time of command and node together, and the peak memory of the command, or for a route of the "
            "node.\nThe growth is the larger factor for ten times the sites."
        )
        _print_table(feature_commands.table(costs))
    features = found["features"]
    if not features:
        return
    # By feature and proxy, the size of a compressed body.
    bodies = {name: {label: ones[-1].get("body") for label, ones in one["rounds"].items()} for name, one in features.items()}
    if bodies := {name: sizes for name, sizes in bodies.items() if sizes["triad"]}:
        print("\nThe bytes of a compressed response:")
        _print_table([["name", *next(iter(bodies.values()))], *([f"`{name}`", *one.values()] for name, one in bodies.items())])
    print(f"\nCPU time for a request or a command, with `--seed {found['seed']}`:")
    other = ["triad-other", "triad ÷ other"] if "triad-other" in next(iter(features.values()))["rounds"] else []
    head = ["name", "feature", "triad", "the better peer", "triad ÷ peer", *other]
    _print_table([head, *(_row(name, feature) for name, feature in features.items())])
    ratios = {
        name: report.ratio(one["rounds"]["triad"], one["rounds"][_better_peer(one["rounds"])], "cpu")[0]
        for name, one in features.items()
        if name not in UNRANKED
    }
    print()
    if averaged := [ratio for name, ratio in ratios.items() if name not in OUTSIDE_MEAN]:
        print(f"The geometric mean of {len(averaged)} features, without passwords and checks, is ", end="")
        print(f"{statistics.geometric_mean(averaged):.2f}.")
    if ratios:
        worst = max(ratios, key=lambda name: ratios[name])
        print(f"The worst ratio is {ratios[worst]:.2f}, for `{worst}`.")
