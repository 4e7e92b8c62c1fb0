"""The requests of a feature: the servers behind them, the load, and the proof that a proxy's responses are right."""

import re
import subprocess
from dataclasses import dataclass, field, replace
from pathlib import Path

import loads
import proxies
from machine import Failure, Process
from sites import Figures

# A measurement takes this share of `--seconds`, because there are many.
SHARE = 0.25
STREAMS = 4
# The size of a response's head and framing, at most.
OVERHEAD_BYTES = 600
OVERHEAD_SHARE = 0.1


def start_servers(work: str, on_cores: list[int]) -> tuple[Process, dict[str, int]]:
    """nginx for the files in `www`, and its port for each protocol. It reads a whole upload, and responds with its size."""
    ports = {protocol: proxies.free_port() for protocol in ("http", "tls", "h2")}
    pem = proxies.make_certificate(work)
    text = f"""
        worker_processes 1; {proxies.nginx_start(work, "origin")}
        http {{
            {proxies.nginx_http(work, "origin")}
            open_file_cache max=100 inactive=1h; types {{ text/html html; }} default_type application/json;
            upstream itself {{ server 127.0.0.1:{ports["http"]}; keepalive 64; keepalive_requests 1000000000; }}
            server {{
                listen {ports["http"]} backlog=4096; listen {ports["tls"]} ssl; listen {ports["h2"]} http2; root {work}/www;
                ssl_certificate {pem}; ssl_certificate_key {pem}; ssl_protocols TLSv1.3;
                location /any/ {{ return 200 "found"; }}
                location /address {{ return 200 "$server_addr"; }}
                location /user {{ return 200 "$http_remote_user"; }}
                location /cookies {{ return 200 "$cookie_last"; }}
                location /verify {{ add_header Remote-User ann; return 204; }}
                location /chunked/ {{ alias {work}/www/; ssi on; ssi_types *; }}
                location /size {{ return 200 "$http_x_size"; }}
                location /upload {{
                    client_body_buffer_size 2m; proxy_pass_request_body off; proxy_set_header Content-Length "";
                    proxy_set_header X-Size $content_length; proxy_set_header Connection "";
                    proxy_http_version 1.1; proxy_pass http://itself/size;
                }}
            }}
        }}"""
    command = ["nginx", "-c", proxies.write(f"{work}/origin.conf", text)]
    return Process("origin", command, on_cores, work, ports["http"]), ports


@dataclass(frozen=True)
class Exchange:
    """A request, and the response that it must get."""

    path: str
    # The decoded body; None accepts any.
    body: bytes | None = None
    status: int = 200
    # The start of a header line that the response must have, in lower case.
    expected_header: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    upload_bytes: int = 0
    source: str = "127.0.0.1"


@dataclass(frozen=True)
class Traffic:
    """A load that repeats one exchange. `loads.measured` runs it like a `loads.Load`."""

    exchange: Exchange
    # Further exchanges, which prove that the feature is in effect.
    proofs: tuple[Exchange, ...] = ()
    connections: int = 64
    is_http2: bool = False
    # The load ends without aborting requests, so that the proxy keeps its connections to the servers.
    ends_cleanly: bool = False
    # Requests a second; 0 is as fast as possible.
    rate: int = 0
    # The size of an upload's chunks; 0 sends a Content-Length.
    chunk_bytes: int = 0
    # The client returns the cookie of its first response, and must then always get that response's body.
    is_sticky: bool = False
    name: str = "feature"

    def run(self, port: int, seconds: int, on_cores: list[int], work: str) -> Figures:
        """Every response must succeed, and their mean size must be that of a sample that is compared in full."""
        exchange = self.exchange
        head, body, size = self._ask(port, exchange, work)
        if self.is_sticky:
            cookie = re.search(r"(?i)\nset-cookie: ([^;\r\n]+)", head)
            exchange = replace(exchange, body=body, headers={"Cookie": cookie[1] if cookie else ""})
            # Round robin would send one of two requests elsewhere.
            for _ in range(2):
                self._ask(port, exchange, work)
        generate = self._h2load if self.is_http2 or self.rate or self.ends_cleanly else self._wrk
        figures = generate(port, exchange, seconds if self.rate else seconds * SHARE, on_cores, work)
        if figures["errors"]:
            raise Failure(f"{figures['errors']} requests failed, and {figures['requests']} got a response")
        # The responses that are under way at the end add bytes, but no requests.
        most = (size * (1 + OVERHEAD_SHARE) + OVERHEAD_BYTES) * (figures["requests"] + self.connections * STREAMS)
        if not size * (1 - OVERHEAD_SHARE) * figures["requests"] <= figures["bytes"] <= most:
            raise Failure(f"under load, responses have {figures['bytes'] // figures['requests']} bytes instead of {size}")
        encoding = re.search(r"(?i)\ncontent-encoding: (\w+)", head)
        return figures | {"body": encoding and f"{size:,} ({encoding[1]})"}

    def prove(self, port: int, work: str) -> None:
        for exchange in self.proofs:
            self._ask(port, exchange, work)

    def _url(self, port: int, exchange: Exchange) -> str:
        return f"http{'s' if self.is_http2 else ''}://127.0.0.1:{port}{exchange.path}"

    def _options(self, exchange: Exchange, work: str, upload_option: str) -> list[str]:
        """The options that curl and h2load need for the request."""
        options = [f"--header={name}: {value}" for name, value in exchange.headers.items()]
        if exchange.upload_bytes:
            Path(f"{work}/upload").write_bytes(b"x" * exchange.upload_bytes)
            options.append(f"{upload_option}{work}/upload")
        return [word for option in options for word in option.split("=", 1)]

    def _ask(self, port: int, exchange: Exchange, work: str) -> tuple[str, bytes, int]:
        """The response's head, its decoded body, and the body's size as it was sent."""
        command = ["curl", "-q", "-sSk", "--noproxy", "*", "-m", "20", "--interface", exchange.source, "-H", "Expect:"]
        command += ["-D", f"{work}/head", "-w", "%{stderr}%{http_code} %{size_download}"]
        command += ["--compressed"] if "Accept-Encoding" in exchange.headers else []
        command += ["-H", "Transfer-Encoding: chunked"] if self.chunk_bytes else []
        command += [*self._options(exchange, work, "--data-binary=@"), self._url(port, exchange)]
        done = subprocess.run(command, capture_output=True, check=False)
        if done.returncode:
            raise Failure(f"{exchange.path}: {done.stderr.decode()}")
        status, size = map(int, done.stderr.split())
        head = Path(f"{work}/head").read_text()
        has_header = f"\n{exchange.expected_header}" in head.lower()
        if status != exchange.status or not has_header or exchange.body not in (None, done.stdout):
            raise Failure(f"wrong response for {exchange.path}:\n{head}{done.stdout[:200]!r}")
        return head, done.stdout, size

    def _wrk(self, port: int, exchange: Exchange, seconds: float, on_cores: list[int], work: str) -> Figures:
        lua = "".join(f'wrk.headers["{name}"] = "{value}"\n' for name, value in exchange.headers.items())
        if self.chunk_bytes:
            count, size = exchange.upload_bytes // self.chunk_bytes, self.chunk_bytes
            lua += f"""
                local upload = "POST {exchange.path} HTTP/1.1\\r\\nHost: bench\\r\\nTransfer-Encoding: chunked\\r\\n\\r\\n"
                    .. string.rep("{size:x}\\r\\n" .. string.rep("x", {size}) .. "\\r\\n", {count}) .. "0\\r\\n\\r\\n"
                request = function() return upload end"""
        elif exchange.upload_bytes:
            lua += f'wrk.method = "POST"\nwrk.body = string.rep("x", {exchange.upload_bytes})\n'
        return dict(loads.Load(self.name, "", self.connections, exchange.path, lua=lua).run(port, seconds, on_cores, work))

    def _h2load(self, port: int, exchange: Exchange, seconds: float, on_cores: list[int], work: str) -> Figures:
        if self.rate:
            count = int(self.rate * seconds)
            options = ["--h1", "--rps", str(self.rate / self.connections)]
        else:
            # h2load ends badly by time, but well by count. The count assumes 20,000 requests or 400 MB a second.
            size = len(exchange.body or b"") + exchange.upload_bytes
            count = max(int(seconds / (1 / 20_000 + size / 400e6)), self.connections * STREAMS)
            options = ["-m", str(STREAMS)] if self.is_http2 else ["--h1"]
        options += ["-n", str(count), "-c", str(self.connections), "-N", "20", *self._options(exchange, work, "--data=")]
        output = loads.generate(on_cores, "h2load", *options, self._url(port, exchange)).stdout
        found = re.search(r"status codes: (\d+) 2xx.*\((\d+)\) data", output, re.DOTALL)
        if not found or found[1] == "0" or self.is_http2 and "Application protocol: h2" not in output:
            raise Failure(f"no request was answered:\n{output}")
        return {"requests": int(found[1]), "errors": count - int(found[1]), "bytes": int(found[2])}
