"""What is asked of a proxy, and the measurements made meanwhile."""

import http.client
import math
import os
import re
import resource
import socket
import ssl
import subprocess
import time

from machine import Failure

# wrk prints no 99.9th percentile; its script interface has it. Times are microseconds.
REPORT_LUA = """
done = function(summary, latency, requests)
    local e = summary.errors
    io.write(string.format("figures %d %d %d %d %d %d %.0f\\n", summary.requests, summary.duration,
        latency:percentile(50), latency:percentile(99), latency:percentile(99.9),
        e.connect + e.read + e.write + e.status + e.timeout, summary.bytes))
end
"""

UPLOAD_LUA = """
wrk.method = "POST"
wrk.body = string.rep("x", 65536)
"""


def generate(on_cores, *command):
    """Runs a load generator, which has these cores."""
    return subprocess.run(
        ["taskset", "-c", ",".join(map(str, on_cores)), *command], capture_output=True, text=True, check=False)


class Load:
    """A steady load from one thread of wrk, as fast as answers come."""

    # The value of Accept-Encoding; None: the proxies don't compress.
    encoding = None

    def __init__(self, name, title, connections, path="/small", closing=False, lua="", mode="http", workers=1,
                 secure=False, rules=None):
        self.name, self.title, self.connections, self.path = name, title, connections, path
        self.closing, self.lua, self.mode, self.workers, self.secure = closing, lua, mode, workers, secure
        # A key of `rules.RULES`.
        self.rules = rules

    @property
    def group(self) -> tuple[str, int, bool, bool, str | None]:
        """Loads with the same value can use the same proxies."""
        return self.mode, self.workers, self.secure, self.encoding is not None, self.rules

    def run(self, port, seconds, on_cores, work):
        script = os.path.join(work, f"{self.name}.lua")
        with open(script, "w") as file:
            file.write(self.lua + REPORT_LUA)
        closing = ["-H", "Connection: close"] if self.closing else []
        accepting = ["-H", f"Accept-Encoding: {self.encoding}"] if self.encoding else []
        # wrk counts whole seconds, but also reports when it is interrupted.
        interrupt = ["timeout", "--foreground", "--preserve-status", "-sINT", str(seconds)] if seconds % 1 else []
        done = generate(
            on_cores, *interrupt, "wrk", "-t1", f"-c{self.connections}", f"-d{math.ceil(seconds)}s", "-s", script,
            *closing, *accepting,
            f"http{'s' if self.secure else ''}://127.0.0.1:{port}{self.path}")
        found = re.search(r"^figures (\d+) (\d+) (\d+) (\d+) (\d+) (\d+) (\d+)$", done.stdout, re.MULTILINE)
        if done.returncode != 0 or not found or found[1] == "0":
            raise Failure(f"no request was answered in load {self.name}:\n{done.stdout}{done.stderr}")
        requests, duration, p50, p99, p999, errors, received = map(int, found.groups())
        return {
            "requests": requests, "rate": requests * 1e6 / duration, "p50": p50, "p99": p99, "p999": p999,
            "errors": errors, "bytes": received}


class Compressed(Load):
    """100 KiB of HTML. The client also accepts gzip, which haproxy and nginx send in every such load. There are few
    connections, so that no proxy has a reason to skip compression."""

    def __init__(self, encoding: str) -> None:
        super().__init__(encoding, f"100 KiB of HTML, {encoding}", 16, path="/page.html")
        self.encoding = encoding if encoding == "gzip" else f"{encoding}, gzip"

    def run(self, port: int, seconds: int, on_cores: list[int], work: str) -> dict[str, object]:
        figures = super().run(port, seconds, on_cores, work)
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        connection.request("GET", self.path, headers={"Accept-Encoding": self.encoding})
        response = connection.getresponse()
        figures["body"] = f"{len(response.read())} bytes of {response.headers['Content-Encoding']}"
        connection.close()
        if not response.headers["Content-Encoding"]:
            raise Failure(f"a response wasn't compressed in load {self.name}")
        return figures


class Unresumed(Load):
    """New connections with a full TLS handshake each, by hey: wrk goes on with its sessions."""

    def run(self, port, seconds, on_cores, work):
        done = generate(
            on_cores, "hey", "-z", f"{seconds}s", "-c", str(self.connections), "-disable-keepalive",
            f"https://127.0.0.1:{port}{self.path}")
        answers = {
            status: int(count)
            for status, count in re.findall(r"^ +\[(\d+)\]\s+(\d+) responses", done.stdout, re.MULTILINE)}
        answered = answers.pop("200", 0)
        rate = re.search(r"Requests/sec:\s+([\d.]+)", done.stdout)
        times = dict(re.findall(r"^ +(50|99)% in ([\d.]+) secs", done.stdout, re.MULTILINE))
        if not answered or not rate or len(times) < 2:
            raise Failure(f"no request was answered in load {self.name}:\n{done.stdout}{done.stderr}")
        failed = map(int, re.findall(r"^ +\[(\d+)\]\t(?!\d+ responses)", done.stdout, re.MULTILINE))
        p50, p99 = (float(times[name]) * 1e6 for name in ("50", "99"))
        return {
            "requests": answered, "rate": float(rate[1]), "p50": p50, "p99": p99, "p999": p99,
            "errors": sum(answers.values()) + sum(failed)}


class Multiplexed(Load):
    """Requests that share connections (HTTP/2), by h2load. It knows no percentiles: the mean stands for the median, and the longest
    time for the others."""

    def __init__(self, name, title, connections, streams):
        super().__init__(name, title, connections, secure=True)
        self.streams = streams

    def run(self, port, seconds, on_cores, work):
        # It ends badly by time, but well by count.
        count = int(25_000 * seconds)
        done = generate(
            on_cores, "h2load", "-n", str(count), "-c", str(self.connections), "-m", str(self.streams),
            f"https://127.0.0.1:{port}{self.path}")
        ended = re.search(r"^finished in ([\d.]+)(m?s), ([\d.]+) req/s", done.stdout, re.MULTILINE)
        answered = re.search(r"(\d+) succeeded", done.stdout)
        times = re.search(r"^time for request: +\S+ +([\d.]+)(us|ms|s) +([\d.]+)(us|ms|s)", done.stdout, re.MULTILINE)
        if not ended or not answered or not times or answered[1] == "0" or "Application protocol: h2" not in done.stdout:
            raise Failure(f"no request was answered in load {self.name}:\n{done.stdout}{done.stderr}")
        unit = {"us": 1, "ms": 1e3, "s": 1e6}
        longest, mean = float(times[1]) * unit[times[2]], float(times[3]) * unit[times[4]]
        return {
            "requests": int(answered[1]), "rate": float(ended[3]), "p50": mean, "p99": longest, "p999": longest,
            "errors": count - int(answered[1])}


LOADS = [
    Load("single", "small, 1 connection", 1),
    Load("small", "small, 64 connections", 64),
    Load("small256", "small, 256 connections", 256),
    Load("new", "a new connection each", 64, closing=True),
    Load("1k", "1 KiB", 64, path="/1k"),
    Load("64k", "64 KiB", 64, path="/64k"),
    Load("1m", "1 MiB, 16 connections", 16, path="/1m"),
    Load("upload", "64 KiB upload", 32, path="/upload", lua=UPLOAD_LUA),
    Load("buffered", "64 KiB upload, collected first", 32, path="/upload", lua=UPLOAD_LUA, rules="buffered"),
    Load("patterns", "small, 20 regular expressions", 64, rules="patterns"),
    Load("list", "small, a list of 1,000,000 networks", 64, rules="list"),
    Load("ratelimit", "small, a rate limit", 64, rules="ratelimit"),
    Load("auth", "small, forward authentication", 64, rules="auth"),
    Load("tcp", "TCP mode, small", 64, mode="tcp"),
    Load("tcp1m", "TCP mode, 1 MiB", 16, path="/1m", mode="tcp"),
    Load("two", "small, 256, two workers", 256, workers=2),
    Load("tls", "HTTPS, small, 64 connections", 64, secure=True),
    Unresumed("tlsnew", "HTTPS, a new connection each", 32, secure=True),
    Load("tlsresumed", "HTTPS, a new connection each, resumed", 64, closing=True, secure=True),
    Load("tls64k", "HTTPS, 64 KiB", 64, path="/64k", secure=True),
    Load("tls1m", "HTTPS, 1 MiB, 16 connections", 16, path="/1m", secure=True),
    Multiplexed("h2", "HTTP/2, small, 1 connection, 100 at a time", 1, 100),
    Multiplexed("h2many", "HTTP/2, small, 64 connections, 10 at a time", 64, 10),
    Compressed("gzip"),
    Compressed("zstd"),
    Compressed("br"),
]


def measured(process, load, seconds, on_cores, work):
    """One run of a load: its figures, and the proxy's CPU time per request in microseconds."""
    before, workers = process.cpu_us(), process.cpu_us("worker")
    figures = load.run(process.port, seconds, on_cores, work)
    figures["cpu"] = (process.cpu_us() - before) / figures["requests"]
    figures["worker_cpu"] = (process.cpu_us("worker") - workers) / figures["requests"]
    return figures


def system_calls(process, load, seconds, on_cores, work):
    """System calls per request, by strace, which slows the proxy but doesn't change what a request needs."""
    output = os.path.join(work, "strace.out")
    pids = [argument for pid in process.family() for argument in ("-p", str(pid))]
    tracer = subprocess.Popen(
        ["strace", "-c", "-f", "-q", "-o", output, *pids], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL)
    time.sleep(0.5)
    figures = load.run(process.port, seconds, on_cores, work)
    tracer.terminate()
    tracer.wait()
    calls = {}
    with open(output) as lines:
        for line in lines:
            fields = line.split()
            if len(fields) >= 5 and fields[0].replace(".", "").isdigit() and fields[-1] != "total":
                calls[fields[-1]] = int(fields[3])
    return {name: count / figures["requests"] for name, count in calls.items()}


IDLE_CONNECTIONS = 8_000


def idle_memory(process, secure=False):
    """Bytes of the proxy's own memory for each of many clients that had a request and are idle now."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = IDLE_CONNECTIONS + 200
    if soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, max(hard, wanted)))
    _ask(process.port, 64, secure)
    time.sleep(1)
    before = process.memory_bytes()
    clients = []
    try:
        clients = _ask(process.port, IDLE_CONNECTIONS, secure)
        time.sleep(2)
        return (process.memory_bytes() - before) / IDLE_CONNECTIONS
    finally:
        for client in clients:
            client.close()


def _ask(port, count, secure):
    trusting = ssl.create_default_context()
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    clients = []
    for _ in range(count):
        client = socket.create_connection(("127.0.0.1", port), timeout=10)
        if secure:
            client = trusting.wrap_socket(client)
        client.sendall(b"GET /small HTTP/1.1\r\nHost: bench\r\n\r\n")
        if not client.recv(4096).startswith(b"HTTP/1.1 200"):
            raise Failure(f"connection {len(clients)} of {count} got no answer")
        clients.append(client)
    return clients
