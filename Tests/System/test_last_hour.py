"""The status page's last hour counts every request, on all nodes, across the owner's death and a rolling restart."""

import re

import pytest

from harness import wait

pytestmark = pytest.mark.slow


def shown(node):
    """The cluster's requests, and the kinds of its moves, latest first."""
    page = node.get(f"{node.url}/")
    return re.findall(r"<b>Requests</b> (\d+)", page)[:1] + re.findall(r"</time> <b [^>]*>(failover|handover)<", page)


def serve(cluster, nodes, *expected):
    # A node counts a peer's requests once it has heard that peer for three seconds.
    wait("warm nodes", lambda: all(node.status()["uptimeSeconds"] > 7 for node in nodes))
    assert all(cluster.serves() for _ in range(50))
    wait(f"{expected} on the pages", lambda: all(shown(node) == list(expected) for node in nodes))


def test_the_hour_survives_a_failover_and_a_rolling_restart(cluster):
    cluster.start_api()
    cluster.lengthen_lease(2)
    nodes = cluster.start()
    serve(cluster, nodes, "50")
    first, others = cluster.owner(), cluster.standbys()
    first.kill()
    wait("the mark", lambda: all("failover" in shown(node) for node in others))
    serve(cluster, others, "100", "failover")
    first.start()
    cluster.wait_until_healthy()
    first.triad("restart", "--at-once").expect()
    wait("the hour on all nodes", lambda: all(shown(node) == ["100", "handover", "failover"] for node in nodes))
    first.apply("--at-once", timeouts={"server": "41s"}).expect()
    first.triad("rollback").expect()
    wait("the rollback's mark", lambda: all("revision 3 (rollback to 1): " in node.get(f"{node.url}/") for node in nodes))


def test_the_hour_has_the_traffic_of_an_older_owner(cluster, previous):
    cluster.start_api()
    cluster.lengthen_lease(2)
    current, cluster.binary = cluster.binary, previous
    cluster.start()
    cluster.binary = current
    node = cluster.standbys()[0]
    node.process.stop()
    node.start()
    cluster.wait_until_healthy()
    serve(cluster, [node], "50")
