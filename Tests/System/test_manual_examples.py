"""Triad and its schema accept every configuration in the manual, and the recipes apply to a cluster that `triad init` made."""

import json
import re
from pathlib import Path

import pytest

from harness import ROOT, SERVERS, VIP, wait
from harness.manual import DOCS, merge, parse
from harness.network import run
from harness.schema import schema_errors

pytestmark = pytest.mark.needs("openssl")
PAGES = [ROOT / "README.md", *sorted(set(DOCS.glob("*.md")) - {DOCS / "admin-api.md"})]
PAGES += [DOCS / "reference" / page for page in ("certificates.md", "deploys.md", "rules.md")]
# Fields of the status and the access log, and other programs' settings.
NOT_CONFIGURATION = ("evacuated:", "end:", "bin_path:", "network_mode:", "extra_hosts:", "strategy:")
ADDRESS, NODE = "10.0.0.21:8080", {"id": "n1", "address": "10.0.0.11"}
FIRST_VIP = {"address": "10.0.0.100/24", "interface": "eth0"}


def frontend(keys):
    mode = {"mode": "tcp"} if "forward" in keys else {}
    return {"frontends": [{"name": "f", "port": 8000} | mode | ({} if "redirect" in keys else {"backend": "web"}) | keys]}


def backend(keys):
    servers = [f"10.0.0.{21 + number}:8080" for number in range(10)]
    return {"backends": [{"name": "web"} | ({} if keys.keys() & {"discover", "files"} else {"servers": servers}) | keys]}


# Where a fragment may stand, by its first key. Any other key belongs to the top level.
PLACES = {
    "name mode forward tls http2 redirect routes rules compress errorPages hideHeaders": frontend,
    "address trustedProxies ruleAddress forwarded perSource minimumRate": frontend,
    "balance backups stickCookie reuse onDown discover autoscale sendProxy check tls timeouts minServers retries": backend,
    "id spare weight": lambda keys: backend({"servers": [{"id": "a", "address": ADDRESS} | keys]}),
    "trustedHeaders": lambda keys: frontend({"trustedProxies": ["10.0.0.0/24"]} | keys),
    "hashBound hashOn": lambda keys: backend({"balance": "hash"} | keys),
    "abortOnClose bufferBody waitForServer repairRedirects files": backend,
    "keepSource": lambda keys: frontend({"forward": "kernel"} | keys) | {"vip": FIRST_VIP},
    "notFrom": lambda keys: frontend({"mode": "tcp", "rules": [keys]}),
    "transport": lambda keys: backend({"check": {"type": "dns"} | keys}),
    "min": lambda keys: backend({"autoscale": keys}),
    "path pathIs pathMatches hostMatches notFrom answer removeRequestHeaders": lambda keys: frontend({"rules": [keys]}),
    "setRequestHeaders setResponseHeaders": lambda keys: frontend({"rules": [keys]}),
    "pathEnds unless": lambda keys: frontend({"rules": [keys | {"answer": 403}]}),
    "id": lambda keys: {"nodes": [NODE, keys, {"id": "n3", "address": "10.0.0.13"}]},
    "name": lambda keys: {"status": {"tokens": [keys]}},
    "may": lambda keys: {"status": {"tokens": [{"name": "ci", "file": "ci.token", "backends": ["web"]} | keys]}},
    "names": lambda keys: {"certificates": [keys]},
    "fencing interface": lambda keys: {"vip": keys},
    "profile dns": lambda keys: {"acme": keys},
}


def examples(page):
    """The page's fenced, indented and inline configurations."""
    text = page.read_text()
    prose = re.sub(r"(?s)```.*?```", "", text)
    found = [block.strip() for block in re.findall(r"\n\n((?:    .*\n)+)", prose)] + re.findall(r"`([^`\n]+)`", prose)
    found = [one for one in found if re.match(r"(//.*\s+)?(\{\s+)?[$a-z][\w.]*: ", one) and not one.startswith(NOT_CONFIGURATION)]
    return re.findall(r"(?s)```json5\n(.*?)```", text) + found


def fragments(example):
    example = re.sub(r"^(\w+)\.(\w+: .*)", r"\1: { \2 }", example)
    objects = parse(f"list: [{example}\n]")["list"] if example.startswith("{") else [parse(example)]
    # An example may show a backend's servers beside top-level keys.
    return [backend({"servers": keys.pop("servers")}) | keys if "servers" in keys else keys for keys in objects]


def complete(keys):
    """A whole configuration with these top-level keys, and with the frontends, backends and certificates that they need."""
    if "cluster" in keys:
        return keys
    config = {"cluster": "web", "nodes": [NODE], "certificates": [{"file": "site.pem"}]} | keys
    for section, required in (("vip", FIRST_VIP), ("docker", {"names": ["*.example.com"]})):
        if isinstance(given := config.get(section, {} if section == "vip" else None), dict):
            config[section] = required | given
    backends = config.get("backends", [])
    https = {"name": "https", "port": 443, "tls": {"clientCA": "ca.pem"}, "backend": backends[0]["name"] if backends else "web"}
    config.setdefault("frontends", [https, {"name": "http", "port": 80, "redirect": "https"}])
    if all("redirect" in one for one in config["frontends"]):
        config["frontends"].append(https)
    missing = set(re.findall(r'"backend": "(\w+)"', json.dumps(config))) - {one["name"] for one in backends}
    return config | {"backends": backends + [{"name": name, "servers": []} for name in sorted(missing)]}


@pytest.fixture
def save(cluster):
    """Writes a configuration and the files that it names into one directory. Returns its path."""
    certificate, key = (Path(file).read_text() for file in cluster.certify("site", "DNS:a.example").values())
    contents = {
        r"gossip\.key": cluster.key,
        r".*(\.key|privkey\.pem)": key,
        r".*(\.crt|ca\.pem)": certificate,
        r".*\.pem": certificate + key,
        r".*\.token": "the-token-in-{name}",
        r".*\.htpasswd": "ann:{PLAIN}a\n",
        r"alerts\.txt": "ntfys://ntfy.example.com/ops\n",
        r".*\.env": "CF_DNS_API_TOKEN=secret\n",
        r".*\.(txt|html|log)": "10.1.0.0/16\n",
        r"usr/.*": "#!/bin/sh\n",
    }
    folder = cluster.folder / "desk"

    def write(text):
        text = re.sub(r'"/(usr|var)/', rf'"{folder}/\1/', text)
        for name in ["sites/a.pem", *re.findall(r'"(\w[\w./-]*)"', text.replace(f"{folder}/", ""))]:
            if content := next((content for pattern, content in contents.items() if re.fullmatch(pattern, name)), None):
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                (folder / name).touch(0o700)
                (folder / name).write_text(content.replace("{name}", name))
        (folder / "new.json5").write_text(text)
        return folder / "new.json5"

    return write


def mistakes(cluster, save, example):
    """The errors and the warnings about guards, for each fragment that fits none of its places."""
    for keys in fragments(example):
        outputs = []
        for place in [place for names, place in PLACES.items() if next(iter(keys)) in names.split()] or [dict]:
            config = complete(place(keys))
            file = save(json.dumps(config))
            check = run(cluster.binary, "check", file, TRIAD_GOSSIP_KEY=cluster.key.strip(), TRIAD_TOKEN="t" * 32)
            if check.code == 0 and not re.search(r"rules\[\d+\]|\.redirect:|port of (plain )?HTTP", check.text):
                yield from schema_errors(cluster.binary, config)
                break
            outputs.append(check.text)
        else:
            yield from outputs


def test_every_example_is_valid(cluster, save):
    found = {example: page.name for page in PAGES for example in examples(page)}
    assert len(found) > 100
    failures = [f"{page}: {example}\n{text}" for example, page in found.items() for text in mistakes(cluster, save, example)]
    assert not failures, "\n".join(["correct these examples, or add their first key to PLACES:", *failures])
    for wrong in ('balance: "fastest"', "sticky: true", '{ name: "f", port: 80, timeouts: { tunnel: "1h" } }'):
        assert list(mistakes(cluster, save, wrong)), wrong


def test_the_recipes_apply_to_a_cluster_that_init_made(cluster, save):
    """test_recipes.py and test_databases.py run them with real servers. Here `--at-once` accepts that there are none."""
    (node,) = cluster.add_nodes(1)
    options = ["--vip", f"{VIP}/24", "--servers", f"{SERVERS}:8080", "--directory", node.folder]
    node.spawn(node.name, cluster.binary, "init", *options, "--run")
    node.follow_status_port()
    cluster.owner()
    first = node.triad("show").out
    assert schema_errors(cluster.binary, parse(first)) == []
    assert parse(first)["$schema"].endswith("/share/triad/schema.json")
    pages = "".join((DOCS / page).read_text() for page in ("recipes.md", "databases.md", "floating.md"))
    recipes = re.findall(r"(?s)```json5\n(.*?)```", pages.replace("10.0.0.", "10.80.0."))
    assert len(recipes) >= 7
    for recipe in recipes:
        file = save(merge(first, recipe))
        assert "restart" not in node.triad("apply", file, "--with-files", "--at-once").expect()
        wait("the recipe to be in use", lambda file=file: node.triad("show").out == file.read_text())


def test_the_production_file_has_no_warnings(cluster, save):
    file = save(examples(DOCS / "production.md")[0])
    (line,) = run(cluster.binary, "check", file).expect().splitlines()
    assert ": ok: cluster web: 3 nodes, 1 VIP, 2 frontends, 2 backends, 4 servers" in line
