"""`triad deploy` replaces servers without a failed request, takes a bad version back, and outlasts failures."""

import json
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest

from harness import SERVERS, VIP, program, wait

CHECK = {"type": "http", "path": "/health", "interval": "300ms", "timeout": "5s", "rise": 1, "fall": 2}
CLIENTS = [f"10.80.0.{number}" for number in range(150, 190)]
slow = pytest.mark.slow


def at(port):
    return f"{SERVERS}:{port}"


def backend(*ports, name="api", **keys):
    servers = [{"id": f"s{number}", "address": at(port)} for number, port in enumerate(ports)]
    return {"name": name, "check": CHECK, "servers": servers} | keys


def release(cluster, port, *faults):
    return cluster.servers.spawn(f"release{port}", *program("release_server"), str(port), *faults)


def start(cluster, count, *faults, **sections):
    """Starts nodes in front of a server at port 8000. Returns the first node, and that server."""
    server = release(cluster, 8000, *faults)
    cluster.client.ip(*(f"address add {address}/24 dev eth0" for address in CLIENTS))
    return cluster.start(cluster.nodes or cluster.add_nodes(count), **{"backends": [backend(8000)]} | sections)[0], server


def state(node):
    return node.status()["backends"][0].get("deploy", {})


def expect_servers(cluster, *ports):
    def addresses():
        return {tuple(server["address"] for server in node.servers("api")) for node in cluster.nodes}

    wait(f"the servers {ports} on all nodes", lambda: addresses() == {tuple(map(at, ports))})


def connect(cluster, source=CLIENTS[0]):
    connection = HTTPConnection(VIP, timeout=60, source_address=(source, 0))
    with cluster.client.entered():
        connection.connect()
    connection.auto_open = False
    return connection


def post(connection, path="/", **headers):
    connection.request("POST", path, b"order", headers)
    response = connection.getresponse()
    response.text = response.read().decode()
    return response


def visit(cluster, source=CLIENTS[0], **headers):
    with closing(connect(cluster, source)) as connection:
        return post(connection, **headers)


def websocket(cluster):
    stream = connect(cluster).sock
    stream.sendall(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
    assert b" 101 " in stream.recv(999)
    return stream


def echoes(stream):
    with suppress(ConnectionError):
        stream.sendall(b"\x89\x80mask")
        return bool(stream.recv(99))
    return False


@contextmanager
def traffic(cluster, paths=("/",) * 5):
    """For each path, one client POSTs ten times a second on one connection. Yields (status, server, time) of the responses."""
    seen, ended = [], threading.Event()

    def send(source, path):
        with closing(connect(cluster, source)) as connection:
            while not ended.wait(0.1):
                response = post(connection, path)
                seen.append((response.status, response.text, time.monotonic()))

    with ThreadPoolExecutor(len(paths)) as pool:
        clients = pool.map(send, CLIENTS, paths)
        try:
            wait("traffic", lambda: len(seen) > 10)
            yield seen
        finally:
            ended.set()
        list(clients)


@pytest.mark.parametrize("rounds", [2, pytest.param(20, marks=slow)])
def test_the_old_servers_can_be_killed_at_exit_0(cluster, rounds):
    cluster.lengthen_lease()
    old = [start(cluster, 3)[1]]
    with traffic(cluster, ["/"] * 5 + ["/slow"] * 3) as seen:
        for port in range(8002, 8002 + 2 * rounds, 2):
            new, node = [release(cluster, port), release(cluster, port + 1)], cluster.nodes[port % 3]
            with websocket(cluster) as stream:
                command = node.spawn_triad("deploy", "api", at(port), at(port + 1), "--watch", f"{port % 4 // 2}s")
                wait("only the WebSocket", lambda node=node: state(node).get("detail", "").startswith("1 session open"))
                assert echoes(stream) and command.running
            assert command.popen.wait() == 0
            for server in old:
                server.kill()
            old = new
    print(f"{len(seen)} requests")
    assert {status for status, _, _ in seen} == {200}
    expect_servers(cluster, port, port + 1)


@pytest.mark.parametrize("is_timed", [False, pytest.param(True, marks=slow)])
def test_a_failing_version_is_taken_back(cluster, is_timed):
    cluster.lengthen_lease()
    node, _ = start(cluster, 3 if is_timed else 1)
    release(cluster, 8001, "30")
    for _ in range(10 if is_timed else 1):
        with traffic(cluster) as seen:
            result = json.loads((said := node.triad("deploy", "api", at(8001), "--json")).out)
        assert said.code == 1 and result["result"] == "returned" and "failed on the new servers" in result["text"]
        times = [moment for _, server, moment in seen if server == "8001"]
        print(f"the bad version served for {times[-1] - times[0]:.1f} s")
        assert times[-1] - times[0] < 10 or not is_timed
    expect_servers(cluster, 8000)
    assert "deploy-failed" in [event["kind"] for event in node.status()["events"]]


def test_only_a_stranger_may_get_nothing_but_404(cluster):
    node, _ = start(cluster, 1)
    release(cluster, 8001, "100", "404")
    with closing(connect(cluster)) as regular, closing(connect(cluster, CLIENTS[1])) as stranger:
        release(cluster, 8002, "0", "404")
        assert post(regular).status == 200
        for port, client, path, code in [(8001, regular, "/", 1), (8002, stranger, "/crash", 0)]:
            command = node.spawn_triad("deploy", "api", at(port), "--watch", "2s")
            wait("the result", lambda client=client, path=path, command=command: post(client, path) and not command.running)
            assert command.popen.wait() == code
            assert ("no request succeeded" if code else "missing pages") in command.output


@slow
def test_equal_versions_stay(cluster):
    cluster.lengthen_lease()
    node, _ = start(cluster, 3, "2")
    codes = []
    with traffic(cluster):
        for port in range(8001, 8021):
            release(cluster, port, "2")
            result = node.triad("deploy", "api", at(port))
            print(result.text.splitlines()[-1])
            assert result.code == 0 or "requests failed on the new servers" in result.err
            codes.append(result.code)
    print(f"{sum(codes)} of {len(codes)} were taken back")
    assert sum(codes) <= 1


def test_a_crash_or_a_hang_ends_a_deploy_but_one_client_does_not(cluster):
    cluster.lengthen_lease()
    node, _ = start(cluster, 1)
    release(cluster, 8001, "100", "hang")
    command = node.spawn_triad("deploy", "api", at(8001), "--watch", "1h", "--drain-timeout", "0s")
    # Requests that are under way at the switch could be long polls, and would excuse twice as many on the new servers.
    command.wait_for("watching")
    with traffic(cluster, ["/"] * 8):
        assert command.popen.wait() == 1
    assert "8 requests waiting" in command.output and "closed 8" in command.output

    crashing = [release(cluster, port) for port in (8002, 8003, 8004)]
    command = node.spawn_triad("deploy", "api", at(8002), at(8003), at(8004), "--watch", "1h")
    command.wait_for("watching")
    for server in crashing:
        server.kill()
    assert visit(cluster).text == "8000" and command.popen.wait() == 1

    release(cluster, 8005)
    command = node.spawn_triad("deploy", "api", at(8005), "--watch", "1h")
    wait("the switch", lambda: all(visit(cluster, source).text == "8005" for source in CLIENTS))
    with closing(connect(cluster)) as connection:
        assert {post(connection, "/crash").status for _ in range(60)} == {500}
    wait("the failures", lambda: state(node)["detail"].startswith("60 of"))
    node.triad("deploy", "api", "--finish").expect("done")
    assert command.popen.wait() == 0


def test_steps_move_clients_one_way(cluster):
    cluster.lengthen_lease()
    node, _ = start(cluster, 1, backends=[backend(8000, stickCookie="server")])
    release(cluster, 8001), release(cluster, 8002)
    old_cookie, moved = visit(cluster).getheader("Set-Cookie").split(";")[0], []
    for share in ("20%", "70%"):
        command = node.spawn_triad("deploy", "api", at(8001), at(8002), "--steps", share, "--note", "v2")
        command.wait_for(f"{share} of the clients")
        wait("the workers", lambda: "requests" in state(node)["detail"])
        moved.append({source for source in CLIENTS if visit(cluster, source).text != "8000"})
        assert moved[-1] == {source for source in CLIENTS if visit(cluster, source, Cookie=old_cookie).text != "8000"}
        new_cookie = visit(cluster, min(moved[-1])).getheader("Set-Cookie").split(";")[0]
        assert "8000" not in {visit(cluster, source, Cookie=new_cookie).text for source in CLIENTS}
        node.triad("status").expect(f"{share} of the clients", "v2")
        assert f"{share} of the clients" in node.get(f"{node.url}/") and state(node)["note"] == ""
        assert 'phase="shifting"} 1' in node.get(f"{node.url}/metrics")
        node.triad("deploy", "api", at(8001)).expect("another deploy is running", code=1)
        node.triad("remove", "api/s0").expect("part of a running deploy", code=1)
        node.triad("deploy", "api", "--abort").expect("returned")
        assert command.popen.wait() == 1
    assert moved[0] < moved[1] and 3 <= len(moved[0]) <= 14 and 22 <= len(moved[1]) <= 34

    release(cluster, 8003, "100")
    with traffic(cluster):
        node.triad("deploy", "api", at(8003), "--on-failure", "stop").expect("halted", code=1)
    assert visit(cluster).text == "8003" and node.reports("halted", "--abort")
    node.triad("deploy", "api", "--back").expect("returned")


@pytest.mark.needs("nft")
@pytest.mark.parametrize("keys", [{}, {"mode": "tcp", "forward": "kernel"}], ids=["proxy", "kernel"])
def test_the_drain_finds_sessions_after_a_handover(cluster, keys):
    cluster.lengthen_lease()
    node, _ = start(cluster, 3, frontends=[cluster.config["frontends"][0] | keys])
    release(cluster, 8001)
    if keys:
        node.triad("deploy", "api", at(8001), "--steps", "10%").expect("omit --steps", code=1)
    with websocket(cluster) as stream:
        command = node.spawn_triad("deploy", "api", at(8001), "--watch", "1h", "--drain-timeout", "1s")
        wait("the switch", lambda: visit(cluster).text == "8001")
        cluster.handover(cluster.standbys()[0])
        assert {visit(cluster).text for _ in range(6)} == {"8001"} and echoes(stream)
        node.triad("deploy", "api", "--finish").expect("closed 1 session")
        assert command.popen.wait() == 0 and not echoes(stream)


@slow
@pytest.mark.needs("nft")
def test_udp_flows_move_at_the_drain_timeout(cluster):
    frontend = {"name": "udp", "port": 99, "mode": "udp", "backend": "api"}
    node, _ = start(cluster, 1, frontends=[frontend])
    release(cluster, 8001)
    with cluster.client.entered(), socket.socket(type=socket.SOCK_DGRAM) as client:
        for port in (8000, 8001):
            with cluster.servers.entered(), socket.socket(type=socket.SOCK_DGRAM) as server:
                server.bind(("", port))
                server.settimeout(30)
                client.sendto(b"ping", (VIP, 99))
                server.sendto(*server.recvfrom(9))
            node.triad("deploy", "api", at(port ^ 1), "--watch", "0s", "--drain-timeout", "1s").expect("closed 1 session")


@pytest.mark.parametrize("phase", ["watching", *(pytest.param(one, marks=slow) for one in ("checking", "shifting", "draining"))])
def test_a_deploy_outlasts_its_command_and_all_nodes(cluster, phase):
    start(cluster, 3)
    leader, words = cluster.owner(), ["deploy", "api", at(8001), "--watch", "4s"]
    words += ["--steps", "50%", "--step-time", "4s"] * (phase == "shifting")
    if phase != "checking":
        release(cluster, 8001)
    with websocket(cluster):
        leader.spawn_triad(*words).wait_for("deploy of api")
        remote = ["--url", leader.address, "--token-file", leader.folder / "admin.token"]
        follower = cluster.client.spawn("follower", cluster.binary, *words, *remote)
        follower.wait_for("deploy of api")
        number = wait(phase, lambda: (seen := state(leader))["phase"] == phase and seen["id"])
        for node in cluster.nodes:
            node.process.kill()
        leader.kill()
    if phase == "checking":
        release(cluster, 8001)
    for node in set(cluster.nodes) - {leader}:
        node.kill()
        node.start()
    assert follower.popen.wait() == 0 and f"didn't wait for {leader}" in follower.output
    leader.start()
    expect_servers(cluster, 8001)
    assert {state(node)["id"] for node in cluster.nodes} == {number}


@slow
def test_without_a_quorum_the_result_is_unknown(cluster):
    node, _ = start(cluster, 3)
    release(cluster, 8001)
    command = node.spawn_triad("deploy", "api", at(8001), "--watch", "5s", "--json")
    command.wait_for("watching")
    for other in cluster.nodes[1:]:
        other.kill()
    assert command.popen.wait() == 1 and '"result":"unknown"' in command.output and state(node)["phase"] == "watching"


def test_only_a_change_of_its_servers_overrides_a_deploy(cluster):
    cluster.lengthen_lease()
    node, _ = start(cluster, 1)
    release(cluster, 8001), release(cluster, 8002)
    with traffic(cluster) as seen:
        node.triad("deploy", "api", at(8001), "--watch", "0s").expect()
        node.triad("deploy", "api", at(8001)).expect(f"drained {at(8000)}")
        node.triad("deploy", "api", at(1), "--start-timeout", "1s").expect("nothing changed", code=1)
        node.triad("deploy", "api", "--back").expect("already undone", at(8000), code=1)
        node.apply("--no-canary", timeouts={"server": "77s"}).expect("still overrides")
        node.triad("rollback").expect()
        node.apply("--no-canary", backends=[backend(8002)]).expect("would replace these", "consent", code=1)
        expect_servers(cluster, 8001)
        node.apply("--no-canary", "--yes", backends=[backend(8002)]).expect()
        expect_servers(cluster, 8002)
        node.triad("deploy", "api", "--back").expect(f"done: switched to {at(8001)}")
        node.triad("deploy", "api", "--back").expect("nothing changed", f"api uses {at(8001)}")
        node.triad("rollback").expect("would replace the deployed ones", code=1)
        node.triad("deploy", "api", at(8001), at(8002), "--watch", "0s").expect()
    assert {status for status, _, _ in seen} == {200}
    assert [server["id"] for server in node.servers()] == ["s0", f"{SERVERS}_8001"]


def test_bad_input_changes_nothing(cluster):
    others = [backend(8000, name="db", balance="single"), backend(8000, name="aside", check=CHECK | {"port": 8000})]
    node, _ = start(cluster, 1, backends=[backend(8000), *others])
    release(cluster, 8001)
    before = [server["id"] for server in node.servers()]
    for words, text, code in [
        ("api", "name 1 to", 2),
        (at(8001), "isn't the name of a backend", 2),
        (f"api {SERVERS}", "isn't an IP address with a port", 2),
        (f"api {at(1)} {at(1)}", "named twice", 2),
        (f"api {at(1)} --steps 50%,10%", "--steps must be ascending", 2),
        (f"api {at(1)} --watch 30", "--watch must be a duration", 2),
        ("api --abort --back", "only one of", 2),
        (f"apo {at(8001)}", "the backends are api", 1),
        (f"db {at(8001)}", '"single"', 1),
        (f"api {VIP}:80", "requests would loop", 1),
        ("api --back", "no earlier servers", 1),
        ("api --abort", "no deploy of api is running", 1),
        (f"api {at(8001)} {at(1)} --start-timeout 1s", "nothing changed", 1),
        (f"aside {at(1)} --start-timeout 2s --watch 0s", "also uses", 1),
    ]:
        node.triad("deploy", *words.split()).expect(text, code=code)
    assert [server["id"] for server in node.servers()] == before


def test_a_deploy_token_is_limited_to_its_backends_and_networks(cluster):
    (node,) = cluster.add_nodes(1)
    node.write("ci.token", "the-token-of-the-ci-job\n")
    node.ip("address add 10.80.0.12/24 dev eth0", "address add 169.254.7.7/32 dev lo", "address add fe80::7/128 dev lo")
    networks = ["10.80.0.0/25", "127.0.0.0/8", "169.254.7.0/24", "::/0"]
    cluster.config["status"]["tokens"] = [
        {"name": "ci", "file": "ci.token", "may": ["deploy"], "backends": ["api"], "networks": networks}
    ]
    start(cluster, 1, backends=[backend(8000), backend(8000, name="other")])
    release(cluster, 8001)

    def deploy(*words):
        return node.triad("deploy", *words, "--token-file", node.folder / "ci.token")

    for words in (["other", at(8001)], ["other", "--status"], ["other", "--abort"]):
        deploy(*words).expect("may deploy only api", code=1)
    for text, addresses in {
        "its networks are": [f"{CLIENTS[0]}:80"],
        "loopback and link-local": ["127.0.0.1:81", "[::1]:81", "169.254.7.7:81", "[fe80::7]:81"],
        "a port of Triad itself": [f"{node.address}:8084", f"{VIP}:80", "10.80.0.12:80"],
    }.items():
        for address in addresses:
            deploy("api", at(8001), address).expect(text, code=1)
    deploy("api", "[::ffff:127.0.0.1]:81").expect("as an IPv4 address", code=2)
    assert state(node) == {}
    deploy("api", at(8001), "--watch", "0s").expect()
    deploy("api", "--forget").expect("needs the admin token", code=1)
    assert any(event["kind"] == "deploy" and "by token ci" in event["text"] for event in node.status()["events"])
    node.triad("deploy", "api", "--forget").expect()
    file = cluster.save(backends=[backend(8002), backend(8000, name="other")])
    node.triad("plan", file).expect(f"traffic goes to s0 ({at(8002)})")


def test_a_strangers_401_does_not_end_a_deploy(cluster):
    cluster.lengthen_lease()
    node, _ = start(cluster, 1, "0", "keyed")
    release(cluster, 8001, "0", "keyed"), release(cluster, 8002, "100", "404")
    assert visit(cluster, Authorization="Bearer key").status == 200
    for port, source, headers, code in [(8001, CLIENTS[1], {}, 0), (8002, CLIENTS[2], {"Authorization": "Bearer key"}, 1)]:
        with closing(connect(cluster, source)) as client:
            command = node.spawn_triad("deploy", "api", at(port), "--watch", "2s")
            wait("the result", lambda c=client, h=headers, command=command: post(c, **h) and not command.running)
            assert command.popen.wait() == code, command.output


def test_a_replacement_may_start_after_the_apply(cluster):
    cluster.lengthen_lease()
    node, _ = start(cluster, 1)
    release(cluster, 8001)
    pair = backend(8000, 8001)
    node.apply("--yes", backends=[pair]).expect()
    cluster.wait_until_healthy()
    replacement = {"id": "new", "address": at(8002)}
    node.apply("--yes", backends=[pair | {"servers": [pair["servers"][0], replacement]}]).expect()
    assert {visit(cluster).text for _ in range(4)} == {"8000"}
    release(cluster, 8002)
    wait("the new server", lambda: visit(cluster).text == "8002")
