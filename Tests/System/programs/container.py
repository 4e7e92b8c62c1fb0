"""The server in a container: container.py NAME ADDRESS:PORT… It logs each request, and responds with what it received.

/verify is a login service, /echo returns the body, and /slow takes two seconds. After SIGTERM it serves for LINGER seconds more.
"""

import json
import os
import signal
import socket
import sys
import threading
import time
from contextlib import suppress


def respond(target: str, headers: dict[str, str], body: bytes, port: int) -> bytes:
    status, extra = 200, "X-Powered-By: test\r\nX-Frame-Options: own\r\n"
    if target.startswith("/verify"):
        status, extra = (200, "Remote-User: ann\r\n") if "cookie" in headers else (401, "")
        body = b""
    elif target != "/echo":
        body = json.dumps({"name": sys.argv[1], "port": port, "target": target, "headers": headers}).encode().ljust(1500)
    time.sleep(2 * (target == "/slow"))
    return f"HTTP/1.1 {status} -\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n{extra}\r\n".encode() + body


def serve(connection: socket.socket) -> None:
    with suppress(OSError), connection, connection.makefile("rb") as stream:
        while words := stream.readline().decode("latin-1").split():
            headers: dict[str, str] = {}
            while line := stream.readline().decode("latin-1").strip():
                name, _, value = line.partition(":")
                headers[name.lower()] = ", ".join(filter(None, [headers.get(name.lower()), value.strip()]))
            os.write(1, f"request {headers.get('host')}{words[1]}\n".encode())
            body = stream.read(int(headers.get("content-length", 0)))
            connection.sendall(respond(words[1], headers, body, connection.getsockname()[1]))


def accept(listener: socket.socket) -> None:
    while True:
        threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGHUP])
for address, _, number in (word.partition(":") for word in sys.argv[2:]):
    threading.Thread(target=accept, args=[socket.create_server((address, int(number)))], daemon=True).start()
print("ready", flush=True)
signal.sigwait([signal.SIGTERM])
time.sleep(float(os.environ.get("LINGER", "0")))
os._exit(0)
