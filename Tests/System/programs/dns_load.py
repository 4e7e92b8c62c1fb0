"""Sends DNS queries, each from another address or port, with at most 100 unanswered: dns_load.py ADDRESS COUNT PER_SECOND.

The machine must have the local route 198.18.0.0/16. Prints the numbers of queries and responses, and the seconds, as JSON.
"""

import json
import random
import select
import socket
import struct
import sys
import time
from contextlib import suppress

QUERY = b"\0\1\1\0\0\1\0\0\0\0\0\0\1a\4test\0\0\1\0\1"
IP_PKTINFO, WINDOW, HOSTS = 8, 100, 60_000

address, count, rate = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
sockets = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(count // HOSTS + 1)]
hosts = random.sample(range(1, 65_535), HOSTS)
sent = answered = lost = 0
start = time.monotonic()
while answered + lost < count:
    due = min(count, int((time.monotonic() - start) * rate) + 1, answered + lost + WINDOW)
    for number in range(sent, due):
        source = struct.pack("=I2B", 0, 198, 18) + struct.pack("!H4x", hosts[number % HOSTS])
        sockets[number // HOSTS].sendmsg([QUERY], [(socket.IPPROTO_IP, IP_PKTINFO, source)], 0, (address, 53))
    sent = max(sent, due)
    is_waiting = sent > answered + lost
    ready = select.select(sockets, [], [], 2 if is_waiting else 0.001)[0]
    if is_waiting and not ready:
        lost = sent - answered
    for one in ready:
        with suppress(BlockingIOError):
            while one.recv(512, socket.MSG_DONTWAIT):
                answered += 1
    if lost > count // 100:
        break
print(json.dumps({"queries": sent, "responses": answered, "seconds": time.monotonic() - start}))
