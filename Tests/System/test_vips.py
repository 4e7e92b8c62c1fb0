"""VIPs are added, removed and moved to another interface while the nodes run, once most of their files agree."""

import os
import shutil

import pytest

from harness import VIP, wait

pytestmark = pytest.mark.needs("nft", "curl")
SECOND = "10.80.2.100"
BOTH = {VIP: "eth0", SECOND: "eth0"}


@pytest.fixture(autouse=True)
def two_interfaces(cluster):
    for number, node in enumerate(cluster.add_nodes(), 11):
        # Both interfaces are on one link, and each replies to ARP only for its own addresses.
        node.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore").expect()
        cluster.plug(node, "eth1", f"10.80.2.{number}/24")
    cluster.client.ip("route add 10.80.0.0/16 dev eth0")
    cluster.start_api()
    for node in cluster.start(timeouts={"drain": "5s"}, leadership={"fitnessHold": "10m"}):
        node.process.wait_for("the nftables gate protects the VIP")


def section(vips, **more):
    return [{"address": f"{vip}/32", "interface": interface} | more for vip, interface in vips.items()]


def status_says(node, *texts):
    wait(f"{node} to say {texts}", lambda: all(text in " ".join(node.triad("status").text.split()) for text in texts))


def where(cluster, vip):
    """The nodes and interfaces that have the address, according to their kernels."""
    lines = [(node, node.run("ip", "-o", "-4", "address", "show", "to", vip).out) for node in cluster.nodes]
    return [(node, line.split()[1]) for node, text in lines for line in text.splitlines()]


def arrives(cluster, vip, node, interface):
    wait(f"{vip} on {interface} of {node}", lambda: where(cluster, vip) == [(node, interface)] and cluster.serves(vip))


def test_a_vip_is_added_and_moved_by_most_files(cluster):
    owner, (first, second) = cluster.owner(), cluster.standbys()
    with cluster.no_request_fails(), cluster.connection_survives():
        assert "restart" not in first.reload(vip=section(BOTH)).expect(f"vip {SECOND} added")
        status_says(first, f"vip {SECOND} added", "waits for", owner.name, second.name)
        assert where(cluster, SECOND) == []
        second.reload(vip=section(BOTH)).expect()
        arrives(cluster, SECOND, owner, "eth0")

        for node in (owner, first):
            node.reload(vip=section(BOTH | {SECOND: "eth1"})).expect()
        arrives(cluster, SECOND, owner, "eth1")
        first.reload(vip=section(BOTH | {SECOND: "eth7"})).expect('there is no interface "eth7"', code=1)
        first.reload(vip=section(BOTH)).expect()
        arrives(cluster, SECOND, owner, "eth0")

        owner.reload(vip=section({SECOND: "eth1"})).expect()
        status_says(owner, f"vip {VIP} removed", f"continues with {VIP} and {SECOND}")
        assert where(cluster, SECOND) == [(owner, "eth0")]


def test_vips_move_to_a_node_that_just_started_without_any(cluster, tmp_path):
    owner, (first, second) = cluster.owner(), cluster.standbys()
    # The node's gate is not ready yet when the handover begins.
    slow_nft = tmp_path / "nft"
    slow_nft.write_text(f'#!/bin/sh\nsleep 0.3\nexec {shutil.which("nft")} "$@"\n')
    slow_nft.chmod(0o755)
    with cluster.no_request_fails():
        with cluster.connection_survives():
            for node in (owner, first):
                node.reload(vip=section(BOTH)).expect()
            arrives(cluster, SECOND, owner, "eth0")
            second.process.stop()
            second.configure(vip=[])
            second.start(PATH=f"{tmp_path}:{os.environ['PATH']}")
            status_says(second, f"continues with {VIP} and {SECOND}")
            cluster.handover(second)
        arrives(cluster, SECOND, second, "eth0")


@pytest.mark.parametrize("has_machine_alone", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_the_maximum_of_vips_with_routes_is_added_and_removed(cluster, has_machine_alone):
    """Together they are larger than one log entry. Beside other tests, the owner's lease may lapse for a moment."""
    owner = cluster.owner()
    many = {VIP: "eth0"} | {f"10.80.3.{number}": "eth0" for number in range(1, 64)}
    with cluster.no_request_fails():
        for node in cluster.nodes:
            node.reload(vip=section(many, routes=[{"to": "10.80.0.0/16"}])).expect()
        for vip in many:
            arrives(cluster, vip, owner, "eth0")
        for node in cluster.nodes:
            node.reload().expect()
        wait("one VIP", lambda: [vip for vip in many if where(cluster, vip)] == [VIP])
        wait("the gate to follow", lambda: "10.80.3." not in owner.run("nft", "list", "ruleset").out)
    if has_machine_alone:
        assert "vip-released" not in owner.process.output


def test_the_last_vip_is_removed_and_a_first_one_added(cluster):
    for node in cluster.nodes:
        assert "restart" not in node.reload(vip=[]).expect()
    wait("no VIP", lambda: not where(cluster, VIP))
    wait("no gate", lambda: not any(node.run("nft", "list", "tables").text for node in cluster.nodes))
    for node in cluster.nodes:
        node.reload().expect()
    arrives(cluster, VIP, cluster.owner(), "eth0")


def test_a_vip_that_was_given_away_while_the_cluster_was_down_is_not_taken(cluster):
    for node in cluster.nodes:
        node.process.stop()
    cluster.client.ip(f"address add {VIP}/32 dev eth0")
    monitors = [node.spawn(f"addresses-{node}", "ip", "monitor", "address") for node in cluster.nodes]
    cluster.start(vip=section({SECOND: "eth0"}))
    wait("the new VIP", lambda: cluster.serves(SECOND) and any(SECOND in monitor.output for monitor in monitors))
    assert not any(VIP in monitor.output for monitor in monitors)
