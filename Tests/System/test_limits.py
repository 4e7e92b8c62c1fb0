"""A cluster of three nodes works at its limits: many sites and VIPs are applied under load, and survive a failover."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import SERVERS, VIP, wait

pytestmark = pytest.mark.needs("nft", "curl")
VIPS = [f"10.80.0.{100 + number}" for number in range(64)]


@pytest.fixture(autouse=True)
def many_addresses(cluster):
    """The servers' host has all addresses of 10.81.0.0/16."""
    cluster.servers.ip("route add local 10.81.0.0/16 dev lo")
    cluster.start_api()
    # Its check shares a process with thousands of others, on a machine that runs several clusters.
    cluster.config["backends"][0]["check"] = {"type": "tcp", "interval": "10s", "timeout": "10s", "rise": 1}
    cluster.start_api(2, 8081, "0.0.0.0")
    for node in cluster.add_nodes():
        node.ip(f"route add 10.81.0.0/16 via {SERVERS}")


def sites(cluster, backends, servers, routes, rules):
    """The sections with that many of each in all. The first backend is the cluster's usual one."""
    listed = [
        {"name": f"b{number}", "check": {"type": "tcp", "interval": "30s", "timeout": "20s", "rise": 1}, "servers": []}
        for number in range(1, backends)
    ]
    for number in range(1, servers):
        server = {"id": f"s{number}", "address": f"10.81.{number // 250}.{1 + number % 250}:8081"}
        listed[number % len(listed)]["servers"].append(server)
    frontend = cluster.config["frontends"][0] | {
        "routes": [{"host": f"site{number}.test", "backend": listed[number % len(listed)]["name"]} for number in range(routes)],
        "rules": [{"host": f"old{number}.test", "redirect": f"http://site{number}.test/"} for number in range(rules)],
    }
    return {"frontends": [frontend], "backends": cluster.config["backends"][:1] + listed}


def servers_up(node):
    return sum(server["health"] == "up" for server in node.servers())


def test_64_vips_move_together(cluster):
    cluster.start()
    cluster.owner().apply("--yes", "--no-canary", vip=[{"address": f"{vip}/32", "interface": "eth0"} for vip in VIPS]).expect()
    wait("all VIPs to respond", lambda: all(cluster.serves(vip) for vip in VIPS))
    lost = cluster.owner()
    cluster.cable(lost, "down")
    wait("another owner", lambda: cluster.owners() not in ([], [lost]))
    wait("all VIPs to respond again", lambda: all(cluster.serves(vip) for vip in VIPS))


@pytest.mark.alone
@pytest.mark.parametrize(
    "size", [(300, 4_200, 600, 300), pytest.param((4_096, 16_384, 16_384, 4_096), marks=pytest.mark.slow)], ids=["large", "most"]
)
def test_many_sites_are_applied_and_replicated(cluster, size):
    _, servers, routes, rules = size
    cluster.config["gossip"] |= {"heartbeat": "100ms", "lease": "600ms", "electionTimeout": ["1s", "2s"]}
    if servers > 10_000:
        # On shared cores, three such nodes starve their workers for seconds. Failed requests and a lost lease still count.
        cluster.lengthen_lease()
        cluster.config["leadership"] = {"fitnessHold": "10m"}
    nodes = cluster.start()
    owner = cluster.owner()
    term = owner.status()["term"]

    def serves_last_site():
        return "API #2" in cluster.client.get(f"http://{VIP}/", Host=f"site{routes - 1}.test")

    with cluster.no_request_fails():
        owner.apply("--yes", "--no-canary", **sites(cluster, *size)).expect()
        for node in nodes:
            wait(f"all servers to be up on {node}", lambda node=node: servers_up(node) == servers)
    assert cluster.owner() is owner and owner.status()["term"] == term
    assert serves_last_site()
    assert f"site{rules - 1}.test" in cluster.client.run("curl", "-si", f"http://{VIP}/", "-H", f"Host: old{rules - 1}.test").out
    owner.triad("status").expect(f"s{servers - 1}")

    # A node with an empty disk gets the table as a snapshot, and then takes over.
    empty = cluster.standbys()[0]
    empty.process.stop()
    shutil.rmtree(empty.folder / "data")
    empty.start()
    wait("the snapshot", lambda: servers_up(empty) == servers)
    cluster.handover(empty)
    wait("the last site on the new owner", serves_last_site)


@pytest.mark.alone
@pytest.mark.parametrize("lease", ["long", pytest.param("default", marks=pytest.mark.slow)])
def test_reading_everything_about_4096_servers_does_not_disturb_the_owner(cluster, ownership, lease):
    def read_five_times(path):
        output = cluster.client.run("curl", "-sS", "--fail-early", *[f"http://{owner.address}:8084/{path}"] * 5).expect()
        # Reports yield the CPU to clients and heartbeats, so only the slow test asserts that each one is in time.
        late = output.count("the answer took too long") if lease == "long" else 0
        # The page shows only the first servers.
        assert output.count("s4095" if path else "api_1") >= max(5 - late, 1), path

    if lease == "long":
        cluster.lengthen_lease()
    cluster.start(**sites(cluster, backends=2, servers=4_096, routes=1, rules=0))
    owner = ownership.owner()
    wait("all servers to be up", lambda: servers_up(owner) == 4_096)
    term, owners = wait("the status", owner.status)["term"], ownership.history()
    with cluster.no_request_fails(), ThreadPoolExecutor(8) as pool:
        list(pool.map(read_five_times, ["metrics", "status", "stats;csv", ""] * 2))
    assert wait("the status", owner.status)["term"] == term and ownership.history() == owners
