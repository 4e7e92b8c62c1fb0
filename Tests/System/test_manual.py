"""The manual works: the quick start and the tutorial reach their end, all links resolve, and search terms find their page."""

import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

import pytest

from harness import ROOT, wait
from harness.machine import Machine
from harness.manual import DOCS, merge
from harness.network import run
from test_joining import install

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


def tutorial_steps() -> Iterator[tuple[list[str], str, list[str]]]:
    """The machines, text and expected output of each block, with the addresses of the test's network."""
    text = "".join((DOCS / page).read_text() for page in ("quickstart.md", "tutorial.md")).replace("10.0.0.", "10.80.0.")
    blocks = re.findall(r"```(?:sh|json5)\n(?:# on ([^\n]+)\n)?(.*?)```\n(?:```text\n(.*?)```)?", text, re.DOTALL)
    for names, script, output in blocks:
        yield (names or "n1").split(", "), script, output.splitlines()


def follow(machine: Machine, script: str, expected: list[str]) -> str:
    """Runs a block once. Only its last line, a request, is repeated until the output appears, as a reader would retry it."""
    output = machine.sh(f"{script.rstrip()} || true" if expected else script).expect()
    request = script.splitlines()[-1]
    if expected:
        wait(f"{expected} from {request}", lambda: re.findall(r'\{"message".*', machine.sh(request).out) == expected)
    return output


@pytest.mark.needs("systemd-nspawn", "curl", "openssl")
def test_the_quick_start_and_the_tutorial_lead_to_their_end(cluster):
    machines, code = {f"n{number}": install(cluster, number) for number in (1, 2, 3)}, ""
    cluster.servers.ip("address add 10.80.0.22/24 dev eth0")
    for number, port in ((1, 3000), (2, 4000)):
        cluster.start_api(number, port, "0.0.0.0")
        machines["n1"].background(f"api{number}", *f"triad api --id {number} --port {port}".split())
    steps = tutorial_steps()
    for names, script, expected in steps:
        for name in names:
            if edited := re.match(r"// in (\S+)", script):
                file = machines[name].root / edited[1]
                file.write_text(merge(file.read_text(), script))
                continue
            if re.fullmatch(r"triad (proxy|run) [^>]*", script):
                # The next block is for the other terminal, and Ctrl-C follows it.
                process = machines[name].background(script.split()[1], "sh", "-c", f"echo $$ >pid; exec {script}")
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
            output = follow(machines[name], script.replace("CODE", code), expected)
            if script.startswith("triad init"):
                code = re.findall(r"^triad join (\S+)", output, re.MULTILINE)[0]
        if "systemctl kill" in script:
            wait("an election", lambda old=term: machines["n2"].status()["term"] > old)
        elif code and not script.startswith("triad init"):
            cluster.wait_until_healthy()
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


def test_the_index_lists_every_page():
    listed = {DOCS / path for _, path, _ in links(DOCS / "README.md")}
    assert set(DOCS.rglob("*.md")) - listed == {DOCS / "README.md"}


@pytest.mark.parametrize("term", SEARCHES)
def test_a_search_finds_the_page(term):
    pattern = re.compile(rf"\b{term}s?\b", 0 if term.isupper() else re.IGNORECASE)
    assert any(pattern.search(title) for title in headings(DOCS / SEARCHES[term]))
    assert any(pattern.search(line) and f"({SEARCHES[term]})" in line for line in (DOCS / "README.md").read_text().splitlines())
