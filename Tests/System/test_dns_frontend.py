"""A UDP frontend for DNS keeps up with clients that change their ports, and the status says when they get no replies."""

import json
import socket
from contextlib import suppress

import pytest

from harness import VIP, wait
from harness.kernel import Forwarding
from harness.network import program

pytestmark = pytest.mark.needs("nft", "dnsmasq", "conntrack")
QUERY = b"\0\1\1\0\0\1\0\0\0\0\0\0\1a\4test\0\0\1\0\1"


@pytest.fixture
def net(cluster):
    """Each name server resolves a.test to its own address. The second one is a backup."""
    net = Forwarding(cluster)
    cluster.client.ip("route add local 198.18.0.0/16 dev lo")
    for host in [*cluster.nodes, *net.hosts.values()]:
        host.ip(f"route add 198.18.0.0/16 via {cluster.client.address}")
    for host in net.hosts.values():
        host.spawn(
            f"dns-{host}", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "-R", "-h", f"--address=/test/{host.address}"
        )
    servers = [{"id": name, "address": f"{host.address}:53", "backup": name == "b"} for name, host in net.hosts.items()]
    cluster.config["gossip"] |= {"heartbeat": "100ms", "lease": "1s", "electionTimeout": ["1500ms", "2s"]}
    cluster.start(
        frontends=[{"name": "dns", "port": 53, "mode": "udp", "backend": "dns"}],
        backends=[{"name": "dns", "check": {"type": "dns", "timeout": "5s", "fall": 5}, "servers": servers}],
    )
    net.wait_until_fit()
    wait("a response", lambda: resolve(client(net)) == net.hosts["a"].address)
    yield net
    net.close()


def client(net):
    with net.cluster.client.entered():
        net.sockets.append(connection := socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
    connection.settimeout(0.2)
    connection.connect((VIP, 53))
    return connection


def resolve(connection):
    with suppress(OSError):
        connection.send(QUERY)
        return socket.inet_ntoa(connection.recv(512)[-4:])
    return ""


def load(net, address, count, rate):
    return json.loads(net.cluster.client.run(*program("dns_load"), address, str(count), str(rate)).expect())


@pytest.mark.busy
def test_more_queries_than_source_ports(cluster, net):
    # Only Triad can free a port in time, however slow the machine is.
    for node in cluster.nodes:
        node.run("sysctl", "net.netfilter.nf_conntrack_udp_timeout=600").expect()
    result = load(net, VIP, 100_000, 10_000)
    assert result["responses"] >= 99_900, result
    cluster.handover(cluster.standbys()[0])
    assert load(net, VIP, 1_000, 10_000)["responses"] == 1_000


@pytest.mark.slow
def test_twenty_thousand_queries_a_second(cluster, net):
    for name, address, rate in [("the server", net.hosts["a"].address, 1e9), ("the VIP", VIP, 1e9), ("the VIP", VIP, 20_000)]:
        result = load(net, address, 800_000, rate)
        print(f"{name}: {result['responses'] / result['seconds']:.0f} responses a second, {result}")
        assert result["responses"] >= 799_000
    net.wait_until_fit()


def test_a_client_that_keeps_its_port_follows_the_choice_of_servers(cluster, net):
    resolver = client(net)
    for command, name in [("ready", "a"), ("drain", "b"), ("ready", "a")]:
        cluster.owner().triad(command, "dns/a").expect()
        wait(f"server {name}", lambda name=name: resolve(resolver) == net.hosts[name].address)


def test_a_server_that_ignores_the_vip_is_reported(cluster, net):
    wall = f"table ip wall {{ chain in {{ type filter hook input priority 0; ip saddr {VIP} drop; }}; }}"
    net.hosts["a"].run("nft", wall).expect()
    wait("the problem", lambda: not resolve(client(net)) and cluster.owner().reports("dns/a", "replies to no forwarded datagram"))
    net.hosts["a"].run("nft", "delete table ip wall").expect()
    wait("its end", lambda: resolve(client(net)) and not cluster.owner().reports("replies to no forwarded datagram"))
