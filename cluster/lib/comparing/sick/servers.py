"""The servers as processes, and their faults."""

import asyncio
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
KINDS = ["threads", "gunicorn", "php-fpm", "node"]


class Server:
    def __init__(self, kind: str, port: int, threads: int, seconds: float) -> None:
        self.port = port
        self.file = Path(f"{port}.json").resolve()
        self.root = Path(str(port)).resolve()
        (self.root / "cached").mkdir(parents=True)
        (self.root / "file").touch()
        self.variables = {"CONDITION": str(self.file), "ARRIVALS": os.path.abspath("arrivals"), "ROOT": str(self.root)}
        self.condition = {"health": 200, "seconds": seconds, "fixed_seconds": 0, "cold_until": 0}
        self.condition |= {"error": 500, "error_share": 0, "error_seconds": 0}
        gunicorn = f"gunicorn --bind 127.0.0.1:{port} --workers {threads} --timeout 60 --preload --log-level error application"
        self.command = {
            "threads": [sys.executable, "application.py", str(port), str(threads)],
            "gunicorn": gunicorn.split(),
            "php-fpm": self.php(threads),
            "node": ["node", "application.js", str(port)],
        }[kind]
        self.change()
        self.start()

    def php(self, threads: int) -> list[str]:
        """Writes the configurations of php-fpm and of the nginx before it, and returns the command for both."""
        variables = self.variables | {"SCRIPT_FILENAME": str(HERE / "application.php")}
        parameters = "".join(f"fastcgi_param {name} {value};" for name, value in variables.items())
        (self.root / "fpm").write_text(
            f"[global]\nerror_log = {self.root}/log\n[www]\nuser = root\nlisten = {self.root}/socket\n"
            f"pm = static\npm.max_children = {threads}\n"
        )
        (self.root / "nginx").write_text(
            f"""daemon off; master_process off; pid pid; error_log stderr crit; events {{ worker_connections 4000; }}
            http {{ access_log off; server {{ listen 127.0.0.1:{self.port}; root {self.root}; location = /file {{ }}
            location / {{ include /etc/nginx/fastcgi_params; {parameters} fastcgi_pass unix:{self.root}/socket; }} }} }}"""
        )
        return ["sh", "-c", f"cd {self.root}; /usr/sbin/php-fpm[0-9]* -n -F -R -y fpm & exec nginx -e stderr -p . -c nginx"]

    def fill_cache(self, pages: int) -> None:
        for number in range(pages):
            (self.root / "cached" / str(number)).touch()

    def empty_cache(self) -> None:
        for entry in (self.root / "cached").iterdir():
            entry.unlink()

    def remove_files(self) -> None:
        (self.root / "file").unlink()
        self.change(error=404, error_share=1)

    def change(self, **condition: float) -> None:
        self.condition |= condition
        Path("new.json").write_text(json.dumps(self.condition))
        Path("new.json").rename(self.file)

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, cwd=HERE, env=os.environ | self.variables, process_group=0)

    def start_cold(self) -> None:
        self.change(cold_until=time.time() + 10)
        self.start()

    def kill(self) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)

    def freeze(self) -> None:
        os.killpg(self.process.pid, signal.SIGSTOP)

    def thaw(self) -> None:
        os.killpg(self.process.pid, signal.SIGCONT)

    def close_connections(self) -> None:
        """Only for the kind `threads`."""
        self.process.send_signal(signal.SIGUSR1)

    def serve_connections(self) -> None:
        self.process.send_signal(signal.SIGUSR2)


@dataclass(frozen=True)
class Fault:
    title: str
    # By the second: what happens to the first server.
    steps: dict[float, Callable[[Server], None]]
    hits_all_servers: bool = False
    # The steps concern the HTTP check.
    is_of_checks: bool = False
    is_overload: bool = False
    # A path that behaves alike on all servers, and its share of the requests.
    odd_path: str = "/"
    odd_share: float = 0

    def schedule(self, servers: list[Server], start: float) -> None:
        for second, step in self.steps.items():
            for server in servers if self.hits_all_servers else servers[:1]:
                asyncio.get_running_loop().call_at(start + second, step, server)


FAULTS = {
    "503": Fault("one server answers 503", {0: lambda server: server.change(error=503, error_share=1)}),
    "some-500": Fault("one answers 30% with 500", {0: lambda server: server.change(error_share=0.3)}),
    "frozen": Fault("one is frozen", {0: Server.freeze}),
    "pauses": Fault("one pauses twice for 2s", {0: Server.freeze, 2: Server.thaw, 10: Server.freeze, 12: Server.thaw}),
    "cold": Fault("one restarts, and is slow for 10s", {0: Server.kill, 3: Server.start_cold}),
    "checks": Fault(
        "all checks say no, with 503", {0: lambda server: server.change(health=503)}, hits_all_servers=True, is_of_checks=True
    ),
    "broken-checks": Fault(
        "all checks break, with 500", {0: lambda server: server.change(health=500)}, hits_all_servers=True, is_of_checks=True
    ),
    "overload": Fault("twice the capacity", {}, is_overload=True),
    "bad-url": Fault("control: one URL fails on all servers", {}, odd_path="/bad", odd_share=0.3),
    "long-url": Fault("control: 3% of requests take 3s", {}, odd_path="/long", odd_share=0.03),
}
