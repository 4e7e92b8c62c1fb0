"""`--floating`: a VIP for nginx and dnsmasq on each node, without a proxy. Both systems run the same two commands as checks."""

import json
import shutil
import signal

from faults import CRASH, CUT_OFF, SECONDS, Fault
from network import kill
from systems import VIP, Keepalived, System, Triad, comm

#: Each runs once a second, and fails after two failures.
CHECKS = {
    "nginx": [shutil.which("curl"), "-fsS", "-o", "/dev/null", "http://127.0.0.1/"],
    "dnsmasq": [shutil.which("dig"), "+short", "+tries=1", "+time=1", "@127.0.0.1", "www.example.com"],
}


def start_services(system: System, node: str) -> None:
    config = system.write(f"{node}/nginx.conf", f"""
        daemon off; pid {system.network.folder}/{node}/nginx.pid; error_log stderr; events {{}}
        http {{ access_log off; keepalive_requests 1000000; server {{ listen 80; return 200 "{node}"; }} }}
    """)
    system.network.start(f"nginx@{node}", node, ["nginx", "-c", config])
    system.network.start(f"dnsmasq@{node}", node, [
        "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--address=/example.com/{VIP}"])


class FloatingTriad(Triad):
    def work(self) -> str:
        checks = [{"name": name, "command": command, "interval": "1s", "fall": 2} for name, command in CHECKS.items()]
        return f"leadership: {{ checks: {json.dumps(checks)} }}"

    def start_node(self, node: str) -> None:
        start_services(self, node)
        super().start_node(node)


class FloatingKeepalived(Keepalived):
    def scripts(self) -> dict[str, str]:
        return {name: " ".join(command) for name, command in CHECKS.items()}

    def start_service(self, node: str) -> None:
        start_services(self, node)


class FastFloatingKeepalived(FloatingKeepalived):
    name, globals = "keepalived-fast", "vrrp_version 3"
    advertisement = "0.1"


def killing(service: str) -> Fault:
    def do(system: System, owner: str) -> None:
        for pid in system.network[owner].pids():
            if comm(pid) == service:
                kill(pid, signal.SIGKILL)
    return Fault(service, f"kill -9 of {service}", SECONDS, do)


SYSTEMS = [FloatingTriad, FloatingKeepalived, FastFloatingKeepalived]
FAULTS = [killing("nginx"), killing("dnsmasq"), CRASH, CUT_OFF]
