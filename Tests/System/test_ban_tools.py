"""The manual's files for fail2ban and CrowdSec ban and unban clients, with Debian's programs."""

import json
import re

import pytest

from harness import ROOT, wait
from harness.cluster import TOKEN, VIP
from harness.network import run
from harness.site import GOOD, backend
from test_denying import BAD, FRIEND, ask, banned

pytestmark = [pytest.mark.slow, pytest.mark.needs("curl", "apt-get", "dpkg-deb")]


def install(folder, *packages):
    """Unpacks the packages and writes the manual's files. Installing them would start services and register with CrowdSec."""
    folder.mkdir()
    run("env", "-C", folder, "apt-get", "download", *packages).expect()
    for package in folder.glob("*.deb"):
        run("dpkg-deb", "-x", package, folder).expect()
    manual = (ROOT / "cluster/docs/blocking.md").read_text()
    for path, text in re.findall(r"^`/(\S+)`[^\n]*:\n\n```\w*\n(.*?)```", manual, re.DOTALL | re.MULTILINE):
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text.replace("/var/log/triad", str(folder)))
        (folder / path).chmod(0o755)
    return folder


def start(site, root, **frontend):
    """Starts a node. Returns it with the environment in which a tool finds `triad`."""
    site.cluster.add_nodes(1)
    frontends = [{"name": "http", "port": 80, "backend": "good"} | frontend]
    (node,) = site.start(frontends=frontends, backends=[backend("good")], log={"access": {"to": f"{root}/access.log"}})
    (root / "usr/bin/triad").symlink_to(site.cluster.binary)
    return node, {"PATH": f"{root}/usr/bin:/usr/bin:/bin", "TRIAD_URL": node.url, "TRIAD_TOKEN": TOKEN}


def owners(node):
    return [ban["owner"] for ban in json.loads(node.triad("bans", "--json").expect())["bans"]]


def test_fail2ban_bans_a_client_that_guesses_passwords(site, tmp_path):
    root = install(tmp_path / "root", "fail2ban")
    (root / "users").write_text("anna:{PLAIN}secret\n")
    node, environment = start(site, root, rules=[{"users": f"{root}/users"}])
    etc = root / "etc/fail2ban"
    (etc / "jail.d/defaults-debian.conf").unlink()
    (etc / "fail2ban.local").write_text(
        f"[DEFAULT]\nlogtarget = STDOUT\ndbfile = :memory:\nsocket = {root}/s\npidfile = {root}/p\n"
    )
    environment["PYTHONPATH"] = f"{root}/usr/lib/python3/dist-packages"
    server = node.spawn("fail2ban", "fail2ban-server", "-c", etc, "-f", "start", **environment)
    server.wait_for("Server ready")

    def log_in(source, password=""):
        user = ["-u", f"anna:{password}"] if password else []
        options = ["-so", "/dev/null", "-w", "%{http_code}", "--interface", source, *user]
        return int(site.cluster.client.run("curl", *options, f"http://{VIP}/").out)

    def guess_until_banned():
        wait("the ban", lambda: log_in(BAD, "wrong") == 0)
        assert 3000 < banned(node)[BAD]["remainingSeconds"] <= 3600 and banned(node)[BAD]["owner"] == "fail2ban-triad"

    # Clients such as git send the password only after a 401.
    assert [(log_in(FRIEND), log_in(FRIEND, "secret")) for _ in range(12)] == [(401, 200)] * 12
    guess_until_banned()
    assert FRIEND not in banned(node)
    node.triad("ban", BAD).expect()
    node.run("fail2ban-client", "-c", etc, "unban", BAD, **environment).expect()
    wait("the unban", lambda: owners(node) == [None])
    node.triad("unban", BAD).expect()
    guess_until_banned()
    node.run("fail2ban-client", "-c", etc, "stop", **environment).expect()
    wait("fail2ban to stop", lambda: not server.running)
    assert BAD in banned(node)


def test_crowdsec_decisions_become_bans(site, tmp_path):
    root = install(tmp_path / "root", "crowdsec", "crowdsec-custom-bouncer")
    node, environment = start(site, root)
    etc = root / "etc/crowdsec"
    # JSON is YAML. Without `online_client`, CrowdSec uses no central API.
    (root / "index.json").write_text("{}")
    configuration = {
        "common": {"log_media": "stdout"},
        "config_paths": {"config_dir": f"{etc}", "data_dir": f"{root}", "hub_dir": f"{root}", "index_path": f"{root}/index.json"},
        "db_config": {"type": "sqlite", "db_path": f"{root}/crowdsec.db"},
        "api": {
            "client": {"credentials_path": f"{etc}/credentials.yaml"},
            "server": {"listen_uri": "127.0.0.1:8080", "profiles_path": f"{etc}/profiles.yaml"},
        },
    }
    (etc / "config.yaml").write_text(json.dumps(configuration))
    (etc / "credentials.yaml").touch()

    def cscli(*words):
        return node.run("cscli", "-c", etc / "config.yaml", *words, **environment).expect()

    cscli("machines", "add", "n1", "--auto", "--file", etc / "credentials.yaml")
    cscli("bouncers", "add", "triad", "--key", "key-of-the-test")
    node.spawn("crowdsec", "crowdsec", "-c", etc / "config.yaml", "-no-cs", **environment)
    wait("CrowdSec's API", lambda: node.get("http://127.0.0.1:8080/health"))
    bouncer = {"bin_path": f"{root}/usr/local/bin/triad-bouncer", "update_frequency": "1s", "log_mode": "stdout"}
    (etc / "bouncer.yaml").write_text(json.dumps(bouncer | {"api_url": "http://127.0.0.1:8080/", "api_key": "key-of-the-test"}))
    node.spawn("bouncer", "crowdsec-custom-bouncer", "-c", etc / "bouncer.yaml", **environment)

    cscli("decisions", "add", "--ip", "192.0.2.9", "--type", "captcha")
    cscli("decisions", "add", "--ip", BAD, "--duration", "1h", "--reason", "probing")
    cscli("decisions", "add", "--range", "2001:db8::/64")
    wait("the bans", lambda: set(banned(node)) == {BAD, "2001:db8::/64"} and ask(site, BAD) == "reset")
    assert 3000 < banned(node)[BAD]["remainingSeconds"] <= 3600 and banned(node)[BAD]["note"] == "probing"
    node.triad("ban", "2001:db8::/64").expect()
    cscli("decisions", "delete", "--range", "2001:db8::/64")
    cscli("decisions", "delete", "--ip", BAD)
    wait("the unban", lambda: ask(site, BAD) == str(GOOD))
    wait("only the operator's ban", lambda: owners(node) == [None])
