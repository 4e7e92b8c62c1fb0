"""One fault or situation behind one proxy. As a program, it turns a `Trial` into its `Result`, in JSON and in new namespaces."""

import asyncio
import json
import math
import random
import subprocess
import sys
from collections import defaultdict
from dataclasses import asdict, dataclass
from pathlib import Path
from time import monotonic

import isolation
import proxies
import situations
from client import Client, Outcome, Request, wait_for
from servers import FAULTS, Server

WARM_UP, SECONDS = 3, 20


@dataclass(frozen=True)
class Trial:
    fault: str
    system: str
    binary: str
    kind: str
    servers: int
    rate: float
    seed: int


@dataclass(frozen=True)
class Result:
    requests: int = 0
    failed: int = 0
    p99_ms: float = 0
    attempts: int = 0
    repeated_posts: int = 0
    # The only result of a situation.
    figure: float = 0


async def start_site(system: str, binary: str, servers: list[Server], options: proxies.Options) -> None:
    await asyncio.gather(*(wait_for(server.port) for server in servers))
    addresses = [f"127.0.0.1:{server.port}" for server in servers]
    subprocess.Popen(proxies.prepare(system, binary, addresses, options), stdout=sys.stderr)
    await wait_for(proxies.PORT)


async def run_fault(trial: Trial) -> Result:
    fault = FAULTS[trial.fault]
    threads = max(16, math.ceil(0.48 * trial.rate / trial.servers))
    if fault.is_overload:
        threads = math.ceil(0.06 * trial.rate / trial.servers)
    if trial.kind == "gunicorn":
        threads = 4
    seconds = 2 * trial.servers * threads / trial.rate if fault.is_overload else 0.02
    servers = [Server(trial.kind, 9000 + number, threads, seconds) for number in range(trial.servers)]
    options = proxies.Options(threads, has_http_check=fault.is_of_checks, is_limited=fault.is_overload)
    await start_site(trial.system, trial.binary, servers, options)

    chance = random.Random(trial.seed)
    due = monotonic()
    start = due + WARM_UP + chance.random()
    fault.schedule(servers, start)
    requests: list[Request] = []
    while due < start + SECONDS:
        path = fault.odd_path if due >= start and chance.random() < fault.odd_share else "/"
        method = "POST" if chance.random() < 0.1 else "GET"
        requests.append(Request(len(requests), due, method, path, timeout=1 if fault.is_overload else 5))
        due += chance.expovariate(trial.rate / 4 if fault.is_overload and due < start else trial.rate)
    outcomes = await send(requests, counted_from=start)
    arrivals = read_arrivals()
    times = sorted(outcome.seconds for request, outcome in outcomes.items() if request.path == "/")
    return Result(
        requests=len(outcomes),
        failed=sum(not outcome.is_served for request, outcome in outcomes.items() if request.path != "/bad"),
        p99_ms=1000 * times[len(times) * 99 // 100],
        attempts=sum(len(arrivals[request.number]) for request in outcomes),
        repeated_posts=sum(request.method == "POST" and len(arrivals[request.number]) > 1 for request in outcomes),
    )


async def run_situation(trial: Trial) -> Result:
    situation = situations.SITUATIONS[trial.fault]
    servers = [Server(trial.kind, 9000 + number, situation.threads, situation.page) for number in range(2)]
    for server in servers:
        server.fill_cache(situation.cached_pages)
    options = proxies.Options(situation.threads, is_limited=situation.is_limited, is_sticky=situation.users > 0)
    await start_site(trial.system, trial.binary, servers, options)
    start = monotonic() + situations.WARM_UP
    for second, step in situation.steps.items():
        asyncio.get_running_loop().call_at(start + second, step, servers)
    outcomes = await send(situation.requests(start, random.Random(trial.seed)), counted_from=start)
    return Result(figure=situation.measure(situations.Record(outcomes, read_arrivals(), servers[0].port)))


async def send(requests: list[Request], counted_from: float) -> dict[Request, Outcome]:
    outcomes = await Client(proxies.PORT).send_all(requests)
    return {request: outcome for request, outcome in outcomes.items() if request.due >= counted_from}


def read_arrivals() -> dict[int, list[int]]:
    """By a request's number: the ports of the servers that it has reached."""
    arrivals = defaultdict(list)
    for line in Path("arrivals").read_text().splitlines():
        number, port = map(int, line.split())
        arrivals[number].append(port)
    return arrivals


if __name__ == "__main__":
    isolation.prepare()
    given = Trial(**json.loads(sys.argv[1]))
    print(json.dumps(asdict(asyncio.run(run_fault(given) if given.fault in FAULTS else run_situation(given)))))
