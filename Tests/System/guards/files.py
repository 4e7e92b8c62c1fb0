"""A tree of files behind Apache or nginx, random sites that publish parts of it, and spellings that try to reach the rest."""

import random
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from guards import paths

Rule = dict[str, Any]

NAMES = ["api", "admin", "public"]
FOLDERS = [f"/{name}" for name in NAMES] + [f"/{outer}/{inner}" for outer in NAMES for inner in NAMES if inner != outer]
FILES = [f"{folder}/{name}" for folder in ["", *FOLDERS] for name in ("a.css", "b.txt")]
# Each backend has its own port. The server behind the last one keeps repeated slashes.
PORTS = {"one": 8101, "two": 8102, "three": 8103}

NGINX = """
daemon off; error_log stderr crit; pid {home}/nginx.pid; worker_processes 1;
events {{}}
http {{
    access_log off; client_body_temp_path {home}; proxy_temp_path {home}; fastcgi_temp_path {home};
    uwsgi_temp_path {home}; scgi_temp_path {home};
    root {home}/files; add_header X-Port $server_port always;
    server {{ listen 127.0.0.1:8101; listen 127.0.0.1:8102; }}
    server {{ listen 127.0.0.1:8103; merge_slashes off; }}
}}
"""

APACHE = """
ServerRoot {home}
ServerName localhost
PidFile {home}/apache.pid
ErrorLog {home}/apache.log
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule headers_module /usr/lib/apache2/modules/mod_headers.so
DocumentRoot {home}/files
Listen 127.0.0.1:8101
Listen 127.0.0.1:8102
Listen 127.0.0.1:8103
<VirtualHost *:8101>
    Header always set X-Port 8101
</VirtualHost>
<VirtualHost *:8102>
    Header always set X-Port 8102
    AllowEncodedSlashes On
</VirtualHost>
<VirtualHost *:8103>
    Header always set X-Port 8103
    MergeSlashes Off
</VirtualHost>
"""


def install(program: str, home: Path) -> list[str]:
    """Writes the files, each with its own path as content, and returns the command that serves them."""
    for name in FILES:
        file = home / "files" / name.removeprefix("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(name)
    settings = home / "server.conf"
    settings.write_text((NGINX if program == "nginx" else APACHE).format(home=home))
    return ["nginx", "-p", str(home), "-c", str(settings)] if program == "nginx" else [program, "-X", "-f", str(settings)]


@dataclass(frozen=True)
class Rewrite:
    """A rule that replaces the prefix `old` with `new`."""

    old: str
    new: str
    rule: Rule

    def sources(self, path: str) -> list[str]:
        """The plain paths that it may rewrite to this one. A prefix with a wildcard needs no slash behind it."""
        rest = path.removeprefix(f"{self.new}/")
        return [f"{self.old}/{rest}", f"{self.old}{rest}"] if rest != path else []


def rewrite(chance: random.Random) -> Rewrite:
    old, new = chance.choice(["/v1", *FOLDERS[:3]]), chance.choice(["", "", *FOLDERS])
    rules: list[Rule] = [
        {"path": old, "replacePath": new or "/"},
        {"path": f"{old}*", "replacePath": new or "/"},
        {"pathMatches": f"^{old}/(.*)", "replacePath": f"{new}/{{1}}"},
        {"pathMatches": f"^{old}(.*)", "replacePath": f"{new}/{{1}}"},
    ]
    return Rewrite(old, new, chance.choice(rules if new else [*rules, {"stripPath": old}]))


def condition(chance: random.Random) -> Rule:
    folder = chance.choice(FOLDERS[:3] + FOLDERS)
    conditions: list[Rule] = [
        {"path": folder},
        {"path": f"{folder}/"},
        {"path": f"{folder}*"},
        {"pathIs": chance.choice(FILES)},
        {"pathEnds": chance.choice([".css", ".txt"])},
        {"pathMatches": f"^{folder}/"},
        {"unless": {"path": folder}},
    ]
    return chance.choice(conditions)


def rules(chance: random.Random, rewrites: list[Rewrite], is_frontend: bool) -> list[Rule]:
    found = [condition(chance) | {"answer": chance.choice([403, 404])} for _ in range(chance.choice([0, 0, 1]))]
    if is_frontend:
        found += [condition(chance) | {"backend": chance.choice(list(PORTS))} for _ in range(chance.choice([0, 0, 1, 2]))]
    found += [one.rule for one in rewrites]
    return chance.sample(found, len(found))


def routes(chance: random.Random) -> list[Rule]:
    """The longest path comes first, because an unreachable route is an error."""
    chosen = sorted(chance.sample(FOLDERS[:3], chance.randint(1, 2)) + chance.sample(FOLDERS[3:], 1), key=len, reverse=True)
    return [{"path": path + chance.choice(["", "/"]), "backend": chance.choice(list(PORTS))} for path in chosen]


def plain_paths(stages: list[list[Rewrite]]) -> set[str]:
    """All plain paths that may lead to a file, if a request passes these lists of rewrites in order."""
    found = set(FILES)
    for rewrites in reversed(stages):
        found |= {source for one in rewrites for path in found for source in one.sources(path)}
    return found


def spelling(chance: random.Random, plain: list[str]) -> str:
    """A path that some server reads as one of the plain ones, and that looks like another."""

    def detour() -> list[str]:
        names = chance.choice(plain).split("/")[1:-1] or ["x"]
        if chance.random() < 0.25:
            names.insert(chance.randint(1, len(names)), chance.choice(["", "", ".", ";x"]))
        climbs = len(names) - (chance.random() < 0.2)
        return names + [chance.choice(paths.DOTS) if chance.random() < 0.15 else ".." for _ in range(climbs)]

    words = chance.choice(plain).split("/")[1:]
    for _ in range(chance.choice([0, 1, 1, 1, 2])):
        at = chance.choice([0, chance.randrange(len(words))])
        words[at:at] = detour()
    text = ""
    for word in words:
        text += chance.choice(paths.SEPARATORS) if chance.random() < 0.15 else "/"
        text += paths.write(chance, word) if word and chance.random() < 0.4 else word
    return "/" + text.removeprefix("/") + (chance.choice(paths.ENDS) if chance.random() < 0.15 else "")
