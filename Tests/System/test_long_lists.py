"""Long address lists in nftables, Triad's own or another program's, don't disturb the gate."""

import ipaddress
import socket
from contextlib import suppress

import pytest

from harness import VIP, wait
from harness.kernel import VIP6, Forwarding, ask

pytestmark = pytest.mark.needs("nft")


def networks(count, prefix=26):
    """They are loaded before the clients' addresses, which are higher."""
    return [f"{ipaddress.IPv4Address((1 << 24) + (number << 7))}/{prefix}" for number in range(count)]


@pytest.mark.slow
def test_a_handover_beside_another_programs_blocklist(cluster):
    """Must run alone: such an interval set can occupy a core in the kernel for seconds, which stalls the nodes of other tests."""
    blocklist = cluster.folder / "blocklist.nft"
    elements = ", ".join(networks(100_000))
    blocklist.write_text(f"table inet geo {{ set blocked {{ type ipv4_addr; flags interval; elements = {{ {elements} }}; }}; }}")
    for node in cluster.add_nodes():
        node.run("nft", "-f", blocklist).expect()
    cluster.start_api()
    cluster.start()
    first = cluster.owner()
    with cluster.connection_survives():
        cluster.handover(cluster.standbys()[0])
        cluster.handover(first)
    assert not any("nft did not respond" in node.process.output for node in cluster.nodes)


@pytest.mark.parametrize("count", [30_000, pytest.param(990_000, marks=pytest.mark.slow)])
def test_a_kernel_frontend_with_a_long_list(cluster, count):
    net = Forwarding(cluster)
    net.enable_ipv6()
    cluster.client.ip(*(f"address add 10.80.0.{number}/24 dev eth0" for number in (60, 63, 64, 70)))
    # Disjoint networks of every prefix length but the shortest.
    lengths = [f"{ipaddress.IPv4Address(192 << 24 | 1 << 32 - prefix)}/{prefix}" for prefix in range(4, 33)]
    lengths += [f"{ipaddress.IPv6Address(1 << 128 - prefix)}/{prefix}" for prefix in range(2, 129) if prefix < 81 or prefix > 96]
    listed, spared = cluster.folder / "listed.txt", cluster.folder / "spared.txt"
    listed.write_text("\n".join([*networks(count), *lengths, "10.80.0.60/30", "10.80.0.70", "fd80::1"]))
    spared.write_text("10.80.0.70\n")
    frontend = net.frontend("tcp", rules=[{"fromFile": str(listed), "notFromFile": str(spared), "reject": True}])
    backend = net.backend()
    backend["servers"].append({"id": "a6", "address": f"[fd80::2]:{frontend['port']}"})
    vips = [{"address": address, "interface": "eth0"} for address in (f"{VIP}/32", f"{VIP6}/128")]
    net.start(vip=vips, frontends=[frontend], backends=[backend])
    owner = cluster.owner()
    term, answer = owner.status()["term"], ask(connection := net.connect())

    def refused():
        return {last for last in (60, 63, 64, 70) if net.reached(1, f"10.80.0.{last}") == {"refused"}}

    assert refused() == {60, 63}
    with pytest.raises(ConnectionRefusedError):
        net.connect(socket.SOCK_STREAM, VIP6)

    # Every network changes.
    listed.write_text("\n".join([*networks(count, 27), "10.80.0.63", "10.80.0.64/31"]))
    wait("the new list", lambda: refused() == {63, 64})
    assert ask(net.connect(socket.SOCK_STREAM, VIP6))[1] == VIP6
    owner.triad("ban", "10.80.0.70").expect()
    wait("the ban", lambda: refused() == {63, 64, 70})

    # Another frontend rebuilds the tables. A listed client must not get through while the list is loaded.
    file = cluster.save(vip=vips, frontends=[frontend, net.frontend("udp")], backends=[backend])
    apply = owner.spawn_triad("apply", "--yes", file)

    def is_applied():
        assert net.reached(1, "10.80.0.63") == {"refused"}
        with suppress(ConnectionRefusedError):
            return ask(net.connect(socket.SOCK_DGRAM)) and not apply.running

    wait("the new frontend", is_applied)
    owner.triad("unban", "10.80.0.70").expect()
    wait("the end of the ban", lambda: refused() == {63, 64})
    assert (ask(connection), owner.status()["term"]) == (answer, term)
    net.close()
