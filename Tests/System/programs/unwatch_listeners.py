"""unwatch_listeners.py PID PORT: removes a node's listeners from its workers' epoll sets, and prints their number.

The sockets still listen, so the kernel completes handshakes that no worker accepts.
"""

import ctypes
import fcntl
import os
import re
import select
import sys
from contextlib import suppress
from pathlib import Path

PIDFD_GETFD = 438


def copy(pid: int, descriptor: int) -> int:
    """Returns a number above those of the node's listeners."""
    own = ctypes.CDLL(None).syscall(PIDFD_GETFD, os.pidfd_open(pid), descriptor, 0)
    return fcntl.fcntl(own, fcntl.F_DUPFD, 900)


def main(pid: int, port: int) -> None:
    rows = [line.split() for table in ("tcp", "tcp6") for line in Path(f"/proc/{pid}/net/{table}").read_text().splitlines()]
    inodes = {int(row[9]) for row in rows if row[3] == "0A" and row[1].endswith(f":{port:04X}")}
    pairs = []
    for info in Path(f"/proc/{pid}/fdinfo").iterdir():
        with suppress(FileNotFoundError):
            watched = re.findall(r"^tfd:\s*(\d+) .* ino:(\w+)", info.read_text(), re.MULTILINE)
            pairs += [(int(info.name), int(number)) for number, inode in watched if int(inode, 16) in inodes]
    for epoll, listener, number in [(copy(pid, epoll), copy(pid, number), number) for epoll, number in pairs]:
        # An entry of epoll is a file and its number, so the listener needs the number that it has in the node.
        select.epoll.fromfd(epoll).unregister(os.dup2(listener, number))
    print(len(pairs))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
