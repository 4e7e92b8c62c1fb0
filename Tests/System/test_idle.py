"""An idle leader wakes up rarely, and changes no nftables ruleset. `cluster/bench --only idle` measures its CPU time."""

import re
import socket
import struct
import time
from pathlib import Path

import pytest

from harness import VIP, wait
from harness.kernel import VIP6, Forwarding, ask

pytestmark = pytest.mark.needs("nft")


def fence_wakeups(node):
    (fence,) = [pid for pid, name in node.proc_files("comm").items() if name == "triad-fence\n"]
    return int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", Path(f"/proc/{fence}/status").read_text(), re.M)[1])


def test_heartbeats_renew_the_lease_without_waking_the_fence(cluster):
    cluster.start_api()
    cluster.start(gossip=cluster.config["gossip"] | {"heartbeat": "30ms", "lease": "1s", "electionTimeout": ["1500ms", "2s"]})
    owner = cluster.owner()
    owner.process.wait_for("the nftables gate protects the VIP")
    wait("the VIP to serve", cluster.serves)
    before, start = fence_wakeups(owner), time.monotonic()
    # Longer than the lease, which lasts only if the fence reads the holds that didn't wake it.
    time.sleep(3)
    # Renewing the address takes seven wake-ups a second. The heartbeats would add 33.
    assert (fence_wakeups(owner) - before) / (time.monotonic() - start) < 20
    assert cluster.owners() == [owner] and cluster.serves()
    assert "released the VIP" not in owner.process.output


def generation(node):
    """NFT_MSG_GETGEN."""
    with node.entered(), socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12) as netfilter:
        netfilter.send(struct.pack("IHHII4x", 20, 0x0A10, 1, 0, 0))
        return struct.unpack_from("!I", netfilter.recv(256), 24)[0]


def wait_until_constant(node):
    def is_constant():
        before = generation(node)
        time.sleep(1.5)
        return generation(node) == before

    wait(f"the ruleset of {node} to stay constant", is_constant)


@pytest.mark.parametrize(
    ("timings", "seconds"),
    [
        ({"heartbeat": "100ms", "lease": "2s", "electionTimeout": ["2700ms", "3s"]}, 5),
        pytest.param({}, 60, marks=pytest.mark.slow),
    ],
)
def test_renewals_change_no_ruleset(cluster, timings, seconds):
    net = Forwarding(cluster)
    net.enable_ipv6()
    frontends = [net.frontend("tcp", address=VIP), {"name": "proxied", "port": 80, "mode": "tcp", "backend": "echo"}]
    vips = [{"address": address, "interface": "eth0"} for address in (VIP, VIP6)]
    net.start(gossip=cluster.config["gossip"] | timings, vip=vips, frontends=frontends)
    with cluster.client.entered():
        kept = socket.create_connection((VIP6, 80), 30)
    ask(kept)
    cluster.handover(owner := cluster.standbys()[0])
    for node in cluster.nodes:
        wait_until_constant(node)
    before = [generation(node) for node in cluster.nodes]
    time.sleep(seconds)
    assert [generation(node) for node in cluster.nodes] == before
    assert cluster.owners() == [owner] and ask(kept) and net.reached() == {"a", "b"}
    # A saved ruleset can be loaded again.
    saved = owner.run("nft", "list", "table", "netdev", re.search(r"netdev (triad_\w+)", owner.run("nft", "list tables").out)[1])
    owner.run("nft", "--check", "-f", "-", stdin=saved.out).expect()
    kept.close()
    net.close()


def test_the_gate_falls_back_to_transactions_and_says_so(cluster):
    cluster.start_api()
    cluster.start(gossip=cluster.config["gossip"] | {"heartbeat": "30ms", "lease": "500ms", "electionTimeout": ["700ms", "1s"]})
    chain = 'chain in { type filter hook ingress device "lo" priority -600; meta protocol arp drop; }'
    for node in cluster.nodes:
        node.run("nft", f"table netdev test {{ {chain}; }}").expect()
    wait("the warning", lambda: cluster.owner().reports("the gate is renewed with nftables transactions"))
    assert cluster.serves()


def test_a_node_without_peers_and_vip_wakes_only_for_its_summaries(cluster):
    def wakeups():
        status = Path(f"/proc/{node.process.popen.pid}/status").read_text()
        return int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", status, re.M)[1])

    cluster.start_api()
    cluster.use_default_timings()
    (node,) = cluster.start(cluster.add_nodes(1), vip=None)
    before, start = wakeups(), time.monotonic()
    time.sleep(3)
    # Heartbeats would cause 33 a second.
    assert (wakeups() - before) / (time.monotonic() - start) < 25


def test_waiting_requests_keep_no_worker_busy(cluster, request):
    def wakeups():
        tasks = Path(f"/proc/{node.process.popen.pid}/task").glob("*/status")
        return sum(int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", task.read_text(), re.M)[1]) for task in tasks)

    node, ports = cluster.add_nodes(1)[0], range(81, 85)
    with node.entered():
        silent = socket.create_server(("127.0.0.1", 8001), backlog=1000)
    request.addfinalizer(silent.close)
    limited = {"servers": ["127.0.0.1:8001"], "maxConnections": 1, "timeouts": {"queue": "5m", "server": "5m"}}
    cluster.start(
        vip=None,
        workers=4,
        frontends=[{"name": f"f{port}", "port": port, "backend": f"b{port}"} for port in ports],
        backends=[{"name": f"b{port}"} | limited for port in ports],
    )
    for port in list(ports) * 10:
        with node.entered():
            client = socket.create_connection(("127.0.0.1", port))
        request.addfinalizer(client.close)
        client.sendall(b"GET / HTTP/1.1\r\nHost: example.com\r\n\r\n")
    wait("the queues", lambda: sum(backend["queue"]["length"] for backend in node.status()["backends"]) == 36)
    before, start = wakeups(), time.monotonic()
    time.sleep(2)
    # Each worker polls its queues 50 times a second. Workers that wake each other reach tens of thousands.
    assert (wakeups() - before) / (time.monotonic() - start) < 2000
