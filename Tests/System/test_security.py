"""What clients, status readers, token holders and strangers can't do. Sources/Node/AdminServer/THREATS.md lists the promises."""

import fcntl
import http.client
import json
import os
import re
import select
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import SERVERS, VIP, wait
from harness.browser import Browser
from harness.cluster import TOKEN
from harness.network import TIMEOUT, run

API = {"name": "api", "servers": [{"id": "api_1", "address": f"{SERVERS}:8080"}]}
HTTP = {"name": "http", "port": 80, "backend": "api"}
SCRIPT = {"notify": {"command": ["/bin/true"]}}
BEARER = {"Authorization": f"Bearer {TOKEN}"}


@pytest.fixture
def node(cluster):
    """A cluster of one node."""
    cluster.start_api()
    return cluster.start(cluster.add_nodes(1))[0]


def remote(cluster, *arguments, url="10.80.0.11", **environment):
    """Runs a command on a machine that is no node."""
    return cluster.client.run(cluster.binary, *arguments, TRIAD_URL=url, TRIAD_TOKEN=TOKEN, **environment)


def post(host, address, path, body, headers=BEARER):
    connection = http.client.HTTPConnection(address, 8084, timeout=2 * TIMEOUT)
    with host.entered():
        connection.request("POST", path, body, headers)
    response = connection.getresponse()
    return response.status, response.read().decode()


def exchange(host, address, request):
    with host.entered(), socket.create_connection((address, 8084), TIMEOUT) as connection:
        connection.sendall(request)
        return connection.makefile("rb").read()


def password(name):
    check = {"type": "redis", "passwordFile": str(name)}
    return {"backends": [API, {"name": "redis", "check": check, "servers": [{"id": "a", "address": f"{SERVERS}:6379"}]}]}


def page(name):
    return {"frontends": [HTTP | {"errorPages": {"503": str(name)}}]}


def log(name):
    return {"log": {"access": {"to": str(name)}}}


def test_a_request_through_a_frontend_a_check_or_a_proxy_is_not_local(cluster, node):
    frontends, backends = [HTTP], [API]
    for port, (mode, address) in enumerate([("http", "127.0.0.1"), ("tcp", "127.0.0.1"), ("tcp", node.address)], 81):
        frontends += [{"name": f"f{port}", "port": port, "mode": mode, "backend": f"b{port}"}]
        backends += [{"name": f"b{port}", "servers": [{"id": "a", "address": f"{address}:8084"}]}]
    cluster.config |= {"frontends": frontends, "backends": backends}
    remote(cluster, "apply", cluster.save(), "--at-once").expect("revision")
    cluster.wait_until_healthy()
    for port in (81, 82, 83):
        remote(cluster, "show", url=f"{VIP}:{port}").expect("b83")
        remote(cluster, "invite", url=f"{VIP}:{port}").expect("the request came through", code=1)
        remote(cluster, "apply", cluster.save(**SCRIPT), "--at-once", url=f"{VIP}:{port}").expect("privileged", code=1)

    request = f"POST /admin/invite HTTP/1.0\r\nAuthorization: Bearer {TOKEN}\r\n\r\n"
    check = {"type": "tcp", "send": request, "receive": "HTTP/1.1 409"}
    backends += [{"name": "own", "check": check, "servers": [{"id": "a", "address": "127.0.0.1:8084"}]}]
    remote(cluster, "apply", cluster.save(), "--at-once").expect("revision")
    wait("the check to be refused", lambda: node.servers("own")[0]["health"] == "up")

    assert post(node, "127.0.0.1", "/admin/invite", "", BEARER | {"X-Forwarded-For": "192.0.2.1"})[0] == 409
    assert [post(node, address, "/admin/invite", "")[0] for address in ("127.0.0.1", node.address)] == [200, 200]
    node.apply("--at-once", **SCRIPT).expect("revision")


def test_privileged_changes_need_a_node_or_tls(cluster, node):
    outside = cluster.folder / "other.json"
    outside.write_text("{}")
    node.write("other.token", "another-admin-token\n")
    node.write("hook.sh", "#!/bin/sh\n")
    node.write("503.html", "sorry")
    (node.folder / "link.html").symlink_to(outside)
    privileged = [
        SCRIPT,
        {"status": {"tokenFile": "other.token"}},
        {"status": {"tokenFile": "admin.token", "names": ["evil.example"]}},
        {"gossip": {"keyFile": "gossip.key", "port": 7000}},
        {"data": "elsewhere"},
        *[page(name) for name in (outside, "../other.json", "link.html", "/no/such.html")],
        password("/etc/passwd"),
        *[log(name) for name in (outside, "hook.sh", "/etc/cron.d/x.log")],
    ]
    for sections in privileged:
        remote(cluster, "apply", cluster.save(**sections), "--at-once").expect("privileged", "run the command on a node", code=1)
    site = cluster.certify("site", f"IP:{node.address}")
    for sections in (page("503.html"), log("access.log"), log("stdout"), {"certificates": [site]}):
        remote(cluster, "apply", cluster.save(**sections), "--at-once").expect("revision")

    # A file that is in use stays usable, and a rollback is a change like any other.
    node.apply("--at-once", **page(outside), **SCRIPT).expect("revision")
    remote(cluster, "apply", cluster.save(**page(outside), workers=1), "--at-once").expect("revision")
    remote(cluster, "rollback").expect("privileged", code=1)

    cluster.config |= {"certificates": [site], "status": {"tokenFile": "admin.token", "tls": True}}
    node.apply("--at-once").expect("revision")
    secure = {"url": f"https://{node.address}", "TRIAD_CA": site["file"]}
    remote(cluster, "apply", cluster.save(**SCRIPT), "--at-once", **secure).expect("revision")


def test_no_key_may_name_a_secret_or_the_data_directory(cluster, node):
    site = cluster.certify("site", "DNS:shop.example")
    (node.folder / "link.txt").symlink_to("gossip.key")
    (node.folder / "hard.txt").hardlink_to(node.folder / "admin.token")
    (node.folder / "state").symlink_to("data")
    node.write("copy.txt", f"TRIAD_TOKEN={TOKEN}\n")
    node.write("key.txt", Path(site["keyFile"]).read_text())
    node.write("aws.env", "AWS_SECRET_ACCESS_KEY=x\n")
    node.write("data/503.html", "sorry")
    refused = [
        *[password(name) for name in ("gossip.key", "./data/../admin.token", "aws.env", "/proc/self/environ", site["keyFile"])],
        *[page(name) for name in ("link.txt", "hard.txt", "copy.txt", "key.txt", "state/503.html")],
        *[log(name) for name in ("gossip.key", "link.txt", "triad.json5", "hetzner.env", "data/log", "state/new.log")],
        {"status": {"tokenFile": "gossip.key"}},
    ]
    for sections in refused:
        output = node.apply("--at-once", **sections).expect("nothing changed", code=1)
        assert re.search("; name a file of its own|; name another file|in the data directory", output), output
        assert TOKEN not in output and cluster.key.strip() not in output
    for sections in (password("gossip.key"), log("data/log")):
        node.reload(**sections).expect("nothing changed", code=1)
    assert (node.folder / "gossip.key").read_text() == cluster.key

    # An installation that has its access log there keeps starting.
    node.process.stop()
    cluster.start([node], **log("data/access.log"))
    node.apply("--at-once", workers=1).expect("revision")


def test_stored_keys_are_guarded_in_a_data_directory_that_has_the_configuration(cluster):
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), data=".")
    for name in ("last-good-certificates", "keyring", "failed-requests"):
        node.apply("--at-once", **log(name)).expect("in the data directory", code=1)
    node.write("last-good-certificates", "keys")
    (node.folder / "link.txt").symlink_to("last-good-certificates")
    node.apply("--at-once", **page("link.txt")).expect("in the data directory", code=1)
    node.write("events.html", "sorry")
    node.apply("--at-once", **page("events.html")).expect("revision")


def test_commands_never_send_the_token_and_a_recording_is_worthless(cluster, node):
    recorded = []

    def relay(listener, alter):
        for _ in range(2):
            with listener.accept()[0] as client:
                request = client.recv(65536)
                recorded.append(request)
                client.sendall(exchange(cluster.client, node.address, alter(request)))

    def through_relay(*arguments, alter=lambda request: request):
        with cluster.client.entered(), socket.create_server(("127.0.0.1", 0)) as listener:
            threading.Thread(target=relay, args=(listener, alter), daemon=True).start()
            return remote(cluster, *arguments, url=f"127.0.0.1:{listener.getsockname()[1]}")

    through_relay("weight", "api/api_1", "7").expect()
    node.triad("weight", "api/api_1", "5").expect()
    assert exchange(cluster.client, node.address, recorded[-1]).startswith(b"HTTP/1.1 401")
    through_relay("weight", "api/api_1", "7", alter=lambda request: request.replace(b":7}", b":1}")).expect("altered", code=1)
    through_relay("ready", "api/api_1", alter=lambda request: request.replace(b"/ready", b"/maint")).expect(code=1)
    through_relay("history").expect()
    assert not any(TOKEN.encode() in request for request in recorded)
    assert [(server["weight"], server["admin"]) for server in node.servers()] == [(5, "ready")]


def test_a_malformed_admin_request_changes_nothing(cluster, node):
    text, before = json.dumps(cluster.text(workers=1)), node.status()
    for path, body in [
        ("restart", '{"node": "n2"'),
        ("restart", '{"nodes": "n2"}'),
        ("restart", '{"node": 2}'),
        ("restart", "[]"),
        ("restart?node=n2", ""),
        ("apply", f'{{"text": {text}, "confirmSeconds": "300"}}'),
        ("apply", f'{{"text": {text}, "atOnce": "true"}}'),
        ("apply", f'{{"text": {text}, "text": {text}}}'),
        ("apply", f'{{"text": {text}, "files": [{{"path": "a", "base64": "", "mod": 384}}]}}'),
        ("rollback", '{"revison": 1}'),
        ("rollback", '{"revision": -1}'),
        ("show", '{"revision": "1"}'),
        ("confirm", '{"revision": 3}'),
        ("cancel", "no"),
        ("invite", '{"count": 4}'),
        ("explain", '{"url": "http://a/", "headers": "A: b"}'),
        ("weight", '{"server": "api/api_1", "weight": "5"}'),
    ]:
        assert post(node, "127.0.0.1", f"/admin/{path}", body)[0] == 400, (path, body)
    assert node.status()["revision"] == before["revision"] and "restarting" not in node.process.output


def test_twenty_uploads_at_once_fit_into_200_megabytes(cluster):
    cluster.start_api()
    # The bound includes the workers' own memory.
    cluster.start(workers=2)
    owner = cluster.owner()
    # Valid JSON, so the node has to parse all of it before it finds the unknown field.
    body = json.dumps({"text": "{}", "padding": "x" * ((8 << 20) - 100)}).encode()
    with cluster.no_request_fails(), ThreadPoolExecutor(20) as pool:
        statuses = list(pool.map(lambda _: post(cluster.client, owner.address, "/admin/apply", body)[0], range(20)))
    assert set(statuses) == {400}
    peak = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{owner.process.popen.pid}/status").read_text())[0]
    print(f"peak memory: {int(peak) >> 10} MiB")
    assert int(peak) * 1024 < 150_000_000


def test_strangers_hung_files_and_recordings_do_not_hold_up_other_nodes(cluster):
    cluster.start_api()
    n1, n2, _ = cluster.start()
    with n2.entered():
        wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
    wire.setsockopt(socket.SOL_SOCKET, 33, 8 << 20)  # SO_RCVBUFFORCE
    n1.apply("--at-once", workers=1).expect("revision")

    def received_request():
        frame = wire.recv(65536)
        # The socket also sees the requests that n2 sends.
        return frame[30:34] == socket.inet_aton(n2.address) and re.search(b"POST /nodes .*", frame, re.DOTALL)

    recording = wait("a request to n2", received_request)[0]
    wire.close()
    assert exchange(cluster.client, n2.address, recording).startswith(b"HTTP/1.1 409")

    # A write lease makes open(2) wait, as a file system that hangs does.
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    n2.write("hung.html", "sorry")
    os.mkfifo(n2.folder / "pipe.html")
    with open(n2.folder / "hung.html") as hung:
        fcntl.fcntl(hung, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        n1.apply("--at-once", **page("hung.html")).expect("does its file system hang", code=1)
        n1.apply("--at-once", **page("pipe.html")).expect("is a pipe", code=1)

        # More sources than the port has slots, each with a request that never ends.
        cluster.client.ip(*[f"address add 10.80.0.{number}/24 dev eth0" for number in range(110, 200)])
        with cluster.client.entered():
            idle = [socket.create_connection((n2.address, 8084), TIMEOUT, (f"10.80.0.{number}", 0)) for number in range(110, 200)]
        ended = threading.Event()

        def flood(request):
            while not ended.is_set():
                try:
                    exchange(cluster.client, n2.address, request)
                except OSError:
                    continue

        with ThreadPoolExecutor(24) as pool:
            for request in [recording, b"POST /join HTTP/1.0\r\nContent-Length: 3\r\n\r\nabc"] * 12:
                pool.submit(flood, request)
            try:
                for count in range(100, 104):
                    n1.apply("--at-once", limits={"headers": count}).expect("is in use on n1, n2 and n3")
            finally:
                ended.set()
        for connection in idle:
            connection.close()


def test_anonymous_readers_see_no_secrets_and_no_clients(cluster, node):
    def everything(**headers):
        return "".join(cluster.client.get(f"http://{node.address}:8084/{path}", **headers) for path in ("status", "", "metrics"))

    headers = {"frontends": [HTTP | {"rules": [{"setRequestHeaders": {"X-Key": "VALUE"}}]}]}
    for text in [
        cluster.text(**headers).replace('"VALUE"', "hunter2"),
        cluster.text(**headers).replace('"VALUE"', "20502050"),
        cluster.text(notify={"command": "curl -u a:hunter2"}),
        cluster.text(**password("hunter2")),
        cluster.text(certificates=[{"file": "hunter2"}]),
        cluster.text(hunter2=1),
    ]:
        node.file.write_text(text)
        node.triad("reload").expect("nothing changed", code=1)
        assert node.reports("triad.json5:") and not re.search("hunter2|20502050", everything())
    assert "hunter2" in everything(**BEARER)

    node.configure()
    cluster.client.get(f"http://{VIP}/reset/hunter3", **{"Content-Length": "x"})
    wait("the refusal", lambda: "hunter3" in everything(**BEARER))
    assert not re.search(f"hunter3|{cluster.client.address}", everything())

    rules = [
        {"path": "/secret1", "unless": {"pathEnds": ".secret2"}, "redirect": "/secret3"},
        {"pathMatches": "^/secret4", "replacePath": "/secret5"},
        {"path": "/secret6", "stripPath": "/secret6"},
    ]
    checks = [{"name": f"c{code}", "command": ["/bin/sh", "-c", f"echo secret{7 + code}; exit {code}"]} for code in (0, 1)]
    frontend = HTTP | {"rules": rules, "routes": [{"path": "/secret9", "backend": "api"}]}
    node.reload(frontends=[frontend], leadership={"checks": checks}).expect()
    wait("all secrets", lambda: len(set(re.findall(r"secret\d", everything(**BEARER)))) == 9 and node.reports("fails the check"))
    assert re.findall(r"secret\d", everything() + node.get(f"{node.url}/timeline")) == []


@pytest.mark.needs("htpasswd")
def test_a_large_htpasswd_file_loads_without_hashing(cluster, node):
    """Hashing these 100,000 lines would take hours."""
    hashed = run("htpasswd", "-nbB", "-C", "12", "u", "right").out.split()[0][2:]
    weak = [run("htpasswd", "-nb", option, option[1], "right").out.split()[0] for option in ("-s", "-d", "-m", "-5")]
    lines = ["# staff", *weak, "s:{PLAIN}wrong", "locked:!", *(f"user{number}:{hashed}:a comment" for number in range(100_000))]
    node.write("users", "\r\n".join(lines))
    node.reload(frontends=[HTTP | {"rules": [{"users": "users"}]}]).expect()
    for user in ("user99999", "s", "d", "m", "5"):
        results = [cluster.client.run("curl", "-su", f"{user}:{word}", VIP).out for word in ("right", "wrong")]
        assert ["API #" in result for result in results] == [True, False], user
    node.run(cluster.binary, "check", node.file).expect("line 7", "can't log in")


def test_the_scout_keeps_only_the_capabilities_that_its_checks_need(cluster, node):
    def capabilities():
        states = node.proc_files("status").values()
        return [int(re.findall(r"CapPrm:\s*(\w+)", state)[0], 16) for state in states if "triad-scout" in state]

    assert capabilities() == [0]
    pinged = {"name": "pinged", "check": {"type": "icmp"}, "servers": API["servers"]}
    node.apply(backends=[API, pinged]).expect("revision")
    cluster.wait_until_healthy()
    assert capabilities() == [1 << 13] and "scout-died" not in node.process.output


DISGUISES = """(async () => {
  const headers = [{}, { "User-Agent": "Prometheus/2.45.0", "Accept-Language": "", "Accept": "text/plain" },
    { "User-Agent": "node", "Accept-Language": "*", "Sec-Fetch-Mode": "cors", "Range": "bytes=0-" }, { "Host": "10.80.0.11" }];
  const statuses = [];
  for (const fields of headers) {
    for (const mode of ["cors", "no-cors", "same-origin"])
      statuses.push((await fetch("/status", { headers: fields, mode, referrerPolicy: "no-referrer" })).status);
    const request = new XMLHttpRequest();
    request.open("GET", "/metrics", false);
    for (const [name, value] of Object.entries(fields)) request.setRequestHeader(name, value);
    request.send();
    statuses.push(request.status);
    const script = `fetch("${location.origin}/status", { headers: ${JSON.stringify(fields)} })
      .then(one => postMessage(one.status))`;
    const worker = new Worker(URL.createObjectURL(new Blob([script])));
    statuses.push(await new Promise(resolve => worker.onmessage = event => resolve(event.data)));
  }
  return statuses;
})()"""


@pytest.mark.needs("chromium", "node")
def test_scrapers_may_use_any_name_and_a_web_page_cannot_pass_for_one(cluster, node):
    hosts = cluster.folder / "hosts"
    hosts.write_text(f"{node.address} evil.example\n")
    renamed = ["unshare", "--mount", "sh", "-ec", f'mount --bind {hosts} /etc/hosts; exec "$@"', "sh"]
    url = "http://evil.example:8084/metrics"
    cluster.client.run(*renamed, "curl", "-sA", "Prometheus/2.45.0", url).expect("triad_")
    cluster.client.run(*renamed, "node", "-e", f"fetch('{url}').then(one => one.text()).then(console.log)").expect("triad_")

    with cluster.client.entered():
        browser = Browser(renamed)
    try:
        browser.open("http://evil.example:8084/health")
        assert browser.run(DISGUISES) == [421] * 20
    finally:
        browser.close()


def test_a_server_that_offers_no_challenge_gets_no_token(cluster):
    body = b'{"ok":false,"text":"no such change; there are /admin/drain"}'
    with cluster.client.entered(), socket.create_server(("127.0.0.1", 8084)) as server, ThreadPoolExecutor() as pool:
        server.settimeout(TIMEOUT)
        command = pool.submit(remote, cluster, "drain", "api/api_1", url="127.0.0.1")
        heard = b""
        while not command.done():
            if select.select([server], [], [], 0.05)[0]:
                with server.accept()[0] as connection:
                    heard += connection.recv(65536)
                    connection.sendall(b"HTTP/1.1 404 Not Found\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
    command.result().expect(code=1)
    assert b"/admin/challenge" in heard and TOKEN.encode() not in heard


def test_a_public_address_reads_the_status_only_with_a_token_or_as_a_listed_reader(cluster, node):
    public = "203.0.113.7"
    cluster.client.ip(f"address add {public}/32 dev eth0", f"route add {node.address} dev eth0 src {public}")
    node.ip(f"route add {public} dev eth0")
    url = f"http://{node.address}:8084"
    for path in ("", "status", "metrics", "timeline"):
        refusal = cluster.client.get(f"{url}/{path}")
        assert all(word in refusal for word in (public, "status.readers", "status.user")), refusal
    assert cluster.client.get(f"{url}/health").strip() == "ok"
    remote(cluster, "status").expect("leader")
    node.reload(status=cluster.config["status"] | {"readers": ["203.0.113.0/24"]}).expect("changed status")
    assert "triad_" in cluster.client.get(f"{url}/metrics")
