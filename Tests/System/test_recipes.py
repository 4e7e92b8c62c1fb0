"""The recipes in the manual's recipes.md work as they stand, with the real servers. nginx stands in for an ingress."""

import imaplib
import json
import re
import shutil
import smtplib
import ssl
import tempfile
from pathlib import Path

import pytest

from harness import ROOT, SERVERS, VIP, program, wait
from harness.manual import parse

PAGE = (ROOT / "cluster/docs/recipes.md").read_text().replace("10.0.0.", "10.80.0.")
SECOND = "10.80.0.22"


def blocks(title):
    """The code blocks of the section with this title: Triad's keys, and then the files of the servers."""
    (section,) = [text for text in PAGE.split("\n## ") if text.startswith(title)]
    return re.findall(r"^```\w+\n(.*?)^```", section, re.DOTALL | re.MULTILINE)


def start(cluster, title, files):
    """Starts three nodes with the recipe, and with copies of the files that it names."""
    cluster.servers.ip(f"address add {SECOND}/24 dev eth0")
    for node in cluster.add_nodes():
        node.configure(**parse(blocks(title)[0]))
        for name, source in files.items():
            node.write(name, Path(source).read_text())
        node.start()


def certificate(cluster, name):
    files = cluster.certify(name, f"IP:{VIP},DNS:kubernetes")
    return {f"{name}.crt": files["file"], f"{name}.key": files["keyFile"]}


@pytest.mark.slow
@pytest.mark.needs("kube-apiserver", "etcd", "openssl", "curl")
def test_the_kubernetes_api(cluster, tmp_path):
    def healths():
        return [server["health"] for server in cluster.owner().servers()]

    def create(name):
        body = json.dumps({"metadata": {"name": name}})
        return cluster.client.run(*curl, url, "-H", "Content-Type: application/json", "-d", body).out

    # Self-signed certificates are their own CAs.
    crt, key = certificate(cluster, "kubernetes-ca").values()
    admin, admin_key = tmp_path / "admin.crt", tmp_path / "admin.key"
    request = ["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=admin/O=system:masters"]
    cluster.client.run(*request, "-out", admin, "-keyout", admin_key).expect()
    start(cluster, "Kubernetes API", {"kubernetes-ca.crt": crt})
    cluster.servers.spawn("etcd", "etcd", "--data-dir", tmp_path / "etcd", "--unsafe-no-fsync")
    options = f"""--etcd-servers=http://127.0.0.1:2379 --tls-cert-file={crt} --tls-private-key-file={key} --client-ca-file={admin}
        --service-account-issuer=https://kubernetes --service-account-key-file={crt} --service-account-signing-key-file={key}
        --service-cluster-ip-range=10.96.0.0/24 --authorization-mode=RBAC --watch-cache=false --cert-dir={tmp_path}""".split()
    first, _ = (
        cluster.servers.spawn(address, "kube-apiserver", *options, f"--bind-address={address}", f"--advertise-address={address}")
        for address in (SERVERS, SECOND)
    )
    wait("two API servers", lambda: healths() == ["up", "up", "down"])
    curl = ["curl", "-sSN", "--cacert", crt, "--cert", admin, "--key", admin_key]
    url = f"https://{VIP}:6443/api/v1/namespaces"
    watch = cluster.client.spawn("watch", *curl, f"{url}?watch=1")
    watch.wait_for('"name":"default"')
    assert '"phase": "Active"' in create("first")
    watch.wait_for('"name":"first"')
    first.kill()
    wait("one API server", lambda: healths() == ["down", "up", "down"])
    assert '"phase": "Active"' in create("second")


def start_ingress(cluster, folder, address, files):
    """One machine's NodePorts and healthCheckNodePort. The check passes while the file `pod` exists."""
    folder.mkdir()
    (folder / "pod").touch()
    (folder / "nginx.conf").write_text(f"""daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{
  access_log off;
  server {{
    listen {address}:30080 proxy_protocol;
    listen {address}:30443 ssl proxy_protocol;
    ssl_certificate {files["ingress.crt"]};
    ssl_certificate_key {files["ingress.key"]};
    return 200 "$scheme $proxy_protocol_addr $server_addr";
  }}
  server {{
    listen {address}:32000;
    location = /healthz {{ if (-f {folder}/pod) {{ return 200; }} return 503; }}
  }}
}}
""")
    cluster.servers.spawn(address, "nginx", "-p", folder, "-c", "nginx.conf")


@pytest.mark.slow
@pytest.mark.needs("nginx", "openssl", "curl")
def test_an_ingress(cluster, tmp_path):
    def responses(scheme):
        curl = ["curl", "-sS", "--cacert", files["ingress.crt"], f"{scheme}://{VIP}/"]
        return {cluster.client.run(*curl).out for _ in range(8)}

    files = certificate(cluster, "ingress")
    start(cluster, "Kubernetes or k3s ingress", {})
    for address in (SERVERS, SECOND):
        start_ingress(cluster, tmp_path / address, address, files)
    cluster.wait_until_healthy()
    for scheme in ("http", "https"):
        assert responses(scheme) == {f"{scheme} 10.80.0.50 {address}" for address in (SERVERS, SECOND)}
    (tmp_path / SERVERS / "pod").unlink()
    wait("one machine", lambda: [server["health"] for server in cluster.owner().servers()] == ["down", "up"] * 2)
    assert responses("https") == {f"https 10.80.0.50 {SECOND}"}


@pytest.fixture
def spool():
    """A directory that servers can reach after they have dropped their privileges."""
    with tempfile.TemporaryDirectory(prefix="triad-mail-", ignore_cleanup_errors=True) as name:
        Path(name).chmod(0o755)
        yield Path(name)


def start_postfix(cluster, folder, listener):
    services = ["cleanup unix n - n - 0 cleanup", "rewrite unix - - n - - trivial-rewrite", "anvil unix - - n - 1 anvil"]
    (folder / "master.cf").write_text(listener + "\n".join(services) + "\n")
    (folder / "main.cf").write_text(f"""compatibility_level = 3.6
queue_directory = {folder}/queue
data_directory = {folder}/data
myhostname = mail.example.com
mydestination = example.com
mynetworks = 10.80.0.8/29
local_recipient_maps =
smtpd_peername_lookup = no
in_flow_delay = 0
""")
    (folder / "queue").mkdir()
    cluster.servers.spawn("postfix", "postfix", "-c", folder, "start-fg")


def start_dovecot(cluster, folder, listener):
    (folder / "home").mkdir()
    shutil.chown(folder / "home", "nobody")
    (folder / "dovecot.conf").write_text(f"""protocols = imap
base_dir = {folder}/run
state_dir = {folder}/state
log_path = /dev/stderr
ssl = no
mail_location = maildir:~/mail
passdb {{
  driver = static
  args = password=secret
}}
userdb {{
  driver = static
  args = uid=nobody gid=nogroup home={folder}/home
}}
{listener}""")
    return cluster.servers.spawn("dovecot", "dovecot", "-F", "-c", folder / "dovecot.conf")


@pytest.mark.slow
@pytest.mark.needs("postfix", "dovecot", "openssl")
def test_mail(spool, cluster):
    _, master, listener = blocks("Mail")
    files = certificate(cluster, "mail")
    start_postfix(cluster, spool, master)
    dovecot = start_dovecot(cluster, spool, listener)
    # The owner doesn't use a server that has failed its own last check, even if the agreed health is up.
    wait("both servers", lambda: all(f":{port} " in cluster.servers.run("ss", "-Hltn").out for port in (10025, 10143)))
    start(cluster, "Mail", files)
    cluster.wait_until_healthy()
    with cluster.client.entered(), smtplib.SMTP(VIP, local_hostname="client.example") as smtp:
        # Postfix would relay for the nodes' own addresses.
        with pytest.raises(smtplib.SMTPRecipientsRefused, match="Relay access denied"):
            smtp.sendmail("bob@client.example", "eve@elsewhere.example", "Subject: spam\r\n\r\n")
        smtp.sendmail("bob@client.example", "anna@example.com", "Subject: hello\r\n\r\n")
    (message,) = (spool / "queue/incoming").iterdir()
    assert b"from client.example (unknown [10.80.0.50])" in message.read_bytes()
    context = ssl.create_default_context(cafile=files["mail.crt"])
    with cluster.client.entered(), imaplib.IMAP4_SSL(VIP, ssl_context=context) as imap:
        assert imap.login("anna", "secret")[0] == imap.select()[0] == "OK"
    dovecot.wait_for(f"user=<anna>, method=PLAIN, rip=10.80.0.50, lip={VIP}")


@pytest.mark.slow
@pytest.mark.needs("openssl")
def test_grpc(cluster):
    files = certificate(cluster, "grpc")
    start(cluster, "gRPC", files)
    for address in (SERVERS, SECOND):
        cluster.servers.spawn(address, *program("grpc_server"), f"{address}:50051")
    cluster.wait_until_healthy()
    # The pause exceeds the default timeouts and the span of the minimum rate.
    cluster.client.run(*program("grpc_pauses"), f"{VIP}:443", files["grpc.crt"], "32").expect("3 calls outlasted the pause")
    wait("calls on both servers", lambda: all(server["requests"] > 0 for server in cluster.owner().servers()))
