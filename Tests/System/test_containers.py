"""Labelled containers on several hosts are served through every fault, and their labels get no more than the file allows.

Each test runs with a stand-in for Docker's API, and in `Tests/run slow` with real engines.
"""

import json
import random
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from harness import ROOT, SERVERS, VIP, wait
from harness.cluster import TOKEN
from harness.docker import SERVER, RealEngine, StandIn, fetch, labels
from test_certificates import CA, CA_ADDRESS
from test_joining import install

REAL = pytest.param(RealEngine, marks=[pytest.mark.slow, pytest.mark.needs("dockerd", "docker")])
stand_in_only = pytest.mark.parametrize("docker", [StandIn], indirect=True)
SHOP, LAB, LAB_TOKEN = "shop.apps.test", "10.80.0.40", "token-of-the-host-named-lab"


class Docker:
    def __init__(self, cluster, kind, stack):
        self.cluster, self.kind, self.stack = cluster, kind, stack
        cluster.lengthen_lease(2)
        cluster.config |= {"frontends": [{"name": "http", "port": 80}], "backends": None, "timeouts": {"queue": "30s"}}
        cluster.config |= {"docker": {"names": ["*.apps.test"]}, "workers": 1}

    def engine(self, host):
        engine = self.kind(self.cluster, host)
        self.stack.callback(engine.close)
        return engine

    def on(self, node):
        engine = self.engine(node)
        engine.start_agent().wait_for("watching")
        return engine

    def alone(self, **sections):
        return self.on(self.cluster.start(self.cluster.add_nodes(1), **sections)[0])

    def with_lab(self, names, **sections):
        """One node, and a host that isn't one."""
        (node,) = self.cluster.add_nodes(1)
        node.write("lab.token", LAB_TOKEN)
        token = {"name": "lab", "file": "lab.token", "may": ["docker"], "address": LAB, "names": names}
        self.cluster.config["status"]["tokens"] = [token]
        self.cluster.start(**sections)
        lab = self.engine(self.cluster.host("lab", LAB))
        lab.start_agent("--url", node.address, token=LAB_TOKEN)
        return node, lab

    def get(self, url=SHOP):
        return fetch(self.cluster.client, url).outcome

    def expect(self, name, state, reason="", node=None):
        """Waits until the owner lists the container so."""
        node = node or self.cluster.owner()

        def is_listed():
            return any(
                (one["container"], one["state"]) == (name, state) and reason in one["reason"]
                for one in node.status()["containers"]
            )

        wait(f"{name} to be {state} {reason}", is_listed)

    @contextmanager
    def load(self):
        """50 GETs a second, however slow the responses are. Afterwards the set has their outcomes."""
        outcomes, ended = set(), threading.Event()

        def send():
            while not ended.wait(0.02):
                pool.submit(lambda: outcomes.add(self.get()))

        with ThreadPoolExecutor(500) as pool:
            sender = pool.submit(send)
            try:
                wait("a response", lambda: outcomes)
                yield outcomes
            finally:
                ended.set()
                sender.result()


@pytest.fixture(params=[StandIn, REAL])
def docker(cluster, request):
    with ExitStack() as stack:
        assert cluster.client
        yield Docker(cluster, request.param, stack)


@pytest.mark.parametrize("docker", [REAL], indirect=True)
def test_a_new_container_is_served_promptly(cluster, docker):
    cluster.start()
    engine, delays = docker.on(cluster.standbys()[0]), []
    for name in (f"site{number}" for number in range(7)):
        engine.start(name, labels(name))
        begun = time.monotonic()
        wait("the site", lambda: docker.get(f"{name}.apps.test") == name)
        delays.append(round(time.monotonic() - begun, 2))
    print(f"served after {delays} s")
    assert max(delays) < 2


def test_a_site_outlives_the_leader_and_the_agents(cluster, docker):
    cluster.start()
    leader, follower = cluster.owner(), cluster.standbys()[0]
    engines = {node: docker.on(node) for node in cluster.nodes}
    # It has the same address as the shop.
    engines[leader].start("blog", labels("blog"))
    assert docker.get() == 404
    engines[follower].start("shop", labels("shop"))
    wait("the site", lambda: docker.get() == "shop")
    for node in cluster.nodes:
        docker.expect("shop", "served", node=node)
    leader.process.kill()
    assert wait("a new leader", docker.get) == "shop"
    engines[leader].start("wiki", labels("wiki"))
    docker.expect("wiki", "served")
    for node in cluster.nodes:
        assert engines[node].agent.stop() == 0
        node.process.kill()
    for node in cluster.nodes:
        node.start()
    cluster.owner()
    assert wait("the restarted cluster", docker.get) == "shop"
    assert docker.get("blog.apps.test") == "blog"


def test_replicas_share_requests_and_none_fails_while_they_stop_or_are_recreated(cluster, docker):
    cluster.config["docker"]["publishedPorts"] = True
    cluster.start()
    first, second = map(docker.on, cluster.standbys())
    first.start("web1", labels("shop"))
    second.start("web2", labels("shop"), published=8001)
    docker.expect("web1", "served")
    with docker.load() as outcomes:
        wait("both replicas", lambda: outcomes >= {"web1", "web2"})
        assert f"{second.host.address}:8001" in [one["address"] for one in cluster.owner().servers()]
        second.remove("web2")
        docker.expect("web2", "gone")
        first.remove("web1")
        docker.expect("web1", "gone")
        first.start("web3", labels("shop", rule=f"Host(`{SHOP}`) || Host(`www.apps.test`)"))
        wait("the new container", lambda: "web3" in outcomes)
        first.agent.stop()
        first.start_agent().wait_for("watching")
        cluster.handover(first.host)
        second.start("web4", labels("shop", rule=f"Host(`{SHOP}`) || Host(`www.apps.test`)"))
        wait("a container that the new leader has learned of", lambda: "web4" in outcomes)
    assert outcomes == {"web1", "web2", "web3", "web4"}


def test_a_stopping_container_finishes_its_requests_and_gets_no_more(cluster, docker):
    engine = docker.alone()
    engine.start("old", labels("shop"), linger=600)
    docker.expect("old", "served")
    engine.send_signal("old", signal.SIGHUP)
    body = random.randbytes(20 << 20)
    assert fetch(cluster.client, f"{SHOP}/echo", body=body).body == body
    with ThreadPoolExecutor() as pool:
        slow = pool.submit(docker.get, f"{SHOP}/slow")
        wait("the request", lambda: "/slow" in engine.log("old"))
        engine.send_signal("old", signal.SIGTERM)
        docker.expect("old", "waiting", "stopping")
        queued = pool.submit(fetch, cluster.client, SHOP, body=b"order")
        engine.start("new", labels("shop"))
        assert (slow.result(), queued.result().outcome) == ("old", "new")


def test_no_site_disappears_without_the_engine_or_the_agent(cluster, docker):
    node, lab = docker.with_lab([SHOP, "blog.apps.test"])
    lab.start("shop", labels("shop"))
    docker.expect("shop", "served")
    with docker.load() as outcomes:
        lab.stop_engine()
        wait("the problem", lambda: node.reports("Docker host lab", "can't be read"))
        lab.start_engine()
        wait("its end", lambda: not node.reports("Docker host"))
    assert outcomes == {"shop"}
    lab.host.run("nft", "table ip cut { chain out { type filter hook output priority 0; tcp dport 8084 drop; }; }").expect()
    lab.start("blog", labels("blog"))
    for _ in range(120 if docker.kind is RealEngine else 1):
        time.sleep(1)
        assert docker.get() == "shop"
    assert docker.kind is StandIn or node.reports("Docker host lab", "silent")
    lab.host.run("nft", "delete table ip cut").expect()
    docker.expect("blog", "served")


@pytest.mark.parametrize("is_direct", [False, True])
def test_no_request_reaches_the_next_owner_of_an_address_or_port(cluster, docker, is_direct):
    cluster.config["docker"] |= {"publishedPorts": True} if is_direct else {}
    engine = docker.alone(timeouts={"queue": "1s"})
    engine.start("shop", labels("shop"), published=8001)
    docker.expect("shop", "served")
    engine.agent.kill()
    engine.remove("shop")
    if is_direct:
        docker.expect("shop", "waiting", "hasn't confirmed")
    engine.start("blog", labels("blog"), published=8001)
    assert docker.get() == 503
    engine.start_agent()
    docker.expect("blog", "served")
    assert (docker.get(), docker.get("blog.apps.test")) == (503, "blog")
    assert SHOP not in engine.log("blog")


@pytest.mark.parametrize("network", ["host", "container:vpn"])
def test_no_request_reaches_another_container_of_a_shared_network_stack(cluster, docker, network):
    cluster.config["docker"]["publishedPorts"] = True
    engine = docker.alone(timeouts={"queue": "1s"})
    engine.start("vpn", {}, published=8001)
    engine.close_ports("vpn")
    engine.start("shop", labels("shop"), network=network)
    docker.expect("shop", "served")
    assert docker.get() == "shop"
    engine.agent.kill()
    engine.close_ports("shop")
    engine.start("blog", labels("blog"), network=network)
    assert docker.get() == 503
    engine.start_agent()
    docker.expect("shop", "waiting", "another program or container listens on port 8000")
    docker.expect("blog", "served")

    # Both listen, and the kernel would give each a share of the connections.
    engine.send_signal("shop", signal.SIGUSR2)
    wait("the second listener", lambda: engine.log("shop").count("ready") == 2)
    assert [docker.get(), docker.get("blog.apps.test")] == [503, 503]
    engine.close_ports("blog")
    wait("the site", lambda: docker.get() == "shop")
    assert SHOP not in engine.log("blog") and "blog.apps.test" not in engine.log("shop")


def test_a_server_restarts_in_a_shared_network_stack_without_a_failure(docker):
    engine = docker.alone()
    engine.start("shop", labels("shop"), network="host")
    docker.expect("shop", "served")
    engine.close_ports("shop")
    if docker.kind is RealEngine:
        engine.docker("exec", "--detach", "--user", "1000", "shop", *SERVER, "shop", "172.17.0.1:8000")
    else:
        engine.send_signal("shop", signal.SIGUSR2)
    wait("the new server", lambda: ":8000" in engine.host.run("ss", "-ltn").out)
    assert fetch(docker.cluster.client, SHOP, body=b"order").outcome == "shop"
    limited = ["setpriv", "--bounding-set=-all,+dac_read_search", docker.cluster.binary, "docker", "--check"]
    engine.host.run(*limited, DOCKER_HOST=engine.url, TRIAD_TOKEN=TOKEN).expect("waiting", "CAP_SYS_PTRACE")


@stand_in_only
def test_a_server_in_the_hosts_network_may_bind_any_of_its_addresses_but_loopback_needs_a_key(cluster, docker):
    engine = docker.alone()
    (node,) = cluster.nodes
    for port, address in enumerate(["172.17.0.1", "::", "127.0.0.1", "::1"], 7000):
        name = f"site{port}"
        server = engine.host.spawn(name, *SERVER, name, f"{address}:{port}")
        engine.api.add(name, labels(name), "", [port], pid=server.popen.pid, network="host")
    wait("the site on the bridge", lambda: docker.get("site7000.apps.test") == "site7000")
    # The server on :: takes only IPv6, of which the host has no other address than loopback.
    for port in (7001, 7002, 7003):
        wait("the remedy", lambda: f"only loopback reaches its port {port}" in node.triad("containers").out)

    digest = node.status()["state"]["configDigest"]
    section = json.loads(node.file.read_text())["docker"] | {"avoidLoopback": False}
    node.apply(docker=section).expect("docker.avoidLoopback: true -> false", code=1)
    node.reload(docker=section).expect("changed docker.avoidLoopback to false")
    assert node.status()["state"]["configDigest"] == digest
    for port in range(7000, 7004):
        wait(f"the site on {port}", lambda: docker.get(f"site{port}.apps.test") == f"site{port}")


@stand_in_only
def test_the_reports_of_an_agent_are_encrypted(docker):
    node, lab = docker.with_lab(["*.apps.test"])
    with node.entered():
        wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(3))
    wire.setsockopt(socket.SOL_SOCKET, 33, 8 << 20)  # SO_RCVBUFFORCE
    wire.bind(("eth0", 0))
    digest = "W6ph5Mm5Pz8GgiULbPgzG37mj9g="
    lab.start("shop", labels("shop", "routers.web.middlewares=staff", "middlewares.staff.basicauth.users=ann:{SHA}" + digest))
    docker.expect("shop", "served")
    recording = b""
    with wire, suppress(BlockingIOError):
        while True:
            recording += wire.recv(1 << 17)
    assert b"POST /admin/docker" in recording and digest.encode() not in recording


def test_the_owner_of_a_network_stack_may_have_the_labels_of_its_guests(docker):
    engine = docker.alone()
    engine.start("vpn", labels("shop"))
    engine.close_ports("vpn")
    engine.start("shop", {}, network="container:vpn")
    wait("the site", lambda: docker.get() == "shop")
    engine.close_ports("shop")
    engine.start("blog", labels("blog"), network="container:shop")
    wait("the guest of a guest", lambda: docker.get("blog.apps.test") == "blog")


@stand_in_only
def test_a_docker_host_may_have_an_ipv6_address(cluster, docker):
    (node,) = cluster.add_nodes(1)
    node.address = "fd80::11"
    node.ip(f"address add {node.address}/64 dev eth0 nodad")
    cluster.config["nodes"] = cluster.members([node])
    cluster.start()
    engine = docker.engine(node)
    engine.start_agent("--url", node.url)
    for network in ("bridge", "host"):
        engine.start(network, labels(network), network=network)
        wait("the site", lambda: docker.get(f"{network}.apps.test") == network)


@stand_in_only
def test_the_next_owner_of_a_relay_port_gets_no_request_and_fails_the_check(docker):
    engine = docker.alone(timeouts={"queue": "1s"})
    for name, interval in [("shop", "1h"), ("blog", "1s")]:
        engine.start(name, labels(name, f"services.web.loadbalancer.healthcheck.interval={interval}"))
        docker.expect(name, "served")
    engine.agent.popen.send_signal(signal.SIGINT)
    docker.expect("blog", "down")
    engine.start("other", {}, published=20000)
    assert docker.get() in (502, 503, 504) and SHOP not in engine.log("other")
    with engine.host.entered():
        listener = socket.create_server(("", 20001))
    with listener:
        listener.settimeout(60)
        for _ in range(2):
            with listener.accept()[0] as check:
                check.sendall(check.recv(16))
        assert docker.get("blog.apps.test") == 503
        docker.expect("blog", "down")


@pytest.mark.parametrize("docker", [REAL], indirect=True)
@pytest.mark.parametrize("published", [0, 8001])
def test_no_request_reaches_an_address_that_a_running_container_has_lost(docker, published):
    engine = docker.alone(timeouts={"queue": "1s"})
    if published:
        # As with rootless Docker, the relay can reach only the published port.
        rule = "type filter hook output priority 0; ct original ip daddr 172.17.0.2 drop;"
        engine.host.run("nft", f"table ip cut {{ chain out {{ {rule} }}; }}").expect()
    engine.start("shop", labels("shop"), published)
    docker.expect("shop", "served")
    engine.agent.kill()
    engine.docker("network", "disconnect", "bridge", "shop")
    engine.start("blog", labels("blog"), published)
    address = f"{engine.host.address}:{published}" if published else "172.17.0.2:8000"
    wait("the same address", lambda: "blog" in engine.host.get(f"http://{address}/"))
    assert docker.get() == 503 and SHOP not in engine.log("blog")


def test_labels_take_nothing_from_others(cluster, docker):
    cluster.start_api()
    frontends = [{"name": "http", "port": 80, "routes": [{"host": "file.apps.test", "backend": "api"}]}]
    backends = [{"name": "api", "servers": [{"id": "a", "address": "10.80.0.21:8080"}]}]
    node, lab = docker.with_lab(["*.lab.apps.test"], frontends=frontends, backends=backends)
    engine = docker.on(node)
    engine.start("shop", labels("shop"))
    docker.expect("shop", "served")
    attempts = {
        "file": (labels("file"), "file routes"),
        "path": (labels("path", "routers.web.priority=999", rule=f"Host(`{SHOP}`) && PathPrefix(`/pay`)"), "project shop"),
        "all": (labels("all", rule="Host(`all.apps.test`) || PathPrefix(`/`)"), "each alternative"),
        "url": (labels("url", "services.web.loadbalancer.server.url=http://10.80.0.21:8080"), "server.url"),
        "far": (labels("far", rule="Host(`bank.test`)"), "docker.names"),
        "swarm": (labels("swarm") | {"com.docker.swarm.service.name": "stack_web"}, "stack_web"),
        "image": ({}, "from the image"),
        "typo": (labels("typo", "routers.web.middlewares=auth", "middlewares.auth.basicauht.users=a:hash"), "basicauht"),
    }
    for name, (own, _) in attempts.items():
        engine.start(name, own, image=None if own else labels(name))
    lab.start("replica", labels("shop"))
    for name, (_, reason) in (attempts | {"replica": ({}, "token")}).items():
        docker.expect(name, "refused", reason)
        wait("the problem", lambda: node.reports(f"container {name}", reason))
    engine.check().expect("served", *(reason for _, reason in attempts.values()), code=1)
    engine.check("--url", node.address, token=LAB_TOKEN).expect("403", LAB, code=1)
    assert [docker.get(f"{name}.apps.test") for name in ("file", "all", "url", "swarm", "image", "typo")] == [
        200,
        *[404] * 4,
        503,
    ]
    assert {docker.get(f"{SHOP}/pay") for _ in range(4)} == {"shop"}
    assert not any("request" in engine.log(name) for name in attempts)
    assert "a:hash" not in json.dumps(node.status())
    (relay,) = [one["address"] for one in node.servers() if one["id"] == "n1.shop"]
    assert not any(host.get(f"http://{relay}/past") for host in (node, cluster.client)) and "/past" not in engine.log("shop")
    agent = engine.agent.popen.pid
    (child,) = Path(f"/proc/{agent}/task/{agent}/children").read_text().split()
    assert "Uid:\t65534" in Path(f"/proc/{child}/status").read_text()

    node.triad("containers", "forget", SHOP).expect("still runs", code=1)
    engine.remove("shop")
    docker.expect("path", "served")
    node.triad("containers", "forget", SHOP).expect("forgot shop")
    wait("the end of its route", lambda: all(one["container"] != "shop" for one in node.status()["containers"]))
    assert (docker.get(), docker.get(f"{SHOP}/pay")) == (404, "path")


@stand_in_only
def test_operators_see_the_sites_and_change_the_file_around_them(cluster, docker):
    section = {"names": ["*.apps.test"], "policies": {"office": [{"path": "/admin", "notFrom": ["10.9.0.0/16"], "answer": 403}]}}
    engine = docker.alone(docker=section)
    node = engine.host
    assert node.get(f"{node.url}/ready") == "ready\n"
    node.triad("explain", f"http://{SHOP}/").expect("404")
    engine.start("shop", labels("shop", "routers.web.middlewares=office@file", "services.web.loadbalancer.healthcheck.path=/"))
    docker.expect("shop", "served")
    assert (docker.get(), docker.get(f"{SHOP}/admin")) == ("shop", 403)
    node.triad("containers").expect("n1", SHOP, "served")
    node.triad("explain", f"http://{SHOP}/admin").expect("container shop on n1", "403")
    assert 'id="containers"' in node.get(node.url) and SHOP not in node.triad("show").expect()
    (server,) = json.loads(node.triad("containers", "--json").out)["containers"][0]["servers"]
    node.triad("remove", server).expect("labels", code=1)
    node.triad("deploy", server.partition("/")[0], "10.80.0.21:8080").expect("labels", code=1)
    node.apply(docker=section | {"policies": {}}).expect("container shop on n1 would be refused", code=1)
    with docker.load() as outcomes:
        node.apply(backends=[{"name": "first", "servers": []}]).expect()
        node.apply("--yes", docker=section | {"relayPorts": "21000-21009", "policies": {"office": []}}).expect()
        engine.start("blog", labels("blog"))
        wait("other ports", lambda: [":2100" in one["address"] for one in node.servers()] == [True, True])
    assert outcomes == {"shop"} and docker.get(f"{SHOP}/admin") == "shop"
    node.triad("rollback").expect()
    assert docker.get(f"{SHOP}/admin") == 403
    engine.api.set_health("blog", "unhealthy")
    wait("the problem", lambda: node.reports("blog.apps.test answers 503", "unhealthy"))
    engine.api.loses_events = True
    engine.api.set_health("blog", "healthy")
    docker.expect("blog", "served")
    assert engine.api.methods == {"GET"}
    assert engine.start_agent().popen.wait() == 1 and "another agent" in engine.agent.output


@stand_in_only
@pytest.mark.needs("pebble", "pebble-challtestsrv", "curl")
def test_certificates_are_ordered_within_the_limit(cluster, docker):
    ca = CA(cluster)
    engine = docker.alone(
        frontends=[{"name": "https", "port": 443, "tls": True}],
        acme={"directory": f"https://{CA_ADDRESS}:14001/dir", "caFile": ca.files["file"]},
        docker={"names": ["*.apps.test"], "acme": {"email": "ops@apps.test"}, "ordersPerHour": 1},
    )
    secure = "routers.web.tls.certresolver=le"
    engine.start("dead", labels("dead", secure, "services.web.loadbalancer.server.port=1"))
    engine.start("shop", labels("shop", secure))
    trusting = ["curl", "-sm5", "--cacert", ca.folder / "root.pem", "--resolve", f"{SHOP}:443:{VIP}", f"https://{SHOP}/"]
    wait("HTTPS", lambda: '"name": "shop"' in cluster.client.run(*trusting).out)
    engine.start("blog", labels("blog", secure))
    docker.expect("blog", "served", "ordersPerHour")
    assert ca.orders() == 1


@stand_in_only
def test_a_container_shows_that_its_order_failed(docker):
    engine = docker.alone(
        frontends=[{"name": "http", "port": 80}, {"name": "https", "port": 443, "tls": True}],
        acme={"directory": "https://127.0.0.1:1/dir"},
        docker={"names": ["*.apps.test"], "acme": True},
    )
    engine.start("shop", labels("shop", "routers.web.tls=true"))
    docker.expect("shop", "waiting", "order failed")
    engine.start("plain", labels("shop"))
    docker.expect("plain", "served", "order failed")


@stand_in_only
def test_the_file_supplies_what_traefiks_configuration_did(docker):
    node, lab = docker.with_lab(
        ["*.apps.test"], docker={"names": ["*.apps.test"], "requireEnable": False, "defaultHost": "{container}.apps.test"}
    )
    lab.start("my_db", {"traefik.docker.network": "bridge"})
    lab.start("my_wiki", {"traefik.enable": "true"})
    lab.start("shop", {"traefik.http.routers.any.entrypoints": "web"})
    lab.api.add("hidden", labels("hidden"), "172.17.0.2", [8000], pid=1 << 30)
    docker.expect("hidden", "waiting", "pid: host")
    docker.expect("shop", "served")
    assert [docker.get(f"{name}.apps.test") for name in ("my-db", "my-wiki", "shop")] == [404, "my_wiki", "shop"]
    node.triad("evacuate", LAB, "--dry-run").expect("docker.any", code=1)
    node.triad("evacuate", LAB, "--accept", "docker.*").expect()
    docker.expect("shop", "waiting", "drained")
    node.triad("restore", LAB).expect()
    assert docker.get() == "shop"


@stand_in_only
def test_a_guarded_path_never_falls_to_another_container(cluster, docker):
    cluster.start_api()
    cluster.config["timeouts"] = {"queue": "100ms"}
    engine, guard = docker.alone(), "middlewares.lan.ipallowlist.sourcerange=::1"

    def start(name, rule, *lines):
        found = labels("shop", f"routers.{name}.rule=Host(`{SHOP}`){rule}", *lines)
        del found["com.docker.compose.service"], found["traefik.http.routers.web.rule"]
        engine.start(name, found)

    start("shop", "")
    start("admin", " && PathPrefix(`/admin`)", "routers.admin.middlewares=lan", guard)
    docker.expect("admin", "served")
    engine.remove("admin")
    docker.expect("admin", "gone", "kept until")
    cluster.owner().triad("containers", "forget", "admin").expect(f"shop would get requests for {SHOP} without", "--yes", code=1)
    assert [docker.get(), docker.get(f"{SHOP}/admin")] == ["shop", 403]
    cluster.owner().triad("containers", "forget", "admin", "--yes").expect("forgot admin")
    wait("the path's release", lambda: docker.get(f"{SHOP}/admin") == "shop")
    start("staff", " && PathRegexp(`^/staff`)", "routers.staff.middlewares=lan", guard)
    docker.expect("staff", "refused")
    assert docker.get(f"{SHOP}/staff") == 503
    docker.expect("shop", "waiting", "container staff on n1, which is refused")
    engine.start("blog", labels("blog", rule="Host(`blog.apps.test`) && !PathPrefix(`/admin`)"))
    docker.expect("blog", "served")
    assert [docker.get(f"blog.apps.test/{path}") == "blog" for path in ("", "admin", "%61dmin", "x/../admin")] == [
        True,
        *[False] * 3,
    ]

    # No dead container blocks a file that adds `docker` again, even if no agent has reported its end.
    engine.agent.popen.send_signal(signal.SIGINT)
    docker.expect("blog", "down")
    node, http = cluster.owner(), {"name": "http", "port": 80, "backend": "api"}
    cluster.config |= {"frontends": [http], "backends": [{"name": "api", "servers": [f"{SERVERS}:8080"]}]}
    node.apply("--yes", "--at-once", docker=None).expect()
    wait("the file's site", cluster.serves)
    node.apply("--yes").expect()
    assert "docker.relayPorts" in node.apply("--yes", frontends=[http, http | {"name": "more", "port": 20000}]).text


@stand_in_only
@pytest.mark.slow
@pytest.mark.needs("nginx")
def test_the_relay_carries_tls_and_http2(cluster, docker):
    engine, files = docker.alone(), cluster.certify("site", "DNS:site.test")
    (cluster.folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; error_log stderr; pid {cluster.folder}/nginx.pid; events {{}}
        http {{ access_log off; ssl_certificate {files["file"]}; ssl_certificate_key {files["keyFile"]};
                server {{ listen 7001 ssl; listen 7002 http2; return 200 "$scheme $server_protocol"; }} }}""")
    engine.host.spawn("nginx", "nginx", "-c", cluster.folder / "nginx.conf")
    for scheme, port, seen in [("https", 7001, b"https HTTP/1.1"), ("h2c", 7002, b"http HTTP/2.0")]:
        engine.api.add(scheme, labels(scheme, f"services.web.loadbalancer.server.scheme={scheme}"), "172.17.0.2", [port])
        docker.expect(scheme, "served")
        assert fetch(cluster.client, f"{scheme}.apps.test").body == seen


def test_one_machine_needs_no_file(cluster, docker):
    engine, folder = docker.engine(cluster.servers), cluster.folder / "etc"
    engine.start("shop", labels("shop"), published=8001)
    engine.check().expect("labels alone", "served")
    engine.host.spawn("node", cluster.binary, "init", "--run", "--directory", folder, "--docker", "*.apps.test").wait_for(
        "no VIP"
    )
    engine.start_agent("--token-file", folder / "admin.token")
    wait("the site", lambda: fetch(cluster.client, SHOP, at=engine.host.address).outcome == "shop")


@stand_in_only
@pytest.mark.slow
@pytest.mark.needs("systemd-nspawn", "socat")
def test_three_machines_need_init_join_and_the_unit(cluster, docker):
    first, second, third = (install(cluster, number) for number in (1, 2, 3))
    init = first.triad("init", "--vip", f"{VIP}/24", "--docker", "*.apps.test")
    for machine in (second, third):
        machine.triad("join", "-", stdin=init.out).expect()
    engine = docker.engine(third)
    # The machine has its own processes and files.
    start = "systemd-run --quiet --unit shop triad api --id 1 --address 0.0.0.0 --port 8000; systemctl show -P MainPID shop"
    engine.api.add("shop", labels("shop"), "", [8000], pid=int(third.sh(start).expect()), network="host")
    third.spawn("socket", "socat", f"UNIX-LISTEN:{third.root}/run/docker.sock,fork,mode=600", f"UNIX:{engine.api.path}")
    unit = (ROOT / "cluster/triad-docker.service").read_text()
    third.sh("cat >/etc/systemd/system/triad-docker.service; systemctl enable --now triad-docker", unit).expect()
    journal = third.background("agent", "journalctl", "--follow", "--unit", "triad-docker")
    wait("the site", lambda: docker.get() == 200)
    with docker.load() as outcomes:
        third.sh("systemctl restart triad-docker").expect()
        wait("the new agent", lambda: journal.output.count("watching") == 2)
        time.sleep(3)
    assert outcomes == {200}


@stand_in_only
@pytest.mark.slow
def test_a_thousand_containers_cause_no_election(cluster, docker):
    cluster.config["gossip"] = {"keyFile": "gossip.key"}
    cluster.start()
    leader, engine = cluster.owner(), docker.on(cluster.standbys()[0])
    engine.host.spawn("api", cluster.binary, "api", "--id", "1", "--address", "0.0.0.0", "--port", "7000")
    term, begun = leader.status()["term"], time.monotonic()
    for number in range(999):
        engine.api.add(f"c{number}", labels(f"p{number}"), f"172.17.{1 + number // 250}.{1 + number % 250}", [7000])
    for number in range(999):
        wait("a site", lambda: docker.get(f"p{number}.apps.test") == 200)
    engine.start("shop", labels("shop"))
    started = time.monotonic()
    wait("the last site", lambda: docker.get() == "shop")
    delay = time.monotonic() - started
    print(f"999 containers were served after {started - begun:.1f} s, and one more after {delay:.2f} s")
    for number in range(999):
        engine.api.remove(f"c{number}")
    wait("their end", lambda: time.sleep(1) or len(leader.servers()) == 1)
    assert [node.status()["term"] for node in cluster.nodes] == [term] * 3
    assert delay < 2
