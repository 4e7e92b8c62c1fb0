"""Files with many sites, in Triad and haproxy: the check of a file, and the slowest request during a reload."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import large_changes
import proxies
from backend_rules import Bench
from large_changes import HAProxy, Proxy
from machine import Failure

PLAIN_SITES = 4_000
HTTPS_SITES = 400
SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"
TIMEOUT_SECONDS = 120

# By proxy, a function that takes one measurement.
Steps = dict[str, Callable[[], float]]


class Triad(large_changes.Triad):
    # A worker keeps unchanged TLS settings, whereas haproxy loads everything again in any reload.
    changes_tls = False

    def text(self) -> str:
        """Only what haproxy's file has too."""
        sections = json.loads(super().text())
        del sections["certificates"], sections["frontends"][1:], sections["backends"][-1]
        for backend in sections["backends"][1:] if self.changes_tls else []:
            backend["tls"] = {"name": f"{backend['name']}.v{self.routes}.example.com"}
        return json.dumps(sections)


def binaries(bench: Bench) -> dict[str, str]:
    return {"triad": bench.given.binary} | ({"triad-other": bench.given.against} if bench.given.against else {})


def settle(cpu_us: Callable[[], float]) -> None:
    """Waits until a process has finished the work that it was given."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        before = cpu_us()
        time.sleep(0.05)
        if cpu_us() - before < 5_000:
            return
    raise Failure(f"a proxy is still busy after {TIMEOUT_SECONDS} s")


def _proxies(bench: Bench, is_https: bool, changes_tls: bool = False) -> dict[str, Proxy]:
    """With HTTPS, one more backend speaks plain HTTP. It is the first, and gets the requests."""
    count = HTTPS_SITES + 1 if is_https else PLAIN_SITES
    found: dict[str, Proxy] = {}
    for label, binary in binaries(bench).items():
        triad = Triad(bench, count)
        triad.binary = binary
        triad.changes_tls = changes_tls
        found[label] = triad
    found["haproxy"] = HAProxy(bench, count)
    for label, proxy in found.items():
        if is_https:
            form = f"{{}} ssl verify required ca-file {SYSTEM_CAS}" if label == "haproxy" else "https://{}"
            proxy.servers[1:] = map(form.format, proxy.servers[1:])
        proxies.write(proxy.file, proxy.text())
    return found


def _check_ms(proxy: Proxy) -> float:
    try:
        return float(proxy.check_ms())
    except subprocess.CalledProcessError as problem:
        raise Failure(f"{proxy.name} refuses its file: {(problem.stdout + problem.stderr).decode()[-500:]}") from problem


@contextmanager
def checks(bench: Bench, is_https: bool) -> Iterator[Steps]:
    yield {label: partial(_check_ms, proxy) for label, proxy in _proxies(bench, is_https).items()}


def _stall_ms(proxy: Proxy) -> float:
    """The slowest request, from the signal until a second after a new route works."""
    proxy.add_route()
    (old, _), *_, (new, _) = proxy.hosts()
    slowest, end, is_reloaded = 0.0, time.monotonic() + TIMEOUT_SECONDS, False
    while (begun := time.monotonic()) < end:
        if (status := proxy.status_of(old)) != 200:
            raise Failure(f"{proxy.name} responded with {status} during a reload")
        between = time.monotonic()
        if not is_reloaded and proxy.status_of(new) == 200:
            is_reloaded = True
            end = time.monotonic() + 1
        slowest = max(slowest, between - begun, time.monotonic() - between)
        time.sleep(0.002)
    if not is_reloaded:
        raise Failure(f"{proxy.name} did not reload within {TIMEOUT_SECONDS} s")
    settle(proxy.process.cpu_us)
    return slowest * 1000


def _serves(proxy: Proxy) -> bool:
    try:
        return bool(proxy.status_of(proxy.hosts()[0][0]) == 200)
    except OSError:
        return False


@contextmanager
def reloads(bench: Bench, changes_tls: bool = False) -> Iterator[Steps]:
    found = _proxies(bench, is_https=True, changes_tls=changes_tls)
    for proxy in found.values():
        proxy.launch()
        proxy.process.wait_until(partial(_serves, proxy), TIMEOUT_SECONDS, f"{proxy.name} did not start")
        settle(proxy.process.cpu_us)
    with large_changes.on_load_cores(bench):
        yield {label: partial(_stall_ms, proxy) for label, proxy in found.items()}
