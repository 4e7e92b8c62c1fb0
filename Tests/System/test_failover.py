"""The owner dies, freezes or loses its servers. The VIP moves once, never has two owners, and clients are served again."""

import shutil
import signal
import socket
import ssl
from contextlib import ExitStack

import pytest

from harness import VIP, Ownership, wait
from harness.failover import (
    SLACK,
    Clients,
    agree,
    also_timed,
    besides,
    bring_back,
    crash,
    no_harm,
    now,
    outage,
    prepare,
    settle,
    start,
    wait_for_gates,
)

pytestmark = pytest.mark.needs("nft")
VIP6 = "fd80::100"
# The promised outage in seconds after a whole node has failed.
CRASH = {"auto": 0.35, "wait": 1.5}
DEATHS = {
    "main process": lambda cluster, node: node.process.stop(signal.SIGKILL),
    "all processes": lambda cluster, node: node.kill(),
    "machine": crash,
}


def successor(cluster, ownership, former):
    """Waits until another node owns the VIP and the remaining nodes agree."""
    owner = ownership.owner(besides=former)
    wait(f"a leader after {former}", lambda: agree(besides(cluster, former)))
    return owner


@also_timed
@pytest.mark.parametrize("fencing", CRASH)
def test_the_owner_dies(cluster, ownership, fencing, timed):
    prepare(cluster, fencing, long_lease=not timed)
    start(cluster)
    if fencing == "auto":
        wait_for_gates(cluster)
    owners = [ownership.owner()]
    for victim, die in DEATHS.items():
        with outage(cluster, timed, 0.05 if victim == "main process" else CRASH[fencing]):
            die(cluster, owners[-1])
            owners.append(successor(cluster, ownership, owners[-1]))
        with no_harm(cluster):
            bring_back(cluster, owners[-2])
    assert ownership.history() == owners


def test_the_next_owner_asks_no_dead_server(cluster, ownership):
    apis = prepare(cluster, "wait", apis=3)
    start(cluster)
    apis[1].kill()
    wait("all to know", lambda: all([one["health"] for one in node.servers()] == ["up", "down", "up"] for node in cluster.nodes))
    former = ownership.owner()
    with outage(cluster, False, 0):
        former.process.stop(signal.SIGKILL)
        owner = successor(cluster, ownership, former)
    wait("requests at both live servers only", lambda: [one["requests"] > 0 for one in owner.servers()] == [True, False, True])
    assert owner.status()["traffic"]["retries"] == 0


@also_timed
@pytest.mark.parametrize("fencing", CRASH)
def test_the_owner_freezes_and_the_next_is_cut_off(cluster, ownership, fencing, timed):
    prepare(cluster, fencing, long_lease=not timed)
    start(cluster)
    first = ownership.owner()
    with outage(cluster, timed, CRASH[fencing]):
        first.freeze()
        second = successor(cluster, ownership, first)
    # What it believed before must not make it answer again. Without the gate, the record would show even a moment.
    with no_harm(cluster):
        first.thaw()
        settle(cluster)
    # Clients still reach it, so they wouldn't notice if it remained an owner.
    with outage(cluster, timed, CRASH[fencing]):
        cluster.isolate(second)
        third = successor(cluster, ownership, second)
    with no_harm(cluster):
        cluster.heal()
        settle(cluster)
    assert ownership.history() == [first, second, third]


@also_timed
def test_the_owner_reaches_no_server(cluster, ownership, timed):
    prepare(cluster, long_lease=not timed)
    start(cluster)
    former = ownership.owner()
    with outage(cluster, timed, 4):
        cluster.cut([cluster.servers], [former], one_way=True)
        owner = ownership.owner(besides=former)
    assert "it reaches no server" in former.process.output
    cluster.heal()
    settle(cluster)
    assert ownership.history() == [former, owner]


@pytest.mark.parametrize(
    "timings", [{}, {"heartbeat": "15ms", "lease": "60ms", "electionTimeout": ["80ms", "120ms"]}], ids=["default", "lan"]
)
def test_a_short_lease_never_has_two_owners(cluster, ownership, timings):
    """Here the margins are narrowest. Any stall may move the VIP, so the moves aren't counted."""
    prepare(cluster, long_lease=False)
    start(cluster, gossip=cluster.config["gossip"] | timings)
    wait_for_gates(cluster)
    clients = Clients(cluster, f"http://{VIP}/", timeout=1)
    faults = [(die, bring_back) for die in DEATHS.values()]
    faults += [(lambda _, node: node.freeze(), lambda _, node: node.thaw())]
    faults += [(lambda _, node: cluster.isolate(node), lambda _, node: cluster.heal())]
    for fail, repair in faults:
        former = ownership.owner()
        fail(cluster, former)
        successor(cluster, ownership, former)
        repair(cluster, former)
        settle(cluster)
    clients.finish()


@also_timed
def test_without_nft_the_next_owner_waits_for_the_address_to_expire(cluster, ownership, tmp_path, timed):
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/ip").symlink_to(shutil.which("ip"))
    ownership.without_gate = True
    prepare(cluster, long_lease=not timed)
    for node in cluster.nodes:
        node.configure()
        node.start("env", f"PATH={tmp_path}/tools")
    settle(cluster)
    wait("every node to say that it waits", lambda: all(node.status()["fencing"] == "wait" for node in cluster.nodes))
    former = ownership.owner()
    with outage(cluster, timed, CRASH["wait"]):
        former.kill()
        ownership.owner(besides=former)


@also_timed
def test_clients_keep_their_server_after_a_crash_with_trust(cluster, ownership, timed):
    prepare(cluster, "trust", long_lease=not timed, apis=5)
    # With a bound, the burst of requests after the outage could spill over to another server.
    cluster.config["backends"][0] |= {"balance": "hash", "hashBound": "none"}
    start(cluster)
    former = ownership.owner()
    with outage(cluster, timed, CRASH["auto"]) as clients:
        crash(cluster, former)
        ownership.owner(besides=former)
        moved = now()
        wait("the address to expire", lambda: VIP not in former.run("ip", "address").out)
        assert not timed or now() - moved < 1.1
    assert len({one.who for one in clients.requests() if one.kind in ("new", "kept") and one.outcome == "ok"}) == 1


@pytest.mark.parametrize("ownership", [VIP, VIP6], indirect=True)
@also_timed
def test_a_stall_and_handovers_break_no_connection_before_a_crash(cluster, ownership, timed):
    """With the IPv6 VIP, nodes and servers use IPv6 too."""
    url, hosts = f"http://{VIP}/", [*cluster.add_nodes(), cluster.client, cluster.servers, cluster.host("cold", "10.80.0.51")]
    if ownership.vip == VIP6:
        for host in hosts:
            host.address = host.address.replace("10.80.0.", "fd80::")
            host.ip("address flush dev eth0 scope global", f"address add {host.address}/64 dev eth0 nodad")
        cluster.config |= {"nodes": cluster.members(cluster.nodes), "vip": {"address": f"{VIP6}/128", "interface": "eth0"}}
        url = f"http://[{VIP6}]/"
    prepare(cluster, long_lease=not timed, at=cluster.servers.address)
    start(cluster)
    wait_for_gates(cluster)
    owners = [ownership.owner()]
    with no_harm(cluster, url):
        owners[0].freeze()
        owners.append(ownership.owner(besides=owners[0]))
        owners[0].thaw()
        settle(cluster)
        handovers = len(ownership.changes)
        for _ in range(6):
            besides(cluster, owners[-1])[0].triad("handover").expect()
            owners.append(ownership.owner(besides=owners[-1]))
            settle(cluster)
    assert not timed or ownership.longest_gap(handovers) <= 0.025 * SLACK
    with outage(cluster, timed, CRASH["auto"], url):
        crash(cluster, owners[-1])
        owners.append(successor(cluster, ownership, owners[-1]))
    assert ownership.history() == owners


@pytest.mark.needs("openssl")
def test_the_next_owner_resumes_tls_sessions(cluster, ownership):
    context = ssl.create_default_context(cafile=(certificate := cluster.certify("site", "DNS:shop.example"))["file"])

    def visit(address, session=None):
        with cluster.client.entered():
            plain = socket.create_connection((address, 443), 60)
        with context.wrap_socket(plain, server_hostname="shop.example", session=session) as secure:
            secure.sendall(b"GET / HTTP/1.1\r\nHost: shop.example\r\n\r\n")
            assert secure.recv(4096).startswith(b"HTTP/1.1 200")
            return secure.session, secure.session_reused

    def shared_session():
        session, _ = visit(VIP)
        return all(visit(node.address, session)[1] for node in cluster.nodes) and session

    prepare(cluster)
    https = {"name": "https", "port": 443, "backend": "api", "tls": {"defaultCertificate": "shop.example"}}
    start(cluster, certificates=[certificate], frontends=[https])
    url, owners = f"https://{VIP}/", [ownership.owner()]
    with no_harm(cluster, url):
        for _ in range(3):
            besides(cluster, owners[-1])[0].triad("handover").expect()
            owners.append(ownership.owner(besides=owners[-1]))
            settle(cluster)
    for victim in ("all processes", "machine"):
        session = wait("the nodes to share their ticket keys", shared_session)
        with outage(cluster, False, 0, url):
            DEATHS[victim](cluster, owners[-1])
            owners.append(successor(cluster, ownership, owners[-1]))
        assert visit(VIP, session)[1]
        bring_back(cluster, owners[-2])
    assert ownership.history() == owners


def test_vips_of_both_families_move_together(cluster):
    vips = {VIP: f"http://{VIP}/", "10.80.0.101": "http://10.80.0.101/", VIP6: f"http://[{VIP6}]/"}
    prepare(cluster)
    for host in [*cluster.nodes, cluster.client, cluster.host("cold", "10.80.0.51")]:
        host.ip(f"address add {host.address.replace('10.80.0.', 'fd80::')}/64 dev eth0 nodad")
    with ExitStack() as stack:
        records = [stack.enter_context(Ownership(cluster, vip)) for vip in vips]

        def next_owner(former):
            (owner,) = {record.owner(besides=former) for record in records}
            return owner

        start(cluster, vip=[{"address": f"{vip}/{128 if ':' in vip else 32}", "interface": "eth0"} for vip in vips])
        wait_for_gates(cluster)
        owners = [next_owner(None)]
        with ExitStack() as harmless:
            for url in vips.values():
                harmless.enter_context(no_harm(cluster, url))
            for _ in range(2):
                besides(cluster, owners[-1])[0].triad("handover").expect()
                owners.append(next_owner(owners[-1]))
                settle(cluster)
        crash(cluster, owners[-1])
        owners.append(next_owner(owners[-1]))
        wait("clients of every VIP to be served", lambda: all("API #" in cluster.client.get(url) for url in vips.values()))
        bring_back(cluster, owners[-2])
        for record in records:
            assert record.history() == owners
            record.check()
