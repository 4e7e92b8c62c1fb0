"""The proxy beside haproxy and nginx on this machine, on loopback. Run it as `cluster/bench`.

wrk loads each proxy in turn; one nginx is the servers behind all of them. The proxy has one core to itself (two
workers: all cores), load and servers have the others. Order rotates per round, and haproxy is measured twice per
round: its ratio to itself (`haproxy-control`) shows the noise, and differences smaller than its distance from 1 mean
nothing. CPU per request is user + system time of all the proxy's threads ÷ requests. Everything runs on free loopback
ports (the idle clusters in network namespaces), under the same kernel settings, and is ended by process id.
For small responses, `relay` shows the limit: a program that forwards bytes and parses nothing.
`realistic` adds Traefik and Caddy, and measures latency at a fixed rate. `instructions` counts a worker's
instructions per request with Valgrind, which shows changes that the timer's noise hides. `guarded` draws a file with guards,
rewrites and shared servers for each round, and times `triad check` and a start at 200 and 2,000 sites.
`features` times each feature beside the better peer, and each command at three sizes; it prints Markdown tables.
`files` serves a published site beside two configurations of nginx, and Caddy.
"""

import argparse
import os
import random
import shutil
import signal
import sys
import tempfile

import backend_rules
import changes
import containers
import features
import files
import guarded_sites
import idle
import instructions
import kernel
import large_changes
import loads
import machine
import pairs
import proxies
import realistic
import report
import sites
import workers as many_workers
from machine import Failure

CASES = [load.name for load in loads.LOADS]
ONCE = ["syscalls", "idle", "idlenodes", "servers", "sites", "guarded", "backendrules", "realistic", "containers",
        "pairs", "workers", "kernel", "instructions", "features", "files"]
# The loads for which the relay is the limit: small messages in cleartext, on connections that stay open.
RELAYED = ["single", "small", "small256", "1k", "tcp"]
ROUNDS_MAX = 40
NOISE_MAX = 0.05


def arguments():
    parser = argparse.ArgumentParser(
        prog="cluster/bench", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--own-records", action="store_true", help=argparse.SUPPRESS)  # released; has no effect
    parser.add_argument("--rounds", type=int,
                        help=f"alternations per load (default 5; for `small` up to {ROUNDS_MAX}, until the noise is below 5%%)")
    parser.add_argument("--seconds", type=int, default=2,
                        help="length of one measurement (default 2); most features take a quarter of it")
    parser.add_argument(
        "--only", metavar="NAMES", help=f"of: {', '.join(CASES + ONCE)} (default: all; comma-separated)")
    parser.add_argument(
        "--features", metavar="NAMES", help=f"only these features, of: {', '.join(features.NAMES)} (comma-separated)")
    parser.add_argument("--quick", action="store_true", help="three rounds of one second of `small`")
    parser.add_argument("--binary", metavar="FILE", help="the triad to measure; default: built from this repository")
    parser.add_argument(
        "--against", metavar="FILE", help="another triad, measured in every round, too (as `triad-other`)")
    parser.add_argument(
        "--seed", type=int, default=random.randrange(1_000_000),
        help="draw the inputs of `guarded` and `features` as an earlier run did")
    parser.add_argument("--triad-config", metavar="TEXT", default="", help="more lines for triad's configuration")
    parser.add_argument("--json", metavar="FILE", help="write all figures there")
    parser.add_argument("--profiles", metavar="FOLDER", help="keep the callgrind profiles of `instructions` there")
    parser.add_argument("--svg", metavar="FILE", help="draw the ratios there")
    parser.add_argument("--markdown", action="store_true", help="print the table for cluster/docs/measurements.md")
    given = parser.parse_args()
    if given.quick:
        given.rounds, given.seconds, given.only = 3, 1, given.only or "small"
    if given.features:
        given.only = f"{given.only},features" if given.only else "features"
    given.features = given.features.split(",") if given.features else features.NAMES
    for name in given.features:
        if name not in features.NAMES:
            parser.error(f"no feature is called {name}; there are {', '.join(features.NAMES)}")
    given.may_extend = given.rounds is None
    given.rounds = 5 if given.may_extend else given.rounds
    given.only = given.only.split(",") if given.only else CASES + ONCE
    for name in given.only:
        if name not in CASES + ONCE:
            parser.error(f"no load is called {name}; there are {', '.join(CASES + ONCE)}")
    if given.rounds < 1 or given.seconds < 1:
        parser.error("rounds and seconds must be at least 1")
    for binary in filter(None, (given.binary, given.against)):
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} is no program")
    return given


class Bench:
    def __init__(self, given, work):
        self.given, self.work = given, work
        self.proxy_core, self.load_cores = machine.cores()
        self.running = []
        self.servers = None

    def start(self):
        self.servers, self.server_port = proxies.start_servers(self.work, self.load_cores)

    def stop(self, processes):
        for process in processes:
            process.end()

    def end(self):
        self.stop(self.running)
        if self.servers:
            self.servers.end()

    def addresses(self, count=2):
        return [(f"127.0.{1 + index // 250}.{1 + index % 250}", self.server_port) for index in range(count)]

    def start_proxies(self, mode, workers, secure=False, compresses=False, rules=None, only=None):
        """Every proxy for one group of loads, by name."""
        on_cores = [self.proxy_core] if workers == 1 else [self.proxy_core, *self.load_cores]
        certificate = proxies.make_certificate(self.work) if secure else None
        settings = proxies.Settings(mode, workers, self.addresses(), certificate, compresses, rules)
        for name, text in settings.rules.files().items():
            proxies.write(f"{self.work}/{name}", text)
        tag = f"{mode}{workers}{'s' if secure else ''}{'c' if compresses else ''}{rules or ''}"
        makers = {
            "haproxy": lambda name: proxies.start_haproxy(name, self.work, on_cores, settings),
            "haproxy-tuned": lambda name: proxies.start_haproxy(name, self.work, on_cores, settings, tuned=True),
            "nginx": lambda name: proxies.start_nginx(name, self.work, on_cores, settings),
        }
        for label, binary in (("triad", self.given.binary), ("triad-other", self.given.against)):
            # The other triad may be a version without compression or these rules.
            if binary and not ((compresses or rules) and label == "triad-other"):
                makers[label] = lambda name, binary=binary: proxies.start_triad(
                    name, self.work, on_cores, settings, binary, self.given.triad_config)
        if rules and not settings.rules.haproxy:
            del makers["haproxy"], makers["haproxy-tuned"]
        started = {}
        for label, make in makers.items():
            if only is None or label in only:
                started[label] = make(f"{label}-{tag}")
                self.running.append(started[label])
        return started

    def start_relay(self) -> dict[str, machine.Process]:
        self.running.append(proxies.start_relay(self.work, [self.proxy_core], self.addresses(1)[0]))
        return {"relay": self.running[-1]}

    def alternate(self, load, started):
        """Rounds of one load over all proxies: figures by proxy, a list entry per round."""
        order = list(started.items())
        peer = next(name for name in ("haproxy", "nginx", "traefik") if name in started)
        order.insert(len(order) // 2 + 1, (f"{peer}-control", started[peer]))
        for _, process in order:
            loads.measured(process, load, 1, self.load_cores, self.work)
        results = {label: [] for label, _ in order}
        rounds = ROUNDS_MAX if self.given.may_extend and load.name == "small" else self.given.rounds
        for turn in range(rounds):
            if turn >= self.given.rounds and report.noise(results) < NOISE_MAX:
                break
            machine.progress(f"{load.name}: round {turn + 1} of {rounds}")
            for index in range(len(order)):
                label, process = order[(index + turn) % len(order)]
                results[label].append(
                    loads.measured(process, load, self.given.seconds, self.load_cores, self.work))
        machine.progress("")
        return results

    def measure(self):
        """All loads that were asked for, by group of proxies that can serve them."""
        chosen = [load for load in loads.LOADS if load.name in self.given.only]
        results = {}
        for group in dict.fromkeys(load.group for load in chosen):
            started = self.start_proxies(*group)
            for load in chosen:
                if load.group == group:
                    limit = self.start_relay() if load.name in RELAYED else {}
                    results[load.name] = self.alternate(load, started | limit)
                    self.stop(limit.values())
            self.stop(started.values())
        return chosen, results

    def once(self):
        """Figures that need no rounds: they are counts and sizes."""
        extra = {}
        if "syscalls" in self.given.only:
            started = self.start_proxies("http", 1)
            small = next(load for load in loads.LOADS if load.name == "small")
            extra["systemCalls"] = {
                label: loads.system_calls(process, small, 2, self.load_cores, self.work)
                for label, process in started.items()}
            self.stop(started.values())
        if "idle" in self.given.only:
            for key, secure in (("idleBytes", False), ("idleBytesTLS", True)):
                started = self.start_proxies("http", 1, secure)
                extra[key] = {}
                for label, process in started.items():
                    machine.progress(f"idle connections: {label}")
                    extra[key][label] = loads.idle_memory(process, secure)
                machine.progress("")
                self.stop(started.values())
        # `idle` includes `idlenodes`, which is much quicker alone.
        if "idle" in self.given.only or "idlenodes" in self.given.only:
            extra["idleNodes"] = idle.measure(self)
        if "servers" in self.given.only:
            extra["servers"] = changes.measure(self)
        if "sites" in self.given.only:
            extra["largeChanges"] = large_changes.measure(self)
            extra["sites"] = sites.measure(self)
        if "guarded" in self.given.only:
            extra["guardedSites"] = guarded_sites.measure(self)
        if "backendrules" in self.given.only:
            extra["backendRules"] = backend_rules.measure(self)
        if "realistic" in self.given.only:
            extra["realistic"] = realistic.measure(self)
        if "containers" in self.given.only:
            extra["containers"] = containers.measure(self)
        if "pairs" in self.given.only:
            extra["pairs"] = pairs.measure(self)
        if "workers" in self.given.only:
            extra["workers"] = many_workers.measure(self)
        if "kernel" in self.given.only:
            extra["kernel"] = kernel.measure(self.given)
        if "instructions" in self.given.only:
            extra["instructions"] = instructions.measure(self)
        if "features" in self.given.only:
            extra["features"] = features.measure(self)
        if "files" in self.given.only:
            extra["files"] = files.measure(self)
        return extra


def say_once(extra):
    if "systemCalls" in extra:
        print("\nsystem calls per small request on a kept connection:")
        for label, calls in extra["systemCalls"].items():
            named = sorted(calls.items(), key=lambda item: -item[1])
            listed = ", ".join(f"{name} {count:.2f}" for name, count in named if count >= 0.005)
            print(f"  {label:<15} {sum(calls.values()):5.2f}  ({listed})")
    for key, kind in (("idleBytes", "client"), ("idleBytesTLS", "client over HTTPS")):
        if key in extra:
            print(f"\nmemory per idle {kind}, {loads.IDLE_CONNECTIONS} of them:")
            for label, size in extra[key].items():
                print(f"  {label:<15} {size:6.0f} bytes")
    if "idleNodes" in extra:
        idle.say(extra["idleNodes"])
    if "servers" in extra:
        changes.say(extra["servers"])
    if "sites" in extra:
        large_changes.say(extra["largeChanges"])
        sites.say(extra["sites"])
    if "guardedSites" in extra:
        guarded_sites.say(extra["guardedSites"])
    if "backendRules" in extra:
        backend_rules.say(extra["backendRules"])
    if "realistic" in extra:
        realistic.say(extra["realistic"])
    if "containers" in extra:
        containers.say(extra["containers"])
    if "pairs" in extra:
        pairs.say(extra["pairs"])
    if "workers" in extra:
        many_workers.say(extra["workers"])
    if "kernel" in extra:
        kernel.say(extra["kernel"])
    if "instructions" in extra:
        instructions.say(extra["instructions"])
    if "features" in extra:
        features.say(extra["features"])
    if "files" in extra:
        files.say(extra["files"])


def main():
    given = arguments()
    work = tempfile.mkdtemp(prefix="triad-bench.")
    bench = Bench(given, work)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    # What this machine's own configuration says of TLS isn't compared.
    os.environ["OPENSSL_CONF"] = "/dev/null"
    try:
        bench.start()
        chosen, results = bench.measure()
        extra = bench.once()
    finally:
        bench.end()
        shutil.rmtree(work, ignore_errors=True)
    versions = [machine.first_line(command) for command in (["haproxy", "-v"], ["nginx", "-v"])]
    versions[0] = versions[0].split(" - ")[0]
    if given.binary:
        versions.insert(0, machine.first_line([given.binary, "version"]))
    about = f"{machine.description()}; {', '.join(versions)}"
    print(about)
    print(f"medians of {given.rounds}{' or more' if given.may_extend else ''} rounds of {given.seconds} s; proxy on core {bench.proxy_core}, load and servers on "
          f"{','.join(map(str, bench.load_cores))}\n")
    found = report.rows(results, chosen)
    if found:
        print(report.table(found))
        if given.markdown:
            print(report.markdown(found))
    say_once(extra)
    if given.json:
        report.to_json(given.json, about, found, extra)
    if given.svg and found:
        report.svg(given.svg, about, found)
    if failures := extra.get("features", {}).get("failures"):
        raise Failure("\n".join(f"feature {name} failed: {why}" for name, why in failures.items()))


try:
    main()
except Failure as problem:
    sys.exit(f"bench: {problem}")
except KeyboardInterrupt:
    sys.exit(130)
