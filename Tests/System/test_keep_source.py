"""With `keepSource`, servers see the client's address, also after a failover, and a missing route back is reported."""

import socket
from contextlib import closing

import pytest

from harness import VIP, wait
from harness.kernel import VIP6, Forwarding, ask
from harness.network import TIMEOUT

pytestmark = pytest.mark.needs("nft", "conntrack")


@pytest.fixture
def net(cluster):
    with closing(Forwarding(cluster)) as net:
        cluster.config["frontends"] = [net.frontend(mode, keepSource=True) for mode in ("tcp", "udp")]
        yield net


def test_servers_see_the_client_through_moves_of_the_vip(cluster, net):
    net.enable_ipv6()
    net.route_back("a", "b", has_ipv6=True)
    backend = net.backend()
    backend["servers"].append({"id": "a6", "address": "[fd80::2]:7000"})
    vips = [{"address": address, "interface": "eth0"} for address in (f"{VIP}/32", f"{VIP6}/128")]
    net.start(vip=vips, backends=[backend])
    flows = [net.connect(kind, vip) for vip in (VIP, VIP6) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]
    seen = [ask(flow) for flow in flows]
    assert [one[1:] for one in seen] == [flow.getsockname()[:2] for flow in flows]
    assert ask(net.connect(host=cluster.standbys()[0]))[1] == VIP
    for fault in ("handover", "kill"):
        net.wait_until_fit()
        net.move_vip(fault)
        assert [ask(flow) for flow in flows] == seen
    assert not cluster.owner().reports("don't return")


def test_a_flow_does_not_prolong_the_drain_of_a_former_owner(cluster, net):
    net.route_back("a", "b")
    net.start()
    flow, former = net.connect(), cluster.owner()
    seen = ask(flow)
    net.wait_until_fit()
    net.move_vip("handover")
    wait("the end of the drain", lambda: VIP not in former.run("ip", "address").out)
    assert ask(flow) == seen


def test_a_failed_leadership_check_spares_flows_and_proxied_connections(cluster, net):
    net.route_back("a", "b")
    server = net.hosts["a"]
    server.spawn("api", cluster.binary, "api", "--id", "1", "--address", server.address, "--port", "8080")
    check = {"name": "own", "command": ["/bin/sh", "-c", "! ip address | grep -q 192.0.2.1"], "interval": "3s", "timeout": "3s"}
    cluster.config["leadership"]["checks"] = [check | {"fall": 1, "rise": 1}]
    cluster.config["frontends"].append({"name": "http", "port": 80, "backend": "api"})
    cluster.config["backends"].append(net.backend(name="api", servers=[f"{server.address}:8080"]))
    net.start(timeouts={"drain": "5m"})
    wait("the site", cluster.serves)
    flow, former = net.connect(), cluster.owner()
    seen = ask(flow)
    net.wait_until_fit()
    with former.entered():
        service = socket.create_server(("", 7100))
    with service, cluster.client.entered():
        net.sockets += [socket.create_connection((VIP, 7100)), service.accept()[0]]
    with cluster.connection_survives():
        former.ip("address add 192.0.2.1/32 dev lo")
        former.process.wait_for("it reset its services' connections")
        assert "it reset its services' connections: 1\n" in former.process.output
    former.ip("address delete 192.0.2.1/32 dev lo")
    net.wait_until_fit()
    cluster.handover(former)
    assert ask(flow) == seen


def test_a_container_behind_a_published_port_sees_the_client(cluster, net):
    host = net.hosts["a"]
    container = cluster.host("container", "")
    host.ip(f"link add docker0 type veth peer inner netns {container.namespace}", "address add 172.17.0.1/24 dev docker0")
    host.ip("link set docker0 up")
    container.ip("address add 172.17.0.2/24 dev inner", "link set inner up", "route add default via 172.17.0.1")
    host.run("sysctl", "net.ipv4.ip_forward=1").expect()
    publishing = "type nat hook prerouting priority -100; udp dport 7000 dnat to 172.17.0.2:53"
    host.run("nft", f"table ip docker {{ chain ports {{ {publishing}; }}; }}").expect()
    net.route_back("a")
    backend = net.backend()
    net.start(backends=[backend | {"servers": backend["servers"][:1]}])
    with container.entered():
        server = socket.socket(type=socket.SOCK_DGRAM)
    with server:
        server.bind(("", 53))
        server.settimeout(TIMEOUT)
        flow = net.connect(socket.SOCK_DGRAM)
        flow.settimeout(TIMEOUT)
        flow.send(b"question")
        source = server.recvfrom(64)[1]
        server.sendto(b"answer", source)
        assert source == flow.getsockname() and flow.recv(64) == b"answer"


def test_a_missing_route_is_reported_and_an_ended_flow_ends_at_the_server(cluster, net):
    # The kernel routes a reply before it is marked, so a server needs its usual default route too. Nothing has this address.
    for host in net.hosts.values():
        host.ip("route add default via 10.80.0.1")
    net.route_back("a")
    cluster.start()
    wait("the warning", lambda: cluster.owner().reports("replies of echo/b don't return through the VIP"))
    net.route_back("b")
    wait("the end of the warning", lambda: not cluster.owner().reports("don't return"))
    flow = net.connect()
    server = net.hosts[ask(flow)[0]]
    sessions = ["ss", "-Htn", "dst", cluster.client.address]
    assert server.run(*sessions).expect()
    cluster.owner().triad("ban", cluster.client.address).expect()
    wait("the server's session to end", lambda: not server.run(*sessions).expect())
