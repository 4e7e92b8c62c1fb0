"""Makes a release write a data directory with every feature that it can store. Needs root, pebble, openssl and nftables.

    PYTHONPATH=Tests/System python3 Tests/Releases/store.py VERSION

The result is data/VERSION: the files of node n1, with keys that were made for this run. Each line of its `content.txt` is
something that the release was told or has reported. StoredDataTests compares these lines with what today's code reads.
"""

import json
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from hashlib import sha256
from pathlib import Path

from harness import ROOT, SERVERS, TOKEN, VIP, Cluster, Config, wait
from harness.docker import StandIn, labels
from harness.network import LIBC, clean_environment, run

# Stored paths begin with this folder, which is empty in the script's mount namespace.
FOLDER = Path("/srv")
NAMED, SPARE, CA = "10.80.0.22", "10.80.0.23", "10.80.0.40"
CLONE_NEWNS = 0x20000


def backend(name: str, ids: str = "a", address: str = "", **keys: object) -> Config:
    servers = [{"id": one, "address": address or f"10.80.0.{number}:8080"} for number, one in enumerate(ids.split(), 24)]
    return {"name": name, "check": {"type": "tcp", "interval": "2s", "timeout": "2s"}, "servers": servers} | keys


# In these tables, a row begins with the first release that has the feature: 435 stands for 0.2.435.
SECTIONS: list[tuple[int, str, object]] = [
    (294, "backends", [backend("scaled", "a b c", autoscale={"min": 2, "max": 3, "requestsPerServer": 100})]),
    (294, "backends", [backend("api", "a1 b1 c1 d1 a2 b2 c2 d2"), backend("down", address=f"{SERVERS}:9")]),
    (294, "frontends", [{"name": "down", "port": 83, "backend": "down"}]),
    (435, "backends", [backend("named", address="named.test:8080")]),
    (435, "frontends", [{"name": "https", "port": 443, "backend": "api", "tls": True}]),
    (435, "certificates", [{"file": "site.pem"}, {"names": ["ordered.example"], "acme": {"email": "ops@shop.example"}}]),
    (435, "acme", {"directory": f"https://{CA}/dir", "caFile": "ca.pem"}),
    (1039, "backends", [backend("single", balance="single"), backend("kernel"), backend("deployed")]),
    (1039, "frontends", [{"name": "kernel", "port": 81, "mode": "tcp", "forward": "kernel", "backend": "kernel"}]),
    (1292, "frontends", [{"name": "list", "port": 82, "backend": "api", "rules": [{"fromFile": "blocked", "answer": 403}]}]),
    (1292, "docker", {"names": ["*.apps.test"]}),
    (1635, "log", {"keep": "7d"}),
    (1660, "alerts", {"command": ["/bin/cat"], "after": "1s"}),
    (1761, "leadership", {"withoutQuorum": "serve"}),
]
# A command, and the lines that it adds to content.txt. The changes run twice: # is 1 for the snapshot, and 2 for the log.
CHANGES = [
    (294, "weight api/a# 1#", ""),
    (294, "drain api/b#", ""),
    (294, "maint api/c#", ""),
    (294, "remove api/d#", "removed | api/d#"),
    (294, f"add api/added# {SPARE}:808#", ""),
    (435, f"certificates add {FOLDER}/added#.pem", ""),
    (1039, "ban 192.0.2.# 192.0.2.9 --note scanner", "ban | 192.0.2.# |  | scanner | 0"),
    (1039, "unban 192.0.2.9", ""),
    (1039, "ban 2001:db8:#::/48 --for 24h", "ban | 2001:db8:#::/48 |  |  | 86400000"),
    (1292, "ban 192.0.2.# --owner fail2ban --note ssh", "ban | 192.0.2.# | fail2ban | ssh | 0"),
    (1461, "weight scaled/b 5", "baseline | api/a# | 1\nbaseline | api/d# | 1\nbaseline | api/added# | 1"),
]
SNAPSHOTS = [
    (1292, f"deploy deployed {SPARE}:8080 --watch 0s --note v2", f"deploy | deployed | deployed | v2 | {SPARE}:8080"),
    (1292, f"evacuate {NAMED} --accept named --note disk --wait 1m", f"evacuation | {NAMED} | out | disk\nremoved | deployed/a"),
]
TODAY = time.strftime("%F", time.gmtime())
# The lines that follow from the configuration and the nodes.
GIVEN = [
    (435, "account"),
    (760, "members | n1 n2 n3\nfirst members | n1 n2 n3\nadmitted | n2 | 10.80.0.12\nadmitted | n3 | 10.80.0.13"),
    (760, f"agreed VIP | {VIP}/32 | eth0\nowned VIP | {VIP}"),
    (1039, "forwarding | ipv4 eth0"),
    (1292, "last good list | 1 | true"),
    (1461, f"baseline | deployed/a | 1\nbaseline | deployed/{SPARE}_8080 | 1"),
    (1635, f"last run | n1 | node-down | {TODAY}"),
    (1660, f"routed VIP | {VIP}"),
    (1761, f"survivor | {TODAY}"),
    (1964, f"alert sent | {TODAY}"),
]


def digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()


def pick(fields: Config, names: str) -> str:
    return " | ".join("" if fields[name] is None else str(fields[name]) for name in names.split())


class Release:
    def __init__(self, cluster: Cluster, number: int) -> None:
        self.cluster, self.number, self.n1 = cluster, number, cluster.add_nodes()[0]
        self.site = self.n1.folder / "site.pem"
        self.files = "blocked ca.pem site.pem" if number >= 1292 else "ca.pem site.pem"
        self.told = [lines for since, lines in GIVEN if number >= since]

    def status(self) -> Config:
        return self.n1.status(Authorization=f"Bearer {TOKEN}")

    def certify(self, name: str) -> str:
        return "".join(Path(file).read_text() for file in self.cluster.certify(name, f"DNS:{name},IP:{CA}", 36500).values())

    def prepare(self) -> None:
        cluster, config = self.cluster, self.cluster.config
        cluster.lengthen_lease(3)
        config |= {"backends": [], "workers": 1}
        for key, value in [row[1:] for row in SECTIONS if self.number >= row[0]]:
            config[key] = config.get(key, []) + value if isinstance(value, list) else value
        files = {"ca.pem": self.certify("ca").partition("-----BEGIN PRIVATE")[0], "site.pem": self.certify("site.example")}
        files |= {"blocked": "198.51.100.0/24\n", "gossip.key": cluster.key + run(cluster.binary, "keygen").out}
        for node in cluster.nodes:
            node.ip(f"route add default via {cluster.client.address}")
            node.run("sysctl", "net.ipv4.ip_forward=0").expect()
            for name, text in files.items():
                node.write(name, text)
        cluster.servers.ip(*(f"address add 10.80.0.{number}/24 dev eth0" for number in range(22, 32)))
        for number in range(3):
            cluster.start_api(number + 1, 8080 + number, "0.0.0.0")
        pebble = {"listenAddress": f"{CA}:443", "certificate": f"{FOLDER}/ca.crt", "privateKey": f"{FOLDER}/ca.key"}
        (FOLDER / "pebble.json").write_text(json.dumps({"pebble": pebble | {"certificateValidityPeriod": 36500 * 86400}}))
        lenient = {"PEBBLE_VA_ALWAYS_VALID": "1", "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
        cluster.host("ca", CA).spawn("ca", "pebble", "-config", FOLDER / "pebble.json", **lenient).wait_for("Listening")

    def join(self) -> None:
        # The file `members` lasts only until a leader has been elected, so it needs a directory of its own.
        self.n1.configure(data="first")
        self.n1.start()
        wait("the members", (self.n1.folder / "first/members").exists)
        self.n1.process.stop()
        self.n1.configure(nodes=self.cluster.members([self.n1]))
        self.n1.start()
        code = self.cluster.owner().triad("invite").out.partition("triad join ")[2].split()[0]
        for node in self.cluster.nodes[1:]:
            node.spawn(node.name, node.binary, "join", code, "--directory", node.folder, "--run").wait_for("is node")
            node.follow_status_port()
        self.told += [f"files | 2 | {self.files} | {digest(self.site.read_text())}"]

    def command(self, rows: list[tuple[int, str, str]], turn: str = "") -> None:
        for command, lines in [row[1:] for row in rows if self.number >= row[0]]:
            self.n1.triad(*command.replace("#", turn).split()).expect()
            self.told += [lines.replace("#", turn)]

    def change(self, turn: int) -> None:
        (FOLDER / f"added{turn}.pem").write_text(self.certify(f"added{turn}.example"))
        self.command(CHANGES, str(turn))
        if self.number >= 760:
            # The file's new weight ends the override of scaled/b.
            self.cluster.config["backends"][0]["servers"][1]["weight"] = 3 - turn
            desk, before, after = self.cluster.save(), self.site.read_text(), self.certify("site.example")
            for name in self.files.split():
                (desk.parent / name).write_text(after if name == "site.pem" else (self.n1.folder / name).read_text())
            wait("a revision", lambda: self.n1.triad("apply", desk, "--with-files", "--at-once", "--note", "new").code == 0)
            files = f"{turn + 2} | {self.files} | {digest(after)}"
            self.told += [f"files | {files}"]
            self.told += [f"sent | {files}", f"wrote | {turn + 2} | {digest(before)} | {digest(after)}"] * (self.number >= 1039)

    def fill(self, stack: ExitStack) -> None:
        wait("the members", lambda: all(node.sees(self.cluster.nodes) for node in self.cluster.nodes))
        self.cluster.handover(self.n1)
        wait("the order", lambda: all(one["certificate"] for one in self.status().get("certificateOrders", [])))
        if self.number >= 1292:
            engine = stack.enter_context(closing(StandIn(self.cluster, self.n1)))
            engine.start("shop", labels("shop"))
            engine.start_agent()
            wait("the container", lambda: [one["state"] for one in self.status()["containers"]] == ["served"])
            self.told += [f"container | shop | {key} | {value}" for key, value in labels("shop").items() if "traefik" in key]
        self.change(1)
        self.command(SNAPSHOTS)
        # Without a deploy, a snapshot takes more entries than the log keeps.
        for number in range(520 if self.number < 1292 else 0):
            order = json.dumps({"server": "scaled/a", "weight": number % 2 + 1})
            self.n1.get(f"{self.n1.url}/admin/weight", order, Authorization=f"Bearer {TOKEN}")
        self.change(2)
        self.cluster.client.get(f"http://{VIP}:83/cart")
        if self.number >= 1292:
            self.told += [f"retired key | {(self.n1.folder / 'gossip.key').read_text().split()[1]}"]
            self.told += [f"next boot | {int.from_bytes((self.n1.folder / 'data/boot').read_bytes()[8:16]) + 1}"]
            for node in self.cluster.nodes:
                node.write("gossip.key", self.cluster.key)
                node.triad("reload").expect()

    def report(self) -> Iterator[str]:
        status = self.status()
        for backend in status["backends"]:
            for server in backend["servers"]:
                place = server["address"] if server["address"].startswith((NAMED, SPARE)) else "as configured"
                # For a server that is up, the status has the reason of the node's latest check.
                reason = server["reason"] if server["health"] == "down" else ""
                yield f"server | {backend['name']}/{server['id']} | {place} | {pick(server, 'admin weight health')} | {reason}"
            for key, names in {"autoscale": "desired reason", "selected": "server"}.items():
                yield f"{key} | {backend['name']} | {pick(backend[key], names)}" if backend.get(key) else ""
        for one in status.get("certificates", []):
            yield f"certificate | {pick(one, 'file fingerprint')}" if self.number >= 1635 or one["file"][0] != "/" else ""
        for one in status.get("revisions", []):
            text = digest(self.n1.triad("show", str(one["number"])).out)
            yield f"revision | {pick(one, 'number at node from note')} | {' '.join(one['sections'])} | {text}"
            yield f"applied | n1 | {self.n1.file} | {one['number']} | {text}" if one["number"] == status["revision"] else ""
        for index, problem in enumerate(status["problems"] if self.number >= 1660 else []):
            kind, headline = status["problemKinds"][index] if self.number > 1660 else "other", re.split("[:;]", problem)[0]
            # 0.2.1660 saves this outage under another headline. Every outage is also saved as a warning.
            headline = headline.replace("get errors", "aren't served") if kind == "other" else headline
            yield from (f"alert | {kind} | {headline} | {flag}" for flag in {"false", str(problem in status["outages"]).lower()})
        if self.number >= 1635:
            for row in map(json.loads, self.n1.triad("events", "--json").out.splitlines()):
                yield f"event | {pick(row, 'at kind backend reason')} | {row['text'] if row['kind'] == 'change' else ''}"
            for line in self.n1.triad("requests", "--failed", "--json").out.splitlines():
                # The first field is the time, which may differ from the stored one by a millisecond.
                yield f"request | {TODAY} | {pick(json.loads(line), 'client target status backend')} | {line[line.index(',') :]}"
        yield f"log | {pick(status, 'term leader')} | {pick(self.status()['state'], 'index digest')}"


def main(version: str) -> None:
    clean_environment()
    binary = run(ROOT / "Tests/Releases/build", version, timeout=3600).out.strip()
    os.environ |= {"USER": "anna", "SUDO_USER": "anna"}
    assert LIBC.unshare(CLONE_NEWNS) == 0, "needs root"
    run("sh", "-ec", f"mount --make-rprivate /; mount -t tmpfs none {FOLDER}").expect()
    for path, text in {"/etc/hosts": f"{NAMED} named.test", "/proc/sys/kernel/random/boot_id": "first-boot"}.items():
        run("sh", "-ec", 'echo "$1" >"$0"; mount --bind "$0" "$2"', FOLDER / Path(path).name, text, path).expect()
    with closing(Cluster(Path(shutil.copy(binary, FOLDER / "triad")), FOLDER)) as cluster, ExitStack() as stack:
        release = Release(cluster, int(version.split(".")[2]))
        release.prepare()
        if release.number >= 760:
            release.join()
        for node in cluster.nodes if release.number < 760 else []:
            node.configure()
            node.start()
        release.fill(stack)
        # A damaged certificate makes the node store its last good copy.
        site = release.site.read_text()
        release.site.write_text("damaged\n" if release.number >= 1635 else site)
        # No status tells when journals and alerts are on disk. The alerts about the start end after ten seconds.
        time.sleep(20)
        lines = "\n".join([*release.told, *release.report()]).splitlines()
        release.n1.kill()
        release.site.write_text(site)
    release.n1.write("content.txt", "".join(sorted(line.rstrip(" |") + "\n" for line in lines if line)))
    target = ROOT / "Tests/Releases/data" / version
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(release.n1.folder, target, ignore=lambda path, names: set(names) - {"members"} if "first" in path else [])


if __name__ == "__main__":
    main(sys.argv[1])
