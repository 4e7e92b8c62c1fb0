"""A certificate file replaces a working one only if it would work, blocks no other change, and revokes clients."""

import pytest

from harness import wait
from harness.network import run

pytestmark = pytest.mark.needs("openssl", "curl")
HTTPS = {"name": "https", "port": 443, "backend": "api", "tls": True}
CA_SETTINGS = "[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\npolicy=p\nserial=serial\ncopy_extensions=copy\n[p]\n"


class Issuer:
    """Issues certificates and revocation lists with the openssl command."""

    def __init__(self, folder):
        self.folder = folder
        (folder / "ca.cnf").write_text(CA_SETTINGS + "commonName=supplied\n")
        (folder / "index").touch()
        self.root = self.issue("root")

    def openssl(self, command):
        run("env", "-C", self.folder, "openssl", *command.split()).expect()

    def read(self, name):
        return (self.folder / name).read_text()

    def issue(self, name, issuer="", host="", options="-x509 -days 90"):
        options += f" -CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
        options += f" -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{host}" if host else ""
        key = "-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        self.openssl(f"req {key} -subj /CN={name} {options} -keyout {name}.key -out {name}.crt")
        return self.read(f"{name}.crt")

    def site(self, name, issuer="root", host="shop.example"):
        return self.issue(name, issuer, host) + self.read(f"{name}.key")

    def ca(self, options):
        self.openssl(f"ca -config ca.cnf -cert root.crt -keyfile root.key {options}")

    def revocation_list(self, options="-crldays 9"):
        self.ca(f"-gencrl {options} -out root.crl")
        return self.read("root.crl")


@pytest.fixture
def issuer(cluster, tmp_path):
    cluster.start_api()
    (tmp_path / "issuer").mkdir()
    return Issuer(tmp_path / "issuer")


def get(cluster, issuer, node, *options, host="shop.example"):
    """The response to a client that trusts only the root."""
    options = ["--cacert", issuer.folder / "root.crt", "--resolve", f"{host}:443:{node.address}", *options]
    return cluster.client.run("curl", "-s", "-m", "5", *options, f"https://{host}/").out


def test_a_standbys_bad_files_block_neither_apply_nor_rollback(cluster, issuer):
    shop, blog = issuer.site("shop"), issuer.site("blog", host="blog.example")
    nodes = cluster.add_nodes()
    for folder in [cluster.folder / "desk", *(node.folder for node in nodes)]:
        (folder / "sites").mkdir(parents=True)
    for node in nodes:
        for name, text in {"sites/shop.pem": shop, "blog.pem": blog, "clients.pem": issuer.root}.items():
            node.write(name, text)
    https = HTTPS | {"tls": {"clientCA": "clients.pem", "clientCertificate": "optional"}}
    cluster.start(frontends=[https], certificates=[{"file": "sites"}, {"file": "blog.pem"}])
    standby = cluster.standbys()[0]
    standby.write("blog.pem", issuer.site("other", host="other.example"))
    standby.write("sites/shop.pem", issuer.read("shop.crt") + issuer.read("blog.key"))
    standby.write("clients.pem", "")
    wait("the log", lambda: all(name in standby.process.output for name in ("shop.pem", "lacks blog.example", "clients.pem")))
    standby.triad("reload").expect("shop.pem", code=1)
    standby.triad("show", "--effective").expect("a backup of its files lacks")

    warning = f"{standby}: the last good certificate stays in use"
    (cluster.folder / "desk/sites/wiki.pem").write_text(issuer.site("wiki", host="wiki.example"))
    standby.apply("--with-files", "--yes", timeouts={"server": "41s"}).expect(warning, "shop.pem", "clients.pem")
    assert cluster.uses(timeouts={"server": "41s"}) and "API #1" in get(cluster, issuer, standby, host="wiki.example")
    cluster.owner().triad("rollback").expect(warning)
    assert cluster.uses() and standby.reports("the old ones stay in use")
    for host in ("shop.example", "blog.example"):
        assert "API #1" in get(cluster, issuer, standby, host=host)

    # A fault that the change brings is still an error.
    mismatched = [{"file": "sites"}, {"file": "blog.pem", "keyFile": "sites/shop.pem"}]
    standby.apply("--at-once", certificates=mismatched).expect("doesn't belong", code=1)
    (cluster.folder / "desk/blog.pem").write_text("damaged")
    standby.apply("--with-files", "--at-once").expect("no certificate in it", code=1)


def test_a_wrong_chain_replaces_no_working_certificate(cluster, issuer):
    first, second = issuer.issue("first", "root"), issuer.issue("second", "root")
    (node,) = cluster.add_nodes(1)
    node.write("shop.pem", issuer.site("old", "first") + first)
    cluster.start(vip=None, frontends=[HTTPS], certificates=[{"file": "shop.pem"}])
    renewed = issuer.site("new", "second")
    node.write("next.pem", renewed + first)
    node.apply("--yes", certificates=[{"file": "next.pem"}]).expect("lacks the certificate's issuer", code=1)
    (cluster.folder / "desk").mkdir(exist_ok=True)
    (cluster.folder / "desk/shop.pem").write_text(renewed + first)
    node.apply("--with-files", "--yes").expect("lacks the certificate's issuer", code=1)
    node.write("shop.pem", renewed + first)
    wait("the status", lambda: node.reports("shop.pem: the chain lacks the certificate's issuer (CN=second)"))
    node.triad("reload").expect("previous ones stay in use")
    assert "API #1" in get(cluster, issuer, node)

    stored = node.folder / "data/last-good-certificates"
    wait("the stored copy", stored.exists)
    assert stored.stat().st_mode & 0o777 == 0o600
    node.kill()
    node.start()
    wait("the status after a start", lambda: node.reports("shop.pem: the chain lacks the certificate's issuer"))
    cluster.wait_until_healthy()
    assert "API #1" in get(cluster, issuer, node)
    # The copy can't be written.
    stored.unlink()
    stored.mkdir()
    node.triad("restart").expect("would lose its working certificate", code=1)
    stored.rmdir()
    node.triad("reload").expect("previous ones stay in use")
    wait("a new copy", stored.exists)

    node.write("shop.pem", renewed.rstrip() + second)
    wait("the renewal", lambda: not node.reports("shop.pem"))
    assert get(cluster, issuer, node, "-o", "/dev/null", "-w", "%{certs}").startswith("Subject:CN = new")
    wait("the copy's removal", lambda: not stored.exists())


def test_a_wildcard_takes_over_from_an_expired_certificate_without_an_alarm(cluster, issuer):
    host = "shop.example.com"
    issuer.issue("old", host=host, options="-new")
    issuer.ca(
        "-batch -notext -rand_serial -outdir . -startdate 20200101000000Z -enddate 20200401000000Z -in old.crt -out expired"
    )
    (node,) = cluster.add_nodes(1)
    node.write("old.pem", issuer.read("expired") + issuer.read("old.key"))
    node.write("wild.pem", issuer.site("wild", host="*.example.com"))
    cluster.start(vip=None, frontends=[HTTPS], certificates=[{"file": "old.pem"}, {"file": "wild.pem"}])
    assert "API #1" in get(cluster, issuer, node, host=host)
    assert not node.reports("old.pem") and f'certificate_due{{name="{host}"}} 0' in node.get(f"{node.url}/metrics")


def test_a_script_sends_a_newer_revocation_list_but_no_further_ca(cluster, issuer):
    def send(content):
        file = cluster.save()
        (file.parent / "clients.pem").write_text(content)
        (file.parent / "shop.pem").write_text(site)
        return node.triad("apply", file, "--with-files", "--at-once")

    issuer.issue("lost", "root", "lost.example")
    (node,) = cluster.add_nodes(1)
    site = issuer.site("shop")
    node.write("shop.pem", site)
    node.write("clients.pem", issuer.root)
    cluster.start(vip=None, frontends=[HTTPS | {"tls": {"clientCA": "clients.pem"}}], certificates=[{"file": "shop.pem"}])
    client = ["--cert", issuer.folder / "lost.crt", "--key", issuer.folder / "lost.key"]
    assert "API #1" in get(cluster, issuer, node, *client)
    issuer.ca("-revoke lost.crt")
    revoking = issuer.root + issuer.revocation_list("-crl_lastupdate 20190101000000Z -crl_nextupdate 20990101000000Z")
    send(revoking).expect()
    assert "API #1" not in get(cluster, issuer, node, *client)
    send(issuer.root).expect("outdated", "--yes", code=1)
    send(revoking + issuer.issue("branch", "root")).expect("clientCA", "--yes", code=1)


def test_revoked_clients_are_locked_out(cluster, issuer, tmp_path):
    def is_admitted(name):
        files = ["--cert", issuer.folder / f"{name}.crt", "--key", issuer.folder / f"{name}.key"]
        return "API #1" in get(cluster, issuer, node, *files)

    def connect(*options):
        return cluster.client.run("openssl", "s_client", "-tls1_2", "-connect", f"{node.address}:443", *options).text

    branch = issuer.issue("branch", "root")
    for name, signer in [("lost", "root"), ("kept", "root"), ("remote", "branch")]:
        issuer.issue(name, signer, f"{name}.example")
    (node,) = cluster.add_nodes(1)
    node.write("shop.pem", issuer.site("shop"))
    first = issuer.revocation_list("-crl_lastupdate 20190101000000Z -crl_nextupdate 20990101000000Z")
    node.write("clients.pem", issuer.root + branch + first)
    cluster.start(vip=None, frontends=[HTTPS | {"tls": {"clientCA": "clients.pem"}}], certificates=[{"file": "shop.pem"}])
    assert all(map(is_admitted, ["lost", "kept", "remote"]))
    connect("-cert", issuer.folder / "lost.crt", "-key", issuer.folder / "lost.key", "-sess_out", tmp_path / "session")
    assert "Reused," in connect("-sess_in", tmp_path / "session")

    issuer.ca("-revoke lost.crt")
    issuer.ca("-revoke branch.crt")
    expired = issuer.revocation_list("-crl_lastupdate 20200101000000Z -crl_nextupdate 20200201000000Z")
    node.write("clients.pem", issuer.root + branch + expired)
    wait("the problem", lambda: node.reports("the revocation list of CN=root expired on 2020-02-01"))
    assert is_admitted("kept") and not is_admitted("lost") and not is_admitted("remote")
    assert "alert handshake failure" in connect("-sess_in", tmp_path / "session")

    # The download of the next list fails.
    node.write("clients.pem", issuer.root + branch)
    wait("the lost list", lambda: node.reports("the revocation list of CN=root is missing"))
    node.apply("--at-once", timeouts={"server": "41s"}).expect()
    assert is_admitted("kept") and not is_admitted("lost")
    node.triad("reload").expect("give the file another name")
    assert is_admitted("kept") and not is_admitted("lost")
    node.write("open.pem", issuer.root + branch)
    node.reload(frontends=[HTTPS | {"tls": {"clientCA": "open.pem"}}]).expect("admits revoked clients again")
    assert is_admitted("lost")

    # A rollback brings back a list from before the revocation.
    for revocations in (first, issuer.revocation_list()):
        (cluster.folder / "desk/clients.pem").write_text(issuer.root + branch + revocations)
        node.apply("--with-files", "--yes", "--overwrite").expect()
    node.triad("rollback").expect()
    wait("the older list", lambda: node.reports("older than the one in use"))
    assert is_admitted("kept") and not is_admitted("lost")
