"""The machine: cores, ports, processes pinned to cores, and what the kernel says of their time and memory.

Processes are ended by their id; nothing that was not started here is touched.
"""

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable


class Failure(Exception):
    """What went wrong, in words for whoever runs the benchmark."""


def cores():
    """The core for what is measured, and the cores for load and servers."""
    available = sorted(os.sched_getaffinity(0))
    if len(available) < 2:
        raise Failure("needs two cores: one for the proxy, one for load and servers")
    return available[0], available[1:]


def memory_bytes(pids, field="Pss"):
    """Memory that these processes own, plus their share of what they share with others (Pss).
    `Pss_Anon` leaves out the pages of files, which the kernel can reclaim."""
    total = 0
    for pid in pids:
        with open(f"/proc/{pid}/smaps_rollup") as figures:
            total += sum(int(line.split()[1]) << 10 for line in figures if line.startswith(f"{field}:"))
    return total


class Process:
    """A program that runs until `end`."""

    def __init__(self, name, command, on_cores, work, port=None, environment=None):
        self.name, self.port = name, port
        self.log = os.path.join(work, f"{name}.out")
        with open(self.log, "wb") as output:
            self.child = subprocess.Popen(
                ["taskset", "-c", ",".join(map(str, on_cores)), *command],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                env={**os.environ, **(environment or {})})
        if port is not None:
            self.wait_for_port(port)

    def wait_for_port(self, port: int, seconds: float = 10) -> None:
        def is_open() -> bool:
            try:
                socket.create_connection(("127.0.0.1", port), timeout=1).close()
            except OSError:
                return False
            return True

        self.wait_until(is_open, seconds, f"{self.name} did not start")

    def wait_until(self, is_met: Callable[[], bool], seconds: float, failure: str) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline and self.child.poll() is None:
            if is_met():
                return
            time.sleep(0.05)
        with open(self.log, errors="replace") as output:
            raise Failure(f"{failure}:\n{output.read()}")

    def family(self):
        """Its process id and those of all its descendants."""
        found, waiting = [], [self.child.pid]
        while waiting:
            pid = waiting.pop()
            found.append(pid)
            try:
                for task in os.listdir(f"/proc/{pid}/task"):
                    with open(f"/proc/{pid}/task/{task}/children") as children:
                        waiting += map(int, children.read().split())
            except OSError:
                continue
        return found

    def cpu_us(self, thread=None):
        """User and system time so far of all its processes, in microseconds.
        With `thread`, only of the threads whose name begins so."""
        total = 0
        for pid in self.family():
            try:
                tasks = os.listdir(f"/proc/{pid}/task")
            except OSError:
                continue
            for task in tasks:
                try:
                    if thread is not None:
                        with open(f"/proc/{pid}/task/{task}/comm") as comm:
                            if not comm.read().startswith(thread):
                                continue
                    with open(f"/proc/{pid}/task/{task}/schedstat") as figures:
                        total += int(figures.read().split()[0])
                except OSError:
                    continue
        return total / 1000

    def memory_bytes(self):
        return memory_bytes(self.family())

    def end(self):
        if self.child.poll() is None:
            self.child.send_signal(signal.SIGTERM)
            try:
                self.child.wait(5)
            except subprocess.TimeoutExpired:
                for pid in self.family():
                    os.kill(pid, signal.SIGKILL)
                self.child.wait()


def compiled(name: str, work: str, *options: str) -> str:
    """Compiles NAME.c of this folder, unless that is done already, and returns the result's path."""
    path = os.path.join(work, name)
    if not os.path.exists(path):
        source = os.path.join(os.path.dirname(os.path.abspath(__file__)), f"{name}.c")
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", *options, "-o", path, source], check=True)
    return path


def first_line(command):
    """What a program says of its version."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return done.stdout.splitlines()[0].strip() if done.stdout else " ".join(command)


def description():
    """Kernel, cores and processor."""
    model = "unknown processor"
    with open("/proc/cpuinfo") as lines:
        for line in lines:
            if line.startswith("model name"):
                model = line.split(":", 1)[1].strip()
                break
    return f"{os.uname().sysname} {os.uname().release}, {os.cpu_count()} cores, {model}"


def progress(text):
    """Says what is going on, on a terminal."""
    if sys.stderr.isatty():
        sys.stderr.write(f"\r{text:<60}\r{text}" if text else f"\r{'':60}\r")
        sys.stderr.flush()
