"""A cluster is upgraded from the previous release under load, fails over between the versions, and is downgraded again.
Every earlier release can be upgraded directly.
"""

import os
import shutil
import time

import pytest

from harness import ROOT, SERVERS, wait
from harness.network import run
from harness.operations import agree_on_server

BANNED, LEASE = "192.0.2.7", 3
RELEASES = [line.split()[0] for line in (ROOT / "Tests/Releases/list").read_text().splitlines() if line[:1].isdigit()]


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
    sender.triad("weight", f"api/{SERVERS}_8081", str(number)).expect()
    agree_on_server(cluster.nodes, f"{SERVERS}_8081", weight=number)
    sender.apply("--no-canary", timeouts={"server": f"{40 + number}s"}).expect()
    wait("the revision", lambda: cluster.uses(timeouts={"server": f"{40 + number}s"}))
    wait("equal digests", lambda: not any(peer["configDiffers"] for node in cluster.nodes for peer in node.status()["nodes"]))
    wait("the end of the first lease", lambda: leader.status()["uptimeSeconds"] > elected["uptimeSeconds"] + LEASE + 1)
    assert cluster.owners() == [leader] and leader.status()["term"] == elected["term"], f"{leader} has lost its lease"
    for node in cluster.nodes:
        assert [server["address"] for server in node.servers()] == [f"{SERVERS}:8081"]
        assert BANNED in node.triad("bans").expect()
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
    cluster.start_api(1), cluster.start_api(2, port=8081)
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
    rules = [{"host": "shop.example", "backend": "api"}, {"path": "/admin", "users": "staff"}]
    cluster.start(frontends=[{"name": "http", "port": 80, "backend": "api", "rules": rules}])
    node.install(cluster.binary)
    node.triad("restart").expect("frontends[0].rules[1]", 'unless: { host: "shop.example" }', "nothing was restarted", code=1)
    assert node.status()["version"] == version(previous)
    node.triad("restart", "--yes").expect("frontends[0].rules[1]")
    wait("the version", lambda: node.status()["version"] == version(cluster.binary))
    assert "rules[1]" not in node.triad("restart").expect()


@pytest.mark.slow
@pytest.mark.release("0.2.1881")
def test_the_files_of_expired_revisions_are_removed_and_still_reach_a_returning_node(cluster, previous):
    """That release keeps the content of revisions that have left the history."""
    old, new, deleted = (f"{name}:{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n" for name in ("bob", "ann", "deleted"))

    def frontends(*lists):
        return [{"name": "http", "port": 80, "backend": "api", "rules": [{"path": f"/{one}", "users": one} for one in lists]}]

    def change(node):
        node.apply("--at-once", timeouts={"server": f"{40 + next(cluster.numbers)}s"}).expect()

    def has_deleted_file(node):
        return run("grep", "-rqF", deleted.strip(), node.folder / "data").code == 0

    def replace(node, binary, is_restored=False):
        node.process.stop()
        node.install(binary)
        for path in node.folder.glob("data/history/*"):
            os.utime(path, (0, 0))
        if is_restored:
            shutil.rmtree(node.folder / "data")
            node.write("staff", old)
            node.configure()
        node.start()
        cluster.wait_until_healthy()
        wait("the revision", lambda: all(one.file.read_text() == n1.file.read_text() for one in cluster.nodes))
        # Only a node that has caught up takes part in a change.
        change(node)

    cluster.lengthen_lease(2)
    cluster.start_api()
    n1, n2, n3 = cluster.add_nodes()
    for node in cluster.nodes:
        node.install(previous)
        node.write("staff", old)
    cluster.start(vip=None, frontends=frontends("staff"))
    n3.process.stop()
    wait("n3 to count as unreachable", lambda: n1.status()["quorum"] and n1.reports("n3") and n2.reports("n3"))
    desk = cluster.save(frontends=frontends("staff", "guests"))
    for name, text in {"staff": new, "guests": deleted}.items():
        (desk.parent / name).write_text(text)
    n1.triad("apply", desk, "--with-files", "--at-once").expect()
    for _ in range(51):
        change(n1)
    for node in (n1, n2):
        (node.folder / "guests").unlink()

    replace(n3, cluster.binary)
    assert (n3.folder / "staff").read_text() == new
    assert [has_deleted_file(node) for node in cluster.nodes] == [True, True, False]
    for node in (n1, n2):
        revisions = node.status()["revisions"]
        replace(node, cluster.binary)
        assert [one for one in revisions if one not in node.status()["revisions"]] == [
            min(revisions, key=lambda one: one["number"])
        ]
        wait("the removal", lambda node=node: not has_deleted_file(node))
        change(n2)
    replace(n3, cluster.binary, is_restored=True)
    assert (n3.folder / "staff").read_text() == new and not has_deleted_file(n3)

    replace(n3, previous, is_restored=True)
    for node in (n1, n2):
        replace(node, previous)
    n1.triad("rollback", "--at-once").expect()
    assert [len(node.status()["revisions"]) for node in cluster.nodes] == [50] * 3


@pytest.mark.slow
@pytest.mark.parametrize("release", [pytest.param(release, marks=pytest.mark.release(release)) for release in RELEASES])
def test_a_manual_upgrade_from(cluster, ownership, previous, release):
    """Follows "Manually" in upgrade.md, because the oldest releases lack `triad restart`."""
    cluster.lengthen_lease(LEASE)
    cluster.start_api()
    for node in cluster.add_nodes():
        node.install(previous)
    cluster.start()
    assert [node.status()["version"] for node in cluster.nodes] == [version(previous)] * 3
    cluster.owner().triad("weight", "api/api_1", "7").expect()
    agree_on_server(cluster.nodes, "api_1", weight=7)

    with cluster.no_request_fails(rate=20):
        for node in [*cluster.standbys(), cluster.owner()]:
            node.install(cluster.binary)
            assert node.process.stop() == 0
            node.start()
            cluster.wait_until_healthy()
            agree_on_server(cluster.nodes, "api_1", weight=7)
            # A node that has just started doesn't vote yet.
            time.sleep(2 * LEASE)
    assert [node.status()["version"] for node in cluster.nodes] == [version(cluster.binary)] * 3
    cluster.standbys()[0].triad("weight", "api/api_1", "8").expect()
    agree_on_server(cluster.nodes, "api_1", weight=8)
    fail_over(cluster, ownership, cluster.owner())
