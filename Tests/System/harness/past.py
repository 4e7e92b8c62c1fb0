"""A site with a history that a new or rebuilt node could bring back: old revisions, files, bans and drains."""

import re
from pathlib import Path

from harness.cluster import VIP, Cluster, Node
from harness.network import wait
from harness.operations import backend, start_server

ANN, BOB = (f"{name}:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n" for name in ("ann", "bob"))
STAFF = {"path": "/staff", "users": "users"}
ADMIN = {"path": "/admin", "answer": 403}


class Past:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # The current content of the files that the configuration names.
        self.files: dict[str, str] = {}

    def start(self, nodes: list[Node], binary: Path | None = None) -> None:
        """Starts the nodes and makes the history. It ends with edits that no revision has.

        A rule closes /admin, a user is deleted, and a hook renews the certificate.
        """
        cluster = self.cluster
        cluster.lengthen_lease()
        cluster.config["backends"] = [backend(1, 2)]
        for number in (1, 2):
            start_server(cluster, number)
        if binary:
            for node in nodes:
                node.install(binary)
        first = cluster.start(nodes)[0]

        desk = cluster.save().parent
        for name, text in {"users": ANN + BOB, "site.pem": self.certificate("first")}.items():
            (desk / name).write_text(text)
        frontend = cluster.config["frontends"][0] | {"rules": [STAFF]}
        cluster.config |= {"certificates": [{"file": "site.pem"}], "frontends": [frontend]}
        first.apply("--at-once", "--with-files").expect("users", "site.pem")
        for seconds in range(31, 37):
            cluster.config["timeouts"] = {"server": f"{seconds}s"}
            first.apply("--at-once").expect()
        # One ban stays, because lifting the last one would compact the log.
        first.triad("ban", "192.0.2.8").expect()
        for change in ("ban 192.0.2.7", "drain api/api_2", "unban 192.0.2.7", "ready api/api_2", "weight api/api_1 7"):
            first.triad(*change.split()).expect()

        frontend["rules"] = [STAFF, ADMIN]
        self.files = {"users": ANN, "site.pem": self.certificate("renewed")}
        for node in nodes:
            for name, text in self.files.items():
                node.write(name, text)
            node.reload().expect()

    def certificate(self, name: str) -> str:
        return "".join(Path(path).read_text() for path in self.cluster.certify(name, "DNS:site.example").values())

    def assert_gone(self, node: Node) -> None:
        """Gives the node the VIP, and checks that it has used nothing of the history."""
        self.cluster.handover(node)
        wait("the site", self.cluster.serves)
        self.cluster.client.run("curl", "-si", f"http://{VIP}/admin").expect("HTTP/1.1 403")
        assert {name: (node.folder / name).read_text() for name in self.files} == self.files
        assert "/admin" in node.file.read_text()
        assert re.findall(rf"{node} (?:reload: revision|ban:|admin:) .*", node.process.output) == []
