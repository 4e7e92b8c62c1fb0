"""The requests of a drawn site. They depend only on its seed, so every binary gets the same ones."""

import itertools
import random
from collections.abc import Iterator

from client import Request
from sites import SITE_FAULTS, Site

WARM_UP, SECONDS = 2, 16
# How long a client waits. A patient one outlasts `timeouts.queue` and `waitForServer`.
IMPATIENT_SECONDS, PATIENT_SECONDS = 1, 8
SCANNER = "127.0.9.1"


class Traffic:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.numbers = itertools.count()
        # The user who starts the exports and streams. No measure counts this user.
        self.heavy_user = site.users

    def chance(self, purpose: object) -> random.Random:
        return random.Random(f"{self.site.seed} {purpose}")

    def request(self, user: int, due: float, method: str, path: str, timeout: float) -> Request:
        source = "127.0.0.1" if self.site.has_one_address else f"127.0.{1 + user // 250}.{1 + user % 250}"
        return Request(next(self.numbers), due, method, path, timeout, user, source)

    def click(self, user: int, due: float, start: float, chance: random.Random) -> Request:
        """`start` is the end of the warm-up, when the fault begins."""
        fault = SITE_FAULTS[self.site.fault]
        path = fault.odd_path if chance.random() < fault.odd_share and due >= start else "/"
        method = "POST" if chance.random() < self.site.post_share else "GET"
        is_impatient = self.chance(f"patience of {user}").random() < self.site.impatient_share
        return self.request(user, due, method, path, IMPATIENT_SECONDS if is_impatient else PATIENT_SECONDS)

    def clicks(self, start: float) -> Iterator[Request]:
        """The requests that arrive whatever the responses are. The warm-up is no overload."""
        chance = self.chance("clicks")
        due = -float(WARM_UP)
        while self.site.load and due < SECONDS:
            yield self.click(chance.randrange(self.site.users), start + due, start, chance)
            load = min(self.site.load, 0.5) if due < 0 else self.site.load
            due += chance.expovariate(load * self.site.capacity)

    def disturbances(self, start: float) -> Iterator[Request]:
        """The requests that are the fault."""
        match self.site.fault:
            case "scanner" | "post-scanner":
                method = "GET" if self.site.fault == "scanner" else "POST"
                chance = self.chance("scanner")
                due = start
                while due < start + SECONDS:
                    yield Request(next(self.numbers), due, method, "/wp-login.php", PATIENT_SECONDS, source=SCANNER)
                    due += chance.expovariate(1)
            case "exports":
                for second, _ in itertools.product(range(0, SECONDS, 9), range(self.site.slots)):
                    yield self.request(self.heavy_user, start + second, "GET", "/report", PATIENT_SECONDS)
            case "streams":
                # They begin on an idle site, so that every binary gives them the same server.
                for _ in range(self.site.slots):
                    yield self.request(self.heavy_user, start - WARM_UP - 0.2, "GET", "/stream", WARM_UP + SECONDS)
