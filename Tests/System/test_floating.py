"""A VIP for other services (cluster/docs/floating.md): a cluster without frontends, and leadership checks."""

import json
import os
import re
import signal
import socket
import struct
import time
from contextlib import suppress

import pytest

from harness import ROOT, TOKEN, VIP, wait
from harness.arp import single_owner
from test_joining import install

VIP_ONLY = {"frontends": None, "backends": None}
QUICK = {"interval": "200ms", "timeout": "5s"}


def start_nginx(node, listen="80", name="nginx"):
    node.write(
        f"{name}.conf",
        f"daemon off; master_process off; pid {node.folder}/{name}.pid; error_log stderr; events {{}}\n"
        f'http {{ access_log off; server {{ listen {listen}; return 200 "{node}"; }} }}',
    )
    return node.spawn(f"{node}-{name}", "nginx", "-c", node.folder / f"{name}.conf")


def start_dnsmasq(node, *options):
    """Resolves example.com to the node's own address."""
    command = ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--address=/example.com/{node.address}"]
    return node.spawn(f"{node}-dnsmasq", *command, *options)


def resolve(host, port=53):
    """The address of example.com. The socket is connected, so it accepts only a response from the VIP."""
    with host.entered(), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp, suppress(OSError):
        udp.settimeout(0.2)
        udp.connect((VIP, port))
        udp.send(struct.pack("!6H", 7, 0x100, 1, 0, 0, 0) + b"\7example\3com\0\0\1\0\1")
        return socket.inet_ntoa(udp.recv(512)[-4:])
    return ""


def serves(cluster, node):
    return resolve(cluster.client) == node.address and cluster.client.get(f"http://{VIP}/") == node.name


def results(node):
    """The node's view of all checks: (state, output) by node and check."""
    nodes = node.status(Authorization=f"Bearer {TOKEN}").get("nodes", [])
    return {(one["id"], check["name"]): (check["state"], check["output"]) for one in nodes for check in one["checks"]}


def wait_until_passing(cluster, count):
    wait(
        "all checks to pass", lambda: all([s for s, _ in results(node).values()] == ["passing"] * count for node in cluster.nodes)
    )


def script(cluster, name, text, **keys):
    """A check that runs a shell script."""
    path = cluster.folder / name
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return {"name": name, "command": [str(path)]} | QUICK | keys


def start_services(cluster, pace):
    services = {node: {"nginx": start_nginx(node), "dns": start_dnsmasq(node)} for node in cluster.add_nodes()}
    checks = [
        {"name": "nginx", "command": ["/usr/bin/curl", "-fsS", "http://127.0.0.1/"]} | pace,
        {"name": "dns", "type": "dns", "address": "127.0.0.1:53", "query": "example.com"} | pace,
    ]
    cluster.start(**VIP_ONLY, leadership={"checks": checks})
    wait_until_passing(cluster, 6)
    return services


@pytest.mark.needs("nginx", "dnsmasq", "curl")
def test_the_vip_follows_dnsmasq_and_nginx(cluster):
    services = start_services(cluster, QUICK)
    first, (second, third) = cluster.owner(), cluster.standbys()
    wait("the services", lambda: serves(cluster, first))
    assert first.run("curl", "-fs", f"{first.url}/ready").code == 0
    shown = (
        first.triad("status").expect("RESULT", "passing")
        + first.get(first.url + "/").partition("<main")[2].partition("</main>")[0]
    )
    assert not re.search("SERVER|Servers|Backend|requests/s", shown), shown
    metrics = first.get(f"{first.url}/metrics")
    assert f'triad_node_check_passing{{peer="{third}",check="dns"}} 1' in metrics and "triad_server_" not in metrics

    first.triad("ban", "192.0.2.1").expect("this cluster has none", code=1)

    with single_owner(cluster.client, VIP):
        services[second]["dns"].kill()
        wait("the standby's failure", lambda: first.reports(f"node {second} fails the check dns"))
        first.triad("handover", "--to", second.name).expect("fails the check dns", code=1)
        services[first]["nginx"].kill()
        wait("the only node that passes", lambda: serves(cluster, third))

        services[third]["dns"].kill()
        for node in cluster.nodes:
            wait("the outage", lambda node=node: node.reports("all nodes fail", f"the VIP stays on {third}"))
            assert results(node)[first.name, "nginx"][1].startswith("exit status 7: curl: (7)")
        assert cluster.owners() == [third]

        start_nginx(first)
        wait("the node that recovered", lambda: serves(cluster, first))
        start_dnsmasq(second)
        wait("the standby to pass", lambda: results(third)[second.name, "dns"][0] == "passing")
        cluster.cable(first, "down")
        first.process.kill()
        wait("the survivor that passes", lambda: serves(cluster, second))


@pytest.mark.slow
@pytest.mark.needs("nginx", "dnsmasq", "curl")
def test_a_killed_service_is_replaced_within_fall_times_interval(cluster):
    services = start_services(cluster, {"interval": "1s", "fall": 2})
    for name, restart in [("nginx", start_nginx), ("dns", start_dnsmasq)] * 3:
        owner, began = cluster.owner(), time.monotonic()
        services[owner][name].kill()
        wait("another owner", lambda owner=owner: resolve(cluster.client) not in ("", owner.address))
        assert time.monotonic() - began < 2.05
        services[owner][name] = restart(owner)
        wait("the failure to be known", lambda: "failing" in str(results(cluster.owner())))
        wait_until_passing(cluster, 6)


def test_a_failure_of_all_nodes_moves_nothing(cluster):
    broken = cluster.folder / "broken"
    check = script(cluster, "upstream", f"[ ! -e {broken} ]", interval="1s", fall=1)
    cluster.start(**VIP_ONLY, leadership={"checks": [check]})
    wait_until_passing(cluster, 3)
    owner = cluster.owner()
    broken.touch()
    wait("the outage", lambda: all(node.reports("all nodes fail") for node in cluster.nodes))
    assert "hands over leadership" not in owner.process.output.rpartition("has the VIP")[2] and cluster.owners() == [owner]


def test_commands_are_confined_and_their_failures_explained(cluster):
    (node,) = cluster.add_nodes(1)
    started = cluster.folder / "started"
    secrets = f"{node.folder}/gossip.key {node.folder}/admin.token {node.folder}/data/* /proc/$PPID/environ"
    checks = [
        script(cluster, "rights", "echo $(grep -E 'CapPrm|CapAmb' /proc/self/status) $(env | cut -d= -f1 | grep TRIAD | sort)"),
        script(cluster, "secrets", f"cat {node.file} >/dev/null && echo $(cat {secrets} 2>/dev/null | wc -c) bytes"),
        script(cluster, "hangs", f"setsid sleep 600 & echo $! >>{started}; echo waiting; sleep 600", timeout="500ms"),
        script(cluster, "forks", f"setsid sleep 600 & echo $! >>{started}"),
        script(cluster, "chatty", "seq 100000; printf 'bad\\033[0m\\n\\n' >/dev/stderr; exit 3"),
        script(cluster, "crashes", "kill -KILL $$"),
        {"name": "missing", "command": ["/no/such/check"]},
    ]
    cluster.config |= VIP_ONLY | {"leadership": {"checks": checks}}
    node.configure()
    node.start(TRIAD_TOKEN=TOKEN)
    expected = {
        "rights": ("passing", "CapPrm: 0{16} CapAmb: 0{16} TRIAD_CLUSTER TRIAD_NODE"),
        "hangs": ("failing", "timed out after 500ms: waiting"),
        "forks": ("passing", ""),
        "chatty": ("failing", r"exit status 3: bad[^\x1b]*"),
        "crashes": ("failing", "killed by signal 9.*"),
        "missing": ("failing", "can't run /no/such/check: [Nn]o such file.*"),
    }
    wait("the node", node.status)
    if "Landlock isn't available" not in node.process.output:
        expected["secrets"] = ("passing", "0 bytes")
    for name, (state, output) in expected.items():
        wait(
            f"{name} to be {state}: {output}",
            lambda name=name, state=state, output=output: (
                (result := results(node).get(("n1", name), ("", "")))[0] == state and re.fullmatch(output, result[1])
            ),
        )
    assert cluster.owner() is node

    children = started.read_text().split()
    wait("the children to be killed", lambda: not set(map(int, children)) & set(node.pids()))
    os.kill(node.process.popen.pid, signal.SIGKILL)
    wait("nothing to outlive the node", lambda: not node.pids())


@pytest.mark.slow
def test_apply_adds_checks_and_frontends(cluster):
    cluster.start_api()
    balancing = {key: cluster.config[key] for key in VIP_ONLY}
    n1, _, _ = cluster.start(**VIP_ONLY)
    owner, term = cluster.owner(), n1.status()["term"]
    n1.apply(leadership={"checks": [{"name": "typo", "command": ["/no/such/check"]}]}).expect("can't run", code=1)
    n1.apply("--at-once", leadership={"checks": [script(cluster, "wrong", "exit 1")]}).expect()
    wait("the outage", lambda: all(node.reports("all nodes fail") for node in cluster.nodes))
    assert (cluster.owner(), n1.status()["term"]) == (owner, term)
    n1.apply("--yes", **balancing).expect()
    wait("the site", cluster.serves)
    wait("the checks to be gone", lambda: not results(n1) and not any(one["unfit"] for one in n1.status()["nodes"]))
    n1.apply("--yes").expect()
    wait("the site to be gone", lambda: not cluster.serves())


@pytest.mark.needs("nginx", "dnsmasq")
def test_services_that_bind_the_vip_itself(cluster):
    nodes = cluster.add_nodes()
    assert start_nginx(nodes[0], f"{VIP}:80", "unprepared").popen.wait() != 0
    for node in nodes:
        node.run("sysctl", "-w", "net.ipv4.ip_nonlocal_bind=1").expect()
        start_nginx(node, f"{VIP}:80")
        start_dnsmasq(node, "--bind-dynamic", "--interface=eth0")
    cluster.start(**VIP_ONLY)
    for node in cluster.standbys():
        cluster.handover(node)
        wait(f"the services of {node}", lambda node=node: serves(cluster, node))


@pytest.mark.slow
@pytest.mark.needs("systemd-nspawn", "nginx")
def test_init_vip_only_and_a_check_under_systemd(cluster):
    machines = [install(cluster, number) for number in (1, 2, 3)]
    for machine in machines:
        machine.sh("sh -s", (ROOT / "cluster/run-as-triad").read_text()).expect()
        start_nginx(machine)
    n1 = machines[0]
    n1.triad("init", "--vip", f"{VIP}/24", "--vip-only", "--servers", "10.80.0.21:80").expect("--servers", code=2)
    init = n1.triad("init", "--vip", f"{VIP}/24", "--vip-only")
    wait("nginx at the VIP", lambda: cluster.client.get(f"http://{VIP}/") == "n1")
    for machine in machines[1:]:
        machine.triad(*init.out.splitlines()[0].split()[1:]).expect("is node")
    cluster.wait_until_healthy()

    command = ["/bin/sh", "-c", "echo $(id -un) $(grep CapEff /proc/self/status) $(cat /etc/triad/*.key 2>&1)"]
    text = (
        n1.triad("show")
        .expect()
        .replace('// { name: "nginx"', f'{{ name: "id", command: {json.dumps(command)} }}, {{ name: "nginx"')
    )
    n1.sh("cat >/root/new.json5; triad apply /root/new.json5", text).expect()
    wait_until_passing(cluster, 6)
    # Only the command knows the token that `triad init` made.
    nodes = json.loads(n1.triad("status", "--json").expect())["nodes"]
    (output,) = [check["output"] for one in nodes for check in one["checks"] if (one["id"], check["name"]) == ("n2", "id")]
    assert re.fullmatch("triad CapEff: 0{16} cat: .* Permission denied", output)
