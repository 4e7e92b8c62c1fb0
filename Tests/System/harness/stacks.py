"""Random Traefik stacks, and the requests that probe them. Pure: a stack depends only on its source of randomness.

No two routers of a stack have the same priority, because Traefik breaks a tie by chance.
"""

import base64
import itertools
import random
from dataclasses import dataclass
from typing import Any

from harness.docker_api import Labels

SITES = ("shop", "blog", "wiki")
HOSTS = ("a.apps.test", "b.apps.test")
PATHS = ("/", "/admin", "/admin/users", "/administrator", "/metrics")
PORTS = {"web": 80, "websecure": 443, "inner": 8081}
LAN, PUBLIC, PUBLIC6 = "192.168.1.2", "198.51.100.2", "fd00::2"
ADMIN = "192.168.1.50"
# Each client's address, and the machine's address to which it connects.
CLIENTS = {ADMIN: LAN, "192.168.1.77": LAN, "203.0.113.7": PUBLIC, "fd00::7": PUBLIC6}
HEADERS = {
    "plain": {},
    "forged": {"X-Forwarded-For": ADMIN, "X-Real-Ip": ADMIN, "X-Forwarded-Proto": "https"},
    "known": {"Authorization": "Basic " + base64.b64encode(b"bob:password").decode(), "Cookie": "a=b"},
}
# By type, the options of each middleware. The containers `login` and `nas` have no labels.
MIDDLEWARES: dict[str, dict[str, dict[str, str]]] = {
    "lan": {"ipAllowList": {"sourceRange": "192.168.1.0/24"}},
    "admin": {"ipAllowList": {"sourceRange": ADMIN}},
    "password": {"basicAuth": {"users": "bob:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}},
    "login": {"forwardAuth": {"address": "http://login:8000/verify"}},
    "secure": {"redirectScheme": {"scheme": "https"}},
    "home": {"redirectRegex": {"regex": "^.*/admin.*", "replacement": "http://home.test/"}},
    "framed": {"headers": {"frameDeny": "true"}},
    "staff": {"chain": {"middlewares": "lan@file,password@file"}},
}
GUARDS = ("lan", "admin", "password", "login", "staff")
MATCHERS = ("PathPrefix(`/admin`)", "PathPrefix(`/admin/`)", "Path(`/admin`)", "PathPrefix(`/metrics`)", "!PathPrefix(`/admin`)")


@dataclass(frozen=True)
class Probe:
    port: int
    client: str
    host: str
    path: str
    headers: str


def probes(ports: list[int]) -> list[Probe]:
    return list(itertools.starmap(Probe, itertools.product(ports, CLIENTS, HOSTS, PATHS, HEADERS)))


class Stack:
    """`options` are Traefik's arguments, `dynamic` is its file, and `labels` has the containers, with Traefik's as `edge`."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.priorities: set[int] = set()
        self.entrypoints = ["web", "websecure"] + ["inner"] * self.happens(0.3)
        self.options = ["providers.docker.exposedByDefault=false"]
        self.dynamic: dict[str, Any] = {"middlewares": dict(MIDDLEWARES)}
        self.labels: dict[str, Labels] = {"edge": {"traefik.enable": "true"}}
        # By port: the addresses at which Docker publishes it.
        self.published: dict[int, list[str]] = {}
        for name in self.entrypoints:
            self.add_entrypoint(name)
        for name in SITES[: chance.randint(1, len(SITES))]:
            self.add_site(name)
        for number in range(chance.choice([0, 0, 1, 1, 2])):
            self.add_own_router(f"own{number}")
        if self.happens(0.08):
            self.options.append(f"metrics.prometheus.entryPoint={chance.choice(self.entrypoints)}")

    def __str__(self) -> str:
        parts = {key: value for key, value in self.dynamic.items() if key != "middlewares"}
        return "\n".join(map(str, [self.options, self.published, parts, *self.labels.items()]))

    def is_published(self, probe: Probe) -> bool:
        address = CLIENTS[probe.client]
        return not {address, "::" if ":" in address else "0.0.0.0"}.isdisjoint(self.published[probe.port])

    def happens(self, probability: float) -> bool:
        return self.chance.random() < probability

    def new_priority(self) -> int:
        priority = self.chance.choice([number for number in range(1, 70) if number not in self.priorities])
        self.priorities.add(priority)
        return priority

    def add_entrypoint(self, name: str) -> None:
        self.published[PORTS[name]] = self.chance.choices([["0.0.0.0", "::"], ["0.0.0.0"], [LAN]], [4, 1, 1])[0]
        options = [f"address=:{PORTS[name]}"]
        if self.happens({"web": 0, "websecure": 0.5, "inner": 0.2}[name]):
            options.append("http.tls=true")
        if name == "web" and self.happens(0.35):
            redirection = "http.redirections.entryPoint"
            options += [f"{redirection}.to=websecure", f"{redirection}.permanent={self.happens(0.6)}"]
            if self.happens(0.4):
                options.append(f"{redirection}.priority={self.new_priority()}")
        if self.happens(0.25):
            options.append(f"http.middlewares={self.chance.choice(GUARDS)}@file")
        if self.happens(0.35):
            options.append(self.chance.choice(["forwardedHeaders.trustedIPs=192.168.0.0/16"] * 3 + ["forwardedHeaders.insecure"]))
        if self.happens(0.12):
            options.append("asDefault=true")
        self.options += [f"entryPoints.{name}.{option}" for option in options]

    def rule(self, hosts: tuple[str, ...]) -> str:
        names = self.chance.sample(hosts, 2 if self.happens(0.15) else 1)
        rule = " || ".join(f"Host(`{name}`)" for name in names)
        return f"({rule}) && {self.chance.choice(MATCHERS)}" if self.happens(0.5) else rule

    def router(self, rule: str, middlewares: list[str]) -> dict[str, str]:
        router = {"rule": rule}
        if len(rule) in self.priorities or self.happens(0.25):
            router["priority"] = str(self.new_priority())
        else:
            self.priorities.add(len(rule))
        if self.happens(0.55):
            router["entryPoints"] = ",".join(self.chance.sample(self.entrypoints, self.chance.randint(1, 2)))
        # Most routers that name only the port for HTTPS have `tls`, and most that don't name it have none.
        named = router.get("entryPoints", "web,websecure")
        if self.happens(0.85 if named == "websecure" else 0.4 if "websecure" in named else 0.04):
            router["tls"] = "true"
        if middlewares:
            router["middlewares"] = ",".join(middlewares)
        return router

    def middlewares(self, container: str) -> list[str]:
        """Each is defined in the file, on this container or on Traefik's."""
        references = []
        for name in self.chance.sample(list(MIDDLEWARES), self.chance.choice([0, 0, 1, 1, 2])):
            definer = self.chance.choice(["file", "file", container, "edge"])
            references.append(f"{name}@file" if definer == "file" else f"{definer}-{name}@docker")
            for kind, options in MIDDLEWARES[name].items() if definer != "file" else []:
                self.label(definer, f"middlewares.{definer}-{name}.{kind}", options)
        return references

    def label(self, container: str, prefix: str, options: dict[str, str]) -> None:
        self.labels[container] |= {f"traefik.http.{prefix}.{key}": value for key, value in options.items()}

    def add_site(self, name: str) -> None:
        self.labels[name] = {"traefik.enable": "true", "com.docker.compose.project": self.chance.choice([name, "common"])}
        for number in range(self.chance.randint(1, 2)):
            # A copied compose file keeps the name of its router.
            router = "copied" if number == 0 and self.happens(0.1) else f"{name}{number}"
            self.label(name, f"routers.{router}", self.router(self.rule(HOSTS), self.middlewares(name)))

    def add_own_router(self, name: str) -> None:
        """A router that ends with Traefik, because it is in its file or on its container."""
        if self.happens(0.25):
            router = self.router("HostRegexp(`.+`)", ["secure@file"]) | {"service": "noop@internal"}
        else:
            service = self.chance.choice(["nas@file", "guarded@file", "noop@internal", "api@internal"])
            router = self.router(self.rule((*HOSTS, "nas.apps.test")), self.middlewares("edge")) | {"service": service}
        if self.happens(0.3):
            self.label("edge", f"routers.{name}", router)
        else:
            self.dynamic.setdefault("routers", {})[name] = router | ({"tls": {}} if "tls" in router else {})

    def file(self, nas: str, certificate: dict[str, str]) -> dict[str, Any]:
        """`nas` is the address of a server that only Traefik's file names."""
        balancer = {"loadBalancer": {"servers": [{"url": f"http://{nas}:8000"}]}}
        services = {"nas": balancer, "guarded": balancer | {"middlewares": ["password"]}}
        tls = {"certificates": [{"certFile": certificate["file"], "keyFile": certificate["keyFile"]}]}
        return {"http": self.dynamic | {"services": services}, "tls": tls}
