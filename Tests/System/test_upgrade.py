"""A cluster is upgraded from the previous release under load, fails over between the versions, and is downgraded again.
An older release is refused.
"""

from pathlib import Path

import pytest

from harness import SERVERS, wait
from harness.network import run
from harness.operations import agree_on_server

BANNED, LEASE = "192.0.2.7", 3


def version(binary):
    return run(binary, "version").expect().split()[1]


def restart_with(cluster, binary, *nodes):
    for node in nodes:
        node.install(binary)
    # The previous release isn't optimized, so a canary would find it slower.
    nodes[0].triad("restart", *(node.name for node in nodes), "--at-once").expect()
    wait("the version", lambda: all(node.status()["version"] == version(binary) for node in nodes))
    cluster.wait_until_healthy()


def expect_shared_state(cluster, leader):
    """All nodes have the earlier changes, accept new ones from this leader, and renew its lease."""
    cluster.handover(leader)
    elected = leader.status()
    number = next(cluster.numbers)
    sender = cluster.standbys()[0]
    address, network = f"{SERVERS}:{8081 + number % 2}", f"198.51.100.{number}"
    sender.triad("deploy", "api", address, "--watch", "0s").expect()
    sender.triad("weight", f"api/{address}", str(number)).expect()
    agree_on_server(cluster.nodes, address.replace(":", "_"), weight=number)
    for node in cluster.nodes:
        node.triad("ban", network, "--owner", node.name).expect()
    sender.apply("--no-canary", timeouts={"server": f"{40 + number}s"}).expect()
    wait("the revision", lambda: cluster.uses(timeouts={"server": f"{40 + number}s"}))
    leader.triad("edit", "--no-canary", EDITOR=f"sed -i s/{40 + number}s/{140 + number}s/").expect()
    wait("the edit", lambda: cluster.uses(timeouts={"server": f"{140 + number}s"}))
    wait("equal digests", lambda: not any(peer["configDiffers"] for node in cluster.nodes for peer in node.status()["nodes"]))
    wait("the end of the first lease", lambda: leader.status()["uptimeSeconds"] > elected["uptimeSeconds"] + LEASE + 1)
    assert cluster.owners() == [leader] and leader.status()["term"] == elected["term"], f"{leader} has lost its lease"
    for node in cluster.nodes:
        assert [server["address"] for server in node.servers()] == [address]
        bans = node.triad("bans").expect()
        assert BANNED in bans and bans.count(network) == 3
        drops = node.status()["gossip"]["drops"]
        assert not drops.get("undecodable") and not drops.get("malformed"), (node, drops)


def fail_over(cluster, ownership, owner):
    assert ownership.owner() is owner
    owner.kill()
    ownership.owner(besides=owner)
    wait("service", cluster.serves)
    owner.start()
    cluster.wait_until_healthy()


@pytest.mark.long
def test_an_upgrade_failovers_and_a_downgrade(cluster, ownership, previous):
    cluster.lengthen_lease(LEASE)
    cluster.start_api(1), cluster.start_api(2, port=8081), cluster.start_api(3, port=8082)
    n1, n2, n3 = cluster.add_nodes()
    for node in cluster.nodes:
        node.install(previous)
    cluster.start()
    n1.triad("ban", BANNED).expect()
    n1.triad("deploy", "api", f"{SERVERS}:8081", "--watch", "0s").expect()

    with cluster.no_request_fails(rate=20):
        restart_with(cluster, cluster.binary, n1)
        expect_shared_state(cluster, leader=n1)
    # The survivors run the previous release.
    fail_over(cluster, ownership, n1)

    with cluster.no_request_fails(rate=20):
        restart_with(cluster, cluster.binary, n2)
        expect_shared_state(cluster, leader=n3)
    # The survivors run the current version.
    fail_over(cluster, ownership, n3)

    with cluster.no_request_fails(rate=20):
        restart_with(cluster, cluster.binary, n3)
        expect_shared_state(cluster, leader=n2)
        restart_with(cluster, previous, n1, n2, n3)
        expect_shared_state(cluster, leader=n1)


def test_an_upgrade_that_makes_a_guard_hold_needs_consent_once(cluster, previous):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.install(previous)
    node.write("staff", "ann:{PLAIN}a\n")
    rules = [{"path": "/api", "backend": "api"}, {"users": "staff"}]
    cluster.start(frontends=[{"name": "http", "port": 80, "backend": "api", "rules": rules}])
    node.install(cluster.binary)
    node.triad("restart").expect(
        "frontends[0].rules[1]", 'unless: { path: "/api" }', "triad explain", "nothing was restarted", code=1
    )
    assert node.status()["version"] == version(previous)
    node.triad("restart", "--yes").expect("frontends[0].rules[1]")
    wait("the version", lambda: node.status()["version"] == version(cluster.binary))
    assert "rules[1]" not in node.triad("restart").expect()


def test_no_node_restarts_with_a_placeholder_that_this_version_refuses(cluster, previous):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.install(previous)
    rules = [{"path": "/origin", "unless": {"header": {"X-Origin-Key": "${ORIGIN_KEY}"}}, "answer": 403}]
    cluster.start(frontends=[{"name": "http", "port": 80, "backend": "api", "rules": rules}])
    node.install(cluster.binary)
    node.triad("restart", "--yes").expect("${ORIGIN_KEY}", "can't read the configuration", code=1)
    assert node.status()["version"] == version(previous)


@pytest.mark.needs("openssl")
def test_no_node_restarts_with_markup_in_its_client_ca(cluster, previous):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.install(previous)
    certificate = cluster.certify("shop", "DNS:shop.example")
    node.write("clients.pem", f"<ca>\n{Path(certificate['file']).read_text()}</ca>\n")
    https = {"name": "https", "port": 443, "tls": {"clientCA": "clients.pem"}, "backend": "api"}
    cluster.start(frontends=[*cluster.config["frontends"], https], certificates=[certificate])
    node.install(cluster.binary)
    node.triad("restart", "--yes").expect("clients.pem", "can't read the configuration", code=1)
    assert node.status()["version"] == version(previous)


def test_an_upgrade_that_ends_failing_open_needs_consent_once(cluster, previous):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.install(previous)
    cluster.start()
    backend = cluster.config["backends"][0]
    node.reload(backends=[backend | {"check": {"path": "/missing"}}]).expect()
    wait("the failed check", lambda: node.servers()[0]["reason"].startswith("HTTP 404") and node.servers()[0]["health"] == "down")
    node.install(cluster.binary)
    node.triad("restart").expect("backend api", "HTTP 404", "nothing was restarted", code=1)
    assert node.status()["version"] == version(previous) and cluster.serves()
    node.triad("restart", "--yes").expect("backend api")
    wait("the version", lambda: node.status()["version"] == version(cluster.binary))
    assert "HTTP 404" not in node.triad("restart").expect()


@pytest.mark.slow
@pytest.mark.parametrize("release", [pytest.param(one, marks=pytest.mark.release(one)) for one in ("0.2.294", "0.2.1660")])
def test_an_older_release_is_refused_and_does_no_harm_beside_this_one(cluster, ownership, previous, release):
    def change_and_fail_over(weight):
        wait("a change", lambda: ownership.owner().triad("weight", "api/api_1", str(weight)).code == 0)
        owner = ownership.owner()
        owner.kill()
        owner.start()
        wait("the change", lambda: [one["weight"] for one in ownership.owner().servers()] == [weight] and cluster.serves())

    cluster.start_api()
    for node in cluster.add_nodes():
        node.install(previous)
    cluster.start()
    first = cluster.owner()
    first.install(cluster.binary)
    first.triad("restart").expect("nothing was restarted", "upgrade to 0.2.2059 first", "stop all nodes", code=1)
    assert [node.status()["version"] for node in cluster.nodes] == [version(previous)] * 3

    old = [first, *cluster.standbys()]
    while old:
        node = old.pop(0)
        node.install(cluster.binary)
        node.process.stop()
        node.start()
        for other in old:
            wait("the problem", lambda n=node, other=other: n.reports("a release before 0.2.2059", other.name))
        change_and_fail_over(weight=7 + len(old))
    cluster.wait_until_healthy()
    agree_on_server(cluster.nodes, "api_1", weight=7)
