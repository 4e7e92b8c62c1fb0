"""A command on another machine encrypts its request and the response. The previous release works at either end."""

import json
import select
import socket
import socketserver
import threading
from contextlib import suppress

import pytest

from harness import SERVERS
from harness.cluster import TOKEN
from harness.network import TIMEOUT

SECRET, PORT = "sk-live-4eC39HqLyjWDarjtT1zdp7dc", 9000
WARNING = "cross the network unencrypted"


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to the node's status port, and records them. `request` and `response` may damage the bytes."""

    def __init__(self, cluster):
        with cluster.servers.entered():
            super().__init__((SERVERS, PORT), None)
        self.cluster, self.recorded = cluster, b""
        self.request = self.response = lambda data: data

    def finish_request(self, client, _):
        with self.cluster.servers.entered():
            node = socket.create_connection((self.cluster.nodes[0].address, 8084), TIMEOUT)
        with node, suppress(ConnectionError):
            while ready := select.select([client, node], [], [], TIMEOUT)[0]:
                if not (data := ready[0].recv(1 << 20)):
                    return
                self.recorded += data
                other, change = (node, self.request) if ready[0] is client else (client, self.response)
                other.sendall(change(data))

    def triad(self, *arguments, binary=None, **environment):
        environment = {"TRIAD_URL": f"{SERVERS}:{PORT}", "TRIAD_TOKEN": TOKEN} | environment
        return self.cluster.client.run(binary or self.cluster.binary, *arguments, **environment)


@pytest.fixture
def relay(cluster):
    cluster.start_api()
    cluster.add_nodes(1)
    with Relay(cluster) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        yield relay
        relay.shutdown()


@pytest.fixture
def without_openssl(tmp_path):
    """The environment of a process that can't load OpenSSL."""
    for version in (3, 4):
        (tmp_path / f"libssl.so.{version}").touch()
    return {"LD_LIBRARY_PATH": str(tmp_path)}


def apply_and_show(relay, binary=None):
    """Sends a file with an API key that is long enough for an upload and for several records. Returns what `show` printed."""
    rule = {"path": "/api", "unless": {"header": {"X-Api-Key": SECRET}}, "answer": 403}
    file = relay.cluster.save(backends=[relay.cluster.config["backends"][0] | {"rules": [rule]}])
    file.write_text(file.read_text() + "\n" + "// a comment\n" * 12_000)
    relay.triad("apply", file, "--yes", "--no-canary", binary=binary).expect()
    shown = relay.triad("show", binary=binary)
    assert shown.code == 0 and shown.out.strip() == file.read_text().strip()
    return shown.text


def test_an_eavesdropper_reads_no_request_and_no_response(cluster, relay):
    cluster.start()
    assert WARNING not in apply_and_show(relay)
    relay.triad("ban", "192.0.2.77").expect("192.0.2.77")
    relay.triad("bans").expect("192.0.2.77")
    assert json.loads(relay.triad("status", "--json").expect())["backends"]
    assert len(relay.recorded) > 300_000
    assert [text for text in (SECRET, TOKEN, "a comment", "192.0.2.77", "backends") if text.encode() in relay.recorded] == []

    relay.triad("ban", "192.0.2.78", TRIAD_TOKEN="wrong").expect("isn't the admin token", code=1)
    relay.triad("status", TRIAD_TOKEN="wrong").expect("leader")
    assert b"192.0.2.78" not in relay.recorded


def test_a_damaged_request_changes_nothing_and_a_damaged_response_is_an_error(cluster, relay):
    def damage(data):
        return data[:-1] + bytes([data[-1] ^ 1]) if b"application/octet-stream" in data else data

    (node,) = cluster.start()
    relay.request = damage
    relay.triad("ban", "192.0.2.77").expect("the body was altered", code=1)
    assert "192.0.2.77" not in node.triad("bans").expect()
    relay.request, relay.response = bytes, damage
    relay.triad("history").expect("was altered on its way", code=1)


def test_only_commands_of_other_machines_need_openssl(cluster, relay, without_openssl):
    (node,) = cluster.start()
    relay.triad("ban", "192.0.2.77", **without_openssl).expect("needs OpenSSL here", "install", code=1)
    assert b"POST" not in relay.recorded
    node.process.stop()
    node.start(**without_openssl)
    cluster.wait_until_healthy()
    relay.triad("ban", "192.0.2.77").expect("this node needs OpenSSL", code=1)
    assert b"192.0.2.77" not in relay.recorded
    for address in ("127.0.0.1", node.address):
        node.triad("ban", "192.0.2.77", "--url", address, **without_openssl).expect()


def test_a_command_warns_once_of_a_node_of_the_previous_release(cluster, relay, previous):
    cluster.nodes[0].install(previous)
    (node,) = cluster.start()
    assert apply_and_show(relay).count(WARNING) == 1
    assert relay.triad("drain", "api/api_1").text.count(WARNING) == 1
    assert node.servers()[0]["admin"] == "drain"
    assert WARNING not in node.run(cluster.binary, "show", TRIAD_TOKEN=TOKEN).text


def test_commands_of_the_previous_release_keep_working(cluster, relay, previous):
    cluster.start()
    apply_and_show(relay, previous)
    relay.triad("status", binary=previous).expect("leader")
