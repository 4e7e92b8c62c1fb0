"""`--clients`: what clients feel whose connections are open when the owner crashes or freezes.

Clients of each kind connect during the last half second before the fault. Then they only wait, so nothing but a reset can
tell them of the fault. After an error they reconnect. A client hangs if it has heard nothing at the end of the fault's window.
"""

import http.client
import random
import signal
import socket
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import NamedTuple

import faults
import systems
from network import Failure, Network, kill, wait
from scene import Scene

FAULTS = [fault for fault in faults.ALL if fault.name in ("crash", "freeze")]
SYSTEMS = systems.ALL
PAGE = "/slow?bytes=1&seconds=0.5"
#: For each fault, this many clients of each kind start, with this mean pause in seconds.
COUNT = 10
PAUSE = 0.035
YOUNG_MS = 100
CURL_TIMED_OUT = 28
UPGRADE = (
    b"GET /echo HTTP/1.1\r\nHost: compare\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
PING = b"\x89\x80\0\0\0\0"

#: Takes a timeout, and a function to call once it is connected. Returns if it is served, and raises TimeoutError if it hangs.
Client = Callable[[float, Callable[[], None]], None]


class Visit(NamedTuple):
    """One client's times, on the monotonic clock. None means never."""

    connected: float | None
    #: It got its response or an error.
    told: float | None
    served: float | None


class Outcome(NamedTuple):
    """A visit in milliseconds, relative to the fault."""

    client: str
    age_ms: float
    told_ms: float | None
    served_ms: float | None


Results = dict[tuple[str, str], list[Outcome]]


def curl(timeout: float, connected: Callable[[], None]) -> None:
    command = ["curl", "-fsv", "--noproxy", "*", "--max-time", str(timeout), f"http://{systems.VIP}{PAGE}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        for line in process.stderr or []:
            if line.startswith(b"> GET"):
                connected()
    if process.returncode != 0:
        raise TimeoutError if process.returncode == CURL_TIMED_OUT else ConnectionError


def pooled(timeout: float, connected: Callable[[], None]) -> None:
    """Requests the page on a connection that has served a request before."""
    with closing(http.client.HTTPConnection(systems.VIP, timeout=timeout)) as connection:
        connection.connect()
        connected()
        for path in ("/", PAGE):
            connection.request("GET", path)
            connection.getresponse().read()


def websocket(timeout: float, connected: Callable[[], None]) -> None:
    """Listens to a silent feed. Silence is a hang unless a ping shows afterwards that the connection has survived."""
    with socket.create_connection((systems.VIP, 80), timeout) as connection:
        connected()
        connection.sendall(UPGRADE)
        if (response := connection.recv(4096)) and b" 101 " not in response:
            raise Failure(f"a WebSocket was refused: {response!r}")
        with suppress(TimeoutError):
            connection.recv(1)
            raise ConnectionError
        with suppress(ConnectionError):
            connection.sendall(PING)
            if connection.recv(1):
                return
        raise TimeoutError


CLIENTS: dict[str, Client] = {"curl": curl, "keep-alive pool": pooled, "WebSocket": websocket}


def reconnect(timeout: float) -> float | None:
    """When a request on a new connection succeeds."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        connection = http.client.HTTPConnection(systems.VIP, timeout=timeout)
        with closing(connection), suppress(OSError, http.client.HTTPException):
            connection.request("GET", "/")
            if connection.getresponse().status == http.client.OK:
                return time.monotonic()
        time.sleep(0.05)
    return None


def visit(network: Network, client: Client, timeout: float) -> Visit:
    connected: list[float] = []
    told = None
    served = None
    with network["client"].entered():
        try:
            client(timeout, lambda: connected.append(time.monotonic()))
            told = time.monotonic()
            served = told
        except TimeoutError:
            pass
        except (OSError, http.client.HTTPException):
            told = time.monotonic()
            served = reconnect(timeout)
    return Visit(min(connected, default=None), told, served)


class QuietScene(Scene):
    """A scene without steady load."""

    urls = ()

    def settle(self) -> None:
        # A node that has just started needs some seconds to know the others. The fault may strike at any point between checks.
        time.sleep(3 + random.random())
        wait("the cluster to serve", lambda: "API #" in self.network["client"].get(f"http://{systems.VIP}/"))

    def interrupt_clients(self, fault: faults.Fault) -> list[Outcome]:
        owner = wait("one owner", self.owner)
        pids = sorted(self.network[owner].pids(), reverse=True)
        visits = []
        with ThreadPoolExecutor(COUNT * len(CLIENTS)) as pool:
            for _ in range(COUNT):
                visits += [(name, pool.submit(visit, self.network, client, fault.seconds)) for name, client in CLIENTS.items()]
                time.sleep(random.uniform(0, 2 * PAUSE))
            # Both faults begin with this signal, but they list the processes first, which would blur the connections' ages.
            for pid in pids:
                kill(pid, signal.SIGSTOP)
            moment = time.monotonic()
            fault.do(self.system, owner)
        if fault.undo:
            fault.undo(self.system, owner)
        self.system.recover(owner)
        self.settle()
        outcomes = []
        for name, future in visits:
            connected, told, served = (None if at is None else (at - moment) * 1000 for at in future.result())
            if connected is not None and connected <= 0 and (told is None or told > 0):
                outcomes.append(Outcome(name, -connected, told, served))
        return outcomes


def measure(given: Namespace) -> Results:
    results: Results = {}
    for make in given.systems:
        with Network("triadcompare") as network:
            scene = QuietScene(network, make, given.binary)
            for turn in range(given.rounds):
                for fault in given.faults:
                    outcomes = scene.interrupt_clients(fault)
                    results.setdefault((fault.name, make.name), []).extend(outcomes)
                    print(f"{turn + 1} {make.name}: {fault.name}: hanging: {hanging(outcomes)}", file=sys.stderr, flush=True)
    return results


def hanging(outcomes: list[Outcome]) -> str:
    ages = [one.age_ms for one in outcomes if one.told_ms is None]
    return f"{len(ages)} of {len(outcomes)}" + (f" (up to {max(ages):.0f}ms old)" if 0 < len(ages) < len(outcomes) else "")


def span(times_ms: list[float | None]) -> str:
    known = [one / 1000 for one in times_ms if one is not None]
    if not known:
        return "never"
    return f"{min(known):.2f} to {max(known):.2f}s" + (", or never" if None in times_ms else "")


def table(given: Namespace, results: Results) -> str:
    """Markdown: a row per fault, system and client, for all rounds. The times are of the older connections that don't hang."""
    columns = [f"hang, connected for {YOUNG_MS}ms or more", "response or reset after", "served again after", "hang, younger"]
    rows = [["what happens to the owner", "", "client", *columns], ["---"] * 7]
    for fault in given.faults:
        title = fault.title
        for make in given.systems:
            for client in CLIENTS:
                outcomes = [one for one in results[fault.name, make.name] if one.client == client]
                older = [one for one in outcomes if one.age_ms >= YOUNG_MS]
                younger = [one for one in outcomes if one.age_ms < YOUNG_MS]
                told = [one for one in older if one.told_ms is not None]
                times = [span([one.told_ms for one in told]), span([one.served_ms for one in told])]
                rows.append([title, make.name, client, hanging(older), *times, hanging(younger)])
                title = ""
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def figures(results: Results) -> dict[str, list[dict[str, object]]]:
    keys = ("client", "ageMs", "toldMs", "servedMs")
    return {" ".join(names): [dict(zip(keys, one, strict=True)) for one in outcomes] for names, outcomes in results.items()}
