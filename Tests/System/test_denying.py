"""Rules on TCP frontends, address lists and bans keep out exactly the clients that they name."""

import json
import socket
import ssl
from contextlib import closing, suppress

import pytest

from harness import wait
from harness.cluster import SERVERS, TOKEN, VIP
from harness.network import TIMEOUT
from harness.site import GOOD, OTHER, Client, backend

BAD, FRIEND = "198.18.200.7", "198.18.201.7"
REQUEST = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"


def connect(site, source, port, host=VIP):
    with site.cluster.client.entered():
        return socket.create_connection((host, port), TIMEOUT, (source, 0))


def ask(site, source, port=80, start=b"", forwarded_for=""):
    """The server's port, another status than 200, or `reset`."""
    try:
        with closing(Client(site, port, source=source)) as client:
            client.sock.sendall(start)
            client.request("GET", "/", headers={"X-Forwarded-For": forwarded_for} if forwarded_for else {})
            return client.outcome()
    except (ConnectionError, ssl.SSLError):
        return "reset"


def tls_client(*protocols):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if protocols:
        context.set_alpn_protocols(protocols)
    return context


def client_hello(name, *protocols):
    sent = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        tls_client(*protocols).wrap_bio(ssl.MemoryBIO(), sent, server_hostname=name).do_handshake()
    return sent.read()


def logged(node):
    return [json.loads(line) for line in (node.folder / "access.log").read_text().splitlines()]


def metric(node, name):
    lines = node.get(f"{node.url}/metrics").splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(f"triad_{name} "))


def test_tcp_rules_decide_by_source_server_name_and_protocol(site):
    cluster = site.cluster
    with cluster.servers.entered():
        servers = {name: socket.create_server((SERVERS, port)) for name, port in {"h2": 9001, "rest": 9002}.items()}
    by_source = [{"from": [BAD], "reject": True}, {"from": [FRIEND], "backend": "other"}]
    by_hello = [{"sni": "admin.example", "reject": True}, {"sni": "*.example", "alpn": "h2", "backend": "h2"}]
    by_handshake = [*by_source[:1], by_hello[0], {"alpn": "other", "backend": "other"}]
    tls = {"alpn": ["other", "plain"]}
    frontends = [
        {"name": "plain", "port": 81, "mode": "tcp", "backend": "good", "rules": by_source},
        {"name": "pass", "port": 82, "mode": "tcp", "backend": "rest", "rules": by_hello, "timeouts": {"request": "2s"}},
        {"name": "ends", "port": 83, "mode": "tcp", "backend": "good", "rules": by_handshake, "tls": tls},
    ]
    # Their only health check connects before the test's clients do.
    rare = {"type": "tcp", "interval": "1h", "rise": 1}
    cluster.add_nodes(1)
    (node,) = site.start(
        frontends=frontends,
        backends=[backend("good"), backend("other", OTHER), backend("h2", 9001, check=rare), backend("rest", 9002, check=rare)],
        certificates=[cluster.certify("site", "DNS:*.example,DNS:admin.example,DNS:shop.example")],
        log={"access": {"to": "access.log"}},
    )
    assert [ask(site, source, 81) for source in (BAD, FRIEND, site.new_address())] == ["reset", str(OTHER), str(GOOD)]

    def passes_to(name, hello):
        servers[name].settimeout(TIMEOUT)
        with connect(site, FRIEND, 82) as client:
            client.sendall(hello)
            while not (received := servers[name].accept()[0].recv(len(hello), socket.MSG_WAITALL)):
                pass
            return received == hello

    assert passes_to("h2", client_hello("Shop.Example", "http/1.1", "h2"))
    assert passes_to("rest", client_hello("shop.example", "http/1.1", "h2c"))
    assert passes_to("rest", client_hello("shop.test", "h2"))
    assert passes_to("rest", b"SSH-2.0-client\r\n")
    # A client that holds back its name until the timeout is rejected too.
    for hello in (client_hello("admin.example"), client_hello("admin.example")[:50]):
        with connect(site, FRIEND, 82) as client, pytest.raises(ConnectionResetError):
            client.sendall(hello)
            client.recv(1)

    def over_tls(source, name, *protocols):
        try:
            with tls_client(*protocols).wrap_socket(connect(site, source, 83), server_hostname=name) as client:
                client.sendall(REQUEST)
                return client.recv(1000)[-4:].decode() or "reset"
        except OSError:
            return "reset"

    assert over_tls(FRIEND, "shop.example", "plain") == str(GOOD)
    assert over_tls(FRIEND, "shop.example", "plain", "other") == str(OTHER)
    assert over_tls(FRIEND, "admin.example") == over_tls(BAD, "shop.example") == "reset"
    for server in servers.values():
        server.close()

    assert metric(node, 'frontend_rejected_total{frontend="pass"}') == 2
    wait("the log", lambda: ("plain", BAD, "PR") in [(line["frontend"], line["client"], line["end"]) for line in logged(node)])
    assert "*.example with ALPN h2" in node.get(node.url + "/")
    node.triad("explain", f"tcp://{VIP}:81", "--from", BAD).expect("connection rejected (rule 1)")
    node.triad("explain", "tcp://shop.example:82", "--alpn", "h2").expect("backend h2 (rule 2)")
    frontends[0]["rules"] = [{"notFrom": [BAD], "reject": True}]
    plan = node.triad("plan", cluster.save(frontends=frontends)).text
    assert "be rejected instead of reaching backend other" in plan and "instead of being rejected" in plan, plan


@pytest.mark.needs("curl")
def test_a_list_follows_its_file_and_survives_damage(site):
    cluster = site.cluster
    (node,) = cluster.add_nodes(1)
    node.write("blocked.txt", f"# bad\r\n{BAD}\r\n2001:db8::/32 ; too\r\n")
    rules = {"http": [{"fromFile": "blocked.txt", "answer": 403}], "tcp": [{"fromFile": "blocked.txt", "reject": True}]}
    site.start(
        frontends=[
            {"name": "http", "port": 80, "backend": "good", "rules": rules["http"], "http2": True, "trustedProxies": [FRIEND]},
            {"name": "tcp", "port": 81, "mode": "tcp", "backend": "good", "rules": rules["tcp"]},
        ],
        backends=[backend("good")],
    )

    def is_blocked(source):
        return (ask(site, source), ask(site, source, 81)) == ("403", "reset")

    other = site.new_address()
    assert is_blocked(BAD) and ask(site, other) == ask(site, other, 81) == str(GOOD)
    assert ask(site, FRIEND, forwarded_for="2001:db8::7") == "403"
    cluster.client.run("curl", "-si", "--http2-prior-knowledge", "--interface", BAD, f"http://{VIP}/").expect("HTTP/2 403")

    node.write("new.txt", f"{other}/32\n")
    (node.folder / "new.txt").rename(node.folder / "blocked.txt")
    wait("the renamed list", lambda: is_blocked(other) and ask(site, BAD) == str(GOOD))
    node.triad("explain", f"http://{VIP}/", "--from", other).expect("response 403")

    node.write("blocked.txt", f"{BAD}\n198.18.300.1\n")
    wait("the problem", lambda: node.reports("previous content stays", "blocked.txt: line 2 has 198.18.300.1"))
    node.triad("check", node.file).expect("rules[0].fromFile", "blocked.txt: line 2", "write one address", code=1)
    assert is_blocked(other) and ask(site, BAD) == str(GOOD)
    node.apply(timeouts={"server": "41s"}).expect("revision 2")
    node.triad("reload").expect()
    node.process.kill()
    node.start()
    wait("the last good list", lambda: is_blocked(other) and ask(site, BAD) == str(GOOD))
    assert node.reports("previous content stays") and not node.reports("couldn't restart")
    # A change must not bring a damaged list.
    (cluster.save().parent / "blocked.txt").write_text("<html>\n")
    node.apply("--with-files").expect("nothing changed", "is HTML", code=1)

    node.write("blocked.txt", f"{BAD}\n10.1.0.0/16\n10.2.0.0/16\n")
    wait("the rewritten list", lambda: is_blocked(BAD) and not node.reports("address list"))
    assert metric(node, 'address_list_networks{file="blocked.txt"}') == 3

    # A list beside the configuration travels with it, and the plan knows its effect.
    file = cluster.save()
    (file.parent / "blocked.txt").write_text(f"{other}\n")
    node.triad("apply", file, "--with-files", "--yes").expect("get 403 instead of backend good")
    wait("the applied list", lambda: is_blocked(other) and ask(site, BAD) == str(GOOD))
    node.triad("rollback").expect()
    wait("the former list", lambda: is_blocked(BAD) and ask(site, other) == str(GOOD))


def test_a_node_without_a_good_copy_refuses_to_start_with_an_ambiguous_list(cluster):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.write("blocked.txt", "10.0.1.0,24\n10.0.2.0,24\n")
    cluster.config["frontends"][0]["rules"] = [{"fromFile": "blocked.txt", "answer": 403}]
    node.configure()
    node.run(cluster.binary, "run", "--config", node.file).expect("blocked.txt: line 1", "write one address", code=1)
    node.write("blocked.txt", "10.0.1.0/24\n")
    cluster.start()
    node.triad("explain", f"http://{VIP}/", "--from", "10.0.1.1").expect("response 403")


def test_a_million_networks_load_beside_the_traffic_in_little_memory(cluster, chance):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.write("blocked.txt", "# nobody yet\n")
    cluster.start(
        frontends=[{"name": "http", "port": 80, "backend": "api", "rules": [{"fromFile": "blocked.txt", "answer": 403}]}]
    )

    def kibibytes(name):
        with open(f"/proc/{node.process.popen.pid}/status") as lines:
            return next(int(line.split()[1]) for line in lines if line.startswith(name))

    with cluster.no_request_fails():
        before = kibibytes("VmRSS")
        for count in (1_000_000, 1_000_001):
            networks = chance.sample(range(11 << 16, 127 << 16), count)
            node.write("new.txt", "".join(f"{n >> 16}.{n >> 8 & 255}.{n & 255}.0/24\n" for n in networks))
            (node.folder / "new.txt").rename(node.folder / "blocked.txt")
            wait("the list", lambda count=count: node.status()["addressLists"][0]["networks"] == count)
    assert kibibytes("VmHWM") - before < 32 << 10
    assert node.status()["control"]["turnCPUSecondsMax"] < 0.1


def banned(node):
    return {ban["address"]: ban for ban in json.loads(node.triad("bans", "--json").expect())["bans"]}


@pytest.mark.needs("curl")
def test_a_ban_ends_connections_and_goes_by_the_real_client(site):
    cluster, balancer = site.cluster, "198.18.202.7"
    cluster.add_nodes(1)
    (node,) = site.start(
        frontends=[
            {"name": "http", "port": 80, "backend": "good", "http2": True, "trustedProxies": [FRIEND]},
            {"name": "tcp", "port": 81, "mode": "tcp", "backend": "good", "acceptProxy": [balancer]},
        ],
        backends=[backend("good")],
        log={"access": {"to": "access.log"}},
    )

    def hold(name, *options):
        return cluster.client.spawn(name, "curl", "-sS", *options)

    h2, proxied = "--http2-prior-knowledge", ["--interface", FRIEND, "-H"]
    ended = [
        hold("http1", "--interface", BAD, f"http://{VIP}/hold"),
        hold("http2", "--interface", BAD, h2, f"http://{VIP}/hold"),
        hold("tcp", "--interface", BAD, f"http://{VIP}:81/hold"),
        hold("proxied1", *proxied, f"X-Forwarded-For: {BAD}", f"http://{VIP}/hold"),
        hold("proxied2", *proxied, f"X-Forwarded-For: {BAD}", h2, f"http://{VIP}/hold"),
    ]
    spared = hold("spared", *proxied, "X-Forwarded-For: 192.0.2.1", f"http://{VIP}/hold")
    wait("the requests", lambda: len(site.seen) == 6)
    node.triad("ban", BAD, "2001:DB8::/64", "--for", "1h", "--note", "<guessing>").expect(f"banned {BAD}, 2001:db8::/64 for 1h")
    wait("the connections to end", lambda: not any(client.running for client in ended))
    site.release.set()
    spared.wait_for(str(GOOD))
    assert all("curl: (" in client.output for client in ended)

    assert ask(site, BAD) == ask(site, BAD, 81) == ask(site, BAD, forwarded_for="192.0.2.1") == "reset"
    assert [ask(site, FRIEND, forwarded_for=client) for client in (BAD, "2001:db8::5", "2001:db8:1::5")] == [
        "403",
        "403",
        str(GOOD),
    ]
    headers = [f"PROXY TCP4 {client} {VIP} 1 81\r\n".encode() for client in (BAD, FRIEND)]
    assert [ask(site, balancer, 81, header) for header in headers] == ["reset", str(GOOD)]
    wait("the log", lambda: {"BR", "BH", "BD"} <= {line["end"] for line in logged(node) if line["client"] == BAD})
    assert metric(node, "bans") == 2 and metric(node, 'frontend_banned_total{frontend="tcp"}') == 3
    node.triad("explain", f"http://{VIP}/", "--from", BAD).expect("the client is banned")
    node.triad("bans").expect(BAD, "in 59m", "<guessing>")
    assert "&lt;guessing&gt;" in node.get(node.url + "/", Authorization=f"Bearer {TOKEN}")
    assert all(BAD not in node.get(node.url + path) for path in ("/", "/status", "/bans", "/metrics"))

    for address, why in {"10.80.0.0/28": "node n1", VIP: "the VIP", FRIEND: "trusted proxy", balancer: "trusted proxy"}.items():
        node.triad("ban", address).expect("can't be banned", why, code=1)
    node.triad("ban", "192.0.2.7/8").expect("did you mean 192.0.0.0/8", code=2)
    node.triad("ban", BAD, "--for", "60").expect("isn't a valid duration", code=2)
    node.triad("unban", "2001:db8::5").expect("stays banned as a part of 2001:db8::/64", code=1)
    node.triad("ban", BAD, "--owner", "tool", "--for", "1s").expect("another owner's ban")
    node.triad("ban", BAD, "--owner", "other").expect("(owner other)")
    node.triad("bans").expect("OWNER", "other")
    node.triad("unban", BAD, "--owner", "").expect("isn't a valid owner", code=2)
    node.triad("unban", BAD, "--owner", "other").expect("lifted the ban", "still holds")
    wait("the tool's ban to expire", lambda: metric(node, "bans") == 2)
    assert banned(node)[BAD]["owner"] is None and ask(site, BAD) == "reset"
    node.triad("unban", BAD, "192.0.2.99").expect(f"unbanned {BAD}", "192.0.2.99 had no ban")
    wait("the client to be served", lambda: ask(site, BAD) == str(GOOD))


def test_a_restarted_node_enforces_its_stored_bans_before_it_has_a_leader(site):
    def is_served(source):
        with suppress(ConnectionError), connect(site, source, 80, node.address) as client:
            client.sendall(REQUEST)
            return client.recv(5) == b"HTTP/"
        return False

    site.start(frontends=[{"name": "http", "port": 80, "backend": "api"}], backends=[backend("api")])
    node = site.cluster.owner()
    for words in (["ban", FRIEND], ["ban", BAD], ["unban", FRIEND]):
        node.triad(*words).expect()
    for one in site.cluster.nodes:
        one.kill()
    node.start()
    wait("the bans of the stored log", lambda: is_served(FRIEND) and not is_served(BAD))
    assert not node.status()["quorum"]


def test_thousands_of_bans_survive_failovers_and_restarts_and_expire(site):
    cluster = site.cluster
    nodes = site.start(backends=[backend("api")])
    owner, (standby, absent) = cluster.owner(), cluster.standbys()
    standby.triad("ban", BAD).expect()
    absent.process.kill()
    standby.triad("ban", *(f"172.16.{number >> 8}.{number & 255}" for number in range(3000)), "--for", "1d").expect()
    absent.start()
    wait("the node to catch up", lambda: absent.status().get("bans", {}).get("count") == 3001)
    assert len([event for event in owner.status()["events"] if event["kind"] == "ban"]) <= 20

    owner.process.kill()
    wait("a failover", lambda: site.ask() == str(GOOD))
    assert ask(site, BAD) == "reset"
    standby.triad("ban", FRIEND, "--for", "3s").expect(FRIEND)
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.start()
    cluster.wait_until_healthy()
    wait("the short ban to expire", lambda: ask(site, FRIEND) == str(GOOD) and FRIEND not in banned(owner))
    assert ask(site, BAD) == "reset" and len(banned(owner)) == 3001


def test_a_pattern_sees_the_decoded_parameters_of_every_segment(cluster):
    cluster.lengthen_lease()
    cluster.start_api()
    frontend = cluster.config["frontends"][0] | {"rules": [{"pathMatches": "admin", "answer": 403}]}
    cluster.start(cluster.add_nodes(1), frontends=[frontend])
    for path, is_denied in {"/a;admin/b": True, "/a;%61dmin/b": True, "/a;%62/b": False, "/a;v=1/b": False}.items():
        status = cluster.client.run("curl", "-so", "/dev/null", "-w", "%{http_code}", f"http://{VIP}{path}").expect()
        assert (status == "403") == is_denied and status != "400", path
