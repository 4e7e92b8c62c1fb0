"""Servers that report a replication role, as Patroni and Vault do: role_server.py ADDRESS PORT FILE.

The file has the status and the body of every response: `503 {"state": "running", "role": "replica"}`.
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Role(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, _, body = Path(sys.argv[3]).read_text().partition(" ")
        self.send_response(int(status or 200))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing."""


ThreadingHTTPServer.request_queue_size = 200
ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Role).serve_forever()
