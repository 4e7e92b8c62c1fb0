"""The cost of a request to 200 labelled sites over HTTPS, beside Traefik on the same labels.

A stand-in for Docker's API lists the containers, and all of them are the benchmark's nginx. Triad's figure has all processes of
the node, the agent and the relay.
"""

import json
import secrets
import shutil
import signal
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import loads
import proxies
import report
from backend_rules import Bench
from machine import Failure, Process, first_line
from sites import Figures

sys.path.append(str(Path(__file__).resolve().parents[3] / "Tests/System"))
from harness.docker_api import DockerAPI

SITES = 200
# Below the ports that `free_port` chooses.
RELAY_PORTS = "19000-19999"
LUA = f"""
local requests, turn = {{}}, 0
init = function() for n = 1, {SITES} do requests[n] = wrk.format(nil, nil, {{Host = "site" .. n .. ".example"}}) end end
request = function() turn = turn % {SITES} + 1; return requests[turn] end
"""


class Agent(Process):
    """The agent and its node, measured as one."""

    def __init__(self, bench: Bench, node: Process, environment: dict[str, str]) -> None:
        super().__init__(f"{node.name}-agent", [bench.given.binary, "docker"], [bench.proxy_core], bench.work, None, environment)
        self.node, self.port = node, node.port

    def family(self) -> list[int]:
        return [*super().family(), *self.node.family()]

    def end(self) -> None:
        # SIGTERM would leave the relay running.
        self.child.send_signal(signal.SIGINT)
        super().end()
        self.node.end()


def _triad(bench: Bench, name: str, engine: DockerAPI) -> Process:
    port, gossip, status = (proxies.free_port() for _ in range(3))
    sections = {
        "cluster": name,
        "data": f"{bench.work}/{name}",
        "workers": 1,
        "nodes": [{"id": "n1", "address": "127.0.0.1", "gossipPort": gossip, "statusPort": status}],
        "certificates": [{"file": proxies.make_certificate(bench.work)}],
        "frontends": [{"name": "https", "address": "127.0.0.1", "port": port, "tls": {"defaultCertificate": "bench.example"}}],
        "docker": {
            "names": ["*.example"],
            "entrypoints": {"websecure": "https"},
            "publishedPorts": name == "published",
            "relayPorts": RELAY_PORTS,
        },
    }
    environment = {"TRIAD_GOSSIP_KEY": first_line([bench.given.binary, "keygen"]), "TRIAD_TOKEN": secrets.token_hex()}
    file = proxies.write(f"{bench.work}/{name}.json5", json.dumps(sections))
    node = Process(
        name, [bench.given.binary, "run", "--config", file, "--node", "n1"], [bench.proxy_core], bench.work, port, environment
    )
    agent = Agent(bench, node, environment | {"DOCKER_HOST": engine.url, "TRIAD_URL": f"127.0.0.1:{status}"})
    bench.running.append(agent)
    return agent


def _traefik(bench: Bench, engine: DockerAPI) -> Process:
    port, pem = proxies.free_port(), proxies.make_certificate(bench.work)
    tls = {"tls": {"stores": {"default": {"defaultCertificate": {"certFile": pem, "keyFile": pem}}}}}
    options = ["global.checkNewVersion=false", f"entrypoints.websecure.address=127.0.0.1:{port}"]
    options += [f"providers.file.filename={proxies.write(f'{bench.work}/tls.yaml', json.dumps(tls))}"]
    options += [f"providers.docker.endpoint={engine.url}"]
    command = ["traefik", *(f"--{option}" for option in options)]
    # Traefik prefers this variable to its option, and the caller may have set it.
    process = Process("traefik", command, [bench.proxy_core], bench.work, port, {"DOCKER_HOST": engine.url})
    bench.running.append(process)
    return process


def wait_for_sites(process: Process) -> None:
    command = ["curl", "-skf", "--noproxy", "*", "-H", f"Host: site{SITES}.example", f"https://127.0.0.1:{process.port}/small"]
    deadline = time.monotonic() + 60
    while subprocess.run(command, capture_output=True, check=False).returncode:
        if time.monotonic() > deadline:
            raise Failure(f"{process.name} doesn't serve its sites:\n{Path(process.log).read_text()}")
        time.sleep(0.5)


def measure(bench: Bench) -> Figures:
    if not shutil.which("traefik"):
        return {}
    with closing(DockerAPI()) as engine:
        for number, (address, port) in enumerate(bench.addresses(SITES), 1):
            router = f"traefik.http.routers.site{number}"
            labels = {"traefik.enable": "true", f"{router}.rule": f"Host(`site{number}.example`)", f"{router}.tls": "true"}
            engine.add(f"site{number}", labels, address, [port], published=port)
        started = {"traefik": _traefik(bench, engine)} | {name: _triad(bench, name, engine) for name in ("published", "relay")}
        for process in started.values():
            wait_for_sites(process)
        rounds: Figures = bench.alternate(loads.Load("containers", "", 64, lua=LUA, secure=True), started)
        bench.stop(started.values())
    if failed := [name for name, results in rounds.items() if any(one["errors"] for one in results)]:
        raise Failure(f"requests to containers failed: {', '.join(failed)}")
    return rounds


def say(found: Figures) -> None:
    print(f"\nCPU per request to {SITES} labelled sites over HTTPS" + (":" if found else ": skipped, because traefik is missing"))
    for label, rounds in found.items():
        ratio, low, high = report.ratio(rounds, found["traefik"], "cpu")
        print(f"  {label:<16} {report.median(rounds, 'cpu'):7.2f} µs, {ratio:.2f} of Traefik's ({low:.2f}–{high:.2f})")
