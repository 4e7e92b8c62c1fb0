"""Decides whether a binary did worse than an older one on a drawn site.

Serving clients comes first: clearly fewer failed requests outweigh a loss in speed or sessions, and no gain in those outweighs
failed requests. Speed and sessions rank alike, so a trade between them must be named in Tests/System/releases/corrections.py.
"""

import sys
from dataclasses import dataclass
from pathlib import Path

from sites import Site

sys.path.append(str(Path(__file__).resolve().parents[4] / "Tests/System"))
from releases.corrections import TRADES, Trade  # noqa: E402


@dataclass(frozen=True)
class Figures:
    """What the users got since the fault began."""

    requests: int
    failed: int
    timely: int
    # Of the requests that were served; 0 if there are none.
    p99_ms: int
    lost_sessions: int

    def describe(self) -> str:
        return (
            f"{self.failed:4} of {self.requests:4} failed, {self.timely:4} in time, p99 {self.p99_ms:4}ms, "
            f"{self.lost_sessions:3} sessions lost"
        )


@dataclass(frozen=True)
class Measure:
    """A field of `Figures`. A difference is noise up to the sum of the three margins."""

    name: str
    margin: float
    margin_of_requests: float
    margin_of_value: float
    is_more_better: bool = False

    def loss(self, old: Figures, new: Figures) -> int:
        increase: int = getattr(new, self.name) - getattr(old, self.name)
        return -increase if self.is_more_better else increase

    def is_worse(self, old: Figures, new: Figures) -> bool:
        smaller: int = min(getattr(old, self.name), getattr(new, self.name))
        requests = min(old.requests, new.requests)
        return self.loss(old, new) > self.margin + self.margin_of_requests * requests + self.margin_of_value * smaller


FAILED = Measure("failed", 3, 0.01, 0.15)
MEASURES = {
    measure.name: measure
    for measure in (
        FAILED,
        Measure("timely", 3, 0.04, 0.1, is_more_better=True),
        Measure("p99_ms", 400, 0, 0.5),
        Measure("lost_sessions", 3, 0, 0.25),
    )
}


def losses(old: Figures, new: Figures) -> set[str]:
    """The measures in which `new` is clearly worse."""
    worse = {name for name, measure in MEASURES.items() if measure.is_worse(old, new)}
    # Without a response, there is no latency to compare with.
    return worse - {"p99_ms"} if old.failed == old.requests else worse


def applies(trade: Trade, loss: str, site: Site, old: Figures, new: Figures) -> bool:
    if loss not in trade.loses or any(getattr(site, name) not in values for name, values in trade.where.items()):
        return False
    bound = trade.loses[loss] * (1 if loss == "p99_ms" else min(old.requests, new.requests))
    if MEASURES[loss].loss(old, new) > bound:
        return False
    return trade.gains is None or (loss != FAILED.name and MEASURES[trade.gains].loss(old, new) < 0)


def excuse(loss: str, site: Site, release: str, old: Figures, new: Figures, trades: dict[str, Trade] = TRADES) -> str | None:
    """The reason why this loss against `release` is no regression, if there is one."""
    if FAILED.is_worse(old=new, new=old):
        return "fewer requests failed"
    for name, trade in trades.items():
        if trade.is_later_than(release) and applies(trade, loss, site, old, new):
            return name
    return None
