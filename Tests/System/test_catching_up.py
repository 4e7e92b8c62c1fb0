"""Machines that join get the site as it is now, and an outdated file doesn't remove them unasked. See also test_runbook.py."""

import os
import pty

import pytest

from harness import TOKEN, Node
from harness.past import Past

pytestmark = pytest.mark.needs("nft", "openssl", "curl")


def join(cluster, code, number):
    node = cluster.add(Node(cluster, f"n{number}"), f"10.80.0.{10 + number}")
    for key in list(node.folder.iterdir()):
        key.unlink()
    node.process = node.spawn(node.name, cluster.binary, "join", code, "--directory", node.folder, "--run")
    node.process.wait_for(f"is node {node}")
    node.follow_status_port()
    cluster.nodes.append(node)


def apply_on_a_terminal(node, file, reply):
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{reply}\n".encode())
        command = ["sh", "-c", 'exec "$@" <>"$0" >&0 2>&0', os.ttyname(terminal), node.cluster.binary, "apply", file]
        code = node.run(*command, TRIAD_URL=node.url, TRIAD_TOKEN=TOKEN).code
        return code, os.read(keyboard, 65536).decode()
    finally:
        os.close(keyboard)
        os.close(terminal)


@pytest.mark.parametrize("first", ["current", "previous"])
def test_machines_that_join_bring_back_nothing(cluster, request, first):
    past = Past(cluster)
    past.start(cluster.add_nodes(1), request.getfixturevalue("previous") if first == "previous" else None)
    (n1,) = cluster.nodes
    outdated = cluster.save()
    n1.triad("apply", outdated, "--at-once").expect()
    code = n1.triad("invite").out.split()[-1]
    for number in (2, 3):
        join(cluster, code, number)
    cluster.wait_until_healthy()
    for node in cluster.nodes[1:]:
        past.assert_gone(node)

    code, screen = apply_on_a_terminal(n1, outdated, "")
    question = screen[screen.rindex("n2 and n3 would leave") :]
    assert code == 1 and "triad show" in question and "Change the nodes of the cluster? [y/N]" in question, screen
    for options in [], ["--json"]:
        n1.triad("apply", outdated, *options).expect("n2 and n3 would leave", "--yes", code=1)
    assert n1.sees(cluster.nodes)
    n1.triad("apply", outdated, "--yes").expect("is in use on")
