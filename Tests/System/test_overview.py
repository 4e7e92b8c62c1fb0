"""Every node shows the state of all nodes: their traffic, their fencing, their drains, and whether they reach the gateway."""

import shutil
import time

import pytest

from harness import wait
from harness.operations import agree, member, prepare, server

pytestmark = [pytest.mark.needs("nft", "curl"), pytest.mark.usefixtures("ownership")]


@pytest.fixture(autouse=True)
def servers(cluster):
    prepare(cluster)


def test_every_node_shows_the_traffic_of_the_owner_and_who_took_over(cluster):
    def metrics(status, node):
        return {"requests": 0, "requestsPerSecond": 0} | (member(status, node).get("figures") or {})

    def shows_traffic(status):
        node, total, api = metrics(status, owner), status["clusterTraffic"], server(status, "api_1").get("cluster")
        return (
            (node["requests"] > 100 and node["requestsPerSecond"] > 20 and node["ageMs"] < 3000 and node["leaseLowMs"] > 0)
            and (api["requests"] > 10 and api["requestsPerSecond"] > 5 and 0 < api["p50Ms"] <= api["p99Ms"])
            and (total["requestsPerSecond"] > 20 and "ageMs" in total and status["leaderSinceSeconds"] > 0)
        )

    def shows_takeover(status):
        old, new = metrics(status, owner), metrics(status, successor)
        moves = [event for event in status["events"] + status["eventsElsewhere"] if event["kind"] == "vip-moved"]
        moved = any(move["node"] == successor.name and move["text"].startswith(f"{owner} → {successor}: ") for move in moves)
        return moved and old["ageMs"] > 1500 and old["requests"] > 100 and new["requestsPerSecond"] > 20

    nodes = cluster.start()
    owner, standbys = cluster.owner(), cluster.standbys()
    cluster.load("--new-connections")
    agree(nodes, "the traffic", shows_traffic)
    api = server(wait("a status", standbys[0].status), "api_1")
    assert api["requests"] == 0 and api["byNode"][owner.name]["requests"] > 0
    owner.kill()
    successor = cluster.owner()
    agree(standbys, "the takeover", shows_takeover)


def test_every_node_shows_who_has_no_gate_and_who_drains(cluster, tmp_path):
    (tools := tmp_path / "tools").mkdir()
    for tool in ("ip", "env"):
        (tools / tool).symlink_to(shutil.which(tool))
    n1, n2, n3 = nodes = cluster.nodes
    for node in nodes:
        node.configure()
        node.start(*(["env", f"PATH={tools}"] if node is n3 else []))
    cluster.wait_until_healthy()
    # Any node may be the next owner, so the cluster is as slow as the node without nft.
    agree(nodes, "the gates", lambda status: [one["gate"] for one in status["nodes"]] == [True, True, False])
    agree(nodes, "the fencing", lambda status: status["fencing"] == "wait")
    wait("the reports", lambda: all(node.reports("node n3 has no gate (", "1.3s longer") for node in nodes))
    assert n3.reports("nft")
    n3.kill()
    agree([n1, n2], "the fencing", lambda status: status["fencing"] == "gate")

    owner = cluster.owner()
    with cluster.connection_survives():
        cluster.handover(n2 if owner is n1 else n1)
        agree([n1, n2], "the drain", lambda status: member(status, owner)["draining"])
    agree([n1, n2], "the end of the drain", lambda status: not member(status, owner)["draining"])


def test_a_leader_that_does_not_reach_the_gateway_hands_over_for_good(cluster, ownership):
    gateway, hold = cluster.host("gateway", "10.80.0.1"), 3
    nodes = cluster.start(leadership={"gateway": gateway.address, "fitnessHold": f"{hold}s"})
    agree(nodes, "the fitness", lambda status: not any(one["unfit"] for one in status["nodes"]))
    first, other = cluster.owner(), cluster.standbys()[0]
    cluster.cut([gateway], [first], one_way=True)
    wait("the fault", lambda: member(other.status(), first)["unfit"] == ["gateway"])
    wait("its report", lambda: other.reports(f"node {first} doesn't reach the gateway {gateway.address}"))
    second, term = ownership.owner(besides=first), agree(nodes, "the new leader")["term"]
    cluster.heal()
    agree(nodes, "the end of the fault", lambda status: member(status, first)["unfit"] == [])
    # A move back would have begun by then.
    time.sleep(hold + 1)
    assert ownership.owner() is second and agree(nodes, "the leader")["term"] == term
