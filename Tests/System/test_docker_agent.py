"""The agent recovers from faults of the engine by looking again, and a container's fault affects only that container."""

import socket
from contextlib import ExitStack, closing

import pytest

from harness import wait
from harness.docker import RealEngine, StandIn, labels
from test_containers import Docker


@pytest.fixture
def docker(cluster):
    with ExitStack() as stack:
        assert cluster.client
        yield Docker(cluster, StandIn, stack)


@pytest.mark.slow
@pytest.mark.needs("dockerd", "docker")
def test_sites_return_after_a_restart_of_an_engine_without_live_restore(cluster, docker):
    """The engine starts its containers before its API listens, so the agent gets only the events of their stop."""
    (node,) = cluster.start(cluster.add_nodes(1), timeouts={"queue": "1s"})
    with closing(RealEngine(cluster, node, live_restore=False)) as engine:
        engine.run_options = ["--restart=always", "--stop-timeout=3600"]
        engine.start("shop", labels("shop"))
        engine.start_agent()
        wait("the site", lambda: docker.get() == "shop")
        engine.stop_engine()
        wait("the outage", lambda: docker.get() == 503)
        engine.start_engine()
        wait("the site to return", lambda: docker.get() == "shop")
        assert engine.agent.running


def test_a_container_that_cannot_be_inspected_affects_only_itself(docker):
    engine = docker.alone(timeouts={"queue": "100ms"})
    engine.start("shop", labels("shop"))
    docker.expect("shop", "served")
    engine.api.stuck = {"shop", "admin"}
    engine.api.set_health("shop", "healthy")
    guard = ["routers.web.middlewares=lan", "middlewares.lan.ipallowlist.sourcerange=192.0.2.0/24"]
    engine.start("admin", labels("shop", *guard, rule="Host(`shop.apps.test`) && PathPrefix(`/admin`)", service="admin"))
    engine.start("blog", labels("blog"))
    docker.expect("blog", "served")
    docker.expect("admin", "waiting", "can't inspect")
    assert docker.get() == "shop"
    assert docker.get("shop.apps.test/admin") in (403, 503)
    engine.api.released.set()
    docker.expect("admin", "served")


def test_a_container_without_its_image_is_served_only_if_the_tag_has_no_labels(cluster, docker):
    engine = docker.engine(cluster.start(cluster.add_nodes(1))[0])
    for name in ("shop", "blog", "wiki"):
        engine.start(name, labels(name))
        engine.api.containers[name]["Config"]["Image"] = name
    engine.api.images = {"shop": {"version": "2"}, "blog": {"traefik.enable": "true"}}
    engine.start_agent()
    docker.expect("shop", "served")
    docker.expect("blog", "refused", "recreate it")
    docker.expect("wiki", "refused", "recreate it")


def test_the_agent_exits_when_the_engine_listens_on_a_socket_that_it_cannot_see(docker, tmp_path, monkeypatch):
    engine = docker.alone()
    engine.stop_engine()
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(engine.api.path))
    engine.agent.wait_for("connection refused")
    with engine.host.entered():
        successor = socket.create_server(engine.api.path.name, family=socket.AF_UNIX)
    with successor:
        wait("the agent's exit", lambda: not engine.agent.running)
    assert engine.agent.popen.returncode == 1
    assert "replaced its socket" in engine.agent.output
