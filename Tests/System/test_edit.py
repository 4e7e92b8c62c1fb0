"""`triad edit` on a terminal, with a scripted editor: it applies an edit, or keeps it and says how to continue."""

import json
import os
import pty
import re
import shlex
import signal
import subprocess
from contextlib import closing, suppress
from pathlib import Path

import pytest

from harness import TOKEN, wait
from harness.cluster import SERVERS
from harness.site import GOOD, NOT_FOUND, OTHER, Client, Site, backend

pytestmark = [pytest.mark.needs("nft", "diff3"), pytest.mark.xdist_group("edit")]
LONGER = 'sed -i s/30s/40s/ "$1"'
CLOSED = 'sed -i s/private/cart/ "$1"'
HTTP = {"name": "http", "port": 80, "backend": "api", "rules": [{"path": "/private", "answer": 403}]}


class Session:
    """A command that runs on a terminal of its own."""

    def __init__(self, host, command, folder, environment):
        self.keyboard, terminal = pty.openpty()
        os.set_blocking(self.keyboard, False)
        self.shown = b""
        wrapper = ["env", "--default-signal", "setpriv", "--pdeathsig", "KILL", "setsid", "--ctty"]
        with host.entered():
            self.popen = subprocess.Popen(
                [*wrapper, *command], stdin=terminal, stdout=terminal, stderr=terminal, cwd=folder, env=environment
            )
        os.close(terminal)

    @property
    def screen(self):
        with suppress(OSError):
            while more := os.read(self.keyboard, 65536):
                self.shown += more
        return self.shown.decode().replace("\r", "")

    def answer(self, prompt, keys):
        wait(prompt, lambda: self.popen.poll() is not None or prompt in self.screen)
        assert prompt in self.screen
        os.write(self.keyboard, keys.encode())
        return self

    def expect(self, *texts, code=0):
        # Reading the screen keeps the command from blocking on its output.
        wait("the command to end", lambda: self.screen is not None and self.popen.poll() is not None)
        screen = self.screen
        os.close(self.keyboard)
        assert self.popen.returncode == code and all(text in screen for text in texts), screen
        return screen


class Desk:
    """The operator's working directory, editor and drafts."""

    def __init__(self, cluster, folder):
        self.cluster, self.folder, self.drafts = cluster, folder, folder / "my drafts"
        self.drafts.mkdir()

    def run(self, command, script, host=None, **environment):
        (self.folder / "editor").write_text(script)
        usual = {"PATH": os.environ["PATH"], "USER": "anna", "TRIAD_TOKEN": TOKEN, "TMPDIR": str(self.drafts)}
        environment = usual | {"EDITOR": f"sh -e {self.folder}/editor"} | environment
        return Session(host or self.cluster.nodes[0], command, self.folder, environment)

    def edit(self, script, *options, **keys):
        return self.run([self.cluster.binary, "edit", *options], script, **keys)

    def kept(self, screen):
        """The text of the draft that the command has named."""
        draft = Path(re.search("your draft is kept in (.*)", screen)[1])
        assert (draft.stat().st_mode & 0o777, draft.parent.stat().st_mode & 0o777) == (0o600, 0o700)
        return draft.read_text()

    def resume(self, screen, script="true", *options, reply="y\n"):
        session = self.run([*shlex.split(re.search("to continue, run: (.*)", screen)[1]), *options], script)
        return session.answer("Apply the draft?", reply) if script == "true" or "--with-files" in options else session

    def colleague(self, **sections):
        """The shell command with which bob applies a change."""
        return f"USER=bob {self.cluster.binary} apply {self.cluster.save(**sections)} --at-once --note urgent >/dev/null"

    @property
    def is_tidy(self):
        return not any(self.drafts.iterdir())


@pytest.fixture(scope="module")
def site(shared_cluster):
    shared_cluster.lengthen_lease(2)
    with closing(Site(shared_cluster)) as site:
        site.start(timeouts={"server": "30s"}, frontends=[HTTP], backends=[backend("api")], log={"level": "info"})
        yield site


@pytest.fixture
def cluster(site):
    """The shared cluster, which each test leaves with its first configuration."""
    yield site.cluster
    site.cluster.nodes[0].apply("--at-once", "--overwrite", "--yes").expect()


@pytest.fixture
def desk(cluster, tmp_path):
    return Desk(cluster, tmp_path)


def history(cluster):
    return json.loads(cluster.nodes[0].triad("history", "--json").out)["revisions"]


def wait_until_n1_sees_one_configuration(cluster):
    wait("one configuration", lambda: len({one["configDigest"] for one in cluster.nodes[0].status()["nodes"]}) == 1)


def test_an_edit_is_applied_and_leaves_nothing_behind(cluster, desk):
    """As the first test of the file, it also covers a cluster without a revision."""
    before = history(cluster)
    desk.edit('touch "$1"', VISUAL="").expect("nothing changed")
    assert history(cluster) == before and desk.is_tidy

    script = f'test "$(stat -c %a "$1")" = 600; cp "$1" "$1~"; {LONGER}'
    editors = {"VISUAL": f"sh -e {desk.folder}/editor", "EDITOR": "false"}
    diff = '-  "server": "30s"\n+  "server": "40s"'
    desk.edit(script, "--note", "slow exports", **editors).expect(diff, "Changed keys", "is in use on n1, n2 and n3")
    assert cluster.uses(timeouts={"server": "40s"}) and desk.is_tidy
    assert (history(cluster)[-1]["from"], history(cluster)[-1]["note"]) == ("anna", "slow exports")


def test_another_machine_can_edit_but_sends_no_files_in_clear_text(cluster, desk):
    url = f"http://{cluster.nodes[1].address}:8084"
    desk.edit("touch opened", "--url", url, "--with-files", host=cluster.client).expect("only over TLS", code=1)
    assert not (desk.folder / "opened").exists()
    desk.edit(LONGER, "--url", url, host=cluster.client).expect("is in use on")
    assert cluster.uses(timeouts={"server": "40s"})


def test_an_error_is_shown_with_its_line_and_can_be_corrected(cluster, desk):
    # Otherwise a note about differing nodes moves the line.
    wait_until_n1_sees_one_configuration(cluster)
    line = cluster.text().splitlines().index('  "server": "30s"') + 1
    script = 'sed -i -e "s/soon/40s/;t" -e "s/30s/soon/" "$1"'
    screen = desk.edit(script).answer("Edit again?", "y\n").expect(f"triad.json5:{line}:", "is in use on")
    assert "my drafts" not in screen, "a node in systemd's sandbox would report that it can't read that path"
    assert cluster.uses(timeouts={"server": "40s"}) and desk.is_tidy


def test_the_editor_shows_the_error_and_the_servers_in_use_and_stores_neither(cluster, desk):
    n1 = cluster.nodes[0]
    n1.triad("add", "api/b", f"{SERVERS}:{OTHER}").expect()
    script = 'cp "$1" opened; sed -i -e "/^ /s/soon/40s/;t" -e "s/30s/soon/" "$1"; test -e first || cp "$1" first'
    screen = desk.edit(script).answer("Edit again?", "y\n").expect("is in use on")
    first, reopened = ((desk.folder / name).read_text() for name in ("first", "opened"))
    assert f"// triad> backend api uses {SERVERS}:{GOOD} and {SERVERS}:{OTHER}" in first
    for error, text in ((screen, first), (reopened, reopened)):
        assert text.splitlines()[int(re.search(r"triad.json5:(\d+):", error)[1]) - 1] == '  "server": "soon"'
    assert "triad>" not in screen and cluster.uses(timeouts={"server": "40s"}) and desk.is_tidy
    n1.triad("remove", "api/b").expect()


def test_notes_that_were_applied_with_a_draft_are_no_edit(cluster, desk):
    n1 = cluster.nodes[0]
    draft = desk.folder / "noted.json5"
    draft.write_text("// triad> a note\n" + n1.triad("show").out)
    n1.triad("apply", draft).expect("is in use on")
    desk.edit("true").expect("you made no edits")
    assert desk.is_tidy


def test_ctrl_c_is_left_to_an_editor_that_survives_it(cluster, desk):
    script = f"trap 'echo survived' INT; echo opened; until read -r line; do :; done; {LONGER}"
    desk.edit(script).answer("opened", "\x03").answer("survived", "\n").expect("is in use on")
    assert cluster.uses(timeouts={"server": "40s"})


@pytest.mark.parametrize("script", [LONGER, 'sed s/30s/40s/ "$1" >"$1.save"'])
def test_the_next_edit_mentions_the_draft_of_a_lost_connection(cluster, desk, script):
    session = desk.edit(f"{script}; echo saved; exec cat").answer("saved", "")
    assert "earlier edit" not in desk.edit("true").expect(), "the first edit is still open"
    os.close(session.keyboard)
    wait("the command to end", lambda: session.popen.poll() is not None)
    assert "earlier edit" not in desk.edit("true", USER="bob").expect()
    desk.edit('cp "$1" opened').expect("an earlier edit of yours")
    command = re.search("continue it:\n// triad> (.*)", (desk.folder / "opened").read_text())[1]
    desk.run(shlex.split(command), 'test ! -e "$1.save" || mv "$1.save" "$1"; echo >>"$1"').expect("is in use on")
    assert '"40s"' in cluster.nodes[0].triad("show").out and desk.is_tidy


def test_a_refused_edit_is_kept(cluster, desk):
    # This editor replaces the file with one that others could read.
    script = f'sed s/:{GOOD}/:9/ "$1" >"$1.new"; chmod 644 "$1.new"; mv "$1.new" "$1"'
    screen = desk.edit(script).answer("Edit again?", "n\n").expect("connection refused", code=1)
    assert ':9"' in desk.kept(screen) and cluster.uses()
    desk.resume(screen, f'sed -i s/:9/:{OTHER}/ "$1"').expect("is in use on")
    assert cluster.uses(backends=[backend("api", OTHER)]) and desk.is_tidy


def test_a_harmful_edit_needs_consent_and_survives_a_no_or_ctrl_c(cluster, site, desk):
    assert site.ask(path="/cart") == str(GOOD)
    screen = desk.edit(CLOSED).answer("Apply this change?", "n\n").expect("would get 403", code=1)
    assert "/cart" in desk.kept(screen)
    screen = desk.resume(screen).answer("Apply this change?", "\x03").expect(code=-signal.SIGINT)
    assert "/cart" in desk.kept(screen) and cluster.uses()
    desk.resume(screen).answer("Apply this change?", "y\n").expect("is in use on")
    assert site.ask(path="/cart") == "403" and desk.is_tidy


def test_a_failing_editor_applies_nothing(cluster, desk):
    desk.edit("", EDITOR="no-such-editor").expect("no-such-editor", code=1)
    assert desk.is_tidy
    assert "40s" in desk.kept(desk.edit(f"{LONGER}; exit 1").expect("aborted", code=1))
    assert "40s" in desk.kept(desk.edit(f"{LONGER}; echo saved; exec cat").answer("saved", "\x03").expect(code=1))
    assert cluster.uses()


@pytest.mark.parametrize("code", [0, 1])
def test_an_edit_that_was_saved_under_another_name_is_kept(cluster, desk, code):
    screen = desk.edit(f'sed s/30s/40s/ "$1" >"$1.save"; exit {code}').expect(code=code)
    assert "40s" in Path(re.search("has also saved (.*), which", screen)[1]).read_text() and cluster.uses()


def test_a_colleagues_change_stops_the_edit_and_is_merged_into_the_draft(cluster, desk):
    debug = {"log": {"level": "debug"}}
    screen = desk.edit(f"{LONGER}; {desk.colleague(**debug)}").expect("by bob on n1 (urgent): log", code=1)
    assert "40s" in desk.kept(screen) and cluster.uses(**debug)
    assert "40s" in desk.kept(desk.resume(screen, reply="n\n").expect("merged", code=1)) and cluster.uses(**debug)
    desk.resume(screen).expect("is in use on")
    assert cluster.uses(timeouts={"server": "40s"}, **debug) and desk.is_tidy


def test_changes_of_the_same_line_are_left_to_the_operator(cluster, desk):
    screen = desk.edit(f"{LONGER}; {desk.colleague(timeouts={'server': '50s'})}").expect("by bob", code=1)
    screen = desk.resume(screen).answer("Edit again?", "n\n").expect("<<<<<<<", code=1)
    assert re.search('(?s)<<<<<<<.*"40s".*=======.*"50s"', desk.kept(screen)) and cluster.uses(timeouts={"server": "50s"})


def test_a_revision_during_the_prompt_stops_the_edit(cluster, site, desk):
    assert site.ask(path="/cart") == str(GOOD)
    session = desk.edit(CLOSED).answer("Apply this change?", "")
    cluster.nodes[1].apply("--at-once", log={"level": "debug"}).expect()
    screen = session.answer("Apply this change?", "y\n").expect("on n2: log", code=1)
    assert "/cart" in desk.kept(screen) and cluster.uses(log={"level": "debug"})


def test_only_a_draft_can_be_continued(cluster, desk):
    file = cluster.save(timeouts={"server": "40s"})
    desk.edit("true", file).expect("isn't a draft", code=1)
    assert file.exists() and cluster.uses()
    os.mkfifo(cluster.folder / "pipe")
    desk.edit("true", cluster.folder / "pipe").expect("it is a pipe", code=1)


def test_files_come_from_the_working_directory(cluster, desk):
    (desk.folder / "busy.html").write_text("first")
    named = cluster.save(frontends=[HTTP | {"errorPages": {"503": "busy.html"}}])
    screen = desk.edit(f'cp {named} "$1"').answer("Edit again?", "n\n").expect("--with-files", code=1)
    desk.resume(screen, 'echo >>"$1"', "--with-files").expect("Its files replace", "is in use on")
    (desk.folder / "busy.html").write_text("second")
    for reply, content in (("n\n", "first"), ("y\n", "second")):
        desk.edit("true", "--with-files").answer("Apply anyway?", reply).expect("busy.html")
        assert (cluster.nodes[2].folder / "busy.html").read_text() == content


def test_overrides_are_named_and_can_be_written_into_the_file(cluster, desk):
    n1 = cluster.nodes[0]
    n1.triad("weight", "api/a", "7").expect()
    desk.edit("true").expect("commands override servers", "nothing changed")
    desk.edit("true", "--effective").answer("Apply anyway?", "n\n").expect("nothing changed", "add --yes")
    desk.edit("true", "--effective", "--yes").expect("is in use on")
    assert re.search(r'weight"?: 7', n1.triad("show").out)


def test_one_nodes_manual_edit_is_neither_spread_nor_lost(cluster, desk):
    n1 = cluster.nodes[0]
    n1.apply("--at-once", timeouts={"server": "30s", "connect": "3s"}).expect()
    wait_until_n1_sees_one_configuration(cluster)
    n1.reload(timeouts={"server": "30s", "connect": "4s"}).expect()
    session = desk.edit(LONGER).answer("Edit again?", "n\n")
    screen = session.expect("different configurations", "manual edits would be lost on n1", code=1)
    assert '"3s"' in desk.kept(screen)
    desk.resume(screen, "true", "--overwrite").expect("is in use on")
    assert cluster.uses(timeouts={"server": "40s", "connect": "3s"})


def test_a_manual_edit_of_all_nodes_is_the_current_text(cluster, desk):
    cluster.nodes[0].apply("--at-once", timeouts={"server": "31s"}).expect()
    for node in cluster.nodes:
        node.reload(log={"level": "debug"}).expect()
    wait_until_n1_sees_one_configuration(cluster)
    desk.edit(LONGER, "--overwrite").expect("differs from revision", "is in use on")
    assert cluster.uses(timeouts={"server": "40s"}, log={"level": "debug"})


def test_an_edit_survives_a_cancelled_and_a_failed_canary(cluster, site, desk):
    for _ in range(130):
        with closing(Client(site)) as client:
            assert {client.ask() for _ in range(8)} == {str(GOOD)}
    site.wait_for_rates()
    with site.crowd():
        session = desk.edit(LONGER)
        wait("the canary", lambda: (cluster.nodes[0].status()["change"] or {}).get("phase") == "canary")
        screen = session.answer("Changed keys", "\x03").expect("nothing changed", code=1)
        assert "40s" in desk.kept(screen)
        screen = desk.resume(screen, f'sed -i s/:{GOOD}/:{NOT_FOUND}/ "$1"').expect("canary failed", code=1)
    assert f":{NOT_FOUND}" in desk.kept(screen)
    wait("the former configuration", cluster.uses)


def test_the_editor_stays_closed_if_no_change_is_possible(cluster, desk):
    n1 = cluster.nodes[0]
    desk.edit("touch opened", TRIAD_TOKEN="").expect("an admin token is needed", code=1)
    desk.edit("touch opened", TRIAD_TOKEN="wrong").expect("token", code=1)

    desk.edit(LONGER, "--confirm", "5m", "--no-canary").expect("triad confirm")
    desk.edit("touch opened").expect("no change is possible", "by anna", "triad confirm", code=1)
    n1.triad("cancel").expect()

    cluster.isolate(n1)
    wait("n1 to miss the others", lambda: not any(one["alive"] for one in n1.status()["nodes"] if one["id"] != "n1"))
    desk.edit("touch opened").expect("n1 has no quorum", code=1)
    cluster.heal()
    cluster.wait_until_healthy()
    assert not (desk.folder / "opened").exists() and desk.is_tidy
