"""One machine with systemd grows into a cluster and gets TLS for its status port, as cluster.md and security.md say."""

import json
import re
from contextlib import closing

import pytest

from harness import ROOT, VIP, wait
from harness.docker import StandIn, fetch, labels
from harness.manual import DOCS, merge
from test_joining import install

pytestmark = pytest.mark.needs("systemd-nspawn", "openssl")

# Stands in for Docker's client. The units compose-node and compose-agent are the containers, and /volumes has their volumes.
DOCKER = """
docker() {
    case "$*" in
    "compose -p triad-labels stop") systemctl stop compose-agent compose-node ;;
    "compose -p triad-labels down") rm -r /volumes ;;
    "cp triad:"*) cp -r "/volumes${2#triad:}" "$3" ;;
    *) return 1 ;;
    esac
}
"""


def blocks(page, heading):
    """The commands and files of a section, with the test network's addresses."""
    (section,) = [part for part in re.split(r"\n##+ ", (DOCS / page).read_text()) if part.startswith(heading)]
    return re.findall(r"(?s)```(?:sh|json5|yaml|ini)\n(.*?)```", section.replace("10.0.0.", "10.80.0."))


def add_machine(cluster):
    machine = install(cluster, len(cluster.nodes) + 1)
    unit = (ROOT / "cluster/triad-docker.service").read_text()
    machine.sh("cat >/etc/systemd/system/triad-docker.service", unit).expect()
    machine.sh("sh", (ROOT / "cluster/run-as-triad").read_text()).expect()
    return machine


def start_application(machine, port):
    """Returns its process id."""
    start = f"systemd-run --quiet --unit app{port} triad api --id {port} --address 0.0.0.0 --port {port}"
    return int(machine.sh(f"{start}; systemctl show -P MainPID app{port}").expect())


def edit(machine, keys, name="new.json5"):
    file = machine.root / name
    file.write_text(merge(file.read_text(), keys))


def lengthen_lease(machine, name):
    """With the default timings, any stall of a busy test machine would interrupt a change."""
    edit(machine, json.dumps({"gossip": machine.cluster.config["gossip"]}), name)


def prepare_to_grow(first):
    """Gives the node and its servers the machine's address, and adds a VIP."""
    text = first.triad("show", "--effective").out
    (first.root / "new.json5").write_text(text.replace("127.0.0.1", first.address))
    edit(first, f'vip: {{ address: "{VIP}/24", interface: "eth0" }}')
    first.sh("triad apply new.json5; systemctl try-restart triad-docker").expect("is in use on n1")


def join_and_hand_over(cluster):
    invitation = cluster.nodes[0].triad("invite")
    assert "warning" not in invitation.expect()
    for _ in range(2):
        add_machine(cluster).sh(invitation.out).expect()
    wait("three members", lambda: all(node.sees(cluster.nodes) for node in cluster.nodes))
    cluster.handover(cluster.nodes[1])


def turn_on_tls(node):
    (create,) = blocks("security.md", "1.")
    command, keys, check = blocks("security.md", "2.")
    node.sh(create + "triad show > new.json5").expect()
    edit(node, keys)
    node.sh(f"VISUAL='cp new.json5' {command}").expect("is in use on")
    wait("HTTPS", lambda: node.sh(check).code == 0)


def set_up_service(cluster):
    first = add_machine(cluster)
    start_application(first, 3000)
    assert "triad join" not in first.sh("triad init --servers 127.0.0.1:3000").expect("triad edit", "triad invite")
    first.sh("curl -I http://127.0.0.1/; triad status").expect("200 OK", "no redundancy")
    lengthen_lease(first, "etc/triad/triad.json5")
    first.sh("systemctl restart triad").expect()
    wait("the restart", lambda: first.sees([first]) and cluster.serves(first.address))
    return first


def test_one_machine_grows_to_three_and_gets_tls(cluster):
    first = set_up_service(cluster)
    assert not cluster.client.get(f"http://{first.address}:8084/health")
    first.sh("test -e /var/lib/triad/log; test ! -e /etc/triad/data; triad reload; triad ban 203.0.113.7 --for 1h").expect()
    first.triad("invite").expect("can't reach node n1 at 127.0.0.1", "triad edit", code=1)
    # The operator changes the node's address, and forgets the server's.
    first.sh(f"""triad show | sed 's/"127.0.0.1"/"{first.address}"/' | triad apply -""").expect()
    first.triad("invite").expect("servers of web at a loopback address")

    prepare_to_grow(first)
    wait("the server's new address", lambda: [one["address"] for one in first.servers()] == [f"{first.address}:3000"])
    join_and_hand_over(cluster)
    wait("the site at both addresses", lambda: cluster.serves(VIP) and cluster.serves(first.address))
    cluster.nodes[1].triad("bans").expect("203.0.113.7")

    old_invitation = first.triad("invite").out
    turn_on_tls(first)
    outsider = add_machine(cluster)
    (outsider.root / "status.crt").write_text((first.root / "status.crt").read_text())
    outsider.sh(*blocks("security.md", "3.")).expect("seen from")
    outsider.triad("status", "--url", first.address).expect(f"use https://{first.address}", code=1)
    first.triad("reload", "--url", first.address).expect(f"use https://{first.address}", code=1)
    outsider.sh(old_invitation).expect("status.tls", "triad invite", code=1)
    outsider.sh(cluster.nodes[2].triad("invite").out).expect("is node n4")
    wait("its poll", lambda: "n4 has joined" in first.triad("status").text)


@pytest.mark.needs("socat")
def test_a_removed_containers_path_stays_closed_when_the_compose_node_grows(cluster):
    def status(path, at=VIP):
        return fetch(cluster.client, f"shop.apps.test{path}", at=at).status

    def containers(node):
        return {(one["container"], one["host"], one["state"]) for one in node.status()["containers"]}

    first = add_machine(cluster)
    first.ip("link add docker0 type bridge", "address add 172.17.0.1/32 dev docker0", "link set docker0 up")
    with closing(StandIn(cluster, first)) as engine:
        first.spawn("socket", "socat", f"UNIX-LISTEN:{first.root}/run/docker.sock,fork,mode=600", f"UNIX:{engine.api.path}")
        guard = ["routers.web.middlewares=lan", "middlewares.lan.ipallowlist.sourcerange=192.0.2.0/24"]
        admin = labels("shop", *guard, rule="Host(`shop.apps.test`) && PathPrefix(`/admin`)", service="admin")
        for name, own, port in (("shop", labels("shop"), 8000), ("admin", admin, 8001)):
            engine.api.add(name, own, "", [port], pid=start_application(first, port), network="host")
        init = "triad init --docker '*.apps.test' --directory /volumes/etc/triad"
        first.sh(f"mkdir -p /volumes/etc/triad /volumes/var/lib/triad; {init}").expect()
        file = "volumes/etc/triad/triad.json5"
        lengthen_lease(first, file)
        edit(first, 'frontends: [{ name: "http", port: 80 }], docker: { names: ["*.apps.test"] }', file)
        first.sh(f"systemd-run --unit compose-node --setenv TRIAD_DATA=/volumes/var/lib/triad {init} --run").expect()
        first.sh("systemd-run --unit compose-agent triad docker --token-file /volumes/etc/triad/admin.token").expect()
        wait("the guard", lambda: status("/admin", first.address) == 403)
        engine.api.remove("admin")
        expected = {("shop", "n1", "served"), ("admin", "n1", "gone")}
        wait("the removal", lambda: containers(first) == expected)

        move, check = blocks("cluster.md", "Grow from Docker Compose")
        first.sh(DOCKER + move).expect()
        wait("the service", lambda: first.sees([first]) and status("/", first.address) == 200)
        first.sh(check).expect("gone")
        prepare_to_grow(first)
        wait("the agent's new address", lambda: {one["address"].split(":")[0] for one in first.servers()} == {first.address})
        join_and_hand_over(cluster)
        wait("the site", lambda: status("/") == 200)
        assert status("/admin") in (403, 503)
        wait("each container once", lambda: containers(cluster.nodes[1]) == expected)

        turn_on_tls(first)
        first.sh(blocks("security.md", "4.")[-1]).expect()
        engine.api.add("blog", labels("blog"), "", [8002], pid=start_application(first, 8002), network="host")
        wait("a report over TLS", lambda: fetch(cluster.client, "blog.apps.test").status == 200)


@pytest.mark.slow
@pytest.mark.needs("prometheus")
def test_prometheus_scrapes_over_tls(cluster):
    first = set_up_service(cluster)
    prepare_to_grow(first)
    turn_on_tls(first)
    (job,) = blocks("security.md", "5.")
    (first.root / "prometheus.yml").write_text("global: { scrape_interval: 1s }\n" + job)
    first.background("prometheus", "prometheus", "--config.file=/prometheus.yml", "--storage.tsdb.path=/tsdb")
    wait("a scrape", lambda: first.address in first.get("http://127.0.0.1:9090/api/v1/query?query=triad_ready"))
