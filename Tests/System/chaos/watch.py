"""Checks, during all operations, that no node says "all is well" while the clients of a site have been failing for 20 s."""

import threading
from collections import defaultdict
from collections.abc import Callable
from time import monotonic

from chaos import model
from chaos.history import Exchange
from chaos.invariants import Judge, Violation
from chaos.servers import background

FAILING_SECONDS = 20
# Fewer failures in a row say too little, on a site with little traffic.
FAILURES_MIN = 15
# A request without a response counts as failing after this many seconds.
OVERDUE = 3
# Older requests aren't looked at.
HORIZON = 60


def site(request: model.Request) -> str:
    return request.host + "/app" * request.path.startswith("/app/") if request.service in model.HTTP else request.service


class StatusWatch:
    def __init__(self, judge: Judge, well_nodes: Callable[[], list[str]]) -> None:
        self.judge = judge
        self.well_nodes = well_nodes
        self.ended = threading.Event()
        # By site: how often the nodes were asked during its outages.
        self.checks: dict[str, int] = defaultdict(int)
        # By site: when nodes first said "well" during its current outage, and which.
        self.claims: dict[str, tuple[float, list[str]]] = {}
        self.thread = background(self.run)

    def close(self) -> None:
        self.ended.set()
        self.thread.join()

    def run(self) -> None:
        while not self.ended.wait(1):
            outages = self.outages(monotonic())
            self.claims = {name: claim for name, claim in self.claims.items() if name in outages}
            for name, failures in outages.items():
                self.check(name, failures)

    def check(self, name: str, failures: list[Exchange]) -> None:
        if name not in self.claims and (nodes := self.well_nodes()):
            self.claims[name] = monotonic(), nodes
        if name in self.claims:
            at, nodes = self.claims[name]
            # The outage may just have ended, so a later request must fail too.
            if failures[-1].sent < at:
                return
            detail = f"{nodes} had no problem after {at - failures[0].sent:.0f} s in which every request failed"
            self.judge.report(Violation("the status was well during an outage", name, detail))
        self.checks[name] += 1

    def outages(self, now: float) -> dict[str, list[Exchange]]:
        """By site, the failures since a request was last served, if they have gone on for long enough."""
        history = self.judge.history
        failures: dict[str, list[Exchange]] = defaultdict(list)
        served = set()
        for exchange in reversed(list(history.exchanges.values())):
            if exchange.sent < now - HORIZON:
                break
            name = site(exchange.request)
            # An open session says nothing about new clients.
            if name in served or exchange.request.server:
                continue
            if model.is_served(exchange.outcome):
                served.add(name)
            elif self.is_failing(exchange, now):
                failures[name].insert(0, exchange)
        return {name: row for name, row in failures.items() if len(row) >= FAILURES_MIN and row[0].sent <= now - FAILING_SECONDS}

    def is_failing(self, exchange: Exchange, now: float) -> bool:
        """A client that is kept out on purpose isn't failing."""
        has_failed = model.is_failure(exchange.outcome) if exchange.outcome else exchange.sent < now - OVERDUE
        return has_failed and model.FAILED not in self.judge.allowed(exchange, min(now, exchange.ended))
