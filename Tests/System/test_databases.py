"""The recipes in cluster/docs/databases.md work with real Patroni, Galera and Sentinel. `-rP` prints a comparison."""

import itertools
import json
import re
import socket
import threading
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest

from harness import ROOT, wait
from harness.cluster import VIP
from harness.manual import parse

pytestmark = pytest.mark.slow

# PostgreSQL and Galera's rsync don't work as root. In a user namespace they have another name, and can use the test's directory.
UNPRIVILEGED = ["unshare", "--map-user=daemon", "--map-group=daemon"]


def recipe(heading, language="json5"):
    """The section's code block, with the addresses of the test's network."""
    section = (ROOT / "cluster/docs/databases.md").read_text().split(f"\n## {heading}\n")[1]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)[0].replace("10.0.0.", "10.80.0.")


def start_triad(cluster, heading):
    for node in cluster.add_nodes():
        node.configure(**parse(recipe(heading)))
        node.start()
    wait("a selected server", lambda: all("selected" in node.status().get("backends", [{}])[0] for node in cluster.nodes))
    return cluster.owner()


def states(node):
    return {server["id"]: server["idle"] or server["health"] for server in node.servers()}


@pytest.fixture
def hosts(cluster):
    return {name: cluster.host(name, f"10.80.0.{21 + number}") for number, name in enumerate("abc")}


class Pool:
    """Clients that keep writing, and reconnect after an error. `connect` yields a function that writes and names the server."""

    def __init__(self, cluster, connect):
        self.connect, self.stopped = connect, threading.Event()
        # For each connection, its successful writes: the server, and when the write began and ended.
        self.sessions = []
        with cluster.client.entered():
            for _ in range(3):
                threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        while not self.stopped.wait(0.05):
            with suppress(Exception), self.connect() as write:
                self.sessions.append(writes := [])
                while not self.stopped.wait(0.05):
                    began = time.monotonic()
                    writes.append((write(), began, time.monotonic()))

    def wait_for(self, server):
        """Waits until ten new writes have succeeded, the last ones on this server."""
        since = time.monotonic()
        wait(f"writes to {server}", lambda: [name for name, began, _ in self.writes() if began > since][-10:] == [server] * 10)

    def writes(self):
        return sorted((write for session in list(self.sessions) for write in list(session)), key=lambda write: write[2])

    def longest_pause(self, since):
        ends = [since] + [ended for _, _, ended in self.writes() if ended > since]
        return max(later - earlier for earlier, later in itertools.pairwise(ends))

    def assert_one_server_at_a_time(self):
        """A session was certainly open from the end of its first write to the start of its last."""
        spans = [(session[0][0], session[0][2], session[-1][1]) for session in self.sessions if len(session) > 1]
        for (one, start, end), (other, other_start, other_end) in itertools.combinations(spans, 2):
            assert one == other or end < other_start or other_end < start, f"{one} and {other} had sessions at once"

    def close(self):
        self.stopped.set()


HAPROXY = """
defaults
  mode tcp
  timeout connect 4s
  timeout client 30m
  timeout server 30m
listen postgresql
  bind :5432
  option httpchk GET /primary
  default-server check port 8008 inter {interval} rise {rise} fall {fall} on-marked-down shutdown-sessions
  server a 10.80.0.21:5432
  server b 10.80.0.22:5432
  server c 10.80.0.23:5432
"""


def start_patroni(host, folder):
    settings = {
        "scope": "db",
        "name": host.name,
        "restapi": {"listen": f"{host.address}:8008", "connect_address": f"{host.address}:8008"},
        "etcd3": {"host": "10.80.0.30:2379"},
        "bootstrap": {"dcs": {"ttl": 30, "loop_wait": 2}, "initdb": ["no-sync"]},
        "postgresql": {
            "listen": f"{host.address}:5432",
            "connect_address": f"{host.address}:5432",
            "data_dir": f"{folder}/{host.name}",
            "bin_dir": str(max(Path("/usr/lib/postgresql").glob("*/bin"))),
            "pgpass": f"{folder}/{host.name}.pgpass",
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB"},
            "pg_hba": ["host all all 10.80.0.0/24 trust", "host replication all 10.80.0.0/24 trust"],
            "basebackup": {"checkpoint": "fast"},
        },
    }
    (file := folder / f"{host.name}.yml").write_text(json.dumps(settings))
    host.spawn(f"patroni-{host.name}", *UNPRIVILEGED, "patroni", file)
    return file


@pytest.mark.needs("patroni", "etcd", "pg_ctlcluster", "haproxy")
def test_patroni(cluster, hosts, tmp_path):
    psycopg2 = pytest.importorskip("psycopg2")
    url = "http://10.80.0.30:2379"
    options = ["--data-dir", tmp_path / "etcd", "--listen-client-urls", url, "--advertise-client-urls", url]
    cluster.host("etcd", "10.80.0.30").spawn("etcd", "etcd", *options, ETCD_UNSUPPORTED_ARCH="arm64")
    file = start_patroni(hosts["a"], tmp_path)
    wait("a primary", lambda: '"primary"' in cluster.client.get("http://10.80.0.21:8008/"))
    for name in "bc":
        start_patroni(hosts[name], tmp_path)

    def has_replicas():
        return cluster.client.get("http://10.80.0.21:8008/cluster").count('"streaming"') == 2

    wait("two replicas", has_replicas)
    node = start_triad(cluster, "PostgreSQL with Patroni")
    check = dict(re.findall(r'(interval|rise|fall): "?(\w+)', recipe("PostgreSQL with Patroni")))
    (tmp_path / "haproxy.cfg").write_text(HAPROXY.format(**check))
    cluster.host("haproxy", "10.80.0.40").spawn("haproxy", "haproxy", "-db", "-f", tmp_path / "haproxy.cfg")
    names = {host.address: name for name, host in hosts.items()}
    hosts["a"].run("psql", "-h", "10.80.0.21", "-U", "postgres", "-c", "CREATE TABLE writes (server inet)").expect()

    @contextmanager
    def connect(address):
        with closing(psycopg2.connect(host=address, user="postgres")) as connection:
            connection.autocommit, cursor = True, connection.cursor()

            def write():
                cursor.execute("INSERT INTO writes VALUES (inet_server_addr()) RETURNING host(server)")
                return names[cursor.fetchone()[0]]

            yield write

    with (
        closing(Pool(cluster, lambda: connect(VIP))) as triad,
        closing(Pool(cluster, lambda: connect("10.80.0.40"))) as haproxy,
    ):
        for old, new in itertools.pairwise("abca"):
            wait("two replicas", has_replicas)
            wait("two standbys", lambda old=old: states(node) == dict.fromkeys(hosts, "standby") | {old: "up"})
            triad.wait_for(old)
            haproxy.wait_for(old)
            since = time.monotonic()
            cluster.client.run("patronictl", "-c", file, "switchover", "--candidate", new, "--force").expect("Successfully")
            triad.wait_for(new)
            haproxy.wait_for(new)
            pauses = f"{triad.longest_pause(since):.2f} s behind Triad, {haproxy.longest_pause(since):.2f} s behind haproxy"
            print(f"switchover from {old} to {new}: writes stopped for {pauses}")
    triad.assert_one_server_at_a_time()


def start_galera(host, folder, *options):
    data = folder / host.name
    install = ["--no-defaults", f"--datadir={data}", "--skip-test-db", "--auth-root-authentication-method=normal"]
    host.run(*UNPRIVILEGED, "mariadb-install-db", *install).expect()
    settings = f"""--no-defaults --datadir={data} --socket={data}.sock --skip-name-resolve --binlog-format=ROW
        --innodb-buffer-pool-size=16M --innodb-log-file-size=8M --wsrep-on --wsrep-provider=/usr/lib/galera/libgalera_smm.so
        --wsrep-provider-options=gcache.size=8M --wsrep-node-name={host.name} --wsrep-node-address={host.address}
        --wsrep-cluster-address=gcomm://10.80.0.21,10.80.0.22,10.80.0.23 --wsrep-sst-method=rsync"""
    host.spawn(f"mariadb-{host.name}", *UNPRIVILEGED, "mariadbd", *settings.split(), *options)
    wait(f"{host} to join", lambda: "Synced" in query(host, folder, "SHOW STATUS LIKE 'wsrep_local_state_comment'").out)


def query(host, folder, statements):
    return host.run("mariadb", "--no-defaults", f"--socket={folder / host.name}.sock", "-e", statements)


@pytest.mark.needs("mariadbd", "mariadb", "rsync", "lsof", "socat")
def test_galera(cluster, hosts, tmp_path):
    pymysql = pytest.importorskip("pymysql")
    for name, host in hosts.items():
        start_galera(host, tmp_path, *["--wsrep-new-cluster"] * (name == "a"))
        # The client's own file overrides the distribution's socket.
        (home := tmp_path / f"home-{name}").mkdir()
        (home / ".my.cnf").write_text(f"[client]\nsocket={tmp_path / name}.sock\n")
        host.spawn(f"check-{name}", "sh", "-c", recipe("MariaDB with Galera", "sh"), HOME=str(home))
    setup = "CREATE DATABASE app; CREATE TABLE app.writes (id SERIAL, server TEXT); CREATE USER app; GRANT ALL ON app.* TO app"
    query(hosts["a"], tmp_path, setup).expect()
    node = start_triad(cluster, "MariaDB with Galera")

    @contextmanager
    def connect():
        with pymysql.connect(host=VIP, user="app", database="app", autocommit=True) as connection:
            cursor = connection.cursor()

            def write():
                cursor.execute("INSERT INTO writes (server) VALUES (@@wsrep_node_name) RETURNING server")
                return cursor.fetchone()[0]

            yield write

    with closing(Pool(cluster, connect)) as pool:
        pool.wait_for("a")
        # The server leaves the Galera cluster, and still accepts connections.
        query(hosts["a"], tmp_path, "SET GLOBAL wsrep_provider_options='gmcast.isolate=1'").expect()
        pool.wait_for("b")
        query(hosts["a"], tmp_path, "SET GLOBAL wsrep_provider_options='gmcast.isolate=0'").expect()
        wait("a to be a standby", lambda: states(node) == {"a": "standby", "b": "up", "c": "standby"})
        pool.wait_for("b")
        node.triad("drain", "db/b").expect()
        pool.wait_for("a")
    pool.assert_one_server_at_a_time()


@pytest.mark.needs("redis-server", "redis-cli")
def test_redis_with_sentinel(cluster, hosts, tmp_path):
    def start_redis(name, *options):
        (folder := tmp_path / name).mkdir(exist_ok=True)
        common = ["--protected-mode", "no", "--dir", folder, "--save", "", "--repl-diskless-sync-delay", "0"]
        return hosts[name].spawn(f"redis-{name}", "redis-server", *common, "--dbfilename", name, *options)

    master = start_redis("a")
    start_redis("b", "--replicaof", "10.80.0.21", "6379", "--replica-priority", "1")
    start_redis("c", "--replicaof", "10.80.0.21", "6379")
    wait("two replicas", lambda: hosts["a"].run("redis-cli", "info", "replication").out.count("state=online") == 2)
    for name, host in hosts.items():
        lines = ["protected-mode no", "sentinel monitor db 10.80.0.21 6379 2", "sentinel down-after-milliseconds db 3000"]
        (file := tmp_path / f"sentinel-{name}.conf").write_text("\n".join([*lines, "sentinel failover-timeout db 10000\n"]))
        host.spawn(f"sentinel-{name}", "redis-server", file, "--sentinel")
    for host in hosts.values():
        wait("the sentinels", lambda host=host: "slaves=2,sentinels=3" in host.run("redis-cli", "-p", "26379", "info").out)
    node = start_triad(cluster, "Redis with Sentinel")

    @contextmanager
    def connect():
        with socket.create_connection((VIP, 6379)) as connection, connection.makefile() as replies:

            def write():
                connection.sendall(b"INCR writes\r\nCONFIG GET dbfilename\r\n")
                assert replies.readline().startswith(":")
                return [replies.readline() for _ in range(5)][-1].strip()

            yield write

    with closing(Pool(cluster, connect)) as pool:
        pool.wait_for("a")
        master.kill()
        pool.wait_for("b")
        since = time.monotonic()
        # The former master returns as a master.
        start_redis("a")
        wait("its demotion", lambda: "role:slave" in hosts["a"].run("redis-cli", "info", "replication").out)
        wait("two standbys", lambda: states(node) == {"a": "standby", "b": "up", "c": "standby"})
        pool.wait_for("b")
    assert {name for name, began, _ in pool.writes() if began > since} == {"b"}
    pool.assert_one_server_at_a_time()
