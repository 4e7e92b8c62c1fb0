"""Files that `triad apply --with-files` sends, what a rollback restores, and configurations that a node refuses."""

import os
import shutil

import pytest

from harness import wait
from harness.cluster import TOKEN

pytestmark = pytest.mark.needs("curl", "openssl")


@pytest.fixture(autouse=True)
def steady(cluster):
    """A node that stalls must stay reachable, and keep the VIP."""
    cluster.lengthen_lease(2)


def contents(cluster, name):
    return [path.read_text() if (path := node.folder / name).exists() else None for node in cluster.nodes]


def certificate(cluster, name):
    files = cluster.certify(name, f"DNS:{name}.example")
    return "".join((cluster.folder / path).read_text() for path in files.values())


def test_files_reach_all_nodes_or_none_and_a_rollback_undoes_only_the_revision(cluster):
    n1, n2, n3 = nodes = cluster.add_nodes()
    desk = cluster.folder / "desk"
    old, sent, renewed, blog = (certificate(cluster, name) for name in ("old", "sent", "renewed", "blog"))
    for folder in (desk, n1.folder, n2.folder, n3.folder):
        (folder / "sites").mkdir(parents=True)
    for node in nodes:
        node.write("busy.html", f"page of {node}")
        node.write("live.pem", old)
        (node.folder / "sites/shop.pem").symlink_to("../live.pem")
    frontend = {"name": "https", "port": 443, "tls": True, "backend": "api", "errorPages": {"503": "./busy.html"}}
    cluster.start_api()
    cluster.start(vip=None, certificates=[{"file": "sites"}], frontends=[frontend])
    files = {"busy.html": "sent page", "sites/shop.pem": sent, "sites/blog.pem": blog, "admin.token": "another-admin-token"}
    for name, text in files.items():
        (desk / name).write_text(text)

    assert "127.0.0.1" not in n1.triad("check", n1.file).expect()  # The nodes couldn't reach each other's status ports.

    # A directory is in the way on one node.
    (n3.folder / "sites/blog.pem").mkdir()
    n1.apply("--with-files").expect("nothing changed", "n3", "can't write", "blog.pem", code=1)
    assert contents(cluster, "live.pem") == [old] * 3
    (n3.folder / "sites/blog.pem").rmdir()

    untouched = os.stat(n2.file).st_ino
    n1.apply("--with-files").expect("busy.html", "sites/blog.pem", "sites/shop.pem")
    assert contents(cluster, "live.pem") == [sent] * 3 and contents(cluster, "busy.html") == ["sent page"] * 3
    assert contents(cluster, "admin.token") == [TOKEN + "\n"] * 3 and os.stat(n2.file).st_ino == untouched
    n1.apply("--with-files").expect("already")

    n2.write("live.pem", renewed)
    n3.triad("rollback").expect("n2: sites/shop.pem is not restored")
    assert contents(cluster, "live.pem") == [old, renewed, old]
    assert contents(cluster, "busy.html") == [f"page of {node}" for node in nodes]
    assert contents(cluster, "sites/blog.pem") == [None] * 3
    assert all((node.folder / "sites/shop.pem").is_symlink() for node in nodes)


def test_a_rollback_keeps_a_replaced_token_and_a_renewed_certificate(cluster):
    [node] = cluster.add_nodes(1)
    first, renewed = (certificate(cluster, name) for name in ("first", "renewed"))
    node.write("shop.pem", first)
    node.write("users", "ann:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n")
    frontend = {"name": "https", "port": 443, "tls": True, "backend": "api", "rules": [{"users": "users"}]}
    cluster.start_api()
    cluster.start(vip=None, certificates=[{"file": "shop.pem"}], frontends=[frontend])
    desk = shutil.copytree(node.folder, cluster.folder / "desk", ignore=shutil.ignore_patterns("data"))
    (desk / "users").write_text("bob:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n")
    node.apply("--with-files").expect('the content of "users" changes', "--yes", code=1)
    node.apply("--with-files", "--yes", timeouts={"server": "41s"}).expect("replaced files: users")
    assert "replaced" not in node.apply("--with-files", timeouts={"server": "42s"}).expect()
    node.triad("history").expect("users")
    node.run("curl", "-fsSk", "-u", "bob:myPassword", "https://127.0.0.1/").expect("API #1")

    node.write("shop.pem", renewed)
    node.write("admin.token", "the-token-after-a-leak\n")
    node.triad("reload").expect()
    node.triad("rollback", "--token-file", node.folder / "admin.token").expect()
    node.triad("show").expect("token", code=1)
    assert contents(cluster, "shop.pem") == [renewed] and node.file.read_text() == cluster.text(timeouts={"server": "41s"})


def test_a_node_refuses_what_it_could_not_restart_with_and_reports_a_replaced_revision(cluster):
    cluster.start_api()
    n1, n2, n3 = cluster.start(vip=None)
    members = cluster.members([n1, n2])
    for reason, sections in {
        "n3 doesn't have the address 10.80.0.31": {"nodes": [*members, {"id": "n3", "address": "10.80.0.31"}]},
        "couldn't restart with the id n33": {"nodes": [*members, {"id": "n33", "address": n3.address}]},
        "remove status.address": {"status": {"tokenFile": "admin.token", "address": "127.0.0.1"}},
        "log.access.to: can't open": {"log": {"access": {"to": "missing/access.log"}}},
        "notify.command: can't run": {"notify": {"command": [str(n1.file)]}},
    }.items():
        n1.apply(**sections).expect("nothing changed", reason, code=1)

    n1.apply(timeouts={"server": "41s"}).expect("revision 2")
    n2.reload().expect()
    wait("n1 to report n2", lambda: n1.reports("n2 no longer uses revision 2"))
    for node in (n1, n3):
        node.reload().expect()
    wait("the first line", lambda: "n1, n2 and n3 no longer use revision 2" in n1.triad("status").out.splitlines()[0])
    n1.triad("rollback", "--overwrite").expect("configuration of revision 2")
    wait("the end of the warning", lambda: not any(node.reports("no longer") for node in cluster.nodes))
    assert contents(cluster, "triad.json5") == [cluster.text(timeouts={"server": "41s"})] * 3


def test_a_file_that_was_changed_in_place_is_rolled_back_and_refused_texts_are_removed(cluster):
    n1, _, n3 = nodes = cluster.add_nodes()
    for node in nodes:
        node.write("busy.html", "right")
    cluster.start_api()
    cluster.start(vip=None, frontends=[{"name": "http", "port": 80, "backend": "api", "errorPages": {"503": "./busy.html"}}])
    refused = n1.folder / "data/history" / ("0" * 64 + ".json5")
    refused.touch()
    os.utime(refused, (0, 0))
    n1.apply(mistake=1).expect("nothing changed", code=1)
    wait("the old text to be removed", lambda: not refused.exists())

    n1.write("busy.html", "wrong")
    n1.triad("apply", n1.file, "--with-files", "--yes").expect("busy.html")
    assert contents(cluster, "busy.html") == ["wrong"] * 3
    n3.triad("rollback").expect()
    assert contents(cluster, "busy.html") == ["right"] * 3

    windows = cluster.folder / "windows.json5"
    windows.write_bytes(b"\xef\xbb\xbf" + n1.file.read_bytes() + b"\r\n")
    n1.triad("apply", windows).expect()
    assert n1.triad("diff", windows).expect() == ""


def test_a_node_that_cannot_use_the_revision_does_not_take_over(cluster):
    cluster.start_api()
    cluster.start()
    owner, (current, outdated) = cluster.owner(), cluster.standbys()
    outdated.process.kill()
    for node in (owner, current):
        node.write("busy.html", "busy")
    frontend = {"name": "http", "port": 80, "backend": "api", "errorPages": {"503": "./busy.html"}}
    wait("the node to count as unreachable", lambda: owner.reports(outdated.name))
    owner.apply("--at-once", frontends=[frontend]).expect()
    outdated.start()
    wait("the problem", lambda: owner.reports("isn't used here"))
    owner.triad("handover", "--to", outdated.name).expect("can't take over", "isn't used there", code=1)
    owner.process.kill()
    wait("the other node to take over", lambda: cluster.owners() == [current])
