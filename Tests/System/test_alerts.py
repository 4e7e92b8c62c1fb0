"""A cluster sends one message when a problem begins and one when it ends, and none for planned work."""

import time
from contextlib import closing, suppress
from pathlib import Path

import pytest

from harness import SERVERS, wait
from harness.inbox import SECRET, Inbox
from test_certificate_choice import DAY, dated
from test_certificate_files import Issuer


@pytest.fixture
def inbox(cluster):
    with closing(Inbox(cluster.client)) as inbox:
        yield inbox


def start_single(cluster, urls, **alerts):
    server = cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.write("alerts.txt", "\n".join(urls))
    cluster.start(vip=None, alerts={"urlsFile": "alerts.txt", "after": "1s"} | alerts)
    return node, server


def command_lines():
    for path in Path("/proc").iterdir():
        with suppress(OSError):
            yield (path / "cmdline").read_text(errors="replace")


@pytest.mark.needs("apprise")
def test_apprise_delivers_beside_a_broken_and_a_hung_destination(cluster, inbox):
    broken = f"nosuch://{SECRET}"
    hung = ["/bin/sh", "-c", "while kill -0 $PPID; do sleep 1; done"]
    node, server = start_single(cluster, [broken, *inbox.urls], command=hung, heartbeat=inbox.heartbeat)
    server.kill()
    seen = []

    def is_delivered():
        seen.extend(line for line in command_lines() if "--notification-type" in line)
        return seen and all("outage: clients of backend api get errors" in "".join(box) for box in (inbox.mails, inbox.posts))

    wait("the mail and the webhook", is_delivered)
    wait("the failed delivery", lambda: node.reports("can't deliver alerts", "URL 1 (nosuch)"))
    node.process.wait_for("URL 1 (nosuch) failed: apprise: Unparseable URL …")
    wait("the heartbeat", lambda: inbox.heartbeats)
    plan = node.triad("plan", cluster.save(alerts=cluster.config["alerts"] | {"heartbeat": f"{inbox.heartbeat}2"}))
    plan.expect("alerts.heartbeat: changed")
    for text in [*seen, *inbox.mails, *inbox.posts, plan.text, node.process.output, node.triad("status", "--json").text]:
        assert SECRET not in text


@pytest.mark.needs("apprise")
def test_the_check_sends_a_message_and_says_what_failed(cluster, inbox):
    (node,) = cluster.add_nodes(1)
    node.write("alerts.txt", f"{inbox.urls[0]}\njson://127.0.0.1:1/{SECRET}\n")
    node.configure(alerts={"urlsFile": "alerts.txt", "command": inbox.command, "heartbeat": inbox.heartbeat})
    result = node.triad("check", node.file, "--alerts")
    result.expect("URL 1 (mailto): sent", "URL 2 (json): failed: apprise: A Connection error", "alerts.command: sent", code=1)
    result.expect("Connection refused", 'alerts.heartbeat: requested; the response is 200 "OK (not found)"', code=1)
    assert SECRET not in result.text
    assert inbox.mails == inbox.posts == ["Triad test: test message\n`triad check --alerts` sent this message.\nSent by n1."]
    assert inbox.heartbeats == 1
    node.run("env", "PATH=/none", cluster.binary, "check", node.file, "--alerts").expect("apprise is not installed", code=1)


def test_the_death_of_the_leader_and_of_a_second_node_are_reported(cluster, inbox):
    cluster.start_api()
    cluster.start(alerts={"command": inbox.command, "after": "2s"})
    first = cluster.owner()
    first.kill()
    wait("the alert", lambda: inbox.has(f"node {first} is unreachable") and inbox.has("failover: "))
    cluster.owner().kill()
    wait("the last node's alert", lambda: inbox.has("outage: clients aren't served"))


def test_a_node_that_was_frozen_reports_no_loss_of_the_quorum(cluster, inbox):
    cluster.start_api()
    cluster.lengthen_lease()
    nodes = cluster.start(alerts={"command": inbox.command, "after": "8s"})
    wait("all nodes to watch their problems", lambda: all(node.status()["uptimeSeconds"] > 6 for node in nodes))
    first = cluster.owner()
    first.freeze()
    wait("a failover", lambda: any("vip-moved" in node.process.output for node in nodes))
    first.thaw()
    wait("all nodes", lambda: all(node.sees(nodes) for node in nodes))
    second = cluster.owner()
    later = second.status()["uptimeSeconds"] + 1
    wait("the new owner to note the failover", lambda: second.status()["uptimeSeconds"] > later)
    # Its message becomes due meanwhile.
    second.freeze()
    wait("the others' alert", lambda: inbox.has(f"node {second} is unreachable"))
    second.thaw()
    wait("the first failover's alert", lambda: inbox.has(f"failover: {first} → {second}"))
    assert not inbox.has("no quorum"), inbox.posts


@pytest.mark.needs("apprise")
def test_the_check_and_the_node_use_the_same_proxy(cluster, inbox):
    server = cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.write("alerts.txt", f"json://chat.invalid/{SECRET}")
    cluster.start(vip=None, alerts={"urlsFile": "alerts.txt", "after": "1s"})
    node.process.stop()
    proxy = f"http://{inbox.application}"
    node.run("env", f"http_proxy={proxy}", cluster.binary, "check", node.file, "--alerts").expect("URL 1 (json): sent")
    server.kill()
    node.start(http_proxy=proxy)
    wait("the alert", lambda: inbox.has("outage: clients of backend api"))


def test_a_second_node_with_the_same_problem_resolves_nothing(cluster, inbox):
    cluster.start_api()
    first, second, third = cluster.start(alerts={"command": inbox.command, "after": "1s"})
    first.apply("--no-canary", timeouts={"server": "41s"}).expect()
    wait("the revision", lambda: cluster.uses(timeouts={"server": "41s"}))
    second.reload(timeouts={"server": "42s"}).expect()
    wait("the first alert", lambda: inbox.has(f"{second} no longer uses"))
    third.reload(timeouts={"server": "42s"}).expect()
    wait("the second alert", lambda: inbox.has(f"{second} and {third} no longer use"))
    # A false end would be due after ten times `after`.
    later = first.status()["uptimeSeconds"] + 12
    wait("that time", lambda: first.status()["uptimeSeconds"] > later)
    assert not inbox.has("no longer uses revision 1\n") and not inbox.has("resolved: n"), inbox.posts
    assert "revision-drift" in first.status()["problemKinds"]


@pytest.mark.long
def test_open_alerts_survive_an_upgrade_and_a_downgrade(cluster, inbox, previous):
    server = cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.install(previous)
    cluster.start(vip=None, alerts={"command": inbox.command, "after": "1s"})
    server.kill()
    for binary in (cluster.binary, previous, cluster.binary):
        wait("the alert", lambda: inbox.has("outage: clients of backend api"))
        later = node.status()["uptimeSeconds"] + 12
        wait("the time for a false end", lambda later=later: node.status()["uptimeSeconds"] > later)
        assert not inbox.has("resolved"), inbox.posts
        node.process.stop()
        inbox.posts.clear()
        node.install(binary)
        node.start()
    cluster.start_api()
    wait("the all-clear", lambda: inbox.has("all is well\nresolved: clients of backend api"))


AFTER = 8


class Situations:
    """Each method causes one situation, and returns a text for each message that it must cause."""

    def __init__(self, cluster, inbox):
        self.cluster, self.inbox = cluster, inbox
        check = {"type": "http", "path": "/health", "interval": "200ms", "timeout": "5s"}
        servers = [{"id": "a", "address": inbox.application}, {"id": "b", "address": f"{SERVERS}:8080"}]
        self.server = cluster.start_api()
        backends = [{"name": "api", "servers": servers, "check": check}]
        cluster.start(backends=backends, alerts={"command": inbox.command, "after": f"{AFTER}s"})
        wait("settled nodes", lambda: all(node.status()["uptimeSeconds"] > 6 for node in cluster.nodes))
        self.leader, self.standby = cluster.owner(), cluster.standbys()[0]

    def healthy_start(self):
        return []

    def standby_dies(self):
        self.standby.kill()
        return [f"node {self.standby} is unreachable"]

    def leader_dies(self):
        self.leader.kill()
        return [f"failover: {self.leader} → "]

    def two_nodes_lost(self):
        self.standby.kill()
        self.leader.kill()
        return ["clients aren't served"]

    def server_down(self):
        self.server.kill()
        return ["b is down"]

    def all_answer_500(self):
        self.leader.triad("drain", "api/b").expect()
        self.inbox.statuses["/"] = 500
        self.cluster.load(rate=20)
        return ["clients of backend api get errors"]

    def certificate_expires_soon(self):
        frontends = [{"name": "https", "port": 443, "backend": "api", "tls": True}]
        (self.cluster.folder / "issuer").mkdir()
        certificate = dated(Issuer(self.cluster.folder / "issuer"), "shop", -80 * DAY, 10 * DAY)
        for node in self.cluster.nodes:
            node.write("shop.pem", certificate)
            node.reload(certificates=[{"file": "shop.pem"}], frontends=frontends).expect()
        return ["has to be renewed"]

    def planned_work(self):
        self.cluster.start_api(2, 8081)
        self.leader.triad("restart").expect()
        for node in self.cluster.nodes:
            self.cluster.wait_until_healthy()
            node.triad("evacuate", node.name).expect()
            node.kill()
            time.sleep(AFTER * 1.5)
            node.start()
            wait("the node's return", lambda: not any(one.status()["evacuations"] for one in self.cluster.nodes))
        self.leader.triad("deploy", "api", f"{SERVERS}:8081", "--watch", "1s").expect()
        return []

    def ten_flaps(self):
        for status, health in [(503, "down"), (200, "up")] * 10:
            self.inbox.statuses["/health"] = status
            wait(health, lambda health=health: self.leader.servers()[0]["health"] == health)
            time.sleep(2)
        time.sleep(9 * AFTER)
        return ["a is down", "all is well"]


@pytest.mark.slow
@pytest.mark.parametrize("situation", [name for name in vars(Situations) if not name.startswith("_")])
def test_the_number_of_messages(cluster, inbox, situation):
    wanted = getattr(Situations(cluster, inbox), situation)()
    wait("the messages", lambda: len(inbox.posts) >= len(wanted))
    # Only time can show that no further message follows.
    time.sleep(3 * AFTER)
    assert len(inbox.posts) == len(wanted), inbox.posts
    assert all(text in post for text, post in zip(wanted, inbox.posts, strict=True)), inbox.posts
