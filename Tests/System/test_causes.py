"""A site breaks in common ways. Every node names the cause first, and following its advice literally helps."""

import html
import re
import signal
import time
from datetime import UTC, datetime, timedelta

import pytest

from harness import VIP, program, wait
from harness.network import run

pytestmark = [pytest.mark.long, pytest.mark.needs("curl", "openssl")]
SHOPS = {"shop_1": "10.80.0.22", "shop_2": "10.80.0.23"}
ERRORS = "clients of backend shop get errors"
CA = """[ca]\ndefault_ca=own\n[own]\ndatabase={0}/index\nnew_certs_dir={0}\nrand_serial=yes\ndefault_md=sha256\npolicy=any
x509_extensions=names\n[any]\ncommonName=supplied\n[names]\nsubjectAltName=DNS:shop.example\n"""
# Adaptive balancing would avoid the one bad server, and report that instead: see test_adaptive.py.
not_adaptive = pytest.mark.parametrize("shop", [{"adaptive": False}], indirect=True, ids=["not-adaptive"])


@pytest.fixture(autouse=True)
def shop(cluster, tmp_path, request):
    for name, address in SHOPS.items():
        behave(cluster, "fine", name)
        cluster.host(name, address).spawn(name, *program("shop"), address, tmp_path / name)
    for site in ("shop", "other"):
        cluster.certify(site, f"DNS:{site}.example")
    cluster.add_nodes()
    install_certificate(cluster, "shop.crt", "shop.key")
    cluster.config["gossip"] |= {"lease": "1s", "electionTimeout": ["1500ms", "2s"]}
    servers = [{"id": name, "address": f"{address}:8080"} for name, address in SHOPS.items()]
    cluster.start(
        certificates=[{"file": "site.pem"}],
        frontends=[{"name": "https", "port": 443, "tls": True, "backend": "shop"}],
        backends=[{"name": "shop", "check": {"type": "http", "path": "/health"}, "servers": servers}],
        **getattr(request, "param", {}),
    )
    all_is_well(cluster)
    cluster.load("--host", "shop.example", url=f"https://{VIP}/")
    cluster.load("--host", "shop.example", "--new-connections", url=f"https://{VIP}/", rate=10)


def behave(cluster, behaviour, *servers):
    """The servers' health checks pass whatever their behaviour."""
    for server in servers:
        (cluster.folder / server).write_text(behaviour)


def install_certificate(cluster, *files):
    for node in cluster.nodes:
        node.write("site.pem", "".join((cluster.folder / file).read_text() for file in files))


def all_is_well(cluster):
    wait("no problems", lambda: all(node.status().get("problems") == [] for node in cluster.nodes))


def reports_first(node, problem, *details):
    first = (node.status().get("problems") or [""])[0]
    return first.startswith(problem) and all(detail in first for detail in details)


def first_line(node, start, *details):
    """The details of a problem change from second to second."""
    line = node.triad("status").out.split("\n")[0]
    return line if line.startswith(start) and all(detail in line for detail in details) else None


def named(nodes, problem, *details, event="problem"):
    """Waits until the problem comes first on each node: in /status, `triad status` and the page. Returns its line."""
    for node in nodes:
        wait(f"{node} to report {problem!r} with {details}", lambda: reports_first(node, problem, *details))
        line = wait("the same in `triad status`", lambda: first_line(node, f"! {problem}", *details))
        assert problem in html.unescape(re.findall(r'<div class="lead (?:bad|odd)">(.*?)</strong>', node.get(node.url))[0])
        assert f'what="{problem}",kind="' in node.get(f"{node.url}/metrics")
        node.process.wait_for(f" {event}: {problem}")
    return line


def follow_advice(node, line):
    node.triad(*re.findall(r"`triad ([^`]*)`", line)[0].split()).expect()


@not_adaptive
def test_one_server_fails_behind_passing_checks(cluster):
    behave(cluster, "errors", "shop_2")
    line = named(cluster.nodes, ERRORS, "status 500 and above", "(shop_2 ")
    # Half of the requests fail. That is one lasting problem, not one that flaps.
    for _ in range(30):
        assert all(reports_first(node, ERRORS) for node in cluster.nodes)
        time.sleep(0.2)
    follow_advice(cluster.nodes[0], line)
    all_is_well(cluster)
    behave(cluster, "fine", "shop_2")
    cluster.nodes[0].triad("ready", "shop/shop_2").expect()
    all_is_well(cluster)


def test_all_servers_fail_behind_passing_checks(cluster):
    behave(cluster, "errors", *SHOPS)
    named(cluster.nodes, ERRORS, "status 500 and above", "check the servers' logs")
    behave(cluster, "fine", *SHOPS)
    all_is_well(cluster)


@not_adaptive
def test_a_slow_server(cluster):
    behave(cluster, "slow", "shop_1")
    follow_advice(cluster.nodes[0], named(cluster.nodes, "server shop/shop_1 is slow", "its median response time is"))
    all_is_well(cluster)


def test_a_wrong_certificate_and_an_expired_one(cluster, tmp_path):
    install_certificate(cluster, "other.crt", "other.key")
    changed = "certificates have changed and can't be used"
    named(cluster.nodes, changed, "lacks shop.example", "install the right certificate", event="reload")
    for node in cluster.nodes:
        node.process.popen.send_signal(signal.SIGHUP)
    named(cluster.nodes, "most clients of frontend https can't connect", "no certificate covers shop.example any more")

    (tmp_path / "index").touch()
    (tmp_path / "ca.cnf").write_text(CA.format(tmp_path))
    start, end = (f"{datetime.now(UTC) + timedelta(seconds=seconds):%y%m%d%H%M%S}Z" for seconds in (-86_400, 40))
    run(
        "sh",
        "-ec",
        f"""cd {tmp_path}; openssl req -new -key shop.key -subj /CN=shop.example -out brief.csr
        openssl ca -batch -notext -config ca.cnf -selfsign -keyfile shop.key -in brief.csr -out brief.crt \\
            -startdate {start} -enddate {end}""",
    ).expect()
    install_certificate(cluster, "brief.crt", "shop.key")
    named(cluster.nodes, "clients refuse the certificate for shop.example", "expired on", "renew it")
    install_certificate(cluster, "shop.crt", "shop.key")
    all_is_well(cluster)


def test_a_wrong_gossip_key(cluster):
    def restart_with(key):
        n3.process.stop()
        n3.write("gossip.key", key)
        n3.start()

    n1, n2, n3 = cluster.nodes
    restart_with(run(cluster.binary, "keygen").out)
    named([n1, n2], "gossip from node n3 is rejected", "different gossip key", "copy one key file")
    named([n3], "node n3 is cut off from the cluster", "different gossip key", "copy one key file")
    assert not n3.reports(ERRORS)
    restart_with(cluster.key)
    all_is_well(cluster)


def test_a_lost_quorum(cluster):
    n1, n2, n3 = cluster.nodes
    n2.process.kill()
    n3.process.kill()
    follow_advice(
        n1, named([n1], "clients aren't served as far as node n1 knows", "n2 and n3 are unreachable", "start Triad there")
    )
    curl = ["curl", "-sk", "-m", "5", "--resolve", f"shop.example:443:{VIP}", "https://shop.example/"]
    wait("a response", lambda: "welcome" in cluster.client.run(*curl).out)
