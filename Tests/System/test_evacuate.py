"""`triad evacuate` lets a machine go down only when no client needs it, and the recipes of patching.md work."""

import json
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import ROOT, SERVERS, VIP, wait
from harness.docker import StandIn, fetch, labels
from harness.network import TIMEOUT, run
from harness.operations import CHECK, agree

PAGE = (ROOT / "cluster/docs/patching.md").read_text().replace("10.0.0.", "10.80.0.")
PORTS = {"api": 8080, "web": 8081}
URLS = [f"http://{VIP}:{port - 8000}/" for port in PORTS.values()]
pytestmark = pytest.mark.needs("nft", "curl")


def start_servers(cluster, host):
    for port in PORTS.values():
        words = f"api --id {host.address[-2:]} --address {host.address} --port {port}".split()
        host.spawn(f"{host}-{port}", cluster.binary, *words)


def start(cluster, more=(), **sections):
    """Three nodes with the manual's tokens. Their machines, and the others, each run a server of both backends."""
    hosts = [*cluster.add_nodes(), *more]
    cluster.lengthen_lease()
    tokens = [json.loads(re.sub(r"(\w+): ", r'"\1": ', text)) for text in re.findall(r"\{ name: .* may: .*\}", PAGE)]
    for token in tokens:
        secret = run(cluster.binary, "keygen").expect()
        for node in cluster.nodes:
            node.write(token["file"], secret)
    cluster.config["status"]["tokens"] = tokens
    cluster.config["frontends"] = [{"name": name, "port": port - 8000, "backend": name} for name, port in PORTS.items()]
    cluster.config["backends"] = [
        {"name": name, "check": CHECK, "servers": [{"id": host.name, "address": f"{host.address}:{port}"} for host in hosts]}
        for name, port in PORTS.items()
    ]
    cluster.config["backends"][0]["minServers"] = len(hosts) - 1
    for host in hosts:
        start_servers(cluster, host)
    return cluster.start(**sections)


def power_off(cluster, node):
    cluster.cable(node, "down")
    node.kill()


def power_on(cluster, node):
    cluster.cable(node, "up")
    start_servers(cluster, node)
    node.start()


def out(node):
    return {one["machine"]: one["waitsFor"] for one in node.status()["evacuations"]}


@pytest.mark.parametrize("returns", ["by restore", pytest.param("by itself", marks=pytest.mark.slow)])
def test_three_machines_that_ask_at_once_reboot_in_turn(cluster, returns):
    nodes, down = start(cluster), []

    def patch(node):
        node.triad("evacuate", node.name, "--wait", "4m", "--note", "kernel").expect("may go down")
        down.append(node)
        power_off(cluster, node)
        for other in set(nodes) - {node}:
            assert list(out(other)) == [node.name] and down == [node]
        down.remove(node)
        power_on(cluster, node)
        if returns == "by restore":
            node.triad("restore", node.name, "--wait", "1m").expect()

    began = time.monotonic()
    # A process ends with the thread that has started it, so the pool must outlive the load.
    with ThreadPoolExecutor(3) as pool, cluster.no_request_fails(*URLS, rate=100 if returns == "by itself" else 10):
        list(pool.map(patch, nodes))
        agree(nodes, "the return of all", lambda status: not status["evacuations"])
    print(f"three machines in {time.monotonic() - began:.0f} s")


def test_a_machine_that_stays_away_stops_the_others_and_raises_no_alarm(cluster):
    start(cluster)
    node, others = cluster.owner(), cluster.standbys()
    node.triad("drain", f"web/{node}").expect()
    download = cluster.client.spawn("download", "curl", "-sSN", f"http://{VIP}/slow?bytes=36000&seconds=3600")
    wait("the download to begin", lambda: download.output)
    node.triad("evacuate", node.name, "--note", "<kernel>", "--drain-timeout", "2s").expect("1 connection closed")
    wait("the download's reset", lambda: not download.running)
    assert VIP not in node.run("ip", "address").out

    # A package upgrade restarts Triad before the reboot.
    node.process.stop()
    node.start()
    wait("the node's first metrics", lambda: node.status()["uptimeSeconds"] > 2 and out(node))
    assert "a reboot of" in out(node)[node.name]

    power_off(cluster, node)
    for other in others:
        other.triad("evacuate", other.name).expect(f"{node} is out for `<kernel>`", "api would have 1 of 2 servers", code=1)
    other = others[0]
    wait("the loss to be known", lambda: all(word in other.triad("status").out for word in ("evacuated, down", "maintenance")))
    other.triad("status").expect("all is well", f"{node} is out for `<kernel>`, since")
    assert "&lt;kernel&gt;" in other.get(f"{other.url}/")
    assert f'triad_node_evacuated{{peer="{node}"}} 1' in other.get(f"{other.url}/metrics")

    power_on(cluster, node)
    wait("the probation", lambda: "stay healthy" in out(other)[node.name])
    other.triad("restore", node.name).expect()
    states = [(one["admin"], one["evacuated"]) for one in other.servers() if one["id"] == node.name]
    assert states == [("ready", False), ("drain", False)]


@pytest.mark.parametrize("forward", ["kernel", pytest.param("proxy", marks=pytest.mark.slow)])
def test_the_drain_of_a_server_machine_waits_for_a_connection_across_a_change_of_leader(cluster, forward):
    cluster.start_api()
    cluster.lengthen_lease()
    cluster.start(frontends=[{"name": "tcp", "port": 80, "mode": "tcp", "forward": forward, "backend": "api"}])
    wait("the site", cluster.serves)
    owner, node = cluster.owner(), cluster.standbys()[0]
    node.triad("evacuate", SERVERS).expect("--accept api", code=1)
    with cluster.connection_survives():
        url = f"http://{owner.address}:8084"
        command = node.spawn_triad("evacuate", SERVERS, "--accept", "api", "--drain-timeout", "10m", "--url", url)
        command.wait_for("waiting for 1 connection")
        if forward == "kernel":
            power_off(cluster, owner)
        else:
            cluster.handover(node)
        wait("a new leader", lambda: node.status()["leader"] not in (None, owner.name))
        wait("its count", lambda: out(cluster.owner()) == {SERVERS: "1 connection to end"})
        assert command.running
    assert command.popen.wait(TIMEOUT) == 0 and "closed at" not in command.output
    assert node.reports("1 evacuated", f"triad restore {SERVERS}")


@pytest.mark.slow
def test_without_a_vip_an_evacuated_node_is_not_ready(cluster):
    node, *_ = start(cluster, vip=None)
    with cluster.client.entered(), socket.create_connection((node.address, 80), TIMEOUT) as client:
        client.sendall(b"GET /slow?bytes=36000&seconds=3600 HTTP/1.1\r\nHost: a\r\n\r\n")
        node.triad("evacuate", node.name, "--drain-timeout", "7s").expect("1 connection closed")
    assert "evacuated" in node.get(f"{node.url}/ready")


def test_a_server_that_has_just_failed_is_no_replacement(cluster):
    cluster.servers.ip("address add 10.80.0.22/24 dev eth0")
    cluster.lengthen_lease()
    _, other = (cluster.start_api(number, address=f"10.80.0.2{number}") for number in (1, 2))
    servers = [{"id": f"s{number}", "address": f"10.80.0.2{number}:8080"} for number in (1, 2)]
    checks = {"api": CHECK | {"interval": "3s", "rise": 1, "fall": 3}, "unchecked": False}
    (node,) = cluster.start(
        cluster.add_nodes(1), backends=[{"name": name, "check": check, "servers": servers} for name, check in checks.items()]
    )
    node.triad("evacuate", SERVERS).expect()
    node.triad("ready", "api/s1").expect(f"until `triad restore {SERVERS}`")
    node.triad("restore", SERVERS).expect("is in service")
    other.kill()
    node.triad("evacuate", SERVERS).expect("s2 at 10.80.0.22 is down", code=1)
    assert cluster.serves()


def test_containers_leave_with_their_machine(cluster):
    cluster.lengthen_lease()
    n1, n2, _ = cluster.start(frontends=[{"name": "http", "port": 80}], backends=None, docker={"names": ["shop.test"]})

    def responders():
        return {fetch(cluster.client, "shop.test").outcome for _ in range(8)}

    with closing(StandIn(cluster, n1)) as first, closing(StandIn(cluster, n2)) as second:
        for engine, name in ((first, "a"), (second, "b")):
            engine.start_agent().wait_for("watching")
            engine.start(name, labels("shop", rule="Host(`shop.test`)"))
        wait("both containers", lambda: responders() == {"a", "b"})
        n1.triad("evacuate", "n1", "--wait", "1m").expect()
        assert responders() == {"b"}
        n2.triad("evacuate", "n2").expect("would have 0 of 1 server", "is out with n1", code=1)
        n1.triad("restore", "n1").expect()
        wait("both containers again", lambda: responders() == {"a", "b"})


def test_under_systemd_only_a_new_boot_id_is_a_reboot(cluster):
    node, boot_id = start(cluster)[0], cluster.folder / "boot_id"

    def boot(text):
        boot_id.write_text(text)
        node.kill()
        start_servers(cluster, node)
        script = f'mount --bind {boot_id} /proc/sys/kernel/random/boot_id && exec "$@"'
        node.start("unshare", "--mount", "sh", "-c", script, "sh", NOTIFY_SOCKET=f"{cluster.folder}/notify")

    cluster.handover(cluster.nodes[1])
    boot("first")
    node.triad("evacuate", "n1", "--wait", "1m").expect()
    for text, awaited in (("first", "a reboot of n1"), ("second", "stay healthy")):
        boot(text)
        wait(awaited, lambda awaited=awaited: awaited in out(node).get("n1", ""))


def test_neither_a_guest_nor_a_rollback_changes_the_evacuation_of_a_hypervisor(cluster):
    n1, n2, _ = start(cluster)
    members = [one | {"machine": f"pve{number}"} for number, one in enumerate(cluster.members(cluster.nodes), 1)]
    n1.apply("--at-once", nodes=[one | {"machine": "pve2"} for one in members]).expect()
    n1.apply("--at-once", nodes=members).expect()
    n1.triad("evacuate", "pve2", "--wait", "1m").expect("Afterwards run `triad restore pve2`")
    n1.triad("evacuate", "n2", "--token-file", n2.folder / "n2.token").expect("pve2 is out: an operator", code=1)
    n1.triad("rollback", "--overwrite").expect("no server that works", "is evacuated with pve2", code=1)
    n1.triad("rollback", "--at-once").expect("would go out of service with the evacuated pve2", code=1)
    assert out(n1) == {"pve2": "`triad restore pve2`"}


def stand_ins(cluster):
    """A directory with `triad`, and with `record`, which replaces a reboot and only writes down who is out."""
    folder = cluster.folder / "bin"
    folder.mkdir()
    (folder / "triad").symlink_to(cluster.binary)
    (folder / "record").write_text(f"#!/bin/sh\ntriad status --json --url http://10.80.0.11:8084 > {folder}/at-$1.json\n")
    (folder / "record").chmod(0o755)
    return folder


def recorded(folder):
    statuses = {file.stem[3:]: json.loads(file.read_text()) for file in folder.glob("at-*.json")}
    return {name: [(one["machine"], one["phase"], one["token"]) for one in at["evacuations"]] for name, at in statuses.items()}


def test_the_cron_job_works_with_a_token_for_one_machine(cluster):
    n1, n2, _ = start(cluster, [cluster.servers])
    folder, token = stand_ins(cluster), ["--token-file", n2.folder / "n2.token"]
    for words in (["evacuate", "n1"], ["restore", "n1"], ["evacuate", SERVERS, "--dry-run"], ["evacuate", "nowhere"]):
        n2.triad(*words, *token, "--wait", "1h").expect("the token n2 isn't valid for", code=1)
    nightly, at_boot = re.findall(r"(?:\*|@reboot) root (.*)", PAGE.replace("/etc/triad", str(n2.folder)))
    nightly = nightly.replace("/run/reboot-required", f"{folder}/required").replace("&& reboot", "&& record n2")

    def cron(host, line):
        assert "reboot" not in line
        return host.run("/bin/sh", "-c", line, PATH=str(folder), TRIAD_URL=f"http://{n1.address}:8084")

    assert cron(n2, nightly).code == 1 and not out(n1)
    (folder / "required").touch()
    n1.triad("evacuate", SERVERS, "--token-file", n1.folder / "ansible.token").expect()
    cron(n2, nightly.replace("1h", "1s")).expect(f"{SERVERS} is out", code=1)
    assert not recorded(folder)
    cron(cluster.servers, at_boot.replace("web1.token", "ansible.token")).expect()
    cron(n2, nightly).expect()
    assert recorded(folder) == {"n2": [("n2", "out", "n2")]}
    n1.triad("evacuate", "n2", "--note", "disk").expect("was already evacuated for `upgrades`")
    cron(n2, nightly.replace("1h", "0s")).expect("an operator has evacuated it for `disk`", code=1)
    n2.triad("restore", "n2", *token).expect("n2 stays out: an operator has evacuated it", code=1)
    assert list(out(n2)) == ["n2"]


@pytest.mark.slow
@pytest.mark.needs("ansible-playbook")
def test_the_ansible_play_needs_no_serial(cluster):
    hosts = [*start(cluster, [cluster.servers]), cluster.servers]
    folder, desk = stand_ins(cluster), hosts[0].folder
    (play,) = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
    play = re.sub(r"builtin\.(apt|reboot):.*\n +become: true", "builtin.command: record {{ inventory_hostname }}", play)
    assert set(re.findall(r"^ +- (\S+: \w+|\S+)", play, re.MULTILINE)) == {
        f"ansible.builtin.command: {name}" for name in ("triad", "record")
    }
    (desk / "play.yml").write_text(play)
    (desk / "hosts").write_text("".join(f"{host} ansible_host={host.address} ansible_connection=local\n" for host in hosts))
    environment = {"PATH": f"{folder}:/usr/bin:/bin", "HOME": str(desk), "LC_ALL": "C.UTF-8"}
    with cluster.no_request_fails(*URLS, rate=10):
        cluster.client.run("ansible-playbook", "--forks", "3", "-i", desk / "hosts", desk / "play.yml", **environment).expect()
    assert recorded(folder) == {host.name: [(host.name.replace("servers", SERVERS), "out", "ansible")] for host in hosts}
    assert not out(hosts[0])
