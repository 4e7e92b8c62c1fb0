"""HTTPS frontends serve other clients while some are abusive, and work with OpenSSL 4 in FIPS mode."""

import re
from pathlib import Path

import pytest

from harness import ROOT, SERVERS, program, wait
from harness.network import run
from test_first_mistakes import PORTS, start_nginx

# Five hundred unfinished handshakes take about 2 MB.
GROWTH_MAX_KB = 64 * 1024
SECONDS = "4"


@pytest.mark.needs("openssl", "curl")
@pytest.mark.parametrize("abuse", ["half_open", "garbage", "oversized", "handshakes", "new_keys", "renegotiations"])
def test_other_clients_are_served(cluster, abuse):
    def memory_kb():
        return int(re.findall(r"VmRSS:\s+(\d+)", Path(f"/proc/{node.process.popen.pid}/status").read_text())[0])

    cluster.start_api()
    https = {"name": "https", "port": 443, "backend": "api", "tls": {"defaultCertificate": "shop.example"}}
    certificates = [cluster.certify("site", "DNS:shop.example")]
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, workers=1, certificates=certificates, frontends=[https])
    cluster.client.run("curl", "-sk", f"https://{node.address}/").expect("API #1")
    before = memory_kb()
    abusers = cluster.client.spawn(abuse, *program("tls_clients"), abuse, node.address, SECONDS)
    served, failed, _ = cluster.client.run(*program("tls_clients"), "visitor", node.address, SECONDS).expect().split()
    assert memory_kb() - before < GROWTH_MAX_KB
    assert abusers.popen.wait() == 0
    assert int(served) > 10 and failed == "0"
    wait("all connections to end", lambda: "\ntriad_client_connections 0\n" in node.get(f"{node.url}/metrics"))


@pytest.mark.needs("openssl", "gcc")
def test_a_node_in_fips_mode_serves_https_shares_tickets_and_joins(cluster, tmp_path):
    def connect(node, *options):
        return cluster.client.run("openssl", "s_client", "-tls1_2", "-connect", f"{node.address}:443", *options).text

    def resumes(first, second):
        connect(first, "-sess_out", tmp_path / "session")
        return "Reused," in connect(second, "-sess_in", tmp_path / "session")

    # Triad finds an unusable libssl.so.3, and a libssl.so.4 that wraps the system's library.
    real = Path(run("gcc", "-print-file-name=libssl.so.3").out.strip()).resolve()
    link = f"-Wl,--no-as-needed,--disable-new-dtags,-rpath,{real.parent}"
    run(
        "gcc", "-shared", "-fPIC", ROOT / "Tests/System/programs/fips_openssl.c", link, real, "-o", tmp_path / "libssl.so.4"
    ).expect()
    (tmp_path / "libcrypto.so.4").symlink_to("libssl.so.4")
    (tmp_path / "libssl.so.3").touch()
    cluster.start_api()
    https = {"name": "https", "port": 443, "backend": "api", "tls": {"defaultCertificate": "shop.example"}}
    cluster.config |= {"vip": None, "certificates": [cluster.certify("site", "DNS:shop.example")], "frontends": [https]}
    fips, usual, _ = cluster.add_nodes()
    for node in cluster.nodes:
        node.configure()
        node.start(**{"LD_LIBRARY_PATH": str(tmp_path)} if node is fips else {})
    cluster.wait_until_healthy()
    assert "Temp Key: ECDH, prime256v1" in connect(fips) and "Temp Key: X25519" in connect(usual)
    wait("a session to be resumed on the other node", lambda: resumes(fips, usual))
    # Both sides of `triad join` fall back to P-256.
    for number, (node, environment) in enumerate([(fips, {}), (usual, {"LD_LIBRARY_PATH": str(tmp_path)})], 4):
        code = wait("a join code", lambda node=node: node.triad("invite").out).split()[-1]
        machine = cluster.host(f"n{number}", f"10.80.0.{10 + number}")
        machine.run(cluster.binary, "join", code, "--directory", tmp_path / machine.name, **environment).expect("is node n")


@pytest.mark.needs("openssl")
def test_a_missing_fips_module_is_not_blamed_on_the_key(cluster, tmp_path):
    (tmp_path / "fips.cnf").write_text("openssl_conf = all\n[all]\nalg_section = only\n[only]\ndefault_properties = fips=yes\n")
    https = {"name": "https", "port": 443, "backend": "api", "tls": {"defaultCertificate": "shop.example"}}
    cluster.config |= {"vip": None, "certificates": [cluster.certify("site", "DNS:shop.example")], "frontends": [https]}
    (node,) = cluster.add_nodes(1)
    node.configure()
    node.run(cluster.binary, "check", node.file, OPENSSL_CONF=str(tmp_path / "fips.cnf")).expect("FIPS module", code=1)


@pytest.mark.needs("openssl")
def test_a_ticket_does_not_bring_back_a_cipher(cluster, tmp_path):
    def connect(port, *options):
        return cluster.client.run("openssl", "s_client", "-connect", f"{node.address}:{port}", *options).text

    strict = {"ciphers": ["ECDHE-ECDSA-AES256-GCM-SHA384"], "cipherSuites": ["TLS_CHACHA20_POLY1305_SHA256"]}
    frontends = [{"name": f"p{port}", "port": port, "backend": "api", "tls": tls} for port, tls in [(443, True), (444, strict)]]
    cluster.start_api()
    certificates = [cluster.certify("site", "DNS:shop.example")]
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, certificates=certificates, frontends=frontends)
    connect(443, "-tls1_2", "-sess_out", tmp_path / "session")
    assert "Reused, TLSv1.2, Cipher is ECDHE-ECDSA-AES128" in connect(443, "-tls1_2", "-sess_in", tmp_path / "session")
    assert "New, TLSv1.2, Cipher is ECDHE-ECDSA-AES256" in connect(444, "-tls1_2", "-sess_in", tmp_path / "session")
    assert "Cipher is TLS_CHACHA20_POLY1305_SHA256" in connect(444)


@pytest.mark.needs("openssl")
def test_a_bad_file_holds_up_no_other_renewal(cluster):
    def served(node, name):
        return cluster.client.run("openssl", "s_client", "-connect", f"{node.address}:443", "-servername", name).out

    def install(name):
        files = cluster.certify(name, f"DNS:{name}.example")
        (sites / f"{name}.pem").write_text(Path(files["file"]).read_text() + Path(files["keyFile"]).read_text())
        return Path(files["file"]).read_text()

    sites = cluster.folder / "sites"
    sites.mkdir()
    _, blog = install("shop"), install("blog")
    cluster.start_api()
    https = {"name": "https", "port": 443, "backend": "api", "tls": True}
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, certificates=[{"file": str(sites)}], frontends=[https])
    (sites / "blog.pem").write_text("damaged")
    (sites / "new.pem").touch()
    shop = install("shop")
    wait("the renewed certificate", lambda: shop in served(node, "shop.example"))
    assert blog in served(node, "blog.example")
    wait("a problem with both files", lambda: any("blog.pem" in line and "new.pem" in line for line in node.status()["problems"]))


@pytest.mark.needs("openssl", "nginx", "curl")
def test_backends_share_no_trust_and_a_reload_reads_changed_cas(cluster):
    def served():
        def status(name):
            url = f"http://{node.address}/"
            return cluster.client.run("curl", "-so/dev/null", "-w%{http_code}", f"-HHost: {name}", url).out

        return {name for name in trust if status(name) == "200"}

    def trusts(file, certificate):
        node.write(file, Path(certificate["file"]).read_text())

    right, wrong = (cluster.certify(name, f"IP:{SERVERS}") for name in ("right", "wrong"))
    start_nginx(cluster, right)
    client = {"certificate": wrong["file"], "keyFile": wrong["keyFile"]}
    trust = {"system": True, "own": {"caFile": "ca.pem"}, "system2": client, "own2": client | {"caFile": "ca.pem"}}
    server = f"{SERVERS}:{PORTS['secure']}"
    backends = [{"name": name, "tls": tls, "check": False, "servers": [server]} for name, tls in trust.items()]
    routes = [{"host": name, "backend": name} for name in trust]
    cluster.config |= {"vip": None, "backends": backends, "frontends": [{"name": "http", "port": 80, "routes": routes}]}
    (node,) = cluster.add_nodes(1)
    trusts("ca.pem", right), trusts("system.pem", wrong)
    node.configure()
    node.start(SSL_CERT_FILE=str(node.folder / "system.pem"))
    wait("the backends with the right CA", lambda: served() == {"own", "own2"})
    trusts("ca.pem", wrong), trusts("system.pem", right)
    # The system's CAs are read for a backend whose `tls` is new.
    backends[0]["tls"] = {"name": SERVERS}
    node.reload().expect()
    wait("the changed CAs", lambda: served() == {"system"})


@pytest.mark.needs("openssl", "nginx")
@pytest.mark.parametrize("location, status", [("cas", 200), ("cas/ca.pem", 502)])
def test_the_systems_cas_come_from_its_folder_and_not_from_a_store(cluster, location, status):
    """Only the store, which some versions of OpenSSL can't share among threads, takes a file for SSL_CERT_DIR."""
    certificate = cluster.certify("server", f"IP:{SERVERS}")
    start_nginx(cluster, certificate)
    backend = {"name": "api", "tls": True, "check": False, "servers": [f"{SERVERS}:{PORTS['secure']}"]}
    cluster.config |= {"vip": None, "backends": [backend], "frontends": [{"name": "http", "port": 80, "backend": "api"}]}
    (node,) = cluster.add_nodes(1)
    (node.folder / "cas").mkdir()
    node.write("cas/ca.pem", Path(certificate["file"]).read_text())
    run("openssl", "rehash", node.folder / "cas").expect()
    node.configure()
    node.start(SSL_CERT_DIR=str(node.folder / location))
    request = ["curl", "-so/dev/null", "-w%{http_code}", f"http://{node.address}/"]
    wait(f"status {status}", lambda: cluster.client.run(*request).out == str(status))


@pytest.mark.needs("openssl")
def test_a_certificate_with_too_many_names_is_refused(cluster):
    names = ",".join(f"DNS:{number}.a" for number in range(10_001))
    file = cluster.save(certificates=[cluster.certify("many", names)])
    run(cluster.binary, "check", file).expect("many.crt: the certificate has 10001 names; at most 10000", code=1)
