"""The two that are compared, each on three nodes before the same five APIs: what starts them, and what ends them.

Both check servers as often. Each takes part twice: with its default timings, and with faster ones for a quiet network,
which are those of docs/failover.md for triad, and for keepalived VRRP version 3 with ten advertisements a second.
"""

import os
import signal
import subprocess
from typing import NamedTuple

from network import kill

NODES = ["n1", "n2", "n3"]
APIS = range(1, 6)
VIP = "10.77.0.100"


def address(node):
    return f"10.77.0.1{node[1:]}"


def api_address(number):
    return f"10.77.0.2{number}"


class Site(NamedTuple):
    frontend: str
    port: int
    backend: str
    apis: range


class System:
    """What both have in common. `network` has the nodes, the APIs and the clients already."""

    name = ""
    nodes = NODES
    sites = [Site("http", 80, "api", APIS)]

    def __init__(self, network, binary):
        self.network, self.binary = network, binary

    def start(self):
        for node in self.nodes:
            self.start_node(node)

    def write(self, name, text):
        path = f"{self.network.folder}/{name}"
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w") as file:
            file.write(text)
        return path

    def recover(self, node):
        """As after a restart of the machine: nothing of before runs, no address is left, and it starts anew."""
        host = self.network[node]
        host.kill()
        if VIP in host.run("ip", "address", "show", "dev", "eth0").expect():
            host.ip(f"address del {VIP}/32 dev eth0")
        self.start_node(node)


class Triad(System):
    name, gossip = "triad", ""
    # By node, a binary to run instead of `binary`.
    binaries = {}

    def start(self):
        key = subprocess.run([self.binary, "keygen"], capture_output=True, text=True, check=True).stdout
        members = ", ".join(f'{{ id: "{node}", address: "{address(node)}" }}' for node in self.nodes)
        for node in self.nodes:
            self.write(f"{node}/gossip.key", key)
            self.write(f"{node}/triad.json5", f"""{{
                cluster: "comparison", nodes: [{members}], data: "data",
                vip: {{ address: "{VIP}/32", interface: "eth0" }}, gossip: {{ keyFile: "gossip.key", {self.gossip} }},
                {self.work()}
            }}""")
        super().start()

    def work(self):
        """The sections that say what the VIP is for."""
        frontends = []
        backends = []
        for site in self.sites:
            servers = ", ".join(f'{{ id: "api_{n}", address: "{api_address(n)}:8080" }}' for n in site.apis)
            check = '{ type: "http", path: "/health", interval: "1s" }'
            frontends.append(f'{{ name: "{site.frontend}", port: {site.port}, mode: "http", backend: "{site.backend}" }}')
            backends.append(f'{{ name: "{site.backend}", servers: [{servers}], check: {check} }}')
        return f"frontends: [{', '.join(frontends)}],\nbackends: [{', '.join(backends)}]"

    def start_node(self, node):
        config = f"{self.network.folder}/{node}/triad.json5"
        binary = self.binaries.get(node, self.binary)
        self.network.start(f"triad@{node}", node, [binary, "run", "--config", config, "--node", node])

    def kill_director(self, node):
        kill(self.network.processes[f"triad@{node}"].popen.pid, signal.SIGKILL)

    # One process does both.
    kill_proxy = kill_director

    def stop(self, node):
        """As `systemctl stop` does."""
        kill(self.network.processes[f"triad@{node}"].popen.pid, signal.SIGTERM)


class FastTriad(Triad):
    name = "triad-fast"
    gossip = 'heartbeat: "15ms", lease: "60ms", electionTimeout: ["80ms", "120ms"]'


class Keepalived(System):
    """keepalived moves the VIP, haproxy balances, and a script tells keepalived when haproxy doesn't answer."""

    name, globals = "keepalived", ""
    advertisement = "1"

    def scripts(self):
        return {"proxy": "/bin/bash -c ': </dev/tcp/127.0.0.1/80'"}

    def start_service(self, node):
        sections = ""
        for site in self.sites:
            sections += f"frontend {site.frontend}\n    bind :{site.port}\n    default_backend {site.backend}\n"
            sections += f"backend {site.backend}\n    balance roundrobin\n"
            sections += "".join(f"    server api_{n} {api_address(n)}:8080 check inter 1s fall 2 rise 2\n" for n in site.apis)
        config = self.write(f"{node}/haproxy.cfg", f"""
global
    nbthread 1
defaults
    mode http
    option httpchk GET /health
    option redispatch
    http-reuse always
    timeout connect 1s
    timeout client 30s
    timeout server 30s
{sections}""")
        self.network.start(f"haproxy@{node}", node, ["haproxy", "-db", "-f", config])

    def start_node(self, node):
        scripts = "\n".join(
            f'vrrp_script {name} {{\n script "{script}"\n interval 1\n timeout 1\n fall 2\n rise 2\n}}'
            for name, script in self.scripts().items())
        tracked = "\n".join(self.scripts())
        # None takes the VIP back when it returns, as with triad.
        config = self.write(f"{node}/keepalived.conf", f"""
global_defs {{
    router_id {node}
    script_user root
    enable_script_security
    {self.globals}
}}
{scripts}
vrrp_instance vip {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 51
    priority {110 - 10 * int(node[1:])}
    advert_int {self.advertisement}
    virtual_ipaddress {{ {VIP}/32 dev eth0 }}
    track_script {{
{tracked}
    }}
}}
""")
        folder = f"{self.network.folder}/{node}"
        # As /run is empty after a restart: keepalived doesn't start beside what a killed one left.
        for name in ("keepalived.pid", "vrrp.pid"):
            if os.path.exists(f"{folder}/{name}"):
                os.remove(f"{folder}/{name}")
        self.start_service(node)
        self.network.start(f"keepalived@{node}", node, [
            "keepalived", "-n", "-l", "-P", "-f", config, "-p", f"{folder}/keepalived.pid", "-r", f"{folder}/vrrp.pid"])

    def kill_director(self, node):
        """kill -9 of what moves the VIP: at once, so that none acts on another's end."""
        family = [pid for pid in self.network[node].pids() if comm(pid).startswith("keepalived")]
        for pid in family:
            kill(pid, signal.SIGSTOP)
        for pid in family:
            kill(pid, signal.SIGKILL)

    def kill_proxy(self, node):
        kill(self.network.processes[f"haproxy@{node}"].popen.pid, signal.SIGKILL)

    def stop(self, node):
        """First who moves the VIP, then the proxy, which ends when its clients have."""
        self.network.processes[f"keepalived@{node}"].stop()
        kill(self.network.processes[f"haproxy@{node}"].popen.pid, signal.SIGUSR1)


class FastKeepalived(Keepalived):
    name, globals = "keepalived-fast", "vrrp_version 3"
    advertisement = "0.1"


ALL = [Triad, FastTriad, Keepalived, FastKeepalived]


def comm(pid):
    try:
        with open(f"/proc/{pid}/comm") as file:
            return file.read().strip()
    except OSError:
        return ""
