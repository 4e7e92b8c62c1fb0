"""Hosts in network namespaces, the processes that run on them, and waiting for conditions.

The namespaces have no names and no route to the outside. `ip` reads all of /run/netns when it starts and reports an error for
a name that another program is creating or removing, so named namespaces would let one test disturb another.
"""

import ctypes
import http.client
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[3]
# Seconds. Only a failing test waits this long; an emulated machine needs more than the default.
TIMEOUT = float(os.environ.get("TRIAD_TEST_TIMEOUT", "90"))
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)

Value = TypeVar("Value")
Word = str | Path


class NoResponseError(Exception):
    """A test has read the status of a node that doesn't respond."""


def wait(what: str, condition: Callable[[], Value | None]) -> Value:
    """Polls until the condition returns a true value, and returns that value. A node without a status makes it false."""
    begun = time.monotonic()
    while True:
        silence = ""
        try:
            if value := condition():
                return value
        except NoResponseError as error:
            silence = f": {error}"
        waited = time.monotonic() - begun
        assert waited < TIMEOUT, f"timed out after {TIMEOUT:.0f} s waiting for {what}{silence}"
        # Polling takes CPU time from the nodes, so a long wait polls less often.
        time.sleep(min(max(0.05, waited / 20), 0.25))


def program(name: str) -> list[str]:
    """The command that runs a client or server from Tests/System/programs."""
    return [sys.executable, str(ROOT / f"Tests/System/programs/{name}.py")]


@dataclass(frozen=True)
class Result:
    code: int
    out: str
    err: str

    @property
    def text(self) -> str:
        return self.out + self.err

    def expect(self, *texts: str, code: int = 0) -> str:
        """Asserts the exit code and that the output contains all texts. Returns the output."""
        assert self.code == code and all(text in self.text for text in texts), f"expected exit {code} and {texts}, got {self}"
        return self.text


def run(*command: Word, stdin: str = "", timeout: float = 3 * TIMEOUT, **environment: str) -> Result:
    """Runs a command to its end in the calling thread's network namespace."""
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, errors="replace", timeout=timeout, env=os.environ | environment
    )
    return Result(done.returncode, done.stdout, done.stderr)


def clean_environment() -> None:
    """Keeps the caller's proxy and cluster out of the tests."""
    # The virtual environment's programs come first. An ordinary user's PATH may lack the system's.
    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin:/sbin"
    for variable in [name for name in os.environ if name.lower().endswith("_proxy") or re.match("TRIAD_(?!TEST_)", name)]:
        del os.environ[variable]
    if workers := os.environ.get("TRIAD_TEST_WORKERS"):
        os.environ["TRIAD_WORKERS"] = workers


@cache
def can_create_namespaces(*wrapper: str) -> bool:
    """Being root isn't enough: an unprivileged container lacks CAP_SYS_ADMIN and CAP_NET_ADMIN."""
    probe = "unshare --net --mount ip link add one type veth peer name two"
    return bool(shutil.which("unshare")) and run(*wrapper, *probe.split()).code == 0


class Process:
    """A background process in a process group of its own. Its output is appended to a log file.

    With `own_session` the scheduler gives it a share of its own (autogroup), as it does a service. Measurements need that.
    """

    def __init__(self, command: tuple[Word, ...], log: Path, environment: dict[str, str], own_session: bool = False) -> None:
        self.log = log
        with log.open("ab") as file:
            # The kernel ends the process if pytest is killed. A signal that pytest's parent ignores (nohup) must still work.
            self.popen = subprocess.Popen(
                ["env", "--default-signal", "setpriv", "--pdeathsig", "KILL", *command],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                process_group=None if own_session else 0,
                start_new_session=own_session,
                env=os.environ | environment,
            )

    @property
    def output(self) -> str:
        return self.log.read_text(errors="replace")

    @property
    def running(self) -> bool:
        return self.popen.poll() is None

    def wait_for(self, text: str) -> None:
        wait(f"{text!r} in {self.log.name}", lambda: self.popen.poll() or text in self.output)
        assert text in self.output, f"{self.log.stem} exited with {self.popen.returncode} before it printed {text!r}"

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Signals the main process and returns its exit code."""
        self.popen.send_signal(number)
        return self.popen.wait(TIMEOUT)

    def kill(self) -> None:
        """Kills the process and its children at once, as the loss of the machine would."""
        if self.running:
            os.killpg(self.popen.pid, signal.SIGKILL)
        self.popen.wait()


@contextmanager
def switched_namespace(switch: Callable[[], int]) -> Iterator[None]:
    """Changes the calling thread's network namespace with a system call, and changes it back afterwards."""
    with open("/proc/thread-self/ns/net") as home:
        if switch() != 0:
            raise OSError(ctypes.get_errno(), "cannot switch the network namespace")
        try:
            yield
        finally:
            LIBC.setns(home.fileno(), CLONE_NEWNET)


class Host:
    """A new network namespace, or with `pid` the existing one of a container."""

    def __init__(self, name: str, logs: Path, pid: str = "") -> None:
        self.name, self.logs, self.address = name, logs, ""
        self.processes: list[Process] = []
        with switched_namespace(lambda: 0 if pid else LIBC.unshare(CLONE_NEWNET)):
            self.descriptor = os.open(f"/proc/{pid or 'thread-self'}/ns/net", os.O_RDONLY)
        self.namespace = f"/proc/{os.getpid()}/fd/{self.descriptor}"
        self.ip("link set lo up")

    def __repr__(self) -> str:
        return self.name

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Sockets, threads and processes that are created in this block belong to the host."""
        with switched_namespace(lambda: LIBC.setns(self.descriptor, CLONE_NEWNET)):
            yield

    def run(self, *command: Word, stdin: str = "", **environment: str) -> Result:
        with self.entered():
            return run(*command, stdin=stdin, timeout=3 * TIMEOUT, **environment)

    def spawn(self, name: str, *command: Word, **environment: str) -> Process:
        with self.entered():
            self.processes.append(Process(command, self.logs / f"{name}.log", environment))
        return self.processes[-1]

    def ip(self, *commands: str) -> None:
        self.run("ip", "-batch", "-", stdin="\n".join(commands) + "\n").expect()

    def get(self, url: str, body: str | None = None, **headers: str) -> str:
        """The response body of a GET, or of a POST with a body. Empty if there is no response."""
        parts = urlsplit(url)
        connection = http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT / 18)
        try:
            with self.entered():
                connection.request("GET" if body is None else "POST", url.partition(parts.netloc)[2] or "/", body, headers)
            return connection.getresponse().read().decode(errors="replace")
        except (OSError, http.client.HTTPException):
            return ""
        finally:
            connection.close()

    def pids(self) -> list[int]:
        """All processes on the host, including those that outlived their parents."""
        found, own = [], os.fstat(self.descriptor)
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if os.path.samestat(os.stat(f"/proc/{pid}/ns/net"), own):
                    found.append(int(pid))
        return found

    def proc_files(self, name: str) -> dict[int, str]:
        """/proc/PID/NAME of all processes on the host, without those that end meanwhile, such as `ip` and `nft`."""
        texts = {}
        for pid in self.pids():
            with suppress(FileNotFoundError, ProcessLookupError):
                texts[pid] = Path(f"/proc/{pid}/{name}").read_text()
        return texts

    def send_signal(self, number: int) -> None:
        """Signals all processes on the host, the youngest first, so that a fence can't react to its main process."""
        for pid in sorted(set(self.pids()) - {os.getpid()}, reverse=True):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def freeze(self) -> None:
        """Stops all processes on the host, including those that are started meanwhile. Its kernel keeps running."""
        stopped: list[int] = []
        while not set(pids := self.pids()) <= set(stopped):
            self.send_signal(signal.SIGSTOP)
            stopped = pids

    def thaw(self) -> None:
        self.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        """Kills all processes on the host so that none can react to the end of another. Its kernel keeps running."""
        self.freeze()
        self.send_signal(signal.SIGKILL)
        wait(f"the processes on {self} to end", lambda: not any(one.running for one in self.processes) and not self.pids())

    def close(self) -> None:
        for process in self.processes:
            process.kill()
        for pid in self.pids():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        os.close(self.descriptor)
