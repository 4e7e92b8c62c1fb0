"""A record of who owns a VIP, which asks no node and judges by order, not by time.

The owner is the host that answers ARP requests or neighbour solicitations. An observer on the switch sends one every 5 ms.
Without the gate, a host answers as long as it has the address. The kernel's address events then show even the shortest
overlap: one netlink socket receives them from all hosts, in the order of the changes.
"""

import fcntl
import json
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import Self

from harness.arp import Probe
from harness.cluster import VIP, Cluster
from harness.network import Host, wait

INTERVAL = 0.005
# A move can fall between two hosts' replies to one probe. It can't do that for several probes in a row.
CONFIRMATIONS = 3
SIOCGIFHWADDR, SO_RCVBUFFORCE, SOL_NETLINK, NETLINK_LISTEN_ALL_NSID = 0x8927, 33, 270, 8
RTM_NEWADDR, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR = 20, 0x10, 0x100


@dataclass(frozen=True)
class Change:
    at: float
    owners: frozenset[Host]


def hardware_addresses(host: Host) -> list[bytes]:
    with host.entered(), socket.socket() as handle, suppress(OSError):
        return [fcntl.ioctl(handle, SIOCGIFHWADDR, struct.pack("40s", name.encode()))[18:24] for _, name in socket.if_nameindex()]
    return []


class AddressEvents:
    """The kernel's notifications about one address on all hosts that are plugged into the switch."""

    def __init__(self, switch: Host, address: bytes) -> None:
        self.switch, self.address = switch, address
        self.holders: set[tuple[int, int]] = set()
        self.shared: list[set[int]] = []
        with switch.entered():
            self.socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        # A user namespace can't exceed the machine's limit.
        with suppress(PermissionError):
            self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 24)
        self.socket.setsockopt(SOL_NETLINK, NETLINK_LISTEN_ALL_NSID, 1)
        self.socket.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))

    def read(self) -> None:
        """Raises an error if the kernel has dropped a notification."""
        with suppress(BlockingIOError):
            while True:
                message, ancillary, _, _ = self.socket.recvmsg(4096, 64)
                # The first attribute is the address. For a point-to-point address it is the peer, and the next one differs.
                first, second = message[28:][: len(self.address)], message[32 + len(self.address) :][: len(self.address)]
                if ancillary and first == self.address and (len(first) == 16 or second == first):
                    (kind,), (interface,) = struct.unpack_from("H", message, 4), struct.unpack_from("I", message, 20)
                    self.record((struct.unpack("i", ancillary[0][2])[0], interface), kind == RTM_NEWADDR)

    def record(self, holder: tuple[int, int], is_added: bool) -> None:
        self.holders = self.holders | {holder} if is_added else self.holders - {holder}
        namespaces = {namespace for namespace, _ in self.holders}
        if len(namespaces) > 1 and namespaces not in self.shared:
            self.shared.append(namespaces)

    def overlaps(self) -> list[set[str]]:
        ports = json.loads(self.switch.run("ip", "-json", "link").expect()) if self.shared else []
        names = {port.get("link_netnsid"): port["ifname"].rpartition("-")[0] for port in ports}
        return [{names.get(namespace, "?") for namespace in namespaces} for namespaces in self.shared]


class Ownership:
    """Records during a `with` block. The fixture `ownership` does so for the default VIP, and calls `check` after the test."""

    def __init__(self, cluster: Cluster, vip: str = VIP, bridge: str = "br0") -> None:
        self.cluster, self.vip = cluster, vip
        # Whether two hosts may not even have the address together. A test sets this if `auto` finds no gate.
        self.without_gate = False
        self.changes = [Change(time.monotonic(), frozenset())]
        self.probes = 0
        self.stations: dict[bytes, Host] = {}
        observer = cluster.host(f"watch{len(cluster.hosts)}")
        cluster.plug(observer, "eth0", bridge=bridge)
        observer.ip("link set eth0 up")
        self.probe = Probe(observer, vip)
        self.addresses = AddressEvents(cluster.switch, self.probe.target)
        self.done, self.pool = threading.Event(), ThreadPoolExecutor(1)

    def __enter__(self) -> Self:
        self.watcher = self.pool.submit(self.watch)
        return self

    def __exit__(self, *_: object) -> None:
        self.done.set()
        self.pool.shutdown()
        self.probe.link.close()
        self.addresses.socket.close()

    def watch(self) -> None:
        while not self.done.wait(INTERVAL):
            owners = self.ask()
            for _ in range(CONFIRMATIONS):
                if len(owners) > 1:
                    owners &= self.ask()
            if owners != self.changes[-1].owners:
                self.changes.append(Change(time.monotonic(), owners))
            self.addresses.read()
            self.probes += 1

    def ask(self) -> frozenset[Host]:
        stations = self.probe.ask()
        if not stations <= self.stations.keys():
            self.stations |= {station: host for host in list(self.cluster.hosts) for station in hardware_addresses(host)}
        return frozenset(self.stations[station] for station in stations if station in self.stations)

    def owners(self) -> set[Host]:
        """The hosts that answer a probe which is sent after this call."""
        wanted = self.probes + 2
        wait("the observer's next probe", lambda: self.probes >= wanted or self.watcher.done())
        assert not self.watcher.done(), f"the observer has ended: {self.watcher.exception()!r}"
        return set(self.changes[-1].owners)

    def owner(self, besides: Host | None = None) -> Host:
        """Waits until exactly one host answers, and another one than `besides`."""
        what = f"an owner of {self.vip}" + (f" other than {besides}" if besides else "")
        return wait(what, lambda: owners.pop() if len(owners := self.owners()) == 1 and besides not in owners else None)

    def history(self) -> list[Host]:
        """The successive owners so far. An owner that pauses and continues is listed once."""
        self.owners()
        hosts = [host for change in self.changes if len(change.owners) == 1 for host in change.owners]
        return [host for index, host in enumerate(hosts) if index == 0 or host is not hosts[index - 1]]

    def longest_gap(self, since: int) -> float:
        """The longest time without an owner in seconds, from this index of `changes` on. Accurate to the probes' interval."""
        return max((after.at - one.at for one, after in pairwise(self.changes[since:]) if not one.owners), default=0)

    def timeline(self) -> str:
        return "\n".join(f"{one.at - self.changes[0].at:8.3f} s  {list(one.owners) or 'no owner'}" for one in self.changes)

    def check(self) -> None:
        """Asserts that the VIP has had an owner, and never two."""
        self.owners()
        assert all(len(one.owners) < 2 for one in self.changes), f"two hosts answered for {self.vip}:\n{self.timeline()}"
        vips = self.cluster.config.get("vip") or []
        if self.without_gate or any(vip.get("fencing") == "wait" for vip in (vips if isinstance(vips, list) else [vips])):
            overlaps = self.addresses.overlaps()
            assert not overlaps, f"two hosts had the address {self.vip}: {overlaps}\n{self.timeline()}"
        assert len(self.changes) > 1, f"no host has answered for {self.vip}"
