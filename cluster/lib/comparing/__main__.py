"""Failover of triad beside that of keepalived with haproxy: the same faults, seen from outside. Run it as `cluster/compare`.

Three nodes, five APIs, clients and an observer are namespaces on one switch in this machine. The observer asks for the
VIP by ARP a thousand times a second: two nodes that answer are two owners. Meanwhile there are 200 requests a second on
new connections and 200 on 50 kept ones; one that takes longer than 250 ms has failed. After each fault the node is
started anew. Everyone is measured in every round. Needs root.

`cluster/compare --sick --help` describes the comparison for servers that fail, hang or lag.
"""

import argparse
import json
import os
import signal
import subprocess
import sys

import clients
import faults
import floating
import gray
import last_node
import pair
import picture
import systems
from network import Failure, Network
from record import ms
from scene import Scene


def arguments():
    names = ", ".join(fault.name for fault in faults.ALL)
    parser = argparse.ArgumentParser(
        prog="cluster/compare", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", metavar="FILE", help="the triad to take; default: built from this repository")
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument(
        "--gray", action="store_true",
        help="the owner is sick but not dead: print the time until no request fails or takes over 1 s; the faults are "
        + ", ".join(fault.name for fault in gray.FAULTS))
    modes.add_argument(
        "--floating", action="store_true",
        help="no proxy: a VIP for nginx and dnsmasq on the nodes, with leadership.checks beside vrrp_script; the faults are "
        + ", ".join(fault.name for fault in floating.FAULTS))
    modes.add_argument(
        "--clients", action="store_true",
        help="curl, a keep-alive pool and a WebSocket wait for data: print how many hang, and when the others are served again; "
        "the faults are " + ", ".join(fault.name for fault in clients.FAULTS))
    modes.add_argument(
        "--last-node", action="store_true",
        help="most machines fail, or their messages are blocked; the system triad-serve has leadership.withoutQuorum: "
        '"serve"; the faults are ' + ", ".join(fault.name for fault in last_node.FAULTS))
    modes.add_argument(
        "--pair", action="store_true",
        help="both systems have two machines; the faults are " + ", ".join(fault.name for fault in pair.FAULTS))
    parser.add_argument("--rounds", type=int, default=3, help="how often each fault (default 3)")
    parser.add_argument("--only", metavar="NAMES", help=f"of the faults {names} (default: all; comma-separated)")
    parser.add_argument(
        "--systems", metavar="NAMES", help=f"of {', '.join(one.name for one in systems.ALL)} (default: all)")
    parser.add_argument("--svg", metavar="FILE", help="draw the first round there")
    parser.add_argument("--json", metavar="FILE", help="write all figures there")
    given = parser.parse_args()
    mode = floating if given.floating else own_mode(given)
    given.faults = chosen(parser, mode.FAULTS if mode else faults.ALL, given.only)
    given.systems = chosen(parser, mode.SYSTEMS if mode else systems.ALL, given.systems)
    if own_mode(given) and given.svg:
        parser.error("--svg can't draw the faults of --gray, --clients, --last-node or --pair")
    if given.rounds < 1:
        parser.error("rounds must be at least 1")
    if not given.binary or not os.access(given.binary, os.X_OK):
        parser.error(f"{given.binary} is no program")
    given.binary = os.path.abspath(given.binary)
    if os.geteuid() != 0:
        parser.error("needs root: it makes network namespaces")
    return given


def own_mode(given):
    """The chosen module, if it has its own `measure` and `table`."""
    return gray if given.gray else clients if given.clients else last_node if given.last_node else pair if given.pair else None


def chosen(parser, known, names):
    if names is None:
        return known
    for name in names.split(","):
        if name not in [one.name for one in known]:
            parser.error(f"nothing is called {name}; there are {', '.join(one.name for one in known)}")
    return [one for one in known if one.name in names.split(",")]


def measure(given):
    """Windows by (fault, system), one per round."""
    results = {}
    for turn in range(given.rounds):
        for make in given.systems:
            with Network("triadcompare") as network:
                scene = Scene(network, make, given.binary)
                for fault in given.faults:
                    window = scene.suffer(fault)
                    results.setdefault((fault.name, make.name), []).append(window)
                    print(f"{turn + 1} {make.name}: {fault.name}: {sentence(window)}", file=sys.stderr, flush=True)
    return results


def sentence(window):
    return (f"outage {ms(window.outage_ms)}, {len(window.failures)} of {window.requests} failed, moved after "
            f"{ms(window.moved_ms)}, two owners: {together(window)}, nobody for {ms(window.nobody_ms)}")


def table(given, results):
    """Markdown: a row per fault and system, the rounds' figures between slashes."""
    rows = ["| what happens to the owner | | the clients' outage | failed requests | the VIP moved after | two owners |",
            "|---|---|---|---|---|---|"]
    for fault in given.faults:
        for place, make in enumerate(given.systems):
            windows = results[fault.name, make.name]
            rows.append("| " + " | ".join([
                fault.title if place == 0 else "", make.name,
                " / ".join(ms(one.outage_ms) for one in windows),
                " / ".join(str(len(one.failures)) for one in windows),
                " / ".join(ms(one.moved_ms) for one in windows),
                " / ".join(together(one) for one in windows)]) + " |")
    return "\n".join(rows)


def together(window):
    """How long two nodes owned the VIP."""
    if not window.doubles:
        return "never"
    return ms(window.two_owners_ms) + (" and on" if window.goes_on else "")


def versions(binary):
    said = []
    for command in ([binary, "version"], ["keepalived", "--version"], ["haproxy", "-v"]):
        done = subprocess.run(command, capture_output=True, text=True)
        said.append((done.stdout or done.stderr).splitlines()[0].split(" - ")[0].split(" (")[0])
    return ", ".join(said)


def main():
    given = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    mode = own_mode(given)
    results = mode.measure(given) if mode else measure(given)
    print(f"{versions(given.binary)}; Linux {os.uname().release}, {os.cpu_count()} cores; {given.rounds} rounds\n")
    print(mode.table(given, results) if mode else table(given, results))
    if given.svg:
        with open(given.svg, "w") as file:
            file.write(picture.svg(given.faults, given.systems, results))
    if given.json:
        figures = clients.figures(results) if given.clients else {f"{fault} {name}": [
            {"outageMs": one.outage_ms, "failed": len(one.failures), "requests": one.requests, "movedMs": one.moved_ms,
             "twoOwnersMs": one.two_owners_ms, "nobodyMs": one.nobody_ms}
            | ({"normalAfterMs": gray.normal_after_ms(one)} if given.gray else {}) for one in windows]
            for (fault, name), windows in results.items()}
        with open(given.json, "w") as file:
            json.dump({"versions": versions(given.binary), "figures": figures}, file, indent=1)


try:
    main()
except Failure as problem:
    sys.exit(f"compare: {problem}")
except KeyboardInterrupt:
    sys.exit(130)
