"""The kernel forwards TCP and UDP, the flows survive every way in which the VIP can move, and the machine stays as it was."""

import json
import select
import socket
import time
from collections import Counter
from contextlib import suppress

import pytest

from harness import VIP, wait
from harness.kernel import FAULTS, PORT, VIP6, Forwarding, ask
from harness.network import TIMEOUT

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


def settings_of(node):
    return node.run("sh", "-c", "ip -d rule; cd /proc/sys/net/ipv4/conf/eth0; cat forwarding src_valid_mark").expect()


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


def test_a_frozen_standby_catches_up_after_a_former_owners_datagrams(cluster, net):
    net.start()
    ask(net.connect())
    net.wait_until_fit(1)
    former, others = cluster.owner(), cluster.standbys()
    former.freeze()
    owner = wait("another owner", lambda: next((node for node in others if node.status()["role"] == "leader"), None))
    (standby,) = (node for node in others if node is not owner)
    wait("the VIP", lambda: owner.status()["vips"][0]["heldHere"])
    ask(net.connect())
    wait("the copy", lambda: standby.run("conntrack", "-L", "--orig-dst", VIP).out.count("ESTABLISHED") == 2)
    # Only the former owner's datagrams wait in the standby's socket, for longer than the five seconds of a silent owner.
    cluster.cut([owner], [standby], one_way=True)
    standby.freeze()
    former.thaw()
    time.sleep(6)
    cluster.heal()
    standby.thaw()
    ask(net.connect())
    net.wait_until_fit(3)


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


def test_a_node_that_misses_a_switch_forwards_nothing_to_the_former_server(cluster, net):
    """It could get the VIP before its rules have caught up."""

    def admits_former_server():
        chain = absent.run("nft", "list ruleset").expect().partition("chain selected")[2].partition("drop")[0]
        return net.hosts["a"].address in chain

    net.start(frontends=[net.frontend("tcp")], backends=[net.backend(balance="single")])
    absent = cluster.standbys()[0]
    wait("the standby's rules", admits_former_server)
    cluster.isolate(absent)
    cluster.owner().triad("maint", "echo/a").expect()
    wait("the end of its session lease", lambda: not admits_former_server())
    wait("the other server", lambda: "b" in net.reached(1))
    cluster.heal()
    cluster.handover(absent)
    assert "a" not in net.reached()
    wait("the new owner to forward", lambda: net.reached() == {"b"})


@pytest.mark.parametrize("cause", ["selection", "down", "ban"])
def test_half_open_flows_end_too(cluster, net, cause):
    backend = net.backend(**{"selection": {"balance": "single"}, "down": {"onDown": "reset"}, "ban": {}}[cause])
    backend["servers"][1]["backup"] = True
    net.start(frontends=[net.frontend("tcp")], backends=[backend])
    wait("the first server", lambda: net.reached() == {"a"})
    owner, former = cluster.owner(), net.hosts["a"]
    former.run("nft", f"table ip cut {{ chain in {{ type filter hook input priority 0; ip saddr {VIP} drop; }}; }}").expect()
    with cluster.client.entered():
        net.sockets.append(client := socket.socket())
    client.setblocking(False)
    client.connect_ex((VIP, PORT))

    def is_half_open():
        return former.address in owner.run("conntrack", "-L", "-p", "tcp", "--state", "SYN_SENT", "--orig-dst", VIP).out

    wait("the half-open flow", is_half_open)
    if cause == "down":
        net.servers["a"].kill()
    else:
        owner.triad(*{"selection": ("drain", "echo/a"), "ban": ("ban", cluster.client.address)}[cause]).expect()
    wait("the flow to end", lambda: not is_half_open())
    former.run("nft", "delete table ip cut").expect()
    assert select.select([], [client], [], TIMEOUT)[1]
    client.settimeout(TIMEOUT)
    try:
        result = ask(client)[0]
    except ConnectionRefusedError:
        result = "refused"
    # Between two selections, clients are refused.
    assert result in {"selection": ("b", "refused"), "down": ("b",), "ban": ("refused",)}[cause]


def test_a_moved_flow_keeps_its_idle_timeout_after_large_transfers(cluster, net):
    net.start(frontends=[net.frontend("tcp")])
    first, (second, _) = cluster.owner(), cluster.standbys()
    connections = [net.connect() for _ in range(4)]

    def seconds_left(node):
        lines = node.run("conntrack", "-L", "-p", "tcp", "--state", "ESTABLISHED", "--orig-dst", VIP).out.splitlines()
        return [int(line.split()[2]) for line in lines]

    for owner in (first, second, first, second):
        net.wait_until_fit(len(connections))
        cluster.handover(owner)
        for connection in connections:
            ask(connection)
            connection.sendall(b"x" * 2_000_000)
            wait("the upload", lambda connection=connection: is_quiet(connection))
        wait(f"the usual timeouts on {owner}", lambda owner=owner: min(seconds_left(owner)) > 86_400)


def is_quiet(connection):
    """Reads what the server has sent. True if it has been silent for a moment."""
    time.sleep(0.2)
    return not select.select([connection], [], [], 0)[0] or not connection.recv(1 << 20)


@pytest.mark.parametrize("main_route", ["default via 10.80.0.254", "unreachable default"])
def test_replies_use_the_routes_of_their_vip(cluster, net, main_route):
    router, far = cluster.host("router"), cluster.host("far")
    for number, host in enumerate([router, *cluster.nodes], 1):
        cluster.plug(host, "eth1", f"10.82.0.{number}/24")
        host.run("sysctl", "net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.rp_filter=1").expect()
    router.ip(f"link add eth2 type veth peer eth0 netns {far.namespace}", "link set eth2 up", "address add 10.83.0.1/24 dev eth2")
    router.run("sysctl", "net.ipv4.ip_forward=1").expect()
    far.ip("link set eth0 up", "address add 10.83.0.2/24 dev eth0", "route add default via 10.83.0.1")
    for node in cluster.nodes:
        node.ip(f"route replace {main_route}")
    public = {"address": "10.82.0.100/24", "interface": "eth1", "routes": [{"to": "default", "via": "10.82.0.1"}]}
    untouched = settings_of(cluster.nodes[0])
    net.start(vip=[{"address": f"{VIP}/24", "interface": "eth0"}, public])
    flows = {flow: ask(flow) for flow in (net.connect(kind, "10.82.0.100", host=far) for kind in (TCP, UDP))}
    cluster.handover(owner := cluster.standbys()[0])
    owner.run("nft", "flush ruleset").expect()
    assert {flow: ask(flow) for flow in flows} == flows
    assert owner.process.stop() == 0 and settings_of(owner) == untouched


def test_settings_of_other_programs_that_break_flows_are_reported(cluster, net):
    net.start()
    owner, (strict, deaf) = cluster.owner(), cluster.standbys()
    deaf.run("sysctl", "net.netfilter.nf_conntrack_events=0").expect()
    # As firewalld has it with StrictForwardPorts and a forwarded port of its own.
    firewalld = """table inet firewalld {
        chain filter_FORWARD_dnat { meta l4proto tcp ct original proto-dst 8080 accept; reject with icmpx admin-prohibited; }
        chain filter_FORWARD { type filter hook forward priority 10; ct state established,related accept
            ct status dnat jump filter_FORWARD_dnat; }
    }"""
    strict.run("nft", "-f", "-", stdin=firewalld + "\n").expect()
    owner.run("nft", "table ip zones { chain in { type filter hook prerouting priority -300; ct zone set 7; }; }").expect()
    owner.run("nft", "add chain ip zones out { type filter hook output priority -300; ct zone set 7; }").expect()
    ask(net.connect())
    for node, remedy in [(deaf, "nf_conntrack_events=1"), (strict, "StrictForwardPorts=no"), (owner, "conntrack zone")]:
        wait(remedy, lambda node=node, remedy=remedy: node.reports(remedy))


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


@pytest.mark.parametrize("delay", [0, 1.3])
def test_a_node_that_returns_as_the_owner_dies_isnt_chosen(cluster, net, delay):
    """With the delay, it returns after the other standby has missed the owner's flows for a second, but before the election."""
    net.start()
    owner, (informed, absent) = cluster.owner(), cluster.standbys()
    cluster.switch.ip(f"link set {absent}-eth0 nomaster")
    answer = ask(connection := net.connect())
    wait("the campaign", lambda: "receives no heartbeat" in absent.process.output)
    cluster.switch.ip(f"link set {owner}-eth0 nomaster")
    time.sleep(delay)
    cluster.switch.ip(f"link set {absent}-eth0 master br0")
    wait("another owner", lambda: any(node.status()["vips"][0]["heldHere"] for node in (informed, absent)))
    assert informed.status()["role"] == "leader" and ask(connection) == answer


def test_it_is_a_good_neighbour(cluster, net):
    for node in cluster.nodes:
        node.run("sysctl", "net.ipv4.conf.all.rp_filter=1").expect()
    untouched = settings_of(cluster.nodes[0])
    net.start()
    owner = cluster.owner()
    answer = ask(connection := net.connect())
    # Programs on the nodes are clients too.
    assert all(ask(net.connect(host=node))[1] == VIP for node in cluster.nodes)

    net.hosts["a"].ip("address add 10.81.0.1/32 dev eth0")
    for node in cluster.nodes:
        node.ip("route add 10.81.0.1 dev eth0")

    def routes(node):
        cluster.client.ip(f"route replace 10.81.0.1 via {node.address}")
        with cluster.client.entered(), suppress(OSError), socket.create_connection(("10.81.0.1", PORT), 0.3):
            return True
        return False

    for _ in range(3):
        owner.run("nft", "flush ruleset").expect()
        assert not routes(owner) and ask(connection) == answer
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
    wait("its processes to end", lambda: not other.pids())
    saved = other.run("nft", "list ruleset").expect()
    other.run("nft", "flush ruleset").expect()
    assert forwards(other) and not routes(other)
    other.run("nft", "-f", "-", stdin=saved).expect()
    other.configure(frontends=[{"name": "http", "port": 80, "backend": "echo"}])
    other.start()
    wait("the leftovers to go", lambda: "nat_" not in other.run("nft", "list tables").out)
    for node in cluster.nodes:
        assert node.process.stop() == 0
        wait(f"the tables of {node} to go", lambda node=node: node.run("nft", "list tables").out == "")
        assert settings_of(node) == untouched and not (node.folder / "data/forwarding").exists()
        # Without a protocol, conntrack also lists the nodes' pings, which aren't translated.
        for protocol in ("tcp", "udp"):
            assert node.run("conntrack", "-L", "--dst-nat", "-p", protocol).out == ""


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
