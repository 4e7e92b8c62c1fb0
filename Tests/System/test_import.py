"""A haproxy.cfg behaves the same in haproxy and, converted, in Triad, or the import announces the difference."""

import asyncio
import string
from contextlib import chdir

import pytest

from haproxy import checks, manual, messages, mixtures, proxies, rules, sharing
from haproxy.servers import Server
from haproxy.stage import Stage
from harness.network import run

pytestmark = pytest.mark.needs("haproxy")
FEATURES = [*rules.FEATURES, *checks.FEATURES, *sharing.FEATURES, *messages.FEATURES, *manual.FEATURES]
PORTS = {name: port for port, name in enumerate(["a", "b", "c", "d", "web", "other"], 20_001)}
VARIABLES = PORTS | {f"port{name}": PORTS[name] for name in "abcd"} | {name: f"127.0.0.1:{PORTS[name]}" for name in "abcd"}


def pytest_generate_tests(metafunc):
    seed, count = metafunc.config.option.seed, 20 * metafunc.config.option.scale
    features = FEATURES + [mixtures.mixture(number) for number in range(seed, seed + count)]
    metafunc.parametrize("feature", features, ids=lambda feature: feature.name)


async def play(feature, proxy):
    """What clients and servers see with this proxy."""
    servers = {name: Server(name, PORTS[name]) for name in "abcd"}
    for word in feature.health.split():
        name, _, wanted = word.partition("=")
        status, _, delay = wanted.partition("/")
        servers[name].health, servers[name].health_ms = int(status), int(delay or 0)
    try:
        for name, server in servers.items():
            if name not in feature.down:
                await server.start()
        async with proxy:
            return await feature.talk(Stage(servers, PORTS, proxy.is_up))
    finally:
        for server in servers.values():
            await server.stop()


def test_feature(cluster, tmp_path, feature):
    def is_about_a_mixed_line(note):
        number = note.split(":")[1]
        return number.isdigit() and any(line in cfg.splitlines()[int(number) - 1] for line in feature.mixed)

    cfg = string.Template(feature.defaults + feature.cfg).substitute(VARIABLES)
    print(cfg)
    for name, text in (feature.files | {"haproxy.cfg": cfg, "gossip.key": cluster.key}).items():
        (tmp_path / name).write_text(text)
    with chdir(tmp_path), cluster.host("proxy").entered():
        if feature.mixed and run("haproxy", "-c", "-f", "haproxy.cfg").code:
            pytest.skip("haproxy refuses this random combination of lines")
        imported = run(cluster.binary, "import", "haproxy.cfg")
        imported.expect()
        expected = asyncio.run(play(feature, proxies.haproxy(tmp_path)))
        seen = asyncio.run(play(feature, proxies.triad(str(cluster.binary), tmp_path, imported.out)))
    notes = [line for line in imported.err.splitlines() if "NOT CONVERTED: " in line]
    if feature.lost:
        assert any(feature.lost in note for note in notes), imported.err
    elif not any(map(is_about_a_mixed_line, notes)):
        assert seen == expected
