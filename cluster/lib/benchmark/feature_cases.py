"""The features that requests use, in each proxy's language. A seed draws their sizes and shapes."""

import base64
import random
from collections.abc import Callable
from dataclasses import dataclass, field, replace

import proxies
from feature_loads import Exchange, Traffic
from rules import PATTERNS, RULES, Rules

KIB = 1024
REDIRECTS = 2_000
MANY_RULES = 3_000
FEW_RULES = 3
BOTH = ("haproxy", "nginx")
BULK = ("haproxy", "haproxy-tuned", "nginx")
# What `htpasswd -B` makes of the password.
USER, PASSWORD, HASH = "ann", "bench-password", "$2y$05$hID1nXrKB4FnTVeuCvKtx.ewKHj7QtQJMB0NMlNi0Dwh1XeHNWBbu"
STREAMING = Rules(
    haproxy_global="tune.h2.initial-window-size 1048576",
    nginx_server="http2_body_preread_size 256k; http2_chunk_size 16k;",
    nginx_location="""proxy_buffering off; proxy_buffer_size 256k; proxy_buffers 4 256k;
        proxy_request_buffering off; client_body_buffer_size 256k;""",
)


@dataclass
class Feature:
    title: str
    traffic: Traffic
    rules: Rules = field(default_factory=Rules)
    peers: tuple[str, ...] = BOTH
    mode: str = "http"
    # The protocol of the servers.
    protocol: str = "http"
    # Triad with these rules stands in for the peers.
    baseline: Rules | None = None


class Draw:
    """Makes one feature. It writes the files that the servers and the proxies need."""

    def __init__(self, seed: str, work: str) -> None:
        self.chance, self.work = random.Random(seed), work

    def _word(self) -> str:
        return "".join(self.chance.choices("abcdefghiklmnoprstuvw", k=self.chance.randint(4, 10)))

    def _paths(self, count: int) -> list[str]:
        """Distinct paths, none of which is a prefix of another."""
        folders = [self._word() for _ in range(self.chance.randint(5, 50))]
        return [f"/any/{self.chance.choice(folders)}/{number}-{self._word()}" for number in range(count)]

    def _small(self) -> Exchange:
        return Exchange("/any/" + "/".join(self._word() for _ in range(self.chance.randint(1, 4))), b"found")

    def _file(self, name: str, lines: list[str]) -> str:
        return str(proxies.write(f"{self.work}/{name}", "".join(f"{line}\n" for line in lines)))

    def _served(self, content: bytes, suffix: str = "") -> Exchange:
        name = f"{self._word()}{len(content)}{suffix}"
        with open(f"{self.work}/www/{name}", "wb") as file:
            file.write(content)
        return Exchange(f"/{name}", content)

    def download(self, is_http2: bool = False, is_chunked: bool = False) -> Feature:
        size = self.chance.randint(200, 1000)
        exchange = self._served(self.chance.randbytes(size * KIB // 2).hex().encode())
        if is_chunked:
            exchange = replace(exchange, path=f"/chunked{exchange.path}")
        title = f"{'a chunked response' if is_chunked else 'a response'} of {size} KiB, HTTP/{2 if is_http2 else 1.1}"
        return Feature(title, Traffic(exchange, connections=2 if is_http2 else 8, is_http2=is_http2), STREAMING, BULK)

    def upload(self, is_http2: bool = False, is_chunked: bool = False) -> Feature:
        chunk = self.chance.choice([8, 16, 32]) * KIB
        size = self.chance.randint(200 * KIB // chunk, 1000 * KIB // chunk) * chunk
        exchange = Exchange("/upload", str(size).encode(), upload_bytes=size)
        traffic = Traffic(exchange, connections=2 if is_http2 else 8, is_http2=is_http2, chunk_bytes=chunk * is_chunked)
        title = f"{'a chunked upload' if is_chunked else 'an upload'} of {size // KIB} KiB, HTTP/{2 if is_http2 else 1.1}"
        return Feature(title, traffic, STREAMING, BULK)

    def tls_servers(self) -> Feature:
        ca = f"{self.work}/site.crt"
        rules = Rules(
            triad_backend=f'tls: {{ caFile: "{ca}", name: "bench.example" }},',
            haproxy_backend=f"default-server ssl verify required ca-file {ca} verifyhost bench.example",
            nginx_scheme="https",
            nginx_location=f"""proxy_ssl_verify on; proxy_ssl_trusted_certificate {ca}; proxy_ssl_name bench.example;
                proxy_ssl_protocols TLSv1.3;""",
        )
        return Feature("verified TLS to servers", Traffic(self._small(), ends_cleanly=True), rules, protocol="tls")

    def http2_servers(self) -> Feature:
        rules = Rules(triad_backend="http2: true,", haproxy_backend="default-server proto h2")
        return Feature("HTTP/2 to servers", Traffic(self._small()), rules, ("haproxy",), protocol="h2")

    def forward_auth(self) -> Feature:
        return Feature("forward authentication", Traffic(self._small(), (Exchange("/user", b"ann"),)), RULES["auth"], ("nginx",))

    def passwords(self) -> Feature:
        users = self._file("users", [f"{USER}:{HASH}"])
        rules = Rules(
            triad=[{"users": users}],
            haproxy_global=f"userlist users\n user {USER} password {HASH}",
            haproxy="http-request auth unless { http_auth(users) }",
            nginx_location=f"auth_basic restricted; auth_basic_user_file {users};",
        )
        right, wrong = (
            replace(self._small(), headers={"Authorization": f"Basic {base64.b64encode(f'{USER}:{word}'.encode()).decode()}"})
            for word in (PASSWORD, "wrong")
        )
        return Feature("a bcrypt password", Traffic(right, (replace(wrong, status=401, body=None),), connections=4), rules)

    def patterns(self) -> Feature:
        traffic = Traffic(self._small(), (Exchange("/any/index.php", status=403),))
        return Feature(f"{len(PATTERNS)} regular expressions", traffic, RULES["patterns"])

    def redirects(self, is_redirected: bool = False) -> Feature:
        targets = {path: f"https://new.example/{self._word()}" for path in self._paths(REDIRECTS)}
        lookup = f"path,map_str({self._file('redirects.map', [f'{path} {to}' for path, to in targets.items()])})"
        rules = Rules(
            triad=[{"pathIs": path, "redirect": to, "status": 301} for path, to in targets.items()],
            haproxy=f"http-request redirect location %[{lookup}] code 301 if {{ {lookup} -m found }}",
            nginx_http="map_hash_max_size 16384; map_hash_bucket_size 128; map $uri $target {\n"
            + "".join(f"{path} {to};\n" for path, to in targets.items())
            + "}",
            nginx_server="if ($target) { return 301 $target; }",
        )
        path = self.chance.choice(list(targets))
        moved = Exchange(path, status=301, expected_header=f"location: {targets[path]}")
        if is_redirected:
            return Feature(f"one of {REDIRECTS:,} exact redirects", Traffic(moved), rules)
        return Feature(f"a request beside {REDIRECTS:,} exact redirects", Traffic(self._small(), (moved,)), rules)

    def many_rules(self, is_beside_few: bool = False) -> Feature:
        paths = self._paths(MANY_RULES)
        # The last rules, which the proofs test, are of both kinds.
        exact = {paths[-1], *self.chance.sample(paths[:-FEW_RULES], self.chance.randint(MANY_RULES // 4, MANY_RULES * 3 // 4))}
        wholes = self._file("exact.acl", sorted(exact))
        prefixes = self._file("prefixes.acl", [path for path in paths if path not in exact])
        rules = Rules(
            triad=[{"pathIs" if path in exact else "path": path, "answer": 403} for path in paths],
            # Unlike `path_beg`, `map_beg` searches a tree.
            haproxy=f"http-request deny if {{ path -f {wholes} }} || {{ path,map_beg({prefixes}) -m found }}",
            nginx_server="".join(f"location {'=' if path in exact else '^~'} {path} {{ return 403; }}\n" for path in paths),
        )
        traffic = Traffic(self._small(), tuple(Exchange(path, status=403) for path in paths[-FEW_RULES:]))
        title = f"{MANY_RULES:,} exact and prefix rules that don't match"
        if is_beside_few:
            few = Rules(triad=rules.triad[-FEW_RULES:])
            return Feature(f"{title}, beside {FEW_RULES} of them", traffic, rules, peers=(), baseline=few)
        return Feature(title, traffic, rules)

    def address_list(self) -> Feature:
        numbers = self.chance.sample(range(11 << 16, 127 << 16), self.chance.randint(20, 100) * 1000)
        networks = [f"{number >> 16}.{number >> 8 & 255}.{number & 255}.0/24" for number in numbers] + ["127.9.9.0/24"]
        self._file("networks.txt", networks)
        self._file("networks.geo", [f"{network} 1;" for network in networks])
        traffic = Traffic(self._small(), (Exchange("/any/", status=403, source="127.9.9.9"),))
        return Feature(f"a list of {len(numbers):,} networks", traffic, RULES["list"])

    def large_cookies(self) -> Feature:
        count, size = self.chance.randint(5, 40), self.chance.randint(3, 7)
        cookies = [f"{self._word()}={self.chance.randbytes(size * KIB // count // 2).hex()}" for _ in range(count)]
        exchange = Exchange("/cookies", b"whole", headers={"Cookie": "; ".join([*cookies, "last=whole"])})
        return Feature(f"{size} KiB of cookies", Traffic(exchange), Rules(nginx_http="client_header_buffer_size 8k;"))

    def sticky_cookie(self) -> Feature:
        rules = Rules(
            triad_backend='stickCookie: "server",',
            triad_environment={"TRIAD_GOSSIP_KEY": base64.b64encode(self.chance.randbytes(32)).decode()},
            haproxy_backend="cookie server insert indirect nocache dynamic\n dynamic-cookie-key bench",
        )
        return Feature("a sticky cookie", Traffic(Exchange("/address"), is_sticky=True), rules, ("haproxy",))

    def compressed(self, accepted: str, least: int, most: int) -> Feature:
        size, page = self.chance.randint(least, most), proxies.page()
        start = self.chance.randint(0, len(page) - size * KIB)
        served = self._served(page[start : start + size * KIB], ".html")
        exchange = replace(served, headers={"Accept-Encoding": accepted}, expected_header="content-encoding: ")
        # With few connections, no proxy has a reason to skip compression.
        rules = Rules(nginx_location="proxy_buffer_size 128k; proxy_buffers 4 128k;")
        return Feature(f"{size} KiB of HTML for `{accepted}`", Traffic(exchange, connections=4), rules, BULK)

    def quiet(self) -> Feature:
        return Feature("a single node at 100 requests a second", Traffic(self._small(), connections=1, rate=100))

    def tcp(self) -> Feature:
        return Feature("TCP, small messages", Traffic(self._small()), mode="tcp")

    def tcp_download(self) -> Feature:
        download = self.download()
        title = f"TCP, {len(download.traffic.exchange.body or b'') // KIB} KiB"
        return Feature(title, download.traffic, Rules(nginx_server="proxy_buffer_size 256k;"), BULK, mode="tcp")


CASES: dict[str, Callable[[Draw], Feature]] = {
    "large": Draw.download,
    "chunked": lambda draw: draw.download(is_chunked=True),
    "upload": Draw.upload,
    "upload-chunked": lambda draw: draw.upload(is_chunked=True),
    "h2-large": lambda draw: draw.download(is_http2=True),
    "h2-chunked": lambda draw: draw.download(is_http2=True, is_chunked=True),
    "h2-upload": lambda draw: draw.upload(is_http2=True),
    "tls-servers": Draw.tls_servers,
    "h2-servers": Draw.http2_servers,
    "auth": Draw.forward_auth,
    "passwords": Draw.passwords,
    "patterns": Draw.patterns,
    "redirects": Draw.redirects,
    "redirected": lambda draw: draw.redirects(is_redirected=True),
    "rules": Draw.many_rules,
    "rules-growth": lambda draw: draw.many_rules(is_beside_few=True),
    "list": Draw.address_list,
    "cookies": Draw.large_cookies,
    "sticky": Draw.sticky_cookie,
    "gzip": lambda draw: draw.compressed("gzip", 40, 100),
    "zstd": lambda draw: draw.compressed("zstd, gzip;q=0.5", 40, 100),
    "br": lambda draw: draw.compressed("br, gzip;q=0.5", 40, 100),
    "compressed-small": lambda draw: draw.compressed("gzip, deflate, br, zstd", 2, 4),
    "browser": lambda draw: draw.compressed("gzip, deflate, br", 25, 25),
    "quiet": Draw.quiet,
    "tcp": Draw.tcp,
    "tcp-large": Draw.tcp_download,
}
