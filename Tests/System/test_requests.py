"""`triad requests`: any node tells what happened to a request, and only to an operator."""

import base64
import http.client
import json
import signal
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from harness import wait
from harness.cluster import SERVERS, VIP
from harness.network import TIMEOUT
from test_security import post

CLIENT = "10.80.0.50"
# 0x9b starts a terminal's control sequence, and HTTP allows it in a header.
AGENT = 'crawler "<b>\x9b2J'


class Application(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/report":
            time.sleep(0.3)
        self.send_response_only(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_POST(self):
        self.close_connection = True


def start_shop(cluster, **sections):
    cluster.lengthen_lease(2)
    frontend = {"name": "http", "port": 80, "routes": [{"host": "shop.example", "backend": "api"}]}
    return cluster.start(frontends=[frontend], **sections)


@pytest.fixture
def nodes(cluster):
    with cluster.servers.entered():
        server = ThreadingHTTPServer((SERVERS, 8080), Application)
    threading.Thread(target=server.serve_forever, args=[0.1], daemon=True).start()
    with server:
        yield start_shop(cluster, workers=1)
        server.shutdown()


def send(cluster, request, status, *, count=1, to=VIP, **headers):
    """Sends the requests on one connection, and returns the last body."""
    connection = http.client.HTTPConnection(to, timeout=TIMEOUT)
    with cluster.client.entered():
        for _ in range(count):
            connection.request(*request.split(), headers={"Host": "shop.example", "User-Agent": AGENT} | headers)
            response = connection.getresponse()
            body = response.read()
            assert response.status == status, body
    connection.close()
    return body


def listed(node, *options):
    result = node.triad("requests", "--json", *options)
    result.expect()
    return [json.loads(line) for line in result.out.splitlines()]


def check_the_three_questions(node, former):
    table = node.triad("requests", "--failed", "--since", "10m")
    table.expect(former.name, CLIENT, "POST shop.example/checkout", "502", "api_1 closed the connection", "server-closed: ")
    assert "/report" not in table.out and f" {former} started " in table.err
    assert table.err.count("older requests are listed only if they failed") == 1
    node.triad("requests", "--slow", "250ms").expect("GET shop.example/report", "api_1 responded in")
    assert [(one["value"], one["requests"], one["failures"]) for one in listed(node, "--top", "client")] == [(CLIENT, 7, 2)]
    assert listed(node, "--top", "path")[0]["value"] == "shop.example/cart"


def check_filters(node, request_id):
    (found,) = listed(node, "--id", request_id)
    assert listed(node, "--id", request_id[:12]) == []
    assert (found["cause"], found["userAgent"], found["attempts"][-1]["server"]) == ("server-closed", AGENT, "api_1")
    assert len(listed(node, "--host", "SHOP.example", "--backend", "api", "--client", "10.80.0.0/24", "--path", "/ca")) == 4
    for option in ("--host=example", "--status=3xx", "--client=10.80.0.5", "--slow=1h", "--since=1ms", "--until=1h"):
        assert listed(node, option) == [], option
    node.triad("requests", "--backend=blog").expect("there is no backend blog; the backends are api")
    assert [one["value"] for one in listed(node, "--top", "path", "--failed")] == ["shop.example/checkout"]
    assert [(one["value"], one["requests"]) for one in listed(node, "--top", "host", "--status=502")] == [("shop.example", 2)]


def check_privacy(node):
    assert "secret" not in node.triad("requests", "--json").expect() + node.process.output
    for options in ([], ["--json"]):
        assert "\x9b" not in node.triad("requests", "--top", "agent", *options).expect("crawler")
    for path in ("/", "/status", "/metrics"):
        text = node.get(node.url + path)
        assert text and not any(word in text for word in ("/checkout", "crawler", CLIENT)), path

    reader = {"Authorization": "Basic " + base64.b64encode(b"ann:a-long-password").decode()}
    for headers in ({}, {"Authorization": "Bearer wrong"}, reader):
        assert post(node, "127.0.0.1", "/admin/requests", "{}", headers)[0] == 401
    node.write("password", "a-long-password\n")
    node.reload(status={"tokenFile": "admin.token", "user": "ann", "passwordFile": "password"}).expect()
    assert "/checkout" in post(node, "127.0.0.1", "/admin/requests", "{}", reader)[1]
    assert post(node, "127.0.0.1", "/admin/reload", "{}", reader)[0] == 401
    node.reload().expect()


def check_a_slow_follower_and_a_flood(cluster, node, former):
    follower = node.spawn_triad("requests", "--follow")
    follower.wait_for("/checkout")
    send(cluster, "GET /live", 200)
    follower.wait_for("/live")
    follower.popen.send_signal(signal.SIGSTOP)
    send(cluster, "GET /flood", 404, count=1500, to=former.address, Host="noisy.example")
    send(cluster, "GET /flood", 200, count=600, to=former.address)
    follower.popen.send_signal(signal.SIGCONT)
    follower.wait_for("warning: lost ")
    assert follower.output.count("/live") == 1
    follower.kill()
    assert len(listed(node, "--path", "/checkout")) == 2


def test_any_node_explains_requests_after_a_handover_and_names_missing_nodes(cluster, nodes):
    former = cluster.owner()
    successor, third = (node for node in nodes if node is not former)
    secrets = {"Cookie": "id=secret", "Authorization": "Bearer secret", "Referer": "http://shop.example/?key=secret"}
    page = send(cluster, "POST /checkout?card=secret", 502, **secrets)
    send(cluster, "GET /report", 200)
    send(cluster, "POST /checkout", 502)
    send(cluster, "GET /cart", 200, count=2)
    cluster.handover(successor)
    send(cluster, "GET /cart", 200, count=2, to=successor.address)
    wait("all requests", lambda: [one["node"] for one in listed(third)] == [former.name] * 5 + [successor.name] * 2)

    check_the_three_questions(third, former)
    check_filters(third, json.loads(page)["requestId"])
    former.process.wait_for(f"server api/api_1: POST /checkout from {CLIENT} failed")
    assert 'triad_request_errors_total{cause="server-closed"} 2\n' in former.get(f"{former.url}/metrics")
    check_privacy(former)
    check_a_slow_follower_and_a_flood(cluster, third, former)

    former.reload(log={"requests": False}).expect()
    former.triad("requests").expect("log.requests is false", code=1)
    third.triad("requests").expect(f"the requests of {former.name} are missing", "log.requests is false")
    send(cluster, "GET /unrecorded", 200, to=former.address)
    wait("the end of all copies", lambda: not any(listed(node, "--path", "/checkout") for node in (successor, third)))
    former.reload().expect()
    assert listed(former, "--path", "/checkout") == listed(former, "--path", "/unrecorded") == []

    former.kill()
    third.triad("requests").expect("/cart", f"the requests of {former.name} are missing")
