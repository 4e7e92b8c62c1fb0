"""Random requests for the files of `generated_files`: ordinary ones, odd ones, and other spellings of both."""

import random
from dataclasses import dataclass, replace

HOSTS = ["wiki.corp.test", "corp.test", "shop.test", "www.shop.test", "myshop.test"]
PATHS = ["/", "/admin", "/admin/a.php", "/metrics", "/api/v1/users", "/api/a.css", "/open/a.php", "/open/admin"]
VALUES = ["red", "blue", "7", "green"]
# Servers trust these, so files remove them. Clients send each with the value FORGED.
TRUSTED_HEADERS = ["x-user", "x-role"]
FORGED = "forged"

ODD_HOSTS = ["corp.test.evil", "xcorp.test", ".corp.test", "wiki.corp.test,shop.test", "127.0.0.1", "[::1]:80"]
ODD_PATHS = [
    *("/ADMIN", "/Admin/", "/administrators", "/open/a%0Ab.php", "/open/%20.php"),
    *("/open/a.php/", "/a;x=!b", "/a;admin/b", "/a.css;.php", "/a%2eb", "/a%20", "/a..b", "/x//y"),
]
ODD_VALUES = [
    *("RED", "Blue", "", "x,red", "x,  red", "x,\tred", "red ,x", "red\t, blue", "x, 7, y", '"x,red,y"', '"red"', 'x",red'),
    *('"a", red', "red/x", "x.red", "x?red", "red red", "r,e", "blue,x"),
]
ODD_COOKIES = [
    *("a=b;team={}", "a=b,team={}", "a=b;\tteam={}", "team = {}", "team={} ;a=b", "team={},a=b", "team=x; team={}"),
    *(
        'a="b; team={}; c"',
        'a={{"b":1}}; team={}',
        'team="x;{}"',
        'a"; team={}',
        "Team={}",
        "myteam={}",
        "a=team={}",
        "team",
        "team=",
    ),
]
CONNECTION_OPTIONS = ["x-key", "Cookie", "X-KEY,cookie", "te, x_key", "x-user", "host", "x-forwarded-proto"]
ODD_QUERIES = ["a=1;team={}", "team={};a=1", "team=x&team={}", "Team={}", "myteam={}", "team", "team=", "a=.php", "a=/admin"]


@dataclass(frozen=True)
class Request:
    """`port` is the name of a frontend's port."""

    port: str
    source: str
    method: str
    host: str
    path: str
    query: str
    headers: tuple[str, ...]
    is_ordinary: bool = False
    is_absolute: bool = False

    def head(self, number: int) -> bytes:
        """The header Case lets the test find the request at the servers."""
        target = f"http://{self.host}" * self.is_absolute + self.path + f"?{self.query}" * bool(self.query)
        lines = [f"{self.method} {target} HTTP/1.1", f"Host: {self.host}", f"Case: {number}", "Connection: close"]
        lines += [*self.headers, *(f"{name}: {FORGED}" for name in TRUSTED_HEADERS)]
        return "\r\n".join([*lines, "", ""]).encode()


def request(chance: random.Random, ports: list[str]) -> Request:
    """One in three is ordinary. In the others, each part may be odd."""
    is_ordinary = chance.random() < 1 / 3

    def pick(usual: list[str], odd: list[str], share: float) -> str:
        return chance.choice(odd if not is_ordinary and chance.random() < share else usual)

    def value() -> str:
        return pick(VALUES, ["RED", "Blue"], 0.2)

    headers = [f"X-Key: {pick(VALUES, ODD_VALUES, 0.7)}" for _ in range(chance.choice([0, 1, 1, 1 if is_ordinary else 2]))]
    if chance.random() < 0.7:
        headers.append("Cookie: " + pick(["team={}", "a=b; team={}"], ODD_COOKIES, 0.7).format(value()))
    if not is_ordinary and chance.random() < 0.25:
        headers.append(f"Connection: {chance.choice(CONNECTION_OPTIONS)}")
    return Request(
        port=chance.choice(ports),
        source=chance.choice(["127.0.0.1", "127.0.0.2"]),
        method=pick(["GET", "GET", "POST"], ["DELETE", "get", "Post", "delete"], 0.1),
        host=pick(HOSTS, ODD_HOSTS, 0.1),
        path=pick(PATHS, ODD_PATHS, 0.4),
        query=pick(["", "team={}", "a=1&team={}"], ODD_QUERIES, 0.4).format(value()),
        headers=tuple(headers),
        is_ordinary=is_ordinary,
    )


def respell(chance: random.Random, plain: Request) -> tuple[str, Request]:
    """A request that servers read like `plain`, and the part that is spelled differently."""
    plain = replace(plain, is_ordinary=False)
    host, path = plain.host, plain.path
    hosts = [host.upper(), f"{host}:80", f"{host}:8080", f"{host}.", f"{host}.:80"]
    encoded = path.replace("a", "%61").replace("e", "%65")
    paths = [
        encoded,
        path.replace(".php", "%2Ephp"),
        f"{path};v=1",
        f"/{path}",
        f"/.{path}",
        f"/admin/..{path}",
        f"/open/..{path}",
    ]
    paths.append(path.replace("api/", "api%2F"))
    spellings = [("host", replace(plain, host=one)) for one in hosts] + [("path", replace(plain, path=one)) for one in paths]
    spellings += [
        ("path", replace(plain, is_absolute=True)),
        ("header", replace(plain, headers=tuple(line.replace("X-Key", "x_key") for line in plain.headers))),
        ("query", replace(plain, query=plain.query.replace("e", "%65"))),
    ]
    return chance.choice([(part, other) for part, other in spellings if other != plain])
