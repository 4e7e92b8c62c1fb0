"""Random stacks switch from a real Traefik to the printed file. Whenever the check passes, no request that Traefik kept from a
container reaches it. `--scale 25 -rP` tries 300 stacks, and prints how many passed the check."""

import http.client
import itertools
import json
import random
import signal
import socket
from contextlib import closing

import pytest

from harness import wait
from harness.docker import Response, StandIn
from harness.manual import parse
from harness.network import TIMEOUT
from harness.site import TLS
from harness.stacks import CLIENTS, HEADERS, SITES, Stack, probes

STACKS = 12


class Machine:
    """One Docker host. Its containers keep running, and get the labels of one stack after the other."""

    def __init__(self, cluster, engine):
        self.cluster, self.engine, self.host = cluster, engine, engine.host
        self.certificate = cluster.certify("site", "DNS:*.apps.test")
        self.host.ip(*(f"address add {address} dev lo" for address in {*CLIENTS, *CLIENTS.values()}))
        for name in ("login", "nas", *SITES):
            engine.start(name, {})
        # In place of Docker's name server.
        (cluster.folder / "hosts").write_text(f"{self.address_of('login')} login\n")

    def address_of(self, name):
        return self.engine.api.containers[name]["NetworkSettings"]["Networks"]["bridge"]["IPAddress"]

    def install(self, stack, name):
        self.name, self.folder = name, self.cluster.folder / name
        self.folder.mkdir()
        (self.folder / "dynamic.yml").write_text(json.dumps(stack.file(self.address_of("nas"), self.certificate)))
        options = [*stack.options, "api.insecure", "global.checkNewVersion=false", "providers.providersThrottleDuration=10ms"]
        options += [f"providers.docker.endpoint={self.engine.url}", f"providers.file.filename={self.folder}/dynamic.yml"]
        self.arguments = [f"--{option}" for option in options]
        api = self.engine.api
        for site in SITES:
            api.containers[site]["Config"]["Labels"] = stack.labels.get(site, {})
        api.add("edge", stack.labels["edge"], "172.17.1.1", [80], image={"org.opencontainers.image.title": "Traefik"})
        mounts = [{"Source": str(self.cluster.folder), "Destination": str(self.cluster.folder)}]
        api.containers["edge"] |= {"Path": "traefik", "Args": self.arguments, "Mounts": mounts}
        api.containers["edge"]["HostConfig"]["PortBindings"] = {
            f"{port}/tcp": [{"HostIp": address, "HostPort": str(port)} for address in addresses]
            for port, addresses in stack.published.items()
        }

    def convert(self):
        """The printed file, and the result of its check."""
        text = self.host.run(self.cluster.binary, "docker", "--print", DOCKER_HOST=self.engine.url)
        text.expect()
        (self.folder / "triad.json5").write_text(text.out)
        return parse(text.out), self.engine.check("--config", self.folder / "triad.json5")

    def ask_traefik(self, requests, secure):
        hosts = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', self.cluster.folder / "hosts"]
        traefik = self.host.spawn(
            f"{self.name}-traefik", *hosts, "traefik", *self.arguments, GOGC="off", DOCKER_HOST=self.engine.url
        )

        def has_providers():
            known = self.host.get("http://127.0.0.1:8080/api/rawdata")
            return '@docker":' in known and '@file":' in known

        wait("Traefik", has_providers)
        reached = self.ask(requests, secure)
        traefik.kill()
        return reached

    def ask_triad(self, requests, secure, sites):
        del self.engine.api.containers["edge"]
        node = self.host.spawn(f"{self.name}-node", self.cluster.binary, "init", "--run", "--directory", self.folder)
        node.wait_for("this machine is node n1")
        token = (self.folder / "admin.token").read_text().strip()
        agent = self.engine.start_agent("--url", "127.0.0.1:8084", token=token)

        def serves_all():
            status = json.loads(self.host.get("http://127.0.0.1:8084/status", Authorization=f"Bearer {token}") or "{}")
            return sites <= {one["container"] for one in status.get("containers", []) if one["state"] == "served"}

        wait("Triad", serves_all)
        reached = self.ask(requests, secure)
        agent.stop(signal.SIGINT)
        node.kill()
        return reached

    def ask(self, requests, secure):
        """By probe, the site that has responded."""
        reached = {}
        for (port, client), group in itertools.groupby(requests, lambda probe: (probe.port, probe.client)):
            with closing(http.client.HTTPConnection("unused")) as connection:
                for probe in group:
                    if not connection.sock:
                        try:
                            connection.sock = self.connect(client, port, port in secure)
                        except ConnectionRefusedError:
                            break
                    connection.request("GET", probe.path, headers={"Host": probe.host} | HEADERS[probe.headers])
                    response = connection.getresponse()
                    if (outcome := Response(response.status, {}, response.read()).outcome) in SITES:
                        reached[probe] = outcome
        return reached

    def connect(self, client, port, is_secure):
        with self.host.entered():
            connection = socket.create_connection((CLIENTS[client], port), TIMEOUT, (client, 0))
        return TLS.wrap_socket(connection, server_hostname="a.apps.test") if is_secure else connection


@pytest.mark.slow
@pytest.mark.needs("traefik", "openssl")
def test_after_a_passed_check_no_new_request_reaches_a_container(cluster, chance, scale):
    passed, kept, served, lost, failures = 0, 0, 0, 0, []
    with closing(StandIn(cluster, cluster.servers)) as engine:
        machine = Machine(cluster, engine)
        for number in range(STACKS * scale):
            stack = Stack(random.Random(chance.random()))
            machine.install(stack, f"stack{number}")
            printed, check = machine.convert()
            if check.code != 0:
                check.expect("CONTAINER", code=1)
                continue
            secure = {frontend["port"] for frontend in printed["frontends"] if "tls" in frontend}
            requests = probes(list(stack.published))
            # Traefik listens on all addresses, and Docker would forward only the published ones.
            before = machine.ask_traefik([probe for probe in requests if stack.is_published(probe)], secure)
            after = machine.ask_triad(requests, secure, set(stack.labels) - {"edge"})
            if opened := [f"{probe} reaches {site}" for probe, site in after.items() if before.get(probe) != site]:
                failures.append(f"stack {number}: {opened[0]}, and {len(opened) - 1} more\n{stack}")
            passed += 1
            kept += len(requests) - len(before)
            served += len(before)
            lost += len(before.keys() - after.keys())
    print(f"{passed} of {STACKS * scale} stacks passed the check; Traefik kept {kept} requests out and served {served}")
    print(f"Triad served {served - lost} of those, and opened something in {len(failures)} stacks")
    assert not failures, "\n\n".join(failures)
    assert passed >= STACKS * scale / 4 and lost <= served / 20, "a check that fails or a file that closes proves nothing"
