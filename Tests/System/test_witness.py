"""Two machines and a witness: the witness joins from another subnet as an ordinary user, and reaches only the nodes."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from harness import SERVERS, VIP, wait
from harness.cluster import Node
from test_connections import lose_power

pytestmark = pytest.mark.needs("nft")
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=KILL"]


@pytest.fixture
def home(cluster):
    """A directory that the user nobody owns, with the binary."""
    with tempfile.TemporaryDirectory() as path:
        shutil.copy(cluster.binary, f"{path}/triad")
        os.chown(path, 65534, 65534)
        yield Path(path)
        for node in cluster.nodes:
            node.process.kill()


def create(cluster, home):
    """Returns the nodes, the witness last, once all three are members."""
    n1, n2 = cluster.add_nodes(2)
    witness, router = cluster.add(Node(cluster, "n3"), ""), cluster.host("router", "10.80.0.1")
    cluster.nodes.append(witness)
    router.run("sysctl", "net.ipv4.ip_forward=1").expect()
    router.ip(
        f"link add far type veth peer wlan0 netns {witness.namespace}", "address add 10.7.0.1/24 dev far", "link set far up"
    )
    witness.ip("address add 10.7.0.5/24 dev wlan0", "link set wlan0 up", "route add default via 10.7.0.1")
    for node in (n1, n2):
        node.ip("route add default via 10.80.0.1")
    cluster.start_api()

    def run(node, *command, folder=None):
        node.url, node.folder = "http://127.0.0.1:8084", folder or node.folder
        node.file = node.folder / "triad.json5"
        node.process = node.spawn(node.name, *command, "--run", "--directory", node.folder)

    run(n1, cluster.binary, "init", "--vip", f"{VIP}/24", "--servers", f"{SERVERS}:8080")
    n1.process.wait_for("triad join --witness t")
    n1.process.wait_for("triad invite --pair")
    code = n1.process.output.split("triad join --witness ")[1].split()[0]
    wait("the site", cluster.serves)
    run(n2, cluster.binary, "join", code)
    n2.process.wait_for("triad join --witness CODE")
    run(witness, *NOBODY, home / "triad", "join", "--witness", code, folder=home / "node")
    witness.process.wait_for("a witness: it votes, and never owns the VIP")
    cluster.wait_until_healthy()
    return n1, n2, witness


def test_the_vip_fails_over_with_the_vote_of_a_witness(cluster, home):
    n1, n2, witness = create(cluster, home)
    assert '{ id: "n3", address: "10.7.0.5", votesOnly: true }' in n1.file.read_text()
    assert "witness" in n1.triad("status").out
    assert ":80 " not in witness.run("ss", "-Hltn").out
    witness.triad("handover", "--to", "n3").expect("only votes", code=1)
    n2.process.wait_for("the nftables gate protects the VIP")
    cluster.wait_until_joined(n2)
    lose_power(cluster, n2)
    assert cluster.owner() is n1
    wait("the site", cluster.serves)


@pytest.mark.slow
def test_a_witness_is_no_problem_and_blocks_no_change(cluster, home):
    n1, _, witness = create(cluster, home)
    wait("the witness to check the server", lambda: witness.status()["uptimeSeconds"] > 12)
    for node in cluster.nodes:
        status = node.status()
        assert (status["problems"], status["fencing"]) == ([], "gate")
    witness.triad("explain", f"http://{VIP}/").expect("backend")

    def apply(old, new):
        (file := cluster.folder / "new.json5").write_text(n1.file.read_text().replace(old, new))
        return n1.triad("apply", file, "--yes", "--no-canary")

    cluster.start_api(2, 8081)
    apply(":8080", ":8081").expect()
    wait("the new server", lambda: "API #2" in cluster.client.get(f"http://{VIP}/"))
    apply("port: 80,", "port: 81,").expect()
    apply(", votesOnly: true", "").expect("n3", "CAP_NET_ADMIN", code=1)
    n1.triad("restart").expect()
    cluster.wait_until_healthy()


@pytest.mark.slow
def test_a_witness_with_capabilities_can_become_a_full_node(cluster):
    cluster.start_api()
    n1, _, n3 = cluster.add_nodes()
    cluster.config["nodes"][2]["votesOnly"] = True
    cluster.start()
    assert not cluster.serves(n3.address)
    n1.apply("--yes", "--no-canary", nodes=cluster.members(cluster.nodes)).expect()
    cluster.handover(n3)
    wait("the site", cluster.serves)


@pytest.mark.slow
def test_a_full_node_cannot_rejoin_as_a_witness(cluster):
    cluster.start_api()
    n1, _, n3 = cluster.start()
    n3.process.stop()
    wait("n3 to be missed", lambda: n1.reports("n3", "unreachable"))
    code = n1.triad("invite").out.split()[-1]
    n3.triad("join", "--witness", code, "--directory", cluster.folder / "new").expect("isn't a witness", code=1)
