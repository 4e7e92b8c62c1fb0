"""A server whose check passes while its clients get errors or wait: shop.py ADDRESS FILE.

The file says `fine`, `errors`, `missing`, `slow` or `overloaded`.
"""

import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        mood = "fine" if self.path == "/health" else Path(sys.argv[2]).read_text()
        time.sleep({"slow": 0.5, "overloaded": 3}.get(mood, 0))
        body = b"the database is gone\n" if mood == "errors" else b"welcome\n"
        self.send_response({"errors": 500, "missing": 404}.get(mood, 200))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Nobody reads it."""


ThreadingHTTPServer.request_queue_size = 200
ThreadingHTTPServer((sys.argv[1], 8080), Shop).serve_forever()
