"""The procedures under "Lost machines" in the runbook work as they are written on a site with a history, and clients are served.

test_recovery.py has the replacement of a machine by one with another address while the cluster has a quorum.
"""

import re
import shutil
import signal

import pytest

from harness import ROOT, SERVERS, VIP, wait
from harness.cluster import Node
from harness.operations import agree, agree_on_server, member, responders, start_server
from harness.past import Past
from test_joining import found

pytestmark = [pytest.mark.needs("nft", "openssl"), pytest.mark.usefixtures("ownership")]
RUNBOOK = (ROOT / "cluster/docs/runbook.md").read_text()
SYNCED = "has synced the cluster state"


def force(n1):
    """Runs the runbook's command as soon as the status advises it, and compares the output."""
    command, output = re.search(r"```sh\ntriad (force-leader .*)\n```\n```text\n(.*)\n", RUNBOOK).groups()
    wait("the advice", lambda: n1.reports("clients aren't served", f"`triad {command}`"))
    n1.triad(*command.split()).expect(output)
    wait("the site", n1.cluster.serves)
    assert "held by this node, FORCED without a quorum" in n1.triad("status").out


def follow(heading, node, survivor, block=0):
    """Runs a block of commands from the runbook. The harness takes the place of ssh and systemd."""
    script = re.findall(r"```sh\n(.*?)```", RUNBOOK.partition(f"### {heading}\n")[2], re.DOTALL)[block]
    code = ""
    for line in script.splitlines():
        match line.partition("#")[0].split():
            case ["scp", "-rp", "n1:/etc/triad", "/etc"]:
                shutil.copytree(survivor.folder, node.folder, ignore=shutil.ignore_patterns("data", "triad"), dirs_exist_ok=True)
            case ["echo", "n2", ">", "/etc/triad/node"]:
                node.write("node", f"{node}\n")
            case ["systemctl", "enable", "--now", "triad"]:
                start_service(node)
            case ["triad", "invite"]:
                code = survivor.triad("invite").out.split()[-1]
            case ["triad", "join", "CODE"]:
                node.triad("join", code, "--directory", node.folder).expect(f"is node {node}")
                start_service(node)
            case ["triad", "show", ">", name]:
                (node.cluster.folder / name).write_text(survivor.triad("show").out)
            case ["triad", "apply", name, *options]:
                survivor.triad("apply", node.cluster.folder / name, *options).expect("is in use on n1, n2 and n3")
            case _:
                pytest.fail(f"the test doesn't know the runbook's command: {line}")


def start_service(node):
    node.process = node.spawn(node.name, node.binary, "run", "--directory", node.folder)


def lose(node):
    """The machine dies, and an empty one takes its place."""
    node.kill()
    node.process.log.unlink()
    shutil.rmtree(node.folder)
    node.folder.mkdir()
    node.installed = None


def start_with_a_history(cluster, binary=None):
    past = Past(cluster)
    past.start(cluster.add_nodes(), binary)
    return past


def start_empty(node):
    shutil.rmtree(node.folder / "data")
    node.process.log.unlink()
    node.start()


def releases(node):
    return node.process.output.count("vip-released")


def assert_repaired(cluster):
    cluster.wait_until_healthy()
    agree_on_server(cluster.nodes, "api_1", weight=7)
    wait("the end of the forced mode", lambda: not any(node.status()["forced"] for node in cluster.nodes))


@pytest.mark.parametrize("others", ["current", "previous"])
def test_a_lost_disk_and_a_lost_machine_bring_back_nothing(cluster, request, others):
    past = start_with_a_history(cluster, request.getfixturevalue("previous") if others == "previous" else None)
    n1, n2, n3 = cluster.nodes
    for node, heading in ((n2, "A disk was lost"), (n3, "Replace a machine")):
        cluster.handover(n1)
        lose(node)
        wait("the loss", lambda node=node: not member(n1.status(), node)["alive"])
        follow(heading, node, n1)
        node.process.wait_for(SYNCED)
        assert_repaired(cluster)
        past.assert_gone(node)
        wait("the earlier revisions", lambda node=node: len(list((node.folder / "data/history").glob("*.json5"))) >= 8)
    lose(n1)
    n2.triad("show", "3").expect("31s")


@pytest.mark.parametrize("addresses", ["same", pytest.param("other", marks=pytest.mark.slow)])
def test_two_lost_machines_are_replaced_while_the_survivor_serves(cluster, addresses):
    past = start_with_a_history(cluster)
    n1, n2, n3 = cluster.nodes
    lose(n2)
    lose(n3)
    force(n1)

    def replace(node, address):
        if addresses == "other":
            node.ip(f"address del {node.address}/24 dev eth0", f"address add {address}/24 dev eth0")
            node.address = address
            cluster.config["nodes"] = cluster.members(cluster.nodes)
            for survivor in cluster.nodes[: cluster.nodes.index(node)]:
                survivor.configure()
                survivor.process.popen.send_signal(signal.SIGHUP)
                wait("the reload", lambda survivor=survivor: address in survivor.triad("show").out)
        follow("A disk was lost", node, n1)

    before = releases(n1)
    with cluster.no_request_fails():
        replace(n2, "10.80.0.32")
        waiting = "n2 can't vote after a start with an empty data directory"
        wait("the reason for the wait", lambda: all(node.reports("no quorum", "n3 is unreachable", waiting) for node in (n1, n2)))
        assert n1.status()["forced"] and waiting in RUNBOOK
        n2.triad("force-leader", "--node", "n2", "--i-accept-two-owners").expect("n1 reports that it has the VIP", code=1)
        replace(n3, "10.80.0.33")
        assert_repaired(cluster)
        for node in (n2, n3):
            node.process.wait_for(SYNCED)
    assert releases(n1) == before
    for node in (n2, n3):
        past.assert_gone(node)
    follow("Replace a machine", n3, n1, block=1)
    wait("the end of the report", lambda: not n1.reports("no longer use revision"))


@pytest.mark.slow
@pytest.mark.parametrize("returning", [1, 2])
def test_lost_machines_return_while_the_survivor_serves(cluster, returning):
    start_with_a_history(cluster)
    n1, *others = cluster.nodes
    for node in others:
        node.kill()
    force(n1)
    before = releases(n1)
    with cluster.no_request_fails():
        for node in others[:returning]:
            node.start()
        wait("an election", lambda: not n1.status()["forced"])
        for node in others[returning:]:
            node.start()
        assert_repaired(cluster)
    assert releases(n1) == before


@pytest.mark.slow
def test_a_survivor_that_restarts_is_forced_again_and_shows_what_it_uses(cluster):
    start_with_a_history(cluster)
    n1, n2, n3 = nodes = cluster.nodes
    start_server(cluster, 9)
    banned = cluster.host("banned", "10.80.0.51")
    for change in (f"ban {banned.address}", "drain api/api_2", f"add api/added {SERVERS}:8089"):
        n1.triad(*change.split()).expect()
    agree_on_server(nodes, "added")
    n2.kill()
    n3.kill()
    force(n1)
    start_empty(n2)
    wait("n2", lambda: member(n1.status(), n2)["alive"])
    n1.process.stop()
    n1.start()
    force(n1)
    with cluster.no_request_fails():
        wait("the servers in use", lambda: responders(cluster) == {1, 9})
        assert "API #" not in banned.get(f"http://{VIP}/")
        n1.triad("bans").expect(banned.address)
        n1.triad("show", "--effective").expect(f"{SERVERS}:8089", "weight")
        assert n1.triad("weight", "api/api_1", "3").code == 1
        n3.start()
        assert_repaired(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("role", ["standby", "owner"])
def test_a_node_is_stopped_and_starts_with_an_empty_data_directory(cluster, role):
    """The procedure for a lost disk, for a restored snapshot, and for `TriadStatesDiffer`."""
    start_with_a_history(cluster)
    node = cluster.owner() if role == "owner" else cluster.standbys()[0]
    with cluster.no_request_fails():
        node.process.stop()
        start_empty(node)
        node.process.wait_for(SYNCED)
        assert_repaired(cluster)
        cluster.handover(node)
    assert SYNCED in RUNBOOK


@pytest.mark.slow
def test_a_clone_is_reported_and_the_original_rejoins_when_it_is_switched_off(cluster):
    start_with_a_history(cluster)
    nodes = cluster.nodes
    owner, original = cluster.owner(), cluster.standbys()[0]
    clone = Node(cluster, "clone")
    shutil.copytree(original.folder, clone.folder, dirs_exist_ok=True)
    with cluster.no_request_fails():
        cluster.add(clone, original.address)
        clone.spawn("clone", cluster.binary, "run", "--config", clone.file, "--node", original.name)
        wait("the report", lambda: any(node.reports(f"two machines run as node {original}") for node in nodes))
        clone.kill()
        cluster.cable(clone, "down")
        assert_repaired(cluster)
        assert cluster.owner() is owner


@pytest.mark.slow
@pytest.mark.needs("systemd-nspawn")
def test_a_new_machine_with_the_old_address_joins(cluster):
    found(cluster)
    cluster.wait_until_joined(cluster.nodes[1])
    n1, n2, n3 = cluster.nodes
    with cluster.no_request_fails():
        n3.sh("systemctl kill --signal=KILL triad; systemctl disable --now triad; rm -r /etc/triad/* /var/lib/triad").expect()
        n3.sh("triad init --example >/etc/triad/triad.json5").expect()
        wait("the loss", lambda: not member(n1.status(), n3)["alive"])
        n3.triad("join", n2.triad("invite").out.split()[-1]).expect("is node n3")
        agree(cluster.nodes, "the members", lambda status: all(one["alive"] for one in status["nodes"]))
        cluster.wait_until_joined(n3)
