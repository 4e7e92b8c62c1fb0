"""A node starts on the data directory of a release, and gives its content to two empty nodes."""

import shutil

import pytest

from harness import ROOT, wait
from harness.network import run


@pytest.mark.parametrize("source", sorted((ROOT / "Tests/Releases/data").iterdir()), ids=lambda path: path.name)
def test_a_cluster_continues_with_the_data_of(cluster, source):
    content = [line.split(" | ") for line in (source / "content.txt").read_text().splitlines()]
    for node in cluster.add_nodes():
        shutil.copytree(source, node.folder, dirs_exist_ok=True, ignore=lambda *_: [] if node.name == "n1" else ["data"])
        run("chmod", "-R", "go=", node.folder).expect()
        node.start()
    servers = {line[1]: line[3:5] for line in content if line[0] == "server" and line[1].startswith("api/")}
    certificates = {line[2] for line in content if line[0] == "certificate"}
    revisions = [line[1:3] for line in content if line[0] == "revision"]
    for node in cluster.nodes:
        wait("the servers", lambda: servers == {f"api/{s['id']}": [s["admin"], str(s["weight"])] for s in node.servers("api")})
        wait("the certificates", lambda: certificates <= {one["fingerprint"] for one in node.status().get("certificates", [])})
        wait("the revisions", lambda: revisions == [[str(one["number"]), one["at"]] for one in node.status()["revisions"]])
        assert ("192.0.2.2" in node.triad("bans").expect()) == any(line[0] == "ban" for line in content)
