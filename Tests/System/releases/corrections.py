"""What worked in an earlier release and has changed on purpose. Each entry must name the harm that it prevents."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Correction:
    """`last` is the last release that did the harm. Against later ones, the correction excuses nothing."""

    last: str
    harm: str

    def is_later_than(self, release: str) -> bool:
        return [*map(int, release.split("."))] <= [*map(int, self.last.split("."))]


@dataclass(frozen=True)
class Trade(Correction):
    """Excuses a finding of `cluster/compare --sick --against`, where no rule can match all releases.

    The measures are `failed`, `timely`, `p99_ms` and `lost_sessions`. No gain in another measure excuses failed requests.
    """

    # The measures that may be worse, and by how much at most: for `p99_ms` in ms, otherwise as a share of the requests.
    loses: dict[str, float]
    # The measure that must be better in the same run. None if a run can't show the harm.
    gains: str | None
    # The sites that it applies to: fields of `Site` in cluster/lib/comparing/sick/sites.py, and their possible values.
    where: dict[str, tuple[object, ...]] = field(default_factory=dict)


WORKING_DEPLOY_STAYS = Correction(
    "0.2.1461", "An older file or a rollback sent the clients of a working deploy back to the replaced version, without consent."
)
SPELLING_CHOOSES_NO_SERVER = Correction(
    "0.2.1461", "Another spelling of a path, such as //api/x, evaded the route or rule for /api, and so the guards behind it."
)
GUARD_HOLDS_BELOW_A_ROUTE = Correction("0.2.1964", "A rule with a backend silently disabled the guards below it.")
# By the key whose default has changed.
DEFAULTS = {
    "adaptive": Correction("0.2.1964", "A frozen server hung its share of all requests."),
    "avoidLoopback": Correction("0.2.1964", "Containers saw clients as 127.0.0.1, which some trust without a password."),
    "drain": Correction("0.2.1964", "A restart cut every request that took over 5s."),
}

# By the name that `cluster/compare` prints. They cover the last two releases, which the detector is run against.
TRADES: dict[str, Trade] = {
    "A_RUSH_IS_SERVED_BY_ANY_SERVER": Trade(
        "0.2.1761",
        "In a rush, almost every user gave up while waiting for their own server. Another one serves them, without the session.",
        loses={"lost_sessions": 0.06},
        gains="timely",
        where={"has_cookie": (True,), "is_limited": (True,), "impatient_share": (1,), "load": (0,)},
    ),
    "IMPATIENT_USERS_WAIT_OUT_A_BLOCKAGE": Trade(
        "0.2.1881",
        "One user's cancelled requests logged the others out. A blocked server now keeps impatient users for timeouts.queue.",
        loses={"failed": 0.28, "timely": 0.28},
        gains=None,
        where={"has_cookie": (True,), "is_limited": (True,), "impatient_share": (1,), "fault": ("exports", "streams")},
    ),
    "IMPATIENT_USERS_STAY_ON_THE_FIRST_SERVER": Trade(
        "0.2.1881",
        "One user's cancelled requests logged the others out. An overloaded server now keeps impatient users, as with haproxy.",
        loses={"failed": 0.33, "timely": 0.33},
        gains=None,
        where={"has_cookie": (True,), "is_limited": (True,), "impatient_share": (1,), "balance": ("first",)},
    ),
    "A_BURST_IS_WAITED_OUT": Trade(
        "0.2.1881",
        "One user's album logged the others out. If a server fails in a rush, uneven queues now even out later.",
        loses={"failed": 0.06, "lost_sessions": 0.08},
        gains=None,
        where={"has_cookie": (True,), "is_limited": (True,), "load": (0,), "fault": ("closes",)},
    ),
}
