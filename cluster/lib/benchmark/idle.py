"""What a node costs while no client uses it: CPU, wake-ups and memory of all its processes together.

The systems of `cluster/compare` run side by side, each on three nodes in network namespaces, with a VIP and five checked
servers. keepalived advertises as often as triad sends heartbeats. Then single nodes run with many servers.
"""

import contextlib
import ctypes
import os
import shutil
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

import machine
import proxies
import report

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "comparing"))
import network
import systems

PEER = "keepalived + haproxy"
MANY = 1_250
# Elections, announcements and first checks are over by then.
SETTLING_SECONDS = 10
ROUND_SECONDS_MIN = 5
LIBC = ctypes.CDLL(None)
API = """
defaults
    mode http
    timeout client 5s
frontend api
    bind :8080
    http-request return status 200
"""

Rounds = dict[str, list[dict[str, float]]]
# By label, a function that lists the processes to measure.
Subjects = dict[str, Callable[[], list[int]]]


class Keepalived(systems.FastKeepalived):
    advertisement = "0.03"


def measure(bench: Any) -> dict[str, Rounds]:
    """Rounds by system for a leader, a standby and a node with many servers."""
    given = (("triad", bench.given.binary), ("triad-other", bench.given.against))
    binaries = {label: binary for label, binary in given if binary}
    found = {}
    if os.geteuid() == 0:
        try:
            found = _measure_clusters(bench, binaries)
        except network.Failure as problem:
            raise machine.Failure(f"idle clusters: {problem}") from problem
    else:
        print("bench: skipping the idle clusters, because only root can create network namespaces", file=sys.stderr)
    found[f"single node with {MANY} servers, each checked once a second"] = _measure_many(bench, binaries)
    return found


def _measure_clusters(bench: Any, binaries: dict[str, str]) -> dict[str, Rounds]:
    with contextlib.ExitStack() as stack:
        networks = {}
        for number, label in enumerate([*binaries, PEER]):
            networks[label] = stack.enter_context(network.Network(f"idle{number}"))
            _start(networks[label], binaries.get(label))
        time.sleep(SETTLING_SECONDS)
        owners = {label: _owner(net) for label, net in networks.items()}
        subjects: Subjects = {}
        for label, net in networks.items():
            standby = next(node for node in systems.NODES if node != owners[label])
            for role, node in (("leader", owners[label]), ("standby", standby)):
                subjects[f"{role} {label}"] = lambda net=net, node=node: net[node].pids()
        rounds = _sample(bench, subjects)
        for label, net in networks.items():
            if _owner(net) != owners[label]:
                raise machine.Failure(f"the VIP of {label} moved during the measurement; use a quieter machine")
    return {
        f"{role} of three nodes": {label: rounds[f"{role} {label}"] for label in networks}
        for role in ("leader", "standby")
    }


def _start(net: network.Network, binary: str | None) -> None:
    """Starts the servers, and a cluster of this triad or, without one, of keepalived and haproxy."""
    for node in systems.NODES:
        net.connect(node, [systems.address(node)])
    net.connect("api", [systems.api_address(number) for number in systems.APIS])
    net.start("api", "api", ["haproxy", "-db", "-f", proxies.write(f"{net.folder}/api.cfg", API)])
    if binary is None:
        Keepalived(net, None).start()
        return
    triad = systems.Triad(net, binary)
    # As on separate machines, the nodes must not share the binary's pages: each would be charged a third.
    triad.binaries = {node: shutil.copy(binary, f"{net.folder}/triad-{node}") for node in systems.NODES}
    triad.start()


def _owner(net: network.Network) -> str:
    def owners() -> list[str]:
        found = [node for node in systems.NODES if systems.VIP in net[node].run("ip", "address").expect()]
        return found if len(found) == 1 else []

    return network.wait("exactly one node has the VIP", owners)[0]


def _measure_many(bench: Any, binaries: dict[str, str]) -> Rounds:
    settings, core = proxies.Settings(servers=bench.addresses(MANY)), [bench.proxy_core]
    started = {}
    for label, binary in binaries.items():
        started[label] = proxies.start_triad(f"{label}-idle", bench.work, core, settings, binary)
        bench.running.append(started[label])
    started["haproxy"] = proxies.start_haproxy("haproxy-idle", bench.work, core, settings)
    bench.running.append(started["haproxy"])
    time.sleep(SETTLING_SECONDS)
    rounds = _sample(bench, {label: process.family for label, process in started.items()})
    bench.stop(started.values())
    return rounds


def _sample(bench: Any, subjects: Subjects) -> Rounds:
    """Measures all subjects at the same time, so that the machine's noise affects them alike."""
    seconds = max(bench.given.seconds, ROUND_SECONDS_MIN)
    # A process that is missing from one of two listings is a short-lived child.
    lasting = {label: set(pids()) for label, pids in subjects.items()}
    time.sleep(0.3)
    lasting = {label: pids & set(subjects[label]()) for label, pids in lasting.items()}
    rounds: Rounds = {label: [] for label in subjects}
    for turn in range(bench.given.rounds):
        machine.progress(f"idle nodes: round {turn + 1} of {bench.given.rounds}")
        before = {label: _usage(pids) for label, pids in lasting.items()}
        time.sleep(seconds)
        for label, pids in lasting.items():
            elapsed, cpu, wakeups = (new - old for new, old in zip(_usage(pids), before[label]))
            memory = {"memory": machine.memory_bytes(pids), "anonymous": machine.memory_bytes(pids, "Pss_Anon")}
            rounds[label].append({"cpu": cpu / elapsed, "wakeups": wakeups / elapsed, **memory})
    machine.progress("")
    return rounds


def _usage(pids: set[int]) -> tuple[float, float, int]:
    """The time, the CPU seconds of these processes and their finished children, and how often their threads slept."""
    cpu, wakeups = 0.0, 0
    for pid in pids:
        clock = ctypes.c_int()
        if LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
            raise machine.Failure(f"process {pid} ended during the measurement")
        cpu += time.clock_gettime(clock.value)
        with open(f"/proc/{pid}/stat") as stat:
            # cutime and cstime: keepalived checks haproxy with a script.
            cpu += sum(map(int, stat.read().rpartition(")")[2].split()[13:15])) / os.sysconf("SC_CLK_TCK")
        for task in os.listdir(f"/proc/{pid}/task"):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{task}/status") as lines:
                wakeups += sum(int(line.split()[1]) for line in lines if line.startswith("voluntary_ctxt_switches"))
    return time.monotonic(), cpu, wakeups


def say(found: dict[str, Rounds]) -> None:
    for title, by_system in found.items():
        print(f"\nidle {title}, all its processes:")
        # Means, because the kernel counts the time of finished children in steps of 10 ms.
        cpu = {label: statistics.mean(one["cpu"] for one in rounds) for label, rounds in by_system.items()}
        peer = list(by_system)[-1]
        for label, rounds in by_system.items():
            print(
                f"  {label:<21} {cpu[label]:6.2%} of a core, {cpu[label] / cpu[peer]:5.2f} × {peer}; "
                f"{report.median(rounds, 'wakeups'):5.0f} wake-ups a second; "
                f"{report.median(rounds, 'memory') / 2**20:5.1f} MiB, "
                f"{report.median(rounds, 'anonymous') / 2**20:.1f} of them anonymous"
            )
