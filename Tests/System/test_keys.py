"""For every key of the manual: the plan names its change, and a node that reloads the change equals one that starts with it."""

import http.client
import itertools
import json
import re
import shutil
import socket
import ssl
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from harness import TOKEN, wait
from harness.cluster import Node
from harness.manual import manual_keys
from harness.network import TIMEOUT, run
from keys.examples import BASE, FILES, OTHER, SECURE, WEB, change

pytestmark = pytest.mark.needs("openssl", "nft")
# `apply` refuses the first. The others need more nodes, or a restart.
OTHER_CLUSTER = {"cluster", "nodes", "nodes[].id", "nodes[].votesOnly"}
AFTER_RESTART = {"data", "workers", "vip.fencing", "status.address", "limits.buffer"} | {
    f"gossip.{key}" for key in ("heartbeat", "lease", "electionTimeout")
}
# The parts of a status that tell a node's past, and the numbers that don't.
PAST = {"events", "refusals", "reason", "digest", "configurationFile", "figures", "byNode", "cluster", "slowStart", "autoscale"}
PAST |= {"error", "nextAttempt", "since", "checkMs", "syncMs", "lastMove"}
SETTINGS = {"weight", "networks", "maxConnections", "slowStartMs", "leaseMs", "port"}
RATES = re.compile(r"\d+%|\d+ of \d+|nearly|every request to its|get no response|requests failed|only 4xx")


class Echo(BaseHTTPRequestHandler):
    """Responds with its port and the request."""

    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def parse_request(self):
        if self.raw_requestline.startswith(b"PROXY "):
            self.greeting, self.raw_requestline = "PROXY", self.rfile.readline()
        return super().parse_request()

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = [(name, "" if name == "X-Request-Id" else value) for name, value in self.headers.items()]
        body = f"{self.server.server_port} {getattr(self, 'greeting', '')} {self.path} {headers}".ljust(2000).encode()
        self.send_response_only(403 if self.path == "/denied" else 200)
        fields = {"Content-Length": len(body), "Content-Type": "text/plain", "Server": "echo", "Location": "/", "X-User": "ann"}
        for name, value in fields.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_):
        pass


class EchoServer(ThreadingHTTPServer):
    def handle_error(self, *_):
        """Checks in other protocols, and nodes that get killed."""


@pytest.fixture
def nodes(cluster):
    """Two machines that look alike from inside, each with its own servers."""
    for name in ("shop", "blog"):
        files = cluster.certify(name, f"DNS:{name}.example")
        (cluster.folder / f"{name}.pem").write_text(run("cat", *files.values()).expect())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cluster.folder / "shop.pem")
    nodes = [cluster.add(Node(cluster, name), "") for name in ("reloaded", "fresh")]
    with ExitStack() as stack:
        for node in nodes:
            node.ip(
                "link add eth0 type veth peer eth1", "address add 10.80.0.11/24 dev eth0", "link set eth0 up", "link set eth1 up"
            )
            # Otherwise the other end of the pair answers for the VIP, which the node reports as a conflict.
            node.run("sysctl", "net.ipv4.conf.all.arp_ignore=1").expect()
            for name, text in (FILES | {"gossip2.key": cluster.key, "admin2.token": TOKEN}).items():
                node.write(name, text)
            for port in (WEB, OTHER, SECURE):
                with node.entered():
                    server = stack.enter_context(EchoServer(("127.0.0.1", port), Echo))
                if port == SECURE:
                    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
                threading.Thread(target=server.serve_forever, args=[0.1], daemon=True).start()
                stack.callback(server.shutdown)
        yield nodes


def start(node, config):
    if hasattr(node, "process"):
        node.process.kill()
        node.run("nft", "flush", "ruleset").expect()
        node.ip("address flush dev eth0", "address flush dev eth1", "address add 10.80.0.11/24 dev eth0")
    shutil.rmtree(node.folder / "data", ignore_errors=True)
    node.file.write_text(json.dumps(config))
    node.process = node.spawn(node.name, node.cluster.binary, "run", "--config", node.file, "--node", "n1")
    node.config = config
    wait("a leader", lambda: status(node).get("role") == "leader" or not node.process.running)
    assert node.process.running, node.process.output[-500:]


def reload(node, config):
    assert node.process.running, "the node has crashed"
    node.file.write_text(json.dumps(config))
    code, text = ask_status_port(node, "POST", "/admin/reload")
    assert code == 200, text
    node.config = config
    return text


def ask_status_port(node, method, path):
    settings = node.config["status"]
    port = node.config["nodes"][0].get("statusPort", settings.get("port", 8084))
    tls = client_context() if settings.get("tls") else None
    headers = {"Authorization": f"Bearer {TOKEN}", "Host": "127.0.0.1"}
    response = request(node, "127.0.0.1", port, method, path, headers, tls, timeout=TIMEOUT)
    return response[0], response[-1]


def status(node):
    code, text = ask_status_port(node, "GET", "/status")
    return json.loads(text) if code == 200 else {}


def client_context(version=ssl.TLSVersion.TLSv1_3):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    context.set_alpn_protocols(["http/1.1"])
    return context


def request(node, source, port, method, path, headers, tls=None, name=None, timeout=5):
    """Status, TLS properties, headers and body; or only `failed`."""
    connection, secured = http.client.HTTPConnection("shop.example"), None
    try:
        with node.entered():
            connection.sock = socket.create_connection(("127.0.0.1", port), timeout, (source, 0))
        if tls:
            peer = connection.sock = tls.wrap_socket(connection.sock, server_hostname=name)
            secured = peer.cipher(), peer.selected_alpn_protocol(), hash(peer.getpeercert(True))
        connection.request(method, path, "{}" if method == "POST" else None, headers)
        response = connection.getresponse()
        fields = [(key, "" if key in ("Date", "Retry-After", "X-Request-Id") else value) for key, value in response.getheaders()]
        # A sticky cookie has a random part.
        fields = [(key, re.sub(r"=[\w-]{22};", "=;", value)) for key, value in fields]
        body = re.sub(r'(?<="requestId":")[0-9a-f]{32}', "", response.read().decode(errors="replace"))
        return response.status, secured, fields, body
    except (OSError, http.client.HTTPException):
        return ["failed"]
    finally:
        connection.close()


def settled(value, key=""):
    """The status without counters, times and rates."""
    if isinstance(value, dict):
        return {name: settled(part, name) for name, part in value.items() if name not in PAST}
    if isinstance(value, list):
        return [settled(part, key) for part in value if not (isinstance(part, str) and RATES.search(part))]
    if isinstance(value, str):
        return re.sub(r"/(reloaded|fresh)/| \d+ ?m?s\b", "", value)
    return value if isinstance(value, bool) or key in SETTINGS else None


def behaviour(node, source):
    headers = {"X-Test": "a", "X-Client": source, "X-Forwarded-For": "192.0.2.1", "Accept-Encoding": "gzip", "X-Request-Id": "1"}
    many = {f"X-{number}": "x" * 100 for number in range(12)}
    old, new = client_context(ssl.TLSVersion.TLSv1_2), client_context()
    requests = [
        (80, "GET", "/", many),
        (80, "GET", "/rule/a?a=1", headers),
        (80, "POST", "/rule/a.css", headers),
        (81, "GET", "/", {}),
        (5432, "GET", "/", {}),
        (443, "GET", "/", {}, new, "shop.example"),
        (443, "GET", "/", {}, old, "shop.example"),
        (443, "GET", "/", {}, new, "blog.example"),
        (443, "GET", "/", {}, new),
    ]
    return [request(node, source, *one) for one in requests], settled(status(node))


def differences(left, right, path=""):
    if isinstance(left, dict) and isinstance(right, dict):
        return [one for key in left.keys() | right.keys() for one in differences(left.get(key), right.get(key), f"{path}/{key}")]
    if isinstance(left, list | tuple) and isinstance(right, list | tuple) and len(left) == len(right):
        return [one for index, pair in enumerate(zip(left, right, strict=True)) for one in differences(*pair, f"{path}/{index}")]
    return [] if left == right else [f"{path}: {left!r:.300} after the reload, {right!r:.300} after a start"]


def name(section, key):
    return key if section == "Top level" else f"{section}.{key}"


def test_the_plan_names_every_key(cluster, nodes):
    node = nodes[0]
    start(node, BASE)
    keys = list(manual_keys(cluster.binary))
    assert len(keys) > 250
    for section, key, *rest in keys:
        before, after = change(section, key, *rest)
        if before != node.config:
            reload(node, before)
        node.write("new.json5", json.dumps(after))
        result = node.run(cluster.binary, "plan", node.folder / "new.json5", "--json", TRIAD_TOKEN=TOKEN)
        if key == "cluster":
            result.expect("is for the cluster", code=1)
            continue
        assert result.code == 0, f"{name(section, key)}: {result.text}"
        plan = json.loads(result.out)
        lines = [f"{line['key']}: {line['text']}" for line in plan["plan"]["keys"]]
        named = [line for line in lines if re.search(rf"\b{key}\b", line)]
        assert named and all(line in plan["text"] for line in lines), f"{name(section, key)}: {plan['text']}"


@pytest.mark.parametrize("part", ["some", *(pytest.param(part, marks=pytest.mark.slow) for part in range(4))])
def test_a_reloaded_node_equals_a_fresh_one(cluster, nodes, chance, part):
    reloaded, fresh = nodes
    keys = [row for row in manual_keys(cluster.binary) if name(*row[:2]) not in OTHER_CLUSTER]
    # Pooled connections to servers outlive a reload, so one of their keys is always among the few.
    some = [row for row in keys if name(*row[:2]) == "backends[].http2"] + chance.sample(keys, 10)
    keys = some if part == "some" else keys[part::4]
    sources = (f"127.1.{high}.{low}" for high, low in itertools.product(range(256), range(1, 255)))
    start(reloaded, BASE)
    for section, key, *rest in keys:
        before, after = change(section, key, *rest)
        reload(reloaded, before)
        # Pools, caches and limits get state that the change must not leave behind.
        behaviour(reloaded, next(sources))
        needs_restart = "only after a restart" in reload(reloaded, after)
        assert needs_restart == (name(section, key) in AFTER_RESTART), name(section, key)
        if needs_restart:
            continue
        start(fresh, after)
        found = []

        def are_equal(found=found):
            source = next(sources)
            seen = [behaviour(node, source) for node in nodes]
            found[:] = differences(*seen)
            return not found and seen[0][1] and '"unknown"' not in json.dumps(seen[0][1]["backends"])

        try:
            wait("equal behaviour", are_equal)
        except AssertionError:
            pytest.fail(f"{name(section, key)}: {found}")
