"""Triad builds for arm64, and that build serves requests under qemu-user, in a cluster with nodes of this machine's kind."""

import pytest

from harness import ROOT, wait
from harness.network import run

pytestmark = [pytest.mark.slow, pytest.mark.needs("qemu-aarch64", "apt-get")]


def test_an_arm64_node_leads_and_serves(cluster):
    build = run(ROOT / "Tests/build-arm64", timeout=3600)
    build.expect()
    emulated, native, _ = cluster.add_nodes()
    emulated.install(build.out.strip())
    version = emulated.triad("version")
    assert "quick build" in version.text and len(version.out.split()) == 2
    assert "quick build" not in native.triad("version").text

    cluster.start_api()
    cluster.lengthen_lease()
    secure = {
        "name": "https",
        "port": 443,
        "backend": "api",
        "tls": {"defaultCertificate": "site"},
        "http2": True,
        "compress": {"minSize": "1B"},
    }
    # A VIP needs the fence, a second process, which the emulator can't start without binfmt_misc.
    cluster.start(vip=None, frontends=[*cluster.config["frontends"], secure], certificates=[cluster.certify("site", "DNS:site")])
    if emulated.status()["role"] != "leader":
        native.triad("handover", "--to", emulated.name).expect()
    wait("the arm64 node to lead", lambda: native.status()["leader"] == emulated.name)

    assert "API #1" in cluster.client.get(f"http://{emulated.address}/")
    request = ["curl", "-sSik", "--http2", "--compressed", f"https://{emulated.address}/"]
    cluster.client.run(*request).expect("HTTP/2 200", "API #1", "content-encoding")
