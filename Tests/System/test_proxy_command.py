"""`triad proxy`, and the messages that a new user meets first."""

import itertools
import json
import os
import re
import signal
import subprocess

import pytest

from harness import SERVERS, VIP, wait
from harness.network import TIMEOUT
from test_certificates import CA, CA_ADDRESS, SITE

UNPRIVILEGED = ["setpriv", "--bounding-set", "-all", "--inh-caps", "-all"]
BOTH = f"{SERVERS}:8080,{SERVERS}:8081"
RUNS = itertools.count()


@pytest.fixture
def host(cluster):
    cluster.start_api(1, 8080)
    cluster.start_api(2, 8081)
    return cluster.host("laptop", VIP)


def start(cluster, host, *options, **environment):
    name, state = f"proxy{next(RUNS)}", str(cluster.folder / "state")
    process = host.spawn(name, *UNPRIVILEGED, cluster.binary, "proxy", *options, XDG_STATE_HOME=state, **environment)
    process.wait_for("leader-elected")
    return process


def reaches(host, port, *numbers):
    seen = {number for _ in range(6) for number in re.findall(r"API #(\d)", host.get(f"http://127.0.0.1:{port}/"))}
    return seen == set(map(str, numbers))


def test_it_balances_without_privileges_and_follows_its_options(cluster, host):
    first = start(cluster, host, "--from", ":8080", "--to", BOTH)
    wait("both servers", lambda: reaches(host, 8080, 1, 2))
    host.run(cluster.binary, "requests", XDG_STATE_HOME=str(cluster.folder / "state")).expect("GET 127.0.0.1")
    host.run(cluster.binary, "requests", XDG_STATE_HOME=str(cluster.folder)).expect("an admin token is needed", code=1)
    for port, reason in [(":8080", "another process"), (":80", "need root")]:
        host.run(*UNPRIVILEGED, cluster.binary, "proxy", "--from", port, "--to", "3000").expect(reason, code=1)
    assert first.stop(signal.SIGINT) == 0 and "hand over" not in first.output

    # Another proxy takes the status and gossip ports that the first one had.
    start(cluster, host, "--from", "localhost:9000", "--to", f"http://{SERVERS}:8080/", "--to", f"{SERVERS}:8081")
    again = start(cluster, host, "--from", ":8080", "--to", f"{SERVERS}:8081")
    wait("the one server", lambda: reaches(host, 8080, 2))
    assert "status page: http://127.0.0.1:8085/" in again.output
    wait("no problem", lambda: json.loads(host.get("http://127.0.0.1:8085/status"))["problems"] == [])


@pytest.mark.needs("openssl")
def test_its_advice_for_a_self_signed_server_works(cluster, host):
    files = cluster.certify("nas", "DNS:nas.example")
    server = ["openssl", "s_server", "-www", "-accept", "8443", "-cert", files["file"], "-key", files["keyFile"]]
    cluster.servers.spawn("nas", *server)
    options = ["--from", ":8080", "--to", f"https://{SERVERS}:8443"]
    proxy = start(cluster, host, *options)
    assert "repeat this command with --print" in proxy.output
    assert proxy.stop() == 0
    file = cluster.folder / "printed.json5"
    file.write_text(host.run(cluster.binary, "proxy", *options, "--print").out.replace("tls: true", "tls: { verify: false }"))
    host.spawn("printed", cluster.binary, "run", "--config", file)
    wait("the server's page", lambda: "s_server" in host.get("http://127.0.0.1:8080/"))


def test_a_restart_names_the_commands_that_override_its_servers(cluster, host):
    options, token = ["--from", ":8080", "--to", BOTH], {"TRIAD_TOKEN": "t" * 32}
    first = start(cluster, host, *options, **token)
    host.run(cluster.binary, "drain", f"web/{SERVERS}_8080", **token).expect()
    assert first.stop() == 0 and "override" not in first.output
    assert f"web/{SERVERS}_8080 override --to" in start(cluster, host, *options).output


def test_a_terminal_is_asked_before_an_outdated_file_removes_nodes(cluster):
    cluster.start_api()
    cluster.lengthen_lease()
    node, *_ = cluster.start()
    stale = json.loads(node.file.read_text())
    node.write("new.json5", json.dumps(stale | {"nodes": stale["nodes"][:1]}))
    command = [cluster.binary, "apply", node.folder / "new.json5", "--token-file", node.folder / "admin.token"]
    keyboard, terminal = os.openpty()
    with open(keyboard, "r+b", 0) as user, open(terminal) as device, node.entered():
        user.write(b"n\n")
        assert subprocess.run(command, stdin=device, stderr=device, timeout=TIMEOUT).returncode == 1
        assert b"Change the nodes of the cluster?" in user.read(4096)


def test_the_printed_file_runs_and_is_never_replaced(cluster, host):
    options, file = ["proxy", "--from", ":8084", "--to", BOTH], cluster.folder / "triad.json5"
    file.write_text(host.run(cluster.binary, *options, "--print").out)
    host.run(cluster.binary, *options, "--directory", cluster.folder).expect("is another configuration", code=1)
    host.spawn("node", *UNPRIVILEGED, cluster.binary, "run", "--config", file)
    wait("both servers", lambda: reaches(host, 8084, 1, 2))


@pytest.mark.needs("pebble", "pebble-challtestsrv", "curl", "openssl")
def test_a_host_name_gets_one_certificate(cluster, host):
    ca = CA(cluster)
    acme = ["--acme", f"https://{CA_ADDRESS}:14001/dir", "--acme-ca", ca.files["file"], "--directory", cluster.folder / "state"]
    for _ in range(2):
        proxy = host.spawn("proxy", cluster.binary, "proxy", "--from", SITE, "--to", f"{SERVERS}:8080", *acme)
        wait("HTTPS", ca.is_trusted)
        cluster.client.run("curl", "-si", "-H", f"Host: {SITE}", f"http://{VIP}/a").expect(f"https://{SITE}/a")
        assert proxy.stop() == 0
    assert ca.orders() == 1


def test_mistakes_get_the_remedy(cluster, host):
    start(cluster, host, "--from", ":8080", "--to", BOTH)
    (cluster.folder / "Caddyfile").write_text("shop.example {\n  reverse_proxy :3000\n}\n")
    for words, remedy in [
        (f"import {cluster.folder}/Caddyfile", "isn't a file of haproxy"),
        ("proxy --from :9000 --to unix:/run/app.sock", "use a TCP port"),
        ("check --config a.json5", "triad check FILE"),
        ("stop", "SIGTERM"),
        ("reload", "--token-file FILE or TRIAD_TOKEN"),
        ("proxy --from :99999 --to 3000", "as in :8080"),
        ("proxy --from https://:8443 --to 3000", "needs a host name"),
        ("proxy --from :9000 --to app", '--to: the port is missing: "app:8080"'),
        ("proxy --from a.example --to 3000 --email ops --print", "--email: ops isn't"),
        ("proxy --from :9000 --to https://127.0.0.1,3000 --print", "write https:// before each"),
        ("undrain shop/s1", "triad ready"),
        ("uban 192.0.2.1", '"unban"'),
        ("unjoin", "lists the commands"),
        ("apply new.json5 --dry-run", "triad plan"),
        ("remove n3", "`triad apply` a file without it"),
        ("status --url https://127.0.0.1:8084", "use http://"),
    ]:
        result = host.run(cluster.binary, *words.split())
        assert result.code and remedy in result.text, result.text
    host.run(cluster.binary, "proxy", "--from", "nas.lan", "--to", "3000", "--print").expect("--from http://nas.lan")
