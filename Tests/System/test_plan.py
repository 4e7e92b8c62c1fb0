"""`triad plan` and `triad explain` tell what a configuration does with real traffic, and send nothing to the servers."""

import base64
import socket

import pytest

from harness import VIP, wait

pytestmark = pytest.mark.needs("curl", "openssl")
HTTP = {"name": "http", "port": 80, "backend": "api", "rules": [{"path": "/admin", "answer": 403}]}
HTTPS = {"name": "https", "port": 443, "tls": True, "backend": "api"}
DB = {"name": "db", "port": 5432, "mode": "tcp", "backend": "api"}


def plan(cluster, node, **sections):
    return node.triad("plan", cluster.save(**sections)).expect()


def test_the_plan_names_what_clients_would_lose(cluster, site):
    shop, blog = (cluster.certify(name, f"DNS:{name}.example") for name in ("shop", "blog"))
    [node] = cluster.start(cluster.add_nodes(1), frontends=[HTTP, HTTPS, DB], certificates=[shop, blog])
    assert "no traffic has been sampled" in plan(cluster, node, frontends=[HTTP, HTTPS])

    def curl(*words):
        return cluster.client.run("curl", "-sSk", "--connect-to", f"::{VIP}:", *words).expect()

    wait("the VIP to respond", lambda: cluster.client.get(f"http://{VIP}/") == "8080")
    # Each command uses one connection for all its requests.
    curl("-b", "session=SECRET", "-u", "ann:SECRET", "http://shop.example/unsubscribe/SECRET0123456789?token=SECRET[1-6]")
    curl("-X", "POST", *["http://shop.example/cart"] * 3)
    curl("http://shop.example/admin/flush")
    curl("--http2", "https://blog.example/")
    with cluster.client.entered():
        pool = [socket.create_connection((VIP, 5432)) for _ in range(3)]
    wait(
        "the open connections",
        lambda: "port 5432 had 3 connections and would close" in plan(cluster, node, frontends=[HTTP, HTTPS]),
    )
    before = list(site.seen)

    rules = [{"path": "/unsubscribe", "stripPath": "/unsubscribe"}, {"method": "POST", "answer": 403}]
    text = plan(cluster, node, frontends=[HTTP | {"name": "www", "rules": rules}, HTTPS, DB], certificates=[shop])
    parts = [
        "60% of requests to shop.example would get another path at backend api (GET /unsubscribe/… -> /…)",
        "30% of requests to shop.example would get 403 instead of backend api (POST /cart, rule 2)",
        "10% of requests to shop.example would get through to backend api instead of 403 (GET /admin/flush)",
        "no certificate would cover blog.example",
    ]
    assert all(part in text for part in parts) and sorted(parts, key=text.index) == parts and "SECRET" not in text, text
    assert f"VIP {VIP} is in use and would go" in plan(cluster, node, vip={"address": "10.80.0.110/32", "interface": "eth0"})
    assert "routing and access do not change" in plan(cluster, node, timeouts={"server": "40s"})
    assert site.seen == before
    for connection in pool:
        connection.close()


def test_the_plan_of_a_reloaded_standby_starts_from_what_clients_get(cluster, site):
    def routing(host):
        return {"frontends": [{"name": "http", "port": 80, "routes": [{"host": host, "backend": "api"}]}]}

    cluster.lengthen_lease(2)
    nodes = cluster.start(**routing("shop.example"))
    owner, standby = cluster.owner(), cluster.standbys()[0]
    wait("the VIP to respond", lambda: cluster.client.get(f"http://{VIP}/", Host="shop.example") == "8080")

    def requires_consent():
        standby.reload(**routing("shpo.example")).expect()
        standby.triad("apply", standby.file, "--overwrite").expect("shop.example would get 404", "--yes", code=1)

    # Before the first revision, and after it.
    requires_consent()
    owner.apply("--overwrite", "--no-canary", timeouts={"server": "41s"}).expect("revision")
    requires_consent()

    # Once the owner has the edit too, clients get it.
    for node in nodes:
        node.reload(**routing("shpo.example")).expect()
    assert "would get 404" not in plan(cluster, standby, **routing("shpo.example"))


def test_the_plan_warns_of_a_new_vip_outside_all_networks(cluster, site):
    [node] = cluster.start(cluster.add_nodes(1))
    usual = cluster.config["vip"]
    hosts = ("10.80.0.110", "192.168.0.10", "192.168.0.11", "192.168.1.10")
    near, far, neighbour, farther = (usual | {"address": f"{host}/24"} for host in hosts)
    routed = usual | {"address": "192.168.0.10/32", "routed": True}
    assert "no network" not in plan(cluster, node, vip=[usual, near, routed])
    warning = "Warning: vip: no network of n1 contains"
    assert node.apply("--no-canary", vip=[usual, far]).expect(f"{warning} 192.168.0.10", "is in use").count("no network") == 1
    # The subnet of a VIP in use is known to work.
    text = plan(cluster, node, vip=[usual, far, neighbour, farther])
    assert f"{warning} 192.168.1.10" in text and text.count("no network") == 1
    # A VIP may be replaced because it doesn't work.
    assert f"{warning} 192.168.0.11" in plan(cluster, node, vip=[usual, neighbour])


def test_a_plan_waits_for_a_leader_to_renew_its_lease(cluster):
    """The fence ends soon after the last VIP has gone. The leader then has no lease until its next heartbeat."""
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.config["gossip"]["heartbeat"] = "700ms"
    [node] = cluster.start(cluster.add_nodes(1))
    processes = len(node.pids())
    node.reload(vip=None).expect()
    wait("the fence to end", lambda: len(node.pids()) < processes)
    plan(cluster, node)


def test_explain_asks_a_node_or_reads_a_file(cluster, site):
    [node] = cluster.add_nodes(1)
    node.write("users", "ann:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n")
    rules = [{"method": "POST", "notFrom": ["10.0.0.0/8"], "answer": 403}, {"path": "/v1", "users": "users", "stripPath": "/v1"}]
    cluster.start(frontends=[HTTP | {"rules": rules}])
    password = f"Authorization: Basic {base64.b64encode(b'ann:myPassword').decode()}"
    request = ["explain", "http://shop.example/v1/cart", "--method", "POST"]

    node.triad(*request).expect("frontend: http", "response 403 (rule 1)")
    node.triad(*request, "--from", "10.1.1.1").expect("response 401")
    headers = ["--header", password, "--header", "Accept: */*"]
    text = node.triad(*request, "--from", "10.1.1.1", *headers).expect("rule 2", "rewritten to /cart", "backend api")
    assert password.split()[-1] not in text
    cluster.client.run(cluster.binary, *request, "--url", f"http://{node.address}:8084", TRIAD_TOKEN="wrong").expect(code=1)
    cluster.client.run(cluster.binary, *request, "--config", node.file).expect("response 403 (rule 1)")
    node.triad("explain", "shop.example").expect("the URL must be", code=2)
    assert site.seen == []
