"""Clients are served while the nodes' disks fill up or turn read-only. Each disk is mounted in its node's mount namespace."""

import errno
from pathlib import Path

import pytest

from harness import wait
from harness.network import run
from harness.operations import agree, agree_on_server, prepare

pytestmark = [pytest.mark.needs("nft"), pytest.mark.usefixtures("ownership")]
SMALL = "mount -t tmpfs -o size=3m,mode=700 tmpfs data"
EXT4 = "mount -o loop,errors=remount-ro image data"
CANNOT_WRITE = "can't write its state"


@pytest.fixture(autouse=True)
def servers(cluster):
    prepare(cluster)


def start(node, mount):
    node.start("unshare", "--mount", "sh", "-ec", f'cd {node.folder}; mkdir -p data; {mount}; exec "$@"', "sh")


def start_all(cluster, mount):
    for node in cluster.nodes:
        node.configure()
        start(node, mount)
    cluster.wait_until_healthy()
    agree(cluster.nodes, "a leader")


@pytest.fixture
def ext4_disks(cluster, tmp_path):
    for folder in (tmp_path, *(node.folder for node in cluster.nodes)):
        run("sh", "-c", f"cd {folder}; truncate -s 8M image; mkfs.ext4 -q image")
    if run("unshare", "--mount", "sh", "-ec", f"cd {tmp_path}; mkdir data; {EXT4}").code != 0:
        pytest.skip("needs loop devices, ext4 and mkfs.ext4")
    start_all(cluster, EXT4)


def fill_disk(node):
    with pytest.raises(OSError) as raised:
        Path(f"/proc/{node.process.popen.pid}/root{node.folder}/data/filler").write_bytes(bytes(4 << 20))
    assert raised.value.errno == errno.ENOSPC


def loop_device(node):
    """The name of the device with the node's image; empty once it is unmounted."""
    return Path(run("losetup", "--noheadings", "--output", "NAME", "--associated", node.folder / "image").out.strip()).name


def fail_disk(node):
    """Makes the kernel treat the file system as damaged."""
    Path(f"/sys/fs/ext4/{loop_device(node)}/trigger_fs_error").write_text("test\n")


def set_weight(node, weight):
    return node.triad("weight", "api/api_1", str(weight))


def test_full_disks_stop_neither_changes_nor_elections(cluster):
    start_all(cluster, SMALL)
    leader, others = cluster.owner(), cluster.standbys()
    with cluster.no_request_fails():
        for node in cluster.nodes:
            fill_disk(node)
        for weight in range(11, 41):
            set_weight(others[0], weight).expect()
        agree_on_server(cluster.nodes, "api_1", weight=40)
    leader.kill()
    agree(others, "a new leader")
    assert cluster.owner() in others
    set_weight(others[0], 41).expect()
    agree(others, "working disks", lambda status: CANNOT_WRITE not in str(status["problems"]))
    start(leader, SMALL)
    agree_on_server(cluster.nodes, "api_1", weight=41)


def test_the_owner_stays_when_all_disks_fail(cluster, ownership, ext4_disks):
    leader, term = cluster.owner(), agree(cluster.nodes, "a term")["term"]
    with cluster.no_request_fails():
        for node in cluster.nodes:
            fail_disk(node)
        set_weight(leader, 20).expect(code=1)
        wait("every node to report its disk", lambda: all(node.reports(CANNOT_WRITE) for node in cluster.nodes))
        set_weight(leader, 30).expect("n1", "n2", "n3", code=1)
    assert ownership.history() == [leader] and wait("a status", leader.status)["term"] == term


def test_a_node_with_a_failed_disk_reports_it_and_does_not_lead(cluster, ext4_disks):
    leader, (failed, other) = cluster.owner(), cluster.standbys()
    with cluster.no_request_fails():
        fail_disk(failed)
        set_weight(leader, 11).expect()
        wait(f"{failed} to report its disk", lambda: failed.reports(CANNOT_WRITE))
        set_weight(leader, 12).expect()
        agree_on_server([leader, other], "api_1", weight=12)
    assert wait("a status", failed.status)["role"] == "follower"
    leader.triad("handover", "--to", failed.name).expect(code=1)

    failed.kill()
    wait("the disk to be unmounted", lambda: not loop_device(failed))
    start(failed, EXT4)
    agree_on_server(cluster.nodes, "api_1", weight=12)
    wait(f"{failed} to write again", lambda: failed.status()["problems"] == [])
