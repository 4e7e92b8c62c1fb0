"""Sends each message of a gRPC stream only after the echo of the last one: `grpc_dialog.py TARGET`."""

import sys
from queue import SimpleQueue

import grpc


def main() -> None:
    messages: SimpleQueue[bytes | None] = SimpleQueue()
    with grpc.insecure_channel(sys.argv[1]) as channel:
        echoes = channel.stream_stream("/shop.Shop/Echo")(iter(messages.get, None), timeout=60)
        for message in (b"a", b"b" * 100_000, b"c"):
            messages.put(message)
            if next(echoes) != message:
                sys.exit("the echo differs")
        messages.put(None)
        if list(echoes):
            sys.exit("there is a further echo")


if __name__ == "__main__":
    main()
