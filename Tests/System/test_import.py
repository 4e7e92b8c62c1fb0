"""A haproxy.cfg behaves the same in haproxy and, converted, in Triad, or the import announces the difference."""

import asyncio
import re
import resource
import string
from contextlib import chdir
from pathlib import Path

import pytest

from haproxy import checks, manual, messages, mixtures, proxies, recipes, rules, sharing
from haproxy.servers import Server
from haproxy.stage import Stage
from harness.network import run

pytestmark = [pytest.mark.needs("haproxy"), pytest.mark.busy]
FEATURES = [*rules.FEATURES, *checks.FEATURES, *sharing.FEATURES, *messages.FEATURES, *manual.FEATURES, *recipes.FEATURES]
PORTS = {name: port for port, name in enumerate(["a", "b", "c", "d", "web", "other"], 20_001)}
VARIABLES = PORTS | {f"port{name}": PORTS[name] for name in "abcd"} | {name: f"127.0.0.1:{PORTS[name]}" for name in "abcd"}


def pytest_generate_tests(metafunc):
    seed, count = metafunc.config.option.seed, 20 * metafunc.config.option.scale
    features = FEATURES + [mixtures.mixture(number) for number in range(seed, seed + count)]
    if "feature" in metafunc.fixturenames:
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


def is_refusal(told):
    return re.search(r": (40[13]|429|closed)\b", told)


def test_feature(cluster, tmp_path, feature):
    def is_about_a_mixed_line(note):
        number = note.split(":")[1]
        return number.isdigit() and any(line in cfg.splitlines()[int(number) - 1] for line in feature.mixed)

    cfg = string.Template(feature.defaults + feature.cfg).substitute(VARIABLES)
    print(cfg)
    for name, text in (feature.files | {"haproxy.cfg": cfg, "gossip.key": cluster.key}).items():
        (tmp_path / name).write_text(text)
    if "crt certs/" in cfg:
        (tmp_path / "certs").mkdir()
        for name in ("first", "second"):
            files = cluster.certify(name, f"DNS:{name}.example").values()
            (tmp_path / f"certs/{name}.pem").write_text("".join(Path(file).read_text() for file in files))
    with chdir(tmp_path), cluster.host("proxy").entered():
        if feature.mixed and run("haproxy", "-c", "-f", "haproxy.cfg").code:
            pytest.skip("haproxy refuses this random combination of lines")
        imported = run(cluster.binary, "import", "haproxy.cfg")
        imported.expect()
        if feature.reference:
            Path("haproxy.cfg").write_text(string.Template(feature.defaults + feature.reference).substitute(VARIABLES))
        expected = asyncio.run(play(feature, proxies.haproxy(tmp_path)))
        converted = imported.out
        if feature.fails_open:
            assert "adaptive: false turns that off" in imported.err
            converted = converted.replace("\n  backends:", "\n  adaptive: false,\n  backends:")
        seen = asyncio.run(play(feature, proxies.triad(str(cluster.binary), tmp_path, converted)))
    lost, different = (
        [line for line in imported.err.splitlines() if f": {mark}: " in line] for mark in ("NOT CONVERTED", "DIFFERS")
    )
    if feature.lost:
        assert any(feature.lost in note for note in lost), imported.err
        assert seen == expected or not feature.is_same
    elif any(map(is_about_a_mixed_line, lost)):
        return
    elif feature.differs or any(map(is_about_a_mixed_line, different)):
        assert any(feature.differs in note for note in different), imported.err
        assert not [ours for ours, theirs in zip(seen, expected, strict=True) if is_refusal(theirs) and not is_refusal(ours)]
    else:
        assert seen == expected
        assert feature not in recipes.FEATURES or not lost


def test_a_result_that_cannot_be_written_is_a_failure(cluster, tmp_path):
    (tmp_path / "haproxy.cfg").write_text("listen web\n    bind :80\n    server a 192.0.2.1:80\n")
    imported = run("sh", "-c", '"$0" import "$1" >/dev/full', str(cluster.binary), str(tmp_path / "haproxy.cfg"))
    assert imported.code == 1
    assert "can't write the result" in imported.err


# The rules and the sections that a file has for each of many numbers.
LARGE_FILES = {
    "allow": (" http-request allow if {{ path /page{0} }}\n", ""),
    "allow and redirect": (
        " http-request allow if {{ path /a{0} }}\n http-request redirect location / if {{ path /b{0} }}\n",
        "",
    ),
    "missing files": (
        " use_backend b{0} if {{ hdr(host) -i h{0}.test }}\n",
        "backend b{0}\n server s 192.0.2.1:443 ssl ca-file /missing.pem\n",
    ),
}


@pytest.mark.parametrize("shape", LARGE_FILES)
def test_the_time_of_an_import_grows_with_its_lines(cluster, tmp_path, shape):
    def cpu_seconds(count):
        rules, backends = ("".join(map(line.format, range(count))) for line in LARGE_FILES[shape])
        last = " http-request deny if { method PUT }\n server a 192.0.2.1:80\n"
        (tmp_path / "haproxy.cfg").write_text(f"defaults\n mode http\nlisten web\n bind :80\n{rules}{last}{backends}")
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        assert run(cluster.binary, "import", tmp_path / "haproxy.cfg").code == 0
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    # Linear growth is a factor of 10, and quadratic growth one of 100.
    assert cpu_seconds(1500) < 20 * cpu_seconds(150)


def test_the_error_for_a_large_file_names_the_limit(cluster, tmp_path):
    (tmp_path / "haproxy.cfg").write_text("listen web\n    bind :80\n" + "#\n" * 2**19)
    imported = run(cluster.binary, "import", tmp_path / "haproxy.cfg")
    assert imported.code == 1
    assert "is larger than 1 MiB, the limit of an import" in imported.err
