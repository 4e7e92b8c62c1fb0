"""What users do with Triad, drawn from a seed. A scenario states no expected result: the earlier release supplies that."""

import json
import random
import re
import ssl
import string
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from urllib.parse import unquote

from guards import files, paths
from haproxy import generated_requests
from haproxy.generated_files import Writer
from harness import Config, wait
from harness.manual import manual_keys
from harness.network import TIMEOUT, run
from keys import examples
from releases.corrections import DEFAULTS, GUARD_ALWAYS_HOLDS
from releases.pair import Outcome, Pair, json_values
from releases.side import REPORT_SECONDS, Response, Side

BLUE, GREEN, SPARE = (8001, 8002), (8003, 8004), 8005
CHECK = {"type": "http", "path": "/health", "interval": "200ms", "timeout": "5s", "rise": 1, "fall": 2}
HTTP = {"name": "http", "port": 80, "backend": "web"}
HTTPS = {"name": "https", "port": 443, "backend": "web", "tls": True}


def backend(*ports: int, name: str = "web", **keys: object) -> Config:
    servers = [{"id": f"s{number}", "address": f"127.0.0.1:{port}"} for number, port in enumerate(ports)]
    return {"name": name, "check": CHECK, "servers": servers} | keys


def site(*ports: int, **sections: object) -> Config:
    node = {key: examples.BASE[key] for key in ("cluster", "data", "workers", "nodes", "gossip", "status")}
    return node | {"frontends": [HTTP], "backends": [backend(*ports)]} | sections


def issue(folder: Path, name: str, issuer: str = "", *extensions: str) -> None:
    """Writes NAME.crt and NAME.key."""
    command = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "90"]
    command += ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt"]
    command += ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
    run("env", "-C", folder, *command, *(word for one in extensions for word in ("-addext", one))).expect()


# Names and files.


def names(pair: Pair) -> None:
    """Commands with their options, metrics with their labels, and the defaults of keys."""

    def options(side: Side) -> set[str]:
        page = side.triad("manual", "commands.md").expect()
        for short, meaning in re.findall(r"^`(.*)` stands for `(.*)`\.$", page, re.MULTILINE):
            page = page.replace(short, meaning)
        usages = re.findall(r"^`(triad [a-z-]+)(.*)`$", page, re.MULTILINE)
        return {f"{name} {option}" for name, rest in usages for option in ["", *re.findall(r"--[a-z-]+", rest)]}

    def metrics(side: Side) -> set[str]:
        samples = re.findall(r"^(\w+)(\{.*\})? ", side.host.get("http://127.0.0.1:8084/metrics"), re.MULTILINE)
        return {f"{name}{{{label}}}" for name, labels in samples for label in ["", *re.findall(r'(\w+)="', labels)]}

    def lost(listed: Callable[[Side], set[str]]) -> list[str]:
        old, new = pair.each(listed)
        return [f"{name} is gone" for name in sorted(old - new)]

    pair.each(lambda side: side.serve(*BLUE))
    pair.start(site(*BLUE))
    pair.act("a request", Side.get)
    assert "triad apply --yes" in options(pair.old) and "triad_server_up{server}" in metrics(pair.old)
    pair.expect_kept("commands and options", lost(options))
    pair.expect_kept_soon("metrics", lambda: lost(metrics))
    before, after = pair.each(lambda side: {row[:2]: row[3] for row in manual_keys(side.binary)})
    literals = [key for key in before.keys() & after.keys() if re.fullmatch(r'true|false|\d+|"[^"]*"', before[key])]
    for key in literals:
        changes = [f"it was {before[key]}"] if after[key] != before[key] else []
        pair.expect_kept(f"the default of {key}", changes, unless=DEFAULTS.get(key[1]))


def configurations(pair: Pair, chance: random.Random, count: int) -> None:
    """Examples of the release's keys, among them all that the manual has dropped, and files that it has imported from haproxy."""
    folder = pair.old.folder.parent
    for name in ("shop", "blog"):
        issue(folder, name, "", f"subjectAltName=DNS:{name}.example")
        (folder / f"{name}.pem").write_text((folder / f"{name}.crt").read_text() + (folder / f"{name}.key").read_text())
    for side in (pair.old, pair.new):
        for name, text in (examples.FILES | {"hosts.map": "shop.test a\n"}).items():
            side.write(name, text)
    keys, current = list(manual_keys(pair.old.binary)), {row[:2] for row in manual_keys(pair.new.binary)}
    for row in chance.sample(keys, min(count, len(keys))) + [row for row in keys if row[:2] not in current]:
        pair.steps = [f"a file with {row[1]} in {row[0]}"]
        pair.command("check", pair.write("example.json5", examples.change(*row)[1]))
    variables = {name: f"127.0.0.1:{port}" for port, name in enumerate("abcd", 8001)} | {"web": "80", "other": "81"}
    for seed in chance.sample(range(1_000_000), count // 10):
        pair.steps = [f"the haproxy file of seed {seed}"]
        for side in (pair.old, pair.new):
            side.write("haproxy.cfg", string.Template(Writer(seed).file()).substitute(variables))
        pair.command("import", "haproxy.cfg")
        imported = pair.old.triad("import", "haproxy.cfg").out
        for side in (pair.old, pair.new):
            side.write("imported.json5", imported)
        pair.command("check", "imported.json5")


# Requests.


def ordinary_spelling(chance: random.Random, path: str) -> str:
    """The path as a real client may send it."""
    folder, _, name = path.rpartition("/")
    spellings: list[str] = [
        path,
        # A base URL that ends with a slash.
        f"/{path}",
        f"{folder}//{name}",
        # A Java application that hasn't seen its cookie yet.
        f"{path};jsessionid=5F1C0A",
        # apt, for a flat repository.
        f"{folder}/./{name}",
        folder + chance.choice(paths.ORDINARY),
    ]
    return chance.choice(spellings)


def requests(pair: Pair, chance: random.Random, sites: int) -> None:
    """Sites with routes and rewrites. The same server must get the same path."""
    backends = [backend(port, name=name) for name, port in files.PORTS.items()]
    pair.each(lambda side: side.serve(*files.PORTS.values()))
    pair.start(site(frontends=[HTTP | {"backend": "one"}], backends=backends))
    for _ in range(sites):
        rewrites = [files.rewrite(chance) for _ in range(chance.randint(0, 2))]
        rules = files.rules(chance, rewrites, is_frontend=True)
        frontend = HTTP | {"backend": "one", "routes": files.routes(chance), "rules": rules}
        pair.steps = [f"reload with {json.dumps(frontend)}"]
        pair.write("triad.json5", site(frontends=[frontend], backends=backends))
        if not pair.command("reload"):
            continue
        plain = sorted(files.plain_paths([rewrites]))
        held = re.findall(r"rules\[(\d+)\]: also applies", pair.new.triad("check", "triad.json5").text)
        denials = {rules[int(index)]["answer"] for index in held}
        for _ in range(40):
            request = generated_requests.request(chance, ["http"])
            while not request.is_ordinary:
                request = generated_requests.request(chance, ["http"])
            path = ordinary_spelling(chance, chance.choice(plain)).partition("?")[0]
            # `triad check` names no guard for a path that has a removed prefix twice.
            repeats = any(plain_spelling(unquote(path)).startswith(one.old * 2) for one in rewrites if not one.new)
            refusals = {rule["answer"] for rule in rules if "answer" in rule} if repeats else denials
            compare_request(pair, replace(request, path=path), refusals)


def plain_spelling(path: str) -> str:
    return re.sub(r"(/\.?)+/", "/", re.sub(";[^/]*", "", path))


def compare_request(pair: Pair, request: generated_requests.Request, denials: set[int]) -> None:
    """`denials` has the statuses of the guards that `triad check` names as applying below a route or after a rewrite."""

    def meaning(response: Response) -> object:
        path, _, query = response.body.partition("?")
        return (plain_spelling(unquote(path)), query) if response.is_served else response.status

    old, new = pair.old.send(request.head(0)), pair.new.send(request.head(0))
    correction = GUARD_ALWAYS_HOLDS if new.status in denials else None
    pair.judge(
        f"{request.method} {request.path}",
        Outcome(old.is_served, str(old)),
        Outcome(meaning(new) == meaning(old), str(new)),
        unless=correction,
    )


def slow_report(pair: Pair) -> None:
    """A report occupies the only server for longer than its health check waits. Other visitors keep coming."""

    def visit(side: Side) -> list[Response]:
        with ThreadPoolExecutor(100) as pool:
            pool.submit(side.get, "/report")
            assert side.servers[BLUE[0]].reporting.wait(TIMEOUT)
            visits = []
            for _ in range(4 * REPORT_SECONDS):
                visits.append(pool.submit(side.get))
                time.sleep(0.25)
        return [one.result() for one in visits]

    pair.each(lambda side: side.serve(BLUE[0]))
    pair.start(site(backends=[backend(BLUE[0], check=CHECK | {"timeout": "500ms"}, adaptive=True)]))
    for number, responses in enumerate(zip(*pair.each(visit), strict=True)):
        old, new = (Outcome(one.is_served, str(one)) for one in responses)
        pair.judge(f"visitor {number} during the report", old, new)


def request_log(pair: Pair, chance: random.Random) -> None:
    """Scripts read `triad requests` on a site with broken pages, and a visitor who doesn't trust its certificate."""
    day = f"2026{chance.randint(1, 12):02}{chance.randint(1, 28):02}"
    pages = [f"/broken/photos/IMG_{day}_{second}.JPG" for second in chance.sample(range(100_000, 235_959), 2)]
    pages += [f"/broken/products/{name}" for name in ("ThinkPad-X1-Carbon-Gen12", "Galaxy-S24-Ultra-512GB", "blue-cotton-shirt")]
    pages += [f"/broken/invoices/{day[:4]}/INV-{day}-{chance.randrange(10_000):04}.pdf", "/broken/js/jquery-3.7.1.min.js"]
    issue(pair.old.folder.parent, "shop", "", "subjectAltName=DNS:shop.example")
    pair.each(lambda side: side.serve(*BLUE))
    pair.start(site(*BLUE, frontends=[HTTP, HTTPS], certificates=[examples.SHOP]))

    def column(side: Side, name: str, *options: str) -> list[object]:
        rows = json_values(side.triad("requests", "--json", *options).out)
        return [row.get(name) for row in rows if isinstance(row, dict)]

    def is_ranked(page: str, side: Side) -> Outcome:
        ranked = column(side, "value", "--top", "path")
        return Outcome(page in ranked, str(ranked))

    def is_found(page: str, side: Side) -> Outcome:
        found = column(side, "target", "--path", page)
        return Outcome(found == [page], str(found))

    def browse(side: Side) -> None:
        assert not side.certificate(ssl.create_default_context())
        for page in ["/", *pages]:
            side.get(page)
        wait("the requests in the log", lambda: column(side, "status").count(500) == len(pages))

    pair.act("a failed handshake, and requests for broken pages", browse)
    for options in ([], ["--failed"], *(["--top", what] for what in ("client", "path", "host", "agent"))):
        pair.command("requests", *options, "--json")
    for page in pages:
        pair.compare(f"{page} in `triad requests --top path`", partial(is_ranked, page))
        pair.compare(f"triad requests --path {page}", partial(is_found, page))


# Commands.

# By kind: the issuer, whether the file has the issuer's certificate, and further extensions.
CERTIFICATES: dict[str, tuple[str, bool, list[str]]] = {
    "self-signed": ("", False, []),
    "with-chain": ("intermediate", True, []),
    "private-root": ("company", False, ["authorityInfoAccess=caIssuers;URI:http://127.0.0.1:1/root.crt"]),
    "cdn-origin": ("cdn", False, ["authorityInfoAccess=OCSP;URI:http://127.0.0.1:1/"]),
}


def certificates(pair: Pair, kind: str) -> None:
    """A certificate with a complete chain is replaced by one of this kind."""
    folder = pair.old.folder.parent
    for root in ("root", "company", "cdn"):
        issue(folder, root)
    issue(folder, "intermediate", "root")

    def create(name: str, issuer: str, has_chain: bool, extensions: list[str]) -> Config:
        issue(folder, name, issuer, "basicConstraints=CA:false", "subjectAltName=DNS:shop.example", *extensions)
        with (folder / f"{name}.crt").open("a") as file:
            file.write((folder / f"{issuer}.crt").read_text() if has_chain else "")
        return site(*BLUE, frontends=[HTTPS], certificates=[{"file": f"../{name}.crt", "keyFile": f"../{name}.key"}])

    def presents(side: Side) -> Outcome:
        is_new = (folder / f"{kind}.crt").read_text().startswith(side.certificate() or "none")
        problems = side.status()["problems"]
        return Outcome(is_new and not problems, f"the {'new' if is_new else 'former'} certificate, and problems {problems}")

    before, after = create("public", *CERTIFICATES["with-chain"]), create(kind, *CERTIFICATES[kind])
    pair.each(lambda side: side.serve(*BLUE))
    pair.start(before)
    pair.write("triad.json5", after)
    pair.change("reload")
    pair.compare(f"the {kind} certificate is in use", presents)
    pair.write("triad.json5", before)
    pair.change("reload")
    pair.change("apply", pair.write("next.json5", after), "--yes")
    pair.compare(f"the {kind} certificate is in use", presents)


def routine(pair: Pair, chance: random.Random, config: Config) -> None:
    """One of the operator's daily tasks. Each leaves the site as it was."""
    server, client = f"web/s{chance.randrange(2)}", f"192.0.2.{chance.randint(1, 250)}"
    pair.write("next.json5", config | {"limits": {"headers": chance.randint(101, 200)}})
    tasks = [
        f"drain {server}, status, ready {server}",
        f"maint {server}, status, ready {server}",
        f"weight {server} 3, show --effective, weight {server} 1",
        f"add web/spare 127.0.0.1:{SPARE}, status, remove web/spare",
        f"ban {client}, bans --json, unban {client}",
        "plan next.json5 --json, apply next.json5 --json, history, rollback --json",
        "apply next.json5 --confirm 5m --json, status, cancel",
        "explain http://shop.example/cart, show, check triad.json5, reload, certificates",
    ]
    for command in chance.choice(tasks).split(", "):
        if command == "status":
            pair.compare_status()
        else:
            pair.change(*command.split())


def expect_clients_served(pair: Pair) -> None:
    def visit(side: Side, seconds: float) -> Outcome:
        deadline = time.monotonic() + seconds
        while not (response := side.get()).is_served and time.monotonic() < deadline:
            time.sleep(0.1)
        return Outcome(response.is_served, str(response))

    # A node may need a moment to switch. Giving up early on the earlier release only loses a comparison.
    old = visit(pair.old, 3)
    pair.judge("clients are served", old, visit(pair.new, TIMEOUT / 6 * old.works))


def daily_work(pair: Pair, chance: random.Random, count: int) -> None:
    """Routine tasks, while servers stop and start."""
    pair.each(lambda side: side.serve(*BLUE, SPARE))
    pair.start(site(*BLUE))
    for _ in range(count):
        running = chance.choice([BLUE, BLUE, BLUE[:1], ()])

        def run_only(side: Side, running: tuple[int, ...] = running) -> None:
            side.stop(*set(BLUE) - set(running))
            side.serve(*running)

        pair.act(f"the servers {running} run", run_only)
        routine(pair, chance, site(*BLUE))
        if running:
            expect_clients_served(pair)


RETURNS = {
    "rollback": ["rollback", "--json"],
    "apply": ["apply", "blue.json5", "--json"],
    "reload": ["reload"],
    "back": ["deploy", "web", "--back", "--watch", "0s", "--json"],
}


def bad_release(pair: Pair, chance: random.Random, way_back: str, has_crashed: bool) -> None:
    """A pipeline deploys a version, records that in the file, returns to the former version, and stops the new one."""
    pair.each(lambda side: side.serve(*BLUE, *GREEN))
    pair.start(site(*BLUE))
    assert pair.change("deploy", "web", *(f"127.0.0.1:{port}" for port in GREEN), "--watch", "0s", "--json")
    recorded = site(*GREEN, **chance.choice([{}, {"timeouts": {"server": "40s"}}]))
    if way_back == "reload":
        pair.write("triad.json5", recorded)
        assert pair.change("reload")
    else:
        assert pair.change("apply", pair.write("green.json5", recorded), "--json")
    pair.each(lambda side: wait("the end of the override", lambda: not side.status()["backends"][0]["deploy"]["overridesFile"]))
    # The leader records the file's servers up to 50 ms later, which the status doesn't show. A return within that
    # time looks like no edit.
    time.sleep(0.5)
    if has_crashed:
        pair.act("the new version crashes", lambda side: side.stop(*GREEN))
    pair.write("triad.json5" if way_back == "reload" else "blue.json5", site(*BLUE))
    if pair.change(*RETURNS[way_back]):
        pair.act("the new version is stopped", lambda side: side.stop(*GREEN))
    expect_clients_served(pair)
    pair.compare_status()
