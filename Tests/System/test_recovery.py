"""Operators recover from dead machines and from lost or damaged data, and the VIP never has two owners."""

import shutil

import pytest

from harness import SERVERS, wait
from harness.operations import agree, agree_on_server, member, prepare, server

pytestmark = [pytest.mark.needs("nft"), pytest.mark.usefixtures("ownership")]


def wait_until_voting(node):
    wait(f"{node} to vote", lambda: "takes part in elections" in str(node.status()["events"]))


def test_a_dead_machine_is_replaced_by_one_with_another_address(cluster, ownership):
    prepare(cluster)
    nodes = cluster.start()
    leader, (other, replaced) = cluster.owner(), cluster.standbys()
    other.triad("weight", "api/api_1", "7").expect()
    before = agree_on_server(nodes, "api_1", weight=7)
    with cluster.no_request_fails():
        replaced.kill()
        shutil.rmtree(replaced.folder / "data")
        replaced.ip(f"address del {replaced.address}/24 dev eth0", "address add 10.80.0.31/24 dev eth0")
        replaced.address = "10.80.0.31"
        cluster.config["nodes"] = cluster.members(nodes)
        other.reload().expect()
        wait("the difference", lambda: member(leader.status(), other)["configDiffers"] == ["nodes"])
        wait("its report", lambda: leader.reports(f"node {other} uses a different configuration file; what differs: nodes"))
        leader.reload().expect()
        replaced.configure()
        replaced.start()
        agree(nodes, "the members", lambda status: all(one["alive"] and not one["configDiffers"] for one in status["nodes"]))
        agree_on_server(nodes, "api_1", weight=7)
        wait_until_voting(replaced)
    after = agree(nodes, "the leader")
    assert (after["leader"], after["term"]) == (leader.name, before["term"])
    assert ownership.history() == [leader]

    # Without the leader, the new machine is half of the majority.
    leader.process.popen.kill()
    assert agree([other, replaced], "a new leader")["term"] > before["term"]
    ownership.owner(besides=leader)


def test_a_leader_that_returns_with_an_empty_disk_undoes_no_change(cluster, ownership):
    prepare(cluster, fencing="wait")
    nodes = cluster.start()
    leader = cluster.owner()
    for change in ("weight api/api_1 7", "drain api/api_2", f"add api/added {SERVERS}:8089"):
        leader.triad(*change.split()).expect()
    index = wait("a status", leader.status)["state"]["index"]
    leader.kill()
    shutil.rmtree(leader.folder / "data")
    leader.start()
    status = agree(nodes, "a later state", lambda status: status["state"]["index"] > index)
    assert server(status, "api_1")["weight"] == 7 and server(status, "api_2")["admin"] == "drain" and server(status, "added")

    # The node votes again: without its vote, the next failure would leave no majority.
    wait_until_voting(leader)
    lost = cluster.standbys()[0] if cluster.owner() is leader else cluster.owner()
    lost.kill()
    agree([node for node in nodes if node is not lost], "a leader")
    ownership.owner(besides=lost)


def test_a_damaged_log_is_refused_and_the_node_rejoins_without_it(cluster):
    prepare(cluster)
    nodes = cluster.start()
    leader, node = cluster.owner(), cluster.standbys()[0]
    for weight in range(1, 21):
        leader.triad("weight", "api/api_1", str(weight)).expect()
    agree_on_server(nodes, "api_1", weight=20)
    node.kill()
    # The records after the middle prove that the damaged one was durable, and no interrupted write.
    log = bytearray((node.folder / "data/log").read_bytes())
    log[len(log) // 2] ^= 0x55
    (node.folder / "data/log").write_bytes(log)
    node.start()
    wait(f"{node} to exit", lambda: not node.process.running)
    assert node.process.popen.returncode == 1 and "data/log" in node.process.output.splitlines()[-1]

    (node.folder / "data").rename(node.folder / "damaged")
    node.kill()
    node.start()
    cluster.wait_until_healthy()
    agree_on_server(nodes, "api_1", weight=20)


def test_the_last_survivor_is_forced_to_lead_until_the_others_return(cluster, ownership):
    prepare(cluster, fencing="wait")
    survivor, *others = cluster.start()
    force = ["force-leader", "--node", survivor.name, "--i-accept-two-owners"]
    survivor.triad(*force).expect("the cluster has a quorum", code=1)
    others[0].triad(*force).expect(f"http://{survivor.address}:8084", code=1)
    survivor.triad(*force[:-1]).expect("two nodes own the VIP", code=2)

    for node in others:
        node.kill()
    wait("the loss of the quorum", lambda: not survivor.status()["quorum"] and not ownership.owners())
    wait("the others to be unreachable", lambda: not any(member(survivor.status(), node)["alive"] for node in others))
    survivor.triad(*force).expect()
    assert ownership.owner() is survivor
    status = wait("a status", survivor.status)
    assert status["forced"] and status["problems"][0].startswith(f"FORCED: {survivor} owns the VIP")
    assert any(event["kind"] == "leader-forced" for event in status["events"])
    assert "\ntriad_leader_forced 1\n" in survivor.get(f"{survivor.url}/metrics")
    assert "FORCED" in survivor.triad("status").out
    wait("a response", cluster.serves)

    for node in others:
        node.start()
    wait("the end of the forced leadership", lambda: not survivor.status()["forced"])
    cluster.wait_until_healthy()
    events = agree(cluster.nodes, "a leader")["events"]
    assert any(event["kind"] == "leader-forced" and "no longer forced" in event["text"] for event in events)
