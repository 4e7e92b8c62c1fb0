"""Checks that each node's timeline has exactly one row, with a fitting reason, for each move of the VIP that was observed."""

import json
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from chaos.world import World
from harness import Node

# By operation, the reasons for the first move during it. An operation with a role counts if that role is `owner`.
REASONS = {
    "handover": {"requested"},
    "circle": {"requested"},
    "kill_all": {"died"},
    "kill owner all": {"died"},
    "kill owner main": {"killed"},
    "freeze owner": {"stalled"},
    "partition owner": {"no-quorum"},
    "restart owner command": {"restarted"},
    "restart owner signal": {"stopped"},
    "evacuate_node owner": {"evacuated"},
    "fail_check owner": {"check-failed"},
}
# All nodes are back at the end, so each former owner has given its reason.
UNEXPLAINED = {"unreachable", "unknown"}
# For this long after a node's handover, its peers don't take its exit for a kill (`MoveRecorder.guess`).
HANDOVER_SECONDS = 5


@dataclass(frozen=True)
class Move:
    at: float
    former: str
    owner: str


def observed(world: World) -> list[Move]:
    owners = [(change.at, host.name) for change in world.ownership.changes for host in change.owners]
    return [Move(at, former, owner) for (_, former), (at, owner) in pairwise(owners) if former != owner]


def listed(node: Node) -> list[dict[str, Any]]:
    rows = [json.loads(line) for line in node.triad("events", "--json").out.splitlines()]
    return [row for row in rows if row["from"] not in (None, row["to"])]


def wait_for_reasons(world: World) -> None:
    """Until a former owner has told the others why it lost the VIP, only its own disk has the reason."""

    def unexplained() -> list[str]:
        return [row["text"] for node in world.nodes for row in listed(node) if row["reason"] in UNEXPLAINED]

    world.expect("a reason for each move", lambda: not unexplained(), unexplained)


def has_just_handed_over(move: Move, earlier: list[Move], rows: list[dict[str, Any]]) -> bool:
    return any(
        one.former == move.former and row["kind"] == "handover" and move.at - one.at < HANDOVER_SECONDS
        for one, row in zip(earlier, rows, strict=True)
    )


def difference(world: World, node: Node, steps: list[tuple[float, str]]) -> str:
    """`steps` has the start of each operation."""
    moves, rows = observed(world), listed(node)
    if [(row["from"], row["to"]) for row in rows] != [(move.former, move.owner) for move in moves]:
        return f"{node} lists {[row['text'] for row in rows]} for {moves}"
    for index, (move, row) in enumerate(zip(moves, rows, strict=True)):
        began, step = max((one for one in steps if one[0] <= move.at), default=(0.0, ""))
        is_first = index == 0 or moves[index - 1].at < began
        fitting = next((reasons for name, reasons in REASONS.items() if f"{step} ".startswith(f"{name} ")), None)
        if fitting == {"killed"} and has_just_handed_over(move, moves[:index], rows[:index]):
            # Without systemd, the node itself can't tell a kill from a power loss.
            fitting = {"killed", "died"}
        if row["reason"] in UNEXPLAINED or row["durationMs"] is None or is_first and fitting and row["reason"] not in fitting:
            return f"{node} says during `{step}`: {row['text']}"
    return ""


def check(world: World, steps: list[tuple[float, str]]) -> None:
    # An old --binary records nothing.
    if world.nodes[0].triad("help", "events").code != 0:
        return

    def differences() -> list[str]:
        return [text for node in world.nodes if (text := difference(world, node, steps))]

    world.expect("one row with a fitting reason for each move", lambda: not differences(), differences)
