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

    # The measures that may be worse.
    loses: tuple[str, ...]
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

# By the name that `cluster/compare` prints.
TRADES: dict[str, Trade] = {
    "USERS_WAIT_FOR_THEIR_SERVER": Trade(
        "0.2.1660",
        "A user lost the session whenever the server was full for a moment. Waiting for it is slower, as in 0.2.1761.",
        loses=("p99_ms", "timely"),
        gains="lost_sessions",
        where={"has_cookie": (True,), "is_limited": (True,)},
    ),
    "IMPATIENT_USERS_WAIT_TOO": Trade(
        "0.2.1660",
        "Every user of a full server lost the session. As in 0.2.1761, the first waits fail clients that give up sooner.",
        loses=("failed", "timely"),
        gains=None,
        where={
            "has_cookie": (True,),
            "is_limited": (True,),
            "impatient_share": (0.1, 1),
            "fault": ("exports", "streams", "slow"),
        },
    ),
    "BUSY_SERVERS_KEEP_THEIR_USERS": Trade(
        "0.2.1660",
        "Half of all clicks lost the session. As in 0.2.1761, separate queues fail more impatient clients at full load.",
        loses=("failed",),
        gains=None,
        where={"has_cookie": (True,), "is_limited": (True,), "impatient_share": (1,), "load": (1,), "fault": ("none",)},
    ),
    "COOKIE_FOLLOWS_THE_USER": Trade(
        "0.2.1761",
        "A user returned to a server that was often full, and lost the session each time. Moving lengthens other queues.",
        loses=("p99_ms", "timely"),
        gains="lost_sessions",
        where={"has_cookie": (True,), "is_limited": (True,), "fault": ("exports", "streams")},
    ),
    "A_RUSH_IS_SERVED_BY_ANY_SERVER": Trade(
        "0.2.1761",
        "In a rush, almost every user gave up while waiting for their own server. Another one serves them, without the session.",
        loses=("lost_sessions",),
        gains="timely",
        where={"has_cookie": (True,), "is_limited": (True,), "impatient_share": (1,), "load": (0,)},
    ),
    "UNAVAILABLE_SERVER_GETS_NO_REQUEST": Trade(
        "0.2.1660",
        "With waitForServer, a server that answered its check with 503 got requests, and so wrote orders during a migration.",
        loses=("failed", "timely"),
        gains=None,
        where={"waits_for_server": (True,), "is_adaptive": (True,), "fault": ("checks",)},
    ),
}
