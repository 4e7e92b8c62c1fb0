"""The manual works: the quick start and the tutorial reach their end, all links resolve, and search terms find their page."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

import pytest

from harness import ROOT, wait
from harness.machine import Machine
from harness.manual import DOCS, merge
from harness.network import run
from test_certificates import CA, CA_ADDRESS
from test_joining import install

RESPONSE = re.compile(r'\{"message".*')
SEARCHES = {
    "canary": "apply.md",
    "quorum": "concepts.md",
    "BGP": "routed.md",
    "Patroni": "databases.md",
    "split brain": "failover.md",
    "health check": "health-checks.md",
    "sticky session": "backends.md",
    "rate limit": "clients.md",
    "CA": "https.md",
    "reverse proxy": "concepts.md",
    "zero downtime": "upgrade.md",
}


def blocks(text: str) -> list[tuple[list[str], str, str]]:
    """The machines, text and shown output of each block, with the addresses of the test's network."""
    pattern = r"```(?:sh|json5)\n(?:# on ([^\n]+)\n)?(.*?)```\n(?:```text\n(.*?)```)?"
    found = re.findall(pattern, text.replace("10.0.0.", "10.80.0."), re.DOTALL)
    return [((names or "n1").split(", "), script, shown) for names, script, shown in found]


def tutorial_steps(has_public_names: bool) -> Iterator[tuple[list[str], str, str]]:
    """The blocks of both pages. A reader without public names replaces the first edit with that section's."""
    usual, detour = (DOCS / "quickstart.md").read_text().split("## Without public names")
    text = usual + (DOCS / "tutorial.md").read_text()
    if has_public_names:
        return iter(blocks(text))
    steps = blocks(text.replace("curl -sS", "curl -sS --insecure"))
    keys_at = next(index for index, (_, script, _) in enumerate(steps) if script.startswith("// in "))
    (names, commands, _), (_, keys, _) = blocks(detour)
    steps[keys_at - 1] = (names, steps[keys_at - 1][1].replace("triad edit\n", commands), "")
    steps[keys_at] = (names, steps[keys_at][1] + keys, "")
    return iter(steps)


def table_headings(output: str) -> set[tuple[str, ...]]:
    return {tuple(line.split()) for line in re.findall(r"^[A-Z]+  [A-Z ]+$", output, re.MULTILINE)}


def follow(machine: Machine, script: str, shown: str) -> str:
    """Runs a block once. Only its last line, a request, is repeated until the response appears, as a reader would retry it."""
    expected = RESPONSE.findall(shown)
    output = machine.sh(f"{script.rstrip()} || true" if expected else script).expect()
    request = script.splitlines()[-1]
    if expected:
        wait(f"{expected} from {request}", lambda: RESPONSE.findall(machine.sh(request).out) == expected)
    assert table_headings(shown) <= table_headings(output), output
    return output


def edit(machine: Machine, script: str, keys: str) -> None:
    """Runs a block that ends with `triad edit`, and enters the keys."""
    *preparation, command = script.splitlines()
    machine.sh("\n".join(preparation)).expect()
    (machine.root / "edited").write_text(merge(machine.triad("show").out, keys))
    machine.sh(f"EDITOR='cp /edited' {command}").expect("is in use on")


def publish_names(cluster, machines: dict[str, Machine]) -> str:
    """Points the sites' names at n1, and starts a CA that the machines trust. Returns the key that selects this CA."""
    ca = CA(cluster)
    n1 = machines["n1"]
    request = ["curl", "-sf", "-d", json.dumps({"ip": n1.address}), f"http://{CA_ADDRESS}:8055/set-default-ipv4"]
    wait("the CA's name server", lambda: ca.host.run(*request).code == 0)
    n1.sh(f"echo {n1.address} shop.example.com blog.example.com >>/etc/hosts").expect()
    roots = (cluster.folder / "root.pem").read_text() + Path(ca.files["file"]).read_text()
    for machine in machines.values():
        machine.sh("cat >/etc/ssl/certs/ca-certificates.crt", roots).expect()
    return f'acme: {{ directory: "https://{CA_ADDRESS}:14001/dir" }},'


@pytest.mark.needs("systemd-nspawn", "curl", "openssl", "pebble", "pebble-challtestsrv")
@pytest.mark.parametrize("certificates", ["ordered", pytest.param("own", marks=pytest.mark.slow)])
def test_the_quick_start_and_the_tutorial_lead_to_their_end(cluster, certificates):
    machines, code = {f"n{number}": install(cluster, number) for number in (1, 2, 3)}, ""
    has_public_names = certificates == "ordered"
    test_ca = publish_names(cluster, machines) if has_public_names else ""
    cluster.servers.ip("address add 10.80.0.22/24 dev eth0")
    for number, port in ((1, 3000), (2, 4000)):
        cluster.start_api(number, port, "0.0.0.0")
        machines["n1"].background(f"api{number}", *f"triad api --id {number} --port {port}".split())
    steps = tutorial_steps(has_public_names)
    for names, script, shown in steps:
        for name in names:
            if "triad edit" in script:
                edit(machines[name], script, next(steps)[1] + test_ca)
                continue
            if script.startswith("triad proxy"):
                # The next block is for the other terminal, and Ctrl-C follows it.
                process = machines[name].background("proxy", "sh", "-c", f"echo $$ >pid; exec {script}")
                process.wait_for("leader-elected")
                follow(machines[name], *next(steps)[1:])
                machines[name].sh("kill -INT $(cat pid)").expect()
                wait("Triad to stop", lambda process=process: not process.running)
                continue
            # test_packages.py covers the package itself, which takes minutes to build.
            if script.startswith("apt install ./triad_"):
                machines[name].sh("sh -s", (ROOT / "cluster/run-as-triad").read_text()).expect()
                continue
            if "systemctl kill" in script:
                # A busy test machine may have moved leadership since `triad init`.
                cluster.handover(machines[name])
                term = machines[name].status()["term"]
            output = follow(machines[name], script.replace("CODE", code), shown)
            if "triad invite" in script:
                code = re.findall(r"^triad join (\S+)", output, re.MULTILINE)[0]
        if "systemctl kill" in script:
            wait("an election", lambda old=term: machines["n2"].status()["term"] > old)
        if "systemctl kill" in script or "triad join" in script:
            cluster.wait_until_healthy()
            wait("three voting members", lambda: "membership is changing" not in machines["n1"].triad("status").text)
    for machine in machines.values():
        assert 'backend: "blog"' in machine.triad("show").expect()
    assert "308" in machines["n2"].sh("curl -sI http://10.80.0.100/").expect()


def prose(page: Path) -> str:
    """The page without its fenced code blocks."""
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)


def headings(page: Path) -> list[str]:
    return [re.sub(r"\[(.*?)\]\(.*?\)", r"\1", title) for title in re.findall(r"^#+ (.*)", prose(page), re.MULTILINE)]


def anchors(page: Path) -> set[str]:
    """The anchors that GitHub derives from the headings."""
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in headings(page)}


def links(page: Path) -> list[tuple[str, str, str]]:
    """The text, path and anchor of each relative link."""
    found = re.findall(r"\[([^\]]*)\]\(([^)\s#]*)#?([^)\s]*)\)", prose(page))
    return [(text, unquote(path), anchor) for text, path, anchor in found if ":" not in path]


def test_all_links_resolve():
    found = run("find", ROOT, "-name", ".*", "-path", f"{ROOT}/*", "-prune", "-o", "-name", "*.md", "-print").expect()
    pages, broken = [Path(line) for line in found.splitlines()], []
    assert DOCS / "tutorial.md" in pages
    for page in pages:
        for text, path, anchor in links(page):
            target = page.parent / path if path else page
            if text == "here" or not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target)):
                broken.append(f"{page.relative_to(ROOT)}: [{text}]({path}#{anchor})")
    assert not broken, "\n".join(["these links have no target, or no descriptive text:", *broken])


@pytest.mark.needs("script")
def test_a_terminal_gets_text_and_a_pipe_gets_roff(binary):
    assert run(binary, "manual").expect().startswith(".TH TRIAD 1")
    shown = run("script", "-qec", f"{binary} manual </dev/null", "/dev/null").expect("triad - replicated load balancer")
    assert ".SH" not in shown


def test_the_index_lists_every_page():
    listed = {DOCS / path for _, path, _ in links(DOCS / "README.md")}
    assert set(DOCS.rglob("*.md")) - listed == {DOCS / "README.md"}


@pytest.mark.parametrize("term", SEARCHES)
def test_a_search_finds_the_page(term):
    pattern = re.compile(rf"\b{term}s?\b", 0 if term.isupper() else re.IGNORECASE)
    assert any(pattern.search(title) for title in headings(DOCS / SEARCHES[term]))
    assert any(pattern.search(line) and f"({SEARCHES[term]})" in line for line in (DOCS / "README.md").read_text().splitlines())
