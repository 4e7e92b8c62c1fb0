"""A published site in Triad, beside the same folder in nginx and Caddy.

`nginx` has sendfile, and compresses each response. `nginx-tuned` adds open_file_cache, and gzip_static with files compressed
in advance, which Caddy gets too. All have one core, the same certificate and cipher, and no access log. Clients that want
compression accept only gzip, so that all send about the same bytes. The benchmark fails if a request fails, or if a server
sends other content than the folder has.
"""

import gzip
import http.client
import json
import os
import random
import shutil
import ssl
import statistics
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import loads
import proxies
import report
from backend_rules import Bench
from machine import Failure, Process
from sites import Figures

MANY = 5_000
TOKEN = "bench-token-bench-token-bench-token"
# wrk calls `init` after it has set the Host header. The step is a prime, so every file gets its turn.
MANY_LUA = f"""
local requests, at = {{}}, 0
init = function() for number = 0, {MANY - 1} do requests[number] = wrk.format(nil, "/many/" .. number .. ".png") end end
request = function() at = (at + 1999) % {MANY}; return requests[at] end
"""
PEERS = ("nginx", "nginx-tuned", "caddy")


def _loads() -> list[loads.Load]:
    http2 = loads.Multiplexed("h2", "1 KiB, HTTP/2", 16, 10)
    http2.path = "/icon.png"
    page = loads.Load("page", "a page of 100 KiB, gzip", 16, "/page.html")
    script = loads.Load("script", "a script of 400 KiB, gzip", 16, "/app.js")
    page.encoding = script.encoding = "gzip"
    return [
        loads.Load("icon", "1 KiB", 64, "/icon.png"),
        loads.Load("tls", "1 KiB, HTTPS", 64, "/icon.png", secure=True),
        http2,
        page,
        script,
        loads.Load("photo", "a photo of 300 KiB", 16, "/photo.jpg"),
        loads.Load("film", "a film of 20 MiB", 4, "/film.mp4"),
        loads.Load("many", f"{MANY:,} files of 1 to 32 KiB", 64, f"/many/{MANY - 1}.png", lua=MANY_LUA),
    ]


def _script(chance: random.Random) -> bytes:
    """Minified JavaScript that compresses about as well as a real bundle: to less than a third."""
    names = ["".join(chance.choices("etaoinsrlcdupmfgh", k=chance.randint(3, 12))) for _ in range(3_000)]
    weights = [1 / rank for rank in range(1, len(names) + 1)]
    forms = [
        "function {}(e,t){{return e.{}(t.{})}}",
        "const {}=this.{}.{};",
        "if(e.{}===null){{t.{}=n.{}}}",
        'r("{}",{{{}:{}}});',
    ]
    statements = [chance.choice(forms).format(*chance.choices(names, weights, k=3)) for _ in range(15_000)]
    return "".join(statements).encode()[: 400 << 10]


def _write_site(folder: Path) -> None:
    chance = random.Random(1)
    contents = {"page.html": proxies.page(), "app.js": _script(chance)}
    sizes = {"icon.png": 1 << 10, "photo.jpg": 300 << 10, "film.mp4": 20 << 20}
    sizes |= {f"many/{number}.png": int(1024 * 32 ** chance.random()) for number in range(MANY)}
    (folder / "many").mkdir(parents=True)
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    for name, size in sizes.items():
        (folder / name).write_bytes(chance.randbytes(size))


@dataclass
class Setup:
    """One server's copy of the site. The methods write a configuration, and return the command that runs it."""

    directory: str
    site: Path
    pem: str
    port: int
    secure_port: int
    status_port: int

    def write(self, name: str, content: Figures | str) -> str:
        return str(proxies.write(f"{self.directory}/{name}", content if isinstance(content, str) else json.dumps(content)))

    def triad(self, binary: str) -> list[str]:
        frontend = {"address": "127.0.0.1", "backend": "site"}
        tls = {"certificates": [{"file": self.pem}], "defaultCertificate": "bench.example"}
        sections = {
            "cluster": "bench",
            "data": f"{self.directory}/data",
            "workers": 1,
            "nodes": [{"id": "n1", "address": "127.0.0.1", "gossipPort": proxies.free_port(), "statusPort": self.status_port}],
            "frontends": [
                frontend | {"name": "http", "port": self.port},
                frontend | {"name": "https", "port": self.secure_port, "tls": tls},
            ],
            "backends": [{"name": "site", "files": True}],
        }
        return [binary, "run", "--config", self.write("triad.json5", sections), "--node", "n1"]

    def nginx(self, is_tuned: bool) -> list[str]:
        tuning = f"open_file_cache max={2 * MANY} inactive=1h; open_file_cache_valid 1h; gzip_static on;"
        text = f"""
            worker_processes 1; {f"worker_rlimit_nofile {3 * MANY};" if is_tuned else ""}
            {proxies.nginx_start(self.directory, "nginx")}
            http {{
                {proxies.nginx_http(self.directory, "nginx")}
                types {{ text/html html; text/javascript js; image/png png; image/jpeg jpg; video/mp4 mp4; }}
                gzip on; gzip_vary on; gzip_types text/javascript; {tuning if is_tuned else ""}
                server {{
                    listen 127.0.0.1:{self.port} backlog=4096; listen 127.0.0.1:{self.secure_port} ssl http2 backlog=4096;
                    ssl_certificate {self.pem}; ssl_certificate_key {self.pem}; ssl_protocols TLSv1.2 TLSv1.3;
                    ssl_conf_command Ciphersuites {proxies.CIPHER};
                    root {self.site};
                }}
            }}
        """
        return ["nginx", "-c", self.write("nginx.conf", text)]

    def caddy(self) -> list[str]:
        handler = {"handler": "file_server", "root": str(self.site), "precompressed": {"gzip": {}}}
        server = {"protocols": ["h1", "h2"], "automatic_https": {"disable": True}, "routes": [{"handle": [handler]}]}
        policy = {"default_sni": "bench.example", "fallback_sni": "bench.example"}
        servers = {
            "http": server | {"listen": [f"127.0.0.1:{self.port}"]},
            "https": server | {"listen": [f"127.0.0.1:{self.secure_port}"], "tls_connection_policies": [policy]},
        }
        tls = {"certificates": {"load_files": [{"certificate": self.pem, "key": self.pem}]}, "disable_ocsp_stapling": True}
        sections = {"admin": {"disabled": True, "config": {"persist": False}}, "apps": {"http": {"servers": servers}, "tls": tls}}
        return ["caddy", "run", "--config", self.write("caddy.json", sections)]


def _publish(process: Process, binary: str, setup: Setup) -> None:
    def run(*words: str) -> subprocess.CompletedProcess[str]:
        command = [binary, *words, "--url", f"http://127.0.0.1:{setup.status_port}"]
        return subprocess.run(command, env=os.environ | {"TRIAD_TOKEN": TOKEN}, capture_output=True, text=True, check=False)

    def is_leader() -> bool:
        return bool(json.loads(run("status", "--json").stdout or "{}").get("role") == "leader")

    process.wait_until(is_leader, 20, f"{process.name} has no leader")
    done = run("publish", "site", str(setup.site))
    if done.returncode:
        raise Failure(f"{process.name} couldn't publish the site:\n{done.stdout}{done.stderr}")


def _start(bench: Bench, name: str, site: Path, binary: str | None = None) -> tuple[Process, Setup]:
    directory = f"{bench.work}/files-{name}"
    os.mkdir(directory)
    setup = Setup(directory, site, proxies.make_certificate(bench.work), *(proxies.free_port() for _ in range(3)))
    command = setup.triad(binary) if binary else setup.caddy() if name == "caddy" else setup.nginx(name == "nginx-tuned")
    # Caddy would keep its state in the user's home.
    environment = {"XDG_DATA_HOME": directory, "XDG_CONFIG_HOME": directory, "TRIAD_TOKEN": TOKEN}
    process = Process(name, command, [bench.proxy_core], directory, setup.port, environment)
    bench.running.append(process)
    process.wait_for_port(setup.secure_port)
    if binary:
        _publish(process, binary, setup)
    return process, setup


def _checked_size(process: Process, load: loads.Load, site: Path) -> int:
    """Fetches the load's file once, and returns the size of the body."""
    connection = http.client.HTTPConnection("127.0.0.1", process.port, timeout=30)
    if load.secure:
        context = ssl.create_default_context()
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        connection = http.client.HTTPSConnection("127.0.0.1", process.port, timeout=30, context=context)
    connection.request("GET", load.path, headers={"Accept-Encoding": load.encoding or "identity"})
    response = connection.getresponse()
    body = response.read()
    connection.close()
    encoding = response.headers["Content-Encoding"]
    if response.status != 200 or encoding != load.encoding:
        raise Failure(f"{process.name} responds to {load.path} with status {response.status} and encoding {encoding}")
    if (gzip.decompress(body) if encoding else body) != (site / load.path[1:]).read_bytes():
        raise Failure(f"{process.name} sends other content than {load.path} has")
    return len(body)


def measure(bench: Bench) -> Figures:
    site = Path(bench.work, "files-site")
    _write_site(site)
    builds = {"triad": bench.given.binary, "triad-other": bench.given.against}
    servers = {name: _start(bench, name, site, binary) for name, binary in builds.items() if binary}
    # After the publish, because Triad compresses by itself.
    for name in ("page.html", "app.js"):
        (site / f"{name}.gz").write_bytes(gzip.compress((site / name).read_bytes()))
    for name in PEERS:
        if name == "caddy" and not shutil.which(name):
            print("bench: skipping caddy; put it on the PATH, or install micromamba to have it fetched", file=sys.stderr)
        else:
            servers[name] = _start(bench, name, site)
    # Writing the site back to the disk would delay whichever server is measured at the time.
    os.sync()
    started = {name: process for name, (process, _) in servers.items()}
    found = {}
    for load in _loads():
        for process, setup in servers.values():
            process.port = setup.secure_port if load.secure else setup.port
        sizes = {name: _checked_size(process, load, site) for name, process in started.items()}
        rounds = bench.alternate(load, started)
        if failed := [name for name, figures in rounds.items() if any(one["errors"] for one in figures)]:
            raise Failure(f"requests failed in the load {load.name} of `files`: {', '.join(failed)}")
        found[load.name] = {"title": load.title, "rounds": rounds, "bodyBytes": sizes}
    bench.stop(started.values())
    return found


def say(found: Figures) -> None:
    names = [name for name in next(iter(found.values()))["rounds"] if name != "nginx-control"]
    pairs = [("triad", name) for name in names if name != "triad" and "triad" in names] + [("nginx-control", "nginx")]
    ratios = [[report.ratio(row["rounds"][one], row["rounds"][other], "cpu") for one, other in pairs] for row in found.values()]
    lines = [["load", *names, *(f"{one} ÷ {other}" for one, other in pairs[:-1]), "nginx ÷ itself"]]
    for row, ratios_of_row in zip(found.values(), ratios, strict=True):
        times = [f"{report.median(row['rounds'][name], 'cpu'):.1f}" for name in names]
        lines.append([row["title"], *times, *(f"{ratio:.2f} ({low:.2f}–{high:.2f})" for ratio, low, high in ratios_of_row)])
    means = [statistics.geometric_mean(ratio for ratio, _, _ in column) for column in zip(*ratios, strict=True)]
    lines.append(["geometric mean", *[""] * len(names), *(f"{mean:.2f}" for mean in means)])
    print("\nCPU per request for a static site, in µs; nginx-tuned has open_file_cache and gzip_static:")
    print(report.columns(lines), end="")
    for row in found.values():
        if len(set(row["bodyBytes"].values())) > 1:
            print(f"bytes of {row['title']}: {', '.join(f'{name} {size}' for name, size in row['bodyBytes'].items())}")
