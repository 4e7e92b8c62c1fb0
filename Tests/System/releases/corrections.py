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


GUARD_ALWAYS_HOLDS = Correction("0.2.2059", "A rule with a backend, or a rewrite in the same list, led past a guard.")
# By the key whose default has changed.
DEFAULTS: dict[str, Correction] = {}

# By the name that `cluster/compare` prints.
TRADES: dict[str, Trade] = {}
