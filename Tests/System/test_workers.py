"""A node with many workers acts as one: turns, connections to servers, and how many workers it starts."""

import http.client
import os
import re
import ssl
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from harness import wait
from harness.network import TIMEOUT, run


class Numbered(BaseHTTPRequestHandler):
    """Responds with its own port and that of the connection."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        text = f"{self.server.server_port} {self.client_address[1]}".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass


def ask(node):
    with closing(http.client.HTTPConnection("127.0.0.1", 80, timeout=TIMEOUT)) as connection:
        with node.entered():
            connection.connect()
        connection.request("GET", "/")
        answer = tuple(map(int, connection.getresponse().read().split()))
    wait("the end of the request", lambda: not any(server["sessions"] for server in node.servers()))
    return answer


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_single_requests_rotate_over_one_connection_to_each_server(cluster, request, scheme):
    node, ports = cluster.add_nodes(1)[0], [8001, 8002, 8003]
    pem = node.folder / "server.pem"
    name = ["-subj", "/CN=app", "-addext", "subjectAltName=IP:127.0.0.1"]
    run("openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", *name, "-keyout", f"{pem}.key", "-out", pem).expect()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem, f"{pem}.key")
    for port in ports:
        with node.entered():
            server = ThreadingHTTPServer(("127.0.0.1", port), Numbered)
        if scheme == "https":
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        request.addfinalizer(server.server_close)
        request.addfinalizer(server.shutdown)
    backend = {"name": "app", "servers": [f"127.0.0.1:{port}" for port in ports], "timeouts": {"idleServer": "10m"}}
    if scheme == "https":
        backend["tls"] = {"caFile": str(pem)}
    cluster.start(vip=None, workers=16, frontends=[{"name": "http", "port": 80, "backend": "app"}], backends=[backend])
    answers = [ask(node) for _ in range(30)]
    first = ports.index(answers[0][0])
    assert [port for port, _ in answers] == [ports[(first + number) % 3] for number in range(30)]
    assert len(set(answers)) == 3


def test_the_default_follows_the_cpu_affinity_and_keeps_the_queue(cluster):
    node = cluster.add_nodes(1)[0]
    cluster.config |= {"vip": None}
    node.configure()
    node.start("taskset", "--cpu-list", str(min(os.sched_getaffinity(0))), TRIAD_WORKERS="")

    wait("the status", node.status)
    assert wait("a worker", node.workers) == ["worker 0"]
    node.process.wait_for(f"a queue of {1_024 * min(os.cpu_count(), 256)} requests")


def test_huge_pages_are_off_for_the_node_but_not_for_its_commands(cluster):
    def setting(process):
        return re.search(r"THP_enabled:\t\d", Path(f"/proc/{process}/status").read_text())[0]

    node = cluster.add_nodes(1)[0]
    seen = cluster.folder / "seen"
    notify = {"command": ["/bin/sh", "-c", f"grep THP_enabled /proc/self/status >>{seen}"]}
    check = {"name": "pages", "command": ["/bin/grep", "-q", setting("self"), "/proc/self/status"], "timeout": "30s"}
    cluster.start_api()
    cluster.start(notify=notify, leadership={"checks": [check]})

    wait("the check to pass", lambda: [one["state"] for one in node.status()["nodes"][0]["checks"]] == ["passing"])
    assert set(wait("a notification", lambda: seen.exists() and seen.read_text()).splitlines()) == {setting("self")}
    wait("the node's own setting", lambda: setting(node.process.popen.pid) == "THP_enabled:\t0")
