"""After a bad night, any node says what happened, when and why, and still has the requests that failed."""

import json
import re
import signal
import socket
import ssl
import time
from datetime import datetime
from pathlib import Path

import pytest

from harness import SERVERS, VIP, wait
from harness.network import TIMEOUT
from test_requests import CLIENT, listed, send, start_shop

MIB = 1 << 20


def events(node, *options):
    result = node.triad("events", "--json", *options)
    return [json.loads(line) for line in result.out.splitlines()] if result.code == 0 else []


def moves(node):
    return [(row["from"], row["to"], row["reason"]) for row in events(node) if row["from"]]


def presence(node, subject):
    return [row["kind"] for row in events(node) if row["kind"].startswith("node-") and subject.name in row["text"]]


def successor(cluster, former):
    others = [node for node in cluster.nodes if node is not former]
    return wait("a new owner", lambda: next((node for node in others if node.status()["vips"][0]["heldHere"]), None))


def failures(node, *options):
    return [one["target"] for one in listed(node, "--failed", *options)]


def live_through_six_incidents(cluster):
    """Ends with a power loss of all nodes. Returns the moves of the VIP that the timeline must have."""
    server = cluster.start_api()
    cluster.start(log={"keep": "7d"})
    owners, reasons = [cluster.owner()], []

    def lose_owner(reason, fault, remedy):
        fault(former := owners[-1])
        owners.append(owner := successor(cluster, former))
        reasons.append(reason)
        wait("the first row", lambda: moves(owner)[-1:] == [(former.name, owner.name, "unreachable")])
        wait("the absence", lambda: presence(owner, former)[-1:] == ["node-down"])
        remedy(former)
        cluster.wait_until_healthy()
        wait("the reason", lambda: moves(owner)[-1] == (former.name, owner.name, reason))

    owners[0].apply("--at-once", "--note", "longer reports", timeouts={"server": "41s"}).expect()
    lose_owner("link-lost", lambda node: cluster.cable(node, "down"), lambda node: cluster.cable(node, "up"))

    server.kill()
    wait("the outage", lambda: not cluster.serves() and any(row["kind"] == "outage" for row in events(owners[-1])))
    cluster.start_api()
    wait("its end", lambda: cluster.serves() and any(row["failedRequests"] for row in events(owners[-1])))

    lose_owner("stalled", lambda node: node.freeze(), lambda node: node.thaw())
    lose_owner("no-quorum", cluster.isolate, lambda _: cluster.heal())
    owners.append(cluster.standbys()[0])
    reasons.append("requested")
    cluster.handover(owners[-1])

    wait("the same rows everywhere", lambda: all(len(moves(node)) == 4 for node in cluster.nodes))
    time.sleep(1)
    for node in cluster.nodes:
        node.freeze()
    for node in cluster.nodes:
        node.kill()
    time.sleep(3)
    for node in cluster.nodes:
        node.start()
    cluster.wait_until_healthy()
    names = [owner.name for owner in [*owners, cluster.owner()]]
    return list(zip(names, names[1:], [*reasons, "died"], strict=False))


@pytest.mark.needs("nft")
def test_six_incidents_and_a_power_loss(cluster):
    expected = live_through_six_incidents(cluster)
    first = cluster.nodes[0]
    for node in cluster.nodes:
        wait(f"the moves {expected} on {node}", lambda node=node: moves(node) == expected)
    wait("one timeline", lambda: all(events(node) == events(first) for node in cluster.nodes))
    rows = events(first)
    print(first.triad("events").out)
    assert all(row["durationMs"] is not None for row in rows if row["from"])
    assert [row for row in rows if row["from"]][-1]["durationMs"] >= 3000
    (change,) = (row for row in rows if '"longer reports"' in row["text"])
    (outage,) = (row for row in rows if row["kind"] == "outage" and row["backend"] == "api")
    assert "revision 2" in change["text"] and "no server was up (connection refused)" in outage["text"]
    assert [row["kind"] for row in rows if row["text"].startswith("api/api_1 ")] == ["server-down", "server-up"]
    assert any(row["text"].startswith("n1, n2 and n3 went down without a shutdown") for row in rows)
    assert "longer reports" not in first.get(f"{first.url}/timeline") + first.get(f"{first.url}/")

    former, owner, _ = expected[0]
    assert re.search(
        rf"failover +{former} → {owner}, \S+ without an owner: {former} lost the link on eth0", first.triad("events").out
    )
    assert change not in events(first, "--since", outage["at"]) and outage not in events(first, "--until", change["at"])
    nothing = first.triad("events", "--since", "2020-01-01T14:00:00+01:00", "--until", "13:30")
    assert "no event matches from 2020-01-01 13:00:00 UTC until 2020-01-01 13:30:59 UTC" in nothing.err
    first.triad("status").expect("last move", "power loss")
    assert failures(first, "--status", "503", "--since", datetime.fromisoformat(outage["at"]).strftime("%H:%M"))

    follower = first.spawn_triad("events", "--follow")
    follower.wait_for("power loss")
    first.triad("weight", "api/api_1", "7").expect()
    follower.wait_for("api/api_1 has weight 7")
    assert follower.output.count("has weight 7") == 1


def test_changes_name_their_author_and_can_be_listed_by_backend(cluster):
    cluster.lengthen_lease()
    cluster.start_api()
    backends = [{"name": name, "servers": [{"id": "a", "address": f"{SERVERS}:8080"}]} for name in ("api", "blog")]
    cluster.start(backends=backends, log={"keep": "7d"})
    leader, (standby, third) = cluster.owner(), cluster.standbys()

    def texts(*options):
        return "\n".join(row["text"] for row in events(third, *options))

    leader.triad("drain", "blog").expect("blog is a backend", "blog/a", code=2)
    standby.triad("drain", "blog/a", SUDO_USER="anna").expect()
    leader.triad("drain", "blog/a", SUDO_USER="too late").expect()
    leader.triad("deploy", "api", f"{SERVERS}:8080", "--watch", "0s", SUDO_USER="jörg").expect()
    wait(
        "the authors", lambda: "blog/a set to drain, by anna" in texts() and re.search("deploy of api: done.*, by jörg", texts())
    )
    assert "too late" not in texts() and "anna" not in third.get(f"{third.url}/timeline") + third.get(f"{third.url}/")
    assert "anna" in texts("--backend", "blog") and "deploy" not in texts("--backend", "blog")
    assert "no event is about backend blgo" in third.triad("events", "--backend", "blgo").err

    leader.apply("--no-canary", log={"keep": "1d"}).expect("older than the new log.keep would be deleted")
    leader.apply("--no-canary", "--note", "in memory", log={}).expect("saved on disk would be deleted")
    history = json.loads(leader.triad("history", "--json").out)
    assert history["revisions"][-1]["note"] == "in memory" and history["revision"] == 3
    assert json.loads(leader.triad("certificates", "--json").out) == {"certificates": [], "certificateOrders": []}
    wait("a row of all backends", lambda: "in memory" in texts("--backend", "blog"))


def test_failed_requests_outlive_their_node_until_they_are_erased(cluster):
    cluster.start_api()
    nodes = start_shop(cluster)

    def on_disk():
        return [node for node in nodes if (node.folder / "data/failed-requests").exists()]

    former, (standby, third) = cluster.owner(), cluster.standbys()
    request_id = json.loads(send(cluster, "POST /checkout", 404, Host="other.example"))["requestId"]
    former.reload(log={"keep": "1d"}).expect()
    wait("the file", lambda: on_disk() == [former])
    assert b"checkout" not in (former.folder / "data/failed-requests").read_bytes()
    former.reload().expect()
    wait("no file", lambda: not on_disk())

    # The standbys fetch once a second.
    time.sleep(2)
    former.kill()
    for node in (standby, third):
        node.triad("requests", "--id", request_id).expect(former.name, "/checkout", request_id, "a standby's copy")
    former.start()
    cluster.wait_until_healthy()
    wait("the node's own request", lambda: failures(former) == failures(third) == ["/checkout"])
    assert not on_disk()

    former.apply("--at-once", log={"keep": "1d"}).expect()
    wait("the files", lambda: on_disk() == nodes)
    former.apply("--at-once", log={"keep": "1d", "requests": False}).expect()
    wait("no files", lambda: not on_disk())
    former.apply("--at-once", log={"keep": "1d"}).expect()
    wait("all nodes", lambda: "missing" not in third.triad("requests").err)
    assert failures(third) == []


@pytest.mark.needs("openssl")
def test_handshakes_and_waiting_requests_are_listed_and_a_damaged_file_loses_little(cluster):
    (node,) = cluster.add_nodes(1)
    frontends = [{"name": "https", "port": 443, "tls": {"strictSNI": True}, "backend": "api"}, *cluster.config["frontends"]]
    with cluster.servers.entered():
        silent = socket.create_server((SERVERS, 8080), backlog=1000)
    cluster.start(frontends=frontends, certificates=[cluster.certify("shop", "DNS:shop.example")], log={"keep": "1d"})
    names = [f"www{number}.shop.example" for number in range(5)]
    with silent, cluster.client.entered(), socket.create_connection((VIP, 80)) as hanging:
        hanging.sendall(b"GET /report?key=secret HTTP/1.1\r\nHost: shop.example\r\n\r\n")
        socket.create_connection((VIP, 443)).close()
        for name in names:
            with pytest.raises(ssl.SSLError), socket.create_connection((VIP, 443), TIMEOUT) as connection:
                ssl.create_default_context().wrap_socket(connection, server_hostname=name)
        (waiting,) = wait("the waiting request", lambda: listed(node, "--slow", "1s"))
        assert (waiting["waiting"], waiting["target"], waiting["backend"]) == (True, "/report…", "api")
        assert [one["host"] for one in listed(node, "--failed")] == names
    node.triad("requests", "--host", names[0]).expect(CLIENT, f"connection to {names[0]}", "no certificate for the name")
    assert [(one["value"], one["requests"]) for one in listed(node, "--top", "client", "--host", names[1])] == [(CLIENT, 1)]

    file = node.folder / "data/failed-requests"
    wait("the records on disk", lambda: file.exists() and file.read_bytes().count(b"n1 ") >= len(names))
    assert node.process.stop() == 0
    damaged = bytearray(file.read_bytes())
    damaged[100] ^= 1
    file.write_bytes(damaged)
    node.start()
    node.process.wait_for("of the file failed-requests are damaged")
    wait("the other records", lambda: sum(one["cause"] == "client-handshake" for one in listed(node, "--failed")) == 4)


def resident(node):
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{node.process.popen.pid}/status").read_text())[1]) << 10


def received(node):
    return json.loads(node.run("ip", "-json", "-stats", "link", "show", "eth0").out)[0]["stats64"]["rx"]["bytes"]


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.needs("wrk")
def test_a_flood_of_failures_stays_within_its_bounds(cluster, pytestconfig):
    """The journal is full after 100 seconds. With `--scale 3`, the nodes also rewrite their files."""
    seconds = 120 * pytestconfig.option.scale
    cluster.start_api()
    start_shop(cluster, log={"keep": "7d"})
    owner, standby = cluster.owner(), cluster.standbys()[0]
    before = received(standby)
    time.sleep(5)
    idle, before = (received(standby) - before) / 5, received(standby)
    memory = {node: resident(node) for node in cluster.nodes}
    flood = cluster.client.spawn(
        "wrk", "wrk", "-t1", "-c32", f"-d{seconds * 2}s", "-H", "User-Agent: " + "x" * 200, f"http://{VIP}/"
    )
    largest = 0
    for second in range(seconds):
        time.sleep(1)
        if second == seconds // 2:
            send(cluster, "GET /only", 404, Host="quiet.example")
        for node in cluster.nodes:
            largest = max(largest, sum(file.stat().st_size for file in node.folder.glob("data/failed-requests")))
    traffic = received(standby) - before - idle * seconds
    growth = max(resident(node) - memory[node] for node in cluster.nodes)
    flood.stop(signal.SIGINT)
    print(
        flood.output,
        f"file {largest / MIB:.1f} MiB, memory +{growth / MIB:.1f} MiB, traffic {traffic / seconds / 1024:.0f} KiB/s",
    )
    assert (standby.folder / "data/failed-requests").stat().st_size > MIB, "the flood has hardly reached the standby"
    assert largest <= 8 * MIB and growth <= 32 * MIB and traffic <= 2 * (MIB + seconds * (32 << 10))
    assert cluster.owners() == [owner] and moves(standby) == []
    owner.kill()
    assert failures(standby, "--host", "quiet.example") == ["/only"]
