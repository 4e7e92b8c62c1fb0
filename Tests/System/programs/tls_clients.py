"""Clients of an HTTPS frontend: one that is served, and crowds that want something else.

    tls_clients.py KIND ADDRESS SECONDS

`visitor` asks on a connection that it keeps, and on new ones in between. It prints how many answers it got, how many it missed,
and the longest time for one in seconds. All other kinds do what their function says until the time is over.
"""

import contextlib
import os
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable

ADDRESS = (sys.argv[2], 443)
END = time.monotonic() + float(sys.argv[3])
# A record of 512 bytes with the beginning of a ClientHello that says it has 16 MB, and one that goes on.
HELLO = bytes([22, 3, 1, 2, 0, 1, 255, 255, 255, 3, 3]) + bytes(506)
MORE = bytes([22, 3, 3, 64, 0]) + bytes(16_384)
TRUSTING = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TRUSTING.check_hostname, TRUSTING.verify_mode = False, ssl.CERT_NONE


def connect() -> socket.socket:
    return socket.create_connection(ADDRESS, timeout=5)


def ask(connection: socket.socket) -> bool:
    connection.sendall(b"GET / HTTP/1.1\r\nHost: shop.example\r\n\r\n")
    answer = b""
    while b"API #1" not in answer:
        piece = connection.recv(4_096)
        if not piece:
            return False
        answer += piece
    return True


def visitor() -> None:
    kept = TRUSTING.wrap_socket(connect())
    answers, missed, slowest = 0, 0, 0.0
    while time.monotonic() < END:
        begun = time.monotonic()
        try:
            isServed = ask(kept)
            if answers % 10 == 0:
                with TRUSTING.wrap_socket(connect()) as fresh:
                    isServed = ask(fresh) and isServed
        except OSError:
            isServed = False
        slowest = max(slowest, time.monotonic() - begun)
        answers, missed = answers + isServed, missed + (not isServed)
        time.sleep(0.02)
    print(answers, missed, f"{slowest:.2f}")


def half_open() -> None:
    """Begin a handshake, and say no more."""
    waiting = [connect() for _ in range(500)]
    for connection in waiting:
        connection.sendall(HELLO[:100])
    time.sleep(max(0.0, END - time.monotonic()))


def again(step: Callable[[], None]) -> None:
    """Four at a time, as often as they can."""

    def repeat() -> None:
        while time.monotonic() < END:
            # Refused, as it should be.
            with contextlib.suppress(OSError):
                step()

    threads = [threading.Thread(target=repeat) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def garbage() -> None:
    """Something that isn't TLS."""
    with connect() as connection:
        connection.sendall(os.urandom(2_000))
        connection.recv(100)


def oversized() -> None:
    """A hello without end."""
    with connect() as connection:
        connection.sendall(HELLO)
        while time.monotonic() < END:
            connection.sendall(MORE)


def handshakes() -> None:
    """A full handshake, and nothing else."""
    TRUSTING.wrap_socket(connect()).close()


def commanded(version: str, command: bytes) -> None:
    """openssl's client does something for each line."""
    words = ["openssl", "s_client", version, "-connect", f"{ADDRESS[0]}:443"]
    client = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    assert client.stdin
    try:
        while time.monotonic() < END:
            client.stdin.write(command)
            client.stdin.flush()
            # It takes what comes together for one line.
            time.sleep(0.0002)
    finally:
        client.kill()
        client.wait()


def new_keys() -> None:
    """Other keys again and again, on both sides (TLS 1.3)."""
    commanded("-tls1_3", b"K\n")


def renegotiations() -> None:
    """Another handshake on the same connection (TLS 1.2)."""
    commanded("-tls1_2", b"R\n")


ONCE = (visitor, half_open)
OFTEN = (garbage, oversized, handshakes, new_keys, renegotiations)

if __name__ == "__main__":
    kinds = {kind.__name__: kind for kind in ONCE + OFTEN}
    kind = kinds[sys.argv[1]]
    if kind in ONCE:
        kind()
    else:
        again(kind)
