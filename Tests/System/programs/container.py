"""The server in a container: container.py NAME ADDRESS:PORT… It logs each request, and responds with what it received.

/verify is a login service, /echo returns the body, and /slow takes two seconds. After SIGTERM it serves for LINGER seconds more.
SIGUSR1 closes its ports, and SIGUSR2 opens them again. Other servers may share them.
"""

import json
import os
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from weakref import WeakSet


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
    with suppress(OSError):
        while True:
            sockets.add(connection := listener.accept()[0])
            threading.Thread(target=serve, args=[connection], daemon=True).start()


def listen() -> None:
    for address, _, number in (word.rpartition(":") for word in sys.argv[2:]):
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        sockets.add(listener := socket.create_server((address, int(number)), family=family, reuse_port=True))
        threading.Thread(target=accept, args=[listener], daemon=True).start()
    print("ready", flush=True)


def close() -> None:
    for one in list(sockets):
        with suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
    print("closed", flush=True)


sockets = WeakSet[socket.socket]()
actions = {signal.SIGUSR1: close, signal.SIGUSR2: listen}
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGHUP, *actions])
listen()
while action := actions.get(signal.Signals(signal.sigwait([signal.SIGTERM, *actions]))):
    action()
time.sleep(float(os.environ.get("LINGER", "0")))
os._exit(0)
