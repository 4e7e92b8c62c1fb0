"""Judges what clients and servers saw against the model. Pure, apart from reading the history."""

from collections import Counter
from dataclasses import dataclass, field

from chaos import model
from chaos.history import Arrival, Exchange, History


@dataclass(frozen=True)
class Violation:
    """Two violations are the same if they have the same invariant and subject."""

    invariant: str
    subject: str
    detail: str = field(default="", compare=False)

    def __str__(self) -> str:
        return f"{self.invariant} ({self.subject})" + f": {self.detail}" * bool(self.detail)


class ViolationError(Exception):
    """A violation after which the state of the cluster is unknown, so that the run can't continue."""


def subject(request: model.Request) -> str:
    """The kind of request, without what the clients' seed chooses among equals."""
    if request.service in model.HTTP:
        return request.host + request.path + ", in another spelling" * (not request.is_plain)
    return request.service + " session" * bool(request.server) + " from a node" * (request.client in model.NODES)


class Judge:
    def __init__(self, history: History) -> None:
        self.history = history
        self.violations: list[Violation] = []
        # By service: the requests that had to be served, and were.
        self.served: Counter[str] = Counter()
        self.excused = 0
        # By service: the first write that the current writer received.
        self.writers: dict[str, Arrival] = {}

    def report(self, violation: Violation) -> None:
        if violation not in self.violations:
            self.violations.append(violation)

    def review(self) -> None:
        """Judges the events since the last call."""
        for _ in range(self.history.events.qsize()):
            event = self.history.events.get()
            if isinstance(event, Exchange):
                self.check_outcome(event)
            else:
                self.check_guards(event)
                self.check_writer(event)

    def allowed(self, exchange: Exchange, end: float) -> set[str]:
        # A node that is frozen or cut off serves its open connections as it did before.
        missed = [one.start for one in self.history.absences if exchange.via and one.overlaps(exchange.since, end)]
        knowledge = self.history.during(min([exchange.since, *missed]), end)
        return knowledge.possible(lambda facts: model.outcomes(exchange.request, facts))

    def may_fail(self, exchange: Exchange) -> bool:
        return model.FAILED in self.allowed(exchange, exchange.ended) or self.history.is_excused(exchange)

    def describe(self, exchange: Exchange) -> str:
        times = (f"{at - self.history.began:.2f}" for at in (exchange.sent, exchange.opened))
        return "{}, sent at {} s, connected at {} s".format(exchange.request, *times) + f" via {exchange.via}" * bool(
            exchange.via
        )

    def check_outcome(self, exchange: Exchange) -> None:
        allowed, is_excused = self.allowed(exchange, exchange.ended), self.history.is_excused(exchange)
        if exchange.outcome in allowed:
            self.served[exchange.request.service] += not is_excused and all(map(model.is_served, allowed))
        elif is_excused and model.is_failure(exchange.outcome):
            self.excused += 1
        else:
            invariant = "a client failed" if model.is_failure(exchange.outcome) else "a client got a wrong response"
            got = f"{exchange.outcome!r} {exchange.detail}".strip() + f" after {exchange.ended - exchange.sent:.2f} s"
            detail = f"{self.describe(exchange)}, got {got}, expected one of {sorted(allowed)}"
            self.report(Violation(invariant, subject(exchange.request), detail))

    def check_guards(self, arrival: Arrival) -> None:
        exchange = arrival.exchange
        if not any(map(model.is_served, self.allowed(exchange, arrival.at))):
            detail = f"{self.describe(exchange)}, reached {arrival.server}"
            self.report(Violation("a request reached a server that it must not reach", subject(exchange.request), detail))

    def check_writer(self, arrival: Arrival) -> None:
        """A write that is sent after one server has taken a write may reach another server only if the first was unusable."""
        service = arrival.exchange.request.service
        if service not in model.SINGLE:
            return
        first = self.writers.setdefault(service, arrival)
        if arrival.server == first.server or arrival.exchange.written < first.at:
            return
        knowledge = self.history.during(first.exchange.sent, arrival.at)
        if first.server not in knowledge.possible(lambda facts: {first.server} - model.usable(facts)):
            detail = f"{self.describe(arrival.exchange)}, reached {arrival.server} while {first.server} was the writer"
            self.report(Violation("two writers", service, detail))
        self.writers[service] = arrival
