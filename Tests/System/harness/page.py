"""The status page in Chromium: reading it, pressing its buttons, and checking that it is legible."""

from collections.abc import Callable
from pathlib import Path

from harness.browser import Browser, Refused
from harness.cluster import Cluster, Node
from harness.contrast import unreadable
from harness.network import wait


def wait_for_none(what: str, find: Callable[[], object]) -> None:
    """Waits until `find` finds nothing. A timeout says what is left."""
    try:
        wait(f"no {what}", lambda: not find())
    except AssertionError as error:
        raise AssertionError(f"{error}: {find()}") from None


class StatusPage(Browser):
    """A browser on the client's host. It saves screenshots only if `pictures` names a folder."""

    def __init__(self, cluster: Cluster, pictures: Path | None) -> None:
        self.cluster = cluster
        self.pictures = pictures
        with cluster.client.entered():
            super().__init__()
        # It would report the content of every update. Failed requests still reach the console.
        self.call("Network.disable")

    def visit(self, node: Node) -> None:
        """Opens the node's page, unless it is open."""
        origin = f"http://{node.address}:8084"
        if self.run("location.origin") != origin:
            self.open(origin)

    def until(self, script: str) -> object:
        return wait(script, lambda: self.run(script))

    def wait_for_update(self) -> None:
        self.until(f"heard > {self.run('heard')}")

    def text(self, selector: str) -> str:
        """The text of all matching elements, a line for each."""
        return "\n".join(self.run(f"[...document.querySelectorAll({selector!r})].map(e => e.textContent)"))

    def wait_for(self, selector: str, text: str) -> None:
        wait(f"{text!r} in {selector}", lambda: text in self.text(selector))

    def headline(self) -> str:
        return self.run("document.querySelector('.lead p')?.textContent") or "no headline"

    def wait_for_headline(self, text: str) -> None:
        wait_for_none(f"other headline than {text!r}", lambda: text not in (headline := self.headline()) and headline)

    def owner(self) -> str:
        """The VIP's owner in the diagram."""
        return self.run("document.querySelector('.way .owner b')?.textContent") or ""

    def html(self) -> str:
        """The document, read without JavaScript. Empty while the page refreshes itself."""
        try:
            document = self.call("DOM.getDocument", depth=0)["root"]["nodeId"]
            return str(self.call("DOM.getOuterHTML", nodeId=document)["outerHTML"])
        except Refused:
            return ""

    def click(self, selector: str) -> None:
        self.run(f"document.querySelector({selector!r}).click()")

    def focus(self, selector: str) -> None:
        self.run(f"document.querySelector({selector!r}).focus()")

    def has_focus(self, selector: str) -> bool:
        return bool(self.run(f"document.activeElement.matches({selector!r})"))

    def filter(self, words: str) -> None:
        self.run(f"byId('find').value = {words!r}; byId('find').dispatchEvent(new Event('input', {{ bubbles: true }}))")

    def act(self, button: str, **fields: str) -> str:
        """Presses a button, and submits its dialog with these fields. Returns the page's message."""
        self.run("""window.said = ""; new MutationObserver(() => {
            window.said = byId("done").textContent || window.said
        }).observe(byId("done"), { childList: true })""")
        self.click(button)
        for name, value in fields.items():
            self.run(f"document.querySelector('#ask form').elements[{name!r}].value = {value!r}")
        self.click("#ask [name=go]")
        return str(self.until("window.said || byId('ask-problem').textContent"))

    def reset_size(self) -> None:
        self.call("Emulation.clearDeviceMetricsOverride")

    def check_legible(self, widths: tuple[int, ...] = (320, 390, 768, 1279, 1280, 1920)) -> None:
        """All text has enough contrast (WCAG 2.1, 1.4.3), and nothing is wider than the window (1.4.10)."""
        for scheme in ("dark", "light"):
            self.scheme(scheme)
            wait_for_none(f"low contrast in the {scheme} scheme", lambda: self.run(unreadable))
        overflow = "document.documentElement.scrollWidth > innerWidth && document.documentElement.scrollWidth"
        for width in widths:
            self.size(width, phone=width < 700)
            wait_for_none(f"overflow at {width} pixels", lambda: self.run(overflow))
        self.reset_size()

    def save_pictures(self, name: str, after_seconds: int = 0) -> None:
        """Saves screenshots, the HTML and the output of `triad status`. The delay lets the charts fill."""
        if not self.pictures:
            return
        self.until(f"heard > {self.run('heard') + after_seconds * 1000}")
        self.pictures.mkdir(parents=True, exist_ok=True)
        stem = self.pictures / name
        stem.with_suffix(".html").write_text("<!DOCTYPE html>" + self.run("document.documentElement.outerHTML"))
        status = self.cluster.client.run(self.cluster.binary, "status", "--url", self.run("location.origin"))
        stem.with_suffix(".txt").write_text(status.out)
        self.look(f"{stem}-light.png")
        self.look(f"{stem}-dark.png", dark=True)
        self.look(f"{stem}-phone.png", width=390, height=844, phone=True)
        self.look(f"{stem}-phone-first.png", width=390, height=844, phone=True, whole=False)
        self.look(f"{stem}-last.png")
