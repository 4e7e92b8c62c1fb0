"""release_server.py PORT [PERCENT [hang|404|keyed]]: an application that responds with its port. /health always works, and so
many percent of the other requests fail, hang or get 404. With `keyed`, they get 401 without credentials. /slow takes half a
second, /crash always fails, and an upgrade becomes an echo."""

import random
import socketserver
import sys
import time
from contextlib import suppress

PORT, PERCENT, HANGS = sys.argv[1], float([*sys.argv, "0"][2]), "hang" in sys.argv
ERROR = 404 if "404" in sys.argv else 500


class Connection(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        with suppress(OSError):
            while line := self.rfile.readline():
                self.respond(line.split()[1])

    def respond(self, path: bytes) -> None:
        headers = dict(field.lower().split(b":", 1) for field in iter(lambda: self.rfile.readline().strip(), b""))
        self.rfile.read(int(headers.get(b"content-length", 0)))
        if b"upgrade" in headers:
            self.wfile.write(b"HTTP/1.1 101 -\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
            while data := self.connection.recv(999):
                self.wfile.write(data)
            return
        fails = path == b"/crash" or path != b"/health" and random.random() * 100 < PERCENT
        time.sleep(3600 if fails and HANGS else 0.5 if path == b"/slow" else 0)
        lacks_key = "keyed" in sys.argv and path != b"/health" and b"authorization" not in headers
        status = 401 if lacks_key else ERROR if fails else 200
        self.wfile.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(PORT)}\r\n\r\n{PORT}".encode())


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, daemon_threads, request_queue_size = True, True, 256


Server(("", int(PORT)), Connection).serve_forever()
