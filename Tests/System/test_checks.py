"""Health checks tell working servers from others, in the servers' own protocols and at the port that the file names."""

import pytest

from harness import SERVERS, wait


def start(cluster, checks):
    """Starts one node, with a backend for each entry `NAME: (PORT, CHECK, SERVER_KEYS)`."""
    backends = [
        {"name": name, "check": check, "servers": [{"id": name, "address": f"{SERVERS}:{port}", **keys}]}
        for name, (port, check, keys) in checks.items()
    ]
    (node,) = cluster.add_nodes(1)
    node.configure(vip=None, backends=backends)
    node.start()
    return node


def wait_for_health(node, *, up, down):
    expected = dict.fromkeys(up.split(), "up") | dict.fromkeys(down.split(), "down")
    wait(f"{expected}", lambda: {b["name"]: b["servers"][0]["health"] for b in node.status().get("backends", [])} == expected)


def check(kind, **keys):
    return {"type": kind, "interval": "200ms", "timeout": "10s", **keys}


@pytest.mark.needs("openssl")
def test_ports_steps_handshakes_and_servers_without_a_check(cluster):
    cluster.start_api()
    files = cluster.certify("site", "DNS:shop.example")
    cluster.servers.spawn("tls", "openssl", "s_server", "-www", "-port", "443", "-cert", files["file"], "-key", files["keyFile"])
    request = {"send": "GET / HTTP/1.1\r\nHost: a\r\n\r\n", "receive": "200 OK"}
    node = start(
        cluster,
        {
            "api": (8081, False, {}),
            "unchecked": (9, check("http"), {"check": False}),
            "port": (9, check("http"), {"check": {"port": 8080}}),
            "closed": (8080, check("http"), {"check": {"port": 9}}),
            "slow": (8080, check("http", path="/slow?bytes=10&seconds=1", sameContent=True), {}),
            "steps": (8080, check("tcp", steps=[request, {"receive": "API #"}, request]), {}),
            "tls": (443, check("tls"), {}),
            "verified": (443, check("tls", tls={"caFile": files["file"], "name": "shop.example"}), {}),
            "misnamed": (443, check("tls", tls={"caFile": files["file"], "name": "blog.example"}), {}),
            "cleartext": (8080, check("tls"), {}),
        },
    )
    wait_for_health(node, up="api unchecked port slow steps tls verified", down="closed misnamed cleartext")
    # A server without a check is used as soon as it listens, even after failed requests.
    cluster.client.run("curl", "-si", f"http://{node.address}/").expect("502")
    cluster.start_api(2, port=8081)
    wait("the server to listen", lambda: cluster.client.get(f"http://{SERVERS}:8081/"))
    assert cluster.serves(node.address)


@pytest.mark.needs("dnsmasq")
def test_dns(cluster):
    options = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/example/ --host-record=shop.example,192.0.2.1"
    server = cluster.servers.spawn("dnsmasq", "dnsmasq", *options.split())
    node = start(
        cluster,
        {
            "api": (53, check("dns"), {}),
            "udp": (53, check("dns", query="shop.example"), {}),
            "tcp": (53, check("dns", query="shop.example", transport="tcp"), {}),
            "missing": (53, check("dns", query="blog.example"), {}),
        },
    )
    wait_for_health(node, up="api udp tcp", down="missing")
    wait("the reason", lambda: "DNS: NXDOMAIN for blog.example" in node.triad("status").out)
    server.kill()
    wait_for_health(node, up="", down="api udp tcp missing")


def start_pinging(cluster, *wrapper):
    """Starts one node with ICMP checks of two addresses to which it has no route."""
    (node,) = cluster.add_nodes(1)
    servers = [{"id": "four", "address": "10.9.0.1:8080"}, {"id": "six", "address": "[fd09::1]:8080"}]
    node.configure(vip=None, backends=[{"name": "api", "check": check("icmp"), "servers": servers}])
    node.run("sh", "-c", "echo 1 0 >/proc/sys/net/ipv4/ping_group_range").expect()
    node.start(*wrapper)
    return node


def wait_for_status(node, *texts):
    """Waits until `triad status` prints all texts, with one space between its columns."""
    wait(f"{texts}", lambda: (shown := " ".join(node.triad("status").text.split())) and all(text in shown for text in texts))


def test_icmp(cluster):
    node = start_pinging(cluster)
    wait_for_status(node, "api/four is down: network unreachable", "api/six is down: network unreachable")
    node.ip("address add 10.9.0.1/32 dev lo", "address add fd09::1/128 dev lo nodad")
    wait_for_status(node, "api/four is up: echo answered in", "api/six is up: echo answered in")
    node.ip("address del fd09::1/128 dev lo")
    wait_for_status(node, "api/four 10.9.0.1:8080 up", "api/six [fd09::1]:8080 down")


def test_a_node_that_may_not_ping_names_the_remedy(cluster):
    node = start_pinging(cluster, "setpriv", "--bounding-set=-net_raw", "--inh-caps=-net_raw")
    remedy = "give the process CAP_NET_RAW, or include its group in the sysctl net.ipv4.ping_group_range"
    wait_for_status(node, f"this node checks none of its servers: {remedy}")
    wait_for_status(node, f"not checked: socket: Operation not permitted: {remedy}")
    node.process.wait_for('backend api, check.type "icmp": no echo can be sent')
    node.process.wait_for(remedy)


@pytest.mark.slow
@pytest.mark.needs("slapd")
def test_ldap(cluster, tmp_path):
    cluster.start_api()
    for port, settings in {389: "", 390: "disallow bind_anon\n"}.items():
        (file := tmp_path / f"{port}.conf").write_text(settings)
        cluster.servers.spawn(f"slapd{port}", "slapd", "-d", "stats", "-f", file, "-h", f"ldap://{SERVERS}:{port}")
    node = start(cluster, {name: (port, check("ldap"), {}) for name, port in {"api": 389, "strict": 390, "web": 8080}.items()})
    wait_for_health(node, up="api strict", down="web")
    wait("a clean logout", lambda: "UNBIND" in (tmp_path / "slapd389.log").read_text())
