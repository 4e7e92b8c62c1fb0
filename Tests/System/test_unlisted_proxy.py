"""The status names a frontend whose proxy is missing from `trustedProxies`, and no other frontend."""

import socket
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection

import pytest

from harness import wait
from harness.network import TIMEOUT

PUBLIC = "198.18.0.1"
FORWARDED = {"X-Forwarded-For": "203.0.113.7"}
# By frontend: its keys, the headers of its requests, and whether they come from a public address.
LOUD = {
    "forwarded-for": ({}, FORWARDED, False),
    "real-ip": ({}, {"X-Real-IP": "203.0.113.7"}, False),
    "standard": ({}, {"Forwarded": "for=203.0.113.7"}, False),
    "other-proxy": ({"trustedProxies": ["10.99.0.0/24"]}, FORWARDED, False),
    "password": ({"rules": [{"users": "users"}]}, FORWARDED | {"Authorization": f"Basic {b64encode(b'ann:a').decode()}"}, False),
}
QUIET = {
    "direct": ({}, {}, False),
    "listed": ({"trustedProxies": ["10.80.0.0/24"]}, FORWARDED, False),
    "forger": ({}, FORWARDED, True),
    "monitor": ({}, {"X-Forwarded-Proto": "https"}, False),
    "proxy-protocol": ({"acceptProxy": ["10.80.0.0/24"]}, FORWARDED, False),
}


def named(node):
    return {name for name in LOUD | QUIET if node.reports(f"frontend {name} seems to be behind a proxy", "trustedProxies")}


def send(cluster, node, port, keys, headers, is_public):
    with closing(HTTPConnection("shop.example")) as client:
        with cluster.client.entered():
            client.sock = socket.create_connection((node.address, port), TIMEOUT, (PUBLIC if is_public else "", 0))
        if "acceptProxy" in keys:
            client.sock.sendall(f"PROXY TCP4 10.1.0.7 {node.address} 40000 {port}\r\n".encode())
        for _ in range(30):
            client.request("GET", "/", headers=headers)
            response = client.getresponse()
            assert response.read() and response.status == 200


@pytest.mark.parametrize("peers", ["current", "previous"])
def test_only_an_unlisted_private_proxy_is_named(cluster, request, peers):
    cluster.start_api()
    cluster.lengthen_lease(2)
    node, *others = cluster.add_nodes()
    for other in others if peers == "previous" else ():
        other.install(request.getfixturevalue("previous"))
    for each in cluster.nodes:
        each.write("users", "ann:{PLAIN}a\n")
    cluster.client.ip(f"address add {PUBLIC}/32 dev lo")
    node.ip(f"route add {PUBLIC} via {cluster.client.address}")
    # The quiet frontends get their requests first, so the status has judged them when it names the others.
    cases = dict(enumerate((QUIET | LOUD).items(), 81))
    frontends = [{"name": name, "port": port, "backend": "api"} | case[0] for port, (name, case) in cases.items()]
    cluster.start(vip=None, frontends=frontends)
    for port, (_, case) in cases.items():
        send(cluster, node, port, *case)
    for each in cluster.nodes:
        wait(f"{each} to name the frontends", lambda each=each: named(each) >= set(LOUD))
        assert named(each) == set(LOUD)
    assert "proxy-unlisted" in node.status()["problemKinds"]

    node.apply("--at-once", "--yes", frontends=[each | {"trustedProxies": ["10.80.0.0/24"]} for each in frontends]).expect()
    wait("the end of the problem", lambda: not any(map(named, cluster.nodes)))
