"""`triad watch` fits its terminal, follows a node that stops and returns, and writes plain text where it has no terminal."""

import os
import re
import select
import signal
import termios

import pytest

from harness import wait
from harness.operations import backend, start_server

ESC = "\x1b"


class Terminal:
    """A pseudo-terminal with `triad watch` on it."""

    def __init__(self, node, *environment):
        self.master, self.slave = os.openpty()
        self.received, self.size = b"", (24, 80)
        termios.tcsetwinsize(self.master, self.size)
        redirect = ["sh", "-c", f'exec "$@" > {os.ttyname(self.slave)}', "sh"]
        watch = [node.cluster.binary, "watch", "--interval", "300", "--url", f"http://{node.address}:8084"]
        self.process = node.cluster.client.spawn("watch", *redirect, "env", "-u", "NO_COLOR", *environment, *watch)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        os.close(self.slave)
        os.close(self.master)

    @property
    def output(self):
        while select.select([self.master], [], [], 0)[0]:
            self.received += os.read(self.master, 65536)
        return self.received.decode(errors="replace")

    def resize(self, rows, columns):
        self.size = rows, columns
        termios.tcsetwinsize(self.master, self.size)
        self.process.popen.send_signal(signal.SIGWINCH)

    def frame(self):
        """The last complete drawing, without colours. Each drawing starts by moving the cursor to the top left."""
        frames = self.output.split(f"{ESC}[H")[1:-1]
        return re.sub(rf"{ESC}\[[\d;]*m", "", frames[-1]) if frames else ""

    def shows(self, *texts):
        """Waits for a drawing with all texts, and asserts that it replaces the one before without wrapping or scrolling."""
        frame = wait(f"{texts} on the screen", lambda: (frame := self.frame()) and all(text in frame for text in texts) and frame)
        rows, columns = self.size
        # Every line is erased first, and the lines below the last one together.
        lines = re.split("\r+\n", frame)
        assert len(lines) == rows or (len(lines) < rows and lines[-1] == f"{ESC}[J"), frame
        assert all(line.startswith(f"{ESC}[K") or line == f"{ESC}[J" for line in lines), frame
        visible = [line[len(f"{ESC}[K") :] for line in lines]
        assert max(map(len, visible)) <= columns, frame
        return visible


@pytest.fixture
def node(cluster):
    """A single node with nine servers, of which one runs."""
    start_server(cluster, 1)
    (node,) = cluster.add_nodes(1)
    cluster.lengthen_lease()
    node.configure(backends=[backend(*range(1, 10))])
    node.start()
    cluster.owner()
    wait("only one problem", lambda: node.reports("backend api is degraded") and len(node.status()["problems"]) == 1)
    return node


def test_watch_on_a_terminal(node):
    with Terminal(node, "TERM=xterm") as terminal:
        lines = terminal.shows("leader n1", "NODE", "VERSION", "api/api_9")
        assert f"{ESC}[?1049h" in terminal.output and f"{ESC}[32m" in terminal.output
        assert lines[0].startswith("! backend api is degraded")
        assert any(line.startswith("test seen from n1") for line in lines[:4])
        terminal.resize(12, 60)
        terminal.shows("leader n1", "need a taller window")
        terminal.resize(24, 80)
        terminal.shows("leader n1", "api/api_9")

        node.process.stop()
        terminal.shows("!! last seen", "test seen from n1")
        wait("the node's processes to end", lambda: not node.pids())
        node.start()
        wait("the node to be shown again", lambda: "!! last seen" not in terminal.frame())
        terminal.shows("test seen from n1")

        terminal.process.popen.send_signal(signal.SIGINT)
        wait("the cursor and the normal screen", lambda: terminal.output.endswith(f"{ESC}[?25h{ESC}[?1049l"))
        assert terminal.process.popen.wait() == 0


def test_watch_on_terminals_without_colours_or_a_cursor(node):
    with Terminal(node, "TERM=xterm", "NO_COLOR=1") as terminal:
        terminal.shows("leader n1", "api/api_9")
        assert not re.search(rf"{ESC}\[[\d;]*m", terminal.output)
    with Terminal(node, "TERM=dumb") as terminal:
        wait("two reports", lambda: terminal.output.count("--- ") >= 2)
        assert ESC not in terminal.output


def test_watch_in_a_pipe_ends_quietly_with_its_reader(node, tmp_path):
    script = f'{{ "$0" watch --interval 200 --url {node.url}; echo "ended $?" >&2; }} | head -n 60 > {tmp_path}/piped'
    result = node.run("sh", "-c", script, node.cluster.binary)
    assert (result.code, result.err) == (0, "ended 0\n")
    output = (tmp_path / "piped").read_bytes()
    assert len(re.findall(rb"(?m)^--- ", output)) >= 2 and b"\x1b" not in output and b"\r" not in output
