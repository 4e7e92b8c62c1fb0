"""The deployment of compose.yaml, on the Docker engine of this machine. It uses the same addresses and ports as any other."""

import json
import os
import re
import shutil
import signal
from contextlib import closing

import pytest

from harness import ROOT, Host, wait
from harness.arp import single_owner
from harness.docker import RealEngine, fetch, labels
from harness.network import run

pytestmark = [pytest.mark.slow, pytest.mark.needs("docker")]
NODES, VIP = ["n1", "n2", "n3"], "10.99.84.100"


def compose_program():
    return ["docker", "compose"] if run("docker", "compose", "version").code == 0 else ["docker-compose"]


def compose(*arguments):
    project = ["--project-name", "triad-test", "--project-directory", ROOT, "--file", ROOT / "compose.yaml"]
    result = run(*compose_program(), *project, *arguments, timeout=3600, COMPOSE_HTTP_TIMEOUT="300")
    result.expect()
    return result.out.strip()


@pytest.fixture(scope="session")
def image(static_binary, tmp_path_factory):
    if run("docker", "info").code:
        pytest.skip("needs a running Docker engine")
    if not static_binary:
        return compose("build")
    folder, recipe = tmp_path_factory.mktemp("image"), (ROOT / "cluster/Dockerfile").read_text()
    shutil.copytree(ROOT / "cluster", folder / "cluster")
    shutil.copy(static_binary, folder / "triad")
    (folder / "Dockerfile").write_text(recipe[recipe.index("FROM debian") :].replace("--from=build /out/triad", "triad"))
    return run("docker", "build", "--tag", "triad:demo", folder).expect()


@pytest.fixture(params=["compose.yaml", "triad as the first process"])
def containers(request, image, tmp_path):
    """Their ids by service."""
    override = {} if request.param == "compose.yaml" else {node: {"entrypoint": ["triad", "run"]} for node in NODES}
    (tmp_path / "override.yaml").write_text(json.dumps({"version": "3.9", "services": override}))
    try:
        compose("--file", tmp_path / "override.yaml", "up", "--detach", "keys", *NODES, "site", "client", "api_1", "api_2")
        yield {name: compose("ps", "--quiet", name) for name in [*NODES, "client"]}
        print(compose("logs", "--tail", "60", "--timestamps", *NODES))
    finally:
        compose("down", "--volumes", "--timeout", "5")


def status_of(container):
    return json.loads(run("docker", "exec", container, "triad", "status", "--json").out or "null")


def is_healthy(containers):
    statuses = [status_of(containers[node]) for node in NODES]
    return (
        all(statuses)
        and all(node["alive"] for status in statuses for node in status["nodes"])
        and all(sum(one["health"] == "up" for one in status["backends"][0]["servers"]) == 2 for status in statuses)
        and sum(status["vips"][0]["heldHere"] for status in statuses) == 1
    )


def main_process(container):
    lines = run("docker", "top", container, "-o", "pid,args").expect()
    return int(re.findall(r"^(\d+) +triad run$", lines, re.MULTILINE)[0])


def test_all_main_processes_crash_at_once(cluster, containers, scale):
    """Clients are served again within a second, no container exits, and the VIP never has two owners."""
    pid = run("docker", "inspect", "--format", "{{.State.Pid}}", containers["client"]).out.strip()
    client = cluster.add(Host("client", cluster.folder, pid), "")
    for number in range(10 * scale):
        wait("a healthy cluster", lambda: is_healthy(containers))
        before = [main_process(containers[node]) for node in NODES]
        with single_owner(client, VIP, interval=0.005):
            options = ["--rate", "200", "--seconds", "4", "--new-connections"]
            load = client.spawn(f"load{number}", cluster.binary, "load", f"http://{VIP}/", *options)
            load.wait_for("API #")
            for process in before:
                os.kill(process, signal.SIGILL)
            load.popen.wait()
        ((outage, late),) = re.findall(r"longest without an answer: ([\d.]+) ms(?:; .* by up to ([\d.]+))?", load.output)
        print(f"round {number}: {outage} ms without a response")
        # The time says nothing if the client itself had to wait for a CPU.
        assert float(outage) <= 1000 or float(late or 0) > 100
        assert [main_process(containers[node]) for node in NODES] == before


def kill_leader():
    return run(ROOT / "cluster/kill-leader", COMPOSE_PROJECT_NAME="triad-test")


def test_the_last_node_serves_and_the_others_return_unnoticed(cluster, containers):
    pid = run("docker", "inspect", "--format", "{{.State.Pid}}", containers["client"]).out.strip()
    client = cluster.add(Host("client", cluster.folder, pid), "")
    wait("a healthy cluster", lambda: is_healthy(containers))
    killed = []
    for serves_alone in (False, True):
        output = kill_leader().expect("owns the VIP")
        print(output)
        assert ("serves alone" in output) == serves_alone and "refused" not in output, output
        killed += re.findall(r"^killed (n\d)$", output, re.MULTILINE)
        assert "API #" in client.get(f"http://{VIP}/")
    kill_leader().expect("is the last node", code=1)

    command = [cluster.binary, "load", f"http://{VIP}/", "--rate", "50", "--timeout", "10s"]
    loads = [client.spawn("kept", *command), client.spawn("new", *command, "--new-connections")]
    for load in loads:
        load.wait_for("API #")
    compose("start", *killed)
    wait("a healthy cluster", lambda: is_healthy(containers))
    for node in NODES:
        wait("the end of the forced mode", lambda: not status_of(containers[node])["forced"])
    for load in loads:
        assert load.stop(signal.SIGINT) == 0, load.output


def test_every_node_serves_the_published_page(containers):
    page = (ROOT / "cluster/site/index.html").read_text()
    for port in (8087, 8088, 8089):
        wait(f"the page on port {port}", lambda: run("curl", "--silent", f"http://127.0.0.1:{port}/").out == page)
    run(ROOT / "cluster/triad", "publish", "site", "/etc/triad/site", COMPOSE_PROJECT_NAME="triad-test").expect("is live")


def test_no_process_runs_as_root(containers):
    wait("a healthy cluster", lambda: is_healthy(containers))
    for container in containers.values():
        assert "0" not in re.findall(r"^ *\d+ +(\d+)", run("docker", "top", container, "-o", "pid,uid").expect(), re.MULTILINE)
    # A new script is a privileged change, so the node has to recognize the request as local.
    text = (ROOT / "cluster/triad.json5").read_text().replace("  data:", '  notify: { command: ["/bin/true"] }, data:')
    apply = ["triad", "apply", "-", "--at-once", "--token-file", "/keys/admin.token"]
    run("docker", "exec", "-i", containers["n1"], *apply, stdin=text).expect("notify")


def test_orphans_are_reaped_without_an_init_process(containers):
    wait("a healthy cluster", lambda: is_healthy(containers))
    for node in NODES:
        run("docker", "exec", containers[node], "sh", "-c", "(sleep 0 &)").expect()
        states = ["docker", "exec", containers[node], "sh", "-c", "cat /proc/[0-9]*/status 2>/dev/null | grep ^State"]
        wait("no zombie", lambda: "zombie" not in run(*states).expect("State"))


@pytest.mark.needs("dockerd")
def test_one_compose_file_serves_labelled_containers(cluster, image):
    def is_served():
        at = cluster.servers.address
        return all(fetch(cluster.client, f"{name}.apps.test", at=at).outcome == name for name in ("shop", "home"))

    with closing(RealEngine(cluster, cluster.servers)) as engine:
        run("sh", "-c", f"docker save triad:demo | docker --host {engine.url} load", timeout=600).expect()
        engine.docker("tag", "triad:demo", "triad:local")
        engine.start("shop", labels("shop"))
        engine.start("home", labels("home"), network="host")
        settings = {"DOCKER_HOST": engine.url, "DOCKER_SOCKET": f"{engine.folder}/socket", "NAMES": "*.apps.test"}
        for command in (["up", "--detach"], ["up", "--detach", "--force-recreate"]):
            run(*compose_program(), "--file", ROOT / "cluster/compose.labels.yaml", *command, **settings).expect()
            wait("the site", is_served)
        text = engine.docker("exec", "triad", "triad", "show").replace("*.apps.test", "*.other.test")
        engine.docker("exec", "-i", "triad", "triad", "apply", "-", "--yes", stdin=text)
        wait("the refusal", lambda: "docker.names" in run("docker", "-H", engine.url, "exec", "triad", "triad", "containers").out)
