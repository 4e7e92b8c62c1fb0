"""The keys of applications while the configuration changes, and redirects in `Refresh`."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import VIP, wait
from harness.kernel import Forwarding, ask
from test_applications import APP, Stage


@pytest.fixture
def stage(cluster):
    with closing(Stage(cluster)) as stage:
        yield stage


def rename_during_a_wait(stage, pool):
    """Renames the backend while a request waits for its server. Returns the request's future."""
    post = pool.submit(stage.post, b"order")
    wait("a waiting request", lambda: stage.node.status()["backends"][0]["queue"]["length"] == 1)
    config = stage.cluster.config
    frontends = [config["frontends"][0] | {"backend": "shop"}]
    stage.node.reload(frontends=frontends, backends=[config["backends"][0] | {"name": "shop"}]).expect()
    wait("the new backend", lambda: stage.node.servers("shop"))
    return post


def test_a_waiting_request_is_served_after_its_backend_is_renamed(stage):
    stage.start(waitForServer="10m")
    stage.close()
    wait("the stopped server", lambda: stage.node.servers()[0]["health"] == "down")
    with ThreadPoolExecutor() as pool:
        post = rename_during_a_wait(stage, pool)
        stage.start_application()
        assert post.result().status == 200


def test_refresh_is_repaired_like_location(stage):
    stage.start({"rules": [{"rewriteLocation": True}]})
    own = f"http://127.0.0.1:{APP}"
    for sent, expected in {
        f"0; url={own}/x?a=b": "0; url=/x?a=b",
        f"5;URL = '{own}'": "5;URL = '/'",
        f"5, {own}/x?a=b": "5, /x?a=b",
        "0; url=http://other.example/": None,
        "0; url=": None,
        "30": None,
    }.items():
        response = stage.post(respond=[f"Refresh: {sent}", f"Location: {own}/y"])
        assert (response.getheader("Refresh"), response.getheader("Location")) == (expected or sent, "/y")


@pytest.mark.needs("nft", "conntrack")
def test_udp_flows_follow_keep_source_and_tcp_flows_stay(cluster):
    def turn(is_on):
        frontends = [net.frontend(mode, keepSource=is_on) for mode in ("tcp", "udp")]
        for node in cluster.nodes:
            node.reload(frontends=frontends).expect()
        source = cluster.client.address if is_on else VIP
        wait(f"datagrams from {source}", lambda: ask(udp)[1] == source)

    with closing(Forwarding(cluster)) as net:
        net.route_back("a", "b")
        net.start()
        udp = net.connect(socket.SOCK_DGRAM)
        older = net.connect()
        assert [ask(flow)[1] for flow in (udp, older)] == [VIP, VIP]
        turn(True)
        newer = net.connect()
        assert ask(newer)[1] == cluster.client.address
        turn(False)
        assert [ask(flow)[1] for flow in (older, newer)] == [VIP, cluster.client.address]
