"""Stands between the nodes and pebble, the authority, and can hold back any one request while a node is killed.

    ca_proxy.py FOLDER ADDRESS PORT

FOLDER has authority.crt and authority.key. Each answered request becomes a line of `requests`. When FOLDER has a file `hook` that
says `STEP before` or `STEP after`, the next request of that step stops, before pebble gets it or before its answer goes back,
makes the file `held`, and waits until `hook` has gone. `advice` is the suggested window of every certificate's renewal, which
this pebble doesn't know (RFC 9773).
"""

import json
import ssl
import sys
import time
from http.client import HTTPException, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FOLDER = Path(sys.argv[1])
PEBBLE = ("127.0.0.1", 14000)
PASSED = ("content-type", "location", "link", "replay-nonce", "retry-after")


def hold(step: str, phase: str) -> None:
    hook = FOLDER / "hook"
    if hook.exists() and hook.read_text() == f"{step} {phase}":
        (FOLDER / "held").touch()
        while hook.exists():
            time.sleep(0.01)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.pass_on()

    def do_POST(self) -> None:
        self.pass_on()

    def pass_on(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", "0")))
        step = self.path.split("/")[1]
        hold(step, "before")
        status, fields, answer = self.advise() if step == "advice" else self.ask(body)
        with (FOLDER / "requests").open("a") as log:
            log.write(f"{step} {status}\n")
        hold(step, "after")
        self.send_response(status)
        for name, value in fields:
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def ask(self, body: bytes) -> tuple[int, list[tuple[str, str]], bytes]:
        connection = HTTPSConnection(*PEBBLE, context=ssl._create_unverified_context())
        passed = {name: self.headers[name] for name in ("Host", "Content-Type", "User-Agent") if name in self.headers}
        while True:
            try:
                connection.request(self.command, self.path, body or None, passed)
                response = connection.getresponse()
                answer = response.read()
                break
            except (OSError, HTTPException):
                # It is being replaced by another one.
                connection.close()
                time.sleep(0.1)
        if self.path == "/dir":
            directory = json.loads(answer)
            directory["renewalInfo"] = f"https://{self.headers['Host']}/advice"
            answer = json.dumps(directory).encode()
        fields = [(name, value) for name, value in response.getheaders() if name.lower() in PASSED]
        return response.status, fields, answer

    def advise(self) -> tuple[int, list[tuple[str, str]], bytes]:
        advice = FOLDER / "advice"
        if not advice.exists():
            return 404, [], b"{}"
        return 200, [("Retry-After", "1")], advice.read_bytes()

    def log_message(self, format: str, *args: object) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer.request_queue_size = 200
    server = ThreadingHTTPServer((sys.argv[2], int(sys.argv[3])), Handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(FOLDER / "authority.crt", FOLDER / "authority.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    print("ready", flush=True)
    server.serve_forever()
