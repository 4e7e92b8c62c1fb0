"""DNS zones for ACME challenges: real BIND servers, and a stand-in for Cloudflare's API in front of one."""

import base64
import json
import ssl
import threading
import uuid
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from harness.cluster import Cluster, Config
from harness.network import wait

PRIMARY, SECONDARY = "10.80.0.53", "10.80.0.54"
ZONES = ["example.com", "example.net", "lab.example.net"]
# Longer than a block of SHA-256, and shorter than one of SHA-512.
SECRET = base64.b64encode(bytes(range(100, 170))).decode()
ALGORITHMS = ["hmac-sha1", "hmac-sha256", "hmac-sha384", "hmac-sha512"]


class Bind:
    """A name server whose zones have a wildcard CNAME. Keys named after ALGORITHMS may update them; `reader` may not."""

    def __init__(self, cluster: Cluster, name: str, address: str, primary: str = "", zones: list[str] = ZONES) -> None:
        self.host, folder = cluster.host(name, address), cluster.folder / name
        folder.mkdir()
        options = "recursion no; notify no; dnssec-validation no; pid-file none; session-keyfile none; allow-transfer { any; };"
        lines = [f'options {{ directory "{folder}"; {options} check-names primary ignore; }}; controls {{ }};']
        for key, algorithm in {"reader": "hmac-sha256", **{one: one for one in ALGORITHMS}}.items():
            lines.append(f'key {key} {{ algorithm {algorithm}; secret "{SECRET}"; }};')
        writers = "".join(f"key {key}; " for key in ALGORITHMS)
        role = f"type secondary; primaries {{ {primary}; }};" if primary else f"type primary; allow-update {{ {writers} }};"
        for zone in zones:
            lines.append(f'zone {zone} {{ {role} file "{zone}"; }};')
            if not primary:
                records = f"@ SOA ns1 ops 1 1d 1d 7d 60\n@ NS ns1\nns1 A {address}\n@ A 10.80.0.100\n* CNAME @\n"
                (folder / zone).write_text(f"$TTL 60\n{records}")
        (folder / "named.conf").write_text("\n".join(lines))
        self.process = self.host.spawn(name, "named", "-g", "-4", "-n", "1", "-c", folder / "named.conf")
        wait(f"the zones of {name}", lambda: all("ops." in self.dig(zone, "SOA") for zone in zones))

    def dig(self, *words: str) -> str:
        return self.host.run("dig", f"@{self.host.address}", "+noall", "+answer", *words).out

    def update(self, *changes: str, zone: str = "example.com") -> None:
        lines = [f"server {self.host.address}", f"key hmac-sha256:hmac-sha256 {SECRET}", f"zone {zone}", *changes, "send\n"]
        self.host.run("nsupdate", stdin="\n".join(lines)).expect()

    def texts(self, zone: str = "example.com") -> list[str]:
        """The values of all TXT records in a zone."""
        records = [line.split() for line in self.dig(zone, "AXFR").splitlines()]
        assert records[0][3] == "SOA"
        return [record[4].strip('"') for record in records if record[3] == "TXT"]


class ApiError(Exception):
    """The arguments are the HTTP status, and Cloudflare's code and message."""


class Cloudflare:
    """The zone and record routes of API v4. Parameters and the rate limit follow Cloudflare's reference, requests follow
    lego's client, and errors follow public bug reports. Pages have two entries, so that a client must read several."""

    TOKEN, READ_TOKEN, EDIT_TOKEN = (uuid.uuid4().hex + uuid.uuid4().hex[:8] for _ in range(3))

    def __init__(self, cluster: Cluster, bind: Bind) -> None:
        self.bind, self.url = bind, f"https://{bind.host.address}/client/v4"
        self.zones = {uuid.uuid4().hex: zone for zone in ZONES}
        self.records: dict[str, Config] = {}
        self.retry_after = 1
        self.lock = threading.Lock()
        # Called with each request's method. It may block, or raise ApiError.
        self.before: Callable[[str], None] = lambda _: None
        files = cluster.certify("cloudflare", f"IP:{bind.host.address}")
        self.certificate: str = files["file"]
        methods = dict.fromkeys(["do_GET", "do_POST", "do_DELETE"], lambda request: self.serve(request))
        with bind.host.entered():
            self.server = ThreadingHTTPServer((bind.host.address, 443), type("Request", (BaseHTTPRequestHandler,), methods))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(files["file"], files["keyFile"])
        self.server.socket = tls.wrap_socket(self.server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    def serve(self, request: BaseHTTPRequestHandler) -> None:
        body = json.loads(request.rfile.read(int(request.headers.get("Content-Length", 0))) or "{}")
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        response: Config = {"success": True, "errors": [], "messages": [], "result": None}
        status = 200
        try:
            self.before(request.command)
            with self.lock:
                response |= self.route(request.command, request.path, token, body)
        except ApiError as error:
            status, code, message = error.args
            response |= {"success": False, "errors": [{"code": code, "message": message}]}
        with suppress(OSError):
            request.send_response_only(status)
            request.send_header("Content-Length", str(len(json.dumps(response))))
            if status == 429:
                request.send_header("Retry-After", str(self.retry_after))
            request.end_headers()
            request.wfile.write(json.dumps(response).encode())

    def route(self, method: str, target: str, token: str, body: Config) -> Config:
        if token not in (self.TOKEN, self.READ_TOKEN, self.EDIT_TOKEN):
            raise ApiError(403, 9109, "Invalid access token")
        url = urlsplit(target)
        match method, url.path.removeprefix("/client/v4/").split("/"):
            case "GET", ["zones"]:
                zones = [{"id": key, "name": name, "status": "active"} for key, name in self.zones.items()]
                return self.page([] if token == self.EDIT_TOKEN else zones, url.query)
            case _, ["zones", zone, *_] if zone not in self.zones or token == self.READ_TOKEN:
                raise ApiError(403, 10000, "Authentication error")
            case "GET", ["zones", zone, "dns_records"]:
                return self.page([one for one in self.records.values() if one["zone_name"] == self.zones[zone]], url.query)
            case "POST", ["zones", zone, "dns_records"]:
                return {"result": self.create(self.zones[zone], body["name"], body["content"], body["type"])}
            case "DELETE", ["zones", zone, "dns_records", key]:
                if not (record := self.records.pop(key, None)):
                    raise ApiError(404, 81044, "Record does not exist.")
                self.bind.update("delete {name} {type} {content}".format(**record), zone=self.zones[zone])
                return {"result": {"id": key}}
        raise ApiError(400, 7000, "No route for that URI")

    def create(self, zone: str, name: str, content: str, kind: str = "TXT") -> Config:
        if any((one["name"], one["content"]) == (name, content) for one in self.records.values()):
            raise ApiError(400, 81058, "An identical record already exists.")
        self.bind.update(f"add {name} 120 {kind} {content}", zone=zone)
        key = uuid.uuid4().hex
        self.records[key] = {"id": key, "zone_name": zone, "name": name, "type": kind, "content": content}
        return self.records[key]

    @staticmethod
    def page(entries: list[Config], query: str) -> Config:
        asked = dict(parse_qsl(query))
        found = [one for one in entries if all(one[key] == asked[key] for key in ("name", "type") if key in asked)]
        page = int(asked.get("page", 1))
        info = {"page": page, "per_page": 2, "total_count": len(found), "total_pages": (len(found) + 1) // 2}
        return {"result": found[2 * page - 2 : 2 * page], "result_info": info}
