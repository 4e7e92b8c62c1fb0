"""The server of the comparison: a WSGI application for gunicorn, and as a program a server with a pool of simulated threads.

The file that CONDITION names says how it behaves now. Each request is appended to the file that ARRIVALS names.
The folder ROOT holds the one static file, and the cache.

Only the program has sessions, streams and a path that it drops. Between SIGUSR1 and SIGUSR2 it closes every connection unread,
as Docker's published port does for a dead container.
"""

import asyncio
import json
import os
import random
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

CONDITION = Path(os.environ["CONDITION"])
ARRIVALS = os.open(os.environ["ARRIVALS"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
ROOT = Path(os.environ["ROOT"])
# The paths that behave alike on all servers.
FIXED = {"/bad": (500, 0), "/long": (200, 3), "/report": (200, 7), "/cron": (200, 40), "/login": (200, 0)}


def decide(path: str, number: str) -> tuple[int, float]:
    """The status of the response, and the seconds of work before it."""
    condition = json.loads(CONDITION.read_bytes())
    if path == "/health":
        return condition["health"], 0
    os.write(ARRIVALS, f"{number} {ROOT.name}\n".encode())
    if path in FIXED:
        return FIXED[path]
    entry = ROOT / path.lstrip("/")
    if path == "/file":
        return 200 if entry.exists() else 404, 0
    if random.random() < condition["error_share"]:
        return condition["error"], condition["error_seconds"]
    if condition["fixed_seconds"]:
        return 200, condition["fixed_seconds"]
    slowdown = 1 + 4.9 * max(0, condition["cold_until"] - time.time())
    if path.startswith("/cached/") and not entry.exists():
        entry.touch()
        slowdown *= 12
    return 200, condition["seconds"] * slowdown * random.uniform(0.5, 1.5)


def application(environment: dict[str, str], start: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    status, seconds = decide(environment["PATH_INFO"], environment["QUERY_STRING"])
    time.sleep(seconds)
    start(f"{status} -", [("Content-Length", "0")])
    return []


class Listener:
    def __init__(self, port: int, thread_count: int) -> None:
        self.port = port
        self.threads = asyncio.Semaphore(thread_count)
        # Sessions are in memory, so neither another server nor a later run of this one knows the cookie.
        self.session = b"session=%d-%d." % (port, os.getpid())
        self.connections: set[asyncio.StreamWriter] = set()
        self.is_dead = False

    def set_dead(self, is_dead: bool) -> None:
        self.is_dead = is_dead
        for writer in self.connections if is_dead else ():
            writer.close()

    async def respond(self, head: bytes, writer: asyncio.StreamWriter) -> None:
        path, _, number = head.split()[1].decode().partition("?")
        if path == "/wp-login.php":
            if head.startswith(b"POST"):
                # The kernel resets a connection that is closed with an unread body.
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            writer.close()
        elif path == "/stream":
            async with self.threads:
                writer.write(b"HTTP/1.1 200 -\r\nTransfer-Encoding: chunked\r\n\r\n")
                while not writer.is_closing():
                    writer.write(b"1\r\n.\r\n")
                    await asyncio.sleep(1)
        else:
            status, seconds = decide(path, number)
            async with self.threads:
                await asyncio.sleep(seconds)
            begins_session = status == 200 and b"user=" in head and self.session not in head
            cookie = b"Set-Cookie: %s\r\n" % self.session if begins_session else b""
            writer.write(b"HTTP/1.1 %d -\r\n%sContent-Length: 0\r\n\r\n" % (status, cookie))

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections.add(writer)
        with suppress(OSError, EOFError), closing(writer):
            head = b""
            while not self.is_dead and b"HTTP/1.0" not in head and b": close" not in head:
                head = await reader.readuntil(b"\r\n\r\n")
                await self.respond(head, writer)
        self.connections.remove(writer)

    async def run(self) -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, self.set_dead, True)
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, self.set_dead, False)
        server = await asyncio.start_server(self.serve, "127.0.0.1", self.port, backlog=2048)
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(Listener(int(sys.argv[1]), int(sys.argv[2])).run())
