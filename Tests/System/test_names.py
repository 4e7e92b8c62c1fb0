"""Servers that are given by name, while the names change, resolve to dead addresses or don't resolve."""

import socket
import struct
import time

from harness import VIP, program, wait

A, B, C = (f"10.80.0.{number}" for number in (21, 22, 23))
CHECK = {"type": "http", "path": "/health", "interval": "1s", "fall": 5}


def healthy(node, backend):
    return {server["address"].split(":")[0] for server in node.servers(backend) if server["health"] == "up"}


def test_no_request_fails_while_names_change(cluster, tmp_path):
    hosts = tmp_path / "hosts"
    own_hosts_file = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', hosts]

    def resolve(**names):
        lines = [f"{address} {name}.test\n" for name, addresses in names.items() for address in addresses]
        hosts.write_text("127.0.0.1 localhost\n" + "".join(lines))

    def everywhere(backend, *addresses):
        wait(f"{addresses} in {backend}", lambda: all(healthy(node, backend) == set(addresses) for node in nodes))

    cluster.servers.ip(f"address add {B}/24 dev eth0", f"address add {C}/24 dev eth0")
    for number, address in enumerate((A, B, C), 1):
        cluster.start_api(number, address=address)
    resolve(api=[A], web=[A, B])
    cluster.config["frontends"][0]["rules"] = [{"path": "/web", "stripPath": "/web", "backend": "web"}]
    backends = [
        {"name": "api", "check": CHECK, "servers": [{"id": "a", "address": "api.test:8080"}]},
        {"name": "web", "check": CHECK, "discover": {"name": "web.test", "port": 8080}},
    ]
    n1, n2, _ = nodes = cluster.add_nodes()
    for node in nodes:
        node.configure(vip=None, backends=backends)
        node.start(*own_hosts_file)
    everywhere("api", A)
    everywhere("web", A, B)
    term = n1.status()["term"]
    with cluster.no_request_fails(*(f"http://{node.address}{path}" for node in nodes for path in ("/", "/web")), rate=20):
        resolve(api=[C], web=[B, C, *(f"127.9.2.{number}" for number in range(1, 101))])
        everywhere("api", C)
        everywhere("web", B, C)
        resolve()
        wait("a failed lookup", lambda: n1.reports("api.test"))
        time.sleep(4)
    assert {node.status()["term"] for node in nodes} == {term}
    n2.process.kill()
    n2.start(*own_hosts_file)
    wait("a node that starts without a resolver to serve", lambda: cluster.serves(n2.address))


def test_configured_name_servers(cluster, tmp_path):
    def record(name, kind, *values):
        (tmp_path / "new").write_text(" ".join(value.hex() for value in values))
        (tmp_path / "new").rename(tmp_path / f"{name}.{kind}")

    def srv(priority, weight, host):
        return struct.pack(">HHH", priority, weight, 8080) + b"\1" + host + b"\4test\0"

    def servers():
        return {(one["address"].split(":")[0], one["weight"], one["backup"]) for one in node.servers("web")}

    for name, address in zip("abc", (A, B, C), strict=True):
        record(f"{name}.test", 1, socket.inet_aton(address))
    record("_web._tcp.test", 33, srv(1, 10, b"a"), srv(1, 30, b"b"), srv(2, 5, b"c"))
    record("many.test", 1, *(bytes([127, 9, 4, number]) for number in range(1, 201)))
    cluster.servers.spawn("dns", *program("name_server"), tmp_path).wait_for("ready")
    backends = [
        {"name": "api", "servers": [{"id": f"s{number}", "address": f"s{number}.silent.test:80"} for number in range(30)]},
        {"name": "web", "discover": {"name": "_web._tcp.test"}},
        {"name": "many", "discover": {"name": "many.test", "port": 8080}},
    ]
    (node,) = cluster.add_nodes(1)
    # The first name server is not running.
    node.configure(vip=None, backends=backends, resolvers={"servers": ["127.0.0.1:53", f"{A}:53"]})
    node.start()
    wait("weights and backups from SRV records", lambda: servers() == {(A, 10, False), (B, 30, False), (C, 5, True)})
    wait("a response that needs TCP", lambda: len(node.servers("many")) == 200)
    record("a.test", 1, socket.inet_aton("10.80.0.29"))
    wait("a new address while thirty other lookups get no response", lambda: ("10.80.0.29", 10, False) in servers())


def test_long_lists_are_complete_and_survive_a_frozen_tcp_connection(cluster, tmp_path):
    def counts():
        return {len(node.servers(backend["name"])) for node in nodes for backend in backends}

    def publish(count):
        addresses = " ".join(bytes([127, 9, 4, number]).hex() for number in range(1, count + 1))
        services = " ".join((struct.pack(">HHH", 1, 1, 1_000 + port) + b"\1a\4test\0").hex() for port in range(count))
        files = {"many.test.1": addresses, "web.consul.1": addresses, "_web._tcp.consul.33": services, "a.test.1": "7f090501"}
        for name, text in files.items():
            (tmp_path / "new").write_text(text)
            (tmp_path / "new").rename(tmp_path / name)

    publish(70)
    cluster.servers.spawn("dns", *program("name_server"), tmp_path).wait_for("ready")
    sources = [{"name": "many.test", "port": 80}, {"name": "web.consul", "port": 81}, {"name": "_web._tcp.consul"}]
    backends = [{"name": name, "discover": source} for name, source in zip(("api", "a", "srv"), sources, strict=True)]
    # Two clusters of one node: the first has `resolvers`, and the second uses resolv.conf.
    n1, n2 = nodes = cluster.add_nodes(2)
    n1.configure(nodes=cluster.members([n1]), vip=None, backends=backends, resolvers={"servers": [f"{A}:53"]})
    n1.start()
    n2.configure(nodes=cluster.members([n2]), vip=None, backends=backends)
    n2.write("resolv.conf", f"nameserver {A}\n")
    n2.start("unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"', n2.folder / "resolv.conf")
    # Collecting 70 servers from random subsets would take about five minutes.
    wait("all servers", lambda: counts() == {70})
    (tmp_path / "freeze").touch()
    wait("a warning", lambda: all(node.reports("many.test") for node in nodes))
    wait("a message that names TCP", lambda: n1.reports("many.test", "too long for UDP"))
    wait("a warning about the unconfirmed subset", lambda: n1.reports("web.consul may be missing", "TCP"))
    publish(71)
    (tmp_path / "freeze").unlink()
    wait("the new server", lambda: counts() == {71})


def test_a_silent_first_resolver_and_unusable_srv_records(cluster, tmp_path):
    def srv(port, host):
        return (struct.pack(">HHH", 1, 1, port) + b"\1" + host + b"\4test\0").hex()

    (tmp_path / "a.test.1").write_text("7f090501")
    (tmp_path / "_web._tcp.test.33").write_text(" ".join([srv(80, b"x"), *(srv(1_000 + port, b"a") for port in range(20))]))
    (tmp_path / "_zero._tcp.test.33").write_text(srv(0, b"a"))
    cluster.servers.spawn("dns", *program("name_server"), tmp_path).wait_for("ready")
    backends = [
        {"name": "api", "discover": {"name": "_web._tcp.test"}},
        {"name": "zero", "discover": {"name": "_zero._tcp.test"}},
    ]
    (node,) = cluster.add_nodes(1)
    with cluster.servers.entered():
        silent = socket.socket(type=socket.SOCK_DGRAM)
    with silent:
        silent.bind(("", 5353))
        node.configure(vip=None, backends=backends, resolvers={"servers": [f"{A}:5353", f"{A}:53"]})
        node.start()
        # Waiting for the first resolver in each query would take minutes.
        wait("all servers", lambda: len(node.servers("api")) == 20)
        wait("a warning about the target", lambda: node.reports("_web._tcp.test", "x.test doesn't resolve"))
        wait("a warning about the port", lambda: node.reports("_zero._tcp.test", "port 0"))


def test_only_a_negative_response_removes_the_last_address(cluster, tmp_path):
    def publish(name, *addresses):
        (tmp_path / "new").write_text(" ".join(socket.inet_aton(address).hex() for address in addresses))
        (tmp_path / "new").rename(tmp_path / f"{name}.1")

    def everywhere(backend, *addresses):
        return all({one["address"].split(":")[0] for one in node.servers(backend)} == set(addresses) for node in nodes)

    pool = [f"127.9.6.{number}" for number in range(1, 7)]
    publish("api.test", A)
    publish("web.test", A)
    publish("pool.rotating.test", *pool)
    cluster.start_api()
    cluster.servers.spawn("dns", *program("name_server"), tmp_path).wait_for("ready")
    backends = [
        {"name": "api", "servers": [{"id": "a", "address": "api.test:8080"}]},
        {"name": "web", "discover": {"name": "web.test", "port": 8080}},
        {"name": "pool", "discover": {"name": "pool.rotating.test", "port": 8080}},
    ]
    # Two clusters of one node: the first has `resolvers`, and the second uses resolv.conf.
    n1, n2 = nodes = cluster.add_nodes(2)
    n1.configure(nodes=cluster.members([n1]), vip=None, backends=backends, resolvers={"servers": [f"{A}:53"]})
    n1.start()
    n2.configure(nodes=cluster.members([n2]), vip=None, backends=backends)
    n2.write("resolv.conf", f"nameserver {A}\n")
    n2.start("unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"', n2.folder / "resolv.conf")
    wait("all servers", lambda: everywhere("api", A) and everywhere("web", A) and everywhere("pool", *pool))

    (tmp_path / "fail").touch()
    wait("a failed lookup", lambda: all(node.reports("web.test can't be looked up") for node in nodes))
    (tmp_path / "fail").unlink()
    (tmp_path / "api.test.1").unlink()
    publish("web.test")
    publish("pool.rotating.test", *pool[1:])
    wait("NXDOMAIN and no data", lambda: everywhere("api") and everywhere("web") and everywhere("pool", *pool[1:]))
    assert all(node.reports("api.test has no address") and not cluster.serves(node.address) for node in nodes)
    for node in nodes:
        assert node.process.output.count("no name resolves to pool/") == 1
    publish("api.test", A)
    wait("the server to return", lambda: all(cluster.serves(node.address) for node in nodes))


def test_a_single_backend_sends_no_client_to_a_withdrawn_address(cluster, tmp_path):
    def reaches(port):
        try:
            with cluster.client.entered(), socket.create_connection((VIP, port), 1) as client:
                client.sendall(b"GET / HTTP/1.0\r\n\r\n")
                return b" 200 " in client.recv(99)
        except OSError:
            return False

    def publish(address):
        (tmp_path / "new").write_text(socket.inet_aton(address).hex())
        (tmp_path / "new").rename(tmp_path / "db.test.1")

    publish(A)
    cluster.start_api()
    cluster.servers.spawn("dns", *program("name_server"), tmp_path).wait_for("ready")
    backends = [
        {"name": "db", "balance": "single", "servers": [{"id": "a", "address": "db.test:8080"}]},
        {"name": "found", "balance": "single", "discover": {"name": "db.test", "port": 8080}},
        {"name": "other", "discover": {"name": "db.test", "port": 9}},
    ]
    frontends = [
        {"name": "proxy", "port": 1, "mode": "tcp", "backend": "db"},
        {"name": "kernel", "port": 2, "mode": "tcp", "backend": "db", "forward": "kernel"},
        {"name": "found", "port": 3, "mode": "tcp", "backend": "found"},
    ]
    ports = [frontend["port"] for frontend in frontends]
    [node] = cluster.add_nodes(1)
    node.configure(frontends=frontends, backends=backends, resolvers={"servers": [f"{A}:53"]})
    node.start()
    wait("the server", lambda: all(map(reaches, ports)))

    (tmp_path / "db.test.1").unlink()
    wait("the status to say so", lambda: node.triad("status").text.count("no server gets clients") == 2)
    assert not any(map(reaches, ports))
    assert sum("db.test has no address" in problem for problem in node.status()["problems"]) == 1

    publish(A)
    wait("the server to return", lambda: all(map(reaches, ports)))
    # Nothing listens at the new address, so no other server can be selected.
    publish("127.9.6.1")
    wait("the status to say so", lambda: "found: no server gets clients" in node.triad("status").text)
    assert not any(map(reaches, ports))
