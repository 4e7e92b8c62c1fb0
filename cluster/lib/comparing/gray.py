"""`--gray`: the owner keeps running, but its switch port drops some packets. The other nodes are healthy.

There are two sites, with a small and a large page. Every fault gets a new cluster, because Triad damps repeated moves.
"""

import sys
from argparse import Namespace

from faults import Fault
from network import Network
from record import Window, ms
from scene import Scene
from systems import APIS, VIP, Keepalived, Site, System, Triad, api_address

SECONDS = 60
#: Service counts as normal only if no request fails in at least this many seconds before the end.
CALM_SECONDS = 15
SHOP = Site("shop", 80, "shop", APIS[:3])
MEDIA = Site("media", 81, "media", APIS[3:])

#: By fault and system, one window for each round.
Results = dict[tuple[str, str], list[Window]]


class TwoSites(Scene):
    urls = [f"http://{VIP}:{SHOP.port}/", f"http://{VIP}:{MEDIA.port}/slow?bytes=8000&seconds=0"]
    rate = 20
    timeout_ms = 1000


class AdaptiveTriad(Triad):
    sites = [SHOP, MEDIA]

    def work(self) -> str:
        return f"adaptive: true, {super().work()}"


class TwoSiteKeepalived(Keepalived):
    sites = [SHOP, MEDIA]


def dropping(name: str, title: str, match: str) -> Fault:
    """The owner's switch port drops the matching frames in both directions."""
    def do(system: System, owner: str) -> None:
        rules = "".join(f'{side} "{owner}-eth0" {match} drop; ' for side in ("iifname", "oifname"))
        table = f"table bridge fault {{ chain port {{ type filter hook forward priority 0; {rules}}}; }}"
        system.network.switch.run("nft", table).expect()
    return Fault(name, title, SECONDS, do)


SYSTEMS = [AdaptiveTriad, TwoSiteKeepalived]
FAULTS = [
    dropping("backend", "it can't reach one of two backends", f"ip daddr {{ {', '.join(map(api_address, MEDIA.apis))} }}"),
    dropping("loss", "it loses 10% of its packets", "numgen random mod 10 0"),
    # A lower MTU on a virtual port would still pass the large segments of TCP's offloading.
    dropping("mtu", "its switch port drops large frames", "meta length > 1400"),
]


def normal_after_ms(window: Window) -> float | None:
    """From the fault to the end of the last failed request; None if requests keep failing."""
    has_recovered = window.end - window.failing_until >= CALM_SECONDS * 1e9
    return (window.failing_until - window.begin) / 1e6 if has_recovered else None


def cells(window: Window) -> list[str]:
    normal = normal_after_ms(window)
    return [
        f"not within {SECONDS - CALM_SECONDS} s" if normal is None else ms(normal),
        f"{len(window.failures)} of {window.requests}",
        ms(window.moved_ms),
        ms(window.two_owners_ms) if window.doubles else "never",
    ]


def measure(given: Namespace) -> Results:
    results: Results = {}
    for turn in range(given.rounds):
        for fault in given.faults:
            for make in given.systems:
                with Network("triadcompare") as network:
                    _, window = TwoSites(network, make, given.binary).observe(fault)
                results.setdefault((fault.name, make.name), []).append(window)
                summary = "normal service: {}, {} failed, moved: {}, two owners: {}".format(*cells(window))
                print(f"{turn + 1} {make.name}: {fault.name}: {summary}", file=sys.stderr, flush=True)
    return results


def table(given: Namespace, results: Results) -> str:
    """Markdown: a row for each fault and system, with the rounds between slashes."""
    rows = ["| what happens to the owner | | served normally after | failed requests | the VIP moved after | two owners |",
            "|---|---|---|---|---|---|"]
    for fault in given.faults:
        for position, make in enumerate(given.systems):
            columns = zip(*map(cells, results[fault.name, make.name]))
            title = fault.title if position == 0 else ""
            rows.append("| " + " | ".join([title, make.name, *map(" / ".join, columns)]) + " |")
    return "\n".join(rows)
