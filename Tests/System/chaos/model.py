"""What each client must get, according to the manual. Pure, and independent of Triad's code and status.

The state is a set of facts, such as "compress", "banned far by tool", "listed far", "drained a", "down a", "named a" and
"failing n1". An outcome is what a client sees: FAILED, an HTTP status, or a server's name with what it received.
"""

import posixpath
from collections.abc import Callable, Container
from dataclasses import dataclass
from urllib.parse import parse_qs, unquote

from chaos.configuration import SERVERS, UPLOAD_MAX, UPLOADS

# No response: the connection was refused, reset or closed, or timed out.
FAILED = "failed"
NODES = ("n1", "n2", "n3")
BAN_OWNERS = ("operator", "tool")
HTTP, SINGLE, KERNEL = {"http", "https"}, {"db", "kerneldb"}, {"kernel", "kerneldb", "udp"}

Facts = Container[str]


@dataclass(frozen=True)
class Request:
    client: str
    service: str
    host: str = ""
    target: str = ""
    # The group of the user who is logged in, and the one that the client claims in a header of its own.
    group: str = ""
    forged: str = ""
    # On a TCP connection that is open already: its server.
    server: str = ""

    def __str__(self) -> str:
        details = {"as": self.group, "claiming": self.forged, "in a session with": self.server}
        words = [self.service, self.host + self.target, "from", self.client, *(f"{k} {v}" for k, v in details.items() if v)]
        return " ".join(filter(None, words))

    @property
    def path(self) -> str:
        """The path as the most lenient server reads it."""
        return posixpath.normpath("/" + unquote(self.target.partition("?")[0]).lstrip("/"))

    @property
    def is_plain(self) -> bool:
        return "%" not in self.target and self.target.partition("?")[0] in ("", self.path)


def is_served(outcome: str) -> bool:
    return outcome.partition(" ")[0] in (*SERVERS, *NODES)


def is_failure(outcome: str) -> bool:
    return outcome == FAILED or outcome.startswith("5")


def is_banned(client: str, facts: Facts) -> bool:
    return any(f"banned {client} by {owner}" in facts for owner in BAN_OWNERS)


def is_available(server: str, facts: Facts) -> bool:
    return f"down {server}" not in facts and f"evacuated {server}" not in facts


def usable(facts: Facts) -> set[str]:
    return {server for server in SERVERS if is_available(server, facts) and f"drained {server}" not in facts}


def discovered(facts: Facts) -> set[str]:
    return {server for server in SERVERS if f"named {server}" in facts and is_available(server, facts)}


def web(request: Request, facts: Facts) -> set[str]:
    path, query = request.path, parse_qs(request.target.partition("?")[2])
    if f"listed {request.client}" in facts or query.get("debug") == ["1"]:
        return {"403"}
    if path.startswith("/admin") and request.client != "office" and "guard" in facts:
        return {"403"}
    site, servers = request.host.removesuffix(".test"), usable(facts)
    if site == "wiki" and not request.group:
        return {"401"}
    if site == "wiki" and path.startswith("/staff") and request.group != "staff":
        return {"403"}
    if site == "box" and "docker" in facts:
        servers = {server for server in SERVERS if f"container {server}" in facts}
    elif site == "box":
        site = "shop"
    if site == "blog":
        servers = discovered(facts)
    if site == "release":
        site, servers = "green" if "green" in facts else "blue", {"a"}
    if site == "shop" and path.startswith("/app/"):
        site, path = "app", path.removeprefix("/app")
    if site == "shop" and "new-port" in facts:
        site = "shop2"
    upload, is_assisted = UPLOADS.get(request.path, 0), site == "app" and "applications" in facts
    if is_assisted and upload > UPLOAD_MAX:
        return {"413"}
    extras = f" {'collected' if is_assisted else 'chunked'}={upload}" * bool(upload)
    extras += f" group={request.group} renewed" * (site == "wiki") + " gzip" * ("compress" in facts)
    extras += " repaired edited" * is_assisted
    return {f"{server} {site} {path}{extras}" for server in servers} or {"503"}


def session(request: Request, facts: Facts) -> set[str]:
    """An open connection outlives new rules and drains, except that `single` has only one server."""
    causes = ["down", "drained"] if request.service in SINGLE else ["down", "failing", "evacuated"]
    return {FAILED if any(f"{cause} {request.server}" in facts for cause in causes) else request.server}


def outcomes(request: Request, facts: Facts) -> set[str]:
    """The outcomes that are right in this state."""
    if request.service == "floating":
        return session(request, facts) if request.server else {node for node in NODES if f"failing {node}" not in facts}
    # A node is no router.
    if request.service == "transit" or is_banned(request.client, facts):
        return {FAILED}
    if request.service in HTTP:
        responses = web(request, facts)
        # A spelling that servers read differently may be rejected, or be denied by the strictest reading.
        responses |= set() if request.is_plain else {"400", "403"}
        return {response + " marked" * ("header" in facts) for response in responses}
    if request.server:
        return session(request, facts)
    if f"listed {request.client}" in facts:
        return {FAILED}
    is_kept = request.service == "kernel" and request.client not in NODES and "keep-source" in facts
    return {server + " kept" * is_kept for server in usable(facts)}


def candidates(request: Request, facts: Facts) -> set[str]:
    """The servers whose machines the request may depend on, whether they are up or not."""
    is_elsewhere = request.host == "release.test" or request.host == "box.test" and "docker" in facts
    if is_elsewhere or request.service in ("floating", "transit"):
        return set()
    if request.server:
        return {request.server}
    if request.host == "blog.test":
        return {server for server in SERVERS if f"named {server}" in facts}
    return {server for server in SERVERS if f"drained {server}" not in facts}


def troubles(facts: Facts) -> list[str]:
    """For each reason that clients fail or redundancy is lost, a word that a problem in the status must contain."""
    words = [node for node in NODES if f"away {node}" in facts or f"failing {node}" in facts]
    down = [server for server in SERVERS if f"down {server}" in facts]
    words += ["shop" for server in down if f"drained {server}" not in facts]
    words += ["blog" for server in down if f"named {server}" in facts]
    words += ["blog"] * (not discovered(facts)) + ["blocked.txt"] * ("damaged list" in facts) + ["udp"] * ("udp blocked" in facts)
    return words


class UndecidedError(Exception):
    """The model has read a fact that is changing."""


@dataclass(frozen=True)
class Knowledge:
    certain: frozenset[str]
    changing: frozenset[str] = frozenset()

    def __contains__(self, fact: object) -> bool:
        if fact in self.changing:
            raise UndecidedError(fact)
        return fact in self.certain

    def possible(self, question: Callable[[Facts], set[str]]) -> set[str]:
        """The union of the answers for both values of each changing fact."""
        try:
            return question(self)
        except UndecidedError as error:
            fact = set(error.args)
            cases = (Knowledge(certain, self.changing - fact) for certain in (self.certain | fact, self.certain - fact))
            return {answer for case in cases for answer in case.possible(question)}
