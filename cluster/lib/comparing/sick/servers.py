"""The servers as processes, and their faults."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
KINDS = ["threads", "gunicorn", "node"]


class Server:
    def __init__(self, kind: str, port: int, threads: int, seconds: float) -> None:
        self.port = port
        self.file = Path(f"{port}.json").resolve()
        self.condition = {"health": 200, "error": 500, "error_share": 0, "cold_until": 0, "seconds": seconds}
        self.command = {
            "threads": [sys.executable, "application.py", str(port), str(threads)],
            "gunicorn": ["gunicorn", "--bind", f"127.0.0.1:{port}", "--workers", "4", "--log-level", "error", "application"],
            "node": ["node", "application.js", str(port)],
        }[kind]
        self.change()
        self.start()

    def change(self, **condition: float) -> None:
        self.condition |= condition
        Path("new.json").write_text(json.dumps(self.condition))
        Path("new.json").rename(self.file)

    def start(self) -> None:
        environment = os.environ | {"CONDITION": str(self.file), "ARRIVALS": os.path.abspath("arrivals")}
        self.process = subprocess.Popen(self.command, cwd=HERE, env=environment, process_group=0)

    def start_cold(self) -> None:
        self.change(cold_until=time.time() + 10)
        self.start()

    def kill(self) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)

    def freeze(self) -> None:
        os.killpg(self.process.pid, signal.SIGSTOP)

    def thaw(self) -> None:
        os.killpg(self.process.pid, signal.SIGCONT)


@dataclass(frozen=True)
class Fault:
    title: str
    # By the second: what happens to the first server.
    steps: dict[float, Callable[[Server], None]]
    # The steps happen to all servers, and concern their HTTP check.
    is_of_checks: bool = False
    is_overload: bool = False
    # A path that behaves alike on all servers, and its share of the requests.
    odd_path: str = "/"
    odd_share: float = 0


FAULTS = {
    "503": Fault("one server answers 503", {0: lambda server: server.change(error=503, error_share=1)}),
    "some-500": Fault("one answers 30% with 500", {0: lambda server: server.change(error_share=0.3)}),
    "frozen": Fault("one is frozen", {0: Server.freeze}),
    "pauses": Fault("one pauses twice for 2s", {0: Server.freeze, 2: Server.thaw, 10: Server.freeze, 12: Server.thaw}),
    "cold": Fault("one restarts, and is slow for 10s", {0: Server.kill, 3: Server.start_cold}),
    "checks": Fault("all fail their HTTP check", {0: lambda server: server.change(health=503)}, is_of_checks=True),
    "overload": Fault("twice the capacity", {}, is_overload=True),
    "bad-url": Fault("control: one URL fails on all servers", {}, odd_path="/bad", odd_share=0.3),
    "long-url": Fault("control: 3% of requests take 3s", {}, odd_path="/long", odd_share=0.03),
}
