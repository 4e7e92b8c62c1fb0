"""Opens connections, and prints when all are open and when all are reset: idle_clients.py SOURCE ADDRESS PORT COUNT."""

import select
import socket
import sys

source, address, port, count = sys.argv[1:]
clients = []
poll = select.epoll()
for number in range(int(count)):
    client = socket.create_connection((address, int(port)), source_address=(source, 1024 + number))
    # An HTTP server and an echo server both respond to this in one segment.
    client.sendall(b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n")
    assert client.recv(4096)
    poll.register(client, select.EPOLLERR | select.EPOLLONESHOT)
    clients.append(client)
print("all are open", flush=True)
waiting = len(clients)
while waiting > 0:
    waiting -= len(poll.poll())
print("all are reset", flush=True)
