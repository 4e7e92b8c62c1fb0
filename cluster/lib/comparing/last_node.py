"""`--last-node`: most machines fail, or a firewall blocks the nodes' messages. Every situation gets a new cluster.

The clients are behind a router, whose ARP cache decides where their packets go. The observer is a host of its own: if it
asked from the router, the replies would repair that cache and hide an outage.
"""

import random
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from typing import NamedTuple

import faults
import gray
import record
from network import Network, wait
from record import Window, ms
from scene import Scene
from systems import Keepalived, Triad

#: How long each situation is measured.
SECONDS = 12
REBOOT_SECONDS = 6
#: Triad's gossip, and VRRP.
MESSAGES = ["udp dport 7946", "ip protocol 112"]

#: The event that is measured.
Event = Callable[[], None]


class Site(gray.TwoSites):
    urls = Scene.urls
    rate = 50
    timeout_ms = 500

    def roles(self) -> list[str]:
        """The owner, and then the other nodes."""
        owner = wait("one owner", self.owner)
        return [owner, *(node for node in self.system.nodes if node != owner)]

    def crash(self, *nodes: str) -> None:
        for node in nodes:
            faults.crash(self.system, node)

    def boot(self, node: str) -> None:
        """Starts a crashed machine, which has lost everything but its disk."""
        self.network[node].kill()
        self.network[node].run("nft", "flush ruleset").expect()
        self.system.recover(node)
        faults.plug_in(self.system, node)

    def block_messages(self, *nodes: str) -> None:
        ports = ", ".join(f'"{node}-eth0"' for node in nodes)
        rules = "".join(f"{side} {{ {ports} }} {match} drop; " for side in ("iifname", "oifname") for match in MESSAGES)
        table = f"table bridge firewall {{ chain ports {{ type filter hook forward priority 0; {rules}}}; }}"
        self.network.switch.run("nft", table).expect()

    def measure(self, event: Event) -> Window:
        # The event may strike at any point between two checks.
        time.sleep(random.random())
        begin = record.now()
        end = begin + SECONDS * 10**9
        event()
        time.sleep(max(0, end - record.now()) / 1e9)
        wait("complete logs", lambda: self.is_known(end))
        return Window(begin, end, self.answers(), self.requests("fresh"), self.requests("kept"))


class Situation(NamedTuple):
    name: str
    title: str
    #: Does what comes before the measurement, and returns the event.
    prepare: Callable[[Site], Event]


def standbys_die(site: Site) -> Event:
    _, *standbys = site.roles()
    return lambda: site.crash(*standbys)


def successor_dies(site: Site) -> Event:
    site.crash(site.roles()[0])
    site.settle()
    successor = site.roles()[0]
    return lambda: site.crash(successor)


def standby_reboots(site: Site) -> Event:
    _, dead, standby = site.roles()
    site.crash(dead)
    site.settle()

    def reboot() -> None:
        site.system.stop(standby)
        time.sleep(REBOOT_SECONDS)
        site.crash(standby)
        site.boot(standby)

    return reboot


def one_machine_boots(site: Site) -> Event:
    standby = site.roles()[-1]
    site.crash(*site.system.nodes)
    time.sleep(REBOOT_SECONDS)
    return lambda: site.boot(standby)


def all_are_blocked(site: Site) -> Event:
    return lambda: site.block_messages(*site.system.nodes)


def owner_is_blocked(site: Site) -> Event:
    owner = site.roles()[0]
    return lambda: site.block_messages(owner)


class LastNodeTriad(Triad):
    name = "triad-serve"

    def work(self) -> str:
        return f'leadership: {{ withoutQuorum: "serve" }}, {super().work()}'


SYSTEMS = [Triad, LastNodeTriad, Keepalived]
FAULTS = [
    Situation("standbys", "both standbys die, and the owner is healthy", standbys_die),
    Situation("successor", "the owner dies, and then its successor", successor_dies),
    Situation("reboot", "one standby is dead, and the other is rebooted", standby_reboots),
    Situation("power-cut", "after a power cut, one machine boots", one_machine_boots),
    Situation("firewall", "a firewall blocks the messages of all nodes", all_are_blocked),
    Situation("owner-blocked", "a firewall blocks only the owner's messages", owner_is_blocked),
]


def cells(window: Window) -> list[str]:
    # The last request of the window ends after it, if it times out, or just before it.
    is_down = window.end - window.failing_until < 1e9
    outage = ms(window.outage_ms) if window.outage_ms else "none"
    overlap = ms(window.two_owners_ms) + (" and on" if window.goes_on else "")
    return [
        f"{outage} and on" if is_down else outage,
        f"{len(window.failures)} of {window.requests}",
        overlap if window.doubles else "never",
    ]


def measure(given: Namespace) -> dict[tuple[str, str], list[Window]]:
    """Returns one window for each round, by situation and system."""
    results: dict[tuple[str, str], list[Window]] = {}
    for turn in range(given.rounds):
        for situation in given.faults:
            for make in given.systems:
                with Network("triadcompare") as network:
                    site = Site(network, make, given.binary)
                    window = site.measure(situation.prepare(site))
                results.setdefault((situation.name, make.name), []).append(window)
                summary = "outage: {}, {} failed, two owners: {}".format(*cells(window))
                print(f"{turn + 1} {make.name}: {situation.name}: {summary}", file=sys.stderr, flush=True)
    return results


def table(given: Namespace, results: dict[tuple[str, str], list[Window]]) -> str:
    """Markdown: a row for each situation and system, with the rounds between slashes."""
    rows = [["situation", "", "the clients' longest outage", "failed requests", "two owners"], ["---"] * 5]
    for situation in given.faults:
        for position, make in enumerate(given.systems):
            columns = zip(*map(cells, results[situation.name, make.name]), strict=True)
            rows.append([situation.title if position == 0 else "", make.name, *map(" / ".join, columns)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
