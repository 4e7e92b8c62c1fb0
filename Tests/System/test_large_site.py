"""At the limits of a configuration, no kind of change causes an election, a lapse of the lease or a failed request."""

import re
import signal
import time
from contextlib import closing

import pytest

from harness import SERVERS, VIP, wait
from harness.docker import StandIn, fetch, labels

pytestmark = [pytest.mark.slow, pytest.mark.needs("openssl")]
# Of each kind, times --scale. The number is even, because every second container or failure undoes the one before.
CHANGES = 4
# The rest of the limits is left for a container, and for the overlap of a deploy.
BACKENDS = 4_092
HOSTS = [f"10.80.0.{number}" for number in range(21, 25)]
STEADY, DEPLOYED, FAILING = 8080, 8081, 8082
FAILING_BACKENDS = range(1, 501)
LEASE_SECONDS = 0.15


def backend(index):
    port = FAILING if index in FAILING_BACKENDS else STEADY
    check = {"type": "tcp", "interval": "10s" if port == FAILING else "10m", "timeout": "10s", "rise": 1, "fall": 1}
    servers = [{"id": f"s{number}", "address": f"{host}:{port}"} for number, host in enumerate(HOSTS)]
    return {"name": f"b{index}", "check": check, "servers": servers if index else servers[:1]}


def frontends(more_routes):
    routes = [{"host": f"s{index}.example", "backend": f"b{index % BACKENDS}"} for index in range(BACKENDS + more_routes)]
    return [
        {"name": "http", "port": 80, "backend": "b0", "routes": routes},
        {"name": "https", "port": 443, "backend": "b0", "tls": True},
    ]


class LargeSite:
    def __init__(self, cluster):
        self.cluster, self.routes = cluster, 0
        cluster.use_default_timings()
        cluster.servers.ip(*(f"address add {host}/24 dev eth0" for host in HOSTS[1:]))
        self.servers = {port: cluster.start_api(port, port, "0.0.0.0") for port in (STEADY, DEPLOYED, FAILING)}
        cluster.config |= {"frontends": frontends(0), "backends": [backend(index) for index in range(BACKENDS)], "workers": 1}
        cluster.config |= {"certificates": [cluster.certify("site", "DNS:site.example")], "docker": {"names": ["*.apps.test"]}}
        for node in cluster.add_nodes():
            node.configure()
            node.start()
        self.wait_for_servers(down=0)
        self.engine = StandIn(cluster, cluster.nodes[0])
        self.engine.start_agent().wait_for("watching")

    def wait_for_servers(self, down):
        def has_them():
            time.sleep(2)
            health = [server["health"] for server in self.cluster.nodes[0].servers()]
            return health and "unknown" not in health and health.count("down") == down

        wait(f"{down} servers to be down", has_them)

    def with_another_route(self):
        self.routes += 1
        return frontends(self.routes)

    def reload(self, _):
        self.cluster.config["frontends"] = self.with_another_route()
        for node in self.cluster.nodes:
            node.reload().expect()

    def apply(self, _):
        self.cluster.config["frontends"] = self.with_another_route()
        self.cluster.nodes[0].apply("--at-once", "--yes").expect()

    def deploy(self, number):
        address = f"{SERVERS}:{STEADY if number % 2 else DEPLOYED}"
        self.cluster.nodes[0].triad("deploy", "b0", address, "--watch", "0s").expect()

    def certificate(self, _):
        def renewals():
            return [node.process.output.count("new certificates are in use") for node in self.cluster.nodes]

        before = renewals()
        self.cluster.certify("site", "DNS:site.example")
        wait("the new certificate", lambda: all(new > old for new, old in zip(renewals(), before, strict=True)))

    def container(self, number):
        if number % 2:
            self.engine.send_signal("shop", signal.SIGKILL)
            self.engine.remove("shop")
        else:
            self.engine.start("shop", labels("shop"))
        wait("the container's route", lambda: (fetch(self.cluster.client, "shop.apps.test").outcome == "shop") != number % 2)

    def failure(self, number):
        if number % 2:
            self.servers[FAILING] = self.cluster.start_api(FAILING + number, FAILING, "0.0.0.0")
        else:
            self.servers[FAILING].kill()
        self.wait_for_servers(down=0 if number % 2 else len(FAILING_BACKENDS) * len(HOSTS))

    def longest_turn(self):
        """In CPU time, on any node, in the last minute or two."""
        metrics = "".join(node.get(f"{node.url}/metrics") for node in self.cluster.nodes)
        return max(map(float, re.findall(r"^triad_control_turn_cpu_seconds_max\S* (\S+)$", metrics, re.MULTILINE)))


def test_no_change_of_a_large_site_costs_the_lease_or_a_request(cluster, scale):
    site = LargeSite(cluster)
    turns = {}
    with closing(site.engine), cluster.no_request_fails(f"http://{VIP}/"):
        term = cluster.owner().status()["term"]
        for change in (site.reload, site.apply, site.deploy, site.certificate, site.container, site.failure):
            for number in range(CHANGES * scale):
                change(number)
                turns[change.__name__] = max(turns.get(change.__name__, 0), site.longest_turn())
    print("the longest turn in seconds of CPU time:", turns)
    assert cluster.owner().status()["term"] == term
    # A lease can lapse without an election. This also covers the first checks of the new cluster.
    assert not [node.name for node in cluster.nodes if "released the VIP" in node.process.output]
    assert max(turns.values()) < LEASE_SECONDS
