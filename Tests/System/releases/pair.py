"""Does the same to an earlier release and to the current binary, and records what works only with the earlier one."""

import json
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from harness import Cluster, Config, Result
from harness.network import TIMEOUT, run
from releases.corrections import Correction
from releases.side import Side

Value = TypeVar("Value")
ABSENT = "absent"


@dataclass(frozen=True)
class Outcome:
    works: bool
    text: str


def field_types(values: list[object], path: str = "") -> dict[str, set[str]]:
    """For each place in these JSON values, the types that it has. A key that some objects lack is also ABSENT."""
    types = {path: {"number" if type(value) in (int, float) else type(value).__name__ for value in values}}
    objects = [value for value in values if isinstance(value, dict)]
    members: dict[str, list[object]] = defaultdict(list)
    for one in objects:
        for key, value in one.items():
            members[key].append(value)
    for key, found in members.items():
        types |= field_types(found, f"{path}.{key}")
        types[f"{path}.{key}"] |= {ABSENT} if len(found) < len(objects) else set()
    elements = [element for value in values if isinstance(value, list) for element in value]
    return types | field_types(elements, f"{path}[]") if elements else types


def lost_fields(old: list[object], new: list[object]) -> list[str]:
    """The fields that every object had, and that are now absent or of another type. Whether a value is null depends on timing."""
    before, after = field_types(old), field_types(new)
    lost = []
    for path, types in before.items():
        has_parent = "dict" in after.get(path.rpartition(".")[0], ()) and not path.endswith("[]")
        found = after.get(path, {ABSENT} if has_parent else set()) - {"NoneType"}
        known = types - {"NoneType"}
        if ABSENT not in types and (found - known if known else ABSENT in found):
            lost.append(f"{path} was {' or '.join(sorted(types))}, and is {' or '.join(sorted(found))}")
    return lost


def json_values(text: str) -> list[object]:
    """One JSON document, or one on each line."""
    try:
        return [json.loads(text)]
    except json.JSONDecodeError:
        return [json.loads(line) for line in text.splitlines()]


class Pair:
    def __init__(self, cluster: Cluster, previous: Path) -> None:
        self.old, self.new = Side(cluster, "old", previous), Side(cluster, "new", cluster.binary)
        self.release = run(previous, "version").expect().split()[1]
        # A node ends with the thread that has started it.
        self.pool = ThreadPoolExecutor(2)
        self.steps: list[str] = []
        self.findings: list[str] = []
        # How often the earlier release did what was asked, so that there was something to compare.
        self.compared = 0

    def close(self) -> None:
        self.each(lambda side: side.stop(*side.servers))
        self.pool.shutdown()

    def each(self, action: Callable[[Side], Value]) -> tuple[Value, Value]:
        old, new = self.pool.map(action, [self.old, self.new])
        return old, new

    def start(self, config: Config, *wrapper: str) -> None:
        self.steps = [f"start with {json.dumps({key: config[key] for key in ('frontends', 'backends')})}"]
        self.each(lambda side: side.start(config, *wrapper))

    def write(self, name: str, config: Config) -> str:
        self.each(lambda side: side.write(name, json.dumps(config)))
        return name

    def act(self, what: str, action: Callable[[Side], object]) -> None:
        """Changes the world around both nodes, and waits until they have noticed."""
        self.steps.append(what)
        self.each(action)
        self.each(Side.settle)

    def judge(self, what: str, old: Outcome, new: Outcome, unless: Correction | None = None) -> None:
        self.compared += old.works
        if old.works and not new.works and not (unless and unless.is_later_than(self.release)):
            story = "".join(f"\n    after: {step}" for step in self.steps)
            self.findings.append(f"{what}\n    {self.release}: {old.text:.300}\n    now: {new.text:.600}{story}")

    def compare(self, what: str, probe: Callable[[Side], Outcome], unless: Correction | None = None) -> None:
        self.judge(what, *self.each(probe), unless)

    def command(self, *words: str, unless: Correction | None = None) -> bool:
        """Compares the exit codes, and with --json the fields. Returns whether the command succeeded on both sides."""
        what = f"triad {' '.join(words)}"
        old, new = self.each(lambda side: side.triad(*words))

        def outcome(result: Result) -> Outcome:
            return Outcome(result.code == 0, f"exit {result.code}: {' '.join((result.err or result.out).split())}")

        self.judge(what, outcome(old), outcome(new), unless)
        has_succeeded = old.code == new.code == 0
        if has_succeeded and "--json" in words:
            self.expect_kept(f"the fields of `{what}`", lost_fields(json_values(old.out), json_values(new.out)))
        return has_succeeded

    def change(self, *words: str, unless: Correction | None = None) -> bool:
        """A `command` that belongs to the story of later findings."""
        has_succeeded = self.command(*words, unless=unless)
        self.act(f"triad {' '.join(words)}", lambda _: None)
        return has_succeeded

    def expect_kept(self, what: str, lost: list[str], unless: Correction | None = None) -> None:
        self.judge(what, Outcome(True, "present"), Outcome(not lost, "; ".join(lost)), unless)

    def expect_kept_soon(self, what: str, find_lost: Callable[[], list[str]]) -> None:
        """For the status and the metrics, parts of which appear only with a node's next measurement."""
        deadline = time.monotonic() + TIMEOUT / 3
        while (lost := find_lost()) and time.monotonic() < deadline:
            time.sleep(0.25)
        self.expect_kept(what, lost)

    def compare_status(self) -> None:
        def read(side: Side) -> list[object]:
            status = json.loads(side.triad("status", "--json").out)
            # These have a key for each kind that has occurred.
            status["eventCounts"].clear()
            status["gossip"]["drops"].clear()
            return [status]

        self.expect_kept_soon("the fields of `triad status --json`", lambda: lost_fields(*self.each(read)))
