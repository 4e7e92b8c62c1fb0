"""A name server on port 53: `name_server.py FOLDER`. The file NAME.TYPE has the records' data in hex, separated by spaces.

It never responds to names below silent.test, and truncates UDP responses above 1,000 bytes. Like Consul, it returns three random
records over UDP for names below consul. While the file `freeze` exists, it accepts TCP connections but never responds on them.
Names below rotating.test get two random records over TCP too. While the file `fail` exists, queries for A records get SERVFAIL.
"""

import random
import socket
import struct
import sys
import threading
from pathlib import Path

FOLDER = Path(sys.argv[1])


def respond(query: bytes, size_max: int) -> bytes | None:
    labels, at = [], 12
    while query[at]:
        labels.append(query[at + 1 : at + 1 + query[at]].decode())
        at += 1 + query[at]
    name, kind = ".".join(labels).lower(), query[at + 2]
    if name.endswith(".silent.test"):
        return None
    try:
        records = [bytes.fromhex(word) for word in (FOLDER / f"{name}.{kind}").read_text().split()]
    except FileNotFoundError:
        records = []
    if name.endswith(".consul") and size_max <= 1_000:
        records = random.sample(records, min(3, len(records)))
    if name.endswith(".rotating.test"):
        records = random.sample(records, min(2, len(records)))
    body = b"".join(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 5, len(data)) + data for data in records)
    flags = 0x8580 if any(FOLDER.glob(f"{name}.*")) else 0x8583
    if kind == 1 and (FOLDER / "fail").exists():
        flags, records, body = 0x8582, [], b""
    if len(body) > size_max:
        flags, records, body = flags | 0x200, [], b""
    return query[:2] + struct.pack(">HHHHH", flags, 1, len(records), 0, 0) + query[12 : at + 5] + body


def serve_tcp(listener: socket.socket) -> None:
    frozen = []
    while True:
        stream = listener.accept()[0]
        if (FOLDER / "freeze").exists():
            frozen.append(stream)
            continue
        with stream, stream.makefile("rb") as queries:
            while (size := queries.read(2)) and (response := respond(queries.read(int.from_bytes(size)), 60_000)):
                stream.sendall(struct.pack(">H", len(response)) + response)


threading.Thread(target=serve_tcp, args=[socket.create_server(("", 53))]).start()
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", 53))
print("ready", flush=True)
while True:
    query, peer = udp.recvfrom(2_000)
    if response := respond(query, 1_000):
        udp.sendto(response, peer)
