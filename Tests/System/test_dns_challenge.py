"""Wildcard certificates through DNS providers: no fixed wait, no record left behind, and no leaked credentials."""

import signal
import socketserver
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest

from harness import wait
from harness.zones import ALGORITHMS, PRIMARY, SECONDARY, SECRET, ZONES, ApiError, Bind, Cloudflare
from test_certificates import CA, CA_ADDRESS, agreed

pytestmark = pytest.mark.needs("pebble", "named", "dig", "nsupdate", "curl", "openssl")
SITE, RECORD = "example.com", "_acme-challenge.example.com"
WILDCARD = {"names": [SITE, f"*.{SITE}"], "acme": True}
UPDATE = f"RFC2136_NAMESERVER={PRIMARY}\nRFC2136_TSIG_KEY=hmac-sha256.\nRFC2136_TSIG_SECRET={SECRET}\n"
SCRIPT = f"""#!/bin/sh
[ "$1" = present ] && verb=add || verb=delete
printf 'server {PRIMARY}\nkey hmac-sha256:hmac-sha256 %s\n%s %s 60 TXT "%s"\nsend\n' "$TSIG_SECRET" $verb "$2" "$3" | nsupdate
"""


@pytest.fixture
def bind(cluster):
    return Bind(cluster, "primary", PRIMARY)


@pytest.fixture
def cloudflare(cluster, bind, monkeypatch):
    with closing(Cloudflare(cluster, bind)) as api:
        monkeypatch.setenv("SSL_CERT_FILE", api.certificate)
        yield api


def token_file(api, token=Cloudflare.TOKEN):
    return f'# From Traefik\r\nexport CF_DNS_API_TOKEN="{token}"\r\nCLOUDFLARE_BASE_URL={api.url}\r\n'


def script(cluster, text=SCRIPT):
    (cluster.folder / "dns").write_text(text)
    (cluster.folder / "dns").chmod(0o755)
    return [str(cluster.folder / "dns")]


def configure(cluster, credentials, certificates=(WILDCARD,), nodes=1, **dns):
    dns = {"credentialsFile": "dns.env", "resolvers": [PRIMARY]} | dns
    cluster.config.setdefault("acme", {"directory": f"https://{CA_ADDRESS}:14001/dir"})["dns"] = dns
    cluster.config["certificates"] = list(certificates)
    for node in cluster.nodes or cluster.add_nodes(nodes):
        node.write("dns.env", credentials)
        node.configure()
    return cluster.nodes[0]


def check(cluster, credentials, **settings):
    node = configure(cluster, credentials, **settings)
    return node.triad("check", node.file, "--dns")


def start(cluster, name_server=PRIMARY, wrapper=()):
    """Starts a CA that reads this name server, and the configured nodes."""
    ca = CA(cluster, f"{name_server}:53")
    cluster.start_api()
    cluster.lengthen_lease(1)
    cluster.config["acme"]["caFile"] = ca.files["file"]
    cluster.config["frontends"].append({"name": "https", "port": 443, "backend": "api", "tls": True})
    for node in cluster.nodes:
        node.configure()
        node.start(*wrapper)
    return ca


def split_horizon(cluster, bind):
    """Gives the nodes a resolver with its own copy of the zone. Returns the wrapper that makes them use it.
    The primary server plays the default public resolver, within the test's network."""
    Bind(cluster, "local", "10.80.0.55")
    (cluster.folder / "resolv.conf").write_text("nameserver 10.80.0.55\n")
    bind.host.ip("address add 1.1.1.1/32 dev eth0")
    bind.process.wait_for("1.1.1.1#53")
    for node in cluster.nodes:
        node.ip(f"route add 1.1.1.1 via {PRIMARY}")
    del cluster.config["acme"]["dns"]["resolvers"]
    return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', cluster.folder / "resolv.conf"]


def lagging_secondary(cluster, bind):
    """Adds a second name server. Returns the function that makes it catch up."""
    bind.update(f"add ns2.{SITE} 60 A {SECONDARY}", f"add {SITE} 60 NS ns2.{SITE}")
    Bind(cluster, "secondary", SECONDARY, primary=PRIMARY)
    return lambda: bind.host.run("dig", f"@{SECONDARY}", "+opcode=notify", "+norecurse", SITE, "SOA").expect("NOERROR")


def assert_hidden(cluster, secret):
    for node in cluster.nodes:
        files = [file for file in node.folder.rglob("*") if file.name != "dns.env"] + [node.process.log]
        files += [Path(f"/proc/{pid}/{name}") for pid in node.pids() for name in ("cmdline", "environ")]
        for file in files:
            with suppress(OSError):
                assert secret.encode() not in file.read_bytes(), file
        texts = [node.get(node.url + path) for path in ("/", "/status", "/metrics")]
        assert secret not in "".join(texts + [node.triad(command).text for command in ("show", "history", "certificates")])


@pytest.mark.slow
def test_records_that_appear_at_once_need_no_wait(cluster, bind):
    configure(cluster, UPDATE, provider="rfc2136")
    ca = start(cluster, wrapper=split_horizon(cluster, bind))
    begun = time.monotonic()
    wait("the wildcard certificate", lambda: ca.is_trusted(f"any.{SITE}"))
    print(f"HTTPS {(seconds := time.monotonic() - begun):.1f}s after the start")
    assert seconds < 10 and ca.is_trusted(SITE) and bind.texts() == []


@pytest.mark.parametrize("delay", [4, pytest.param(45, marks=pytest.mark.slow)])
def test_the_ca_is_asked_when_the_last_name_server_has_the_records(cluster, bind, delay):
    configure(cluster, UPDATE, provider="rfc2136")
    catch_up = lagging_secondary(cluster, bind)
    ca = start(cluster, SECONDARY, split_horizon(cluster, bind))
    wait("two values at one name", lambda: len(bind.texts()) == 2)
    time.sleep(delay)
    assert "chalZ" not in (cluster.folder / "requests").read_text()
    catch_up()
    begun = time.monotonic()
    wait("the wildcard certificate", lambda: ca.is_trusted(f"any.{SITE}"))
    print(f"HTTPS {time.monotonic() - begun:.1f}s after the records appeared")
    assert ca.orders() == 1 and bind.texts() == [] and "can't poll" not in cluster.nodes[0].process.output


@pytest.mark.parametrize("provider", ["cloudflare", pytest.param("rfc2136", marks=pytest.mark.slow)])
def test_the_leader_dies_after_it_has_created_the_records(cluster, bind, cloudflare, provider):
    others = [cloudflare.create(SITE, RECORD, f"other-client-{number}")["content"] for number in range(3)]
    credentials, secret = (UPDATE, SECRET) if provider == "rfc2136" else (token_file(cloudflare), Cloudflare.TOKEN)
    configure(cluster, credentials, nodes=3, provider=provider)
    catch_up = lagging_secondary(cluster, bind)
    ca = start(cluster, SECONDARY)
    wait("the records", lambda: len(bind.texts()) == 5)
    leader = cluster.owner()
    leader.kill()
    catch_up()
    certificate = agreed(cluster, SITE)
    leader.start()
    assert agreed(cluster, SITE) == certificate and ca.orders() == 1
    assert sorted(bind.texts()) == others
    assert_hidden(cluster, secret)


def test_records_are_deleted_after_a_crash_although_their_certificate_is_gone(cluster, bind):
    node = configure(cluster, UPDATE, provider="rfc2136", wait="1h")
    start(cluster)
    wait("the records", lambda: len(bind.texts()) == 2)
    node.kill()
    node.configure(certificates=None, frontends=cluster.config["frontends"][:1])
    node.start()
    wait("the cleanup", lambda: bind.texts() == [])


@pytest.mark.slow
def test_new_settings_end_a_backoff_or_a_wait_and_the_former_provider_deletes_its_records(cluster, bind, cloudflare):
    def limit(_):
        raise ApiError(429, 971, "Please wait")

    cloudflare.before, cloudflare.retry_after = limit, 300
    node = configure(cluster, token_file(cloudflare), provider="cloudflare")
    ca = start(cluster)
    node.process.wait_for("next attempt in 5m")
    cloudflare.before = lambda _: None
    configure(cluster, token_file(cloudflare), provider="cloudflare", wait="1h").reload().expect()
    wait("the records", lambda: len(cloudflare.records) == 2)
    configure(cluster, UPDATE, provider="rfc2136", wait="0s").reload().expect()
    agreed(cluster, SITE)
    assert not cloudflare.records and bind.texts() == [] and ca.orders() == 1


@pytest.mark.slow
def test_a_dead_leaders_request_takes_effect_after_the_cleanup(cluster, bind, cloudflare):
    held, released = threading.Event(), threading.Event()

    def hold_the_first_record(method):
        if method == "POST" and not held.is_set():
            held.set()
            released.wait(90)

    cloudflare.before = hold_the_first_record
    configure(cluster, token_file(cloudflare), nodes=3, provider="cloudflare")
    start(cluster)
    wait("the request", held.is_set)
    cluster.owner().kill()
    agreed(cluster, SITE)
    released.set()
    wait("the late record", bind.texts)
    wait("the second cleanup", lambda: bind.texts() == [])


@pytest.mark.slow
def test_the_status_names_a_wrong_token_and_records_that_cannot_be_deleted(cluster, bind, cloudflare):
    def refuse_deletions(method):
        if method == "DELETE":
            raise ApiError(500, 10001, f"no service for {Cloudflare.TOKEN}")

    cloudflare.before = refuse_deletions
    node = configure(cluster, token_file(cloudflare, "revoked" * 5), provider="cloudflare", wait="0s")
    ca = start(cluster)
    wait("the problem", lambda: node.reports("Cloudflare rejects CF_DNS_API_TOKEN"))
    assert not node.reports("left behind")
    node.write("dns.env", token_file(cloudflare))
    node.reload().expect()
    agreed(cluster, SITE)
    wait("the problem", lambda: node.reports(RECORD, bind.texts()[0], "left behind", "no service for …"))
    assert_hidden(cluster, Cloudflare.TOKEN)
    cloudflare.before = lambda _: None
    wait("the cleanup", lambda: bind.texts() == [] and not node.reports("left behind"))
    assert ca.orders() == 1


def test_each_certificate_has_its_own_challenge(cluster, bind, cloudflare):
    cloudflare.zones = {key: name for key, name in cloudflare.zones.items() if name == SITE}
    elsewhere = [{"names": [name], "acme": {"challenge": kind}} for name, kind in zip(ZONES[1:], ["http", "tls"], strict=True)]
    failing = {"names": [f"a.{SITE}", "a.example.net"], "acme": {"challenge": "dns"}}
    node = configure(cluster, token_file(cloudflare), [failing, WILDCARD, *elsewhere], provider="cloudflare", wait="0s")
    ca = start(cluster)
    wait("three certificates", lambda: all(ca.is_trusted(zone) for zone in ZONES))
    wait("the problem", lambda: node.reports("a.example.net", "sees no zone", 'challenge: "http"'))
    wait("the cleanup of the failed order", lambda: bind.texts() == [])


@pytest.mark.parametrize("resolver", [PRIMARY, "127.0.0.1:1"])
@pytest.mark.slow
def test_the_ca_decides_when_polling_fails(cluster, bind, resolver):
    node = configure(cluster, f"TSIG_SECRET={SECRET}", command=script(cluster), resolvers=[resolver], timeout="1s")
    lagging_secondary(cluster, bind)
    start(cluster)
    node.process.wait_for("asking the CA anyway" if resolver == PRIMARY else "waiting 30s instead")
    agreed(cluster, SITE)
    assert bind.texts() == []


def test_apply_needs_the_credentials_on_every_node_and_never_sends_them(cluster):
    cluster.start_api()
    n1, n2, n3 = cluster.start()
    acme = {"dns": {"provider": "rfc2136", "credentialsFile": "dns.env"}}
    (cluster.save().parent / "dns.env").write_text(UPDATE)
    n1.write("dns.env", UPDATE)
    n2.write("dns.env", UPDATE)
    n1.apply("--with-files", acme=acme).expect("n3", "dns.env", "create it on every node", code=1)
    n3.write("dns.env", UPDATE + "LD_PRELOAD=/none.so\n")
    n1.apply(acme=acme).expect("n3", "line 4: unknown name LD_PRELOAD", code=1)
    n3.write("dns.env", UPDATE)
    n1.apply("--with-files", acme=acme).expect()
    page = [cluster.config["frontends"][0] | {"errorPages": {"503": "dns.env"}}]
    n1.apply(acme=acme, frontends=page).expect("acme.dns.credentialsFile", code=1)
    assert_hidden(cluster, SECRET)
    for credentials, differs in [(UPDATE.replace(SECRET, "d3Jvbmc="), True), (f"# The same values.\n{UPDATE}", False)]:
        n3.write("dns.env", credentials)
        n3.triad("reload").expect("changed the DNS credentials")
        wait("the comparison", lambda differs=differs: n1.reports("DNS credentials of n3 differ") == differs)
    n3.write("dns.env", "junk")
    wait("the warning", lambda: n1.reports("n3", "would lose its DNS credentials", "line 1"))
    n1.triad("restart", "n3").expect()
    wait("the problem", lambda: n1.reports("n3", "can't order certificates"))


@pytest.mark.parametrize("typo", ["RFC2136_NAMESERVR=a", pytest.param(None, marks=pytest.mark.slow)])
def test_a_node_starts_without_usable_credentials(cluster, bind, typo):
    node = configure(cluster, typo or "", provider="rfc2136", wait="0s")
    if not typo:
        (node.folder / "dns.env").unlink()
    start(cluster)
    wait("the site and the problem", lambda: cluster.serves() and node.reports("can't order certificates", "dns.env"))
    node.reload().expect("dns.env", code=1)
    node.write("dns.env", UPDATE)
    node.reload().expect()
    agreed(cluster, SITE)
    wait("the end of the problem", lambda: not node.reports("dns.env"))


def test_check_covers_the_names_of_containers(cluster, bind):
    cluster.config["docker"] = {"names": [f"*.apps.{SITE}"], "acme": True}
    check(cluster, UPDATE, provider="rfc2136").expect(f"_acme-challenge.apps.{SITE}: deleted")


def test_check_explains_what_bind_refuses(cluster, bind):
    for key in ALGORITHMS:
        for algorithm in ("", f"RFC2136_TSIG_ALGORITHM={key}."):
            result = check(cluster, UPDATE.replace("hmac-sha256", key) + algorithm, provider="rfc2136")
            result.expect("created", f"read it from ns1.{SITE}", "deleted")
    for credentials, text in [
        (UPDATE.replace(SECRET, "d3Jvbmc="), "RFC2136_TSIG_SECRET is wrong"),
        (UPDATE.replace("hmac-sha256", "unknown"), "doesn't know the key"),
        (UPDATE.replace("hmac-sha256", "reader"), "give the key the permission"),
        (UPDATE.replace(PRIMARY, f"{PRIMARY}:54"), "connection refused"),
        (f"RFC2136_NAMESERVER={PRIMARY}", "unsigned update"),
    ]:
        check(cluster, credentials, provider="rfc2136").expect(RECORD, text, code=1)
    check(cluster, UPDATE, provider="rfc2136", resolvers=["127.0.0.1:1"]).expect("warning: can't poll")
    assert bind.texts() == []


def test_check_names_the_key_when_a_server_rejects_it_without_a_reason(cluster):
    class PowerDNS(socketserver.StreamRequestHandler):
        def handle(self):
            query = self.rfile.read(int.from_bytes(self.rfile.read(2), "big"))
            question = query[12 : query.index(0, 12) + 5]
            not_authorized = query[:2] + bytes.fromhex("8009 0001 0000 0000 0000") + question
            self.wfile.write(len(not_authorized).to_bytes(2, "big") + not_authorized)

    with cluster.host("primary", PRIMARY).entered():
        server = socketserver.TCPServer((PRIMARY, 53), PowerDNS)
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        result = check(cluster, UPDATE, provider="rfc2136", wait="0s")
        server.shutdown()
    result.expect("rejects the key", "RFC2136_TSIG_SECRET", code=1)


def test_check_explains_what_cloudflare_refuses(cluster, bind, cloudflare):
    limited = {"GET", "POST", "DELETE"}

    def limit_once(method):
        if method in limited:
            limited.remove(method)
            raise ApiError(429, 971, "Please wait and consider throttling your request speed")

    cloudflare.before = limit_once
    certificates = [{"names": [f"a.{zone}", f"*.b.{zone}"], "acme": True} for zone in ZONES]
    both = token_file(cloudflare, Cloudflare.EDIT_TOKEN) + f"CF_ZONE_API_TOKEN={Cloudflare.READ_TOKEN}"
    assert check(cluster, both, certificates=certificates, provider="cloudflare").expect().count("read it from") == len(ZONES)
    for token, text in [
        ("revoked" * 5, "token is wrong"),
        (Cloudflare.READ_TOKEN, "DNS:Edit"),
        (Cloudflare.EDIT_TOKEN, "Zone:Read"),
    ]:
        assert token not in check(cluster, token_file(cloudflare, token), provider="cloudflare").expect(text, code=1)
    assert not cloudflare.records and not limited


def test_a_cname_is_followed_only_if_configured_and_a_wildcard_never(cluster, bind):
    check(cluster, UPDATE, provider="rfc2136", followCNAME=True).expect(f"{RECORD}: created")
    bind.update(f"add {RECORD} 60 CNAME shop.lab.example.net")
    check(cluster, UPDATE, provider="rfc2136").expect("set acme.dns.followCNAME", code=1)
    check(cluster, UPDATE, provider="rfc2136", followCNAME=True).expect("shop.lab.example.net: read it from ns1.lab.example.net")
    bind.update(f"add shop.lab.example.net 60 CNAME {RECORD}", zone="lab.example.net")
    check(cluster, UPDATE, provider="rfc2136", followCNAME=True).expect("form a loop", code=1)
    check(cluster, UPDATE, provider="rfc2136").expect("form a loop", code=1)


def test_a_challenge_that_is_delegated_to_another_server(cluster, bind):
    Bind(cluster, "delegate", SECONDARY, zones=[RECORD])
    bind.update(f"add acme.{SITE} 60 A {SECONDARY}", f"add {RECORD} 60 NS acme.{SITE}")
    check(cluster, UPDATE.replace(PRIMARY, SECONDARY), provider="rfc2136").expect(f"read it from acme.{SITE}")


def test_an_interrupted_check_deletes_its_record(cluster, bind):
    lagging_secondary(cluster, bind)
    node = configure(cluster, UPDATE, provider="rfc2136")
    command = node.spawn_triad("check", node.file, "--dns")
    wait("the test record", bind.texts)
    assert command.stop(signal.SIGINT) == 1 and bind.texts() == []


def test_the_errors_of_a_command_hide_its_credentials(cluster, bind):
    command = script(cluster, '#!/bin/sh\necho "$TSIG_SECRET is invalid" >&2; exit 3\n')
    check(cluster, f"TSIG_SECRET={SECRET}", command=command).expect("exited with 3: … is invalid", code=1)


@pytest.mark.needs("lexicon")
def test_lexicon_changes_a_zone_below_the_registered_domain(cluster, bind):
    credentials = f"LEXICON_DDNS_AUTH_TOKEN=hmac-sha256:hmac-sha256:{SECRET}\nLEXICON_DDNS_DDNS_SERVER={PRIMARY}\n"
    certificates = [{"names": ["*.a.lab.example.net"], "acme": True}]
    check(cluster, credentials, certificates=certificates, provider="lexicon:ddns", timeout="5s").expect("read it from")
    assert bind.texts("lab.example.net") == []


@pytest.mark.slow
@pytest.mark.needs("lexicon")
def test_apply_refuses_what_lexicon_does_not_know(cluster):
    cluster.start_api()
    [node] = cluster.start(cluster.add_nodes(1))
    for provider, line, text, code in [
        ("none", "LEXICON_NONE_AUTH_TOKEN=a", "has no provider none", 1),
        ("vultr", "LEXICON_VULTR_AUTH_TOKN=a", 'did you mean "LEXICON_VULTR_AUTH_TOKEN"', 1),
        ("vultr", "VULTR_API_KEY=a", "", 0),
    ]:
        node.write("dns.env", line)
        node.apply(acme={"dns": {"provider": f"lexicon:{provider}", "credentialsFile": "dns.env"}}).expect(text, code=code)
