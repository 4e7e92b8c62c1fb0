"""The small servers behind both proxies. Each answers with its name, does what the path asks for, and remembers what it got."""

import asyncio
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Request:
    """What arrived, and on which of the server's connections."""

    method: str
    target: str
    fields: dict[str, str]
    connection: int


@dataclass
class Server:
    """`/status/404` answers so; `/wait/300/…` after so many milliseconds; `/health` with `health`, after `health_ms`."""

    name: str
    port: int
    health: int = 200
    health_ms: int = 0
    requests: list[Request] = field(default_factory=list)
    checks: list[Request] = field(default_factory=list)
    # What came on connections that don't begin with a request.
    streams: list[bytes] = field(default_factory=list)
    under_way: int = 0
    most_at_once: int = 0
    _connections: int = 0
    _open: set[asyncio.StreamWriter] = field(default_factory=set)
    _listener: asyncio.Server | None = None

    async def start(self) -> None:
        self._listener = await asyncio.start_server(self._serve, "127.0.0.1", self.port, limit=1 << 20)

    async def stop(self) -> None:
        """Ends all connections: the next one is refused."""
        if self._listener:
            self._listener.close()
        for writer in self._open:
            writer.transport.abort()
        if self._listener:
            await self._listener.wait_closed()
        self._listener = None

    def leave(self) -> None:
        """Refuses new connections and keeps those there are."""
        if self._listener:
            self._listener.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections += 1
        self._open.add(writer)
        try:
            await self._talk(reader, writer, self._connections)
        except (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            pass
        finally:
            self._open.discard(writer)
            writer.close()

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, connection: int) -> None:
        while first := await reader.readline():
            if first.startswith(b"PROXY "):
                self.streams.append(b"PROXY")
                continue
            if not first.rstrip().endswith((b"HTTP/1.1", b"HTTP/1.0")):
                await self._stream(first, reader, writer)
                return
            request = await self._request(first, reader, connection)
            is_check = request.target.startswith("/health")
            (self.checks if is_check else self.requests).append(request)
            await self._answer(request, writer, is_check)
            if request.fields.get("connection", "").lower() == "close" or first.rstrip().endswith(b"1.0"):
                return

    async def _request(self, first: bytes, reader: asyncio.StreamReader, connection: int) -> Request:
        method, target, _ = first.decode("latin-1").split(" ", 2)
        fields: dict[str, str] = {}
        while (line := (await reader.readline()).decode("latin-1").strip()) != "":
            name, _, value = line.partition(":")
            # Several lines of one name mean a list.
            fields[name.lower()] = ", ".join(filter(None, [fields.get(name.lower()), value.strip()]))
        if length := int(fields.get("content-length", "0")):
            await reader.readexactly(length)
        return Request(method, target, fields, connection)

    async def _answer(self, request: Request, writer: asyncio.StreamWriter, is_check: bool) -> None:
        words = request.target.strip("/").split("/")
        status, wait = (self.health, self.health_ms) if is_check else (200, 0)
        if words[0] == "status":
            status = int(words[1])
        if words[0] == "wait":
            wait = int(words[1])
        if not is_check:
            self.under_way += 1
            self.most_at_once = max(self.most_at_once, self.under_way)
        try:
            await asyncio.sleep(wait / 1000)
        finally:
            if not is_check:
                self.under_way -= 1
        body = b"" if request.method == "HEAD" else self.name.encode()
        head = f"HTTP/1.1 {status} -\r\nServer: small\r\nContent-Length: {len(self.name)}\r\n\r\n"
        writer.write(head.encode() + body)
        await writer.drain()

    async def _stream(self, first: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Echoes lines after its name; `wait 300` sends the echo so many milliseconds later."""
        line = first
        while line:
            self.streams.append(line)
            if line.startswith(b"wait "):
                await asyncio.sleep(int(line[5:]) / 1000)
            writer.write(self.name.encode() + b" " + line)
            await writer.drain()
            line = await reader.readline()
