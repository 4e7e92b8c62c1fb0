"""An open-loop client: it sends each request when it is due, keeps its connections and its users' cookies, and never retries."""

import asyncio
import re
from collections import defaultdict
from dataclasses import dataclass
from time import monotonic

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclass(frozen=True)
class Request:
    number: int
    due: float
    method: str
    path: str
    timeout: float
    user: int | None = None
    source: str = "127.0.0.1"


@dataclass(frozen=True)
class Outcome:
    # The status was 200.
    is_served: bool
    # Since the request was due.
    seconds: float
    # The application didn't know the user's session, and began another.
    has_lost_session: bool


class Client:
    def __init__(self, port: int) -> None:
        self.port = port
        # By the source address.
        self.idle: dict[str, list[Connection]] = defaultdict(list)
        # By the user, and by the cookie's name.
        self.cookies: dict[int, dict[str, str]] = defaultdict(dict)

    def head(self, request: Request) -> bytes:
        lines = [f"{request.method} {request.path}?{request.number} HTTP/1.1", "Host: a"]
        if request.method == "POST":
            lines.append("Content-Length: 0")
        if request.user is not None:
            cookies = {"user": str(request.user)} | self.cookies[request.user]
            lines.append("Cookie: " + "; ".join(map("=".join, cookies.items())))
        return "\r\n".join([*lines, "", ""]).encode()

    def keep_cookies(self, user: int, head: bytes) -> bool:
        """Returns whether the response has replaced the user's session."""
        cookies = self.cookies[user]
        session = cookies.get("session")
        cookies.update(re.findall(r"(?i)set-cookie: ([^=]*)=([^;\r]*)", head.decode()))
        return session is not None and cookies["session"] != session

    async def connect(self, source: str) -> Connection:
        idle = self.idle[source]
        while idle and (idle[-1][0].at_eof() or idle[-1][0].exception()):
            idle.pop()[1].close()
        # A socket that is bound before it connects can't reuse a port in TIME_WAIT.
        local = None if source == "127.0.0.1" else (source, 0)
        return idle.pop() if idle else await asyncio.open_connection("127.0.0.1", self.port, local_addr=local)

    async def send(self, request: Request) -> Outcome:
        head = b""
        writer = None
        try:
            async with asyncio.timeout_at(request.due + request.timeout):
                reader, writer = await self.connect(request.source)
                writer.write(self.head(request))
                head = await reader.readuntil(b"\r\n\r\n")
                if request.path == "/stream" and head[9:12] == b"200":
                    await reader.read()
        except (OSError, EOFError):
            pass
        has_lost_session = request.user is not None and self.keep_cookies(request.user, head)
        if writer and b"content-length: 0" in head.lower() and b": close" not in head.lower():
            self.idle[request.source].append((reader, writer))
        elif writer:
            writer.close()
        return Outcome(head[9:12] == b"200", monotonic() - request.due, has_lost_session)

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
