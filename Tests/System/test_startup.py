"""`triad run` refuses a wrong configuration or an unsuitable machine with exit code 1, and names the cause.

A node that does start fails no client while it waits for its first election and checks.
"""

import socket

import pytest

from harness import SERVERS, wait

MEMBERS = [{"id": f"n{number}", "address": f"10.80.0.1{number}"} for number in (1, 2, 3)]
WRONG_SECTIONS = {
    "unknown key": ({"frontends": [{"name": "http", "prot": 80, "backend": "api"}]}, ["prot", "port"]),
    "bad address": ({"nodes": [*MEMBERS[:2], {"id": "n3", "address": "10.80.0.513"}]}, ["10.80.0.513"]),
    "duplicate id": ({"nodes": [*MEMBERS[:2], {"id": "n1", "address": "10.80.0.13"}]}, ['"n1"']),
    "two nodes without consent": ({"nodes": MEMBERS[:2]}, ["2 nodes", "withoutQuorum", "witness"]),
    "long lease": ({"gossip": {"keyFile": "gossip.key", "lease": "200ms"}}, ["lease", "electionTimeout"]),
    "missing key file": ({"gossip": {"keyFile": "other.key"}}, ["other.key", "triad keygen"]),
    "missing interface": ({"vip": {"address": "10.80.0.100/32", "interface": "eth7"}}, ["eth7"]),
    "data is a file": ({"data": "admin.token"}, ["admin.token"]),
}


@pytest.fixture
def node(cluster):
    node = cluster.add_nodes()[0]
    node.configure()
    return node


def refuses(node, *texts, name="n1", wrapper=""):
    result = node.run(*wrapper.split(), node.cluster.binary, "run", "--config", node.file, "--node", name)
    assert "Fatal error" not in result.expect(*texts, code=1)


@pytest.mark.parametrize("fault", WRONG_SECTIONS)
def test_a_wrong_configuration(node, fault):
    sections, texts = WRONG_SECTIONS[fault]
    node.configure(**sections)
    refuses(node, *texts)


def test_a_name_that_is_not_in_the_file(node):
    refuses(node, "n7", "n1, n2", name="n7")


def test_a_machine_without_ip(node):
    refuses(node, "iproute2", wrapper="env PATH=/nonexistent")


def test_a_missing_capability(node):
    refuses(node, "NET_ADMIN", wrapper="setpriv --bounding-set=-net_admin --inh-caps=-net_admin")


def test_a_port_in_use(node):
    with node.entered(), socket.create_server(("", 80)):
        refuses(node, "port 80 is in use")


@pytest.mark.parametrize("check", [False, {"type": "http", "timeout": "5s"}], ids=["unchecked", "checked"])
def test_the_first_request_after_a_start_is_served(cluster, check):
    (node,) = cluster.add_nodes(1)
    cluster.start_api()
    wait("the server", lambda: cluster.serves(f"{SERVERS}:8080"))
    cluster.config["backends"][0]["check"] = check
    node.configure(vip=None)
    for _ in ("with an empty disk", "with a stored log"):
        node.start()
        assert "API #1" in wait("the first response", lambda: cluster.client.get(f"http://{node.address}/"))
        node.kill()
