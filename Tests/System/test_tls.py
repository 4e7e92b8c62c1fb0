"""Abusive clients at an HTTPS frontend with one worker: other clients are served, and memory stays bounded."""

import re
from pathlib import Path

import pytest

from harness import program, wait

# Five hundred unfinished handshakes take about 2 MB.
GROWTH_MAX_KB = 64 * 1024
SECONDS = "4"


@pytest.mark.needs("openssl", "curl")
@pytest.mark.parametrize("abuse", ["half_open", "garbage", "oversized", "handshakes", "new_keys", "renegotiations"])
def test_other_clients_are_served(cluster, abuse):
    def memory_kb():
        return int(re.findall(r"VmRSS:\s+(\d+)", Path(f"/proc/{node.process.popen.pid}/status").read_text())[0])

    cluster.start_api()
    https = {"name": "https", "port": 443, "backend": "api", "tls": {"defaultCertificate": "shop.example"}}
    certificates = [cluster.certify("site", "DNS:shop.example")]
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, workers=1, certificates=certificates, frontends=[https])
    cluster.client.run("curl", "-sk", f"https://{node.address}/").expect("API #1")
    before = memory_kb()
    abusers = cluster.client.spawn(abuse, *program("tls_clients"), abuse, node.address, SECONDS)
    served, failed, _ = cluster.client.run(*program("tls_clients"), "visitor", node.address, SECONDS).expect().split()
    assert memory_kb() - before < GROWTH_MAX_KB
    assert abusers.popen.wait() == 0
    assert int(served) > 10 and failed == "0"
    wait("all connections to end", lambda: "\ntriad_client_connections 0\n" in node.get(f"{node.url}/metrics"))
