"""Invalid, replayed and excessive datagrams from a host without the gossip key are counted, and change nothing else."""

import hmac
import re
import signal
import socket
import struct
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import NamedTuple

import pytest

from harness import wait

pytestmark = pytest.mark.needs("nft")
PORT, STRANGER = 7946, "10.80.0.66"
ETH_P_ALL, SO_RCVBUFFORCE = 3, 33
# The layout of a datagram: Sources/Gossip/Wire/Envelope.swift.
TAG, BOOT, RECEIVER_BOOT, SEQUENCE, HEADER, MAC, LONGEST = 7, 15, 23, 31, 39, 16, 1200


class Datagram(NamedTuple):
    source: str
    target: str
    payload: bytes

    def carrying(self, payload):
        return self._replace(payload=payload)

    def flipped(self, bit):
        return self.carrying((int.from_bytes(self.payload, "little") ^ 1 << bit).to_bytes(len(self.payload), "little"))

    def forged(self, length=0):
        """The same message from a later run of its sender, signed with another key. Only hashing can tell that it is invalid."""
        signed = self.payload[:BOOT] + b"\x3f" * 8 + self.payload[RECEIVER_BOOT:-MAC]
        signed = signed.ljust(length - MAC, b"\1")
        return self.carrying(signed + hmac.digest(b"another key", signed, "sha256")[:MAC])

    def packet(self):
        """The IPv4 packet. The kernel fills in its length and checksum, and the UDP checksum is optional."""
        addresses = socket.inet_aton(self.source) + socket.inet_aton(self.target)
        return struct.pack("!B7xBB2x8sHHH2x", 0x45, 64, 17, addresses, PORT, PORT, 8 + len(self.payload)) + self.payload


class Stranger:
    """A host on the cluster's switch that sees all gossip, and can send from any address."""

    def __init__(self, cluster):
        self.nodes = {node.address: node for node in cluster.nodes}
        with cluster.host("stranger", STRANGER).entered():
            self.raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
        with cluster.switch.entered():
            self.tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(ETH_P_ALL))
        self.tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 16 << 20)

    def record(self, *directions):
        """Returns all gossip so far, once it has ten datagrams and a long one in each direction. Ends the recording."""
        recorded = {}

        def has_enough():
            with suppress(BlockingIOError):
                while packet := self.tap.recv(2000):
                    if packet[0] == 0x45 and packet[9] == socket.IPPROTO_UDP and int.from_bytes(packet[22:24]) == PORT:
                        recorded[Datagram(socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20]), packet[28:])] = None
            lengths = [[len(one.payload) for one in between(recorded, *direction)] for direction in directions]
            return all(len(some) >= 10 and max(some) > 100 for some in lengths)

        with self.tap:
            wait("enough gossip", has_enough)
        return list(recorded)

    def send(self, datagrams):
        """Sends in portions that fit a socket's buffer, and waits until the targets have read them."""
        for address, node in self.nodes.items():
            packets = [one.packet() for one in datagrams if one.target == address]
            for start in range(0, len(packets), 200):
                for packet in packets[start : start + 200]:
                    self.raw.sendto(packet, (address, 0))
                wait(f"{node} to read its socket", lambda: queued(node) == 0)

    @contextmanager
    def flooding(self, datagrams, rate):
        """Repeats the datagrams during the block, at most at this rate. Yields a function that counts those sent so far."""
        packets, target, done, sent = [one.packet() for one in datagrams], (datagrams[0].target, 0), threading.Event(), 0

        def flood():
            nonlocal sent
            while not done.is_set():
                due = time.monotonic() + 0.005
                for _ in range(rate // 200):
                    self.raw.sendto(packets[sent % len(packets)], target)
                    sent += 1
                done.wait(due - time.monotonic())

        with ThreadPoolExecutor(1) as pool:
            sender = pool.submit(flood)
            try:
                yield lambda: sent
            finally:
                done.set()
        sender.result()


@pytest.fixture
def lease():
    return "long"


@pytest.fixture
def stranger(cluster, ownership, lease):
    """Joins the switch of a healthy cluster."""
    if lease == "long":
        cluster.lengthen_lease()
    cluster.start_api()
    cluster.config["backends"][0]["check"] = {"type": "http", "timeout": "30s"}
    cluster.start()
    stranger = Stranger(cluster)
    with stranger.raw, stranger.tap:
        yield stranger


def between(datagrams, source, target):
    return [one for one in datagrams if (one.source, one.target) == (source.address, target.address)]


def queued(node):
    """The bytes that wait in the node's gossip socket."""
    return int(node.run("ss", "-Hlun", f"sport = :{PORT}").expect().split()[1])


def drops(node):
    metrics = wait(f"the metrics of {node}", lambda: node.get(f"{node.url}/metrics"))
    lines = re.findall(r'^triad_gossip_dropped_datagrams_total{reason="(\w+)"} (\d+)', metrics, re.MULTILINE)
    return Counter({reason: int(count) for reason, count in lines})


@contextmanager
def dropping(node, what, count, reasons):
    """Asserts that the node drops `count` datagrams, and at least as many for each reason as given. `a|b` is either reason."""

    def has_counted():
        new = drops(node) - before
        return new.total() >= count() and all(sum(new[one] for one in key.split("|")) >= least for key, least in reasons.items())

    before = drops(node)
    yield
    wait(f"{node} to drop {count()} datagrams ({what}) as {reasons}, after {before}", has_counted)


@contextmanager
def nothing_changes(cluster, ownership):
    """Asserts that the roles, the term, the agreed state and the VIP's owner stay as they are."""

    def standing():
        statuses = [node.status() for node in cluster.nodes]
        agreed = {(one["leader"], one["term"], one["state"]["index"], one["state"]["digest"]) for one in statuses}
        return len(agreed) == 1 and (agreed, [one["role"] for one in statuses], ownership.history())

    before = wait("the nodes to agree", standing)
    yield
    assert wait("the nodes to agree", standing) == before


def test_invalid_datagrams_are_counted_by_reason(cluster, ownership, stranger):
    leader, follower = cluster.owner(), cluster.standbys()[0]
    directions = [(follower, leader), (leader, follower)]
    recorded = stranger.record(*directions)
    with cluster.no_request_fails(), nothing_changes(cluster, ownership):
        for source, target in directions:
            real = between(recorded, source, target)
            one = min((one for one in real if len(one.payload) > 100), key=lambda one: len(one.payload))
            forged = [one.forged() for one in real]
            new = one.forged().payload
            cases = {
                "truncated": ([one.carrying(one.payload[:length]) for length in range(HEADER + MAC)], "tooShort"),
                "truncated later": ([one.carrying(new[:length]) for length in range(HEADER + MAC, len(new))], "badMAC"),
                "oversized": ([one.carrying(one.payload.ljust(LONGEST + extra)) for extra in range(1, 101)], "tooLong"),
                "replayed": (real, "replayed|tooLate"),
                "another key": (forged, "badMAC"),
                "another cluster": ([one.flipped(8 * (TAG + 4)) for one in forged], "otherCluster"),
                "another address": ([one._replace(source=STRANGER) for one in real + forged], "byKernel"),
            }
            for what, (datagrams, reason) in cases.items():
                with dropping(target, what, lambda: len(datagrams), {reason: len(datagrams)}):
                    stranger.send(datagrams)
            # Forty bits of the tag name the cluster, the sender and the receiver.
            reasons = {"badMagic": 32, "otherVersion": 8, "otherCluster": 40, "badMAC": 8}
            with dropping(target, "one bit flipped", lambda: 8 * len(one.payload), reasons):
                stranger.send([one.flipped(bit) for bit in range(8 * len(one.payload))])


def test_a_recording_has_no_effect_after_handovers_and_restarts(cluster, ownership, stranger):
    def replay():
        with nothing_changes(cluster, ownership):
            stranger.send(recorded)

    def restart(node):
        wait(f"the processes of {node} to end", lambda: not node.pids())
        node.start()
        cluster.wait_until_healthy()

    first, (second, third) = cluster.owner(), cluster.standbys()
    with cluster.no_request_fails():
        # The recording includes the message with which the first node released the VIP that it now owns again.
        cluster.handover(second)
        cluster.handover(first)
        recorded = stranger.record((first, third), (third, first))
        replay()
        third.process.stop(signal.SIGKILL)
        restart(third)
        replay()
        wait(f"{first} to count datagrams of an earlier run", lambda: drops(first)["oldBoot"])

    first.kill()
    ownership.owner(besides=first)
    restart(first)
    with cluster.no_request_fails():
        replay()
    wait("all nodes to count datagrams of an earlier run", lambda: all(drops(node)["oldBoot"] for node in cluster.nodes))


@pytest.mark.parametrize(("lease", "rate"), [("long", 2_000), pytest.param("default", 50_000, marks=pytest.mark.slow)])
def test_members_hear_each_other_during_a_flood(cluster, ownership, stranger, lease, rate):
    def is_heard_after_a_second():
        """Whether the target has accepted a datagram of the real source after a second of the flood."""
        elapsed = time.monotonic() - began
        silence = next(peer["lastHeardMs"] for peer in target.status()["nodes"] if peer["id"] == source.name) / 1000
        assert lease == "long" or silence < 1, what
        return elapsed - silence > 1

    leader, follower = cluster.owner(), cluster.standbys()[0]
    recorded = stranger.record((follower, leader), (leader, follower))
    real = between(recorded, follower, leader)
    garbage = real[0].carrying(b"\x55" * 100)
    floods = {
        "garbage from a stranger": (follower, leader, [garbage._replace(source=STRANGER)]),
        "garbage from a member's address": (follower, leader, [garbage]),
        "a recording": (follower, leader, real),
        "another key": (follower, leader, [one.forged() for one in real]),
        "another key, longest datagrams": (follower, leader, [one.forged(LONGEST) for one in real]),
        "another key, to a follower": (leader, follower, [one.forged() for one in between(recorded, leader, follower)]),
    }
    for what, (source, target, datagrams) in floods.items():
        # A busy machine may lose some datagrams before they reach the socket.
        with nothing_changes(cluster, ownership), dropping(target, what, lambda: sent() // 2, {}):
            began = time.monotonic()
            with stranger.flooding(datagrams, rate) as sent:
                wait(f"{target} to hear {source} during a flood of {what}", is_heard_after_a_second)
            print(f"{what}: {sent() / (time.monotonic() - began):.0f} datagrams/s")
