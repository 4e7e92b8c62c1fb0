"""A cluster in three commands: `triad init` on one machine and `triad join` on two others, each with a real systemd."""

import base64
import hashlib
import hmac
import os
import shutil
import struct
import time

import pytest

from harness import ROOT, SERVERS, VIP, program, wait
from harness.machine import Machine

pytestmark = pytest.mark.needs("systemd-nspawn")


def install(cluster, number):
    """A new machine with the binary and the unit where the archive puts them."""
    machine = Machine(cluster, number)
    shutil.copy(cluster.binary, machine.root / "usr/local/bin/triad")
    unit = (ROOT / "cluster/triad.service").read_text()
    machine.sh("install -Dm644 /dev/stdin /usr/local/lib/systemd/system/triad.service; systemctl daemon-reload", unit).expect()
    machine.sh("install -dm750 /etc/triad; triad init --example >/etc/triad/triad.json5").expect()
    return machine


def found(cluster):
    """Makes three machines a cluster. Returns the join code."""
    cluster.start_api()
    n1, n2, n3 = (install(cluster, number) for number in (1, 2, 3))
    init = n1.triad("init", "--vip", f"{VIP}/24", "--servers", f"{SERVERS}:8080")
    assert init.code == 0 and init.out.startswith("triad join "), init
    wait("the site", cluster.serves)
    with cluster.no_request_fails():
        n2.triad(*init.out.split()[1:]).expect("is node n2", "waits for another machine")
        wait("n2 to say that it waits", lambda: "waits for another machine" in n2.triad("status").text)
        wait("n1 to say so too", lambda: n1.reports("n2 has joined and waits"))
        assert "all is well" not in n1.triad("status").expect()
        assert "waits" not in n3.triad("join", "-", stdin=init.out).expect("is node n3")
        cluster.wait_until_healthy()
        wait("one file", lambda: len({(node.root / "etc/triad/triad.json5").read_text() for node in cluster.nodes}) == 1)
    return init.out.split()[-1]


@pytest.mark.slow
def test_an_evacuated_container_returns_after_a_reboot_but_not_after_a_restart(cluster):
    found(cluster)
    n1, _, n3 = cluster.nodes
    n3.triad("evacuate", "n3", "--wait", "1m").expect()
    n3.sh("systemctl daemon-reexec; systemctl restart triad").expect()
    wait("n3 to stay out", lambda: "waiting for a reboot of n3" in n3.triad("status").text)
    n3.reboot()
    wait("n3 to return", lambda: not n1.status()["evacuations"])


@pytest.mark.slow
def test_the_unit_lets_the_kernel_forward(cluster):
    cluster.start_api()
    machine = install(cluster, 1)
    # As on a real machine, the network settings are writable.
    machine.sh("mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net").expect()
    machine.sh("sysctl -w net.ipv4.ip_forward=0").expect()
    machine.triad("init", "--vip", f"{VIP}/24", "--servers", f"{SERVERS}:8080").expect()
    frontend = '{ name: "k", port: 81, mode: "tcp", forward: "kernel", backend: "k" },'
    backend = f'{{ name: "k", servers: [{{ id: "a", address: "{SERVERS}:8080" }}] }},'
    edit = f"sed -i -e '/^ *frontends: /s/\\[/&{frontend}/' -e '/^ *backends: /s/\\[/&{backend}/' /etc/triad/triad.json5"
    machine.sh(f"{edit}; systemctl restart triad").expect()
    wait("a forwarded request", lambda: cluster.serves(f"{VIP}:81"))
    assert machine.sh("systemctl stop triad; sysctl -n net.ipv4.conf.eth0.forwarding; nft list tables").out == "0\n"


def forge(key, valid_seconds, address="10.80.0.11:8084"):
    """A join code as a node with this gossip key would have made it."""
    number = struct.pack(">II", int(time.time() + valid_seconds), 1)
    proof = hmac.digest(hmac.digest(key, b"triad join 1", "sha256"), number, "sha256")[:16]
    code = b"\xb4" + bytes([len(address)]) + address.encode() + number + proof
    return base64.urlsafe_b64encode(code + hashlib.sha256(code).digest()[:4]).decode().rstrip("=")


def test_three_commands_make_a_cluster_and_an_eavesdropper_learns_nothing(cluster):
    recorder = cluster.switch.spawn("wire", *program("eavesdropper"))
    recorder.wait_for("ready")
    code = found(cluster)
    recorder.kill()
    recorded, folder = recorder.log.read_bytes(), cluster.nodes[0].root / "etc/triad"
    recorder.log.unlink()
    assert b"POST /join" in recorded
    secrets = [code.encode(), base64.urlsafe_b64decode(code + "==")[-20:-4]]
    for name in ("gossip.key", "admin.token"):
        secrets += [text := (folder / name).read_bytes().strip(), base64.b64decode(text)]
    # Gossip may contain words of the comments, and the owner announces the VIP anyway.
    lines = (folder / "triad.json5").read_bytes().splitlines()
    secrets += [line.strip() for line in lines if len(line) > 20 and b"//" not in line and VIP.encode() not in line]
    # A secret may be split between packets.
    assert not [
        piece for secret in secrets for at in range(0, len(secret) - 11, 4) if (piece := secret[at : at + 12]) in recorded
    ]


def test_the_owner_is_killed_and_rejoins(cluster):
    found(cluster)
    cluster.wait_until_joined(cluster.nodes[1])
    owner, other = cluster.owner(), cluster.standbys()[0]
    owner.sh("systemctl kill --kill-who=main --signal=KILL triad; systemctl stop triad").expect()
    assert cluster.owner() is not owner
    assert cluster.serves()
    owner.triad("join", "-", stdin=other.triad("invite").out).expect("already")
    cluster.wait_until_healthy()


def test_refusals_give_the_reason(cluster):
    code = found(cluster)
    n1, n2, _, n4 = *cluster.nodes, install(cluster, 4)
    key = base64.b64decode((n1.root / "etc/triad/gossip.key").read_text())
    cluster.client.spawn("middle", *program("eavesdropper"), n1.address).wait_for("ready")
    for wrong, reason in {
        code[:20] + ("B" if code[20] == "A" else "A") + code[21:]: "incomplete or mistyped",
        "": "no code was given",
        code: "have used this code",
        forge(key, -60): "`triad invite`",
        forge(os.urandom(32), 60): "doesn't know this code",
        forge(key, 60, f"{cluster.client.address}:8084"): "doesn't know the code",
        forge(key, 60, f"{SERVERS}:8080"): "doesn't support joining",
    }.items():
        n4.triad("join", wrong).expect(reason, code=1)
    n4.triad("init", "--vip", "10.99.0.1/24").expect("no network of this machine contains 10.99.0.1", code=1)
    n4.triad("init", "--vip", f"{SERVERS}/24", "--directory", "/root/taken").expect("is the address of another machine")
    n4.sh(f"echo // mine >>/etc/triad/triad.json5; triad init --vip {VIP}/24").expect("already has a configuration", code=1)
    n1.triad("init", "--vip", f"{VIP}/24").expect("is node n1 of a cluster already", code=1)
    n1.triad("rollback").expect("would remove them", code=1)
    n2.triad("join", code).expect("already")


def test_a_second_rollback_removes_no_joined_nodes(cluster):
    found(cluster)
    n1 = cluster.nodes[0]
    cluster.wait_until_joined(cluster.nodes[2])
    text = n1.triad("show").out.replace("cluster:", 'timeouts: { server: "41s" },\n  cluster:', 1)
    n1.sh("cat >/etc/triad/new.json5; triad apply /etc/triad/new.json5 --at-once", text).expect()
    n1.triad("rollback").expect()
    n1.triad("rollback").expect("would remove them", code=1)


def test_a_script_that_was_applied_reaches_a_machine_that_joins_later(cluster):
    found(cluster)
    n1, _, _, n4 = *cluster.nodes, install(cluster, 4)
    n1.sh("install /dev/stdin /etc/triad/on-event", "#!/bin/sh\n").expect()
    text = (n1.root / "etc/triad/triad.json5").read_text()
    text = text.replace("cluster:", 'notify: { command: ["/etc/triad/on-event"] },\n  cluster:', 1)
    for comment, option in (("", "--with-files"), ("// more\n", "--at-once")):
        n1.sh(f"cat >/etc/triad/new.json5; triad apply /etc/triad/new.json5 {option}", comment + text).expect()
    n4.triad("join", "-", stdin=n1.triad("invite").out).expect()
    assert (n4.root / "etc/triad/on-event").exists()


def test_check_runs_a_platform_script_as_the_service_would(cluster):
    machine = install(cluster, 1)
    script = '#!/bin/sh\necho "$TRIAD_VIP: ${OF_SERVICE-} ${OF_SHELL-unset}, $(cat /root/key 2>&1)" >&2; exit 1\n'
    machine.sh(
        "install /dev/stdin /etc/triad/cloud; echo secret >/root/key; echo OF_SERVICE=set >/etc/default/triad", script
    ).expect()
    vip = {"address": VIP, "interface": "eth0", "platform": "/etc/triad/cloud"}
    text = cluster.text(nodes=cluster.members([machine]), vip=vip, gossip=None, status=None, data=None)
    check = machine.sh("cat >/root/new.json5; OF_SHELL=set triad check --platform /root/new.json5", text)
    check.expect(f"/etc/triad/cloud exited with 1: {VIP}: set unset, cat: /root/key", code=1)


def test_one_command_creates_a_node_without_a_service_and_runs_it_again(cluster):
    cluster.start_api()
    host = cluster.host("container", "10.80.0.11")
    command = [cluster.binary, "init", "--run", "--directory", cluster.folder / "triad", "--vip", f"{VIP}/24"]
    for run in ("first", "second"):
        node = host.spawn(run, *command, "--servers", f"{SERVERS}:8080", TRIAD_DATA=str(cluster.folder / "data"))
        wait(f"the site in its {run} run", cluster.serves)
        assert ("triad join t" in node.output) == (run == "first")
        node.stop()
