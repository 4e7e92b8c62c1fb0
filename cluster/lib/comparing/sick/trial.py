"""One fault behind one proxy. As a program it takes a `Trial` as JSON and prints its `Result`, in namespaces of its own."""

import asyncio
import json
import math
import random
import resource
import subprocess
import sys
from collections import Counter
from dataclasses import asdict, dataclass
from pathlib import Path
from time import monotonic

import proxies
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
    requests: int
    failed: int
    p99_ms: float
    attempts: int
    repeated_posts: int


@dataclass(frozen=True)
class Request:
    number: int
    due: float
    method: str
    path: str


class Client:
    """Keeps its connections, and never retries."""

    def __init__(self, port: int, timeout: float) -> None:
        self.port = port
        self.timeout = timeout
        self.idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []

    async def send(self, request: Request) -> tuple[bool, float]:
        """Whether the status was 200, and the seconds since the request was due."""
        head = b""
        writer = None
        try:
            async with asyncio.timeout_at(request.due + self.timeout):
                while self.idle and (self.idle[-1][0].at_eof() or self.idle[-1][0].exception()):
                    self.idle.pop()[1].close()
                reader, writer = self.idle.pop() if self.idle else await asyncio.open_connection("127.0.0.1", self.port)
                length = "Content-Length: 0\r\n" if request.method == "POST" else ""
                writer.write(f"{request.method} {request.path}?{request.number} HTTP/1.1\r\nHost: a\r\n{length}\r\n".encode())
                head = (await reader.readuntil(b"\r\n\r\n")).lower()
        except (OSError, EOFError):
            pass
        if writer and b"content-length: 0" in head and b": close" not in head:
            self.idle.append((reader, writer))
        elif writer:
            writer.close()
        return head[9:12] == b"200", monotonic() - request.due


async def wait_for(port: int) -> None:
    async with asyncio.timeout(60):
        while not (await Client(port, 1).send(Request(-1, monotonic(), "GET", "/")))[0]:
            await asyncio.sleep(0.2)


async def run(trial: Trial) -> Result:
    fault = FAULTS[trial.fault]
    threads = max(16, math.ceil(0.48 * trial.rate / trial.servers))
    if fault.is_overload:
        threads = math.ceil(0.06 * trial.rate / trial.servers)
    if trial.kind == "gunicorn":
        threads = 4
    seconds = 2 * trial.servers * threads / trial.rate if fault.is_overload else 0.02
    servers = [Server(trial.kind, 9000 + number, threads, seconds) for number in range(trial.servers)]
    await asyncio.gather(*(wait_for(server.port) for server in servers))
    addresses = [f"127.0.0.1:{server.port}" for server in servers]
    subprocess.Popen(proxies.prepare(trial.system, trial.binary, addresses, threads, fault), stdout=sys.stderr)
    await wait_for(proxies.PORT)

    chance = random.Random(trial.seed)
    due = monotonic()
    start = due + WARM_UP + chance.random()
    for second, step in fault.steps.items():
        for server in servers if fault.is_of_checks else servers[:1]:
            asyncio.get_running_loop().call_at(start + second, step, server)
    client = Client(proxies.PORT, timeout=1 if fault.is_overload else 5)
    tasks: dict[Request, asyncio.Task[tuple[bool, float]]] = {}
    while due < start + SECONDS:
        if due > monotonic():
            await asyncio.sleep(due - monotonic())
        path = fault.odd_path if due >= start and chance.random() < fault.odd_share else "/"
        request = Request(len(tasks), due, "POST" if chance.random() < 0.1 else "GET", path)
        tasks[request] = asyncio.create_task(client.send(request))
        due += chance.expovariate(trial.rate / 4 if fault.is_overload and due < start else trial.rate)
    return summarize({request: await task for request, task in tasks.items() if request.due >= start})


def summarize(outcomes: dict[Request, tuple[bool, float]]) -> Result:
    arrivals = Counter(map(int, Path("arrivals").read_text().split()))
    times = sorted(seconds for request, (_, seconds) in outcomes.items() if request.path == "/")
    return Result(
        requests=len(outcomes),
        failed=sum(not is_served for request, (is_served, _) in outcomes.items() if request.path != "/bad"),
        p99_ms=1000 * times[len(times) * 99 // 100],
        attempts=sum(arrivals[request.number] for request in outcomes),
        repeated_posts=sum(request.method == "POST" and arrivals[request.number] > 1 for request in outcomes),
    )


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    print(json.dumps(asdict(asyncio.run(run(Trial(**json.loads(sys.argv[1])))))))
