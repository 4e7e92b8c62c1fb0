"""Servers die, freeze, appear and fail between checks. The nodes agree on their health and keep the operators' changes."""

import re
import signal
import time

import pytest

from harness import SERVERS, wait
from harness.operations import CHECK, agree, agree_on_server, backend, prepare, responders, server, start_server

pytestmark = [pytest.mark.needs("nft"), pytest.mark.usefixtures("ownership")]
CHANGES = ["drain api/api_1", "weight api/api_2 3", f"add api/added {SERVERS}:8089"]


def test_servers_die_appear_and_freeze(cluster):
    servers = prepare(cluster, servers=3)
    nodes = cluster.start()
    with cluster.no_request_fails():
        servers[3].kill()
        agree_on_server(nodes, "api_3", health="down")
        start_server(cluster, 3)
        agree_on_server(nodes, "api_3", health="up")
        wait("a response of the new server", lambda: 3 in responders(cluster))
    # A frozen server accepts requests and doesn't respond, so requests fail until it is down.
    servers[2].popen.send_signal(signal.SIGSTOP)
    agree_on_server(nodes, "api_2", health="down")
    assert responders(cluster) <= {1, 3}
    with cluster.no_request_fails():
        servers[2].popen.send_signal(signal.SIGCONT)
        agree_on_server(nodes, "api_2", health="up")


def test_the_owner_avoids_a_server_that_only_the_standbys_reach(cluster, ownership):
    prepare(cluster, servers=3)
    nodes = cluster.start()
    owner = cluster.owner()
    rule = f"type filter hook input priority 0; ip saddr {owner.address} tcp dport 8083 drop;"
    cluster.servers.run("nft", f"add table ip firewall; add chain ip firewall in {{ {rule} }}").expect()
    agree_on_server(nodes, "api_3", health="up", views={node.name: "down" if node is owner else "up" for node in nodes})
    with cluster.no_request_fails():
        assert responders(cluster) <= {1, 2}
    assert ownership.history() == [owner]
    cluster.servers.run("nft", "delete table ip firewall").expect()
    wait("a response of the server", lambda: 3 in responders(cluster))


def test_changes_survive_a_restart_of_all_nodes(cluster):
    def changed(status):
        drained, weighted, added = (server(status, name) for name in ("api_1", "api_2", "added"))
        return (drained["admin"], weighted["weight"], added.get("health")) == ("drain", 3, "up")

    prepare(cluster, fencing="wait")
    start_server(cluster, 9)
    nodes = cluster.start()
    for change in CHANGES:
        cluster.standbys()[0].triad(*change.split()).expect()
    agree(nodes, "the changes", changed)
    load = cluster.load("--new-connections")
    load.wait_for("API #9")
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    agree(nodes, "the changes", changed)
    cluster.owner()
    wait("a response of the added server", lambda: 9 in responders(cluster))
    load.stop(signal.SIGINT)
    assert "API #1" not in load.output


def test_a_drain_that_is_newer_than_the_snapshot_holds_before_the_first_election(cluster):
    prepare(cluster, servers=3)
    nodes = cluster.start()
    first, second, third = cluster.owner(), *cluster.standbys()
    # An evacuation makes a snapshot, in which all servers are up and ready.
    first.triad("evacuate", third.name, "--wait", "1m").expect()
    first.triad("drain", "api/api_1").expect()
    agree_on_server(nodes, "api_1", admin="drain")
    for node in nodes:
        node.kill()

    def served():
        return set(re.findall(r"API #(\d)", cluster.client.run("curl", "-s", *[f"http://{first.address}/"] * 9).out))

    first.start()
    wait("the status", lambda: first.triad("status", "--json").out)
    assert "1" not in wait("responses", served)
    second.start()
    cluster.owner()
    wait("the quorum", lambda: first.status()["quorum"])
    first.triad("ready", "api/api_1").expect()
    wait("the server's return", lambda: "1" in served())


def test_commands_name_a_server_by_its_address(cluster):
    (node,) = cluster.add_nodes(1)
    node.write("ci.token", "the-token-of-the-ci-job")
    token = {"name": "ci", "file": "ci.token", "may": ["deploy"], "backends": ["api"], "networks": [SERVERS]}
    cluster.config["status"]["tokens"] = [token]
    addresses = {"v4": f"{SERVERS}:8081", "v6": "[fd80::21]:443", "named": "localhost:8083"}
    servers = [{"id": name, "address": address, "check": False} for name, address in addresses.items()]
    cluster.start(backends=[{"name": "api", "servers": servers}])
    agree_on_server([node], "named", health="up")
    for command, name, fields, text in [
        (f"drain api/{SERVERS}:8081", "v4", {"admin": "drain"}, "api/v4 is draining"),
        (f"ready {SERVERS}:8081", "v4", {"admin": "ready"}, "api/v4 is back in service"),
        ("weight api/https://[fd80:0::21] 0", "v6", {"weight": 0}, "api/v6 has weight 0"),
        ("ready api/v6", "v6", {"admin": "ready"}, "no requests until `triad weight`"),
        ("maint api/localhost:8083", "named", {"admin": "maint"}, "api/named is in maintenance"),
        (f"add api/{SERVERS}:8089", f"{SERVERS}_8089", {"address": f"{SERVERS}:8089"}, "added"),
        (f"add api/twin {SERVERS}:8089", "twin", {"admin": "ready"}, "added api/twin"),
    ]:
        node.triad(*command.split()).expect(text)
        agree_on_server([node], name, **fields)
    node.triad("remove", f"api/{SERVERS}:8089").expect("api/twin; name one of them", code=1)
    node.triad("add", f"api/{SERVERS}:8081").expect("api/v4 already exists", code=1)
    node.triad("retry", f"api/{SERVERS}:8081").expect("api/v4 isn't quarantined", code=1)
    for address in addresses.values():
        node.triad("remove", address, "--token-file", node.folder / "ci.token").expect("use the admin token", code=1)


def test_all_nodes_check_a_server_at_once_when_it_fails_requests(cluster):
    servers = prepare(cluster, check=CHECK | {"interval": "10m"}, outlier={"errors": 3, "statusErrors": True})
    nodes = cluster.start()
    owner = cluster.owner()
    cluster.load()
    servers[1].popen.send_signal(signal.SIGUSR1)
    agree_on_server(nodes, "api_1", health="down", views={node.name: "down" for node in nodes})
    agree_on_server(nodes, "api_1", setAsideBy=[owner.name])
    assert any(event["kind"] == "server-outlier" for event in wait("a status", owner.status)["events"])


def test_panic_mode_ignores_the_checks_and_returning_servers_start_slowly(cluster):
    def panics(status):
        return "health checks are ignored" in str(status["problems"])

    servers = prepare(cluster, servers=5, panicThreshold="50%", slowStart="10m")
    nodes = cluster.start()
    for number in (4, 5):
        servers[number].kill()
        status = agree_on_server(nodes, f"api_{number}", health="down")
    assert not panics(status)
    for number in (2, 3):
        servers[number].kill()
    agree(nodes, "panic mode", panics)
    wait("a response of the last server", lambda: 1 in responders(cluster))
    for number in (2, 3):
        start_server(cluster, number)
    agree(nodes, "the end of it", lambda status: not panics(status) and status["eventCounts"]["panic-over"] > 0)
    for name in ("api_2", "api_3"):
        agree(
            nodes, f"a slow start of {name}", lambda status: server(status, name).get("slowStart", {}).get("percent", 100) < 100
        )


@pytest.mark.slow
def test_nodes_agree_on_a_change_in_200_ms_and_on_a_frozen_server_in_2_s(cluster):
    servers = prepare(cluster)
    nodes = cluster.start(gossip={"keyFile": "gossip.key"}, backends=[backend(1, 2, check=CHECK | {"timeout": "500ms"})])
    began = time.monotonic()
    servers[2].popen.send_signal(signal.SIGSTOP)
    agree_on_server(nodes, "api_2", health="down")
    assert time.monotonic() - began < 2
    for change in CHANGES:
        cluster.standbys()[0].triad(*change.split()).expect()
        began = time.monotonic()
        agree(nodes, change)
        assert time.monotonic() - began < 0.2
