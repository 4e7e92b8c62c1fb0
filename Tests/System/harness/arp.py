"""Observes who owns a VIP as another machine on the link does: by sending ARP or NDP requests and counting the replies."""

import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from harness.network import Host

ARP, IPV6 = 0x0806, 0x86DD
# Each request has another sender address, so that a reply identifies its request.
SENDERS = range(40, 90)


class Probe:
    """Sends raw requests from an unused address, so that no neighbour cache affects the result and no client learns from it."""

    def __init__(self, host: Host, vip: str) -> None:
        self.protocol = IPV6 if ":" in vip else ARP
        self.target = socket.inet_pton(socket.AF_INET6 if ":" in vip else socket.AF_INET, vip)
        with host.entered():
            self.link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        self.link.bind(("eth0", self.protocol))
        self.mac: bytes = self.link.getsockname()[4]
        self.request = self.solicitation() if ":" in vip else self.arp_request()

    def arp_request(self) -> bytes:
        header = b"\xff" * 6 + self.mac + struct.pack("!HHHBBH", ARP, 1, 0x0800, 6, 4, 1)
        return header + self.mac + self.target[:3] + bytes([239]) + bytes(6) + self.target

    def solicitation(self) -> bytes:
        source = socket.inet_pton(socket.AF_INET6, "fe80::")[:10] + self.mac
        group = socket.inet_pton(socket.AF_INET6, "ff02::1:ff00:0")[:13] + self.target[13:]
        body = bytes(4) + self.target + b"\1\1" + self.mac
        # The Internet checksum of the pseudo-header (length 32, protocol 58) and the message (type 135).
        checksum = -(int.from_bytes(source + group + body) + 32 + 58 + (135 << 8)) % 0xFFFF
        header = b"\x33\x33" + group[12:] + self.mac + struct.pack("!HIHBB", IPV6, 6 << 28, 32, 58, 255)
        return header + source + group + struct.pack("!BBH", 135, 0, checksum) + body

    def ask(self) -> set[bytes]:
        """The MAC addresses that reply. On one machine, the replies normally arrive before `send` returns."""
        stations = set()
        self.link.send(self.request)
        with suppress(BlockingIOError):
            while True:
                frame = self.link.recv(128)
                is_reply = frame[20:22] + frame[28:32] == b"\0\2" + self.target
                is_advertisement = frame[54:55] + frame[62:78] == b"\x88" + self.target
                if frame[:6] == self.mac and (is_reply or is_advertisement):
                    stations.add(frame[6:12])
        return stations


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
