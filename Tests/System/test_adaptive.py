"""By default, clients don't notice a server that passes its check but fails or hangs, and the operator does."""

import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import grpc
import pytest

from harness import SERVERS, VIP, wait
from harness.site import CHECK, FAILS_POST, GOOD, OTHER, Client

pytestmark = pytest.mark.needs("nft")
FRONTENDS = [{"name": "http", "port": 80, "backend": "web"}]


def pool(*ports, **keys):
    servers = [{"id": f"s{port}", "address": f"{SERVERS}:{port}"} for port in ports]
    return [{"name": "web", "servers": servers, "check": {"type": "tcp", "fall": 5}} | keys]


def avoided(node):
    return {server["id"]: server["avoided"] for server in node.servers() if server["avoided"]}


def test_the_status_names_a_failing_server_which_is_avoided_once_the_key_is_gone(site):
    def post_until(what, condition):
        wait(what, lambda: [site.ask("POST") for _ in range(10)] and condition())

    site.start(adaptive=False, workers=2, frontends=FRONTENDS, backends=pool(GOOD, OTHER, FAILS_POST))
    owner, standby = site.cluster.owner(), site.cluster.standbys()[0]
    post_until("the failures", lambda: standby.reports(f"`triad drain web/s{FAILS_POST}`"))
    assert avoided(standby) == {}
    standby.apply("--yes", "--no-canary", adaptive=None).expect("adaptive")
    text = f"server web/s{FAILS_POST} is avoided"
    post_until("the event", lambda: text in owner.process.output and avoided(standby).get(f"s{FAILS_POST}") == "errors")
    assert text in standby.triad("status").text
    assert "avoided: errors" in standby.get(f"http://{standby.address}:8084/")
    sample = f'triad_server_avoided{{backend="web",server="s{FAILS_POST}",reason="errors"}} 1'
    assert sample in standby.get(f"http://{standby.address}:8084/metrics")
    began = time.monotonic()
    outcomes = [site.ask("POST") for _ in range(150)]
    assert outcomes.count("503") <= 2 + time.monotonic() - began, "only probes may fail"
    assert site.unsolicited() == []


def test_gets_leave_a_frozen_server_and_it_returns_by_itself(cluster):
    servers = [cluster.start_api(number, 8080 + number) for number in (1, 2, 3)]
    node = cluster.start(workers=2, frontends=FRONTENDS, backends=pool(8081, 8082, 8083))[0]
    load = cluster.load("--new-connections")
    load.wait_for("API #3")
    servers[2].popen.send_signal(signal.SIGSTOP)
    wait("the silence", lambda: avoided(node).get("s8083") == "silent")
    wait("its requests to move", lambda: cluster.owner().servers()[2]["retries"] >= 3)
    before = cluster.owner().servers()[2]["responses"]["2xx"]
    servers[2].popen.send_signal(signal.SIGCONT)
    wait("its share", lambda: "s8083" not in avoided(node) and cluster.owner().servers()[2]["responses"]["2xx"] > before + 30)
    assert load.stop(signal.SIGINT) == 0, load.output


def test_a_deploy_of_a_frozen_server_holds_only_the_get_that_began_its_silence(cluster):
    servers = [cluster.start_api(number, 8080 + number) for number in (1, 2, 3)]
    node = cluster.start(frontends=FRONTENDS, backends=pool(8081))[0]
    wait("the new server", lambda: cluster.client.get(f"http://{SERVERS}:8083/"))
    servers[2].popen.send_signal(signal.SIGSTOP)
    loads = [cluster.load(*more, rate=5) for more in ([], ["--new-connections"])]
    for load in loads:
        load.wait_for("API #")
    node.triad("deploy", "web", f"{SERVERS}:8082", f"{SERVERS}:8083").expect("new servers", code=1)
    servers[2].popen.send_signal(signal.SIGCONT)
    for load in loads:
        load.stop(signal.SIGINT)
    failed = [int(re.findall(r"requests, (\d+) failed", load.output)[-1]) for load in loads]
    assert sum(failed) <= 1, [load.output[-500:] for load in loads]


def test_servers_that_only_fail_their_check_stay_in_use(site):
    nodes = site.start(frontends=FRONTENDS, backends=pool(GOOD, OTHER, check=CHECK))
    with site.crowd() as outcomes:
        for node in nodes:
            node.reload(backends=pool(GOOD, OTHER, check=CHECK | {"expect": 204})).expect()
        for node in nodes:
            wait("a warning", lambda: node.reports("fail their health check") and not node.status()["outages"])
    assert set(outcomes) == {str(GOOD), str(OTHER)}
    for port in (GOOD, OTHER):
        nodes[0].triad("drain", f"web/s{port}").expect()
    wait("the drains", lambda: site.ask() == "503")


def test_clients_that_leave_the_queue_do_not_reverse_it(site):
    site.start(workers=1, frontends=FRONTENDS, backends=pool(GOOD, maxConnections=1, timeouts={"queue": "5m"}))
    owner, clients = site.cluster.owner(), []
    for path in ("/hold", "/old", "/new"):
        clients.append(Client(site))
        clients[-1].send_request(path=path)
        wait("its arrival", lambda: site.seen and owner.status()["backends"][0]["queue"]["length"] == len(clients) - 1)

    def give_up():
        while len(site.seen) == 1:
            with closing(Client(site)) as client:
                client.send_request(path="/gone")
                time.sleep(0.3)

    with ThreadPoolExecutor() as threads:
        threads.submit(give_up)
        try:
            wait("clients that give up", lambda: owner.status()["traffic"]["aborted"] >= 3)
        finally:
            site.release.set()
    assert [client.outcome() for client in clients] == [str(GOOD)] * 3
    assert [path for _, path in site.seen if path != "/gone"] == ["/hold", "/old", "/new"]


def test_a_wait_for_the_login_service_does_not_shorten_the_wait_for_the_backend(site):
    def queued(backend):
        return owner.status()["backends"][backend]["queue"]["length"]

    frontends = [FRONTENDS[0] | {"rules": [{"forwardAuth": {"backend": "sso", "path": "/hold"}}]}]
    server = site.cluster.start_api(1, 8090)
    stopped = pool(8090, balance="single", timeouts={"queue": "5m"})
    site.start(frontends=frontends, backends=stopped + pool(GOOD, name="sso", maxConnections=1, timeouts={"queue": "5s"}))
    owner = site.cluster.owner()
    server.kill()
    wait("the stopped server", lambda: owner.servers("web")[0]["health"] == "down")
    with closing(Client(site)) as first, closing(Client(site)) as second:
        first.send_request()
        second.send_request()
        wait("a queued login", lambda: queued(1) == 1)
        login_deadline = time.monotonic() + 5
        site.release.set()
        wait("the end of the login's timeout", lambda: time.monotonic() > login_deadline + 1.5)
        assert queued(0) == 2


@pytest.mark.needs("nghttp")
@pytest.mark.parametrize("has_head", [False, True])
def test_a_grpc_server_that_is_unavailable_is_avoided(cluster, has_head):
    def fail(_, context):
        if has_head:
            context.send_initial_metadata([])
            time.sleep(0.02)
        context.abort(grpc.StatusCode.UNAVAILABLE, "sick")

    def serve(port, respond):
        handlers = [grpc.method_handlers_generic_handler("shop", {"Buy": grpc.unary_unary_rpc_method_handler(respond)})]
        server = grpc.server(ThreadPoolExecutor(2), handlers)
        with cluster.servers.entered():
            server.add_insecure_port(f"{SERVERS}:{port}")
        server.start()
        return server

    def call():
        headers = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
        return cluster.client.run("nghttp", "-m", "6", "-d", message, *headers, f"http://{VIP}/shop/Buy").code == 0

    message = cluster.folder / "message"
    message.write_bytes(bytes(5))
    servers = [serve(8081, lambda *_: b""), serve(8082, fail)]
    try:
        frontends = [FRONTENDS[0] | {"http2": True}]
        node = cluster.start(frontends=frontends, backends=pool(8081, 8082, http2=True))[0]
        wait("the avoidance", lambda: call() and avoided(node) == {"s8082": "errors"})
    finally:
        for server in servers:
            server.stop(None)


def test_a_tcp_server_that_refuses_connections_is_avoided(cluster):
    def connect():
        with cluster.client.entered(), socket.create_connection((VIP, 80)) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            with connection.makefile("rb") as response:
                assert b"API #1" in response.read()
        return True

    cluster.start_api(1, 8081)
    node = cluster.start(frontends=[FRONTENDS[0] | {"mode": "tcp"}], backends=pool(8081, 8082, check=False))[0]
    wait("the avoidance", lambda: connect() and avoided(node) == {"s8082": "errors"})
