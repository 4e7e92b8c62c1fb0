"""A rollback and `--at-once` ask before they remove nodes or weaken access control: in scripts, on a terminal and on the page."""

import json
from contextlib import closing

import pytest

from harness import TOKEN, wait
from harness.page import StatusPage
from test_edit import Desk

OPEN = {"name": "http", "port": 80, "backend": "api"}
GUARDED = OPEN | {"rules": [{"path": "/admin", "answer": 403}]}


def guard_the_site(node):
    """Revision 2 adds the guard, and revision 3 changes something else."""
    node.apply("--at-once", frontends=[GUARDED]).expect("revision 2")
    node.apply("--at-once", frontends=[GUARDED], timeouts={"server": "41s"}).expect("revision 3")


def is_guarded(node):
    return "/admin" in node.triad("show").expect()


@pytest.fixture
def node(cluster):
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, frontends=[OPEN])
    guard_the_site(node)
    return node


@pytest.mark.parametrize("peers", ["current", "previous"])
def test_a_script_needs_yes(cluster, request, peers):
    cluster.start_api()
    cluster.lengthen_lease(2)
    n1, *others = cluster.add_nodes()
    for node in others if peers == "previous" else ():
        node.install(request.getfixturevalue("previous"))
    cluster.start(vip=None, frontends=[OPEN])
    guard_the_site(n1)
    n1.apply("--at-once", frontends=[GUARDED], nodes=cluster.members([n1])).expect("n2 and n3 would leave", "--yes", code=1)
    refusal = json.loads(n1.triad("rollback", "1", "--json").expect("past a guard", code=1))
    assert (refusal["result"], refusal["revision"], refusal["plan"]["needsConsent"]) == ("refused", 3, True)
    assert n1.sees(cluster.nodes) and all(map(is_guarded, cluster.nodes))
    n1.triad("rollback", "1", "--yes").expect("is in use on n1, n2 and n3")
    assert not any(map(is_guarded, cluster.nodes))


@pytest.mark.parametrize("command", ["rollback", "apply", "edit"])
def test_a_terminal_is_prompted(cluster, node, tmp_path, command):
    desk = Desk(cluster, tmp_path)
    file = cluster.save()
    arguments = {"rollback": ["1"], "apply": [file, "--at-once"], "edit": ["--at-once"]}[command]
    for reply, code in (("n\n", 1), ("y\n", 0)):
        session = desk.run([cluster.binary, command, *arguments], f'cp {file} "$1"')
        screen = session.answer("? [y/N]", reply).expect("! frontends[http].rules[0]: removed", code=code)
        assert "--yes" not in screen and is_guarded(node) == (code == 1)


def test_consent_does_not_cover_a_later_revision(cluster, node, tmp_path):
    session = Desk(cluster, tmp_path).run([cluster.binary, "rollback", "1"], "").answer("Roll back?", "")
    node.apply("--at-once", frontends=[GUARDED]).expect("revision 4")
    session.answer("Roll back?", "y\n").expect("based on revision 3", code=1)
    assert is_guarded(node)


@pytest.mark.needs("chromium")
@pytest.mark.alone
def test_the_page_asks_too(cluster, node):
    with closing(StatusPage(cluster, None)) as page:
        page.visit(node)
        page.run("document.querySelectorAll('details').forEach(details => details.open = true)")
        assert "past a guard" in page.act('button[data-act=rollback][data-revision="1"]', token=TOKEN)
        page.check_legible(widths=())
        assert is_guarded(node) and not page.run("document.querySelector('#ask form').checkValidity()")
        page.click("#ask [name=consent]")
        page.click("#ask [name=go]")
        wait("the rollback", lambda: not is_guarded(node))
