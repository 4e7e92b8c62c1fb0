"""A node runs, but its disk is slow, its clock is late, its `ip` fails or its listeners are dead. The VIP is still served."""

import os
import shutil
import time

import pytest

from harness import ROOT, program, wait
from harness.failover import agree, also_timed, besides, bring_back, has_event, no_harm, outage, prepare, settle, start
from harness.network import run

pytestmark = pytest.mark.needs("nft")
# Makes the real `ip` refuse as many additions of an address as the file `failures` says.
FAILING_IP = """#!/bin/sh
case "$*" in *-batch*) ;; *) exec {ip} "$@" ;; esac
while read -r line; do
    case $line in "addr replace"*)
        read -r left <{folder}/failures
        if [ "$left" -gt 0 ]; then
            echo $((left - 1)) >{folder}/left && mv {folder}/left {folder}/failures
            line="addr replace 192.0.2.1/32 dev nowhere"
        fi
    esac
    printf '%s\\n' "$line"
done | {ip} "$@"
"""


def failing_ip(node):
    node.write("ip", FAILING_IP.format(ip=shutil.which("ip"), folder=node.folder))
    (node.folder / "ip").chmod(0o755)
    node.write("failures", "0\n")
    return {"PATH": f"{node.folder}:{os.environ['PATH']}"}


def preloaded(node):
    """The environment for programs/faulty_machine.c."""
    library = node.cluster.folder / "machine.so"
    if not library.exists():
        run("cc", "-shared", "-fPIC", "-o", library, ROOT / "Tests/System/programs/faulty_machine.c", "-ldl").expect()
    return {"LD_PRELOAD": str(library), "MACHINE": str(node.folder)}


def start_each(cluster, environment):
    for node in cluster.nodes:
        node.configure()
        node.start(**environment(node))
    settle(cluster)


@pytest.mark.needs("cc")
def test_a_vote_that_takes_longer_than_the_election_timeout_counts(cluster, ownership):
    prepare(cluster, long_lease=False)
    start_each(cluster, preloaded)
    former, (slow, _) = cluster.owner(), cluster.standbys()
    slow.write("slow-disk", "")
    former.triad("weight", "api/api_1", "50")
    wait(f"{slow} to say that its disk is slow", lambda: slow.reports("disk is slow"))
    former = next(node for node in (ownership.owner(), former) if node is not slow)
    with outage(cluster, False, 0):
        former.kill()
        ownership.owner(besides=former)
    bring_back(cluster, former)


@also_timed
@pytest.mark.needs("cc")
def test_a_handover_works_when_all_disks_are_slow(cluster, ownership, timed):
    prepare(cluster, long_lease=not timed)
    start_each(cluster, preloaded)
    former, (target, _) = cluster.owner(), cluster.standbys()
    for node in cluster.nodes:
        node.write("slow-disk", "")
    former.triad("handover", "--to", target.name).expect()
    assert ownership.owner(besides=former) is target


@pytest.mark.needs("cc")
def test_a_node_with_an_empty_disk_and_a_late_clock_rejoins(cluster, ownership):
    prepare(cluster, long_lease=False)
    start(cluster)
    late = cluster.standbys()[0]
    late.kill()
    shutil.rmtree(late.folder / "data")
    late.write("late-clock", "")
    # The others remember its previous start, and reject messages with an earlier number.
    bring_back(cluster, late, **preloaded(late))
    wait(f"all to hear {late}", lambda: not any(node.reports(f"{late} is unreachable") for node in cluster.nodes))
    late.process.wait_for("its clock was behind")
    wait("the warning", lambda: all(node.reports("the clocks of the nodes differ") for node in cluster.nodes))


@also_timed
@pytest.mark.parametrize("fencing", ["auto", "wait"])
def test_ip_fails_on_the_node_that_takes_over(cluster, ownership, fencing, timed):
    def failures_left(node):
        return int((node.folder / "failures").read_text())

    prepare(cluster, fencing, long_lease=not timed)
    cluster.config["timeouts"] = {"drain": "500ms"}
    start_each(cluster, failing_ip)
    second, third = cluster.standbys()

    # A few failures only delay the move.
    second.write("failures", "3\n")
    with outage(cluster, timed, 2):
        third.triad("handover", "--to", second.name)
        wait(f"{second} to own the VIP", lambda: ownership.owners() == {second})
    assert failures_left(second) == 0
    wait("no problems", lambda: agree(cluster.nodes) and all(node.status()["problems"] == [] for node in cluster.nodes))

    third.write("failures", "1000000\n")
    with outage(cluster, timed, 6):
        second.triad("handover", "--to", third.name)
        wait(f"{third} to try", lambda: failures_left(third) < 1000000)
        owner = ownership.owner(besides=third)
        # The problem ends soon after the node has stopped trying.
        reason = f"node {third} can't answer clients"
        wait(f"{owner} to say why", lambda: reason in owner.process.output or owner.reports(reason))
    (third.folder / "ip").unlink()
    settle(cluster)


def test_the_last_node_reports_an_outage_while_its_ip_fails(cluster):
    prepare(cluster, "auto", long_lease=True)
    start_each(cluster, failing_ip)
    last = cluster.owner()
    for node in cluster.standbys():
        node.kill()
    wait("the loss of the quorum", lambda: last.reports("force-leader"))
    last.triad("force-leader", "--node", last.name, "--i-accept-two-owners").expect()

    last.write("failures", "1000000\n")
    wait("the outage", lambda: last.reports(f"clients aren't served: node {last} can't add the VIP"))
    assert not last.reports("owns the VIP without a quorum")
    (last.folder / "ip").unlink()
    (last.folder / "ip").symlink_to(shutil.which("ip"))
    wait("its end", lambda: last.reports("owns the VIP without a quorum") and not last.reports("clients aren't served"))


@also_timed
@pytest.mark.needs("ss")
def test_listeners_that_another_program_closes_are_opened_again(cluster, ownership, timed):
    prepare(cluster, "wait", long_lease=not timed)
    start(cluster)
    owner = ownership.owner()
    with outage(cluster, timed, 0.05):
        owner.run("ss", "-K", "-lnt", "sport", "=", ":80").expect()
        wait("the event", lambda: has_event(owner, "listener", "open again"))
    # Longer than a node waits before it hands over.
    with no_harm(cluster):
        time.sleep(3)
    assert ownership.history() == [owner] and not owner.reports("accepts no clients")


@also_timed
def test_an_owner_whose_listeners_are_dead_hands_over(cluster, ownership, timed):
    prepare(cluster, "wait", long_lease=not timed)
    start(cluster, timeouts={"drain": "500ms"})
    former = ownership.owner()
    with outage(cluster, timed, 4):
        assert int(run(*program("unwatch_listeners"), str(former.process.popen.pid), "80").expect()) > 0
        owner = ownership.owner(besides=former)
        wait("the others to agree", lambda: agree(besides(cluster, former)))
    text = "frontend http accepts no clients: connections are waiting, and no worker accepts them"
    assert has_event(former, "listener", text) and former.reports(f"{text}; restart this node")
    wait(f"{owner} to know", lambda: owner.reports(f"node {former} can't answer clients"))
    former.process.stop()
    bring_back(cluster, former)
    wait("no problems", lambda: former.status()["problems"] == [])
