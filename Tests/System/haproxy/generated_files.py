"""Random haproxy files with guards. Their patterns come from the words of `generated_requests`, so that they often match."""

import random

from haproxy.feature import DEFAULTS
from haproxy.generated_requests import HOSTS, TRUSTED_HEADERS

KINDS = ["host", "path", "header", "cookie", "query", "other"]
HOST_PATTERNS = {
    "str": [*HOSTS, "wiki.corp.test:8080"],
    "beg": ["wiki.", "shop", "wiki.corp.test"],
    "end": ["corp.test", ".corp.test", "shop.test"],
    "sub": ["corp", "shop."],
    "dom": ["corp.test", "shop.test", "wiki"],
    "reg": [r"^wiki\.", r"corp\.test$", r"^[a-z]+\.corp\.test$", r"^(www\.)?shop\.test$"],
}
PATH_PATTERNS = {
    "str": ["/", "/admin", "/api/v1/users", "/metrics"],
    "beg": ["/admin", "/api/", "/metrics", "/open/", "/api/v1"],
    "end": [".php", ".css", "/users"],
    "sub": ["admin", "/v1/", "..", ".php"],
    "dir": ["admin", "api/v1", "/open/"],
    "reg": [r"^/(admin|metrics)(/|$)", r"\.(php|css)$", r"^/api/v[0-9]+/", r"^/open/.*\.php$", "^/[a-z0-9/]*$", r"^/\S+\.php"],
}
VALUE_PATTERNS = {
    "str": ["red", "blue", "7"],
    "beg": ["re", "blue"],
    "end": ["ed", "blue"],
    "sub": ["e", "lu"],
    "dir": ["red"],
    "dom": ["red"],
    "reg": ["^red$", "^red|^blue", "(^r.d$|7)", "^[a-z]+$", "r.*e", "(?i)^red"],
}
OTHER_TESTS = [
    *("src 127.0.0.2", "src 127.0.0.0/31", "src 10.0.0.0/8 127.0.0.1", "method POST", "method GET HEAD", "hdr(x-key)"),
    *("ssl_fc", "dst_port $web", "dst 127.0.0.1", "always_true", "req.hdr_cnt(x-key) gt 0", "var(txn.path) -m beg /admin"),
    *("base_beg shop.test/api/", "base wiki.corp.test/admin", "url_beg /admin", "path_reg /{2,}", "path_reg [;!]"),
    "path_reg [^a-z0-9/.]",
]
# These often aren't converted, and a frontend that then denies everything shows little.
HARD_TESTS = [
    *("path_sub %2e", "path_end %20", "path_sub ;", "path_len gt 9", "url /metrics", "url_end .php", "method -i delete"),
    *("hdr_cnt(x-key) eq 0", "hdr_reg(x-key) ^(?!.*blue)", "var(txn.key) -m str red", "urlp_beg(team) re", "urlp(team) -m found"),
    *("cook_reg(team) ^r.d", "cook_dir(team) red"),
]


class Writer:
    """A tame file has lower-case patterns and no hard tests, so both proxies serve ordinary requests alike."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(f"file {seed}")
        self.is_tame = self.chance.random() < 0.5
        self.acls: list[str] = []
        # Every third file has one denial of one kind, so that no other rule hides a fault of it.
        self.only_kind = KINDS[seed // 3 % len(KINDS)] if seed % 3 == 0 else None

    def file(self) -> str:
        """The text, with `$web` and `$other` for the frontends' ports, and `$a` to `$d` for the servers."""
        if self.only_kind:
            routes = [f"use_backend a if {{ hdr(host) -i {host} }}" for host in HOSTS]
            condition = f"{{ {self.test()} }}"
            if self.only_kind == "other":
                condition = self.chance.choice([" OR ", " Or "]).join(["{ path_beg /admin }", "{ path_beg /metrics }"])
            lines = ["bind 127.0.0.1:$web", f"http-request deny if {condition}", *routes]
            return DEFAULTS + self.section("frontend web", lines) + self.section("backend a", ["server a $a"])
        backends = list("abcd")[: self.chance.randint(2, 4)]
        sections = [self.frontend(name, backends) for name in ["web", "other"][: self.chance.randint(1, 2)]]
        sections += [self.section(f"backend {name}", self.rules(2) + [f"server {name} ${name}"]) for name in backends]
        return DEFAULTS + "".join(sections)

    def frontend(self, name: str, backends: list[str]) -> str:
        lines = [f"bind 127.0.0.1:${name}", *self.sometimes(0.3, "option forwardfor")]
        if self.chance.random() < 0.1:
            lines.append(f"tcp-request connection reject {self.chance.choice(['if', 'unless'])} {{ src 127.0.0.2 }}")
        lines += self.rules(3)
        for _ in range(self.chance.randint(0, 3)):
            by_name = f"if {{ hdr(host) -i {self.chance.choice(HOSTS)} }}"
            lines.append(f"use_backend {self.chance.choice(backends)} {self.chance.choice([by_name, self.condition()])}")
        if self.chance.random() < 0.1:
            lines.insert(len(lines) - self.chance.randint(0, 1), "use_backend %[req.hdr(host),lower,map(hosts.map)]")
        if self.chance.random() < 0.15:
            return self.section(f"listen {name}", [*lines, "server d $d"])
        default = self.chance.choice(backends)
        return self.section(f"frontend {name}", lines + self.sometimes(0.85, f"default_backend {default}"))

    def section(self, head: str, lines: list[str]) -> str:
        lines, self.acls = self.acls + lines, []
        if any("var(txn." in line for line in lines):
            lines = ["http-request set-var(txn.path) path", "http-request set-var(txn.key) req.hdr(x-key)", *lines]
        return head + "\n" + "".join(f"    {line}\n" for line in lines)

    def rules(self, most: int) -> list[str]:
        return [self.rule() for _ in range(self.chance.randint(0, most))]

    def rule(self) -> str:
        header = self.spelled(self.chance.choice(TRUSTED_HEADERS), always=True)
        guards = ["deny"] * 6 + ["allow", "deny deny_status 404", "reject", "redirect location https://login.test/"]
        changes = [f"del-header {header}", f"del-header {header}", f"set-header {header} checked", "del-header x-us -m beg"]
        changes += ["add-header X-Forwarded-Proto http", "del-header X-Key", "replace-path ^/open/(.*) /\\1"]
        changes.append(f"replace-header {header} .* checked")
        if self.chance.random() < 0.6:
            return f"http-request {self.chance.choice(guards)} {self.condition()}"
        return " ".join(["http-request", self.chance.choice(changes), *self.sometimes(0.5, self.condition())])

    def condition(self) -> str:
        rows = [" ".join(self.term() for _ in range(self.chance.choice([1, 1, 2]))) for _ in range(self.chance.choice([1, 1, 2]))]
        return self.chance.choice(["if ", "if ", "if ", "unless "]) + self.chance.choice([" or ", " || ", " OR ", " Or "]).join(
            rows
        )

    def term(self) -> str:
        negation = self.chance.choice(["", "", "", "", "", "!", "! "])
        if self.chance.random() < 0.05:
            return negation + self.chance.choice(["METH_GET", "METH_POST", "LOCALHOST", "TRUE", "FALSE"])
        if self.chance.random() < 0.5:
            return f"{negation}{{ {self.test()} }}"
        name = f"acl{len(self.acls)}"
        self.acls += [f"acl {name} {self.test()}" for _ in range(self.chance.choice([1, 1, 1, 2]))]
        return negation + name

    def test(self) -> str:
        if not self.is_tame and self.chance.random() < 0.1:
            return self.chance.choice(HARD_TESTS)
        kind = self.only_kind or self.chance.choice([*KINDS, "host", "host", "path", "path", "other"])
        header = self.spelled("x-key", always=True)
        match kind:
            case "host":
                fetches = ["hdr(host)"] * 4 + ["req.hdr(Host)", "req.fhdr(host)", "hdr(host),lower", "hdr(host),field(1,:)"]
                return self.compare(self.chance.choice(fetches), HOST_PATTERNS)
            case "path":
                return self.compare(self.chance.choice(["path"] * 5 + ["path,lower", "path,url_dec"]), PATH_PATTERNS)
            case "header":
                fetches = [f"hdr({header})", f"req.hdr({header})", f"req.fhdr({header})", f"hdr({header}),lower"]
                return self.compare(self.chance.choice(fetches), VALUE_PATTERNS | {"found": []})
            case "cookie":
                literal = {method: VALUE_PATTERNS[method] for method in ("str", "beg", "end", "sub")}
                return self.compare(self.chance.choice(["cook(team)", "req.cook(team)"]), literal | {"found": []})
            case "query":
                return self.compare("urlp(team)", {"str": VALUE_PATTERNS["str"]})
        return self.chance.choice(OTHER_TESTS)

    def compare(self, fetch: str, patterns: dict[str, list[str]]) -> str:
        """A test in one of haproxy's two notations: `hdr_beg(host) …` or `hdr(host) -m beg …`."""
        method = self.chance.choice(["str", *patterns])
        chosen = self.chance.sample(patterns[method], min(self.chance.choice([1, 1, 2]), len(patterns[method])))
        words = [f"'{text if method == 'reg' else self.spelled(text)}'".replace("$", "$$") for text in chosen]
        name, bracket, rest = fetch.partition("(")
        if "," in fetch or fetch.startswith("req.") or method == "found" or self.chance.random() < 0.3:
            fetch += f" -m {method}"
        elif method != "str":
            fetch = f"{name}_{method}{bracket}{rest}"
        return " ".join([fetch, *self.sometimes(0.5, "-i"), *words])

    def spelled(self, text: str, always: bool = False) -> str:
        return self.chance.choice([text, text, text, text.upper(), text.title()]) if always or not self.is_tame else text

    def sometimes(self, share: float, text: str) -> list[str]:
        return [text] if self.chance.random() < share else []
