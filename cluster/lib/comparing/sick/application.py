"""The server of the comparison: a WSGI application for gunicorn, and as a program a server with a pool of simulated threads.

The file that CONDITION names says how it behaves now. Each request is appended to the file that ARRIVALS names.
The folder ROOT holds the one static file, and the cache.
"""

import asyncio
import json
import os
import random
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

CONDITION = Path(os.environ["CONDITION"])
ARRIVALS = os.open(os.environ["ARRIVALS"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
ROOT = Path(os.environ["ROOT"])
# The paths that behave alike on all servers.
FIXED = {"/bad": (500, 0), "/long": (200, 3), "/report": (200, 7), "/cron": (200, 40)}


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


async def listen(port: int, thread_count: int) -> None:
    threads = asyncio.Semaphore(thread_count)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError), closing(writer):
            head = b""
            while b"HTTP/1.0" not in head and b": close" not in head:
                head = await reader.readuntil(b"\r\n\r\n")
                path, _, number = head.split()[1].decode().partition("?")
                status, seconds = decide(path, number)
                async with threads:
                    await asyncio.sleep(seconds)
                writer.write(b"HTTP/1.1 %d -\r\nContent-Length: 0\r\n\r\n" % status)

    server = await asyncio.start_server(serve, "127.0.0.1", port, backlog=2048)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(listen(int(sys.argv[1]), int(sys.argv[2])))
