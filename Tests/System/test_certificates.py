"""Certificates that a cluster orders from a CA (pebble), renews and shares, whatever happens to its leader."""

import base64
import json
import re
import signal
import time
from pathlib import Path

import pytest

from harness import VIP, program, wait
from harness.failover import also_timed
from harness.network import run

pytestmark = pytest.mark.needs("pebble", "pebble-challtestsrv", "hey", "curl", "openssl")
SITE, CA_ADDRESS = "shop.example", "10.80.0.30"
STEPS = ["dir", "nonce-plz", "sign-me-up", "order-plz", "my-order", "authZ", "chalZ", "finalize-order", "certZ"]


class CA:
    """Pebble and its name server, behind a proxy that can hold back one request (programs/ca_proxy.py)."""

    def __init__(self, cluster, name_server=""):
        self.cluster, self.folder, self.host = cluster, cluster.folder, cluster.host("ca", CA_ADDRESS)
        self.files = cluster.certify("authority", f"IP:{CA_ADDRESS},IP:127.0.0.1")
        dns = ["-dns01", "127.0.0.1:8053", "-management", f"{CA_ADDRESS}:8055", "-defaultIPv4", VIP, "-defaultIPv6", ""]
        self.name_server = name_server or "127.0.0.1:8053"
        if not name_server:
            self.host.spawn("dns", "pebble-challtestsrv", *dns, "-http01", "", "-https01", "", "-tlsalpn01", "")
        self.pebble = None
        self.restart(PEBBLE_VA_NOSLEEP="1")
        self.proxy = self.host.spawn("ca", *program("ca_proxy"), self.folder, CA_ADDRESS, "14001")
        self.proxy.wait_for("ready")

    def restart(self, accounts=None, **environment):
        """A new pebble has a new root and knows no account, except these external ones."""
        if self.pebble:
            self.pebble.kill()
        settings = {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000", "httpPort": 80}
        settings |= {"tlsPort": 443, "certificate": self.files["file"], "privateKey": self.files["keyFile"]}
        settings |= {"externalAccountBindingRequired": bool(accounts), "externalAccountMACKeys": accounts or {}}
        (self.folder / "pebble.json").write_text(json.dumps({"pebble": settings}))
        command = ["pebble", "-config", self.folder / "pebble.json", "-dnsserver", self.name_server]
        self.pebble = self.host.spawn("pebble", *command, PEBBLE_AUTHZREUSE="0", **environment)
        root = wait("pebble's root", lambda: self.host.run("curl", "-sfk", "-m", "5", "https://127.0.0.1:15000/roots/0").out)
        (self.folder / "root.pem").write_text(root)

    def is_trusted(self, site=SITE):
        """Whether a client that trusts only this CA gets a response."""
        options = ["--cacert", self.folder / "root.pem", "--resolve", f"{site}:443:{VIP}"]
        return '"API #1"' in self.cluster.client.run("curl", "-s", "-m", "2", *options, f"https://{site}/").out

    def orders(self):
        return (self.folder / "requests").read_text().splitlines().count("order-plz 201")

    def renew_until(self, step, phase):
        """Starts a renewal, and holds it back before or after pebble handles this step."""
        (self.folder / "held").unlink(missing_ok=True)
        (self.folder / "hook").write_text(f"{step} {phase}")
        renew(self.cluster)
        wait(f"{step} {phase}", (self.folder / "held").exists)

    def release(self):
        (self.folder / "hook").unlink()

    def advise_renewal_in_a_month(self):
        day = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 30 * 86_400))
        window = {"suggestedWindow": {"start": f"{day}T01:00:00Z", "end": f"{day}T02:30:00+00:00"}}
        (self.folder / "advice").write_text(json.dumps(window))
        return day


@pytest.fixture
def ca(cluster):
    ca = CA(cluster)
    cluster.start_api()
    cluster.config["frontends"].append({"name": "https", "port": 443, "backend": "api", "tls": True})
    begun = time.monotonic()
    cluster.start(
        certificates=[{"names": [SITE, f"www.{SITE}"], "acme": {"email": f"ops@{SITE}"}}],
        acme={"directory": f"https://{CA_ADDRESS}:14001/dir", "caFile": ca.files["file"]},
    )
    wait("HTTPS", ca.is_trusted)
    ca.seconds_until_https = time.monotonic() - begun
    agreed(cluster)
    return ca


def certificates(cluster, *arguments):
    return cluster.nodes[0].triad("certificates", *arguments)


def renew(cluster):
    certificates(cluster, "renew", SITE).expect("will order a new certificate")


def agreed(cluster, site=SITE, other_than=None):
    """Waits until no order is pending and all running nodes have the same certificate. Returns its fingerprint."""

    def fingerprint():
        statuses = [node.status() for node in cluster.nodes if node.process.running]
        seen = {tuple(one["fingerprint"] for one in s.get("certificates", []) if site in one["names"]) for s in statuses}
        ordering = any(order["ordering"] for status in statuses for order in status.get("certificateOrders", []))
        return not ordering and len(seen) == 1 and len(own := seen.pop()) == 1 and own[0] != other_than and own[0]

    return wait(f"one certificate for {site} on all nodes", fingerprint)


def restart_all(cluster):
    for node in cluster.nodes:
        node.process.kill()
    for node in cluster.nodes:
        node.start()


@also_timed
def test_the_first_certificate(cluster, ca, timed):
    assert not timed or ca.seconds_until_https < 10
    assert ca.is_trusted(f"www.{SITE}")
    assert ca.orders() == 1
    assert re.search(rf"{SITE}, www.{SITE} +Pebble.* renews 2", certificates(cluster).expect())
    last, *others = cluster.nodes
    for node in others:
        node.kill()
    wait("the renewal to be on hold", lambda: "isn't renewed without a quorum" in last.triad("certificates").out)


def test_each_routed_name_gets_its_own_certificate(cluster):
    ca = CA(cluster)
    cluster.start_api()
    cluster.lengthen_lease()
    wrong = json.dumps({"host": "elsewhere.example", "addresses": [CA_ADDRESS]})
    wait("the name server", lambda: ca.host.run("curl", "-sf", "-d", wrong, f"http://{CA_ADDRESS}:8055/add-a").code == 0)
    routes = [{"host": ["elsewhere.example", SITE], "backend": "api"}]
    https = {"name": "https", "port": 443, "tls": {"acme": True}, "routes": routes}
    acme = {"directory": f"https://{CA_ADDRESS}:14001/dir", "caFile": ca.files["file"]}
    (node,) = cluster.start(cluster.add_nodes(1), frontends=[https], acme=acme)
    wait("HTTPS", ca.is_trusted)
    wait("the failed order", lambda: node.reports("no new certificate for elsewhere.example"))
    first = agreed(cluster)

    more = [{"host": "blog.example", "backend": "api"}, *routes]
    node.apply("--at-once", frontends=[https | {"routes": more}]).expect()
    wait("the second site", lambda: ca.is_trusted("blog.example"))
    assert agreed(cluster) == first


@pytest.mark.parametrize("phase", ["before", "after"])
@pytest.mark.parametrize("step", STEPS)
def test_the_leader_dies_during_an_order(cluster, ca, step, phase):
    before, leader = agreed(cluster), cluster.owner()
    validated = ca.pebble.output.count("set VALID")
    ca.renew_until(step, phase)
    if (step, phase) == ("chalZ", "after"):
        # The CA is connecting to the leader now. A crash would break that connection, which rightly fails the order.
        wait("the CA's validation", lambda: ca.pebble.output.count("set VALID") > validated)
    leader.process.kill()
    ca.release()
    renewed = agreed(cluster, other_than=before)
    leader.start()
    assert agreed(cluster) == renewed
    assert ca.orders() == 2


def test_no_request_fails_during_renewals_with_a_slow_ca_that_rejects_nonces(cluster, ca):
    ca.restart(PEBBLE_WFE_NONCEREJECT="40", PEBBLE_VA_SLEEPTIME="2")
    options = ["-z", "300s", "-c", "8", "-q", "50", "-disable-keepalive", "-host", SITE]
    load = cluster.client.spawn("hey", "hey", *options, f"https://{VIP}/")
    day = ca.advise_renewal_in_a_month()
    for _ in range(2):
        before = agreed(cluster)
        renew(cluster)
        agreed(cluster, other_than=before)
    load.stop(signal.SIGINT)
    assert re.findall(r"\[(\d+)\]\s+\d+ responses", load.output) == ["200"] and "Error distribution" not in load.output
    wait("the renewal date that the CA advises", lambda: f"renews {day}" in certificates(cluster).out)


def test_a_requested_renewal_is_not_lost_while_the_ca_advises_a_date(cluster, ca):
    ca.advise_renewal_in_a_month()
    ca.renew_until("advice", "before")
    before = agreed(cluster)
    renew(cluster)
    ca.release()
    agreed(cluster, other_than=before)


@also_timed
def test_all_nodes_restart_without_the_ca(cluster, ca, timed):
    ca.proxy.kill()
    ca.pebble.kill()
    begun = time.monotonic()
    restart_all(cluster)
    wait("HTTPS", ca.is_trusted)
    assert not timed or time.monotonic() - begun < 5


def test_certificates_survive_a_rotation_of_the_gossip_key(cluster, ca):
    old, new = cluster.key, run(cluster.binary, "keygen").out
    before, n1 = agreed(cluster), cluster.nodes[0]
    for keys in (old + new, new + old, new):
        index = n1.status()["state"]["index"]
        for node in cluster.nodes:
            node.write("gossip.key", keys)
            node.reload().expect()
        if keys == new + old:
            wait("the documents to be encrypted again", lambda: n1.status()["state"]["index"] > index)
        wait("the new key", lambda: not any(node.reports("gossip key") for node in cluster.nodes))
    restart_all(cluster)
    assert agreed(cluster) == before


@pytest.mark.parametrize("reloads", [True, False], ids=["reload", "restart"])
def test_a_gossip_key_that_is_removed_too_early_loses_nothing(cluster, ca, reloads):
    def history():
        return [node.status().get("revisions") for node in cluster.nodes]

    old, new = cluster.key, run(cluster.binary, "keygen").out
    cluster.nodes[0].apply("--at-once", timeouts={"connect": "1234ms"}).expect()
    wait("the revisions", lambda: all(history()))
    before, revisions = agreed(cluster), history()
    for node in cluster.nodes:
        node.write("gossip.key", old + new)
        node.triad("reload").expect()
    # No two nodes run with the new key first, so nothing can be encrypted again.
    for node in cluster.nodes:
        node.freeze()
    for node in cluster.nodes:
        node.write("gossip.key", new)
        if reloads:
            node.thaw()
            node.triad("reload").expect()
        node.kill()
    for node in cluster.nodes:
        node.start()
    assert agreed(cluster) == before and ca.orders() == 1
    wait("the same revisions", lambda: history() == revisions)
    wait("the documents to be encrypted again", lambda: not any(node.reports("gossip key") for node in cluster.nodes))


@also_timed
def test_the_status_reports_an_old_gossip_key_without_delay(cluster, ca, timed):
    old, new, n1 = cluster.key, run(cluster.binary, "keygen").out, cluster.nodes[0]
    for node in cluster.nodes[1:]:
        node.kill()
    begun = time.monotonic()
    for keys in (new + old, old + new) * 2:
        n1.write("gossip.key", keys)
        n1.reload().expect()
        wait("the right status", lambda: n1.reports("encrypted with an old gossip key") == keys.startswith(new))
    # The certificates' problems are cached for ten seconds. Waiting for that four times takes at least thirty.
    assert not timed or time.monotonic() - begun < 25


def test_a_wildcard_by_dns_with_an_external_account(cluster, ca, tmp_path):
    script, secret = tmp_path / "dns", base64.urlsafe_b64encode(b"0123456789abcdef" * 2).decode().rstrip("=")
    record = """'{"host":"'$2'","value":"'$3'"}'"""
    script.write_text(f'#!/bin/sh\n[ "$1" = cleanup ] || exec curl -sf http://{CA_ADDRESS}:8055/set-txt -d {record}\n')
    script.chmod(0o755)
    ca.restart({"shop-7": secret}, PEBBLE_VA_NOSLEEP="1")
    cluster.config["acme"] |= {"account": {"id": "shop-7", "keyFile": "eab.key"}, "dns": {"command": [str(script)], "wait": "0s"}}
    for node in cluster.nodes:
        node.write("eab.key", secret + "\n")
        node.reload(certificates=[{"names": ["blog.example", "*.blog.example"], "acme": True}]).expect("acme")
    wait("the wildcard certificate", lambda: ca.is_trusted("any.blog.example"))
    wait("the end of the order", lambda: "renews" in certificates(cluster).out)


def test_disks_status_and_logs_contain_no_private_key(cluster, ca):
    files = cluster.certify("added", "DNS:added.example")
    added = certificates(cluster, "add", files["file"], "--key", files["keyFile"])
    added.expect("all live nodes have the certificate for added.example")
    agreed(cluster, "added.example")
    digits = run("openssl", "ec", "-in", files["keyFile"], "-noout", "-text").out.split("priv:")[1].split("pub:")[0]
    key = bytes.fromhex(re.sub(r"[^0-9a-f]", "", digits))[-32:]
    secrets = [key, base64.b64encode(key), key.hex().encode(), b"PRIVATE KEY", *Path(files["keyFile"]).read_bytes().splitlines()]
    for node in cluster.nodes:
        exposed = b"".join(file.read_bytes() for file in (node.folder / "data").rglob("*") if file.is_file())
        exposed += str(node.status()).encode() + node.process.log.read_bytes()
        assert not [secret for secret in secrets if secret in exposed]
        # With this limit a crash writes no core dump, not even to a pipe.
        assert re.search(r"Max core file size +1 +1 ", Path(f"/proc/{node.process.popen.pid}/limits").read_text())
    certificates(cluster).expect("added.example")
    assert "a backup lacks those for added.example." in cluster.nodes[0].triad("show", "--effective").text
    certificates(cluster, "remove", "added.example").expect("was removed from the cluster")
    assert "added.example" not in certificates(cluster).expect()
