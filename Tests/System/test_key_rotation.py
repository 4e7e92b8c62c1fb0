"""The gossip key is replaced on a running cluster, in the steps of cluster/docs/cluster.md, and clients notice nothing."""

import re

import pytest

from harness import VIP, wait
from harness.operations import agree, prepare

pytestmark = pytest.mark.needs("nft", "curl")


def use(node, *keys):
    node.write("gossip.key", "".join(keys))
    node.reload().expect()


def refusals(node):
    """The number of messages with a signature that the node's keys don't match."""
    return wait("a status", node.status)["gossip"]["drops"]["badMAC"]


def test_keys_are_rotated_without_downtime(cluster, ownership, tmp_path):
    def visit():
        """The responses to a client that keeps its cookie. The cookies are signed with the gossip key."""
        curl = ["curl", "-fsS", "--cookie", jar, "--cookie-jar", jar, f"http://{VIP}/"]
        return {cluster.client.run(*curl).expect("API #") for _ in range(6)}

    def cookie():
        return re.search(r"\tsrv\t(.+)", jar.read_text())[1]

    prepare(cluster, servers=3, stickCookie="srv")
    nodes = cluster.start()
    jar, leader, standbys = tmp_path / "cookies", cluster.owner(), cluster.standbys()
    old, new = cluster.key, leader.triad("keygen").expect()
    home, old_cookie, term = visit(), cookie(), agree(nodes, "a term")["term"]
    assert len(home) == 1
    with cluster.no_request_fails():
        for keys in [(old, new), (new, old), (new,)]:
            for node in nodes:
                use(node, *keys)
                if keys == (new, old) and node is not nodes[-1]:
                    wait(f"{node} to report the others' key", lambda: node.reports("signs gossip with key 2"))
            status = agree(nodes, "the absence of problems", lambda status: status["problems"] == [])
            assert (status["leader"], status["term"]) == (leader.name, term)
            assert [refusals(node) for node in nodes] == [0, 0, 0] and visit() == home
    assert ownership.history() == [leader]
    assert (new_cookie := cookie()) != old_cookie

    # The fence started with the old key. If the others accept its last message, they don't wait for the election timeout.
    leader.process.popen.kill()
    agree(standbys, "a new leader")
    successor = cluster.owner()
    move = wait("the move", lambda: re.search(rf"{leader} → {successor}: (\d+)ms", str(successor.status()["events"])))
    assert int(move[1]) < 4000 and [refusals(node) for node in standbys] == [0, 0]
    wait("a response", cluster.serves)
    assert visit() == home and cookie() == new_cookie

    wait("the fence to exit", lambda: not leader.pids())
    leader.write("gossip.key", old)
    leader.start()
    wait("the old key to be refused", lambda: refusals(successor) > 0)
    assert not wait("a status", leader.status)["quorum"]
    use(leader, new)
    cluster.wait_until_healthy()
