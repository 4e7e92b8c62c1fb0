"""Two machines are a cluster (cluster/docs/pair.md). `cluster/compare --pair` measures the times."""

import re
import shutil
from contextlib import closing, contextmanager

import pytest

from harness import SERVERS, TOKEN, VIP, wait
from harness.inbox import Inbox
from harness.operations import agree_on_server
from harness.site import GOOD
from test_canary import complete, servers, wait_for_cleanup
from test_runbook import lose, releases, start_service
from test_survivor import KEY, ROUTER, VIP6, has_served_alone, has_tested, hears_owner, hide, prepare, start, wait_until_alone

pytestmark = pytest.mark.needs("nft")


def start_pair(cluster, vip=VIP, **sections):
    """Returns the owner and the standby."""
    prepare(cluster, 2, vip)
    return start(cluster, **sections)


def power_off(cluster, node):
    node.freeze()
    cluster.cable(node, "down")
    node.kill()


def power_on(cluster, node):
    node.run("nft", "flush ruleset").expect()
    wait("the VIP to expire", lambda: cluster.config["vip"]["address"] not in node.run("ip", "address").out)
    cluster.cable(node, "up")
    node.start()


def wait_until_well(*nodes):
    wait("all to be well", lambda: all(node.sees(nodes) and "all is well" in node.triad("status").out for node in nodes))


@contextmanager
def unnoticed(cluster, owner, vip=VIP):
    """Asserts that the owner keeps the VIP and its connections during the block, and that no request fails."""
    host = f"[{vip}]" if ":" in vip else vip
    before = releases(owner)
    with cluster.connection_survives(host), cluster.no_request_fails(f"http://{host}/", rate=20):
        yield
    assert releases(owner) == before and cluster.owners() == [owner]


def invite(node, *options):
    return node.triad("invite", *options).expect("triad join t").split("triad join ")[1].split()[0]


def join(node, code, *options):
    node.url = "http://127.0.0.1:8084"
    return node.triad("join", code, "--directory", node.folder, *options)


def members(node):
    return [one["id"] for one in node.status()["nodes"]]


@pytest.mark.parametrize("ownership", [VIP, pytest.param(VIP6, marks=pytest.mark.slow)], indirect=True)
def test_the_standby_dies_and_returns_unnoticed(cluster, ownership):
    with closing(Inbox(cluster.client)) as inbox:
        owner, standby = start_pair(cluster, ownership.vip, alerts={"command": inbox.command, "after": "2s"})
        wait_until_well(owner, standby)
        with unnoticed(cluster, owner, ownership.vip):
            power_off(cluster, standby)
            wait("the alert", lambda: inbox.has(f"node {owner} serves alone"))
            remedy = f"`triad forget {standby}`"
            (problem,) = owner.status()["problems"]
            assert remedy in problem
            assert owner.get(f"{owner.url}/ready") == "ready\n"
            for command in (["drain", "api/api_1"], ["ban", "192.0.2.7"], ["apply", cluster.save(workers=1)]):
                owner.triad(*command).expect(remedy, code=1)
            assert len(inbox.posts) == 1, inbox.posts
            power_on(cluster, standby)
            wait_until_well(owner, standby)
    standby.triad("weight", "api/api_1", "7").expect()
    agree_on_server(cluster.nodes, "api_1", weight=7)
    assert ownership.history() == [owner]


@pytest.mark.parametrize("fault", ["dies", "freezes"])
def test_the_standby_replaces_an_owner_and_keeps_the_vip(cluster, ownership, fault):
    former, successor = start_pair(cluster)
    if fault == "dies":
        power_off(cluster, former)
    else:
        former.freeze()
    wait_until_alone(cluster, successor)
    with unnoticed(cluster, successor):
        if fault == "dies":
            power_on(cluster, former)
        else:
            former.thaw()
        wait_until_well(former, successor)
    assert ownership.history() == [former, successor]


@pytest.mark.parametrize("where", ["at its cable", "behind its switch"])
def test_an_owner_that_was_cut_off_gives_way(cluster, where):
    """Both machines answer for a moment, so the test has no record of ownership."""
    former, successor = start_pair(cluster)
    cut, repair = ("down", "up") if where == "at its cable" else ("nomaster", "master br0")
    cluster.cable(former, cut)
    wait_until_alone(cluster, successor)
    wait("the former owner to miss its partner", lambda: not former.status()["quorum"])
    with unnoticed(cluster, successor):
        cluster.cable(former, repair)
        wait_until_well(former, successor)


def test_each_machine_is_stopped_in_order(cluster, ownership):
    first, second = start_pair(cluster, timeouts={"drain": "1s"})
    with cluster.no_request_fails(rate=20):
        for stopped, other in ((second, first), (first, second)):
            assert stopped.process.stop() == 0
            wait_until_alone(cluster, other)
            stopped.start()
            wait_until_well(first, second)
    assert ownership.history() == [first, second]


def test_a_firewall_between_the_nodes_leaves_one_owner(cluster, ownership):
    owner, standby = start_pair(cluster)
    with unnoticed(cluster, owner):
        cluster.isolate(owner)
        wait_until_alone(cluster, owner)
        wait("the standby to find the owner", lambda: hears_owner(standby))
        standby.triad("forget", owner.name, "--yes").expect("doesn't own the VIP", code=1)
        cluster.heal()
        wait_until_well(owner, standby)
    assert ownership.history() == [owner] and not has_served_alone(standby)


def backdate(node):
    """Makes the two times in the node's record (Survivor/SurvivorRecord.swift) a millisecond after 1970."""
    file = node.folder / "data/survivor"
    record, count = re.subn(rb"\A\x01([\x80-\xff]{5}[\x00-\x7f]){2}", b"\1\1\1", file.read_bytes())
    assert count == 1
    file.write_bytes(record)


def test_either_machine_serves_alone_long_after_a_power_cut(cluster, ownership):
    owner, standby = start_pair(cluster)
    owner.triad("ban", "192.0.2.7").expect()
    for node in (standby, owner):
        node.freeze()
    for node in (standby, owner):
        power_off(cluster, node)
    for node in (owner, standby):
        backdate(node)
        power_on(cluster, node)
        wait_until_alone(cluster, node)
        node.triad("bans").expect("192.0.2.7")
        power_off(cluster, node)


def test_a_server_that_only_the_owner_reaches_stays_in_use(cluster):
    owner, standby = start_pair(cluster)
    with unnoticed(cluster, owner):
        cluster.cut([standby], [cluster.servers])
        wait("the standby's failed check", lambda: owner.reports(f"node {standby} reaches none of the servers"))
        owner.triad("weight", "api/api_1", "7").expect()
        agree_on_server(cluster.nodes, "api_1", weight=7, health="up")


def test_a_pair_is_restarted_with_a_canary_but_not_downgraded(cluster, site, previous):
    cluster.host("router", ROUTER)
    for node in cluster.add_nodes(2):
        node.ip(f"route add default via {ROUTER}")
        node.install(cluster.binary)
    site.start(leadership=KEY, timeouts={"drain": "1s"}, **servers(GOOD))
    owner, (standby,) = cluster.owner(), cluster.standbys()
    assert {site.ask() for _ in range(320)} == {str(GOOD)}
    with site.crowd() as outcomes:
        site.wait_for_rates()
        command = owner.spawn_triad("restart")
        wait("the canary", lambda: "jhash" in owner.run("nft", "list", "ruleset").out or not command.running)
        assert command.running and complete(site, command, standby) == 0 and "canary passed" in command.output, command.output
        assert [line.split()[0] for line in command.output.splitlines()[-2:]] == [standby.name, owner.name]
        wait_for_cleanup(cluster)
        cluster.wait_until_healthy()
    assert set(outcomes) == {str(GOOD)}
    for node in cluster.nodes:
        node.install(previous)
    owner.run(cluster.binary, "restart", TRIAD_TOKEN=TOKEN).expect("can't run a pair", "nothing was restarted", code=1)


def test_the_owner_hands_over_and_is_evacuated(cluster, ownership):
    first, second = start_pair(cluster)
    with cluster.no_request_fails(rate=20):
        with cluster.connection_survives():
            cluster.handover(second)
        second.triad("evacuate", second.name, "--wait", "1m").expect("may go down")
        first.triad("evacuate", first.name).expect("must not go down", code=1)
        power_off(cluster, second)
        wait("the reason", lambda: first.reports("serves alone", "it is evacuated"))
        assert "all is well" not in first.triad("status").expect("serves alone")
        power_on(cluster, second)
        cluster.wait_until_healthy()
        first.triad("restore", second.name).expect()
        wait_until_well(first, second)
    assert ownership.history() == [first, second, first]


def test_the_status_says_beforehand_that_the_network_prevents_a_failover(cluster):
    prepare(cluster, 2)
    hide(cluster)
    cluster.nodes[1].ip("route delete default")
    n1, n2 = cluster.start()
    n2.triad("check", n2.file).expect("this node can't take over", "no default route")
    wait("the missing router", lambda: n2.reports("node n2 won't take over", "no default route"))
    n2.ip(f"route add default via {ROUTER}")
    wait("the hidden owner", lambda: all(node.reports("the standby won't take over", "port isolation") for node in (n1, n2)))


def start_alone(cluster, count):
    """Starts the first node as a cluster of one. The other machines are empty."""
    prepare(cluster, count)
    first = cluster.nodes[0]
    cluster.config |= {"nodes": cluster.members([first]), "leadership": None}
    cluster.start([first])
    return cluster.nodes


def test_one_machine_grows_into_a_pair_and_then_into_three(cluster, ownership):
    n1, n2, n3 = start_alone(cluster, 3)
    n1.triad("invite", "--pair").expect("two owners", "`triad forget`", 'balance: "single"')
    code = invite(n1, "--pair")
    with unnoticed(cluster, n1):
        join(n2, code).expect("is node n2")
        join(n3, code).expect("another machine has used this code", code=1)
        start_service(n2)
        wait_until_well(n1, n2)
        # One revision has added the node and the key.
        assert n2.triad("show", "2").expect('"n2"', "withoutQuorum") == n1.file.read_text()
        n1.triad("invite", "--pair").expect("omit --pair", code=1)
        join(n3, invite(n2)).expect("is node n3", "keeps leadership.withoutQuorum")
        start_service(n3)
        wait_until_well(n1, n2, n3)
    assert "withoutQuorum" in n3.file.read_text()


def test_a_machine_that_waits_for_a_third_makes_a_pair_which_a_witness_joins(cluster, ownership):
    n1, n2, n3 = start_alone(cluster, 3)
    with unnoticed(cluster, n1):
        join(n2, invite(n1)).expect("waits for another machine", "triad invite --pair")
        start_service(n2)
        wait("the advice", lambda: n1.reports("n2 has joined and waits", "`triad invite --pair`"))
        code = invite(n1, "--pair")
        assert "waits for" not in join(n2, code).expect("is node n2")
        wait_until_well(n1, n2)
        join(n3, invite(n1), "--witness").expect("is node n3", "a witness")
        start_service(n3)
        wait_until_well(n1, n2, n3)
    assert "votesOnly" in n1.file.read_text()


def test_three_nodes_shrink_to_a_pair_with_consent(cluster, ownership):
    prepare(cluster)
    owner, standby, leaving = start(cluster)
    pair = cluster.members(node for node in cluster.nodes if node is not leaving)
    with unnoticed(cluster, owner):
        owner.apply("--yes", nodes=pair, leadership=None).expect("withoutQuorum", "witness", code=1)
        owner.apply("--no-canary", nodes=pair).expect("leaves a pair", "--yes", code=1)
        owner.apply("--no-canary", "--yes", nodes=pair).expect()
        wait("the removal", lambda: leaving.reports("doesn't belong to the cluster"))
        leaving.process.stop()
        wait_until_well(owner, standby)
        power_off(cluster, standby)
        wait_until_alone(cluster, owner)


def test_the_survivor_forgets_its_partner_which_returns_only_by_a_join(cluster, ownership):
    lost, survivor = start_pair(cluster)
    lost.apply("--no-canary", timeouts={"server": "41s"}).expect()
    survivor.triad("forget", lost.name, "--yes").expect(f"{lost} is reachable", code=1)
    lost.triad("weight", "api/api_1", "7").expect()
    power_off(cluster, lost)
    wait_until_alone(cluster, survivor)
    with unnoticed(cluster, survivor):
        wait("the remedy", lambda: survivor.reports("triad forget"))
        survivor.triad("forget", lost.name).expect("switched off", "--yes", code=1)
        survivor.triad("forget", survivor.name, "--yes").expect("itself", code=1)
        survivor.triad("forget", "n7", "--yes").expect("there is no node n7", code=1)
        remote = {"TRIAD_URL": survivor.address, "TRIAD_TOKEN": TOKEN}
        cluster.client.run(cluster.binary, "forget", lost.name, "--yes", **remote).expect("privileged", code=1)
        assert len(members(survivor)) == 2
        survivor.triad("forget", lost.name, "--yes").expect("continues as a cluster of one")
        wait_until_well(survivor)
        assert survivor.servers()[0]["weight"] == 7 and "41s" in survivor.file.read_text()
        survivor.triad("rollback", "--yes").expect(f"{lost}, which was forgotten", code=1)
        survivor.triad("weight", "api/api_1", "8").expect()

        power_on(cluster, lost)
        wait("the old disk to learn of it", lambda: lost.reports("it was removed", "triad invite --pair"))
        assert members(survivor) == [survivor.name]

        lose(lost)
        join(lost, invite(survivor, "--pair")).expect(f"is node {lost}")
        start_service(lost)
        wait_until_well(lost, survivor)
    agree_on_server(cluster.nodes, "api_1", weight=8)
    wait("the tests of the link", lambda: all(has_tested(node, cluster.nodes) for node in cluster.nodes))
    power_off(cluster, survivor)
    wait_until_alone(cluster, lost)


def test_a_node_with_an_empty_disk_forgets_nobody(cluster):
    owner, standby = start_pair(cluster)
    for node in (standby, owner):
        power_off(cluster, node)
    shutil.rmtree(standby.folder / "data")
    power_on(cluster, standby)
    wait("the refusal", lambda: "empty data directory" in standby.triad("forget", owner.name, "--yes").err)
    assert len(members(standby)) == 2


def test_nodes_that_have_forgotten_each_other_report_it_and_stay_apart(cluster):
    first, second = start_pair(cluster)
    cluster.cable(first, "nomaster")
    for node, other, weight in ((first, second, 7), (second, first, 8)):
        wait("the advice", lambda node=node, other=other: node.reports(f"`triad forget {other}`"))
        node.triad("forget", other.name, "--yes").expect()
        node.triad("weight", "api/api_1", str(weight)).expect()
    cluster.cable(first, "master br0")
    wait("both reports", lambda: all(node.reports("both nodes have forgotten each other") for node in cluster.nodes))
    assert [(members(node), node.servers()[0]["weight"]) for node in (first, second)] == [([first.name], 7), ([second.name], 8)]


def test_check_refuses_what_needs_a_quorum(cluster):
    prepare(cluster, 2)
    node = cluster.nodes[0]
    for reason, sections in {
        'balance: "single"': {"backends": [{"name": "api", "balance": "single", "servers": [f"{SERVERS}:8080"]}]},
        "`routed`": {"vip": cluster.config["vip"] | {"routed": True}},
    }.items():
        node.configure(**sections)
        node.triad("check", node.file).expect("a pair can't use", reason, "three nodes", code=1)
    node.configure(frontends=None, backends=None)
    node.triad("check", node.file).expect("database")
