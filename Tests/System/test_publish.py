"""`triad publish` puts a static site on all nodes. Tests/Unit/Commands/PublishTests.swift has the rules for folders."""

import http.client
import json
import os
import random
import re
import signal
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest

from harness import TOKEN, VIP, wait
from harness.browser import Browser
from harness.network import TIMEOUT
from test_compression import ENCODINGS, decode
from test_survivor import prepare, start

pytestmark = [pytest.mark.needs("nft"), pytest.mark.xdist_group("publish")]
MIB = 1 << 20
CI_SECRET = "the-token-of-the-ci-job"
ONE_SITE = {
    "frontends": [{"name": "http", "port": 80, "backend": "site"}],
    "backends": [{"name": "site", "files": {"fallback": "/index.html", "immutable": "/assets"}}],
}


def build(version, film=20_000):
    """A site in which every file differs from that of other versions."""
    chance = random.Random(version)
    script = "".join(f"let v{chance.randrange(500)} = '{version}';\n" for _ in range(300))
    return {"index.html": f"<p>release {version}</p>".encode(), "app.js": script.encode(), "film.mp4": chance.randbytes(film)}


class Publisher:
    """An operator on the client's machine, who publishes to one backend through any node."""

    def __init__(self, cluster, backend="site", token=TOKEN):
        self.cluster, self.backend, self.token = cluster, backend, token

    def folder(self, files):
        folder = self.cluster.folder / f"dist{next(self.cluster.numbers)}"
        folder.mkdir()
        for name, content in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(content)
        return folder

    def command(self, words, through):
        urls = ",".join(f"http://{node.address}:8084" for node in through or self.cluster.nodes)
        return [self.cluster.binary, "publish", self.backend, *words, "--url", urls]

    def run(self, *words, through=None):
        return self.cluster.client.run(*self.command(words, through), TRIAD_TOKEN=self.token)

    def spawn(self, *words, through=None):
        name = f"publish{next(self.cluster.numbers)}"
        return self.cluster.client.spawn(name, *self.command(words, through), TRIAD_TOKEN=self.token)

    def json(self, *words, through=None):
        result = self.run(*words, "--json", through=through)
        result.expect()
        return json.loads(result.out)

    def publish(self, files, *words, through=None):
        return self.json(self.folder(files), *words, through=through)

    def notes(self):
        return [release["note"] for release in self.json("--status")["releases"]]

    def request(self, address, name, **headers):
        connection = http.client.HTTPConnection(address, timeout=TIMEOUT / 9)
        with self.cluster.client.entered():
            connection.request("GET", f"/{name}", headers={"Host": f"{self.backend}.example", "Connection": "close"} | headers)
        return connection.getresponse()

    def get(self, address, name):
        """The body of a 200, or else the status; None without a response."""
        try:
            with closing(self.request(address, name)) as response:
                return response.read() if response.status == 200 else response.status
        except (OSError, http.client.HTTPException):
            return None

    def is_served(self, files, *addresses):
        """Whether these addresses, or all nodes, serve every file."""
        addresses = addresses or [node.address for node in self.cluster.nodes]
        return all(self.get(address, name) == content for address in addresses for name, content in files.items())

    def packs(self, node, content):
        """The files on the node's disk that have the start of this content."""
        found = []
        for path in (node.data / "sites" / self.backend).glob("*"):
            with suppress(FileNotFoundError):
                if content[:64] in path.read_bytes():
                    found.append(path)
        return found


@pytest.fixture(scope="module")
def three_nodes(shared_cluster):
    """Each test has a backend of its own."""
    names = ["first", "refused", "changes", "history", "forget", "own", "other", "race", "download", "damage", "killed"]
    token = {"name": "ci", "file": "ci.token", "may": ["publish"], "backends": ["own"]}
    for node in shared_cluster.add_nodes():
        node.write("ci.token", CI_SECRET)
    shared_cluster.lengthen_lease()
    shared_cluster.start(
        status={"tokenFile": "admin.token", "tokens": [token]},
        frontends=[{"name": "http", "port": 80, "routes": [{"host": f"{name}.example", "backend": name} for name in names]}],
        backends=[{"name": name, "files": True} for name in names],
    )
    return shared_cluster


@contextmanager
def slow_uploads(cluster):
    """Makes an upload of 12 MiB take two and a half seconds."""
    cluster.client.run("tc", "-batch", "-", stdin="qdisc add dev eth0 root tbf rate 40mbit burst 64k latency 100ms\n").expect()
    try:
        yield
    finally:
        cluster.client.run("tc", "qdisc", "del", "dev", "eth0", "root").expect()


def test_the_first_publish_ends_the_503(three_nodes):
    site, node = Publisher(three_nodes, "first"), three_nodes.nodes[0]
    assert site.get(VIP, "") == 503
    wait("the status to name the command", lambda: "triad publish first" in node.triad("status").out)
    site.run("--status").expect("first has no release yet")
    site.run("--back").expect("no earlier release", code=1)

    files = build(1) | {".well-known/security.txt": b"Contact: us", "empty.txt": b""}
    folder = site.folder(files | {".env": b"PASSWORD=1", ".git/HEAD": b"main"})
    said = site.run(folder, "--note", "v1\x1b[2J").expect("left out names that begin with a dot: .env and .git", "n1, n2 and n3")
    assert site.is_served(files) and "warning" not in said
    assert [site.get(VIP, name) for name in (".env", ".git/HEAD")] == [404, 404]
    for encoding in ENCODINGS:
        with closing(site.request(VIP, "app.js", **{"Accept-Encoding": encoding})) as response:
            assert response.headers["Content-Encoding"] == encoding and decode(encoding, response.read()) == files["app.js"]

    (name,) = re.findall(r"release (\w+) is live", said)
    site.run("--status").expect(name, "current", "v1?[2J")
    status = wait("the release in the status", lambda: name in (text := node.triad("status").out) and text)
    assert "triad publish first" not in status and "\x1b[2J" not in status
    wait("the release in the events", lambda: name in node.triad("events").out)


def test_a_refused_folder_sends_nothing(three_nodes):
    site = Publisher(three_nodes, "refused")
    files = build(1)
    site.run(site.folder({})).expect("has no files", code=1)
    site.run(site.folder(files | {"token.txt": TOKEN.encode()})).expect("token.txt is a copy of a token", code=1)
    key = Path(three_nodes.certify("site", "DNS:site.example")["keyFile"]).read_bytes()
    site.run(site.folder(files | {"key.pem": key})).expect("key.pem is a private key", code=1)
    folder = site.folder(files)
    os.mkfifo(folder / "pipe")
    refusal = site.run(folder, "--json")
    assert refusal.code == 1 and json.loads(refusal.out)["result"] == "refused" and "special file" in refusal.out
    Publisher(three_nodes, "missing").run(folder).expect("missing", "files", code=1)
    assert not any(list(node.data.glob("sites/refused/*")) for node in three_nodes.nodes)

    # On a node, the command also knows that node's secrets. Elsewhere only the nodes do.
    folder, node = site.folder(files | {"key.txt": three_nodes.key.encode()}), three_nodes.nodes[0]
    node.triad("publish", "refused", folder, TRIAD_CONFIG=str(node.file)).expect("key.txt is a copy of a token", code=1)
    site.run(folder).expect("gossip key", code=1)
    assert site.notes() == [] and site.get(VIP, "key.txt") == 503


def test_only_new_content_is_sent(three_nodes):
    site = Publisher(three_nodes, "changes")
    files = build(1, film=3 * MIB)

    def transmitted():
        return json.loads(three_nodes.client.run("ip", "-s", "-j", "link", "show", "eth0").out)[0]["stats64"]["tx"]["bytes"]

    assert site.publish(files)["sentBytes"] > 3 * MIB
    files |= {"index.html": b"changed", "renamed.mp4": files.pop("film.mp4")}
    before = transmitted()
    assert site.publish(files, through=three_nodes.nodes[2:])["sentBytes"] < 1000
    assert transmitted() - before < 100_000
    assert site.is_served(files) and site.get(VIP, "film.mp4") == 404
    again = site.publish(files)
    assert again["sentBytes"] == 0 and len(again["releases"]) == 2


def test_five_releases_are_kept_and_back_goes_further_each_time(three_nodes):
    site = Publisher(three_nodes, "history")
    for version in range(1, 7):
        site.publish(build(version), "--note", f"v{version}")
    assert site.notes() == ["v6", "v5", "v4", "v3", "v2"]
    wait("the oldest to be deleted", lambda: not any(site.packs(node, build(1)["film.mp4"]) for node in three_nodes.nodes))
    for version in (5, 4, 3, 2):
        site.run("--back").expect("is live")
        assert site.is_served(build(version))
    site.run("--back").expect("no earlier release", code=1)
    site.publish(build(7), "--note", "v7")
    site.run("--back").expect()
    assert site.notes() == ["v2"] and site.is_served(build(2))


def test_forget_removes_the_bytes_from_every_disk(three_nodes):
    site = Publisher(three_nodes, "forget")
    leak = random.Random("leak").randbytes(500)
    site.publish(build(1) | {"salaries.pdf": leak})
    site.publish(build(1), "--note", "clean")
    assert all(site.packs(node, leak) for node in three_nodes.nodes)
    site.run("--forget").expect("deleted on n1, n2 and n3")
    assert not any(site.packs(node, leak) for node in three_nodes.nodes)
    assert site.notes() == ["clean"] and site.is_served(build(1))


def test_a_scoped_token_reaches_only_its_own_backend(three_nodes):
    own, other = Publisher(three_nodes, "own", CI_SECRET), Publisher(three_nodes, "other")
    for version in (1, 2):
        other.publish(build(version))
    # The nodes have the same content for the other backend.
    assert own.publish(build(2))["sentBytes"] > len(build(2)["film.mp4"])
    assert own.is_served(build(2)) and "10.80.0.50" in own.json("--status")["releases"][0]["author"]
    mistaken = Publisher(three_nodes, "other", CI_SECRET)
    for word in (own.folder(build(3)), "--status", "--back", "--forget"):
        mistaken.run(word).expect("token ci may publish only own", code=1)
    Publisher(three_nodes, "own", "not-the-right-token").run("--status").expect("token", code=1)
    assert len(other.notes()) == 2 and other.is_served(build(2))


def test_of_two_simultaneous_publishes_one_is_last(three_nodes):
    site = Publisher(three_nodes, "race")
    builds = {name: build(name, film=3 * MIB) for name in ("a", "b")}
    folders = {name: site.folder(files) for name, files in builds.items()}
    pairs = zip(builds, three_nodes.nodes[:2], strict=True)
    commands = [site.spawn(folders[name], "--note", name, through=[node]) for name, node in pairs]
    assert [command.popen.wait(TIMEOUT) for command in commands] == [0, 0]
    notes = site.notes()
    assert sorted(notes) == ["a", "b"] and site.is_served(builds[notes[0]])


def test_a_download_ends_with_the_bytes_of_its_release(three_nodes):
    site = Publisher(three_nodes, "download")
    # More than the buffers of both sockets hold.
    old = build(1, film=16 * MIB)
    site.publish(old)
    with closing(site.request(VIP, "film.mp4")) as response:
        begun = response.read(1000)
        site.publish(build(2))
        site.run("--forget").expect()
        assert site.is_served(build(2)) and not site.packs(three_nodes.owner(), old["film.mp4"])
        assert begun + response.read() == old["film.mp4"]


def overwrite(path, content):
    """Changes a byte of this content within a pack."""
    with path.open("r+b") as file:
        file.seek(file.read().index(content[:64]) + 10)
        file.write(bytes([content[10] ^ 1]))


def test_damaged_and_deleted_content_is_fetched_again(three_nodes):
    site, (first, second, _) = Publisher(three_nodes, "damage"), three_nodes.nodes
    files = build(1)
    site.publish(files)
    overwrite(*site.packs(first, files["film.mp4"]), files["film.mp4"])
    site.packs(second, files["film.mp4"])[0].unlink()
    wait("the repairs", lambda: all(site.packs(node, files["film.mp4"]) for node in (first, second)))
    wait("the repaired files", lambda: site.is_served(files))


@pytest.mark.needs("tc")
def test_a_killed_command_changes_nothing(three_nodes):
    site = Publisher(three_nodes, "killed")
    old, new = build(1), build(2, film=12 * MIB)
    site.publish(old, "--note", "old")
    with slow_uploads(three_nodes):
        command = site.spawn(site.folder(new))
        wait("the upload to begin", lambda: any(site.packs(node, new["film.mp4"]) for node in three_nodes.nodes))
        assert command.stop(signal.SIGKILL) == -signal.SIGKILL
    assert site.notes() == ["old"] and site.is_served(old)
    assert site.publish(new)["sentBytes"] < 12 * MIB and site.is_served(new)


@pytest.mark.needs("tc")
def test_a_publish_outlives_the_leader_and_the_leader_catches_up(cluster, ownership):
    cluster.start(**ONE_SITE)
    site, leader, others = Publisher(cluster), cluster.owner(), cluster.standbys()
    survivors = [node.address for node in others]
    old, new = build(1), build(2, film=12 * MIB)
    site.publish(old, "--note", "old")
    with slow_uploads(cluster):
        command = site.spawn(site.folder(new), "--note", "new", through=[leader, *others])
        wait("the upload to begin", lambda: site.packs(leader, new["film.mp4"]))
        leader.kill()
        assert site.is_served(old, *survivors)
    while command.running:
        for address in survivors:
            # The page is read first, so a switch between the two requests is no mix.
            page, script = site.get(address, ""), site.get(address, "app.js")
            assert (page, script) in [(a["index.html"], b["app.js"]) for a, b in [(old, old), (old, new), (new, new)]]
        time.sleep(0.05)
    assert command.popen.returncode == 0 and site.notes() == ["new", "old"]
    assert site.is_served(new, *survivors)
    wait("the new release at the VIP", lambda: site.is_served(new, VIP))

    leader.start()
    wait("the old leader to fetch the release", lambda: site.is_served(new))


def test_a_node_that_was_off_follows_back_and_forget_and_finds_damage(cluster):
    *others, absent = cluster.start(**ONE_SITE)
    site = Publisher(cluster)
    shared = {"logo.png": random.Random("logo").randbytes(5000)}
    for version in (1, 2):
        site.publish(build(version) | shared)
    absent.process.stop()
    wait("the node to be missed", lambda: all(sum(one["alive"] for one in node.status()["nodes"]) == 2 for node in others))
    site.run("--back").expect()
    assert site.publish(build(3) | shared)["nodes"] == ["n1", "n2"]
    site.run("--forget").expect("stay on n3")
    for pack in site.packs(absent, shared["logo.png"]):
        overwrite(pack, shared["logo.png"])

    absent.start()
    wait("the node to fetch the release", lambda: site.is_served(build(3) | shared))
    wait("old releases to go", lambda: not any(site.packs(absent, build(version)["film.mp4"]) for version in (1, 2)))


def test_one_node_serves_its_releases_after_a_crash(cluster):
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, **ONE_SITE)
    site = Publisher(cluster)
    for version in (1, 2):
        assert site.publish(build(version))["warning"] is None
    node.kill()
    site.run("--status").expect("no answer", code=1)
    node.start()
    wait("the release", lambda: site.is_served(build(2)))
    site.run("--back").expect()
    assert site.is_served(build(1))


def test_the_survivor_of_a_pair_serves_the_release(cluster, ownership):
    prepare(cluster, 2)
    owner, standby = start(cluster, **ONE_SITE)
    site = Publisher(cluster)
    assert site.publish(build(1), through=[standby])["nodes"] == ["n1", "n2"]
    owner.freeze()
    cluster.cable(owner, "down")
    owner.kill()
    wait("the standby to take over", lambda: cluster.owners() == [standby])
    wait("the release at the VIP", lambda: site.is_served(build(1), VIP))


def test_a_witness_stores_nothing(cluster):
    first, second, witness = cluster.add_nodes()
    cluster.config["nodes"][2]["votesOnly"] = True
    cluster.start(**ONE_SITE)
    site = Publisher(cluster)
    result = site.publish(build(1), through=[witness, first, second])
    assert result["nodes"] == ["n1", "n2"] and result["warning"] is None
    second.process.stop()
    wait("the node to be missed", lambda: sum(one["alive"] for one in first.status()["nodes"]) == 2)
    site.run(site.folder(build(2)), through=[witness, first]).expect("warning: only n1 has the release")
    assert site.is_served(build(2), first.address) and not (witness.data / "sites").exists()


def test_a_release_that_would_fill_a_disk_is_refused(cluster):
    *others, small = cluster.add_nodes()
    cluster.config |= ONE_SITE
    for node in cluster.nodes:
        node.configure()
    for node in others:
        node.start()
    mount = f'cd {small.folder}; mkdir data; mount -t tmpfs -o size=140m,mode=700 tmpfs data; exec "$@"'
    small.start("unshare", "--mount", "sh", "-ec", mount, "sh")
    cluster.wait_until_healthy()
    site = Publisher(cluster)
    site.publish(build(1), "--note", "small")
    site.run(site.folder(build(2, film=16 * MIB))).expect("nothing changed", "n3", "free disk space", code=1)
    assert site.notes() == ["small"] and site.is_served(build(1))
    site.publish(build(3))
    assert site.is_served(build(3))


def application(version):
    """Like a bundler's output: a page, a module and a style with fingerprints, and a module that is loaded on demand."""
    page = f"""<!doctype html><link rel="icon" href="data:,"><link rel="stylesheet" href="/assets/style-{version}.css">
        <script type="module" src="/assets/main-{version}.js"></script><body>"""
    main = f"""document.title = "main {version}"; window.load = async name => (await import(`./${{name}}-{version}.js`)).text;"""
    files = {"index.html": page, f"assets/main-{version}.js": main, f"assets/style-{version}.css": f"body {{ order: {version} }}"}
    files |= {f"assets/{name}-{version}.js": f'export const text = "{name} {version}";' for name in ("cart", "help")}
    # The padding makes compression worthwhile.
    return {name: (text + "\n" * 2000).encode() for name, text in files.items()}


@pytest.mark.needs("chromium")
def test_an_open_tab_outlives_a_publish_and_a_failover(cluster):
    cluster.start(**ONE_SITE)
    site = Publisher(cluster)
    site.publish(application(1))
    with cluster.client.entered():
        browser = Browser()
    with closing(browser):
        shown = "[document.title, getComputedStyle(document.body).order]"
        browser.open(f"http://{VIP}/")
        assert browser.run(shown) == ["main 1", "1"]
        site.publish(application(2))
        assert browser.run("load('cart')") == "cart 1"

        owner = cluster.owner()
        owner.kill()
        cluster.owner()
        wait("the VIP to move", lambda: site.is_served(application(2), VIP))
        assert browser.run("load('help')") == "help 1"
        browser.open(f"http://{VIP}/orders/7")
        assert browser.run(shown) == ["main 2", "2"] and browser.run("load('cart')") == "cart 2"
        assert not browser.complaints


def peak_bytes(process):
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.popen.pid}/status").read_text())[0]) << 10


@pytest.mark.slow
def test_a_thousand_files_are_live_in_ten_seconds_and_a_change_in_one(cluster, chance):
    cluster.start(**ONE_SITE)
    site = Publisher(cluster)
    words = [chance.randbytes(chance.randint(1, 5)).hex() for _ in range(5000)]
    files = {f"{number % 30}/{number}.html": " ".join(chance.choices(words, k=8000)).encode()[:50_000] for number in range(1000)}
    folder = site.folder(files)
    for limit in (10, 1):
        files["0/0.html"] += b"changed"
        (folder / "0/0.html").write_bytes(files["0/0.html"])
        begun = time.monotonic()
        site.run(folder).expect()
        seconds = time.monotonic() - begun
        print(f"{seconds:.2f} s of at most {limit}")
        assert seconds < limit
    assert site.is_served(files)


@pytest.mark.slow
def test_a_gibibyte_under_load_causes_no_election_and_no_failed_request(cluster, ownership, chance):
    cluster.start_api()
    routes = [{"host": "site.example", "backend": "site"}]
    frontends = [{"name": "http", "port": 80, "routes": routes, "backend": "api"}]
    cluster.start(frontends=frontends, backends=[*cluster.config["backends"], {"name": "site", "files": True}])
    site, owner = Publisher(cluster), cluster.owner()
    site.publish(build(1, film=8 * MIB))
    folder = site.folder({"index.html": b"large"})
    with (folder / "film.mp4").open("wb") as film, (folder / "table.csv").open("wb") as table:
        for _ in range(896):
            film.write(chance.randbytes(MIB))
        for _ in range(128):
            table.write(chance.randbytes(MIB // 2).hex().encode())
    os.sync()
    term, before = owner.status()["term"], [peak_bytes(node.process) for node in cluster.nodes]

    with cluster.no_request_fails(rate=200):
        begun, peak = time.monotonic(), 0
        command = site.spawn(folder)
        while command.running:
            assert site.get(VIP, "") in (build(1)["index.html"], b"large")
            # A process that has just ended has no memory.
            with suppress(IndexError):
                peak = peak_bytes(command)
            time.sleep(0.1)
        assert command.popen.returncode == 0
    growth = [peak_bytes(node.process) - earlier for node, earlier in zip(cluster.nodes, before, strict=True)]
    print(f"{time.monotonic() - begun:.0f} s; the command took {peak >> 20} MiB, the nodes {max(growth) >> 20} MiB more")
    assert [node.status()["term"] for node in cluster.nodes] == [term] * 3 and cluster.owners() == [owner]
    assert 0 < peak < 128 * MIB and max(growth) < 64 * MIB
    for node in cluster.nodes:
        compare = f"curl -s -H 'Host: site.example' http://{node.address}/film.mp4 | cmp - {folder}/film.mp4"
        cluster.client.run("sh", "-c", compare).expect()
