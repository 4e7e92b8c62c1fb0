"""`triad edit --file` and `show --file` work on the cluster's content and give out no secret; an old copy needs consent."""

import base64
import json
from contextlib import closing

import pytest

from harness import TOKEN
from harness.site import GOOD, Client, Site, backend
from test_edit import Desk

pytestmark = [pytest.mark.needs("nft", "diff3", "openssl"), pytest.mark.xdist_group("edit-files")]
USERS = ["--file", "staff.htpasswd"]
IMAGE = b"\x89PNG\r\n\x00\xff"
RULES = [
    {"fromFile": ["./lists/blocked.txt"], "answer": 403},
    {"path": "/staff", "users": "./staff.htpasswd"},
    {"path": "/logo", "answer": 200, "bodyFile": "logo.png", "contentType": "image/png"},
]
HTTP = {"name": "http", "port": 80, "backend": "api", "rules": RULES, "errorPages": {"503": "busy.html"}}


def staff(*names):
    """Each password is `password`."""
    return "".join(f"{name}:{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n" for name in names)


def add(name):
    return f"printf %s '{staff(name)}' >>\"$1\""


def contents(cluster, name="staff.htpasswd"):
    return {(node.folder / name).read_text() for node in cluster.nodes}


def login(site, name):
    with closing(Client(site)) as client:
        client.request(
            "GET", "/staff", headers={"Authorization": "Basic " + base64.b64encode(f"{name}:password".encode()).decode()}
        )
        return client.outcome()


@pytest.fixture(scope="module")
def site(shared_cluster):
    shared_cluster.lengthen_lease(2)
    for node in shared_cluster.add_nodes():
        (node.folder / "lists").mkdir()
        node.write("lists/blocked.txt", "192.0.2.1\n")
        node.write("staff.htpasswd", staff("ann", "kim", "lee"))
        node.write("busy.html", "busy")
        (node.folder / "logo.png").write_bytes(IMAGE)
    with closing(Site(shared_cluster)) as site:
        site.start(frontends=[HTTP], backends=[backend("api")])
        yield site


@pytest.fixture
def cluster(site):
    """The shared cluster, which each test leaves with its first configuration and users."""
    yield site.cluster
    file = site.cluster.save()
    (file.parent / "staff.htpasswd").write_text(staff("ann", "kim", "lee"))
    site.cluster.nodes[0].triad("apply", file, "--with-files", "--at-once", "--overwrite", "--yes").expect()


@pytest.fixture
def desk(cluster, tmp_path):
    return Desk(cluster, tmp_path)


def test_users_are_added_and_removed_in_one_revision_each(cluster, site, desk):
    (desk.folder / "staff.htpasswd").write_text(staff("outdated"))
    desk.edit("true", *USERS).expect("nothing changed")
    screen = desk.edit(add("bob"), *USERS, "--yes").expect("would add the user bob", "is in use on n1, n2 and n3")
    assert "without a reload" not in screen
    assert contents(cluster) == {staff("ann", "kim", "lee", "bob")} and login(site, "bob") == str(GOOD)
    # This restores an earlier content, which is no sign of an old copy here.
    session = desk.edit('sed -i /^bob/d "$1"', *USERS).answer("Apply this change?", "y\n")
    assert "outdated" not in session.expect("would remove the user bob")
    assert cluster.nodes[1].triad("show", *USERS).out == staff("ann", "kim", "lee") and login(site, "bob") == "401"
    cluster.nodes[2].triad("rollback").expect()
    assert login(site, "bob") == str(GOOD) and cluster.uses() and desk.is_tidy


def test_an_invalid_list_is_refused_and_its_draft_gets_no_comments(cluster, site, desk):
    script = 'cp "$1" opened; if grep -q nonsense "$1"; then sed -i s/nonsense/198.18.249.9/ "$1"; else echo nonsense >>"$1"; fi'
    desk.edit(script, "--file", "lists/blocked.txt").answer("Edit again?", "y\n").expect("line 2", "is in use on")
    assert (desk.folder / "opened").read_text() == "192.0.2.1\nnonsense\n"
    with closing(Client(site, source="198.18.249.9")) as client:
        assert client.ask() == "403"
    shorter = desk.edit('sed -i 1d "$1"', "--file", "lists/blocked.txt")
    shorter.answer("Apply this change?", "n\n").expect("past a guard", code=1)


def test_a_body_keeps_its_bytes(cluster, desk):
    desk.edit('printf "\\377" >>"$1"', "--file", "logo.png").expect("is in use on")
    shown = desk.folder / "shown"
    desk.run(["sh", "-c", f"{cluster.binary} show --file logo.png >{shown}"], "").expect()
    assert shown.read_bytes() == (cluster.nodes[2].folder / "logo.png").read_bytes() == IMAGE + b"\xff"


def colleague(desk, script):
    (desk.folder / "other").write_text(script)
    return f"USER=bob EDITOR='sh {desk.folder}/other' {desk.cluster.binary} edit {' '.join(USERS)} --yes >/dev/null"


def test_a_colleagues_change_of_the_file_is_merged(cluster, desk):
    removal = colleague(desk, 'sed -i /^ann/d "$1"')
    screen = desk.edit(f"{add('eve')}; {removal}", *USERS).expect("by bob", code=1)
    assert contents(cluster) == {staff("kim", "lee")}
    (draft,) = desk.drafts.glob("*/staff.htpasswd")
    desk.edit("true", draft).expect("pass --file staff.htpasswd", code=1)
    desk.edit("true", draft, "--file", "busy.html").expect("pass --file staff.htpasswd", code=1)
    desk.resume(screen, 'touch "$1"', "--yes").expect("merged", "is in use on")
    assert contents(cluster) == {staff("kim", "lee", "eve")} and desk.is_tidy


def test_the_marks_of_a_conflict_are_never_stored(cluster, desk):
    screen = desk.edit(f"{add('eve')}; {colleague(desk, add('max'))}", *USERS).expect("by bob", code=1)
    screen = desk.resume(screen, 'echo >>"$1"').answer("Edit again?", "n\n").expect("still has the mark", code=1)
    desk.resume(screen, 'sed -i -e "/^[<=>]/d" -e "/^$/d" "$1"', "--yes").expect("is in use on")
    assert contents(cluster) == {staff("ann", "kim", "lee", "eve", "max")}


@pytest.mark.parametrize("options", [[], ["--at-once"]])
def test_another_nodes_version_is_not_lost(cluster, desk, options):
    cluster.nodes[2].write("staff.htpasswd", staff("ann", "kim"))
    screen = desk.edit(add("eve"), *USERS, *options).answer("Edit again?", "n\n").expect("on n3 differs", code=1)
    assert len(contents(cluster)) == 2
    desk.resume(screen, 'touch "$1"', "--overwrite", "--yes").expect("is in use on")
    assert contents(cluster) == {staff("ann", "kim", "lee", "eve")}


def test_no_secret_comes_out(cluster, desk):
    n1 = cluster.nodes[0]
    whole = "".join((cluster.folder / path).read_text() for path in cluster.certify("site", "DNS:shop.example").values())
    for node in cluster.nodes:
        node.write("whole.pem", whole)
        node.write("ca.pem", whole)
        node.write("redis.txt", "192.0.2.77\n")
        (node.folder / "link.txt").hardlink_to(node.folder / "redis.txt")
    https = {"name": "https", "port": 443, "tls": {"clientCA": "ca.pem"}, "backend": "api"}
    https["rules"] = [{"fromFile": "link.txt", "answer": 403}]
    redis = backend("redis", check={"type": "redis", "passwordFile": "redis.txt"})
    n1.apply(
        "--at-once", certificates=[{"file": "whole.pem"}], frontends=[HTTP, https], backends=[backend("api"), redis]
    ).expect()

    def refuses(name, reason):
        assert not (result := n1.triad("show", "--file", name)).out
        result.expect(reason, code=1)
        desk.edit("touch opened", "--file", name).expect(reason, code=1)
        assert not (desk.folder / "opened").exists() and desk.is_tidy

    for name in ("admin.token", "lists/../admin.token", n1.folder / "admin.token"):
        refuses(name, "is the file of status.tokenFile")
    for name in ("triad.json5", "data/log", "/etc/passwd", "lists", ""):
        refuses(name, "names no file")
    refuses("whole.pem", "is the file of certificates[0].file")
    refuses("ca.pem", "contains a private key")
    refuses("link.txt", "check.passwordFile")
    # These files change after the node has checked them.
    page = n1.folder / "busy.html"
    for content in (f"<p>{TOKEN}</p>".encode(), TOKEN.encode("utf-16")):
        page.write_bytes(content)
        refuses("busy.html", "contains a token")
    page.unlink()
    page.symlink_to("admin.token")
    refuses("busy.html", "is the file of status.tokenFile")
    page.unlink()
    n1.write("busy.html", "busy")
    desk.edit(f'echo {TOKEN} >>"$1"', "--file", "busy.html").answer("Edit again?", "n\n").expect("contains a token", code=1)
    assert contents(cluster, "busy.html") == {"busy"}


def test_both_commands_are_privileged(cluster, desk):
    url = ["--url", f"http://{cluster.nodes[1].address}:8084"]
    assert "SHA" not in desk.run([cluster.binary, "show", *USERS, *url], "", host=cluster.client).expect("privileged", code=1)
    desk.edit("touch opened", *USERS, *url, host=cluster.client).expect("only over TLS", code=1)
    desk.edit("touch opened", *USERS, "--with-files").expect("omit --with-files", code=2)
    assert not (desk.folder / "opened").exists()


def test_an_outdated_copy_needs_consent_also_after_its_revision_has_expired(cluster, desk):
    n1, n2, _ = cluster.nodes
    file = desk.folder / "new.json5"
    file.write_text(cluster.text())
    for page in ("first", "second"):
        (desk.folder / "busy.html").write_text(page)
        replacing = json.loads(n1.triad("apply", file, "--with-files", "--json").expect())["revision"]
    n2.triad("apply", file, "--with-files").expect("already")
    warning = f"! file busy.html would get back the content that revision {replacing} replaced"
    # No revision has sent the original page.
    for page in ("busy", "first"):
        (desk.folder / "busy.html").write_text(page)
        n2.triad("apply", file, "--with-files").expect("! file busy.html would get back", "--yes", code=1)
    desk.edit('echo >>"$1"', "--with-files").answer("Apply this change?", "n\n").expect(warning, code=1)

    for seconds in range(31, 83):
        n1.apply("--at-once", timeouts={"server": f"{seconds}s"}).expect()
    n2.triad("show", str(replacing)).expect("there is no revision", code=1)
    n2.triad("apply", file, "--with-files").expect(warning, code=1)
    assert contents(cluster, "busy.html") == {"second"}
    n2.triad("apply", file, "--with-files", "--yes").expect()
    assert contents(cluster, "busy.html") == {"first"}
