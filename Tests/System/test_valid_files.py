"""No configuration that `triad check` accepts crashes a node: not in a plan, a reload or a start, and not by any message."""

import random
import shutil
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import repeat

import pytest

from harness import TOKEN, wait
from harness.cluster import Node
from harness.network import run
from harness.schema import schema
from keys import messages
from keys.drawing import Drawer, skeleton, text
from keys.examples import FILES, OTHER, WEB

pytestmark = [pytest.mark.needs("openssl", "nft"), pytest.mark.busy]
ROUNDS, REPAIRS, REQUESTS = 8, 30, 16


class CrashError(Exception):
    pass


@pytest.fixture
def node(cluster, chance):
    """A host without a route to the outside, with two servers."""
    for name in ("shop", "blog"):
        files = cluster.certify(name, f"DNS:{name}.example")
        (cluster.folder / f"{name}.pem").write_text(run("cat", *files.values()).expect())
    node = cluster.add(Node(cluster, "n1"), "")
    node.ip("link add eth0 type veth peer eth1", "address add 10.80.0.11/24 dev eth0", "link set eth0 up", "link set eth1 up")
    for name, content in FILES.items():
        node.write(name, content)
    for name in ("index.html", "404.html", "b", "c/index.html", "a/b.css"):
        path = cluster.folder / "dist" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(name * 3000)
    with ExitStack() as stack:
        with node.entered():
            node.servers = [stack.enter_context(messages.Server(port, random.Random(chance.random()))) for port in (WEB, OTHER)]
        for server in node.servers:
            threading.Thread(target=server.serve_forever, args=[0.1], daemon=True).start()
            stack.callback(server.shutdown)
        yield node


def triad(node, *words):
    result = node.run(node.cluster.binary, *words, TRIAD_TOKEN=TOKEN)
    if result.code not in (0, 1):
        raise CrashError(f"triad {words[0]} exits with {result.code}: {result.text[:300]}")
    return result


def draw(node, drawer):
    """Writes a valid configuration to new.json5, and returns it. None if the draw can't be repaired."""
    config = drawer.draw()
    for _ in range(REPAIRS):
        node.write("new.json5", text(config))
        result = triad(node, "check", node.folder / "new.json5")
        if result.code == 0:
            return config
        if not drawer.repair(config, result.text):
            break
    return None


def start(node, config):
    """Returns False if the node refuses to start, as with too little memory for the configuration."""
    if hasattr(node, "process"):
        node.process.kill()
        node.run("nft", "flush", "ruleset").expect()
        node.ip("address flush dev eth0", "address add 10.80.0.11/24 dev eth0")
        node.process.log.write_text("")
    shutil.rmtree(node.folder / "data", ignore_errors=True)
    node.file.write_text(text(config))
    node.process = node.spawn(node.name, node.cluster.binary, "run", "--config", node.file, "--node", "n1")
    examine(node, "the start", may_refuse=True)
    return node.process.running


def examine(node, step, may_refuse=False):
    # The node's supervisor restarts it after a crash, and the new run reports the crash before it responds.
    wait(f"the status after {step}", lambda: not node.process.running or node.get("http://127.0.0.1:8084/status"))
    lines = [line for line in node.process.output.splitlines() if "crashed" in line or "Fatal error" in line]
    if lines or not (node.process.running or (may_refuse and node.process.stop() == 1)):
        raise CrashError(f"after {step}: {lines[:1] or 'the node has ended'}")


def try_one_file(node, drawer, chance, counts):
    if not (config := draw(node, drawer)):
        counts["invalid"] += 1
        return
    counts["plans"] += triad(node, "plan", node.folder / "new.json5").code == 0
    examine(node, "the plan")
    node.file.write_text(text(config))
    reloaded = triad(node, "reload")
    examine(node, "the reload")
    counts["reloads"] += reloaded.code == 0
    needs_start = reloaded.code != 0 or ("restart" in reloaded.text and chance.random() < 0.5)
    if needs_start and not start(node, config):
        counts["refused starts"] += 1
        assert start(node, skeleton())
        return
    if any(backend.get("name") == "site" and "files" in backend for backend in config.get("backends", [])):
        counts["publishes"] += triad(node, "publish", "site", node.cluster.folder / "dist").code == 0
        examine(node, "the publish")
    limit = messages.head_limit(config)
    for server in node.servers:
        server.limit = limit
    frontends = config.get("frontends", []) * REQUESTS
    chances = [random.Random(chance.random()) for _ in frontends]
    # New threads start in the node's namespace.
    with node.entered(), ThreadPoolExecutor(8) as pool:
        counts.update(pool.map(messages.send, chances, frontends, repeat(limit)))
    examine(node, "the messages")


def test_no_valid_file_crashes_a_node(cluster, node, chance, scale):
    counts, crashes = Counter(), []
    assert start(node, skeleton())
    for number in range(ROUNDS * scale):
        # Each round has its own seed, so that a fix doesn't change the files of later rounds.
        own = random.Random(chance.random())
        try:
            try_one_file(node, Drawer(schema(cluster.binary), own, node.folder), own, counts)
        except CrashError as error:
            kept = shutil.copy(node.folder / "new.json5", node.folder / f"crash{number}.json5")
            crashes.append(f"{kept}: {error}")
            assert start(node, skeleton())
    print(counts)
    assert not crashes, "\n".join(crashes)
    # Files that are all invalid, or requests that are all refused, would prove nothing.
    assert all(counts[kind] for kind in ("plans", "reloads", "publishes", "HTTP/1.1 200", "HTTP/2")), counts
