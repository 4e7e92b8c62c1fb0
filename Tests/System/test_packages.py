"""The Debian package, the RPM and the archive are installed, upgraded, restarted and removed under a real systemd."""

import json
import platform
import re
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from harness import SERVERS, VIP, wait
from harness.inbox import SECRET, Inbox
from harness.machine import Machine
from harness.network import run
from test_pair import wait_until_well
from test_survivor import ROUTER, has_tested

PACKAGED = [pytest.mark.slow, pytest.mark.needs("systemd-nspawn", "dpkg-deb", "rpmbuild", "objdump", "nft", "logrotate")]
pytestmark = PACKAGED
ARCHIVE_SETTINGS = """install -dm750 /etc/triad; cd /usr/local/share/doc/triad/examples; cp triad.json5 /etc/triad
cp default /etc/default/triad; cp logrotate /etc/logrotate.d/triad; /usr/local/share/triad/run-as-triad"""
FORGET = "rm -rf /etc/{triad,default/triad{,.rpmsave},logrotate.d/triad,systemd/system/triad.service.d} /var/{lib,log}/triad"
# What an administrator types. This system's programs didn't come from rpm, so it doesn't know them.
COMMANDS = {
    "deb": {
        "install": "dpkg -i /former.deb",
        "upgrade": "DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends /new.deb",
        "verify": "! dpkg --verify triad | grep -v ' c /' && dpkg-query -W -f '${Version}' triad",
        "remove": "dpkg -r triad",
        "purge": "dpkg -P triad",
    },
    "rpm": {
        "install": "rpm -U --nodeps /former.rpm",
        "upgrade": "rpm -U --nodeps /new.rpm",
        "verify": "rpm -V --nodeps --noconfig triad && rpm -q --qf '%{VERSION}' triad",
        "remove": "rpm -e triad",
        "purge": FORGET,
    },
    "tar": {
        "install": f"tar -C /usr/local -xzf /new.tar; {ARCHIVE_SETTINGS}",
        "upgrade": "tar -C /usr/local -xzf /new.tar",
        "verify": "triad version | cut -d' ' -f2",
        "remove": "systemctl disable --now triad; tar -tzf /new.tar | tac | (cd /usr/local && xargs rm -d)",
        "purge": FORGET,
    },
}
# dpkg asks about a configuration file that both the package and the administrator changed, and fails without a terminal.
UNCHANGING = """9674fb6663962a7590c621cac98682e9  etc/triad/triad.json5
7260d72b64ad59ab0c4d418794d3e7a7  etc/default/triad
c2c141eeedbba8a772e9a8ce359738fc  etc/logrotate.d/triad"""
# The sources have no licence, URL or signature, and only root may read the keys. rpmlint 2.4 reports the last for any binary.
RPMLINT = """CompressExtension = "gz"
Filters = ["invalid-license", "no-url-tag", "no-signature", "non-standard-dir-perm", "only-non-binary-in-usr-lib",
    "no-manual-page-for-binary"]"""


def install(cluster, packages, kind, number=1):
    machine = Machine(cluster, number)
    for package in [*packages.glob(f"new.{kind}"), *packages.glob(f"former.{kind}")]:
        shutil.copy(package, machine.root)
    output = machine.sh(COMMANDS[kind]["install"]).expect()
    assert kind == "tar" or "triad: not started" in output
    return machine


def users(machine):
    """The users that the service's processes run as."""
    return set(machine.sh("ps -o user= -C triad,triad-fence,triad-scout,ip,nft").expect().split())


def main_pid(machine):
    return machine.sh("systemctl show --value -p MainPID triad").out


def found_cluster(cluster, nodes):
    cluster.start_api()
    join = nodes[0].triad("init", "--vip", f"{VIP}/24", "--servers", f"{SERVERS}:8080")
    join.expect("triad join")
    for node in nodes[1:]:
        node.triad("join", "-", stdin=join.out).expect()
    cluster.wait_until_healthy()
    return nodes


@pytest.mark.needs("lintian", "rpmlint")
def test_linters_accept_the_packages(packages, tmp_path):
    assert run("lintian", "--allow-root", "--suppress-tags", "copyright-without-copyright-notice", packages / "new.deb").out == ""
    (tmp_path / "rpmlint.toml").write_text(RPMLINT)
    findings = run("rpmlint", "--config", tmp_path / "rpmlint.toml", (packages / "new.rpm").resolve()).text
    assert "1 packages" in findings and re.findall("^triad.*", findings, re.MULTILINE) == []
    run("sh", "-c", f"cd {packages}/tree && md5sum --check", stdin=UNCHANGING).expect()
    run("dpkg-deb", "-f", packages / "new.deb", "Recommends", "Suggests").expect("libssl4", "libbrotli1", "curl", "jq")
    run("dpkg-deb", "-f", packages / "new.deb", "Depends").expect("ca-certificates", "nftables")
    run("rpm", "-qp", "--requires", packages / "new.rpm").expect("ca-certificates", "nftables")
    release = platform.freedesktop_os_release()
    if (release["ID"], release.get("VERSION_ID")) == ("debian", "12"):
        # RHEL 9 has glibc 2.34.
        assert not re.search(r"GLIBC_2\.3[5-9]", run("rpm", "-qp", "--requires", packages / "new.rpm").expect())


@pytest.mark.needs("apprise")
def test_the_service_sends_alerts_through_apprise(cluster, packages):
    first, *others = [install(cluster, packages, "deb", number) for number in (1, 2, 3)]
    cluster.start_api()
    with closing(Inbox(cluster.client)) as inbox:
        join = first.triad("init", "--vip", f"{VIP}/24", "--servers", f"{SERVERS}:8080")
        cluster.wait_until_healthy([first])
        first.sh("install -m 600 -o triad /dev/stdin /etc/triad/alerts.txt", stdin="\n".join(inbox.urls)).expect()
        first.sh("triad show | sed 's|// alerts:|alerts:|' >/root/new.json5; triad apply /root/new.json5").expect()
        for node in others:
            node.triad("join", "-", stdin=join.out).expect()
        cluster.wait_until_healthy()
        others[0].triad("check", "/etc/triad/triad.json5", "--alerts").expect("URL 1 (mailto): sent", "URL 2 (json): sent")
        others[1].sh("systemctl stop triad").expect()
        for box in (inbox.mails, inbox.posts):
            wait("the alert", lambda box=box: "node n3 is unreachable" in box[-1])
        assert all(SECRET not in node.sh("journalctl").expect() for node in cluster.nodes)


def missing_files(share):
    """The links and the paths in /usr/share that the packaged pages name in vain."""
    pages = list((share / "doc/triad").rglob("*.md"))
    assert len(pages) > 40
    for page in pages:
        text = page.read_text()
        prose = re.sub(r"(?s)```.*?```|`[^`\n]*`", "", text)
        targets = [page.parent / link for link in re.findall(r'(?:\]\(|src=")(?!\w+:)([^)#"\s]+)', prose)]
        targets += [share / path for path in re.findall(r"/usr/(?:local/)?share/((?:doc/)?triad/[\w./-]*\w)", text)]
        yield from (f"{page.name}: {target}" for target in targets if not target.exists())


def test_the_packages_have_every_file_that_their_pages_name(packages, tmp_path):
    run("tar", "-C", tmp_path, "-xzf", packages / "new.tar").expect()
    assert list(missing_files(tmp_path / "share")) == []
    assert "frontends" in json.loads((tmp_path / "share/triad/schema.json").read_text())["properties"]
    assert "`stickCookie`" in (tmp_path / "share/doc/triad/cluster/CONFIGURATION.md").read_text()
    # The other two install these examples in /etc.
    settings = {f"share/doc/triad/examples/{name}" for name in ("triad.json5", "default", "logrotate")}
    files = {str(file.relative_to(tmp_path)) for file in tmp_path.glob("share/**/triad/**/*")} - settings
    assert {file for file in files if not (packages / "tree/usr" / file).exists()} == set()
    assert {f"/usr/{file}" for file in files} <= set(run("rpm", "-qlp", packages / "new.rpm").expect().split())


@pytest.mark.parametrize("kind", COMMANDS)
def test_a_fresh_installation_starts_nothing_and_guides_the_operator(cluster, packages, kind):
    machine = install(cluster, packages, kind)
    sh, share = machine.sh, "/usr/local/share" if kind == "tar" else "/usr/share"
    sh(COMMANDS[kind]["verify"]).expect()
    sh("stat -c %a /etc/triad").expect("750")
    assert kind == "tar" or sh("stat -c %a /var/lib/triad").out == "700\n"
    sh("systemctl is-enabled triad").expect("disabled", code=1)
    sh(f"systemd-analyze verify triad.service; ls {share}/man/man1/triad.1.gz {share}/man/man5/triad.json5.5.gz").expect()
    complete = 'COMP_WORDS=(triad hand); COMP_CWORD=1; _triad triad; echo "${COMPREPLY[*]}"'
    assert sh(f"set +e; source {share}/bash-completion/completions/triad; {complete}").out == "handover\n"

    # The example lacks only the keys, and a node that doesn't know its id doesn't start.
    check = "triad check /etc/triad/triad.json5"
    sh(check).expect(code=1)
    sh(f"umask 077; triad keygen >/etc/triad/gossip.key; triad keygen >/etc/triad/admin.token; {check}").expect()
    sh(". /etc/default/triad; triad run --config /etc/triad/triad.json5").expect(code=2)

    machine.ip("address add 192.0.2.11/24 dev eth0")
    sh("nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; policy drop; }'").expect()
    (advice,) = re.findall(r": (nft .*udp dport 7946.*tcp dport 80 .*accept) ", sh(check).err)
    assert "firewall" not in sh(f"{advice}; {check}").err


@pytest.mark.parametrize("kind", COMMANDS)
def test_a_cluster_is_upgraded_restarted_and_purged(cluster, packages, kind):
    n1, n2, n3 = nodes = found_cluster(cluster, [install(cluster, packages, kind, number) for number in (1, 2, 3)])
    version = run("dpkg-deb", "-f", packages / "new.deb", "Version").out.strip()

    with cluster.no_request_fails():
        for node in nodes:
            node.sh(f"echo // mine >>/etc/triad/triad.json5; systemctl reload triad; {COMMANDS[kind]['upgrade']}").expect()
            assert node.sh(COMMANDS[kind]["verify"]).expect().strip() == version
            node.sh("triad version; cat /etc/triad/triad.json5").expect(f"triad {version}\n", "// mine")
        assert all(users(node) == {"triad"} and "root" not in node.sh("stat -c %U /{etc,var/lib}/triad").out for node in nodes)
        running = "readlink /proc/$(systemctl show --value -p MainPID triad)/exe"
        assert all("(deleted)" in node.sh(running).out for node in nodes)
        n2.triad("restart", "--at-once").expect()
        cluster.wait_until_healthy()
        assert not any("(deleted)" in node.sh(running).expect("/triad") for node in nodes)
        owner = cluster.owner()
        owner.triad("status").expect(VIP)
        owner.sh(COMMANDS[kind]["remove"]).expect()
        assert cluster.owner() is not owner

    owner.sh("! command -v triad && ! systemctl is-active triad && ls /etc/triad/gossip.key").expect()
    if kind == "deb":
        owner.sh("dpkg -i /new.deb").expect("its service is disabled")
    owner.sh(COMMANDS[kind]["purge"]).expect()
    left = {path.relative_to(owner.changes) for path in owner.changes.rglob("*[tT]riad*") if not path.is_char_device()}
    assert not {path for path in left if Path("var/lib/dpkg") not in path.parents}


@pytest.mark.parametrize("kind", COMMANDS)
def test_the_access_log_is_rotated(cluster, packages, kind):
    def logged(query):
        wait(
            f"{query} in the log",
            lambda: cluster.client.get(f"http://{VIP}{query}") and log.exists() and query in log.read_text(),
        )

    cluster.start_api()
    machine = install(cluster, packages, kind)
    log = machine.root / "var/log/triad/access.log"
    text = cluster.text(nodes=cluster.members([machine]), data=None, log={"access": {"to": "/var/log/triad/access.log"}})
    keys = "umask 077; cd /etc/triad; triad keygen >gossip.key; triad keygen >admin.token; cat >triad.json5"
    machine.sh(f"{keys}; echo TRIAD_NODE=n1 >/etc/default/triad; systemctl start triad", text).expect()
    logged("/?before")
    machine.sh("logrotate --force /etc/logrotate.d/triad").expect()
    logged("/?after")
    assert "/?before" in log.with_suffix(".log.1").read_text()


CERTIFY = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 2 -subj /CN=shop.example"
HTTPS = (
    'certificates: [{ file: "site.crt", keyFile: "site.key" }], frontends: [{ name: "s", port: 443, tls: true, backend: "web" }, '
)


def changed(machine, keys, instead_of="frontends: ["):
    """Writes the node's configuration with more keys to /root/new.json5."""
    text = machine.sh("cat /etc/triad/triad.json5").out
    machine.sh("cat >/root/new.json5", text.replace(instead_of, keys if keys == HTTPS else f"{keys}, {instead_of}", 1)).expect()
    return "/root/new.json5"


def serves_https(cluster):
    return "API #" in cluster.client.run("curl", "-ksm", "5", f"https://{VIP}/").out


def test_a_new_cluster_serves_https_and_fails_over_without_root(cluster, packages):
    n1, *_ = nodes = found_cluster(cluster, [install(cluster, packages, "deb", number) for number in (1, 2, 3)])
    n1.sh(f"cd /root; {CERTIFY} -keyout site.key -out site.crt").expect()
    n1.triad("apply", changed(n1, HTTPS), "--with-files").expect("revision")
    assert all("site.crt" in node.sh("cat /etc/triad/triad.json5").out for node in nodes)
    wait("HTTPS", lambda: serves_https(cluster))
    owner = cluster.owner()
    owner.sh("systemctl kill --signal STOP triad").expect()
    wait("another owner", lambda: any(vip["heldHere"] for node in nodes if node is not owner for vip in node.status()["vips"]))
    wait("HTTPS after the failover", lambda: serves_https(cluster))
    assert all(users(node) == {"triad"} for node in nodes)


def test_a_pair_outlives_power_cuts_an_upgrade_and_a_lost_machine(cluster, packages):
    def add_second_machine(number):
        machine = install(cluster, packages, "deb", number)
        machine.ip(f"route add default via {ROUTER}")
        with cluster.no_request_fails():
            machine.triad("join", "-", stdin=n1.triad("invite", "--pair").out).expect(f"is node n{number}")
            wait_until_well(n1, machine)
        wait("the test of the link", lambda: all(has_tested(node, [n1, machine]) for node in (n1, machine)))
        return machine

    def serves_alone(node):
        wait(f"{node} to serve alone", lambda: node.reports(f"node {node} serves alone", "triad forget"))
        wait(f"HTTPS from {node}", lambda: serves_https(cluster))

    cluster.host("router", ROUTER)
    (n1,) = found_cluster(cluster, [install(cluster, packages, "deb")])
    n1.ip(f"route add default via {ROUTER}")
    n2 = add_second_machine(2)
    n1.sh(f"cd /root; {CERTIFY} -days 90 -addext subjectAltName=DNS:shop.example -keyout site.key -out site.crt").expect()
    n1.triad("apply", changed(n1, HTTPS), "--with-files").expect("is in use on n1 and n2")
    for node, other in ((n2, n1), (n1, n2)):
        with node.without_power():
            serves_alone(other)
        wait_until_well(n1, n2)

    with cluster.no_request_fails():
        for node in (n1, n2):
            node.sh(COMMANDS["deb"]["upgrade"]).expect()
        n1.triad("restart").expect()
        wait_until_well(n1, n2)
    assert not any("(deleted)" in node.sh(f"readlink /proc/{main_pid(node).strip()}/exe").expect("/triad") for node in (n1, n2))

    cluster.handover(n1)
    with cluster.no_request_fails():
        cluster.cable(n2, "down")
        n2.kill()
        serves_alone(n1)
        n1.triad("forget", "n2", "--yes").expect("continues as a cluster of one")
        wait_until_well(n1)
    n3 = add_second_machine(3)
    with n1.without_power():
        serves_alone(n3)
    wait_until_well(n1, n3)


def test_an_installation_that_runs_as_root_stays_so_until_it_is_switched(cluster, packages):
    machine = install(cluster, packages, "deb")
    # Earlier packages wrote no drop-in.
    machine.sh("rm -r /etc/systemd/system/triad.service.d; userdel triad; systemctl daemon-reload").expect()
    found_cluster(cluster, [machine])
    machine.sh(f"install -dm700 /etc/site; cd /etc/site; {CERTIFY} -keyout site.key -out site.crt").expect()
    file = changed(machine, HTTPS)
    machine.sh(f"sed -i 's|\"site[.]|\"/etc/site/site.|g' {file}; triad apply {file}").expect("revision")
    machine.sh(f"{COMMANDS['deb']['upgrade']}; triad restart").expect()
    wait("HTTPS after the upgrade", lambda: serves_https(cluster))
    assert users(machine) == {"root"}

    (step,) = re.findall(r"run (\S+) on one node", machine.triad("check", "/etc/triad/triad.json5").expect())
    machine.sh(step).expect("/etc/site belongs to root", "nothing changed", code=1)
    assert users(machine) == {"root"} and serves_https(cluster)
    machine.sh(f"chown -R triad /etc/site; {step}").expect()
    wait("HTTPS after the switch", lambda: serves_https(cluster))
    assert users(machine) == {"triad"}


def test_the_sandbox_explains_itself_and_a_changed_unit_takes_effect(cluster, packages):
    (machine,) = found_cluster(cluster, [install(cluster, packages, "deb")])
    machine.sh("install -d /root/hooks /srv/logs; install /bin/true /root/hooks/notify; cp /bin/true /tmp").expect()
    machine.sh("chown triad /srv/logs; install -m600 /dev/stdin /srv/503.html", "sorry").expect()
    page = 'errorPages: { "503": "/srv/503.html" }'
    for cause, keys, before in [
        ("PrivateTmp", 'notify: { command: ["/tmp/true"] }', "frontends: ["),
        ("belongs to root with mode 600", page, "port: 80"),
        ("ProtectSystem", 'access: { to: "/srv/logs/access.log" }', "keep: "),
        ("ProtectHome", 'notify: { command: ["/root/hooks/notify"] }', "frontends: ["),
    ]:
        file = changed(machine, keys, before)
        check = machine.triad("check", file).expect(cause, code=1)
        machine.triad("apply", file, "--at-once").expect(cause, "nothing changed", code=1)
        if cause.startswith("Protect"):
            machine.sh(re.findall("mkdir -p .* systemctl restart triad", check)[0]).expect()
            cluster.wait_until_healthy()
            machine.triad("apply", file, "--at-once").expect("revision")

    before = main_pid(machine)
    machine.triad("restart").expect()
    assert main_pid(machine) == before
    machine.sh("echo LimitNOFILE=12345 >>/etc/systemd/system/triad.service.d/user.conf").expect()
    # The first restart comes too early: systemd hasn't loaded the change yet.
    machine.sh("triad restart; systemctl daemon-reload; triad restart").expect()
    machine.sh(f"cat /proc/{main_pid(machine).strip()}/limits").expect("12345")
