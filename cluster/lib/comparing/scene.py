"""One system on its network, with servers, clients and an observer of the VIP."""

import random
import time

import record
import systems
from network import wait

CLIENTS = {"fresh": ["--new-connections"], "kept": ["--connections", "50"]}


class Scene:
    #: Each URL has clients of both kinds, which each send `rate` requests a second.
    urls = [f"http://{systems.VIP}/"]
    rate = 200
    timeout_ms = 250

    def __init__(self, network, make, binary):
        self.network, self.binary = network, binary
        for node in systems.NODES:
            network.connect(node, [systems.address(node)])
        network.connect("apis", [systems.api_address(number) for number in systems.APIS])
        self.connect_client()
        network.connect("observer", [])
        self.stations = {network.station(node): node for node in systems.NODES}
        for number in systems.APIS:
            network.start(f"api_{number}", "apis", [
                binary, "api", "--id", str(number), "--address", systems.api_address(number), "--port", "8080"])
        network.start("observer", "observer", [
            binary, "observe", systems.VIP, "--interface", "eth0", "--log", self.path("answers")])
        time.sleep(1)
        self.system = make(network, binary)
        self.system.start()
        wait("a node owns the VIP", self.owner)
        time.sleep(3)
        for kind, options in CLIENTS.items():
            for number, url in enumerate(self.urls):
                name = f"{kind}{number}"
                network.start(name, "client", [
                    binary, "load", url, "--rate", str(self.rate), "--timeout", str(self.timeout_ms), *options,
                    "--log", self.path(name)])
        self.settle()

    def connect_client(self) -> None:
        self.network.connect("client", ["10.77.0.50"])

    def path(self, name):
        return f"{self.network.folder}/{name}.requests"

    def requests(self, kind: str) -> list[tuple[int, int, bool]]:
        return sorted(one for number in range(len(self.urls)) for one in record.requests(self.path(f"{kind}{number}")))

    def answers(self):
        return record.Answers(self.path("answers"), self.stations)

    def owner(self):
        """Who owns the VIP alone."""
        answers = self.answers()
        owners = answers.owners(answers.complete_to)
        return owners[0] if len(owners) == 1 else None

    def settle(self):
        """Somebody owns the VIP alone, nothing failed for two seconds, and nobody has just started: who has needs
        some seconds to know the others' state, and a second fault before that is another experiment."""
        def calm():
            # First, because reading the logs can take seconds on a busy machine.
            since = record.now() - 2_500_000_000
            logs = [self.requests(kind) for kind in CLIENTS]
            recent = [one for log in logs for one in log if one[0] > since]
            return self.owner() and len(recent) > 2 * self.rate * len(self.urls) and not any(failed for _, _, failed in recent)
        time.sleep(5)
        wait("the cluster serves without a failure", calm)

    def observe(self, fault):
        # A fault may strike at any point between two checks.
        time.sleep(random.random())
        owner = wait("one owner", self.owner)
        begin = record.now()
        end = begin + int(fault.seconds * 1e9)
        fault.do(self.system, owner)
        wait("everything of the window is in the logs", lambda: self.is_known(end))
        return owner, record.Window(begin, end, self.answers(), self.requests("fresh"), self.requests("kept"))

    def suffer(self, fault):
        owner, window = self.observe(fault)
        if fault.undo:
            fault.undo(self.system, owner)
        self.system.recover(owner)
        self.settle()
        return window

    def is_known(self, end):
        if record.now() < end + (self.timeout_ms + 150) * 1_000_000 or self.answers().complete_to < end:
            return False
        return all(log and log[-1][1] > end for log in map(self.requests, CLIENTS))
