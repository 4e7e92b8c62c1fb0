"""Clients get a valid certificate while there is one, and commands say when a change loses a renewal or a revocation."""

import time

import pytest

from harness import wait
from test_certificate_files import HTTPS, Issuer, get

pytestmark = pytest.mark.needs("openssl", "curl")
DAY = 86_400


@pytest.fixture
def issuer(cluster, tmp_path):
    cluster.start_api()
    (tmp_path / "issuer").mkdir()
    made = Issuer(tmp_path / "issuer")
    (made.folder / "index.attr").write_text("unique_subject = no\n")
    return made


def dated(issuer, name, begins, ends):
    """A certificate and its key, valid between these offsets from now in seconds."""
    issuer.issue(name, host="shop.example", options="-new")
    first, last = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + offset)) for offset in (begins, ends))
    issuer.ca(f"-batch -notext -rand_serial -outdir . -startdate {first} -enddate {last} -in {name}.crt -out {name}.pem")
    return issuer.read(f"{name}.pem") + issuer.read(f"{name}.key")


def subject(cluster, issuer, node):
    return get(cluster, issuer, node, "-o", "/dev/null", "-w", "%{certs}").partition("\n")[0]


def test_a_successor_takes_over_when_a_certificate_expires(cluster, issuer):
    (node,) = cluster.add_nodes(1)
    (node.folder / "sites").mkdir()
    node.write("sites/b.pem", dated(issuer, "next", -DAY, 90 * DAY))
    cluster.start(vip=None, frontends=[HTTPS], certificates=[{"file": "sites"}])
    node.write("sites/a.pem", dated(issuer, "old", -90 * DAY, 10))
    node.triad("reload").expect()
    assert subject(cluster, issuer, node) == "Subject:CN = old"
    wait("the successor", lambda: subject(cluster, issuer, node) == "Subject:CN = next")
    assert not node.reports("a.pem")


def test_a_renewal_is_used_as_soon_as_it_is_valid(cluster, issuer):
    (node,) = cluster.add_nodes(1)
    node.write("shop.pem", dated(issuer, "old", -90 * DAY, DAY))
    cluster.start(vip=None, frontends=[HTTPS], certificates=[{"file": "shop.pem"}])
    node.write("shop.pem", dated(issuer, "next", 12, 90 * DAY))
    wait("the renewal", lambda: subject(cluster, issuer, node) == "Subject:CN = next")


def test_the_status_judges_the_certificates_that_clients_get(cluster, issuer):
    (node,) = cluster.add_nodes(1)
    node.write("old.pem", dated(issuer, "old", -90 * DAY, -DAY))
    node.write("next.pem", dated(issuer, "next", -DAY, 90 * DAY))
    cluster.start(vip=None, frontends=[HTTPS], certificates=[{"file": "old.pem"}, {"file": "next.pem"}])
    assert subject(cluster, issuer, node) == "Subject:CN = next" and not node.reports("old.pem")
    other = HTTPS | {"name": "other", "port": 8443, "tls": {"certificates": [{"file": "old.pem"}]}}
    node.apply("--at-once", frontends=[HTTPS, other]).expect()
    wait("the outage", lambda: node.reports("clients refuse the certificate for shop.example", "old.pem"))


def test_commands_name_an_older_certificate_and_a_lost_revocation_list(cluster, issuer):
    (node,) = cluster.add_nodes(1)
    node.write("shop.pem", dated(issuer, "renewed", -DAY, 90 * DAY))
    node.write("clients.pem", issuer.root + issuer.revocation_list())
    https = HTTPS | {"tls": {"clientCA": "clients.pem"}}
    cluster.start(vip=None, frontends=[https], certificates=[{"file": "shop.pem"}])
    node.triad("check", node.file).expect(", 1 revocation list;")

    copy = cluster.save()
    (copy.parent / "shop.pem").write_text(dated(issuer, "first", -60 * DAY, 30 * DAY))
    node.triad("plan", copy, "--with-files").expect("shop.pem is an older certificate")

    node.write("clients.pem", issuer.root + "<html>Not found</html>\n")
    node.triad("check", node.file).expect("as from a failed download", code=1)
    node.triad("reload").expect("nothing changed", "as from a failed download", code=1)
    wait("the problem", lambda: node.reports_to_admin("clients.pem", "as from a failed download"))


def test_a_revocation_list_that_is_lost_during_a_reboot_stays_in_force(cluster, issuer):
    (node,) = cluster.add_nodes(1)
    node.write("shop.pem", dated(issuer, "shop", -DAY, 90 * DAY))
    node.write("clients.pem", issuer.root + issuer.revocation_list())
    https = HTTPS | {"tls": {"clientCA": "clients.pem"}}
    cluster.start(vip=None, frontends=[https], certificates=[{"file": "shop.pem"}])
    wait("the copy", lambda: any(node.folder.rglob("last-good-certificates")))
    node.process.stop()
    node.write("clients.pem", issuer.root)
    node.start()
    wait("the problem", lambda: node.reports("clients.pem", "to admit the revoked clients"))

    node.reload(frontends=[https | {"name": "renamed"}]).expect("the previous ones stay in use")
    node.write("open.pem", issuer.root)
    node.reload(frontends=[HTTPS | {"name": "renamed", "tls": {"clientCA": "open.pem"}}]).expect("admits revoked clients again")
    wait("the copy's removal", lambda: not any(node.folder.rglob("last-good-certificates")))


def test_a_start_replaces_a_damaged_revocation_list_with_its_copy_or_fails(cluster, issuer):
    (node,) = cluster.add_nodes(1)
    node.write("shop.pem", dated(issuer, "shop", -DAY, 90 * DAY))
    lines = issuer.revocation_list().splitlines(keepends=True)
    node.write("clients.pem", issuer.root + "".join(lines))
    cluster.start(vip=None, frontends=[HTTPS | {"tls": {"clientCA": "clients.pem"}}], certificates=[{"file": "shop.pem"}])
    wait("the copy", lambda: any(node.folder.rglob("last-good-certificates")))
    node.process.stop()
    node.write("clients.pem", issuer.root + "".join(lines[:2] + lines[3:]))
    node.start()
    wait("the problem", lambda: node.reports("clientCA"))
    node.process.stop()
    next(node.folder.rglob("last-good-certificates")).unlink()
    node.run(cluster.binary, "run", "--config", node.file).expect("clientCA", "a revocation list in it is damaged", code=1)
