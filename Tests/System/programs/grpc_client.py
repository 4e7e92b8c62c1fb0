"""Calls a gRPC service through the VIP until it gets SIGTERM, and reports as JSON: `grpc_client.py TARGET CERTIFICATE`."""

import json
import signal
import sys
import threading
import time
from collections import Counter
from pathlib import Path

import grpc

STREAMS, NUMBERS = 50, 60


class Caller:
    """One channel, which is one connection as long as that lives."""

    def __init__(self, target: str, certificate: Path) -> None:
        credentials = grpc.ssl_channel_credentials(certificate.read_bytes())
        # It looks for another connection soon.
        options = [
            ("grpc.initial_reconnect_backoff_ms", 50),
            # Also what a connection with its handshake may take: on a busy machine this program itself is late.
            ("grpc.min_reconnect_backoff_ms", 5000),
            ("grpc.max_reconnect_backoff_ms", 200),
        ]
        self.channel = grpc.secure_channel(target, credentials, options=options)
        self.unary = self.channel.unary_unary("/shop.Shop/Unary")
        self.servers: Counter[str] = Counter()
        self.calls = self.wrong = 0
        self.whole: list[bool] = []
        self.last_error = ""

    def every_kind(self) -> None:
        """Unary, both directions of streams, a deadline that passes."""
        numbers = list(self.channel.unary_stream("/shop.Shop/Count")(b"3", timeout=60))
        echoes = list(self.channel.stream_stream("/shop.Shop/Echo")(iter([b"a", b"b" * 100_000]), timeout=60))
        if numbers != [b"0", b"1", b"2"] or echoes != [b"a", b"b" * 100_000]:
            raise AssertionError(f"{numbers} {len(echoes)}")
        try:
            self.channel.unary_unary("/shop.Shop/Late")(b"60", timeout=0.5)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.DEADLINE_EXCEEDED:
                raise

    def count(self) -> None:
        """One long answer, which may not miss a number."""
        try:
            numbers = [int(one) for one in self.channel.unary_stream("/shop.Shop/Count")(str(NUMBERS).encode(), timeout=120)]
        except grpc.RpcError as error:
            print(error, flush=True)
            numbers = []
        self.whole.append(numbers == list(range(NUMBERS)))

    def call(self, wait_for_ready: bool = False) -> bool:
        """False when it failed."""
        self.calls += 1
        try:
            server, _, text = self.unary(b"hello", timeout=2, wait_for_ready=wait_for_ready).partition(b" ")
        except grpc.RpcError as error:
            if error.details() != self.last_error:
                print(f"call {self.calls} failed: {error.details()}", flush=True)
            self.last_error = error.details()
            return False
        self.wrong += text != b"hello"
        self.servers[server.decode()] += 1
        return True


def main() -> None:
    caller = Caller(sys.argv[1], Path(sys.argv[2]))
    caller.every_kind()
    print("every kind of call is answered", flush=True)
    threads = [threading.Thread(target=caller.count) for _ in range(STREAMS)]
    for thread in threads:
        thread.start()
    time.sleep(0.5)
    print(f"{STREAMS} streams are open", flush=True)
    failed = 0
    while any(thread.is_alive() for thread in threads):
        failed += not caller.call()
        time.sleep(0.02)
    if not all(caller.whole):
        sys.exit(f"{caller.whole.count(False)} of {STREAMS} streams were cut")
    print(f"{STREAMS} streams ended whole", flush=True)
    # Until somebody has seen enough, and then until the next answer.
    is_over = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: is_over.set())
    print("ready for a crash", flush=True)
    answered = time.monotonic()
    outage = 0.0
    while True:
        # Only a pending call makes gRPC read a new connection. Calls that fail fast would let every handshake time out.
        if caller.call(wait_for_ready=True):
            outage = max(outage, time.monotonic() - answered)
            answered = time.monotonic()
            if is_over.is_set():
                break
        time.sleep(0.005)
    report = {
        "calls": caller.calls,
        "wrong": caller.wrong,
        "servers": caller.servers,
        "movedFailed": failed,
        "outageMs": round(outage * 1000),
    }
    print(json.dumps(report), flush=True)


if __name__ == "__main__":
    main()
