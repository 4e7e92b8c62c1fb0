"""A stand-in for the part of Docker's Engine API that proxies read, after its specification. It runs no containers.

Like Docker 29, it refuses API versions before 1.44, and its events lack the fields that 1.52 removed.
"""

import json
import os
import re
import secrets
import socket
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

Labels = dict[str, str]
OLDEST, NEWEST = 44, 52


class DockerAPI:
    def __init__(self) -> None:
        self.path = Path(f"/tmp/triad-engine-{secrets.token_hex(6)}.sock")
        self.url = f"unix://{self.path}"
        # By name: the response to an inspection.
        self.containers: dict[str, dict[str, Any]] = {}
        self.images: dict[str, Labels] = {}
        self.subscribers: list[socket.socket] = []
        self.methods: set[str] = set()
        self.loses_events = False
        # The names of the containers whose inspection hangs until `released` is set.
        self.stuck: set[str] = set()
        self.released = threading.Event()
        self.listen()

    def listen(self) -> None:
        self.listener = listener = socket.create_server(str(self.path), family=socket.AF_UNIX)
        self.path.chmod(0o600)

        def accept() -> None:
            with suppress(OSError):
                while True:
                    threading.Thread(target=self.serve, args=[listener.accept()[0]], daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def close(self) -> None:
        self.path.unlink(missing_ok=True)
        for one in [self.listener, *self.subscribers]:
            with suppress(OSError), one:
                one.shutdown(socket.SHUT_RDWR)
        self.subscribers = []

    def add(
        self,
        name: str,
        labels: Labels,
        address: str,
        ports: Iterable[int],
        published: int = 0,
        image: Labels | None = None,
        pid: int = 0,
        network: str = "bridge",
    ) -> None:
        """`published` is the host's port for the first of `ports`."""
        image_id, exposed = f"sha256:{secrets.token_hex(32) if image else '0' * 64}", [f"{port}/tcp" for port in ports]
        bindings = {exposed[0]: [{"HostIp": "0.0.0.0", "HostPort": str(published)}]} if published else {}
        networks = {"bridge": {"bridge": {"IPAddress": address}}, "host": {"host": {"IPAddress": ""}}}.get(network, {})
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")
        self.images[image_id] = image or {}
        self.containers[name] = {
            "Id": secrets.token_hex(32),
            "Name": f"/{name}",
            "Created": now,
            "Image": image_id,
            "State": {"Status": "running", "Running": True, "Paused": False, "Pid": pid or os.getpid(), "StartedAt": now},
            "Config": {"Labels": (image or {}) | labels, "ExposedPorts": {port: {} for port in exposed}, "Env": ["KEY=secret"]},
            "HostConfig": {"NetworkMode": network, "PortBindings": bindings},
            "NetworkSettings": {"Ports": dict.fromkeys(exposed) | bindings, "Networks": networks},
        }
        self.announce(self.containers[name], "start")

    def remove(self, name: str) -> None:
        self.announce(self.containers.pop(name), "die", exitCode="0")

    def set_health(self, name: str, health: str) -> None:
        self.containers[name]["State"]["Health"] = {"Status": health}
        self.announce(self.containers[name], f"health_status: {health}")

    def announce(self, container: dict[str, Any], action: str, **attributes: str) -> None:
        actor = {"ID": container["Id"], "Attributes": container["Config"]["Labels"] | attributes}
        line = json.dumps({"Type": "container", "Action": action, "Actor": actor, "scope": "local", "timeNano": time.time_ns()})
        for subscriber in [] if self.loses_events else self.subscribers:
            with suppress(OSError):
                subscriber.sendall(f"{len(line) + 1:x}\r\n{line}\n\r\n".encode())

    def serve(self, connection: socket.socket) -> None:
        with suppress(OSError, ValueError), connection, connection.makefile("rb") as stream:
            method, target, _ = stream.readline().decode().split()
            while stream.readline().strip():
                pass
            self.methods.add(method)
            ((version, path),) = re.findall(r"^(?:/v1\.(\d+))?([^?]*)", target)
            head = f"Api-Version: 1.{NEWEST}\r\nContent-Type: application/json\r\nConnection: close\r\n"
            if not OLDEST <= int(version or NEWEST) <= NEWEST:
                status, body = 400, json.dumps({"message": f"client version 1.{version} isn't supported"})
            elif path == "/events":
                connection.sendall(f"HTTP/1.1 200 OK\r\n{head}Transfer-Encoding: chunked\r\n\r\n".encode())
                self.subscribers.append(connection.dup())
                return
            else:
                found = self.find(path)
                status, body = (404, '{"message": "no such object"}') if found is None else (200, json.dumps(found))
            connection.sendall(
                f"HTTP/1.1 {status} -\r\n{head}Content-Length: {len(body)}\r\n\r\n{body * (method == 'GET')}".encode()
            )

    def find(self, path: str) -> object:
        containers = list(self.containers.values())
        match path.split("/")[1:]:
            case ["version"] | ["_ping"]:
                return {"Version": "29.0.0", "ApiVersion": f"1.{NEWEST}", "MinAPIVersion": f"1.{OLDEST}"}
            case ["containers", "json"]:
                return [summary(one) for one in reversed(containers)]
            case ["containers", wanted, "json"]:
                if any(one["Id"] == wanted and one["Name"][1:] in self.stuck for one in containers):
                    self.released.wait()
                return next((one for one in containers if one["Id"] == wanted), None)
            case ["images", wanted, "json"] if wanted in self.images:
                return {"Id": wanted, "Config": {"Labels": self.images[wanted] or None}}
        return None


def summary(container: dict[str, Any]) -> dict[str, Any]:
    health = container["State"].get("Health")
    return {
        "Id": container["Id"],
        "Names": [container["Name"]],
        "ImageID": container["Image"],
        "Created": int(datetime.fromisoformat(container["Created"]).timestamp()),
        "Labels": container["Config"]["Labels"],
        "Ports": [{"PrivatePort": int(port.partition("/")[0]), "Type": "tcp"} for port in container["Config"]["ExposedPorts"]],
        "State": container["State"]["Status"],
        "Status": "Up 1 second" + (f" ({health['Status']})" if health else ""),
        "HostConfig": {"NetworkMode": container["HostConfig"]["NetworkMode"]},
        "NetworkSettings": {"Networks": container["NetworkSettings"]["Networks"]},
    }
