"""What clients get when a server is sick but not dead, through Triad, haproxy and nginx. Needs root.

Servers take 10 to 30ms for a request. An open-loop client sends requests at random times, a tenth of them POST, and waits 5s
for each. A fault lasts 20s. A cell has the failed requests and the p99 of that time, as medians of the rounds. Under overload
clients wait 1s, and the cell has the timely responses as a share of the capacity. `triad-off` is Triad without `adaptive`.

The second table has two servers with uneven traffic, on which a balancer can do harm. Each row says what its cells count.

With --against, the command looks for regressions instead. A seed draws a site, its traffic and one fault, and all binaries get
the same schedule at the same time. It compares failed requests, responses in time, the p99 and lost sessions. It exits with 1
if --binary is worse in all rounds of a site, and with 2 if a site couldn't be measured. A round takes about 25s.
"""

import argparse
import json
import os
import random
import sys
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from statistics import median

import isolation
import regressions
from proxies import SYSTEMS
from servers import FAULTS, KINDS, Fault
from situations import SITUATIONS
from trial import SECONDS, Result, Trial


def names(known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := set(text.split(",")) - set(known):
            raise argparse.ArgumentTypeError(f"{', '.join(unknown)} is unknown; use {', '.join(known)}")
        return text.split(",")

    return parse


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def executable(text: str) -> str:
    if not os.path.isfile(text) or not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return os.path.abspath(text)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("cluster/compare", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sick", action="store_true", help="selects this comparison")
    parser.add_argument("--binary", type=os.path.abspath, metavar="FILE", help="default: built from this repository")
    rows = [*FAULTS, *SITUATIONS]
    parser.add_argument("--only", type=names(rows), default=rows, metavar="NAMES", help=", ".join(rows))
    parser.add_argument("--systems", type=names(SYSTEMS), default=SYSTEMS, metavar="NAMES", help=", ".join(SYSTEMS))
    parser.add_argument("--kind", choices=KINDS, default=KINDS[0], help="the servers; for faults, gunicorn has four sync workers")
    parser.add_argument("--servers", type=positive, default=3, help="how many, for faults (3)")
    parser.add_argument("--rate", type=positive, default=100, help="requests a second, for faults (100)")
    parser.add_argument("--rounds", type=positive, default=3, help="how often a cell or a difference is measured (3)")
    parser.add_argument("--jobs", type=positive, default=3, help="how many cells or sites run at once (3)")
    parser.add_argument("--against", type=executable, action="append", metavar="OLD", help="an older triad; may be repeated")
    parser.add_argument("--seed", type=int, metavar="N", help="with --against: the first site (default: a random one)")
    parser.add_argument("--sites", type=positive, metavar="K", help="with --against: how many consecutive seeds (1)")
    given = parser.parse_args()
    if not given.against and (given.seed is not None or given.sites):
        parser.error("--seed and --sites need --against")
    for option in ("only", "systems", "kind", "servers", "rate"):
        if given.against and getattr(given, option) != parser.get_default(option):
            parser.error(f"--{option} is for the tables; with --against, the seed draws the site")
    # Node has no capacity to exceed. At a low rate, overloading even one thread takes responses slower than the clients' timeout.
    can_overload = given.kind != "node" and given.rate >= 4 * given.servers
    if "overload" in given.only and not can_overload:
        print("skipped overload: it needs servers with threads, and four requests a second for each", file=sys.stderr)
        given.only.remove("overload")
    if given.kind == "node" and SITUATIONS.keys() & given.only:
        print("skipped the situations: they need servers with threads", file=sys.stderr)
        given.only = [name for name in given.only if name in FAULTS]
    if os.geteuid() != 0:
        parser.error("needs root: it creates network namespaces")
    return given


def measure(trial: Trial) -> Result:
    try:
        output = isolation.run("trial.py", json.dumps(asdict(trial)))
    except isolation.TrialError as error:
        sys.exit(f"compare: {trial.fault} couldn't be measured with {trial.system}:\n{error}")
    print(f"{trial.seed} {trial.system}: {trial.fault}: {output}", end="", file=sys.stderr, flush=True)
    return Result(**json.loads(output))


def cell(fault: Fault, rate: int, results: list[Result]) -> str:
    if fault.is_overload:
        return f"{median(one.requests - one.failed for one in results) / (SECONDS * rate / 2):.0%}"
    text = f"{median(one.failed for one in results):,.0f}; {median(one.p99_ms for one in results):,.0f}ms"
    if not fault.steps:
        text += f"; {median(one.attempts / one.requests for one in results) - 1:+.1%} attempts"
    return text + ("; a POST twice" if any(one.repeated_posts for one in results) else "")


def table(heading: str, systems: list[str], rows: dict[str, list[str]]) -> str:
    lines = [f"| {heading} | {' | '.join(systems)} |", f"|---|{'---|' * len(systems)}"]
    return "\n".join(lines + [f"| {title} | {' | '.join(cells)} |" for title, cells in rows.items()])


def main() -> None:
    given = arguments()
    if given.against:
        first = random.randrange(10**6) if given.seed is None else given.seed
        seeds = range(first, first + (given.sites or 1))
        sys.exit(regressions.search(given.binary, given.against, seeds, given.rounds, given.jobs))
    trials = [
        Trial(fault, system, given.binary, given.kind, given.servers, given.rate, seed)
        for seed in range(1, given.rounds + 1)
        for fault in given.only
        for system in given.systems
    ]
    results: dict[tuple[str, str], list[Result]] = {}
    with ThreadPoolExecutor(given.jobs) as pool:
        for trial, result in zip(trials, pool.map(measure, trials), strict=True):
            results.setdefault((trial.fault, trial.system), []).append(result)
    faults = {
        fault.title: [cell(fault, given.rate, results[name, system]) for system in given.systems]
        for name, fault in FAULTS.items()
        if name in given.only
    }
    situations = {
        situation.title: [
            f"{median(one.figure for one in results[name, system]):.0f}{situation.unit}" for system in given.systems
        ]
        for name, situation in SITUATIONS.items()
        if name in given.only
    }
    tables = [table(heading, given.systems, rows) for heading, rows in (("fault", faults), ("situation", situations)) if rows]
    print("\n\n".join(tables))


main()
