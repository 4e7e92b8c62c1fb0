"""With `leadership.withoutQuorum: "serve"`, the last node serves by itself, and never beside an owner that it can hear."""

import signal
import socket
from contextlib import closing

import pytest

from harness import SERVERS, VIP, wait
from harness.docker import StandIn, fetch, labels
from harness.inbox import Inbox

pytestmark = pytest.mark.needs("nft")

ROUTER, ROUTER6, VIP6 = "10.80.0.1", "fe80::1", "fd80::100"
KEY = {"withoutQuorum": "serve"}
ALONE = "serves alone"


def prepare(cluster, count=3, vip=VIP, fencing="auto"):
    """Creates the nodes and their router, and starts a server."""
    router = cluster.host("router", ROUTER)
    router.ip(f"address add {ROUTER6}/64 dev eth0 nodad")
    cluster.start_api()
    for host in [*cluster.add_nodes(count), cluster.client]:
        host.ip(f"address add {host.address.replace('10.80.0.', 'fd80::')}/64 dev eth0 nodad")
        host.ip(f"route add default via {ROUTER if vip == VIP else ROUTER6} dev eth0")
    cluster.config |= {"leadership": KEY, "vip": {"address": vip, "interface": "eth0", "fencing": fencing}}
    return router


def start(cluster, *wrapper, **sections):
    """Starts the cluster, and waits until every node has stored the tests of all nodes. Returns the owner first."""
    cluster.config |= sections
    for node in cluster.nodes:
        node.configure()
        node.start(*wrapper)
    cluster.wait_until_healthy()
    wait("the tests of the link", lambda: all(has_tested(node, cluster.nodes) for node in cluster.nodes))
    return [cluster.owner(), *cluster.standbys()]


def has_tested(node, members):
    """In the file, each node's name is followed by its result: 1 for passed, and 3 for the owner."""
    file = node.data / "survivor"
    stored = file.read_bytes() if file.exists() else b""
    return all(any(other.name.encode() + result in stored for result in (b"\1", b"\3")) for other in members)


def wait_until_alone(cluster, node, vip=VIP):
    wait(f"{node} to serve alone", lambda: node.reports(f"node {node} {ALONE}"))
    wait("a response", lambda: cluster.serves(f"[{vip}]" if ":" in vip else vip))


def has_served_alone(node):
    return ALONE + ":" in node.process.output


def hide(cluster):
    """The switch passes no ARP probe to the nodes."""
    rules = "".join(f'oifname "{node}-eth0" arp saddr ip 0.0.0.0 drop; ' for node in cluster.nodes)
    cluster.switch.run("nft", f"table bridge hiding {{ chain c {{ type filter hook forward priority 0; {rules}}}; }}").expect()


@pytest.mark.parametrize("ownership", [VIP, VIP6], indirect=True)
def test_the_leader_outlives_its_standbys_with_its_connections(cluster, ownership):
    prepare(cluster, vip=ownership.vip)
    host = f"[{VIP6}]" if ownership.vip == VIP6 else VIP
    leader, *standbys = start(cluster)
    with cluster.connection_survives(host):
        for node in standbys:
            node.kill()
        wait_until_alone(cluster, leader, ownership.vip)
    with cluster.connection_survives(host), cluster.no_request_fails(f"http://{host}/"):
        for node in standbys:
            node.start()
        cluster.wait_until_healthy()
        wait("the end of the forced mode", lambda: not leader.status()["forced"])
    assert ownership.history() == [leader]


@pytest.mark.parametrize(("count", "fencing"), [(3, "wait"), (5, "auto")])
def test_each_owner_dies_until_one_node_is_left(cluster, ownership, count, fencing):
    prepare(cluster, count, fencing=fencing)
    owner, *_ = start(cluster)
    for _ in range(count - 1):
        owner.kill()
        owner = ownership.owner(besides=owner)
        wait("a response", cluster.serves)
    wait_until_alone(cluster, owner)


def test_a_lone_owner_is_truthful_follows_names_and_returns_after_a_restart(cluster, tmp_path):
    hosts = tmp_path / "hosts"
    hosts.write_text(f"{SERVERS} api.test\n")
    own_hosts_file = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', hosts]
    prepare(cluster)
    cluster.servers.ip("address add 10.80.0.22/24 dev eth0")
    cluster.start_api(2, address="10.80.0.22")
    with closing(Inbox(cluster.client)) as inbox:
        backends = [{"name": "api", "servers": [{"id": "a", "address": "api.test:8080"}]}]
        leader, other, last = start(cluster, *own_hosts_file, backends=backends, alerts={"command": inbox.command, "after": "2s"})
        leader.kill()
        other.kill()
        wait_until_alone(cluster, last)
        wait("an alert", lambda: any(f"node {last} {ALONE}" in post and "s old" in post for post in inbox.posts))
        assert not inbox.has("force-leader")
    status = last.status()
    assert status["forced"] and not status["quorum"] and "force-leader" not in str(status)
    page, table = last.get(last.url), last.triad("status").out
    assert f"({ALONE})" in page and "hop odd owner" in page
    assert all("clients are served" in text and "FORCED" not in text and "own network" not in text for text in (page, table))
    last.run("curl", "-s", "-w", "%{http_code}", f"{last.url}/ready").expect("503")
    last.triad("drain", "api/a").expect("nothing was changed", code=1)
    wait("the absences in the timeline", lambda: all(node.name in down_rows(last) for node in (leader, other)))

    hosts.write_text("10.80.0.22 api.test\n")
    wait("the new address", lambda: "API #2" in cluster.client.get(f"http://{VIP}/"))
    last.kill()
    last.start(*own_hosts_file)
    wait_until_alone(cluster, last)


def down_rows(node):
    return "".join(line for line in node.triad("events").out.splitlines() if "node-down" in line)


def test_one_node_serves_while_all_gossip_is_blocked(cluster, ownership):
    prepare(cluster)
    leader, *_ = start(cluster)
    cluster.cut(cluster.nodes, cluster.nodes)
    # The leader's head start is only one heartbeat here, so a standby can win. SurvivorTests checks the order.
    lone = wait("a node to serve alone", lambda: next(filter(has_served_alone, cluster.nodes), None))
    wait_until_alone(cluster, lone)
    wait("the others to find the owner", lambda: all(hears_owner(node) for node in cluster.nodes if node is not lone))
    with cluster.connection_survives():
        cluster.heal()
        cluster.wait_until_healthy()
        wait("the end of the forced mode", lambda: not lone.status()["forced"])
    assert ownership.history() == ([leader] if lone is leader else [leader, lone])


def hears_owner(node):
    return node.reports("another machine answers for the VIP")


def test_a_node_that_was_left_behind_serves_once_the_owner_has_gone(cluster, ownership):
    prepare(cluster)
    leader, _, behind = start(cluster)
    stored = (behind.folder / "data/survivor").read_bytes()
    cluster.isolate(behind)
    wait("the node to find the owner", lambda: hears_owner(behind))
    assert not behind.reports("aren't served") and not behind.reports("force-leader")
    wait("the file", lambda: (behind.folder / "data/survivor").read_bytes() != stored)
    for node in cluster.nodes:
        node.kill()
    behind.start()
    wait_until_alone(cluster, behind)
    assert behind.status()["uptimeSeconds"] >= 3
    assert ownership.history() == [leader, behind]


def test_a_lone_owner_without_servers_stays_only_if_it_has_reached_one_alone(cluster):
    prepare(cluster)
    check = {"type": "tcp", "interval": "1s", "timeout": "1s", "fall": 6, "rise": 2}
    leader, *standbys = start(cluster, backends=[{"name": "api", "check": check, "servers": [f"{SERVERS}:8080"]}])
    cluster.cut([leader], [*standbys, cluster.servers])
    for node in standbys:
        node.kill()
    leader.process.wait_for("no longer serves alone: it has reached no server")
    cluster.heal()
    wait_until_alone(cluster, leader)
    cluster.cut([leader], [cluster.servers])
    wait("the server to be down", lambda: leader.reports("backend api") and fetch(cluster.client, VIP).outcome == 503)
    assert leader.reports(ALONE) and leader.process.output.count("no longer serves alone") == 1


def test_a_lone_owner_stays_while_its_servers_accept_connections(cluster):
    prepare(cluster)
    check = {"type": "http", "path": "/health", "interval": "1s", "timeout": "1s", "fall": 6, "rise": 2}
    # Requests still try a server whose check times out, until it has been silent for this long.
    backend = {"name": "api", "check": check, "servers": [f"{SERVERS}:8080"], "timeouts": {"server": "3s"}}
    leader, *standbys = start(cluster, backends=[backend])
    cluster.servers.processes[0].popen.send_signal(signal.SIGSTOP)
    for node in standbys:
        node.kill()
    wait("the server to be down", lambda: leader.reports(ALONE) and leader.reports("backend api"))
    wait("an error page", lambda: fetch(cluster.client, VIP).outcome == 503)
    assert "no longer serves alone" not in leader.process.output


def test_a_single_backend_waits_for_the_operator(cluster):
    prepare(cluster)
    backends = [{"name": "api", "balance": "single", "servers": [{"id": "a", "address": f"{SERVERS}:8080"}]}]
    leader, *standbys = start(cluster, backends=backends, timeouts={"queue": "100ms"})
    leader.triad("check", leader.file).expect('doesn\'t cover backends with balance: "single" (api)')
    wait("a response", cluster.serves)
    for node in standbys:
        node.kill()
    advice = "Only if api/a is still the primary, and the other machines are off: `triad force-leader"
    wait("the reason", lambda: leader.reports("backend api", "without a quorum", advice))
    wait("the end of the session lease", lambda: fetch(cluster.client, VIP).outcome == 503)
    assert leader.reports(ALONE) and not leader.reports("clients are served")
    leader.triad("force-leader", "--node", leader.name, "--i-accept-two-owners").expect()
    wait("a response", cluster.serves)


@pytest.mark.parametrize("vip", ["10.81.0.100", VIP6])
def test_the_nodes_need_no_address_in_the_subnet_of_the_vip(cluster, vip):
    prepare(cluster, vip=VIP6 if vip == VIP6 else VIP)
    cluster.client.ip("route add 10.81.0.0/24 dev eth0")
    for node in cluster.nodes:
        node.run("ip", "-6", "address", "flush", "dev", "eth0", "scope", "global").expect()
    cluster.config["vip"]["address"] = f"{vip}/64" if vip == VIP6 else vip
    leader, *standbys = start(cluster)
    assert not leader.reports("serve alone")
    for node in standbys:
        node.kill()
    wait_until_alone(cluster, leader, vip)


def test_only_a_link_with_a_router_must_stay_up(cluster):
    prepare(cluster)
    cluster.switch.ip("link add br1 up type bridge")
    for node in cluster.nodes:
        cluster.plug(node, "eth1", node.address.replace("10.80.", "10.81.") + "/24", bridge="br1")
    leader, *standbys = start(cluster, vip=[cluster.config["vip"], {"address": "10.81.0.100", "interface": "eth1"}])
    for node in standbys:
        node.kill()
    cluster.cable(leader, "down", "eth1")
    wait_until_alone(cluster, leader)
    wait("the lost link in the status", lambda: not leader.reports("clients are served"))
    # This also removes the default route.
    leader.ip("link set eth0 down")
    leader.process.wait_for("the interface to its router has no link")


def test_the_only_machine_that_boots_serves_its_containers(cluster):
    prepare(cluster)
    last, *_ = start(cluster, frontends=[{"name": "http", "port": 80}], backends=None, docker={"names": ["*.apps.test"]})

    def is_served():
        return fetch(cluster.client, "shop.apps.test").outcome == "shop"

    with closing(StandIn(cluster, last)) as engine:
        engine.start("shop", labels("shop"))
        engine.start_agent()
        wait("the site", is_served)
        for node in cluster.nodes:
            node.process.kill()
        # This signal ends the relay too.
        engine.agent.stop(signal.SIGINT)
        last.start()
        engine.start_agent()
        wait("the limit", lambda: last.reports(ALONE, "containers", "can't change"))
        wait("the site", is_served)


def test_no_node_serves_alone_on_a_network_that_hides_the_owner(cluster, ownership):
    prepare(cluster)
    hide(cluster)
    cluster.start()
    wait("a warning", lambda: all(node.reports("no node will serve alone", "port isolation") for node in cluster.nodes))
    standby = cluster.standbys()[0]
    cluster.isolate(standby)
    wait("the reason", lambda: standby.reports("doesn't serve alone", "port isolation"))
    assert not has_served_alone(standby)


def test_a_node_without_its_router_waits_for_it(cluster, ownership):
    router = prepare(cluster)
    leader, *standbys = start(cluster)
    cluster.cable(router, "down")
    for node in standbys:
        node.kill()
    wait("the search", lambda: leader.reports("as soon as its router answers"))
    searching = leader.status()["uptimeSeconds"]
    wait("time for several searches", lambda: leader.status()["uptimeSeconds"] > searching + 3)
    assert not has_served_alone(leader)
    cluster.cable(router, "up")
    wait_until_alone(cluster, leader)


def test_a_lone_owner_gives_way_when_a_split_heals(cluster):
    prepare(cluster)
    leader, _, lone = start(cluster)
    cluster.isolate(lone)
    others = ", ".join(f'"{node}-eth0"' for node in cluster.nodes if node is not lone)
    rules = f'iifname "{lone}-eth0" oifname {{ {others} }} drop; iifname {{ {others} }} oifname "{lone}-eth0" drop;'
    cluster.switch.run("nft", f"table bridge split {{ chain c {{ type filter hook forward priority 0; {rules} }}; }}").expect()
    wait_until_alone(cluster, lone)
    # Only ARP passes again, so gossip can't help.
    cluster.switch.run("nft", "delete table bridge split").expect()
    wait("the node to find the owner", lambda: hears_owner(lone))
    hardware = leader.run("ip", "-brief", "link", "show", "eth0").expect().split()[2]
    assert hardware in cluster.client.run("ip", "neighbour", "show", VIP).expect()
    assert cluster.owners() == [leader]


def test_a_second_interface_on_the_link_is_no_other_owner(cluster):
    prepare(cluster)
    for node in cluster.nodes:
        cluster.plug(node, "eth1")
        node.ip("link set eth1 up")
    leader, *standbys = start(cluster)
    for node in standbys:
        node.kill()
    wait_until_alone(cluster, leader)
    begun = leader.status()["uptimeSeconds"]
    wait("several announcements", lambda: leader.status()["uptimeSeconds"] > begun + 3)
    assert "another machine has the VIP" not in leader.process.output


def test_an_owner_without_its_inner_link_serves_and_says_how_to_replace_it(cluster):
    prepare(cluster)
    cluster.switch.ip("link add br1 type bridge", "link set br1 up")
    for node in cluster.nodes:
        cluster.plug(node, "eth1", f"{node.address.replace('.0.', '.2.')}/24", bridge="br1")
    cluster.config["vip"] = [{"address": VIP, "interface": "eth0"}, {"address": "10.80.2.100", "interface": "eth1"}]
    leader, *standbys = start(cluster)
    for node in standbys:
        node.kill()
    wait_until_alone(cluster, leader)
    cluster.cable(leader, "down", "eth1")
    wait("the advice", lambda: leader.reports("eth1 has no carrier", "if one runs, stop Triad here"))
    assert cluster.serves(VIP) and "no longer serves alone" not in leader.process.output


def test_without_the_key_the_survivor_names_it(cluster, ownership):
    prepare(cluster)
    cluster.start(leadership=None)
    leader = cluster.owner()
    for node in cluster.standbys():
        node.kill()
    wait("the advice", lambda: leader.reports("force-leader", 'withoutQuorum: "serve"'))
    assert not ownership.owners() and not (leader.folder / "data/survivor").exists()


def test_check_says_where_the_key_is_useless_or_risky(cluster):
    prepare(cluster)
    node = cluster.nodes[0]

    def check(**sections):
        node.configure(**sections)
        return node.triad("check", node.file).expect()

    assert "withoutQuorum" not in check()
    assert "has no effect" in check(vip=cluster.config["vip"] | {"routed": True})
    assert "database" in check(frontends=None, backends=None)
    node.ip("route delete default")
    assert "has no effect: this machine has no default route" in check()


@pytest.mark.parametrize("vip", [VIP, VIP6])
def test_the_kernel_of_a_killed_leader_refuses_no_visitor(cluster, vip):
    prepare(cluster, vip=vip)
    cluster.lengthen_lease()
    cluster.start(leadership=None)
    # The rules follow a reload.
    leader = cluster.owner()
    leader.reload(frontends=[{"name": "http", "port": 81, "backend": "api"}]).expect()
    wait("the rule", lambda: "tcp sport 81 drop" in leader.run("nft", "list", "ruleset").out)
    with cluster.client.entered(), pytest.raises(ConnectionRefusedError):
        socket.create_connection((vip, 80), timeout=30)
    leader.kill()
    with cluster.client.entered(), pytest.raises(TimeoutError):
        socket.create_connection((vip, 81), timeout=0.3)
