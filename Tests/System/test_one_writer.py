"""A history of twenty writers and two Redis servers: once the new server has taken a write, the former one takes none."""

import signal
import socket
import threading
import time
from contextlib import suppress
from datetime import datetime
from itertools import pairwise

import pytest

from harness import VIP, wait
from harness.kernel import send

pytestmark = pytest.mark.needs("nft", "redis-server")
PORT, WRITERS = 6379, 20
# For a floating VIP, as floating.md says: from the move or the failed check, whichever is later, to the last write.
FLOATING_SECONDS = 1
TIMINGS = {"heartbeat": "100ms", "lease": "750ms", "electionTimeout": ["1s", "1500ms"]}
# The server says who it is, and when it executed the write. All hosts share one clock.
SCRIPT = (
    "redis.call('incr', 'n') local t = redis.call('time') "
    "return redis.status_reply(redis.call('get', 'name') .. ' ' .. t[1] * 1000 + math.floor(t[2] / 1000))"
)
WRITE = f'EVAL "{SCRIPT}" 0\r\n'.encode()


class Writers:
    """Half of them keep their connections. They wait for 20 s, so their kernels repeat packets long after a switch."""

    def __init__(self, host):
        self.history, self.is_running = [], True
        with host.entered():
            self.threads = [threading.Thread(target=self.write, args=(number % 2,), daemon=True) for number in range(WRITERS)]
            for thread in self.threads:
                thread.start()

    def write(self, reconnects):
        while self.is_running:
            with suppress(OSError, ValueError), socket.create_connection((VIP, PORT), 20) as connection:
                while self.is_running:
                    connection.sendall(WRITE)
                    name, milliseconds = connection.recv(99).decode().lstrip("+").split()
                    self.history.append((int(milliseconds) / 1000, name))
                    time.sleep(0.02)
                    if reconnects:
                        break
            time.sleep(0.05)

    def wait_for(self, name):
        """Waits for a new write to this server, and returns its time."""
        start = time.time()
        return wait(f"a write to {name}", lambda: next((at for at, one in self.history[-200:] if at > start and one == name), 0))

    def switches(self):
        """The times at which a write followed one to the other server."""
        return [(at, name) for (_, before), (at, name) in pairwise(sorted(self.history)) if name != before]


def start_redis(host):
    server = host.spawn(f"redis-{host}", "redis-server", "--save", "", "--protected-mode", "no", "--dir", host.logs)
    server.wait_for("Ready to accept")
    host.run("redis-cli", "set", "name", host.name).expect("OK")
    return server


def disturb(cluster, chance, spared=None):
    """Does something to a node. Returns the function that undoes it."""
    node = chance.choice([node for node in (cluster.owner(), *cluster.nodes) if node is not spared])
    fault = chance.choice(["none", "handover", "kill", "freeze", "partition"])
    print(f"{time.time():.3f} {fault} {node}")
    if fault == "handover":
        node.triad("handover")
    if fault == "kill":
        node.process.stop(signal.SIGKILL)
        return node.start
    if fault == "freeze":
        own = [pid for pid, name in node.proc_files("comm").items() if "redis" not in name]
        send(own, signal.SIGSTOP)
        return lambda: send(own, signal.SIGCONT)
    if fault == "partition":
        others = [other.address for other in cluster.nodes if other is not node]
        node.ip(*(f"route add blackhole {address}" for address in others))
        return lambda: node.ip(*(f"route delete blackhole {address}" for address in others))
    return lambda: None


ROUNDS = [4, pytest.param(100, marks=pytest.mark.slow)]


@pytest.mark.parametrize("rounds", ROUNDS)
@pytest.mark.parametrize("forward", ["proxy", "kernel"])
def test_a_single_backend(cluster, chance, forward, rounds):
    hosts = [cluster.host(name, f"10.80.0.{21 + number}") for number, name in enumerate("ab")]
    servers = {host: start_redis(host) for host in hosts}
    check = {"type": "tcp", "interval": "300ms", "timeout": "1s", "rise": 1}
    listed = [{"id": host.name, "address": f"{host.address}:{PORT}"} for host in hosts]
    cluster.start(
        gossip=cluster.config["gossip"] | TIMINGS,
        frontends=[{"name": "db", "port": PORT, "mode": "tcp", "forward": forward, "backend": "db"}],
        backends=[{"name": "db", "balance": "single", "check": check, "servers": listed}],
    )
    writers = Writers(cluster.client)
    writers.wait_for("a")
    for number in range(rounds):
        former, new = hosts[number % 2], hosts[1 - number % 2]
        # Half-open flows stay only on an owner that isn't disturbed, so the first round has no second fault.
        is_cut = number == 0 or chance.random() < 0.6
        if is_cut:
            former.run("nft", "table ip cut { chain in { type filter hook input priority 0; policy drop; }; }").expect()
        else:
            wait("the drain", lambda former=former: cluster.owner().triad("drain", f"db/{former}").code == 0)
        time.sleep(chance.random() * is_cut)
        undo = disturb(cluster, chance) if number else lambda: None
        time.sleep(chance.random() * 2)
        undo()
        writers.wait_for(new.name)
        if is_cut:
            former.run("nft", "delete table ip cut").expect()
        wait("the server to be ready", lambda former=former: cluster.owner().triad("ready", f"db/{former}").code == 0)
        cluster.wait_until_healthy()
        # Clients repeat their packets meanwhile.
        time.sleep(2)
        assert len(writers.switches()) == number + 1, writers.switches()[number:][:10]
    writers.is_running = False
    print(f"{len(writers.history)} writes")
    assert all(server.running for server in servers.values())


@pytest.mark.parametrize("rounds", ROUNDS)
def test_a_floating_vip(cluster, chance, rounds):
    """Only the primary passes its check. The third node has no database."""
    primary = cluster.folder / "primary"
    primary.write_text("n1")
    for node in (databases := cluster.add_nodes()[:2]):
        start_redis(node)
    check = {"name": "primary", "command": ["/bin/sh", "-c", 'grep -qx "$TRIAD_NODE" "$0"', str(primary)]}
    check |= {"interval": "200ms", "timeout": "5s", "rise": 1, "fall": 1}
    cluster.start(gossip=cluster.config["gossip"] | TIMINGS, frontends=None, backends=None, leadership={"checks": [check]})
    wait("n1 to own the VIP", lambda: cluster.owners() == databases[:1])
    writers = Writers(cluster.client)
    longest = 0
    for number in range(rounds):
        former, new = databases[number % 2], databases[1 - number % 2]
        writers.wait_for(former.name)
        promoted_at = time.time()
        primary.with_suffix(".new").write_text(new.name)
        primary.with_suffix(".new").rename(primary)
        time.sleep(chance.random() / 2)
        # Without the primary no node passes, and any may get the VIP.
        undo = disturb(cluster, chance, spared=new)
        time.sleep(chance.random() * 2)
        undo()
        cluster.wait_until_healthy()
        wait(f"{new} to own the VIP", lambda new=new: cluster.owners() == [new])
        writers.wait_for(new.name)
        time.sleep(FLOATING_SECONDS + 1)
        first = min(at for at, name in writers.history if name == new.name and at > promoted_at)
        failures = [line.split()[0] for line in former.process.output.splitlines() if " check-failed: " in line]
        failed_at = min(at for at in (datetime.fromisoformat(text).timestamp() for text in failures) if at > promoted_at)
        late = max(at for at, name in writers.history if name == former.name) - max(first, failed_at)
        assert late < FLOATING_SECONDS, f"round {number}"
        longest = max(longest, late)
        # Forgets that the nodes have failed, which would delay the next takeover.
        former.process.stop()
        former.start()
        cluster.wait_until_healthy()
    writers.is_running = False
    print(f"{len(writers.history)} writes; the last one to a former primary came {longest:.3f} s after that")
