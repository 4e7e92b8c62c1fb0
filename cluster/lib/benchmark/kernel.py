"""Kernel forwarding beside the TCP modes of triad and haproxy, in network namespaces, and its replication under load.

The kernel forwards in the softirqs of whichever process sent the packet, so no process's CPU time includes it. The figure is
therefore the busy time of the whole machine, for client, balancer and server together. The machine must be otherwise idle.
"""

import argparse
import json
import os
import re
import statistics
import sys
import time
from typing import Any

import machine
import proxies

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "comparing"))
import network
import systems

SERVER = systems.api_address(1)
TARGETS = {
    "direct": f"{SERVER}:8080",
    "triad, kernel": f"{systems.VIP}:81",
    "triad, proxy": f"{systems.VIP}:82",
    "haproxy": f"{systems.VIP}:83",
}
FLOWS, RATE_SECONDS = 100_000, 20
DEFAULTS = "global\n nbthread 1\ndefaults\n timeout client 30s\n timeout server 30s\n timeout connect 1s\n"
API = DEFAULTS + "frontend api\n mode http\n bind :8080\n http-request return status 200\n"
BALANCER = DEFAULTS + f"listen tcp\n mode tcp\n bind :83\n server api {SERVER}:8080\n"
# One datagram from each of many ports is the cheapest way to make flows; a TCP flow's copy has the same size.
# A UDP flow is replicated as a session once it has a reply, and is used again after two seconds.
MAKE_FLOWS = f"""
import socket, time
for number in [*range({FLOWS})] * 2:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.bind((f"10.77.0.{{50 + number % 4}}", 2000 + number // 4))
        sender.sendto(b"x", ("{systems.VIP}", 5000))
    if number % 20 == 0:
        time.sleep(0.001)
"""
ECHO = """
import select, socket
ports = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(4)]
for number, port in enumerate(ports):
    port.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE
    port.bind(("", 5300 + number))
while True:
    for port in select.select(ports, [], [])[0]:
        port.sendto(*port.recvfrom(1))
"""


class Triad(systems.Triad):
    def work(self) -> str:
        sinks = ", ".join(f'{{ id: "s{number}", address: "{SERVER}:{5300 + number}" }}' for number in range(4))
        return f"""frontends: [
                {{ name: "kernel", port: 81, mode: "tcp", forward: "kernel", backend: "api" }},
                {{ name: "proxy", port: 82, mode: "tcp", backend: "api" }},
                {{ name: "udp", port: 5000, mode: "udp", backend: "sink" }}],
            backends: [
                {{ name: "api", servers: [{{ id: "api", address: "{SERVER}:8080" }}] }},
                {{ name: "sink", check: false, servers: [{sinks}] }}]"""


def measure(given: argparse.Namespace) -> dict[str, Any]:
    if os.geteuid() != 0 or not given.binary:
        print("bench: skipping kernel forwarding, because only root can create network namespaces", file=sys.stderr)
        return {}
    try:
        with network.Network("kernel") as net:
            for node in systems.NODES:
                net.connect(node, [systems.address(node)])
                net.start(f"haproxy-{node}", node, ["haproxy", "-db", "-f", proxies.write(f"{net.folder}/tcp.cfg", BALANCER)])
            net.connect("api", [SERVER])
            net.connect("client", [f"10.77.0.{50 + number}" for number in range(4)])
            net.start("api", "api", ["haproxy", "-db", "-f", proxies.write(f"{net.folder}/api.cfg", API)])
            net.start("sink", "api", [sys.executable, "-c", ECHO])
            triad = Triad(net, given.binary)
            triad.start()
            network.wait("all nodes are fit", lambda: all(_is_fit(net, node, 0) for node in systems.NODES))
            return {"cpu": _cpu(given, net), "copies": _copies(net, triad), "rate": _rate(net)}
    except network.Failure as problem:
        raise machine.Failure(f"kernel forwarding: {problem}") from problem


def _run(net: network.Network, host: str, *command: str) -> str:
    output: str = net[host].run(*command).out
    return output


def _status(net: network.Network, node: str) -> dict[str, Any]:
    status: dict[str, Any] = json.loads(_run(net, node, "curl", "-s", "127.0.0.1:8084/status") or "{}")
    return status


def _is_fit(net: network.Network, node: str, flows: int) -> bool:
    status = _status(net, node)
    own = next((peer for peer in status.get("nodes", []) if peer["id"] == node), None)
    return bool(own and status["vips"][0]["owner"] and not own["unfit"] and own["kernelFlows"]["count"] >= flows)


def busy_seconds() -> float:
    """From the idle time, which the kernel measures exactly; it only samples the other kinds."""
    with open("/proc/stat") as stat:
        ticks = [int(word) for word in stat.readline().split()[1:]]
    return time.monotonic() * (os.cpu_count() or 1) - (ticks[3] + ticks[4] + ticks[7]) / os.sysconf("SC_CLK_TCK")


def _cpu(given: argparse.Namespace, net: network.Network) -> dict[str, list[float]]:
    """Microseconds per request on keep-alive connections, by target and round."""
    rounds: dict[str, list[float]] = {label: [] for label in TARGETS}
    order = list(TARGETS)
    for turn in range(given.rounds):
        machine.progress(f"kernel forwarding: round {turn + 1} of {given.rounds}")
        for label in order[turn % len(order) :] + order[: turn % len(order)]:
            before = busy_seconds()
            output = _run(net, "client", "wrk", "-t1", "-c50", f"-d{given.seconds}s", f"http://{TARGETS[label]}/")
            requests = re.search(r"(\d+) requests in", output)
            if not requests or requests[1] == "0" or "errors" in output:
                raise machine.Failure(f"requests to {label} failed:\n{output}")
            rounds[label].append((busy_seconds() - before) * 1e6 / int(requests[1]))
    machine.progress("")
    return rounds


def _copies(net: network.Network, triad: Triad) -> dict[str, float]:
    """The memory that many flows take in any node's processes, and how long a node that has lost them needs to be fit."""
    owner = _status(net, "n1")["leader"]
    standby = next(node for node in systems.NODES if node != owner)
    _run(net, owner, "sh", "-c", "echo 600 >/proc/sys/net/netfilter/nf_conntrack_udp_timeout_stream")

    def memory() -> list[int]:
        return [machine.memory_bytes([net.processes[f"triad@{node}"].popen.pid], "Pss_Anon") for node in systems.NODES]

    before = memory()
    _run(net, "client", sys.executable, "-c", MAKE_FLOWS)
    # A datagram may be lost, so the owner's kernel says how many flows the nodes must have.
    flows = _run(net, owner, "conntrack", "-L", "-p", "udp", "--dport", "5000").count("ASSURED")
    if flows < FLOWS * 0.99:
        raise machine.Failure(f"the owner's kernel has only {flows} of {FLOWS} flows; use a quieter machine")
    network.wait(f"all nodes have {flows} flows", lambda: all(_is_fit(net, node, flows) for node in systems.NODES))
    grown = memory()
    # A node that stops removes its flows from the kernel.
    net.processes[f"triad@{standby}"].stop()
    start = time.monotonic()
    triad.start_node(standby)
    network.wait(f"{standby} is fit again", lambda: _is_fit(net, standby, flows))
    seconds = time.monotonic() - start
    growth = max(max(pair) - old for old, *pair in zip(before, grown, memory(), strict=True))
    return {"flows": flows, "bytes": growth, "seconds": seconds}


def _rate(net: network.Network) -> dict[str, Any]:
    """New connections, as fast as the machine makes them."""
    term = _status(net, "n1")["term"]
    # The client must not run out of ports.
    _run(net, "client", "sh", "-c", "cd /proc/sys/net/ipv4; echo 1 >tcp_tw_reuse; echo 1024 65535 >ip_local_port_range")
    url = f"http://{TARGETS['triad, kernel']}/"
    output = _run(net, "client", "wrk", "-t1", "-c32", f"-d{RATE_SECONDS}s", "-H", "Connection: close", url)
    rate, errors = re.search(r"Requests/sec: +([\d.]+)", output), re.search(r"Socket errors: (.*)", output)
    if not rate:
        raise machine.Failure(f"wrk failed:\n{output}")
    return {"rate": float(rate[1]), "errors": errors and errors[1], "elections": _status(net, "n1")["term"] - term}


def say(found: dict[str, Any]) -> None:
    if not found:
        return
    print("\nCPU time of the whole machine per small request, through a cluster of three nodes:")
    for label, rounds in found["cpu"].items():
        ratio = statistics.median(own / peer for own, peer in zip(rounds, found["cpu"]["haproxy"], strict=True))
        print(f"  {label:<15} {statistics.median(rounds):5.1f} µs, {ratio:4.2f} × haproxy")
    copies, rate = found["copies"], found["rate"]
    print(f"with {copies['flows']} flows a node grows by {copies['bytes'] / 2**20:.1f} MiB")
    print(f"a node that starts is fit after {copies['seconds']:.1f} s")
    print(
        f"beside those flows, {rate['rate']:.0f} new connections a second: {rate['elections']} elections, errors {rate['errors']}"
    )
