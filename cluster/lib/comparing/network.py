"""The network of the system tests, with a temporary folder, and with hosts and processes that are found by name."""

import json
import os
import shutil
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Self

sys.path.append(str(Path(__file__).resolve().parents[3] / "Tests/System"))
from harness import Host, Process, program, wait
from harness.switch import SwitchedNetwork

__all__ = ["Failure", "Network", "kill", "program", "wait"]


class Failure(Exception):
    """A measurement couldn't be completed. The message is for the user."""


def kill(pid: int, number: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(pid, number)


class Network(SwitchedNetwork):
    """The end of its `with` block removes everything, and turns a failed assertion of the harness into a `Failure`."""

    def __init__(self, prefix: str) -> None:
        super().__init__(Path(tempfile.mkdtemp(prefix=f"{prefix}-")))
        self.processes: dict[str, Process] = {}

    def __enter__(self) -> Self:
        try:
            # VRRP's multicasts must reach every node.
            self.switch.ip("link set br0 type bridge mcast_snooping 0")
        except (AssertionError, OSError) as error:
            self.close()
            raise Failure(f"cannot create a switch in a network namespace: {error}") from error
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            if isinstance(error, AssertionError):
                for name, process in self.processes.items():
                    print(f"--- the end of the log of {name}:", *process.output.splitlines()[-15:], sep="\n", file=sys.stderr)
                raise Failure(error) from error
        finally:
            self.close()

    def close(self) -> None:
        super().close()
        shutil.rmtree(self.folder, ignore_errors=True)

    def __getitem__(self, name: str) -> Host:
        return next(host for host in self.hosts if host.name == name)

    def connect(self, name: str, addresses: list[str]) -> None:
        """Creates a host on the switch with any number of addresses."""
        host = self.host(name)
        self.plug(host, "eth0")
        host.ip(*(f"address add {address}/24 dev eth0" for address in addresses), "link set eth0 up")

    def station(self, host: str) -> str:
        """The host's Ethernet address."""
        return str(json.loads(self[host].run("ip", "-json", "link", "show", "eth0").out)[0]["address"])

    def start(self, name: str, host: str, command: list[str]) -> None:
        with self[host].entered():
            self.processes[name] = Process(tuple(command), self.folder / f"{name}.log", {}, own_session=True)
        self[host].processes.append(self.processes[name])
