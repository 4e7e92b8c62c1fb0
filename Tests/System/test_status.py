"""No node says "all is well" while clients are kept out, and no node reports a problem in a healthy set-up.

`-rP` prints how long the slowest node took to report each fault.
"""

import shutil
import signal
import socket
import time
from contextlib import ExitStack, contextmanager

import pytest

from harness import SERVERS, VIP, program, wait

pytestmark = pytest.mark.needs("nft", "openssl")
VIP2, VIP6 = "10.80.0.101", "fd80::100"
HTTP = {"name": "http", "port": 80, "backend": "api"}
HTTPS = {"name": "https", "port": 443, "tls": True, "backend": "api"}
API = {"name": "api", "check": {"type": "tcp", "timeout": "1s"}, "servers": [{"id": "api_1", "address": f"{SERVERS}:8080"}]}
BLOCKED = "clients can't reach frontend http"
CLOSED = """iif lo accept; ct state established,related accept; meta l4proto ipv6-icmp accept
    udp dport 7946 accept; tcp dport 8084 accept"""


@pytest.fixture(autouse=True)
def tolerant(cluster):
    cluster.config["gossip"] |= {"lease": "1s", "electionTimeout": ["1500ms", "2s"]}
    cluster.config |= {"backends": [API], "workers": 1}


def problems(node):
    """The node's problems, except for those of a busy test machine."""
    return [text for text in node.status().get("problems", ["no status"]) if "CPU time" not in text and "is slow" not in text]


def all_is_well(cluster, never=None):
    def is_well():
        found = [text for node in cluster.nodes for text in problems(node)]
        assert not never or never not in str(found)
        return not found

    wait("no problems", is_well)


def reported(nodes, name, *texts):
    """Waits until every node has a problem with these texts that ends "all is well"."""

    def reports(node):
        status = node.status()
        serious = set(status.get("problems", [])) - set(status.get("notices", []))
        return any(all(text in problem for text in texts) for problem in serious)

    start, waiting = time.monotonic(), set(nodes)

    def everywhere():
        waiting.difference_update([node for node in waiting if reports(node)])
        return not waiting

    wait(f"{name}: every node to report {texts}", everywhere)
    print(f"{time.monotonic() - start:.1f}s {name}")


def holds(what, condition, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition(), what
        time.sleep(0.25)


def firewall(host, rules, hook="filter hook input priority 0", family="inet"):
    text = f"table {family} site {{ chain own {{ type {hook}\n{rules}\n}}\n}}\n"
    host.run("nft", "-f", "-", stdin=text).expect()


def open_firewall(host, family="inet"):
    host.run("nft", "delete", "table", family, "site").expect()


def reload_all(cluster, **sections):
    for node in cluster.nodes:
        node.reload(**sections).expect()


def add_ipv6(cluster):
    for number, host in enumerate([*cluster.add_nodes(), cluster.client], 1):
        host.ip(f"address add fd80::{number}/64 dev eth0 nodad")
    return [{"address": address, "interface": "eth0"} for address in (f"{VIP}/32", f"{VIP6}/128")]


def until_probed(cluster):
    """Waits until both standbys have reached port 80 at the owner: each resets the SYN-ACK of its probe."""
    owner = cluster.owner()
    sources = [f"ip saddr {node.address}" for node in cluster.standbys()]
    if VIP6 in str(cluster.config["vip"]):
        sources += [f"ip6 saddr fd80::{node.name[1]}" for node in cluster.standbys()]
    rules = "\n".join(f"{source} tcp dport 80 tcp flags rst counter" for source in sources)
    firewall(owner, rules)
    wait("probes", lambda: "packets 0 " not in owner.run("nft", "list", "table", "inet", "site").out)
    open_firewall(owner)
    return owner


@contextmanager
def blocked_owner(cluster, name, *texts):
    """Yields the owner, to be broken. Then all nodes must report it, and another node must serve the clients."""
    all_is_well(cluster)
    owner = until_probed(cluster)
    yield owner
    reported(cluster.nodes, name, "frontend http at", *texts)
    wait("another owner", lambda: cluster.owners() not in ([], [owner]) and cluster.serves())
    wait("the former owner to stay unfit", lambda: all(node.reports(f"node {owner} is unfit") for node in cluster.nodes))


# Ways to keep clients out.


def test_a_firewall_on_the_owner_moves_the_vip(cluster):
    cluster.start_api()
    cluster.start(vip=add_ipv6(cluster))
    for name, rules in {
        "a reload without the port": f"policy drop; {CLOSED}",
        "a reset": "tcp dport 80 reject with tcp reset",
        "IPv6 only": "meta nfproto ipv6 tcp dport 80 drop",
    }.items():
        with blocked_owner(cluster, name, "firewall blocks TCP 80", "nft insert rule") as owner:
            firewall(owner, rules)
        owner.triad("handover", "--to", owner.name).expect("can't take over", code=1)
        open_firewall(owner)
    all_is_well(cluster, never="can't answer clients")


def test_a_restart_accepts_a_port_that_was_closed_to_the_nodes(cluster):
    cluster.start_api()
    cluster.start()
    until_probed(cluster)
    for node in cluster.nodes:
        firewall(node, "tcp dport 80 ip saddr != 10.80.0.50 drop")
    wait("each node to be tried", lambda: all(one["unfit"] for one in node.status()["nodes"]))
    node.triad("restart").expect()
    stays_well(cluster, "after the restart", 4)
    assert cluster.serves()


def test_a_crashed_leader_is_neither_shown_as_leader_nor_blamed_on_a_firewall(cluster):
    def is_gone():
        status = survivor.status()
        assert "firewall" not in str(status["problems"]) and [one["role"] for one in status["nodes"]].count("leader") <= 1
        return not all(one["alive"] for one in status["nodes"])

    cluster.start_api()
    cluster.start()
    survivor = cluster.standbys()[0]
    cluster.owner().process.kill()
    wait("the leader to be unreachable", is_gone)


def test_faults_without_a_known_cause_move_the_vip(cluster):
    def until_own_address_fails():
        """Only then does its recovery prove the repair."""
        wait("probes of its own address", lambda: owner.reports("own address"))

    cluster.start_api()
    cluster.start()
    with blocked_owner(cluster, "a NAT rule") as owner:
        firewall(owner, "tcp dport 80 redirect to :81", hook="nat hook prerouting priority -100")
    until_own_address_fails()
    open_firewall(owner)
    with blocked_owner(cluster, "a routing rule") as owner:
        owner.ip("rule add sport 80 blackhole")
    until_own_address_fails()
    owner.ip("rule del sport 80 blackhole")
    with blocked_owner(cluster, "a filter on the switch") as owner:
        firewall(cluster.switch, "tcp sport 80 drop", f"filter hook ingress device {owner}-eth0 priority 0", "netdev")
    until_own_address_fails()
    open_firewall(cluster.switch, "netdev")
    all_is_well(cluster)


def test_the_vip_stays_if_a_move_would_not_help(cluster):
    def moves():
        return sum(node.status()["elections"]["vipAcquisitions"] for node in cluster.nodes)

    cluster.start_api()
    cluster.start()
    owner, before = until_probed(cluster), moves()
    assert owner.status()["traffic"]["connectionsAccepted"] == 0, "probes are never accepted"
    standby = cluster.standbys()[0]
    firewall(standby, "tcp dport 80 drop", hook="filter hook output priority 0")
    reported(cluster.nodes, "one standby's own path", "some nodes can't reach frontend http", f"probes from {standby} ")
    holds("the VIP stays", lambda: moves() == before, 3)
    open_firewall(standby)
    all_is_well(cluster)

    until_probed(cluster)
    for node in cluster.nodes:
        firewall(node, f"ip daddr {VIP} tcp dport 80 drop")
    reported(cluster.nodes, "the same rule on all nodes", BLOCKED)
    wait("each node to be tried", lambda: all(one["unfit"] for one in owner.status()["nodes"]))
    holds("the VIP doesn't circle", lambda: moves() == before + 2, 5)
    reported(cluster.nodes, "the same rule on all nodes, later", BLOCKED)
    open_firewall(cluster.owner())
    wait("the repaired owner to serve", lambda: cluster.serves() and not any(node.reports(BLOCKED) for node in cluster.nodes))


def test_rules_and_limits_that_keep_clients_out(cluster):
    cluster.start_api()
    for node in cluster.add_nodes():
        node.write("users", "anna:$2y$04$" + "a" * 53 + "\n")
    cluster.start()
    cluster.load("--new-connections", rate=20)
    refuses = "frontend http refuses nearly all requests"
    for name, frontend, text in [
        ("a deny rule", {"rules": [{"notFrom": ["192.0.2.0/24"], "answer": 403}]}, refuses),
        ("a maintenance page", {"rules": [{"path": "/", "answer": 503}]}, refuses),
        ("a password", {"rules": [{"users": "users"}]}, refuses),
        ("a rate limit", {"perSource": {"requestRate": "1/m"}}, refuses),
        ("a connection rate limit", {"perSource": {"connectionRate": "1/m"}}, "connections are closed at once"),
        ("a listener that expects the PROXY protocol", {"acceptProxy": ["10.80.0.0/24"]}, "refused as malformed"),
    ]:
        all_is_well(cluster)
        reload_all(cluster, frontends=[HTTP | frontend])
        reported(cluster.nodes, name, text)
        reload_all(cluster)
    all_is_well(cluster)
    reload_all(cluster, frontends=[{"name": "http", "port": 80, "routes": [{"host": "other.example", "backend": "api"}]}])
    reported(cluster.nodes, "a missing route", f"{refuses}: no route matches")
    reload_all(cluster, frontends=[HTTP | {"maxConnections": 2}])
    with ExitStack() as idle, cluster.client.entered():
        for _ in range(4):
            idle.enter_context(socket.create_connection((VIP, 80)))
        reported(cluster.nodes, "a full frontend", "new clients of frontend http must wait")


def test_certificates_that_keep_clients_out(cluster):
    cluster.start_api()
    shop, other = (cluster.certify(name, f"DNS:{name}.example") for name in ("shop", "other"))
    cluster.start(frontends=[HTTPS], certificates=[shop])
    cluster.load("--host", "shop.example", "--new-connections", url=f"https://{VIP}/", rate=10).wait_for("API #")
    all_is_well(cluster)
    reload_all(cluster, frontends=[HTTPS | {"tls": {"clientCA": other["file"]}}])
    reported(cluster.nodes, "client certificates", "most clients of frontend https can't connect", "tls.clientCA")
    reload_all(cluster)
    all_is_well(cluster)
    reload_all(cluster, certificates=[other])
    reported(cluster.nodes, "a certificate for another name", "most clients of frontend https can't connect")


def test_servers_that_keep_clients_out(cluster, tmp_path):
    api = cluster.start_api()
    n1, *_ = cluster.start()
    errors = "clients of backend api get errors"
    all_is_well(cluster)
    n1.triad("maint", "api/api_1").expect()
    reported(cluster.nodes, "all servers in maintenance", errors, "in maintenance")
    n1.triad("ready", "api/api_1").expect()
    all_is_well(cluster)
    api.popen.send_signal(signal.SIGSTOP)
    load = cluster.load("--new-connections", rate=20)
    reported(cluster.nodes, "all servers hang", "clients of backend api get no response", "still waiting")
    load.kill()
    api.kill()
    reported(cluster.nodes, "all servers down", errors, "connection refused")
    (tmp_path / "mood").write_text("errors")
    cluster.servers.spawn("shop", *program("shop"), SERVERS, tmp_path / "mood")
    wait("the server", lambda: all(one["health"] == "up" for node in cluster.nodes for one in node.servers()))
    cluster.load(rate=20)
    reported(cluster.nodes, "all servers respond with 500", errors, "status 500")


def start_shop(cluster, tmp_path, mood):
    (tmp_path / "mood").write_text(mood)
    cluster.servers.spawn("shop", *program("shop"), SERVERS, tmp_path / "mood")
    cluster.start()


def test_clients_that_give_up_before_the_response(cluster, tmp_path):
    start_shop(cluster, tmp_path, "overloaded")
    cluster.client.spawn("load", cluster.binary, "load", f"http://{VIP}/", "--rate", "20", "--timeout", "1000")
    reported(cluster.nodes, "overload", "clients of backend api get no response", "gave up", "`maxConnections`")
    standby = cluster.standbys()[0]
    assert standby.status()["backends"][0]["recentOutcomes"]["unanswered"] > 0
    assert " abandoned</span>" in standby.get(standby.url)


@pytest.mark.needs("curl")
def test_a_scanner_and_a_device_that_distrusts_the_certificate_are_no_outage(cluster, tmp_path):
    cluster.config |= {"frontends": [HTTP, HTTPS], "certificates": [cluster.certify("shop", "DNS:shop.example")]}
    start_shop(cluster, tmp_path, "fine")
    visitor = cluster.load("--host", "shop.example", "--new-connections", url=f"https://{VIP}/", rate=2)
    scanner, device = cluster.host("scanner", "10.80.0.51"), cluster.host("device", "10.80.0.52")
    expected = ["one client of backend api gets errors", "one client of frontend https can't connect"]

    def is_reported():
        # The server responds to an unknown method with 501.
        scanner.run("curl", "-s", "-X", "PROPFIND", f"http://{VIP}/[1-10]")
        device.run("curl", "-s", "--resolve", f"shop.example:443:{VIP}", "https://shop.example/[1-5]")
        assert not [text for node in cluster.nodes for text in node.status()["outages"]]
        assert not any(node.reports("triad drain") for node in cluster.nodes)
        return all(node.reports(text) for node in cluster.nodes for text in expected)

    wait("the warnings", is_reported)
    assert visitor.stop(signal.SIGINT) == 0


def test_a_site_that_turns_from_2xx_to_4xx(cluster, tmp_path):
    start_shop(cluster, tmp_path, "fine")
    cluster.load(rate=40)
    standby = cluster.standbys()[0]
    wait("successes", lambda: standby.status()["backends"][0]["recentOutcomes"]["2xx"] >= 20)
    assert ">2xx: " in (page := standby.get(standby.url)) and "only 4xx" not in page
    (tmp_path / "mood").write_text("missing")
    wait("the page to point it out", lambda: "went from 2xx to only 4xx" in standby.get(standby.url))


# One node's problems.


def test_every_node_reports_a_standbys_problems(cluster, tmp_path):
    cluster.start_api()
    files = cluster.certify("shop", "DNS:shop.example")
    for node in cluster.add_nodes():
        node.write("shop.pem", "".join((tmp_path / files[key]).read_text() for key in ("file", "keyFile")))
    script = tmp_path / "notify"
    script.write_text(f'#!/bin/sh\n[ ! -e "{tmp_path}/fail-$TRIAD_NODE" ] || {{ echo secret >&2; exit 3; }}\n')
    script.chmod(0o700)
    original, cluster.binary = cluster.binary, shutil.copy(cluster.binary, tmp_path / "triad")
    notify = {"command": [str(script)], "events": ["admin"]}
    cluster.start(frontends=[HTTP, HTTPS], certificates=[{"file": "shop.pem"}], notify=notify)
    all_is_well(cluster)
    broken, edited = cluster.standbys()
    others = {node: [other for other in cluster.nodes if other is not node] for node in cluster.nodes}

    certificate = (broken.folder / "shop.pem").read_text()
    broken.write("shop.pem", certificate[:300])
    edited.file.write_text(cluster.text(workers="hunter2"))
    (tmp_path / f"fail-{edited}").touch()
    for verb in ("drain", "ready"):
        edited.triad(verb, "api/api_1").expect()
    reported(others[broken], "a damaged certificate", f"node {broken}, certificates have changed", "shop.pem")
    reported(others[edited], "an invalid file", f"node {edited}'s configuration file is invalid", "workers")
    reported(others[edited], "a failed notify command", f"node {edited}'s notify command failed")
    anonymous = cluster.client.get(f"http://{broken.address}:8084/status")
    assert "configuration file is invalid" in anonymous and "hunter2" not in anonymous and "secret" not in anonymous

    broken.write("shop.pem", certificate)
    edited.reload().expect()
    all_is_well(cluster)

    script.write_text('#!/bin/sh\n[ "$1" != check ] || { echo "$2:1:1: notify: unknown key"; exit 1; }\necho triad 9.9.9\n')
    script.replace(cluster.binary)
    wait("a notice", lambda: all(node.reports("Triad 9.9.9 is installed") for node in cluster.nodes))
    assert all(set(problems(node)) <= set(node.status()["notices"]) for node in cluster.nodes)
    cluster.binary = original
    broken.triad("restart").expect("nothing was restarted", "notify: unknown key", code=1)


def test_a_node_that_hears_nobody_is_no_standby(cluster):
    cluster.start_api()
    cluster.start()
    owner, deaf = until_probed(cluster), cluster.standbys()[0]
    firewall(deaf, "udp dport 7946 drop")
    wait("the owner to see it", lambda: [one["id"] for one in owner.status()["nodes"] if one["isolated"]] == [deaf.name])
    assert f'data-to="{deaf}"' not in owner.get(owner.url)
    wait("its own diagnosis", lambda: deaf.reports("is cut off from the cluster", "check its own network first"))
    assert not deaf.reports("force-leader") and "<small>isolated</small>" in deaf.get(deaf.url)


# Healthy set-ups. Each is added to the previous ones, so a false report that comes late is still seen.


def stays_well(cluster, name, seconds=1):
    all_is_well(cluster)
    holds(name, lambda: not any(problems(node) for node in cluster.nodes), seconds)


def assert_no_probe_failed(cluster):
    stays_well(cluster, "in the end", 3)
    for node in cluster.nodes:
        assert "reach frontend" not in node.process.output and "it can't serve clients" not in node.process.output


def test_healthy_networks(cluster):
    cluster.start_api()
    vips = add_ipv6(cluster)
    for node in cluster.nodes:
        firewall(node, f"policy drop; {CLOSED}; tcp dport {{ 80, 81, 5432 }} accept; ip saddr 10.80.0.50 tcp dport 8443 accept")
    frontends = [HTTP, {"name": "cdn", "port": 8443, "backend": "api"}]
    cluster.start(frontends=frontends)
    assert cluster.serves(f"{VIP}:8443")
    stays_well(cluster, "a stateful firewall, and a port that only a CDN may reach", 3)
    vips.append({"address": f"{VIP2}/32", "interface": "eth0"})
    for name, sections in {
        "several VIPs, with IPv6": {"vip": vips},
        "a frontend on one VIP": {"frontends": [*frontends, {"name": "one", "address": VIP2, "port": 81, "backend": "api"}]},
        "a TCP frontend": {"frontends": [*frontends, {"name": "db", "port": 5432, "mode": "tcp", "backend": "api"}]},
        "a frontend on loopback": {
            "frontends": [*frontends, {"name": "db", "address": "127.0.0.1", "port": 5432, "backend": "api"}]
        },
        "a removed frontend": {"frontends": frontends},
    }.items():
        cluster.config |= sections
        reload_all(cluster)
        stays_well(cluster, name, 1.5)
    assert_no_probe_failed(cluster)
    assert sum(server["requests"] for node in cluster.nodes for server in node.servers()) == 1, "probes reach no server"


def test_healthy_operations(cluster):
    cluster.start_api()
    n1, n2, n3 = cluster.add_nodes()
    cluster.config["nodes"][2]["votesOnly"] = True
    cluster.start()
    stays_well(cluster, "a witness")
    cluster.handover(n2 if cluster.owner() is n1 else n1)
    stays_well(cluster, "a handover")
    cluster.config["frontends"] = [HTTP | {"rules": [{"path": "/admin", "answer": 403}]}]
    n1.apply("--yes", "--no-canary").expect()
    holds("no notice after an apply", lambda: not any(node.reports("different configuration") for node in cluster.nodes), 1)
    for path in ["", "admin"] * 30:
        cluster.client.get(f"http://{VIP}/{path}")
    stays_well(cluster, "a rule that denies some requests")
    n3.triad("restart").expect()
    stays_well(cluster, "a rolling restart")
    assert_no_probe_failed(cluster)


@pytest.mark.needs("redis-server")
def test_healthy_servers_on_a_single_node(cluster, tmp_path):
    def pair(name, port, check, *responses):
        for number, response in enumerate(responses):
            (tmp_path / f"{name}{number}").write_text(response)
            cluster.servers.spawn(
                f"{name}{number}", *program("role_server"), SERVERS, str(port + number), tmp_path / f"{name}{number}"
            )
        servers = [{"id": f"s{number}", "address": f"{SERVERS}:{port + number}"} for number in (0, 1)]
        return {"name": name, "check": check | {"timeout": "1s"}, "servers": servers}

    def idle():
        return {backend["name"]: [one["idle"] for one in backend["servers"]] for backend in node.status().get("backends", [])}

    cluster.start_api()
    for more in (["6379"], ["6380", "--replicaof", SERVERS, "6379"]):
        cluster.servers.spawn(f"redis{more[0]}", "redis-server", "--protected-mode", "no", "--dir", tmp_path, "--port", *more)
    off = {"id": "off", "address": f"{SERVERS}:9"}
    backends = [
        pair("redis", 6379, {"type": "redis"}),
        pair("patroni", 8008, {"type": "http", "path": "/primary"}, "200", '503 {"state": "running", "role": "replica"}'),
        pair("vault", 8200, {"type": "http", "path": "/v1/sys/health"}, "200", "429"),
        API | {"servers": [*API["servers"], off | {"spare": True}]},
        API | {"name": "scaled", "servers": [*API["servers"], off], "autoscale": {"min": 1, "max": 2, "requestsPerServer": 100}},
        API | {"name": "serviced", "servers": [*API["servers"], off]},
    ]
    frontends = [{"name": one["name"], "port": 80 + number, "backend": one["name"]} for number, one in enumerate(backends)]
    (node,) = cluster.add_nodes(1)
    node.configure(backends=backends, frontends=frontends)
    node.start()
    wait("a server in maintenance", lambda: node.triad("maint", "serviced/off").code == 0)
    expected = {name: [None, "standby"] for name in ("redis", "patroni", "vault")}
    expected |= {"api": [None, "spare"], "scaled": [None, "spare"], "serviced": [None, None]}
    wait("standbys and spares", lambda: idle() == expected)
    stays_well(cluster, "replicas, spares and a server in maintenance")
    node.triad("status").expect("all is well, no redundancy", " standby ")
    assert 'triad_server_idle{backend="redis",server="s1"} 1' in node.get(f"{node.url}/metrics")

    # A replica that has stopped is a problem again, and the problem follows the last check.
    (tmp_path / "patroni1").write_text('503 {"state": "stopped"}')
    wait("the stopped replica", lambda: node.reports("backend patroni is degraded", "HTTP 503"))
    (tmp_path / "patroni1").write_text("404")
    wait("the last check", lambda: node.reports("backend patroni is degraded", "HTTP 404"))
    (tmp_path / "vault0").write_text("500")
    wait("an outage that tells standbys from failed servers", lambda: node.reports("(1 standby or spare, 1 down)"))
