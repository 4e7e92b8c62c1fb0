"""Draws a site, its traffic and one fault from a seed. The weights favour limits, cookies and faults, where rules interact."""

import random
from dataclasses import dataclass
from typing import TypeVar

from proxies import Options
from servers import FAULTS, Fault, Server

Value = TypeVar("Value")

SITE_FAULTS = {name: fault for name, fault in FAULTS.items() if not fault.is_overload} | {
    "none": Fault("no fault", {}),
    "404": Fault("one server answers 404", {0: Server.remove_files}),
    "slow": Fault("one server takes 3s", {0: lambda server: server.change(fixed_seconds=3)}),
    "database": Fault(
        "all fail slowly for 6s",
        {0: lambda server: server.change(error_share=1, error_seconds=3), 6: lambda server: server.change(error_share=0)},
        hits_all_servers=True,
    ),
    "restart": Fault("all restart", {0: Server.kill, 3: Server.start}, hits_all_servers=True),
    "closes": Fault("one server accepts and closes", {0: Server.close_connections}),
    "containers": Fault(
        "all accept and close for 4s", {0: Server.close_connections, 4: Server.serve_connections}, hits_all_servers=True
    ),
    # These faults consist of requests, which are in traffic.py.
    "scanner": Fault("servers close on a scanner's GETs", {}),
    "post-scanner": Fault("servers reset a scanner's POSTs", {}),
    "exports": Fault("exports fill one server for 7s of every 9s", {}),
    "streams": Fault("streams fill one server", {}),
}
FAULT_WEIGHTS = dict.fromkeys(SITE_FAULTS, 1)
FAULT_WEIGHTS |= {"none": 9, "closes": 9, "scanner": 3, "post-scanner": 3, "exports": 8, "streams": 4}
# Overload hides most faults, so a site with a fault more often has room.
HEALTHY_LOADS = {0.05: 1, 0.4: 1, 0.7: 1, 1: 2, 1.5: 3, 2: 6}
FAULTY_LOADS = {0.05: 1, 0.2: 6, 0.4: 5, 0.7: 2, 1: 1, 1.5: 1, 2: 2}
# In requests a second. It lets many trials share a core.
CAPACITY_MAX = 40


@dataclass(frozen=True)
class Site:
    seed: int
    servers: int
    # The requests that a server works on at once, and the mean seconds of each.
    slots: int
    page: float
    balance: str
    # Only for the method `hash`.
    hash_on: str
    has_cookie: bool
    # `maxConnections` is `slots`.
    is_limited: bool
    is_adaptive: bool
    waits_for_server: bool
    check: str
    workers: int
    has_one_address: bool
    post_share: float
    # The share of the users who give up after a second.
    impatient_share: float
    # Requests arrive at random times, at this share of the capacity. 0 in a rush.
    load: float
    # In a rush, each user clicks again after the response, and there are so many that a response takes these seconds.
    rush_seconds: float
    fault: str

    @property
    def capacity(self) -> float:
        """In requests a second."""
        return self.servers * self.slots / self.page

    @property
    def users(self) -> int:
        return round(self.capacity * self.rush_seconds) or 48

    @property
    def keeps_sessions(self) -> bool:
        return self.has_cookie or self.balance == "hash"

    def options(self) -> Options:
        keys: dict[str, object] = {"balance": self.balance}
        if self.balance == "hash":
            keys["hashOn"] = self.hash_on
        if self.waits_for_server:
            keys["waitForServer"] = "6s"
        if self.check == "no":
            keys["check"] = False
        return Options(self.slots, self.check == "http", self.is_limited, self.has_cookie, self.workers, keys)

    def describe(self) -> str:
        keys = {
            f"hash on {self.hash_on}" if self.balance == "hash" else self.balance: True,
            "cookie": self.has_cookie,
            "maxConnections": self.is_limited,
            "adaptive": self.is_adaptive,
            "waitForServer": self.waits_for_server,
            f"{self.check} check": True,
            f"workers: {self.workers}": True,
        }
        traffic = [
            f"a rush with waits of {self.rush_seconds}s" if self.rush_seconds else f"load {self.load:.0%}",
            "one address" if self.has_one_address else "many addresses",
            f"{self.post_share:.0%} POST",
            f"{self.impatient_share:.0%} impatient",
        ]
        return (
            f"{self.servers} servers x {self.slots} slots x {self.page}s, {', '.join(key for key in keys if keys[key])}; "
            f"{', '.join(traffic)}; {self.fault} ({SITE_FAULTS[self.fault].title})"
        )


def draw(seed: int) -> Site:
    chance = random.Random(seed)

    def pick(weights: dict[Value, int]) -> Value:
        return chance.choices(list(weights), list(weights.values()))[0]

    def happens(share: float) -> bool:
        return chance.random() < share

    fault = pick(FAULT_WEIGHTS)
    balance = pick({"roundrobin": 4, "leastconn": 1, "random": 1, "hash": 2, "first": 2})
    is_rush = happens(0.4 if fault == "none" else 0.15)
    load = 0 if is_rush else pick(HEALTHY_LOADS if fault == "none" else FAULTY_LOADS)
    servers = pick({2: 5, 3: 3, 4: 1})
    slots = pick({2: 1, 3: 1, 4: 1})
    return Site(
        seed=seed,
        servers=servers,
        slots=slots,
        page=max(pick({0.1: 1, 0.2: 1}), servers * slots / CAPACITY_MAX),
        balance=balance,
        hash_on=pick({"cookie:user": 2, "source": 1}),
        has_cookie=happens(0.5 if balance in ("hash", "first") else 0.85),
        is_limited=happens(0.85) or balance == "first",
        is_adaptive=happens(0.7),
        waits_for_server=happens(0.25),
        check="http" if SITE_FAULTS[fault].is_of_checks else pick({"tcp": 6, "http": 3, "no": 1}),
        workers=pick({1: 1, 16: 1}),
        has_one_address=happens(0.6),
        post_share=pick({0: 1, 0.3: 1, 1: 2}),
        impatient_share=pick({0: 2, 0.1: 1, 1: 6} if load > 1 else {0: 6, 0.1: 1, 1: 2}),
        load=load,
        rush_seconds=pick({1: 1, 2: 1, 3: 3, 3.5: 3, 4: 2}) if is_rush else 0,
        fault=fault,
    )
