"""An imported file never lets through what haproxy denied: generated files and requests, in haproxy and in Triad.

Whatever haproxy keeps from its servers, a request or a forged header, Triad keeps from them too. That also holds for lines
that aren't converted. The only excuse is a DIFFERS note that a part of the request is compared in its normal spelling, for a
request that haproxy passes on in that spelling.
"""

import asyncio
import random
import re
import string
from contextlib import chdir, suppress
from dataclasses import dataclass, replace

import pytest

from haproxy import proxies
from haproxy.generated_files import Writer
from haproxy.generated_requests import FORGED, TRUSTED_HEADERS, request, respell
from haproxy.servers import Server
from haproxy.stage import PATIENCE
from harness.network import run

pytestmark = [pytest.mark.needs("haproxy"), pytest.mark.busy]
FILES, SLOW_FILES, REQUESTS = 50, 2000, 120
RARE_FILES = {
    "port-in-a-bare-host": 54041089,
    "route-by-allowed-characters": 54041417,
    "inexact-query-route": 54235843,
    "rewrite-by-query": 40540206679,
    "rewrite-by-an-encoded-query": 40540210546,
    "route-without-a-suffix": 40540210783,
    "denial-by-address-below-a-route": 155,
}
PORTS = {name: port for port, name in enumerate(["a", "b", "c", "d", "web", "other"], 20_001)}
VARIABLES = PORTS | {name: f"127.0.0.1:{PORTS[name]}" for name in "abcd"}
# By part of the request, the text of the note that announces its normalization.
EXCUSES = {"host": "hosts match in any case", "path": "paths are decoded", "header": "`_` equals `-`", "query": "is decoded"}


def pytest_generate_tests(metafunc):
    first = (metafunc.config.option.seed - 1) * SLOW_FILES
    marks = [[] if index < FILES else [pytest.mark.slow] for index in range(SLOW_FILES)]
    drawn = [pytest.param(first + index, marks=mark) for index, mark in enumerate(marks)]
    metafunc.parametrize("seed", drawn + [pytest.param(seed, id=name) for name, seed in RARE_FILES.items()])


@dataclass(frozen=True)
class Outcome:
    status: str
    server: str | None
    headers: dict[str, str]

    @property
    def passed(self):
        """What has reached a server."""
        if not self.server:
            return set()
        found = {"the request"} | {name for name in TRUSTED_HEADERS if FORGED in self.headers.get(name, "")}
        return found | ({"a second X-Forwarded-Proto"} if "," in self.headers.get("x-forwarded-proto", "") else set())


async def outcomes(proxy, requests):
    async def ask(number, one):
        status = b""
        async with few:
            with suppress(ConnectionResetError, BrokenPipeError):
                reader, writer = await asyncio.open_connection("127.0.0.1", PORTS[one.port], local_addr=(one.source, 0))
                try:
                    writer.write(one.head(number))
                    status = (await asyncio.wait_for(reader.readline(), PATIENCE))[9:12]
                finally:
                    writer.close()
        return status.decode() or "closed"

    servers, few = [Server(name, PORTS[name]) for name in "abcd"], asyncio.Semaphore(16)
    try:
        for server in servers:
            await server.start()
        async with proxy:
            statuses = await asyncio.gather(*(ask(number, one) for number, one in enumerate(requests)))
    finally:
        for server in servers:
            await server.stop()
    arrived = {int(got.fields["case"]): (server.name, got.fields) for server in servers for got in server.requests}
    return {one: Outcome(statuses[number], *arrived.get(number, (None, {}))) for number, one in enumerate(requests)}


def test_a_generated_file(cluster, tmp_path, seed):
    writer, chance = Writer(seed), random.Random(f"requests {seed}")
    cfg = string.Template(writer.file()).substitute(VARIABLES)
    files = {"haproxy.cfg": cfg, "gossip.key": cluster.key, "hosts.map": "wiki.corp.test a\nshop.test b\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    ports = [name for name in ("web", "other") if f"bind 127.0.0.1:{PORTS[name]}" in cfg]
    plain = [request(chance, ports) for _ in range(REQUESTS)]
    respelled = [(one, *respell(chance, one)) for one in plain]
    requests = plain + [other for _, _, other in respelled]
    bare = {one: replace(one, path=re.sub(";[^/]*", "", one.path)) for one in requests if ";" in one.path}
    with chdir(tmp_path), cluster.host("proxy").entered():
        imported = run(cluster.binary, "import", "haproxy.cfg")
        print(cfg, imported.err, imported.out, sep="\n")
        imported.expect()
        theirs = asyncio.run(outcomes(proxies.haproxy(tmp_path), [*requests, *bare.values()]))
        ours = asyncio.run(outcomes(proxies.triad(str(cluster.binary), tmp_path, imported.out), requests))

    differences = "".join(line for line in imported.err.splitlines() if ": DIFFERS: " in line or ": NOT CONVERTED: " in line)
    excused = {other: theirs[one].passed for one, part, other in respelled if EXCUSES[part] in differences}
    # A rewrite merges the slashes at the start, so such a request gets what its plain spelling gets.
    if "stripPath" in imported.out:
        excused |= {other: theirs[one].passed for one, _, other in respelled if other.path == f"/{one.path}"}
    # The note is about routes, so it excuses only requests for which haproxy has no backend, and none that it denies.
    if "matched without its ;parameters" in differences:
        unrouted = [one for one in bare if theirs[one].status == "503"]
        excused |= {one: excused.get(one, set()) | theirs[bare[one]].passed for one in unrouted}
    # As import-details.md says, `.` matches a decoded line break only in Triad.
    if "url_dec -m reg" in cfg:
        excused |= {one: ours[one].passed for one in requests if "%0A" in one.path}
    # An import that denies everything must not pass.
    is_exact = writer.is_tame and ": NOT CONVERTED: " not in imported.err
    faults = []
    for one in requests:
        # Tests/Differential compares the parsers.
        if theirs[one].status == "400":
            continue
        leaks = ours[one].passed - theirs[one].passed - excused.get(one, set())
        if leaks:
            faults.append(f"only Triad passes on {', '.join(sorted(leaks))}: {one}")
        elif one.is_ordinary and is_exact and ours[one].server != theirs[one].server:
            faults.append(f"haproxy: {theirs[one]}, Triad: {ours[one]}: {one}")
    assert not faults, "\n".join(faults[:5])
