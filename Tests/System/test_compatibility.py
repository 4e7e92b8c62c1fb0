"""curl, wrk, hey, ab, Python's http.client, a WebSocket and Chromium get correct responses through one node."""

import http.client
import re
import socket
from contextlib import closing

import pytest

from harness import SERVERS, program, wait
from harness.browser import Browser
from harness.network import TIMEOUT
from harness.websocket import BINARY, CLOSE, PING, PONG, TEXT, WebSocket

pytestmark = pytest.mark.xdist_group("compatibility")
PORTS = {"api": 8001, "sticky": 8002, "echo": 8003}
API, STICKY, ECHO = (f"http://127.0.0.1:{port}/" for port in PORTS.values())
APIS = (1, 2, 3)
MESSAGES = {f'{{"message": "API #{number}"}}\n'.encode() for number in APIS}
SECONDS = f"{TIMEOUT:.0f}"
# Each of wrk's threads has its own counters, and `done` adds them up.
LUA = """
local threads = {}
function setup(thread) table.insert(threads, thread) end
function init() responses, wrong = 0, 0 end
function response(status, headers, body)
    responses = responses + 1
    if status ~= 200 or not body:match('^{"message": "API #[123]"}\\n$') then wrong = wrong + 1 end
end
function done()
    local responses, wrong = 0, 0
    for _, one in ipairs(threads) do
        responses, wrong = responses + one:get("responses"), wrong + one:get("wrong")
    end
    print("checked", responses, "wrong", wrong)
end
"""


@pytest.fixture(scope="module")
def node(shared_cluster):
    """The clients run on the node's own host."""
    cluster = shared_cluster
    for number in APIS:
        cluster.start_api(number, 8080 + number)
    cluster.servers.spawn("echo", *program("body_echo"), SERVERS, "8080")
    check = {"type": "tcp", "interval": "200ms", "rise": 1, "fall": 100}
    servers = [{"id": f"api_{number}", "address": f"{SERVERS}:{8080 + number}"} for number in APIS]
    api = {"name": "api", "check": check | {"type": "http", "path": "/health"}, "servers": servers}
    sticky = api | {"name": "sticky", "stickCookie": "srv"}
    echo = {"name": "echo", "check": check | {"interval": "1s"}, "servers": [{"id": "echo", "address": f"{SERVERS}:8080"}]}
    frontends = [{"name": name, "address": "127.0.0.1", "port": port, "backend": name} for name, port in PORTS.items()]
    cluster.config["timeouts"] = {"server": f"{SECONDS}s"}
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, workers=2, frontends=frontends, backends=[api, sticky, echo])
    for url, bodies in ((API, MESSAGES), (STICKY, MESSAGES), (ECHO, {b"nothing"})):
        wait(f"every server behind {url}", lambda: {node.get(url).encode() for _ in range(12)} == bodies)
    return node


@pytest.fixture(scope="module")
def big():
    return bytes(range(251)) * (10 * 1024 * 1024 // 251) + b"the rest"


@pytest.fixture
def curl(node, tmp_path):
    def request(*options, stdin=b""):
        """Returns the response's body, and the lines of its head."""
        (tmp_path / "sent").write_bytes(stdin)
        script = f'cat sent | curl -sS -m {SECONDS} -D head "$@" >body'
        node.run("env", "-C", tmp_path, "sh", "-c", script, "sh", *options).expect()
        return (tmp_path / "body").read_bytes(), (tmp_path / "head").read_text().splitlines()

    return request


def assert_same(received, sent):
    """Keeps pytest from computing the difference of megabytes."""
    is_same = received == sent
    assert is_same, f"{len(received)} bytes differ from the expected {len(sent)}: {received[:100]}"


@pytest.mark.needs("curl")
class TestCurl:
    def test_every_server_responds(self, curl):
        assert {curl(API)[0] for _ in range(12)} == MESSAGES

    def test_a_cookie_sticks(self, curl):
        for jar in ("first", "second", "third"):
            bodies = {curl("-b", jar, "-c", jar, STICKY)[0] for _ in range(12)}
            assert len(bodies) == 1 and bodies < MESSAGES

    def test_head_options_and_404(self, curl):
        _, head = curl("-I", API)
        assert head[0].startswith("HTTP/1.1 200") and "content-length: 22" in map(str.lower, head)
        body, head = curl("-X", "OPTIONS", ECHO)
        assert body == b"nothing" and "x-seen: options / length" in map(str.lower, head)
        body, head = curl(API + "nowhere")
        assert head[0].startswith("HTTP/1.1 404") and b"not found" in body

    @pytest.mark.parametrize(
        ("options", "size", "seen"),
        [
            pytest.param("--data-binary @-", 3, "post / length", id="post"),
            pytest.param("-X PUT --data-binary @-", 1000, "put / length", id="put"),
            pytest.param("-X PATCH --data-binary @-", 1000, "patch / length", id="patch"),
            pytest.param("-X DELETE --data-binary @-", 1000, "delete / length", id="delete"),
            pytest.param("-T -", None, "put / chunked", id="stream"),
            pytest.param("-H Transfer-Encoding:chunked --data-binary @-", None, "post / chunked", id="chunks"),
            pytest.param("-H Transfer-Encoding:chunked --data-binary @-", None, "post /chunked chunked", id="chunks-both-ways"),
            pytest.param("--data-binary @-", None, "post / length", id="large"),
            pytest.param("-H Expect:100-continue --data-binary @-", None, "post / length", id="expect"),
            pytest.param("--http1.0 --data-binary @-", 3, "post / length", id="http1.0"),
            pytest.param("--http1.0 --data-binary @-", None, "post /chunked length", id="http1.0-without-chunks"),
        ],
    )
    def test_a_body_comes_back(self, curl, big, options, size, seen):
        path = seen.split()[1]
        body, head = curl(*options.split(), ECHO + path[1:], stdin=big[:size])
        assert_same(body, big[:size])
        assert f"x-seen: {seen}" in map(str.lower, head)
        if "Expect" in options:
            assert head[0].startswith("HTTP/1.1 100")

    def test_a_large_download(self, curl, big):
        body, _ = curl(f"{API}slow?bytes={len(big)}&seconds=0")
        assert_same(body, (bytes(range(251)) * (len(big) // 251 + 1))[: len(big)])

    def test_five_requests_use_one_connection(self, curl):
        lines = curl("-w", "%{num_connects}\n", *[API] * 5)[0].splitlines(keepends=True)
        assert list(map(int, lines[1::2])) == [1, 0, 0, 0, 0]
        assert set(lines[::2]) <= MESSAGES


@pytest.mark.needs("wrk")
@pytest.mark.parametrize("options", [[], ["-H", "Connection: close"]], ids=["keep-alive", "close"])
def test_wrk(node, options):
    node.write("check.lua", LUA)
    script = node.folder / "check.lua"
    output = node.run("wrk", "-t2", "-c32", "-d2s", "--timeout", f"{SECONDS}s", "-s", script, *options, API).expect()
    assert re.search(r"checked\s+[1-9]\d*\s+wrong\s+0\n", output), output
    assert "Socket errors" not in output and "Non-2xx" not in output


@pytest.mark.needs("hey")
@pytest.mark.parametrize(
    ("arguments", "size"),
    [([API], 22), (["-disable-keepalive", API], 22), (["-m", "POST", "-d", "h" * 5000, ECHO], 5000)],
    ids=["keep-alive", "close", "post"],
)
def test_hey(node, arguments, size):
    output = node.run("hey", "-n", "2000", "-c", "50", "-t", SECONDS, *arguments).expect()
    assert re.search(r"\[200\]\s+2000 responses", output) and re.search(rf"Size/request:\s+{size} bytes", output), output
    assert "Error distribution" not in output


@pytest.mark.needs("ab")
@pytest.mark.parametrize(
    ("arguments", "size"),
    [(["-k", API], 22), ([API], 22), (["-k", "-p", "body", "-T", "text/plain", ECHO], 5000)],
    ids=["keep-alive", "close", "post"],
)
def test_ab(node, arguments, size):
    node.write("body", "a" * 5000)
    output = node.run("env", "-C", node.folder, "ab", "-q", "-s", SECONDS, "-n", "2000", "-c", "50", *arguments).expect()
    counts = {name: int(count) for name, count in re.findall(r"^([\w -]+):\s+(\d+)", output, re.M)}
    expected = {"Complete requests": 2000, "Failed requests": 0, "Document Length": size, "HTML transferred": size * 2000}
    assert expected.items() <= counts.items(), output
    assert "Non-2xx" not in output and "Write errors" not in output
    if "-k" in arguments:
        assert counts["Keep-Alive requests"] > 1900


def test_pythons_client_keeps_its_connection(node, big):
    def request(method, path, body, framing="length"):
        connection.request(method, path, body)
        response = connection.getresponse()
        assert response.status == 200 and response.headers["X-Seen"] == f"{method} {path} {framing}"
        return response.read()

    with node.entered(), closing(http.client.HTTPConnection("127.0.0.1", PORTS["echo"], timeout=TIMEOUT)) as connection:
        connection.connect()
        first = connection.sock
        assert_same(request("POST", "/", (big[at : at + 65_521] for at in range(0, len(big), 65_521)), "chunked"), big)
        assert_same(request("POST", "/chunked", big), big)
        assert request("HEAD", "/", None) == b""
        for number in range(100):
            assert request("POST", "/", b"%d" % number) == b"%d" % number
        assert connection.sock is first


def test_pipelined_responses_keep_their_order(node):
    bodies = {f"/{number}": f"body {number}" for number in range(50)}
    requests = [f"POST {path} HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}" for path, body in bodies.items()]
    with node.entered(), socket.create_connection(("127.0.0.1", PORTS["echo"]), TIMEOUT) as client, client.makefile("rb") as file:
        client.sendall("".join(requests).encode())
        for path, body in bodies.items():
            assert file.readline().startswith(b"HTTP/1.1 200")
            headers = http.client.parse_headers(file)
            assert headers["X-Seen"] == f"POST {path} length"
            assert file.read(int(headers["Content-Length"])) == body.encode()


def test_a_websocket(node, big):
    def echoes(opcode, payload, final=True):
        client.send(opcode, payload, final)
        return client.receive() == (opcode, payload, final)

    for _ in APIS:
        with node.entered(), closing(WebSocket(PORTS["api"], "/echo")) as client:
            # The demo API's frames have at most 65,535 bytes.
            for size in (0, 5, 125, 126, 65_535):
                assert echoes(BINARY, big[:size])
            assert echoes(TEXT, "grüße".encode())
            client.send(TEXT, b"one ", final=False)
            client.send(PING, b"there?")
            client.send(0, b"two")
            assert [client.receive() for _ in range(3)] == [(TEXT, b"one ", False), (PONG, b"there?", True), (0, b"two", True)]
            for part in range(100):
                assert echoes(BINARY if part == 0 else 0, big[part * 50_000 : (part + 1) * 50_000], final=part == 99)
            assert echoes(CLOSE, b"\x03\xe8bye")
            assert client.is_over()


@pytest.mark.slow
@pytest.mark.needs("chromium")
class TestChromium:
    @pytest.fixture
    def browser(self, node):
        with node.entered():
            browser = Browser()
        with closing(browser):
            # It would report every body.
            browser.call("Network.disable")
            browser.open(ECHO + "page")
            assert browser.run("document.title") == "here"
            yield browser
            assert not [one for one in browser.complaints if "/favicon.ico" not in one]

    def test_a_body_comes_back(self, browser):
        result = browser.run("""(async () => {
            const sent = new Uint8Array(10485760).map((_, i) => i % 251);
            for (const path of ["/", "/chunked"]) {
                const answer = await fetch(path, { method: "POST", body: sent });
                const back = new Uint8Array(await answer.arrayBuffer());
                if (answer.status != 200 || back.length != sent.length || back.some((b, i) => b != sent[i])) return path;
            }
            return "same";
        })()""")
        assert result == "same"
        # Browsers send a stream only over HTTP/2 and later, so Chromium itself may refuse.
        result = browser.run("""(async () => {
            const body = new Blob(["a".repeat(70000), "b".repeat(70000)]).stream();
            try {
                const answer = await fetch("/", { method: "POST", body, duplex: "half" });
                return answer.headers.get("X-Seen") + " " + (await answer.text()).length;
            } catch (problem) { return String(problem); }
        })()""")
        assert result in ("POST / chunked 140000", "TypeError: Failed to fetch")
        browser.complaints.clear()

    def test_a_websocket(self, browser):
        result = browser.run(f"""new Promise((resolve, reject) => {{
            const socket = new WebSocket("ws://127.0.0.1:{PORTS["api"]}/echo"), got = [];
            socket.onopen = () => {{ socket.send("grüße"); socket.send("x".repeat(60000)); }};
            socket.onmessage = event => {{ got.push(event.data); if (got.length == 2) socket.close(1000, "bye"); }};
            socket.onclose = event => resolve([got[0], got[1]?.length, event.code, event.wasClean].join(" "));
            socket.onerror = () => reject(new Error("the WebSocket failed"));
        }})""")
        assert result == "grüße 60000 1000 true"

    def test_every_server_responds_unless_a_cookie_sticks(self, browser):
        browser.open(API)
        assert "API #" in browser.run("document.body.textContent")
        responses = browser.run("""Promise.all([...Array(60)].map(async () => {
            const answer = await fetch("/", { cache: "no-store" });
            return answer.status + " " + (await answer.json()).message;
        }))""")
        assert set(responses) == {f"200 API #{number}" for number in APIS}
        browser.open(STICKY)
        *servers, visible_cookies = browser.run("""(async () => {
            const seen = [document.body.textContent];
            for (let i = 0; i < 12; i++) seen.push((await (await fetch("/", { cache: "no-store" })).json()).message);
            return seen.map(one => one.match(/API #\\d/)[0]).concat(document.cookie);
        })()""")
        assert len(set(servers)) == 1 and visible_cookies == ""
