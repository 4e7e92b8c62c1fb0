"""The kernel forwards TCP and UDP, the flows survive every way in which the VIP can move, and the machine stays as it was."""

import json
import socket
from collections import Counter
from contextlib import suppress

import pytest

from harness import VIP, wait
from harness.kernel import FAULTS, PORT, VIP6, Forwarding, ask

pytestmark = pytest.mark.needs("nft", "conntrack", "iptables")
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM


@pytest.fixture
def net(cluster):
    net = Forwarding(cluster)
    yield net
    net.close()


def is_reset(connection):
    """Without sending anything."""
    with pytest.raises(ConnectionResetError):
        connection.recv(1)
    return True


def sessions_of(host):
    return host.run("ss", "-Htn", "state", "established", f"( sport = :{PORT} and dst {VIP} )").out.splitlines()


def forwards(node, interface="eth0"):
    return node.run("cat", f"/proc/sys/net/ipv4/conf/{interface}/forwarding").out.strip() == "1"


@pytest.mark.long
def test_flows_survive_every_move_in_both_families(cluster, net):
    net.enable_ipv6()
    backend = net.backend()
    backend["servers"] += [{"id": "a6", "address": f"[fd80::2]:{PORT}"}, {"id": "b6", "address": f"[fd80::3]:{PORT}"}]
    net.start(vip=[{"address": address, "interface": "eth0"} for address in (f"{VIP}/32", f"{VIP6}/128")], backends=[backend])
    flows = {}
    for fault in FAULTS:
        for kind, vip in [(kind, vip) for kind in (TCP, UDP) for vip in (VIP, VIP6)] * 2:
            connection = net.connect(kind, vip)
            flows[connection] = ask(connection)
            assert flows[connection][1] == vip
        net.wait_until_fit(len(flows))
        net.move_vip(fault)
        assert {connection: ask(connection) for connection in flows} == flows, fault
        net.wait_until_fit(len(flows))
    assert Counter(name for name, _, _ in flows.values()) == {"a": 20, "b": 20}
    assert f"kernel flows: {len(flows)} on n1, {len(flows)} on n2" in " ".join(cluster.nodes[0].triad("status").out.split())

    for connection in flows:
        connection.close()
    net.wait_until_fit(len(flows) // 2)
    for node in cluster.standbys():
        assert "ESTABLISHED" not in node.run("conntrack", "-L", "--orig-dst", VIP).out


def test_health_weights_rules_and_bans_decide(cluster, net):
    cluster.client.ip(*(f"address add 10.80.0.{number}/24 dev eth0" for number in (60, 61, 62)))
    (listed := cluster.folder / "listed.txt").write_text("10.80.0.61\n")
    rules = [{"from": ["10.80.0.60", "fd00::/8"], "reject": True}, {"fromFile": str(listed), "backend": "only-b"}]
    only = {"name": "only-b", "servers": net.backend()["servers"][1:]}
    net.start(
        frontends=[net.frontend("tcp", rules=rules), net.frontend("udp", rules=[{"fromFile": str(listed), "reject": True}])],
        backends=[net.backend(onDown="reset"), only],
        log={"access": {"to": "access.log"}},
    )
    owner = cluster.owner()
    assert (net.reached(source="10.80.0.60"), net.reached(source="10.80.0.61")) == ({"refused"}, {"b"})
    ask(sender := net.connect(UDP, source="10.80.0.62"))
    listed.write_text("10.80.0.62\n")
    wait("the new list", lambda: net.reached(source="10.80.0.62") == {"b"})

    with pytest.raises(ConnectionRefusedError):
        wait("the open UDP flow to end", lambda: not ask(sender))

    owner.triad("weight", "echo/a", "3").expect()
    wait("the weights", lambda: Counter(net.reached(1).pop() for _ in range(8)) == {"a": 6, "b": 2})
    on = {(kind, ask(one)[0]): one for kind in (TCP, UDP) for one in [net.connect(kind) for _ in range(4)]}
    owner.triad("drain", "echo/a").expect()
    wait("the drain", lambda: net.reached() == {"b"})
    assert ask(on[TCP, "a"])[0] == ask(on[UDP, "a"])[0] == "a"
    wait("the server's sessions in the status", lambda: owner.servers("echo")[0]["sessions"] == 6)
    owner.triad("ready", "echo/a").expect()

    banned = net.connect(source="10.80.0.62")
    ask(banned)
    before = len(sessions_of(net.hosts["b"]))
    owner.triad("ban", "10.80.0.62").expect()
    assert is_reset(banned) and net.reached(source="10.80.0.62") == {"refused"}
    wait("the server to be told", lambda: len(sessions_of(net.hosts["b"])) == before - 1)

    cluster.cable(net.hosts["a"], "down")
    assert is_reset(on[TCP, "a"])
    assert ask(on[UDP, "a"])[0] == ask(on[TCP, "b"])[0] == "b"

    def ends():
        lines = map(json.loads, (owner.folder / "access.log").read_text().splitlines())
        return {(line["frontend"], line["backend"], line["server"], line["end"]) for line in lines}

    expected = {("tcp", "echo", "a", "--"), ("tcp", "echo", "b", "BD"), ("tcp", "echo", "a", "KD"), ("udp", "echo", "a", "KD")}
    wait("the access log", lambda: expected <= ends())


def test_a_single_backend_never_has_two_servers_in_use(cluster, net):
    net.start(frontends=[net.frontend("tcp")], backends=[net.backend(balance="single")])
    assert net.reached() == {"a"}
    ask(first := net.connect())
    cluster.owner().triad("maint", "echo/a").expect()
    wait("the other server", lambda: "b" in net.reached(1))
    first.settimeout(0)
    assert is_reset(first) and sessions_of(net.hosts["a"]) == []


def test_a_node_without_the_flows_isnt_chosen_and_resets_what_it_lacks(cluster, net):
    net.start()
    owner, (informed, deaf) = cluster.owner(), cluster.standbys()
    # The first byte of a datagram's payload says what it is.
    deafen = "table inet test { chain in { type filter hook input priority 0; meta l4proto udp @th,376,8 0x89 drop; }; }"
    deaf.run("nft", deafen).expect()
    answer = ask(connection := net.connect())
    wait(
        f"{deaf} to be unfit",
        lambda: (
            {"id": deaf.name, "unfit": ["flows"]}.items()
            <= next(peer for peer in owner.status()["nodes"] if peer["id"] == deaf.name).items()
        ),
    )
    owner.triad("handover", "--to", deaf.name).expect("still copying", code=1)
    net.move_vip("death")
    assert cluster.owner() is informed and ask(connection) == answer

    owner.run("nft", deafen).expect()
    ask(uncopied := net.connect())
    net.move_vip("kill")
    with pytest.raises(ConnectionResetError):
        ask(uncopied)


def test_a_node_that_returns_as_the_owner_dies_isnt_chosen(cluster, net):
    net.start()
    owner, (informed, absent) = cluster.owner(), cluster.standbys()
    cluster.switch.ip(f"link set {absent}-eth0 nomaster")
    answer = ask(connection := net.connect())
    wait("the campaign", lambda: "receives no heartbeat" in absent.process.output)
    cluster.switch.ip(f"link set {owner}-eth0 nomaster", f"link set {absent}-eth0 master br0")
    wait("another owner", lambda: any(node.status()["vips"][0]["heldHere"] for node in (informed, absent)))
    assert informed.status()["role"] == "leader" and ask(connection) == answer


def test_it_is_a_good_neighbour(cluster, net):
    net.start()
    owner = cluster.owner()
    answer = ask(connection := net.connect())
    # Programs on the nodes are clients too.
    assert all(ask(net.connect(host=node))[1] == VIP for node in cluster.nodes)

    net.hosts["a"].ip("address add 10.81.0.1/32 dev eth0")
    owner.ip("route add 10.81.0.1 dev eth0")
    cluster.client.ip(f"route add 10.81.0.1 via {owner.address}")

    def routes():
        with cluster.client.entered(), suppress(OSError), socket.create_connection(("10.81.0.1", PORT), 0.3):
            return True
        return False

    for _ in range(3):
        owner.run("nft", "flush ruleset").expect()
        assert not routes() and ask(connection) == answer
    assert net.reached() == {"a", "b"} and cluster.owner() is owner

    other = cluster.standbys()[0]
    other.run("sh", "-c", "iptables -N DOCKER-USER && iptables -A FORWARD -j DOCKER-USER && iptables -P FORWARD DROP").expect()
    wait("the firewall's problem", lambda: owner.reports(other.name, "iptables -I DOCKER-USER"))
    owner.triad("handover", "--to", other.name).expect("can't forward in the kernel", code=1)
    remedy = next(problem for problem in owner.status()["problems"] if "DOCKER-USER" in problem).split("; run ")[1]
    other.run("sh", "-c", remedy).expect()
    net.wait_until_fit()
    cluster.handover(other)
    assert ask(connection) == answer and net.reached() == {"a", "b"}
    other.run("nft", "delete table ip filter").expect()

    # A crash leaves everything in place. The next run removes it, even if it has no kernel frontend.
    other.process.kill()
    assert forwards(other)
    other.configure(frontends=[{"name": "http", "port": 80, "backend": "echo"}])
    other.start()
    wait("the leftovers to go", lambda: "nat_" not in other.run("nft", "list tables").out)
    for node in cluster.nodes:
        assert node.process.stop() == 0
        wait(f"the tables of {node} to go", lambda node=node: node.run("nft", "list tables").out == "")
        assert not forwards(node) and not (node.folder / "data/forwarding").exists()
        assert node.run("conntrack", "-L", "--dst-nat").out == ""


def test_servers_on_another_network_see_the_vip_there(cluster, net):
    for number, host in enumerate([*cluster.nodes, *net.hosts.values()], 1):
        cluster.plug(host, "eth1", f"10.82.0.{number}/24")
    for host in net.hosts.values():
        host.ip("address flush dev eth0")
    servers = [{"id": "a", "address": f"10.82.0.4:{PORT}"}, {"id": "b", "address": f"10.82.0.5:{PORT}"}]
    vips = [{"address": f"{VIP}/24", "interface": "eth0"}, {"address": "10.82.0.100/24", "interface": "eth1"}]
    net.start(vip=vips, frontends=[net.frontend("tcp", address=VIP)], backends=[net.backend(servers=servers, balance="hash")])
    answer = ask(connection := net.connect())
    assert answer[1] == "10.82.0.100"
    net.wait_until_fit(1)
    net.move_vip("kill")
    assert ask(connection) == answer and net.reached() == {answer[0]}
    net.wait_until_fit()
    cluster.owner().apply(vip=vips[0]).expect("VIP 10.82.0.100 would go; connections that the kernel forwards", code=1)


def test_apply_adds_and_removes_a_kernel_frontend(cluster, net):
    kernel = cluster.config["frontends"]
    cluster.start(frontends=[{"name": "http", "port": 80, "backend": "echo"}])
    owner = cluster.owner()
    assert "nat_" not in owner.run("nft", "list tables").out and "kernelFlows" not in json.dumps(owner.status())
    owner.apply(frontends=[*cluster.config["frontends"], *kernel]).expect()
    net.wait_until_fit()
    ask(connection := net.connect())
    deaf = f"table ip test {{ chain in {{ type filter hook input priority 0; ip saddr {VIP} tcp flags syn drop; }}; }}"
    for host in net.hosts.values():
        host.run("nft", deaf).expect()
    cluster.client.run("curl", "-m", "0.1", f"{VIP}:{PORT}")
    wait("the silent server's problem", lambda: owner.reports("is up but accepts no forwarded connection", VIP))
    locked = [kernel[0], kernel[1] | {"rules": [{"notFrom": ["192.0.2.0/24"], "reject": True}]}]
    owner.apply(frontends=[*cluster.config["frontends"], *locked]).expect("frontend udp may reject clients", code=1)
    owner.apply().expect(f"stop forwarding TCP {VIP}:{PORT}", code=1)
    owner.triad("rollback").expect()
    assert is_reset(connection) and cluster.owner() is owner
    wait(
        "the rules to go",
        lambda: not any("nat_" in node.run("nft", "list tables").out or forwards(node) for node in cluster.nodes),
    )
