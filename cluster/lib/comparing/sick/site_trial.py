"""One drawn site behind one binary.

As a program in new namespaces, it takes the binary and the seed. It prints `Figures` in JSON, or null if the machine stalled.
"""

import asyncio
import json
import os
import sys
from contextlib import suppress
from dataclasses import asdict
from time import monotonic

import isolation
import proxies
from client import Client, Outcome, Request
from judging import Figures
from servers import Server
from sites import SITE_FAULTS, Site, draw
from traffic import PATIENT_SECONDS, SECONDS, WARM_UP, Traffic
from trial import start_site

# A response is in time if it takes no longer, and its client still waits.
TIMELY_SECONDS = 2
# A server behind `maxConnections` has these threads to spare for health checks.
SPARE_THREADS = 2
# A client that is later than this measures the machine, and not the binary.
STALL_SECONDS = 0.5


async def wait_for_stall() -> None:
    while True:
        due = monotonic() + 0.1
        await asyncio.sleep(0.1)
        if monotonic() - due > STALL_SECONDS:
            return


async def log_in(client: Client, traffic: Traffic, user: int, server: Server) -> None:
    """Where the balancing method would leave the user's server to chance, the user logs in until it is `server`."""
    site = traffic.site
    can_choose = site.has_cookie and site.balance not in ("hash", "first")
    for _ in range(100):
        client.cookies[user].clear()
        outcome = await client.send(traffic.request(user, monotonic(), "GET", "/login", PATIENT_SECONDS))
        if outcome.is_served and (not can_choose or client.cookies[user]["session"].startswith(f"{server.port}-")):
            return
        if not outcome.is_served:
            await asyncio.sleep(0.1)
    raise RuntimeError(f"user {user} couldn't log in on port {server.port}")


async def rush(client: Client, traffic: Traffic, user: int, start: float) -> dict[Request, Outcome]:
    """The clicks of one user, each after the response to the last one."""
    chance = traffic.chance(f"rush of {user}")
    outcomes = {}
    due = start - WARM_UP + chance.uniform(0, traffic.site.rush_seconds)
    while due < start + SECONDS:
        await asyncio.sleep(due - monotonic())
        request = traffic.click(user, due, start, chance)
        outcomes[request] = await client.send(request)
        # Without a pause after an error, quick errors would count far more often than slow ones.
        due = max(monotonic(), due if outcomes[request].is_served else due + traffic.site.rush_seconds)
    return outcomes


def count(site: Site, outcomes: dict[Request, Outcome]) -> Figures:
    pages = [outcome for request, outcome in outcomes.items() if request.path == "/"]
    times = sorted(outcome.seconds for outcome in pages if outcome.is_served)
    return Figures(
        requests=len(pages),
        failed=len(pages) - len(times),
        timely=sum(seconds <= TIMELY_SECONDS for seconds in times),
        p99_ms=round(1000 * times[len(times) * 99 // 100]) if times else 0,
        lost_sessions=sum(outcome.has_lost_session for outcome in outcomes.values()) if site.keeps_sessions else 0,
    )


async def run(binary: str, site: Site) -> Figures | None:
    threads = site.slots + SPARE_THREADS if site.is_limited else site.slots
    servers = [Server("threads", 9000 + number, threads, site.page) for number in range(site.servers)]
    await start_site("triad" if site.is_adaptive else "triad-off", binary, servers, site.options())
    # One server is up. The first checks of the others follow within their interval.
    await asyncio.sleep(1.5)
    client = Client(proxies.PORT)
    traffic = Traffic(site)
    for user in range(site.users):
        await log_in(client, traffic, user, servers[user % site.servers])
    await log_in(client, traffic, traffic.heavy_user, servers[0])

    start = monotonic() + WARM_UP + 0.5
    SITE_FAULTS[site.fault].schedule(servers, start)
    stall = asyncio.create_task(wait_for_stall())
    _, *parts = await asyncio.gather(
        client.send_all(list(traffic.disturbances(start))),
        client.send_all(list(traffic.clicks(start))),
        *(rush(client, traffic, user, start) for user in range(site.users) if site.rush_seconds),
    )
    if stall.done():
        return None
    return count(site, {request: outcome for part in parts for request, outcome in part.items() if request.due >= start})


if __name__ == "__main__":
    isolation.prepare()
    # Trials mostly sleep, but they must wake on time beside a build.
    with suppress(PermissionError):
        os.nice(-10)
    figures = asyncio.run(run(sys.argv[1], draw(int(sys.argv[2]))))
    print(json.dumps(figures and asdict(figures)))
