"""Sites whose requests differ, as real ones do. Acting on them can do more harm than round robin."""

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from client import Outcome, Request
from servers import Server

WARM_UP = 8


@dataclass(frozen=True)
class Record:
    """The requests since the warm-up, and the ports of the servers that each has reached."""

    outcomes: dict[Request, Outcome]
    arrivals: dict[int, list[int]]
    first_port: int

    def pages(self) -> list[Request]:
        return [request for request in self.outcomes if request.path != "/file"]

    def failed_percent(self) -> float:
        return 100 * sum(not outcome.is_served for outcome in self.outcomes.values()) / len(self.outcomes)

    def failed_patient(self) -> float:
        return sum(not outcome.is_served for request, outcome in self.outcomes.items() if request.timeout > 1)

    def moved_users(self) -> float:
        places = {(request.user, port) for request in self.outcomes for port in self.arrivals[request.number]}
        return sum(count > 1 for count in Counter(user for user, _ in places).values())

    def repeated(self) -> float:
        return sum(len(self.arrivals[request.number]) > 1 for request in self.outcomes)

    def first_server_percent(self) -> float:
        return 100 * sum(self.arrivals[request.number][-1:] == [self.first_port] for request in self.pages()) / len(self.pages())

    def slow_pages_percent(self) -> float:
        return 100 * sum(self.outcomes[request].seconds > 2 for request in self.pages()) / len(self.pages())


@dataclass(frozen=True)
class Situation:
    title: str
    measure: Callable[[Record], float]
    unit: str = ""
    seconds: float = 20
    rate: float = 20
    threads: int = 8
    # The mean time of a page.
    page: float = 0.02
    file_share: float = 0
    # The share of the clients that leave after half a second.
    impatient_share: float = 0
    # The users with sticky sessions, and the pages that each server caches.
    users: int = 0
    cached_pages: int = 0
    is_limited: bool = False
    # The paths of further requests at the end of the warm-up.
    extras: tuple[str, ...] = ()
    # By the second: what happens to the servers.
    steps: dict[float, Callable[[list[Server]], None]] = field(default_factory=dict)

    def requests(self, start: float, chance: random.Random) -> list[Request]:
        """`start` is the end of the warm-up."""
        plan = [(start, path, 60.0) for path in self.extras]
        due = start - WARM_UP
        while (due := due + chance.expovariate(self.rate)) < start + self.seconds:
            page = f"/cached/{chance.randrange(self.cached_pages)}" if self.cached_pages else "/"
            path = "/file" if chance.random() < self.file_share else page
            plan.append((due, path, 0.5 if chance.random() < self.impatient_share else 60))
        return [
            Request(number, due, "GET", path, timeout, chance.randrange(self.users) if self.users else None)
            for number, (due, path, timeout) in enumerate(sorted(plan))
        ]


def change_all(servers: list[Server], **condition: float) -> None:
    for server in servers:
        server.change(**condition)


SITUATIONS = {
    "empty": Situation(
        "one server answers 404 at once: failed requests",
        Record.failed_percent,
        "%",
        page=0.14,
        file_share=0.6,
        steps={0: lambda servers: servers[0].remove_files()},
    ),
    "report": Situation(
        "a report of 7s blocks a server: users of 20 who lose their session",
        Record.moved_users,
        seconds=12,
        rate=9,
        threads=1,
        users=20,
        extras=("/report",),
    ),
    "cron": Situation("a cron URL takes 40s: requests that run twice", Record.repeated, seconds=1, rate=5, extras=("/cron",)),
    "database": Situation(
        "a shared database times out: requests of 40 that run twice",
        Record.repeated,
        seconds=8,
        rate=5,
        threads=16,
        steps={
            0: lambda servers: change_all(servers, error_share=1, error_seconds=3),
            12: lambda servers: change_all(servers, error_share=0),
        },
    ),
    "burst": Situation(
        "5% of the clients leave during a burst: patient ones that fail",
        Record.failed_patient,
        rate=15,
        threads=2,
        page=0.2,
        impatient_share=0.05,
        is_limited=True,
        extras=("/",) * 60,
    ),
    "cache": Situation(
        "one server's cache is cold: its share of the requests",
        Record.first_server_percent,
        "%",
        seconds=30,
        rate=25,
        page=0.01,
        cached_pages=100,
        steps={0: lambda servers: servers[0].empty_cache()},
    ),
    "slow-pages": Situation(
        "one server's pages take 3s, and its files are fast: pages over 2s",
        Record.slow_pages_percent,
        "%",
        seconds=30,
        rate=25,
        threads=16,
        page=0.14,
        file_share=0.7,
        steps={0: lambda servers: servers[0].change(fixed_seconds=3)},
    ),
}
