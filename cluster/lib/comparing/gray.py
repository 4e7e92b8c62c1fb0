"""`--gray`: the owner keeps running, but loses some packets, or lacks a route, DNS or ports. The other nodes are healthy.

There are two sites, with a small and a large page. The clients are behind a router. Every fault gets a new cluster, because Triad damps repeated moves.
"""

import socket
import sys
from argparse import Namespace

from faults import Fault
from network import Network, program
from record import Window, ms
from scene import Scene
from systems import APIS, NODES, VIP, Keepalived, Site, System, Triad, address, api_address

SECONDS = 60
#: Service counts as normal only if no request fails in at least this many seconds before the end.
CALM_SECONDS = 15
SHOP = Site("shop", 80, "shop", APIS[:3])
MEDIA = Site("media", 81, "media", APIS[3:])
ROUTER = "10.77.0.1"
#: How many local ports the owner has in the fault `ports`. The usual 28,000 would only take longer to use up.
PORTS = 100
LEAK = """
import socket, time
leaked = []
while True:
    try:
        leaked.append(socket.create_server(("", 0)))
    except OSError:
        print("full", flush=True)
        time.sleep(0.2)
"""

#: By fault and system, one window for each round.
Results = dict[tuple[str, str], list[Window]]


class TwoSites(Scene):
    urls = [f"http://{VIP}:{SHOP.port}/", f"http://{VIP}:{MEDIA.port}/slow?bytes=8000&seconds=0"]
    rate = 20
    timeout_ms = 1000

    def connect_client(self) -> None:
        network = self.network
        network.connect("router", [ROUTER])
        router = network["router"]
        client = network.host("client")
        router.ip(f"link add eth1 type veth peer eth0 netns {client.namespace}", "address add 10.78.0.1/24 dev eth1",
                  "link set eth1 up")
        router.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward").expect()
        client.ip("address add 10.78.0.50/24 dev eth0", "link set eth0 up", "route add default via 10.78.0.1")
        for node in NODES:
            network[node].ip(f"route add default via {ROUTER}")


class NamedServers(TwoSites):
    """The shop's servers have host names."""

    def connect_client(self) -> None:
        super().connect_client()
        for number in SHOP.apis:
            publish(self.network, number, api_address(number))
        self.network.start("dns", "router", [*program("name_server"), str(self.network.folder)])
        self.network.processes["dns"].wait_for("ready")


def publish(network: Network, number: int, address: str) -> None:
    """Sets the A record of a server."""
    (network.folder / "record").write_text(socket.inet_aton(address).hex())
    (network.folder / "record").rename(network.folder / f"api{number}.test.1")


class TwoSiteTriad(Triad):
    sites = [SHOP, MEDIA]


class TwoSiteKeepalived(Keepalived):
    sites = [SHOP, MEDIA]


class ResolvingTriad(TwoSiteTriad):
    def work(self) -> str:
        text = super().work()
        for number in SHOP.apis:
            text = text.replace(api_address(number), f"api{number}.test")
        return f'resolvers: {{ servers: ["{ROUTER}:53"] }}, {text}'


class ResolvingKeepalived(TwoSiteKeepalived):
    def write(self, name: str, text: str) -> str:
        if name.endswith("haproxy.cfg"):
            for number in SHOP.apis:
                text = text.replace(f"{api_address(number)}:8080", f"api{number}.test:8080 resolvers dns init-addr none")
            text += f"resolvers dns\n    nameserver router {ROUTER}:53\n"
        return super().write(name, text)


def dropping(name: str, title: str, match: str) -> Fault:
    """The owner's switch port drops the matching frames in both directions."""
    def do(system: System, owner: str) -> None:
        rules = "".join(f'{side} "{owner}-eth0" {match} drop; ' for side in ("iifname", "oifname"))
        table = f"table bridge fault {{ chain port {{ type filter hook forward priority 0; {rules}}}; }}"
        system.network.switch.run("nft", table).expect()
    return Fault(name, title, SECONDS, do)


def lose_route(system: System, owner: str) -> None:
    system.network[owner].ip("route delete default")


def lose_dns(system: System, owner: str) -> None:
    """A failure of DNS harms clients only when an address changes, so the shop's servers move at the same time."""
    network = system.network
    dropping("", "", "th dport 53").do(system, owner)
    for number in SHOP.apis:
        moved = f"10.77.0.3{number}"
        network["apis"].ip(f"address add {moved}/24 dev eth0")
        network.start(f"moved_{number}", "apis", [system.binary, "api", "--id", str(number), "--address", moved, "--port", "8080"])
        publish(network, number, moved)
        network.processes[f"api_{number}"].kill()


def lose_ports(system: System, owner: str) -> None:
    """Another program takes every free port. The connections to the servers that are open at that time break."""
    host = system.network[owner]
    host.run("sh", "-c", f"echo 20000 {20000 + PORTS - 1} >/proc/sys/net/ipv4/ip_local_port_range").expect()
    system.network.start("leak", owner, [sys.executable, "-c", LEAK])
    system.network.processes["leak"].wait_for("full")
    system.network["apis"].run("ss", "--kill", "state", "established", "dst", address(owner)).expect()


SYSTEMS = [TwoSiteTriad, TwoSiteKeepalived]
RESOLVING = {TwoSiteTriad: ResolvingTriad, TwoSiteKeepalived: ResolvingKeepalived}
FAULTS = [
    dropping("backend", "it can't reach one of two backends", f"ip daddr {{ {', '.join(map(api_address, MEDIA.apis))} }}"),
    dropping("loss", "it loses 10% of its packets", "numgen random mod 10 0"),
    # A lower MTU on a virtual port would still pass the large segments of TCP's offloading.
    dropping("mtu", "its switch port drops large frames", "meta length > 1400"),
    Fault("route", "it loses its default route", SECONDS, lose_route),
    Fault("dns", "it loses DNS, and servers change their addresses", SECONDS, lose_dns),
    Fault("ports", "it runs out of local ports", SECONDS, lose_ports),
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
                    scene, system = (NamedServers, RESOLVING[make]) if fault.do is lose_dns else (TwoSites, make)
                    _, window = scene(network, system, given.binary).observe(fault)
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
