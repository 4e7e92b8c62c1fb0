"""An open-loop client: it sends each request when it is due, keeps its connections and its users' cookies, and never retries."""

import asyncio
import re
from dataclasses import dataclass
from time import monotonic


@dataclass(frozen=True)
class Request:
    number: int
    due: float
    method: str
    path: str
    timeout: float
    user: int | None = None


@dataclass(frozen=True)
class Outcome:
    # The status was 200.
    is_served: bool
    # Since the request was due.
    seconds: float


class Client:
    def __init__(self, port: int) -> None:
        self.port = port
        self.idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self.cookies: dict[int, str] = {}

    def head(self, request: Request) -> bytes:
        lines = [f"{request.method} {request.path}?{request.number} HTTP/1.1", "Host: a"]
        if request.method == "POST":
            lines.append("Content-Length: 0")
        if request.user is not None:
            lines.append(f"Cookie: user={request.user}{self.cookies.get(request.user, '')}")
        return "\r\n".join([*lines, "", ""]).encode()

    async def send(self, request: Request) -> Outcome:
        head = b""
        writer = None
        try:
            async with asyncio.timeout_at(request.due + request.timeout):
                while self.idle and (self.idle[-1][0].at_eof() or self.idle[-1][0].exception()):
                    self.idle.pop()[1].close()
                reader, writer = self.idle.pop() if self.idle else await asyncio.open_connection("127.0.0.1", self.port)
                writer.write(self.head(request))
                head = await reader.readuntil(b"\r\n\r\n")
        except (OSError, EOFError):
            pass
        if request.user is not None and (cookie := re.search(rb"(?i)set-cookie: ([^;\r]*)", head)):
            self.cookies[request.user] = f"; {cookie[1].decode()}"
        if writer and b"content-length: 0" in head.lower() and b": close" not in head.lower():
            self.idle.append((reader, writer))
        elif writer:
            writer.close()
        return Outcome(head[9:12] == b"200", monotonic() - request.due)

    async def send_all(self, requests: list[Request]) -> dict[Request, Outcome]:
        tasks: dict[Request, asyncio.Task[Outcome]] = {}
        for request in requests:
            if request.due > monotonic():
                await asyncio.sleep(request.due - monotonic())
            tasks[request] = asyncio.create_task(self.send(request))
        return {request: await task for request, task in tasks.items()}


async def wait_for(port: int) -> None:
    async with asyncio.timeout(60):
        while not (await Client(port).send(Request(-1, monotonic(), "GET", "/", timeout=1))).is_served:
            await asyncio.sleep(0.2)
