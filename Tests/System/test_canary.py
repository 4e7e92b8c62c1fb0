"""A canary serves one client in twenty, finds what the plan can't know, and leaves nothing behind however it ends."""

import json
import signal
import socket
import time
from contextlib import ExitStack, closing, suppress
from datetime import datetime
from http.client import HTTPConnection, HTTPException

import pytest

from harness import TOKEN, VIP, wait
from harness.docker import StandIn, labels
from harness.network import TIMEOUT
from harness.site import CHECK, FAILS_POST, GOOD, HANGS, NOT_FOUND, OTHER, SLOW, Client, backend

pytestmark = pytest.mark.needs("nft")
HTTP = {"name": "http", "port": 80, "backend": "api"}
DB = {"name": "db", "port": 5432, "mode": "tcp", "backend": "api"}
OLD, NEW = str(GOOD), str(OTHER)


def servers(port, **keys):
    return {"backends": [backend("api", port, check=CHECK | {"port": GOOD}, **keys)]}


@pytest.fixture(autouse=True)
def busy_site(cluster, site):
    site.start(frontends=[HTTP, DB], timeouts={"drain": "1s", "server": "5m"}, **servers(GOOD))
    for _ in range(40):
        with closing(Client(site)) as client:
            assert {client.ask() for _ in range(8)} == {OLD}
    site.wait_for_rates()
    yield
    assert not site.unsolicited()


def start_canary(cluster, coordinator, *options, **sections):
    """Applies a change to the other server. Returns the command and the canary node, once every node shows the canary."""
    command = coordinator.spawn_triad("apply", cluster.save(**servers(OTHER) | sections), "--note", "new server", *options)

    def is_shown():
        assert command.running, command.output
        return all((node.status()["change"] or {}).get("phase") == "canary" for node in cluster.nodes)

    wait("the canary", is_shown)
    return command, next(node for node in cluster.nodes if node.name == coordinator.status()["change"]["canary"])


def diverted_client(site, canary):
    """It starts no process for each client, because a canary that gets no request ends after ten seconds."""
    for _ in range(1000):
        client = Client(site)
        assert client.ask() in (OLD, NEW)
        address, port = client.sock.getsockname()
        peer = f"{socket.inet_aton(address)[::-1].hex().upper()}:{port:04X} 01 "
        with canary.entered(), open("/proc/thread-self/net/tcp") as ipv4, open("/proc/thread-self/net/tcp6") as ipv6:
            if peer in ipv4.read() + ipv6.read():
                return client
        client.close()
    pytest.fail("no client reached the canary node")


def complete(site, command, canary):
    """Gives both nodes enough requests for a result, and returns the exit code."""
    # The canary node closes the connection once the canary has ended.
    with closing(diverted_client(site, canary)) as client, suppress(OSError, HTTPException):
        for _ in range(500):
            assert client.ask() in (OLD, NEW)

    def has_ended():
        assert {site.ask() for _ in range(10)} <= {OLD, NEW}
        return not command.running

    wait("the command to end", has_ended)
    return command.popen.wait()


def wait_for_cleanup(cluster):
    def is_clean():
        with_vip = [node for node in cluster.nodes if VIP in node.run("ip", "address").out]
        return len(with_vip) == 1 and not any("split_" in node.run("nft", "list", "tables").out for node in cluster.nodes)

    wait("the end of the traffic split", is_clean)


def test_a_correct_change_passes_and_cuts_no_connection(cluster, site):
    coordinator = cluster.standbys()[0]
    restricted = [HTTP | {"name": "www", "rules": [{"path": "/private", "answer": 403}]}, DB]
    assert site.ask(path="/private") == OLD
    command, canary = start_canary(cluster, coordinator, "--yes", "--json", frontends=restricted)
    for node in cluster.nodes:
        change = json.loads(node.get(f"{node.url}/status", Authorization=f"Bearer {TOKEN}"))["change"]
        assert change.items() >= {"node": coordinator.name, "from": "anna", "note": "new server", "canary": canary.name}.items()
        assert "anna" not in json.dumps(node.status())
        assert f"canary on {canary}" in (page := node.get(node.url + "/")) and 'data-act="cancel"' in page and "anna" not in page
        for view in ("status", "history"):
            assert "anna" in (text := node.triad(view).text) and "canary" in text, text
    cluster.owner().apply(log={"level": "debug"}).expect(f"anna on {coordinator} (new server)", "triad cancel", code=1)
    cluster.owner().triad("restart").expect("anna", code=1)

    pool, download = [Client(site, 5432) for _ in range(150)], diverted_client(site, canary)
    assert {client.ask() for client in pool} == {OLD}
    assert {download.ask("GET", "/private") for _ in range(30)} == {"403"}
    download.send_request(path="/hold")
    during_canary = time.time()
    assert complete(site, command, canary) == 0, command.output
    revision = json.loads(coordinator.triad("history", "--json").out)["revisions"][-1]
    assert datetime.fromisoformat(revision["at"]).timestamp() >= during_canary
    assert json.loads(command.output.splitlines()[-1])["canary"]["result"] == "passed", command.output
    assert cluster.uses(frontends=restricted, **servers(OTHER))

    # The site is busy, and yet a rollback starts no canary.
    assert not {"plan", "canary"} & json.loads(coordinator.triad("rollback", "--json").out).keys() and cluster.uses()
    # The connections outlive the drain timeout and the leases.
    time.sleep(6)
    site.release.set()
    assert download.outcome() == NEW and {client.ask() for client in pool} == {OLD}
    for client in [download, *pool]:
        client.close()
    wait_for_cleanup(cluster)


def test_the_canary_nodes_programs_reach_the_owner_and_its_clients_get_icmp_errors(cluster, site):
    def ask(connection):
        connection.request("GET", "/health", headers={"User-Agent": "triad-check"})
        return connection.getresponse().read().decode()

    def connect(node, port):
        connection = programs.enter_context(closing(HTTPConnection(VIP, port, TIMEOUT)))
        with node.entered():
            connection.connect()
        return connection

    def errors():
        return json.loads(canary.run("nstat", "-aszj", "IcmpInDestUnreachs").out)["kernel"]["IcmpInDestUnreachs"]

    with ExitStack() as programs:
        earlier = [connect(node, 5432) for node in cluster.standbys()]
        assert {ask(connection) for connection in earlier} == {OLD}
        command, canary = start_canary(cluster, cluster.owner())
        diverted_client(site, canary).close()
        assert {ask(connection) for connection in [*earlier, connect(canary, 80), connect(canary, 5432)]} == {OLD}
        before = errors()
        with cluster.client.entered(), socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_ICMP) as router:
            # Fragmentation needed, with its checksum.
            router.sendto(bytes.fromhex("0304fcfb") + bytes(32), (VIP, 0))
        wait("the canary node's copy", lambda: errors() == before + 1)
        command.stop(signal.SIGINT)
        wait_for_cleanup(cluster)
        wait("the end of the routing rules", lambda: VIP not in canary.run("ip", "rule").out)
        assert {ask(connection) for connection in earlier} == {OLD}


def test_a_new_site_needs_no_canary_but_a_rule_without_a_host_does(cluster, site):
    backends = [*servers(GOOD)["backends"], backend("wiki", OTHER)]
    http = HTTP | {"routes": [{"host": "wiki.example", "backend": "wiki"}]}
    with site.crowd() as outcomes:
        cluster.nodes[0].apply(frontends=[http, DB], backends=backends).expect("no recent request reaches")
        with closing(Client(site, name="wiki.example")) as client:
            assert client.ask() == NEW
        assert set(outcomes) <= {OLD}
        # The plan can't know what a header does to the servers.
        http |= {"rules": [{"setRequestHeaders": {"X-Site": "wiki"}}]}
        command, _ = start_canary(cluster, cluster.nodes[0], frontends=[http, DB], backends=backends)
        cluster.nodes[0].triad("cancel").expect()
        wait("the command to end", lambda: not command.running)


def test_a_wrong_change_fails_and_harms_few_clients(cluster, site):
    with site.crowd() as outcomes:
        for sections, reason in [
            (servers(FAILS_POST) | {"frontends": [HTTP | {"name": "www"}, DB]}, "status 500 or above"),
            (servers(SLOW, timeouts={"server": "10ms"}), "status 500 or above"),
            (servers(NOT_FOUND), "status 400 to 499"),
        ]:
            cluster.owner().apply(**sections).expect("nothing changed", "canary failed: on port 80", reason, code=1)
            wait("the agreed configuration", cluster.uses)
    harmed = len(outcomes) - outcomes.count(OLD)
    assert "failed" not in outcomes and harmed < len(outcomes) / 10, f"{harmed} of {len(outcomes)} clients"
    wait_for_cleanup(cluster)


def test_a_server_that_hangs_fails_the_canary(cluster, site):
    command, _ = start_canary(cluster, cluster.owner(), **servers(HANGS))
    with ExitStack() as clients:
        for _ in range(400):
            clients.enter_context(closing(Client(site))).send_request()
        assert command.popen.wait() == 1 and "requests got no response" in command.output, command.output


def test_operators_stop_a_canary(cluster, site):
    owner, coordinator = cluster.owner(), cluster.standbys()[0]
    with site.crowd() as outcomes:
        for stop, reason in [
            (lambda: command.stop(signal.SIGINT), "nothing changed"),
            (lambda: command.stop(signal.SIGHUP), ""),
            (lambda: command.stop(signal.SIGKILL), ""),
            (lambda: owner.triad("cancel").expect("cancelled the change by anna"), "cancelled the change"),
            (lambda: owner.triad("rollback").expect("cancelled the change by anna"), "cancelled the change"),
            (lambda: canary.triad("reload").expect(), "nothing changed"),
            (lambda: owner.triad("reload").expect(), f"{owner} was reloaded"),
        ]:
            command, canary = start_canary(cluster, coordinator)
            stop()
            assert command.popen.wait() != 0 and reason in command.output, command.output
            wait("the agreed configuration", cluster.uses)
        command, canary = start_canary(cluster, coordinator)
        owner.configure(log={"level": "debug"})
        assert complete(site, command, canary) == 1 and f"on {owner} was edited" in command.output, command.output
        assert owner.file.read_text() == cluster.text(log={"level": "debug"})
        owner.configure()
        wait("the agreed configuration", cluster.uses)
        wait_for_cleanup(cluster)
    assert set(outcomes) == {OLD, NEW}


@pytest.mark.parametrize("victim", ["coordinator", "canary", "owner"])
def test_a_node_is_killed_during_a_canary(cluster, site, victim):
    owner = cluster.owner()
    # With the owner, the coordinator dies too, so no node is left to end the canary.
    coordinator = owner if victim == "owner" else cluster.standbys()[0]
    with site.crowd() as outcomes:
        command, canary = start_canary(cluster, coordinator)
        wait("a diverted client", lambda: NEW in outcomes)
        node = canary if victim == "canary" else coordinator
        node.process.stop(signal.SIGKILL)
        if victim == "owner":
            cluster.handover(canary)
            assert NEW not in {site.ask() for _ in range(100)}
        assert command.popen.wait() == 1, command.output
        wait("the agreed configuration", lambda: cluster.uses([other for other in cluster.nodes if other is not node]))
        node.start()
        cluster.wait_until_healthy()
        wait("the agreed configuration on all nodes", cluster.uses)
        wait_for_cleanup(cluster)
    assert NEW * 8 not in "".join(outcomes) and (victim != "coordinator" or "failed" not in outcomes)


def test_a_canary_node_takes_the_vip_with_the_agreed_configuration(cluster, site):
    with site.crowd() as outcomes:
        command, canary = start_canary(cluster, cluster.standbys()[0])
        cluster.handover(canary)
        assert {site.ask() for _ in range(100)} == {OLD}
        assert command.popen.wait() == 1 and cluster.uses(), command.output
        wait_for_cleanup(cluster)
    assert NEW * 8 not in "".join(outcomes) and "failed" not in outcomes


def test_restart_takes_one_node_after_the_other(cluster, site):
    owner, (coordinator, first) = cluster.owner(), cluster.standbys()
    with site.crowd() as outcomes:
        command = coordinator.spawn_triad("restart")
        wait("the status to show the canary", lambda: f"(restart of {first}): canary" in owner.triad("status").out)
        owner.apply("--no-canary", log={"level": "debug"}).expect("anna", "in progress", code=1)
        owner.triad("cancel").expect()
        assert command.popen.wait() == 1 and "No other node was restarted" in command.output, command.output
        wait_for_cleanup(cluster)

        started, command = time.monotonic(), coordinator.spawn_triad("restart")
        wait("the canary", lambda: "jhash" in owner.run("nft", "list", "ruleset").out or not command.running)
        assert command.running and complete(site, command, first) == 0 and "canary passed" in command.output, command.output
    assert [line.split()[0] for line in command.output.splitlines()[-3:]] == [first.name, coordinator.name, owner.name]
    cluster.wait_until_healthy()
    assert all(node.process.running for node in cluster.nodes) and set(outcomes) == {OLD}
    assert all(node.status()["uptimeSeconds"] < time.monotonic() - started for node in cluster.nodes)


def test_icmp_errors_still_reach_the_servers_of_a_kernel_frontend(cluster, site):
    """Path MTU discovery depends on them."""
    cluster.config["frontends"] = [HTTP, DB, DB | {"name": "kernel", "port": 81, "forward": "kernel"}]
    cluster.owner().apply("--at-once").expect("revision")
    command, canary = start_canary(cluster, cluster.standbys()[0], "--yes")
    diverted_client(site, canary).close()
    wait("the rule that copies ICMP errors", lambda: "dup to" in cluster.owner().run("nft", "list", "ruleset").out)
    for host, rule in [(cluster.client, "tcp sport 81 reject"), (cluster.servers, f"ip saddr {VIP} ip protocol icmp counter")]:
        host.run("nft", f"table ip test {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}").expect()
    with cluster.client.entered(), socket.socket() as connection:
        connection.setblocking(False)
        connection.connect_ex((VIP, 81))
        wait("the ICMP error", lambda: "packets 0 " not in cluster.servers.run("nft", "list table ip test").expect())
    assert command.running


def test_its_clients_follow_containers(cluster, site):
    coordinator = cluster.standbys()[0]
    cluster.config["docker"] = {"names": ["*.apps.test"]}
    coordinator.apply("--yes", "--no-canary").expect()
    with closing(StandIn(cluster, coordinator)) as engine:
        engine.start_agent().wait_for("watching")
        command, canary = start_canary(cluster, coordinator)
        client = diverted_client(site, canary)
        engine.start("shop", labels("shop"))
        wait("the site", lambda: '"shop"' in client.ask(host="shop.apps.test"))
        assert client.ask() == NEW
        coordinator.triad("cancel").expect()
        command.popen.wait(TIMEOUT)
        cluster.handover(canary)
        assert site.ask() == OLD and '"shop"' in Client(site).ask(host="shop.apps.test")
