"""Observes who owns a VIP as another machine on the link does: by sending ARP requests and counting the replies."""

import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness.network import Host

ARP = 0x0806
# Each request has another sender address, so that a reply identifies its request.
SENDERS = range(40, 90)


def probe(link: socket.socket, vip: bytes, interval: float, done: threading.Event) -> list[set[bytes]]:
    """For each request, the MAC addresses that replied."""
    mac = link.getsockname()[4]
    replies: list[set[bytes]] = []
    latest: dict[bytes, set[bytes]] = {}
    while not done.is_set():
        sender = vip[:3] + bytes([SENDERS[len(replies) % len(SENDERS)]])
        link.send(b"\xff" * 6 + mac + struct.pack("!HHHBBH", ARP, 1, 0x0800, 6, 4, 1) + mac + sender + bytes(6) + vip)
        latest[sender] = set()
        replies.append(latest[sender])
        due = time.monotonic() + interval
        while select.select([link], [], [], max(0, due - time.monotonic()))[0]:
            frame = link.recv(64)
            # Operation 2 is a reply.
            if frame[20:22] == b"\0\2" and frame[28:32] == vip and frame[38:42] in latest:
                latest[frame[38:42]].add(frame[22:28])
    return replies


@contextmanager
def single_owner(host: Host, vip: str, interface: str = "eth0", interval: float = 0.02) -> Iterator[None]:
    """Asserts that the VIP has an owner during the block, and never two."""
    with host.entered():
        link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ARP))
    link.bind((interface, ARP))
    done = threading.Event()
    with link, ThreadPoolExecutor() as pool:
        replies = pool.submit(probe, link, socket.inet_aton(vip), interval, done)
        try:
            yield
        finally:
            done.set()
    most = max(map(len, replies.result()))
    assert most == 1, f"{most} machines replied to one ARP request for {vip}"
