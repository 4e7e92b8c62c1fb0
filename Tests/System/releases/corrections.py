"""What worked in an earlier release and has changed on purpose. Each entry must name the harm that it prevents."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Correction:
    """`last` is the last release that did the harm. Against later ones, the correction excuses nothing."""

    last: str
    harm: str

    def is_later_than(self, release: str) -> bool:
        return [*map(int, release.split("."))] <= [*map(int, self.last.split("."))]


WORKING_DEPLOY_STAYS = Correction(
    "0.2.1461", "An older file or a rollback sent the clients of a working deploy back to the replaced version, without consent."
)
SPELLING_CHOOSES_NO_SERVER = Correction(
    "0.2.1461", "Another spelling of a path, such as //api/x, evaded the route or rule for /api, and so the guards behind it."
)
