"""haproxy with a file, and triad with what `triad import` makes of it, one after the other on the same ports."""

import asyncio
import csv
import os
import re
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Self

from haproxy.stage import PATIENCE

Rows = list[dict[str, str]]


class Proxy:
    """A running process; `async with` ends it by its id."""

    def __init__(
        self, command: list[str], folder: Path, figures: Callable[[], Awaitable[str]], is_judged: Callable[[dict[str, str]], bool]
    ) -> None:
        self.command, self.folder, self._figures, self._is_judged = command, folder, figures, is_judged
        self.log = folder / f"{Path(command[0]).name}.log"
        self.process: asyncio.subprocess.Process | None = None

    async def __aenter__(self) -> Self:
        environment = os.environ | {"TRIAD_DATA": str(self.folder / "data"), "TRIAD_WORKERS": "1"}
        with self.log.open("wb") as log:
            self.process = await asyncio.create_subprocess_exec(
                *self.command, stdin=asyncio.subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder, env=environment
            )
        await self._ready()
        return self

    async def __aexit__(self, *_: object) -> None:
        if not self.process or self.process.returncode is not None:
            return
        self.process.terminate()
        try:
            await asyncio.wait_for(self.process.wait(), 10)
        except TimeoutError:
            self.process.kill()
            await self.process.wait()

    async def _ready(self) -> None:
        """Until the proxy has judged every server."""
        end = time.monotonic() + PATIENCE
        while not (rows := await self._rows()) or not all(self._is_judged(row) for row in rows):
            if time.monotonic() > end or (self.process and self.process.returncode is not None):
                raise RuntimeError(f"{self.command[0]} doesn't get ready:\n{self.log.read_text(errors='replace')[-3000:]}")
            await asyncio.sleep(0.05)

    async def is_up(self, name: str) -> bool:
        """Whether the proxy takes the server for up, as haproxy does on the way to another verdict, too (`UP 1/3`)."""
        return any(row["svname"] == name and row["status"].startswith(("UP", "no check")) for row in await self._rows())

    async def _rows(self) -> Rows:
        """A row for each server."""
        try:
            text = await self._figures()
        except (OSError, asyncio.IncompleteReadError):
            return []
        rows = list(csv.DictReader(text.removeprefix("# ").splitlines()))
        return [row for row in rows if row["svname"] not in ("FRONTEND", "BACKEND")]


def haproxy(folder: Path) -> Proxy:
    """The file as it is; a second one adds the socket for its statistics."""
    (folder / "socket.cfg").write_text(f"global\n  stats socket {folder}/haproxy.sock\n")

    async def figures() -> str:
        reader, writer = await asyncio.open_unix_connection(folder / "haproxy.sock")
        writer.write(b"show stat\n")
        text = (await reader.read()).decode()
        writer.close()
        return text

    def is_judged(row: dict[str, str]) -> bool:
        # It begins with UP, and counts up to a verdict, as in `UP 1/3`.
        return row["status"] in ("UP", "DOWN", "MAINT", "no check") and "INI" not in row["check_status"]

    return Proxy(["haproxy", "-db", "-f", "haproxy.cfg", "-f", "socket.cfg"], folder, figures, is_judged)


def triad(binary: str, folder: Path, converted: str) -> Proxy:
    """The converted file, with what the comments ask for decided: one node, on loopback."""
    node = '  nodes: [{ id: "n1", address: "127.0.0.1" }],'
    text = re.sub(r"^  nodes: \[\n.*?^  \],", node, converted, count=1, flags=re.DOTALL | re.MULTILINE)
    text = re.sub(r"^  status: .*$", '  status: { address: "127.0.0.1" },', text, flags=re.MULTILINE)
    (folder / "triad.json5").write_text(text)

    async def figures() -> str:
        reader, writer = await asyncio.open_connection("127.0.0.1", 8084)
        writer.write(b"GET /stats;csv HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        text = (await reader.read()).decode().partition("\r\n\r\n")[2]
        writer.close()
        return text

    return Proxy(
        [binary, "run", "--config", "triad.json5", "--node", "n1"], folder, figures, lambda row: row["status"] != "no check"
    )
