"""What a feature plays on: servers, and clients of whichever proxy runs now."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from haproxy.servers import Server

# Longer than any wait that a feature asks for, also on a busy machine.
PATIENCE = 30.0


async def eventually(condition: Callable[[], bool], what: str) -> None:
    """Waits until `condition` holds."""
    end = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > end:
            raise TimeoutError(f"never came: {what}")
        await asyncio.sleep(0.02)


@dataclass(frozen=True)
class Answer:
    """`status` is 0 when the connection ended without an answer."""

    status: int
    fields: dict[str, str]
    body: str

    def __str__(self) -> str:
        """The proxies' own pages differ; servers answer with their names. For a server that can't be reached haproxy says 503."""
        status = 503 if self.status == 502 else self.status or "closed"
        return f"{status} {self.body if len(self.body) == 1 else ''}".strip()


@dataclass(frozen=True)
class Stage:
    """`ports` are those of the proxy, by the names that the feature's file has for them."""

    servers: dict[str, Server]
    ports: dict[str, int]
    # Whether the proxy takes a server for up; by its name.
    is_up: Callable[[str], Awaitable[bool]]

    async def ask(
        self, target: str = "/", host: str = "a.example", port: str = "web", fields: str = "", method: str = "GET"
    ) -> Answer:
        """One request on a connection of its own. `fields` are whole lines."""
        client = await self.connect(port)
        try:
            return await client.ask(target, host, f"Connection: close\r\n{fields}", method)
        finally:
            client.close()

    async def connect(self, port: str = "web") -> "Client":
        """A connection that stays."""
        return Client(*await asyncio.open_connection("127.0.0.1", self.ports[port]))

    async def settled(self, name: str, is_up: bool) -> None:
        """Waits until the proxy takes the server for up or down."""
        end = time.monotonic() + PATIENCE
        while await self.is_up(name) != is_up:
            if time.monotonic() > end:
                raise TimeoutError(f"{name} never became {'up' if is_up else 'down'}")
            await asyncio.sleep(0.05)


class Client:
    """One connection to the proxy."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def ask(self, target: str = "/", host: str = "a.example", fields: str = "", method: str = "GET") -> Answer:
        """Sends a request and reads its answer."""
        try:
            self.writer.write(f"{method} {target} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n".encode())
            return await asyncio.wait_for(self._answer(method), PATIENCE)
        except (OSError, asyncio.IncompleteReadError):
            return Answer(0, {}, "")

    async def _answer(self, method: str) -> Answer:
        first = (await self.reader.readline()).decode("latin-1")
        fields: dict[str, str] = {}
        while (line := (await self.reader.readline()).decode("latin-1").strip()) != "":
            name, _, value = line.partition(":")
            fields[name.lower()] = value.strip()
        if not first:
            return Answer(0, {}, "")
        length = 0 if method == "HEAD" else int(fields.get("content-length", "0"))
        body = await self.reader.readexactly(length)
        return Answer(int(first.split(" ")[1]), fields, body.decode("latin-1"))

    async def say(self, line: str) -> str:
        """For TCP: sends a line and reads one; empty when the connection ended."""
        try:
            self.writer.write(line.encode() + b"\n")
            return (await asyncio.wait_for(self.reader.readline(), PATIENCE)).decode().strip()
        except OSError:
            return ""

    async def ended_after(self) -> float:
        """Waits until the proxy ends the connection, and gives the seconds."""
        began = time.monotonic()
        try:
            while await asyncio.wait_for(self.reader.read(65536), PATIENCE):
                pass
        except OSError:
            pass
        return time.monotonic() - began

    def close(self) -> None:
        """Ends it at once."""
        self.writer.close()
