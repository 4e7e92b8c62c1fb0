"""One feature of haproxy's: a file, and what clients and servers see with it."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from haproxy.stage import Stage

Talk = Callable[[Stage], Awaitable[list[str]]]

DEFAULTS = """\
defaults
    mode http
    timeout connect 2s
    timeout client 20s
    timeout server 20s
"""


@dataclass(frozen=True)
class Feature:
    """In `cfg`, `$web` and other names are ports, and `$a` to `$d` addresses of servers."""

    name: str
    cfg: str
    talk: Talk
    # Text of the import's NOT CONVERTED line that announces a difference.
    lost: str = ""
    # Despite that line, the clients of this feature see no difference.
    is_same: bool = False
    # Text of a DIFFERS line that announces a difference. Triad must still refuse what haproxy refuses.
    differs: str = ""
    # What haproxy runs instead of `cfg`, for directives that the installed version may not have.
    reference: str = ""
    # Servers that don't listen.
    down: str = ""
    defaults: str = DEFAULTS
    # What servers answer to checks, where it isn't 200 at once: `a=500 b=200/400` (milliseconds).
    health: str = ""
    # All servers fail their check, but work. Triad uses them, as its import says, unless the file gets `adaptive: false`.
    fails_open: bool = False
    # Files beside the configuration.
    files: dict[str, str] = field(default_factory=dict)
    # Lines that were put in at random: haproxy may refuse them, and a NOT CONVERTED or DIFFERS line announces a difference.
    mixed: tuple[str, ...] = ()


def asking(*requests: str) -> Talk:
    """Asks for each in turn: `PATH`, `HOST/PATH`, or `METHOD PATH`."""

    async def talk(stage: Stage) -> list[str]:
        told = []
        for request in requests:
            method, _, target = request.rpartition(" ")
            host, slash, path = target.partition("/")
            answer = await stage.ask(slash + path, host=host or "a.example", method=method or "GET")
            told.append(f"{request}: {answer}")
        return told

    return talk


def sharing(count: int, target: str = "/") -> Talk:
    """How many of `count` requests, one after the other, each server answers."""

    async def talk(stage: Stage) -> list[str]:
        answers = [str(await stage.ask(target)) for _ in range(count)]
        return [f"{answer}: {answers.count(answer)}" for answer in sorted(set(answers))]

    return talk


def at_once(count: int, target: str) -> Talk:
    """The same for requests that come together."""

    async def talk(stage: Stage) -> list[str]:
        answers = [str(answer) for answer in await asyncio.gather(*(stage.ask(target) for _ in range(count)))]
        return [f"{answer}: {answers.count(answer)}" for answer in sorted(set(answers))]

    return talk
