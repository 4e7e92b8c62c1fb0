"""Ordinary life of a healthy cluster moves no VIP for fitness, blames no node, and reports no outage while clients are served.
Only a failover, or servers that are killed or lose packets, cause an alert. With `withoutQuorum: "serve"`, no node serves alone.

--seed chooses the network, the routes, the checks and the events. The configuration is the one that `triad init` writes.
"""

import contextlib
import json
import math
import re
import socket
import threading
import time

import pytest

from harness import VIP, wait

pytestmark = pytest.mark.needs("nft")
ROUTER = "10.80.0.1"
#: The second network, and a client behind the router.
PUBLIC_ROUTER, PUBLIC_VIP, DISTANT = "10.80.2.1", "10.80.2.100", "10.88.0.1"
#: How replies reach the clients. With the last three, the VIP is on a second interface.
LAYOUTS = ["default route", "local clients", "vip.routes", "rule for the VIP", "rule for the subnet"]
# CPU time that the hypervisor takes is a true finding about the test's machine.
BLAME = re.compile(r"node n\d (loses (?!CPU time)|reaches|doesn't reach|can't answer)|unlike|firewall")
#: The status judges clients' outcomes over the last 20s.
OUTAGE_SECONDS = 30
#: The default of `alerts.after`.
AFTER_SECONDS = 30
#: A longer loss of packets can fail so many of one node's checks in a row that the status names the node.
BRIEF_LOSS_SECONDS = 3
#: What a node logs when it takes the VIP without a quorum.
ALONE = "serves alone"


class Life:
    """A random healthy site, its clients, and what may happen to it."""

    def __init__(self, cluster, chance, layout, serves_without_quorum=False):
        self.cluster, self.chance = cluster, chance
        self.layout = layout
        self.serves_without_quorum = serves_without_quorum
        # The key has no effect if only a routing rule leads to the VIP's router. The nodes then warn.
        self.can_serve_alone = serves_without_quorum and not layout.startswith("rule")
        self.vip = VIP if layout in LAYOUTS[:2] else PUBLIC_VIP
        self.story = [layout]
        self.alerts = cluster.folder / "alerts.log"
        self.alerts.touch()
        self.judged_messages = 0
        # By a part of an alert's line: until when the events explain it.
        self.excuses = {}
        # While a loss is this young, the nodes have too few results to see that they share it.
        self.young_loss = (0, 0)
        self.unserved_at = -OUTAGE_SECONDS
        if serves_without_quorum and not self.can_serve_alone:
            self.excuses["won't serve alone"] = math.inf
        self.is_over = threading.Event()
        self.threads = []
        self.hosts = [cluster.host(f"server{number}", f"10.80.0.2{number}") for number in range(1, chance.choice([2, 2, 3, 4]))]
        self.router = cluster.host("router", ROUTER)
        self.apis = {host: self.start_api(host) for host in self.hosts}
        self.set_up_client()
        for node in cluster.add_nodes():
            self.set_up_routes(node)
        for host in [self.router, *self.hosts, *cluster.nodes]:
            self.set_up_network(host)
        self.start_nodes(self.configuration())

    def start_api(self, host):
        return host.spawn(host.name, self.cluster.binary, "api", "--id", "1", "--address", host.address, "--port", "8080")

    def set_up_client(self):
        cluster = self.cluster
        cluster.switch.ip("link add br1 type bridge", "link set br1 up")
        public = cluster.host("public")
        cluster.plug(public, "eth1", f"{PUBLIC_ROUTER}/24", bridge="br1")
        self.client = cluster.client
        if self.layout != "local clients":
            # The router plays the client, with an address that the nodes reach only through that router.
            self.client, interface = (self.router, "eth0") if self.vip == VIP else (public, "eth1")
            self.client.ip(f"address add {DISTANT}/32 dev lo", f"route add {self.vip} dev {interface} src {DISTANT}")

    def set_up_routes(self, node):
        chance = self.chance
        if self.vip == PUBLIC_VIP or chance.random() < 0.5:
            self.cluster.plug(node, "eth1", f"{node.address.replace('.0.', '.2.')}/24", bridge="br1")
        commands = []
        if self.layout == "default route" or (self.can_serve_alone and self.vip == VIP) or chance.random() < 0.6:
            commands.append(f"route add default via {ROUTER}")
        if chance.random() < 0.3:
            commands.append("route add blackhole 198.51.100.0/24")
        if source := {"rule for the VIP": PUBLIC_VIP, "rule for the subnet": "10.80.2.0/24"}.get(self.layout):
            commands += ["route add 10.80.2.0/24 dev eth1 table 7", f"route add default via {PUBLIC_ROUTER} table 7"]
            commands.append(f"rule add from {source} lookup 7")
        if chance.random() < 0.3:
            # No reply has this mark, so the missing router doesn't matter.
            commands += ["route add default via 10.80.0.254 table 8", f"rule add from {self.vip} fwmark 8 lookup 8 pref 8"]
        node.ip(*commands)
        self.story.append(f"{node}: {commands}")

    def set_up_network(self, host):
        chance = self.chance
        mtu = chance.choice([1400, 1500, 1500, 9000])
        self.cluster.switch.ip(f"link set {host.name}-eth0 mtu 9000")
        host.ip(f"link set eth0 mtu {mtu}")
        limit = f"limit rate over {chance.choice([1, 5, 10, 30, 50, 70, 100])}/second burst {chance.randint(1, 25)} packets"
        rule = chance.choice(["accept", "drop", f"{limit} drop", f"{limit} drop"])
        chains = (
            f"chain blip {{ }}; chain input {{ type filter hook input priority 0; jump blip; icmp type echo-request {rule}; }}"
        )
        host.run("nft", f"table ip life {{ {chains}; }}").expect()
        self.story.append(f"{host}: MTU {mtu}, pings: {rule}")

    def configuration(self):
        cluster, chance = self.cluster, self.chance
        folder = cluster.folder / "init"
        servers = ",".join(f"{host.address}:8080" for host in self.hosts)
        cluster.nodes[0].triad("init", "--directory", folder, "--vip", f"{self.vip}/24", "--servers", servers).expect()
        kind = chance.choice([{"type": "tcp"}, {"type": "http", "path": "/health"}])
        self.interval = chance.randint(1, 10)
        check = json.dumps(kind | {"interval": f"{self.interval}s"})
        self.story.append(f"check: {check}")
        text = (folder / "triad.json5").read_text()
        vip = {"address": f"{self.vip}/24", "interface": "eth0" if self.vip == VIP else "eth1"}
        if self.layout == "vip.routes":
            vip["routes"] = [{"to": "default", "via": PUBLIC_ROUTER}]
        for pattern, replacement in {
            r"nodes: \[[^]]*\]": f'data: "data", nodes: {json.dumps(cluster.config["nodes"])}',
            r"vip: \{.*\}": f"vip: {json.dumps(vip)}",
            r"gossip: \{.*\}": f"gossip: {json.dumps(cluster.config['gossip'])}",
            r"// alerts: .*": f'alerts: {{ command: ["/bin/sh", "-c", "cat >>{self.alerts}"] }},',
            r"servers: \[": f"check: {check}, servers: [",
        }.items():
            text, count = re.subn(pattern, replacement, text)
            assert count == 1, text
        if self.serves_without_quorum:
            text, count = re.subn(r'// (leadership: \{ withoutQuorum: "serve" \},)', r"\1", text)
            assert count == 1, text
        return text

    def start_nodes(self, text):
        for node in self.cluster.nodes:
            node.file.write_text(text)
            node.start()
            # The nodes' seconds begin at different times.
            time.sleep(self.chance.random())
        self.cluster.wait_until_healthy()
        wait("the site", self.serves)
        wait("all nodes to know the first owner", lambda: not any(node.status().get("outages") for node in self.cluster.nodes))

    # Clients.

    def serves(self):
        return "API #" in self.client.get(f"http://{self.vip}/")

    def repeat(self, pause, action):
        def work():
            while not self.is_over.wait(pause):
                with contextlib.suppress(OSError):
                    action()

        self.threads.append(threading.Thread(target=work))
        self.threads[-1].start()

    def visit(self):
        begun = time.monotonic()
        if not self.serves() or time.monotonic() - begun > 1:
            self.unserved_at = time.monotonic()

    def send(self, data, patience, port=80):
        with self.client.entered(), socket.create_connection((self.vip, port), 1) as stream:
            stream.sendall(data)
            time.sleep(patience)

    def scan(self):
        for port in (22, 443, 8080):
            with contextlib.suppress(OSError):
                self.send(b"", 0, port)
        for data in (b"", b"\x16\x03\x01\x00\x05hello", b"GET /.env HTTP/1.0\r\n\r\n", b"GET /../etc HTTP/1.1\r\n\r\n", b"GET /"):
            self.send(data, 0.01)

    def give_up(self):
        self.send(b"GET /slow?bytes=100&seconds=5 HTTP/1.1\r\nHost: site\r\n\r\n", 0.1)
        self.send(b"GET / HTTP/1.1\r\nHost: site\r\n\r\n", 0)

    # Events.

    def excuse(self, text, seconds):
        self.excuses[text] = max(self.excuses.get(text, 0), time.monotonic() + seconds)

    def excuse_backend(self, seconds):
        self.excuse("backend web", seconds + 2 * self.interval + OUTAGE_SECONDS)

    def restart_servers(self, seconds):
        self.excuse_backend(seconds)
        hosts = self.chance.sample(self.hosts, self.chance.choice([1, len(self.hosts)]))
        for host in hosts:
            self.apis[host].kill()
        self.watch(seconds)
        self.apis |= {host: self.start_api(host) for host in hosts}

    def lose_packets_briefly(self, seconds):
        self.lose_packets(seconds / 4)

    def lose_packets_for_long(self, seconds):
        self.lose_packets(seconds * 10)

    def lose_packets(self, seconds):
        """A server or the router loses packets of all nodes, which makes them measure closely."""
        host = self.chance.choice([self.router, *self.hosts])
        if host in self.hosts:
            self.excuse_backend(seconds)
            if seconds > BRIEF_LOSS_SECONDS:
                self.excuse(f"server web/web_{self.hosts.index(host) + 1} is avoided", seconds + OUTAGE_SECONDS)
                self.young_loss = (time.monotonic() + BRIEF_LOSS_SECONDS, time.monotonic() + 10 * self.interval)
        host.run("nft", "add rule ip life blip numgen random mod 10 < 4 drop").expect()
        self.watch(seconds)
        host.run("nft", "flush chain ip life blip").expect()

    def change_an_unused_route(self, seconds):
        """One node's default route disappears, returns, or gets a router that doesn't exist."""
        node = self.chance.choice(self.cluster.nodes)
        route = self.chance.choice(["unreachable default", f"default via {ROUTER}", "default via 10.80.0.254"])
        self.story.append(f"{node}: {route}")
        node.ip(f"route replace {route}")
        self.watch(seconds)

    def occupy_a_core(self, seconds):
        loop = self.router.spawn("busy", "sh", "-c", "while :; do :; done")
        self.watch(seconds / 4)
        loop.kill()

    def choose_node(self):
        """The owner half of the time."""
        node = self.chance.choice([self.cluster.owner(), self.chance.choice(self.cluster.standbys())])
        self.story.append(str(node))
        self.excuse(f"node {node} is unreachable", 15)
        return node

    def wait_for_all_nodes(self):
        """Only one node is disturbed at a time, so the other two are always a majority."""
        nodes = self.cluster.nodes
        wait("all nodes", lambda: all(node.sees(nodes) for node in nodes))
        wait("fit nodes", lambda: not any(peer["unfit"] for node in nodes for peer in node.status()["nodes"]))
        # A node's first summary after a stall says that it hears nobody.
        wait("current summaries", lambda: not any(node.reports("gets no gossip") for node in nodes))

    def stall_a_node(self, seconds):
        node = self.choose_node()
        self.excuse("failover: ", seconds + 2 * AFTER_SECONDS)
        node.freeze()
        time.sleep(seconds / 3)
        node.thaw()
        self.wait_for_all_nodes()

    def hand_over(self, _):
        self.cluster.handover(self.chance.choice(self.cluster.standbys()))

    def restart_a_node(self, _):
        node = self.choose_node()
        assert node.process.stop() == 0
        node.start()
        self.wait_for_all_nodes()

    def lone_owners(self):
        return [node for node in self.cluster.nodes if ALONE in node.process.output]

    def watch(self, seconds):
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.inspect(self.cluster.nodes[int(time.monotonic() * 2) % 3].status())
            time.sleep(min(left, 0.5))

    def is_justified(self, line):
        if re.match("outage: |warning: |failover: ", line):
            return any(text in line and time.monotonic() < end for text, end in self.excuses.items())
        return not re.match("gone for now: |resolved: ", line) or any(text in line for text in self.excuses)

    def inspect_alerts(self, story):
        for message in self.alerts.read_text().split("Sent by")[self.judged_messages : -1]:
            self.judged_messages += 1
            assert not [line for line in message.splitlines() if not self.is_justified(line)], f"{message}{story}"
            # A node's absence is too brief to cause a message, but may be listed in one.
            assert re.search("failover: |resolved: |backend web|is avoided|won't serve alone", message), f"{message}{story}"

    def inspect(self, status):
        story = "\n".join(self.story)
        assert not status.get("forced"), story
        blames = [problem for problem in status.get("problems", []) if BLAME.search(problem)]
        faults = {fault for node in status.get("nodes", []) for fault in node["unfit"]}
        if self.young_loss[0] < time.monotonic() < self.young_loss[1]:
            blames = [problem for problem in blames if not re.search("reaches (none|no server)", problem)]
            faults.discard("servers")
        assert not blames and not faults, f"{blames} {faults}\n{story}"
        self.inspect_alerts(story)
        is_explained = time.monotonic() - self.unserved_at < OUTAGE_SECONDS
        if (outages := status.get("outages")) and not is_explained:
            # A request that is under way may still fail. The wait also lengthens the current event.
            time.sleep(6)
            assert time.monotonic() - self.unserved_at < OUTAGE_SECONDS + 6, f"{outages}\n{story}"

    def live(self, seconds, events):
        if self.vip == PUBLIC_VIP:
            events = [*events, self.change_an_unused_route]
        end = time.monotonic() + seconds
        try:
            self.repeat(0.2, self.visit)
            self.repeat(self.chance.uniform(0.3, 5), self.scan)
            self.repeat(self.chance.uniform(0.1, 2), self.give_up)
            while time.monotonic() < end:
                event, span = self.chance.choice(events), self.chance.uniform(0.2, 12)
                self.story.append(f"{time.strftime('%T')} {event.__name__} {span:.1f}")
                event(span)
                self.watch(min(self.chance.uniform(1, 20), max(3, end - time.monotonic())))
        finally:
            self.is_over.set()
            for thread in self.threads:
                thread.join()
        moves = [line for node in self.cluster.nodes for line in node.process.output.splitlines() if "less fit" in line]
        assert not moves, "\n".join(self.story)
        assert not self.lone_owners(), "\n".join(self.story)


def test_a_short_life(cluster, chance):
    cluster.lengthen_lease()
    life = Life(cluster, chance, chance.choice(LAYOUTS))
    life.live(15, [life.restart_servers, life.lose_packets_briefly])


@pytest.mark.slow
@pytest.mark.parametrize("part", range(12))
def test_an_hour_of_life(cluster, chance, part):
    life = Life(cluster, chance, LAYOUTS[part % len(LAYOUTS)], serves_without_quorum=True)
    around = [life.restart_servers, life.restart_servers, life.occupy_a_core]
    around += [life.lose_packets_briefly, life.lose_packets_briefly, life.lose_packets_for_long]
    life.live(300, [*around, life.stall_a_node, life.stall_a_node, life.hand_over, life.restart_a_node])
    if life.can_serve_alone:
        # This proves that the key was in effect, and that a lone owner would have been noticed.
        survivor, *others = chance.sample(cluster.nodes, 3)
        for node in others:
            node.kill()
        wait("the last node to serve", lambda: life.lone_owners() == [survivor] and life.serves())
