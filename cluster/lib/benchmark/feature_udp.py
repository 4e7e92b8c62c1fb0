"""UDP through Triad and nginx, in network namespaces. Triad forwards in the kernel, where no process is charged for it.

The figure is therefore the busy time of the whole machine, with client and server, as in kernel.py.
"""

import json
import random
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import kernel  # also puts `network` on the module path
import network
import proxies
from backend_rules import Bench
from feature_sites import Steps, binaries
from machine import Failure

SERVER, CLIENT, PORT = "10.77.0.21", "10.77.0.50", 5000
ECHO = f"""
import socket
port = socket.socket(type=socket.SOCK_DGRAM)
port.bind(("", {PORT}))
while True:
    port.sendto(*port.recvfrom(2048))
"""
# Prints the number of datagrams that came back unchanged. It fails if one is lost or differs.
ASK = f"""
import os, socket, sys, time
address, size, seconds = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
flows = [(socket.socket(type=socket.SOCK_DGRAM), os.urandom(size)) for _ in range(32)]
for flow, _ in flows:
    flow.connect((address, {PORT}))
    flow.settimeout(2)
count, end = 0, time.monotonic() + seconds
while count == 0 or time.monotonic() < end:
    for flow, datagram in flows:
        flow.send(datagram)
    for flow, datagram in flows:
        assert flow.recv(2048) == datagram
    count += len(flows)
print(count)
"""


def _triad(bench: Bench, label: str, binary: str, address: str, vip: str) -> list[str]:
    sections = {
        "cluster": label,
        "nodes": [{"id": "n1", "address": address}],
        "data": f"{bench.work}/udp-{label}-data",
        "vip": {"address": f"{vip}/32", "interface": "eth0"},
        "frontends": [{"name": "udp", "port": PORT, "mode": "udp", "backend": "echo"}],
        "backends": [{"name": "echo", "check": False, "servers": [f"{SERVER}:{PORT}"]}],
    }
    return [binary, "run", "--config", proxies.write(f"{bench.work}/udp-{label}.json5", json.dumps(sections))]


def _nginx(bench: Bench) -> list[str]:
    text = f"""
        load_module /usr/lib/nginx/modules/ngx_stream_module.so; worker_processes 1; {proxies.nginx_start(bench.work, "udp")}
        stream {{ server {{ listen {PORT} udp reuseport; proxy_pass {SERVER}:{PORT}; }} }}"""
    return ["nginx", "-c", proxies.write(f"{bench.work}/udp.conf", text)]


@contextmanager
def datagrams(bench: Bench) -> Iterator[Steps]:
    size = random.Random(bench.given.seed).randint(40, 1200)

    def ask(address: str, seconds: float) -> int:
        done = net["client"].run(sys.executable, "-S", "-c", ASK, address, str(size), str(seconds))
        return 0 if done.code else int(done.out)

    def busy_us(address: str) -> float:
        before = kernel.busy_seconds()
        if not (count := ask(address, bench.given.seconds)):
            raise Failure(f"a datagram to {address} was lost or changed")
        return float(kernel.busy_seconds() - before) * 1e6 / count

    try:
        with network.Network("udp") as net:
            addresses = {"nginx": "10.77.0.10"}
            for host, address in {"server": SERVER, "client": CLIENT, **addresses}.items():
                net.connect(host, [address])
            net.start("server", "server", [sys.executable, "-c", ECHO])
            net.start("nginx", "nginx", _nginx(bench))
            for number, (label, binary) in enumerate(binaries(bench).items(), 1):
                addresses[label] = f"10.77.0.10{number}"
                net.connect(f"n{number}", [f"10.77.0.1{number}"])
                net.start(label, f"n{number}", _triad(bench, label, binary, f"10.77.0.1{number}", addresses[label]))
            for label, address in addresses.items():
                network.wait(f"{label} forwards datagrams", partial(ask, address, 0))
            yield {label: partial(busy_us, address) for label, address in addresses.items()}
    except network.Failure as problem:
        raise Failure(str(problem)) from problem
