"""Under random routes and rules, no spelling obtains a file from Apache or nginx that no plain path obtains."""

import http.client
import socket
import tempfile
from collections import Counter
from pathlib import Path

import pytest

from guards import files, paths
from harness import SERVERS

SITES, SPELLINGS, ORDINARY, FIRST_PORT = 6, 150, 25, 7000


def fetch(port, target):
    """The status, the port of the server that responded (None for Triad itself), and the body."""
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(f"GET {target} HTTP/1.1\r\nHost: site\r\n\r\n".encode())
        with http.client.HTTPResponse(connection) as response:
            response.begin()
            return response.status, response.getheader("X-Port"), response.read().decode(errors="replace")


def random_configuration(chance):
    """The frontends, the backends, and the plain paths of each frontend's port."""
    behind = [files.rewrite(chance)]
    backends = [
        {
            "name": name,
            "check": {"type": "tcp", "timeout": "5s", "fall": 10},
            "servers": [f"127.0.0.1:{port}"],
            "rules": files.rules(chance, behind if chance.random() < 0.3 else [], is_frontend=False),
        }
        for name, port in files.PORTS.items()
    ]
    frontends, plain = [], {}
    for port in range(FIRST_PORT, FIRST_PORT + SITES):
        rewrites = [files.rewrite(chance)] if chance.random() < 0.4 else []
        rules = files.rules(chance, rewrites, is_frontend=True)
        default = {"backend": chance.choice(list(files.PORTS))} if chance.random() < 0.5 else {}
        frontends.append({"name": f"f{port}", "port": port, "routes": files.routes(chance), "rules": rules} | default)
        plain[port] = sorted(files.plain_paths([rewrites, behind]))
    return frontends, backends, plain


def examine(chance, port, plain, counts, case):
    responses = {path: fetch(port, path) for path in plain}
    published = {response for response in responses.values() if response[0] == 200}
    for _ in range(SPELLINGS):
        target = files.spelling(chance, plain)
        response = fetch(port, target)
        assert response[0] != 200 or response in published, f"{target} obtains {response} at {case}"
        counts[response[0] if response[1] is None else "file" if response[0] == 200 else "no file"] += 1
    # Ordinary names in a folder go where a plain name there goes.
    for _ in range(ORDINARY):
        folder = chance.choice(["", *files.FOLDERS])
        target = folder + chance.choice(paths.ORDINARY)
        (status, server, _), expected = fetch(port, target), fetch(port, f"{folder}/x")
        assert server == expected[1] and (server or status == expected[0]), f"{target} gets {status} from {server} at {case}"


@pytest.mark.parametrize("program", [pytest.param(name, marks=pytest.mark.needs(name)) for name in ("nginx", "apache2")])
def test_no_spelling_obtains_an_unpublished_file(cluster, program, chance, scale):
    (node,), counts = cluster.add_nodes(1), Counter()
    # nginx switches to a user who can't enter pytest's directories.
    with tempfile.TemporaryDirectory(prefix="triad-files-") as home:
        Path(home).chmod(0o755)
        node.spawn("server", *files.install(program, Path(home)))
        for round_number in range(scale):
            frontends, backends, plain = random_configuration(chance)
            if round_number == 0:
                cluster.start(vip=None, workers=1, frontends=frontends, backends=backends)
            else:
                node.reload(frontends=frontends, backends=backends).expect()
            with node.entered():
                for frontend in frontends:
                    examine(chance, frontend["port"], plain[frontend["port"]], counts, f"{frontend}, {backends}")
    print(counts)
    # A proxy that refuses every unusual spelling would prove nothing.
    assert counts["file"] > 0 and counts[400] > 0, counts


def test_backends_with_the_same_servers_share_ambiguous_paths(cluster):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    servers = [f"{SERVERS}:8080"]
    guard = [{"path": "/closed/admin", "answer": 403}]
    backends = [{"name": name, "servers": servers} for name in ("web", "open")]
    backends.append({"name": "closed", "servers": servers, "rules": guard})
    routes = [{"path": f"/{name}", "backend": name} for name in ("open", "closed")]
    cluster.start(vip=None, frontends=[{"name": "http", "port": 80, "backend": "web", "routes": routes}], backends=backends)

    def status(path):
        options = ["-s", "--path-as-is", "-o", "/dev/null", "-w", "%{http_code}"]
        return cluster.client.run("curl", *options, f"http://{node.address}{path}").out

    for spelling in ("/{};jsessionid=1", "//{}/admin", "/{}%2Fadmin"):
        assert status(spelling.format("open")) == status("/open")
    assert [status(path) for path in ("/closed;a/admin", "//closed/admin", "/closed%2Fadmin")] == ["403", "403", "400"]
