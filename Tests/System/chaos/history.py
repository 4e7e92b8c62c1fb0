"""What happened in a run: the changes of facts, the excuses for failures, and what clients and servers saw."""

import itertools
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from queue import SimpleQueue
from time import monotonic

from chaos.model import Knowledge, Request

# Seconds after which all nodes follow a command that has returned, and clients no longer feel a fault that has ended.
DELAY = 5.0
# The cluster's lease, and its longest election timeout, in seconds.
LEASE = 3
ELECTION_TIMEOUT = 1.6 * LEASE
# Seconds for which a fault excuses failures, however long Triad takes to recover. That allows for a split vote, a switch of
# `single` and the clients' retransmissions.
EXCUSE_MAX = 4 * ELECTION_TIMEOUT


@dataclass
class Exchange:
    """One request and its outcome."""

    request: Request
    number: int
    # When the connection was opened, and when it last worked. Both equal `sent` for a new one.
    opened: float
    since: float
    sent: float
    # The node that served the connection's earlier requests, unless the kernel forwards it.
    via: str = ""
    # When the request itself left, which is later than `sent` if connecting took long.
    written: float = field(default_factory=monotonic)
    ended: float = math.inf
    outcome: str = ""
    detail: str = ""


@dataclass(frozen=True)
class Arrival:
    """A server has received a request."""

    exchange: Exchange
    server: str
    at: float


@dataclass
class Period:
    start: float = field(default_factory=monotonic)
    end: float = math.inf

    def overlaps(self, start: float, end: float) -> bool:
        return self.start <= end and start <= self.end

    def close(self, delay: float = DELAY) -> None:
        self.end = min(self.end, monotonic() + delay)


class History:
    def __init__(self, facts: set[str]) -> None:
        self.began, self.numbers = monotonic(), itertools.count(1)
        self.initial, self.facts = frozenset(facts), set(facts)
        # During its period, a fact may have either value.
        self.changes: list[tuple[Period, str]] = []
        self.excuses: list[tuple[Period, Callable[[Exchange], bool]]] = []
        # The periods in which a node may have missed changes.
        self.absences: list[Period] = []
        self.exchanges: dict[int, Exchange] = {}
        self.events: SimpleQueue[Exchange | Arrival] = SimpleQueue()

    @contextmanager
    def toggling(self, *facts: str, delay: float = DELAY) -> Iterator[None]:
        """The block reverses these facts. Clients may see the old values until `delay` seconds after it."""
        period = Period()
        self.changes += [(period, fact) for fact in facts]
        self.facts ^= set(facts)
        yield
        period.close(delay)

    def excuse(self, covers: Callable[[Exchange], bool]) -> Period:
        """Lets these exchanges fail until the period is closed. Nothing excuses a wrong response."""
        self.excuses.append((Period(), covers))
        return self.excuses[-1][0]

    @contextmanager
    def excusing(self, covers: Callable[[Exchange], bool], delay: float = DELAY, limit: float = EXCUSE_MAX) -> Iterator[None]:
        """Lets these exchanges fail until `delay` seconds after the block, but for at most `limit` seconds."""
        period = self.excuse(covers)
        period.close(limit)
        yield
        period.close(delay)

    def is_excused(self, exchange: Exchange) -> bool:
        return any(period.overlaps(exchange.since, exchange.ended) and covers(exchange) for period, covers in self.excuses)

    def during(self, start: float, end: float) -> Knowledge:
        certain = set(self.initial)
        for period, fact in self.changes:
            if period.end < start:
                certain ^= {fact}
        return Knowledge(frozenset(certain), frozenset(fact for period, fact in self.changes if period.overlaps(start, end)))

    def calm_at(self) -> float:
        """When all delays that have begun are over."""
        periods = [period for period, _ in self.changes] + [period for period, _ in self.excuses]
        return max((period.end for period in periods if period.end < math.inf), default=0)

    def begin(self, request: Request, previous: Exchange | None = None) -> Exchange:
        """Records a request, with the one before it on the same connection."""
        now = monotonic()
        exchange = Exchange(request, next(self.numbers), now, now, now)
        if previous:
            exchange.opened, exchange.since, exchange.via = previous.opened, previous.sent, previous.via
        self.exchanges[exchange.number] = exchange
        return exchange

    def end(self, exchange: Exchange, outcome: str, detail: str = "") -> None:
        exchange.outcome, exchange.detail, exchange.ended = outcome, detail, monotonic()
        self.events.put(exchange)

    def arrive(self, number: int, server: str) -> None:
        self.events.put(Arrival(self.exchanges[number], server, monotonic()))
