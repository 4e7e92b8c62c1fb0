"""Runs a sequence of operations on a new cluster, and returns the violations."""

import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from chaos import moves
from chaos.configuration import PORTS, SERVERS
from chaos.invariants import Violation, ViolationError
from chaos.operations import OPERATIONS, SkipError
from chaos.world import World
from harness import Cluster

# Seconds between operations. Delays are longer, so the effects of several operations overlap.
PAUSE = 0.5


@dataclass
class Report:
    # Each violation, with the number of operations that had begun when it was noticed.
    violations: dict[Violation, int] = field(default_factory=dict)
    # The steps that didn't fit the state.
    skipped: list[str] = field(default_factory=list)
    # Each step, after the time when it began.
    steps: list[tuple[float, str]] = field(default_factory=list)
    summary: str = ""


def perform(world: World, step: str, report: Report) -> None:
    name, *arguments = step.split()
    line = f"{time.monotonic() - world.history.began:7.2f} s  {time.strftime('%T', time.gmtime())}  {step} ({world.owner()} owns)"
    print(line, flush=True)
    report.steps.append((time.monotonic(), step))
    try:
        OPERATIONS[name].action(world, *arguments)
    except SkipError:
        print("    skipped: it doesn't fit the state")
        report.skipped.append(step)
        return
    # The kernel forgets a path's MTU after ten minutes.
    for host in [*world.nodes, *(world.hosts[name] for name in SERVERS)]:
        with host.entered():
            Path("/proc/sys/net/ipv4/route/flush").write_text("1")
    time.sleep(PAUSE)


def finish(world: World) -> None:
    """Waits for the requests that must still succeed. Then stops all nodes, and inspects their machines."""
    judge, exchanges = world.judge, world.history.exchanges

    def has_served_all() -> bool:
        judge.review()
        return all(judge.served[service] for service in PORTS)

    world.expect("served clients of every frontend", has_served_all)
    assert world.watch.thread.is_alive(), "the status watch has crashed"
    world.watch.close()
    world.clients.ended.set()
    world.expect("the last responses", lambda: all(one.outcome or judge.may_fail(one) for one in list(exchanges.values())))
    judge.review()
    world.clients.close()
    for node in world.nodes:
        if code := node.process.stop():
            judge.report(Violation("a command failed", "run", f"{node} exited with {code} after SIGTERM"))
    world.expect("the end of all processes", lambda: not any(node.pids() for node in world.nodes))
    for node in world.nodes:
        if traces := world.inspect(node) ^ world.pristine[node]:
            judge.report(Violation("a clean stop left something", "network settings", f"on {node}: {sorted(traces)}"))


def run(
    steps: list[str], binary: Path, previous: Path | None, folder: Path, seed: int, ends_run: Callable[[Violation], bool]
) -> Report:
    """After the steps, it heals all faults, lets the cluster settle, and stops it. The seed chooses the clients' requests."""
    folder.mkdir()
    report, begun = Report(), 0
    with closing(Cluster(binary, folder)) as cluster, closing(World(cluster, previous, seed)) as world, world.ownership:
        judge = world.judge

        def goes_on() -> bool:
            if any(len(change.owners) > 1 for change in world.ownership.changes):
                judge.report(Violation("two owners", "VIP", "\n" + world.ownership.timeline()))
            for violation in judge.violations:
                if violation not in report.violations:
                    print(f"    VIOLATION: {violation}", flush=True)
                    report.violations[violation] = min(begun, len(steps))
            return not any(map(ends_run, report.violations))

        try:
            world.start()
            for step in [*steps, "heal", "settle"]:
                begun += 1
                perform(world, step, report)
                judge.review()
                if not goes_on():
                    break
            else:
                moves.check(world, report.steps)
                finish(world)
        except ViolationError as error:
            judge.review()
            judge.report(error.args[0])
        goes_on()
    report.summary = (
        f"{len(world.history.exchanges)} requests; {judge.served.total()} had to be served, {judge.excused} failed with an excuse"
    )
    return report
