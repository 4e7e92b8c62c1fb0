"""Docker hosts for the tests: with a real engine, or with a stand-in whose containers are plain processes.

Every host has the subnet 172.17.0.0/16, which no other host can reach. A new container gets the lowest free address.
"""

import http.client
import json
import shutil
import signal
import socket
import sys
import tempfile
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import TOKEN, VIP, Cluster, Config
from harness.docker_api import DockerAPI, Labels
from harness.network import ROOT, TIMEOUT, Host, Process, Result, Word, run, wait
from harness.site import TLS

PORTS = (8000, 9000)
SERVER = [str(Path(sys.executable).resolve()), "-IS", str(ROOT / "Tests/System/programs/container.py")]


def labels(project: str, *lines: str, rule: str = "", service: str = "web") -> Labels:
    """A Compose service with the router `web` for PROJECT.apps.test. Each line is a label without `traefik.http.`."""
    found = {"com.docker.compose.project": project, "com.docker.compose.service": service, "traefik.enable": "true"}
    lines = (f"routers.web.rule={rule or f'Host(`{project}.apps.test`)'}", *lines)
    return found | {f"traefik.http.{key}": value for key, _, value in (line.partition("=") for line in lines)}


@dataclass(frozen=True)
class Response:
    """Status 0 means that there was none."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def seen(self) -> Config:
        """What the container received."""
        return dict(json.loads(self.body)) if self.body.startswith(b'{"name"') else {}

    @property
    def outcome(self) -> str | int:
        """The container's name, or else the status."""
        return str(self.seen["name"]) if self.seen else self.status


def fetch(client: Host, url: str, headers: Labels | None = None, body: bytes | None = None, at: str = VIP) -> Response:
    """Sends a GET, or a POST with a body. The default scheme is HTTP."""
    is_secure = url.startswith("https://")
    host, _, path = url.removeprefix("https://").partition("/")
    connection = http.client.HTTPConnection(host)
    try:
        with client.entered():
            connection.sock = socket.create_connection((at, 443 if is_secure else 80), TIMEOUT / 2)
        if is_secure:
            connection.sock = TLS.wrap_socket(connection.sock, server_hostname=host)
        connection.request("GET" if body is None else "POST", f"/{path}", body, headers or {})
        response = connection.getresponse()
        return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
    except (OSError, http.client.HTTPException):
        return Response(0, {}, b"")
    finally:
        connection.close()


class DockerHost(ABC):
    url: str
    agent: Process

    def __init__(self, cluster: Cluster, host: Host) -> None:
        self.cluster, self.host = cluster, host

    def start_agent(self, *options: Word, token: str = TOKEN) -> Process:
        name = f"{self.host}-agent{len(self.host.processes)}"
        self.agent = self.host.spawn(name, self.cluster.binary, "docker", *options, DOCKER_HOST=self.url, TRIAD_TOKEN=token)
        return self.agent

    def check(self, *options: Word, token: str = TOKEN) -> Result:
        return self.host.run(self.cluster.binary, "docker", "--check", *options, DOCKER_HOST=self.url, TRIAD_TOKEN=token)

    def start(
        self, name: str, labels: Labels, published: int = 0, image: Labels | None = None, linger: int = 0, network: str = "bridge"
    ) -> None:
        """Runs programs/container.py, and waits until it listens. `image` has the labels of its image."""
        self.create(name, labels, published, image, linger, network)
        wait(f"{name} to listen", lambda: "ready" in self.log(name))

    def close_ports(self, name: str) -> None:
        """The container keeps running."""
        self.send_signal(name, signal.SIGUSR1)
        wait(f"{name} to close its ports", lambda: "closed" in self.log(name).rpartition("ready")[2])

    @abstractmethod
    def create(self, name: str, labels: Labels, published: int, image: Labels | None, linger: int, network: str) -> None: ...

    @abstractmethod
    def send_signal(self, name: str, number: int) -> None: ...

    @abstractmethod
    def remove(self, name: str) -> None:
        """Stops the container first."""

    @abstractmethod
    def log(self, name: str) -> str: ...

    @abstractmethod
    def stop_engine(self) -> None:
        """With live-restore, the containers keep running."""

    @abstractmethod
    def start_engine(self) -> None: ...

    def close(self) -> None:
        self.stop_engine()


class StandIn(DockerHost):
    def __init__(self, cluster: Cluster, host: Host) -> None:
        super().__init__(cluster, host)
        self.api = DockerAPI()
        self.url = self.api.url
        self.running: dict[str, tuple[int, Process]] = {}
        host.ip("route add local 172.17.0.0/16 dev lo")

    def create(self, name: str, labels: Labels, published: int, image: Labels | None, linger: int, network: str) -> None:
        number = min(set(range(2, 255)) - {used for used, _ in self.running.values()})
        if owner := network.partition(":")[2]:
            number, network = self.running[owner][0], f"container:{self.api.containers[owner]['Id']}"
        address = self.host.address if network == "host" else f"172.17.0.{number}"
        addresses = [f"{address}:{port}" for port in PORTS] + [f"0.0.0.0:{published}"] * bool(published)
        log = f"{self.host}-{name}-{len(self.host.processes)}"
        process = self.host.spawn(log, *SERVER, name, *reversed(addresses), LINGER=str(linger))
        self.running[name] = (number, process)
        self.api.add(name, labels, address, PORTS, published, image, process.popen.pid, network)

    def send_signal(self, name: str, number: int) -> None:
        self.running[name][1].popen.send_signal(number)
        self.api.announce(self.api.containers[name], "kill", signal=str(int(number)))

    def remove(self, name: str) -> None:
        self.send_signal(name, signal.SIGTERM)
        self.running.pop(name)[1].popen.wait(TIMEOUT)
        self.api.remove(name)

    def log(self, name: str) -> str:
        return self.running[name][1].output

    def stop_engine(self) -> None:
        self.api.close()

    def start_engine(self) -> None:
        self.api.listen()


class RealEngine(DockerHost):
    """dockerd in the host's network namespace, with a /run of its own. Its images are empty, and mount this machine's Python."""

    def __init__(self, cluster: Cluster, host: Host, live_restore: bool = True) -> None:
        super().__init__(cluster, host)
        self.run_options: list[str] = []
        # The path of a socket is short.
        self.folder = Path(tempfile.mkdtemp(prefix="triad-engine-"))
        self.url, self.images = f"unix://{self.folder}/socket", dict[str, str]()
        settings = {"hosts": [self.url], "data-root": f"{self.folder}/data", "live-restore": live_restore}
        (self.folder / "daemon.json").write_text(json.dumps(settings | {"bip": "172.17.0.1/16"}))
        script = "mount -t tmpfs run /run && echo ready && exec sleep infinity"
        self.mounts = host.spawn(f"{host}-mounts", "unshare", "--mount", "sh", "-c", script)
        self.mounts.wait_for("ready")
        self.start_engine()

    def docker(self, *words: Word, stdin: str = "") -> str:
        return run("docker", "--host", self.url, *words, stdin=stdin).expect().strip()

    def create(self, name: str, labels: Labels, published: int, image: Labels | None, linger: int, network: str) -> None:
        changes = [f"EXPOSE {port}" for port in PORTS] + [f"LABEL {k}={json.dumps(v)}" for k, v in (image or {}).items()]
        if str(changes) not in self.images:
            self.images[str(changes)] = self.docker("import", *(f"--change={one}" for one in changes), "-", stdin="\0" * 1024)
        folders = {"/usr", "/lib", "/lib64", "/etc/ld.so.cache", sys.base_prefix, SERVER[-1]}
        options = [f"--volume={folder}:{folder}:ro" for folder in folders if Path(folder).exists()]
        options += [f"--label={key}={value}" for key, value in labels.items()] + [f"-p{published}:{PORTS[0]}"] * bool(published)
        options += self.run_options
        command = [self.images[str(changes)], *SERVER, name, *(f"0.0.0.0:{port}" for port in PORTS)]
        self.docker("run", "--detach", "--name", name, "--network", network, f"--env=LINGER={linger}", *options, *command)

    def send_signal(self, name: str, number: int) -> None:
        self.docker("kill", "--signal", str(int(number)), name)

    def remove(self, name: str) -> None:
        self.docker("stop", name)
        self.docker("rm", name)

    def log(self, name: str) -> str:
        return self.docker("logs", name)

    def stop_engine(self) -> None:
        self.daemon.stop()

    def start_engine(self) -> None:
        enter = ["nsenter", "--mount", "--target", str(self.mounts.popen.pid)]
        self.daemon: Process = self.host.spawn(
            f"{self.host}-dockerd", *enter, "dockerd", "--config-file", self.folder / "daemon.json"
        )
        wait("the engine", lambda: not self.daemon.running or run("docker", "--host", self.url, "ps").code == 0)
        assert self.daemon.running, self.daemon.output[-1000:]

    def close(self) -> None:
        if not self.daemon.running:
            self.start_engine()
        if containers := self.docker("ps", "--all", "--quiet").split():
            self.docker("rm", "--force", *containers)
        self.stop_engine()
        self.mounts.kill()
        shutil.rmtree(self.folder)
