"""Nodes of this version and of the previous release understand each other's warnings, and hide the same private detail."""

import re

import pytest

from harness import wait
from harness.cluster import TOKEN
from test_edit_files import staff

BEARER = {"Authorization": f"Bearer {TOKEN}"}


@pytest.fixture
def versions(cluster, previous):
    """Three nodes that have yet to start. Returns one of this version, and the one of the previous release."""
    cluster.lengthen_lease(2)
    cluster.start_api()
    new, old, _ = cluster.add_nodes()
    old.install(previous)
    return new, old


def test_an_edit_that_removes_a_user_needs_consent_on_either_version(cluster, versions):
    for node in cluster.nodes:
        node.write("users", staff("ann", "kim"))
    frontend = {"name": "http", "port": 80, "backend": "api", "rules": [{"path": "/staff", "users": "./users"}]}
    cluster.start(frontends=[frontend])
    for coordinator, edited in (versions, versions[::-1], versions[:1] * 2):
        edited.write("users", staff("ann"))
        warning = f"on {edited.name}, file ./users was edited without a reload"
        coordinator.apply(log={"level": "debug"}).expect(warning, "lock clients out", "--yes", code=1)
        edited.write("users", staff("ann", "kim"))


def test_both_versions_hide_the_same_parts_of_each_others_events(cluster, versions):
    def events(reader, **headers):
        """The events with private detail, by their node and kind."""
        status = reader.status(**headers)
        listed = status.get("events", []) + status.get("eventsElsewhere", [])
        return {(e["node"], e["kind"]): e["text"] for e in listed if e["kind"] in ("refusal", "denied", "check-failed")}

    cluster.start()
    check = {"name": "dns", "command": ["/bin/sh", "-c", "echo hunter2; exit 1"]}
    for node in versions:
        cluster.client.get(f"http://{node.address}/hunter3", **{"Content-Length": "x"})
        cluster.client.get(f"http://{node.address}:8084/status", Authorization="Bearer wrong")
        node.reload(leadership={"checks": [check]}).expect()
    wait("three events of both nodes", lambda: all(len(events(node, **BEARER)) == 6 for node in versions))
    new, old = versions
    private = f"hunter|{re.escape(cluster.client.address)}"
    assert events(new, **BEARER) == events(old, **BEARER) and events(new) == events(old)
    assert all(re.search(private, text) for text in events(new, **BEARER).values())
    assert not any(re.search(private, text) for text in events(new).values())
