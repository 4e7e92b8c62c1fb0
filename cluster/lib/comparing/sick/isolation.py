"""Runs a trial in its own directory and namespaces, so that trials share no ports and leave no processes."""

import resource
import subprocess
import sys
import tempfile
from pathlib import Path


class TrialError(Exception):
    """A trial has ended without a result. The message is the end of its log."""


def run(script: str, *arguments: str) -> str:
    """Runs a script of this folder, and returns its output."""
    isolated = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    command = [*isolated, sys.executable, str(Path(__file__).resolve().with_name(script)), *arguments]
    with tempfile.TemporaryDirectory(prefix="triad-compare.") as folder:
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    if done.returncode != 0:
        raise TrialError(done.stderr[-2000:])
    return done.stdout


def prepare() -> None:
    """The script calls this first."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
