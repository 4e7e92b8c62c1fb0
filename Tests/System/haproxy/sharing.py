"""Which server of a backend gets a request: balancing, backups, limits, cookies, repetition."""

import asyncio

from haproxy.feature import DEFAULTS, Feature, at_once, sharing
from haproxy.stage import Stage, eventually

WEB = """
frontend web
    bind 127.0.0.1:$web
    default_backend app
backend app
"""


async def cookies(stage: Stage) -> list[str]:
    """Whether clients get a cookie, and stay with it."""
    first = await stage.ask()
    cookie = first.fields.get("set-cookie", "").partition(";")[0]
    if cookie in ("", "srv="):
        return ["no cookie"]
    answers = {str(await stage.ask(fields=f"Cookie: {cookie}\r\n")) for _ in range(4)}
    return [f"stays: {answers == {str(first)}}"]


async def full_server(stage: Stage) -> list[str]:
    """Never more at once than the server takes."""
    answers = await asyncio.gather(*(stage.ask("/wait/100") for _ in range(4)))
    return [*map(str, answers), f"at once: {stage.servers['a'].most_at_once}"]


async def own_connections(stage: Stage) -> list[str]:
    """Whether two clients, one after the other, share a connection to the server."""
    for _ in range(2):
        client = await stage.connect()
        await client.ask()
        client.close()
        await asyncio.sleep(0.1)
    requests = stage.servers["a"].requests
    return [f"shared: {requests[0].connection == requests[1].connection}"]


async def lost_server(stage: Stage) -> list[str]:
    """Requests that come while a server is gone and nobody knows it."""
    await stage.servers["a"].stop()
    answers = [str(await stage.ask()) for _ in range(4)]
    return [f"{answer}: {answers.count(answer)}" for answer in sorted(set(answers))]


async def down_with_sessions(stage: Stage) -> list[str]:
    """What becomes of a connection whose server stops listening and goes on talking."""
    client = await stage.connect()
    told = [await client.say("hello")]
    stage.servers["a"].leave()
    await stage.settled("a", is_up=False)
    ended = asyncio.ensure_future(client.ended_after())
    done, _ = await asyncio.wait([ended], timeout=2)
    ended.cancel()
    client.close()
    return [*told, "ended" if done else "goes on"]


async def gone_client(stage: Stage) -> list[str]:
    """A request whose client leaves while another one has the server's only place."""
    busy = asyncio.ensure_future(stage.ask("/wait/800"))
    await eventually(lambda: stage.servers["a"].under_way == 1, "the first request")
    client = await stage.connect()
    client.writer.write(b"GET /left HTTP/1.1\r\nHost: a\r\n\r\n")
    await client.writer.drain()
    await asyncio.sleep(0.2)
    client.close()
    told = [str(await busy), str(await stage.ask("/last"))]
    return [*told, *(request.target for request in stage.servers["a"].requests)]


FEATURES = [
    Feature(
        "weights",
        WEB
        + """
    balance roundrobin
    server a $a weight 3
    server b $b weight 1
    server c $c weight 5 disabled
""",
        sharing(8),
    ),
    Feature(
        "the first backup alone",
        WEB
        + """
    server a $a check inter 100
    server b $b check inter 100 backup
    server c $c check inter 100 backup
""",
        sharing(4),
        down="a",
    ),
    Feature(
        "all backups together",
        WEB
        + """
    option allbackups
    server a $a check inter 100
    server b $b check inter 100 backup
    server c $c check inter 100 backup
""",
        sharing(4),
        down="a",
    ),
    Feature(
        "backups together no more",
        WEB
        + """
    no option allbackups
    server a $a check inter 100
    server b $b check inter 100 backup
    server c $c check inter 100 backup
""",
        sharing(4),
        down="a",
        defaults=DEFAULTS + "    option allbackups\n",
    ),
    Feature(
        "options that a server takes back",
        WEB
        + """
    default-server backup check inter 100 weight 2
    server a $a no-backup
    server b $b no-backup
    server c $c
""",
        sharing(4),
    ),
    Feature(
        "one source, many requests at once",
        WEB
        + """
    balance source
    server a $a
    server b $b
    server c $c
""",
        lambda stage: _one_server(stage),
    ),
    Feature(
        "a cookie that keeps clients",
        WEB
        + """
    cookie srv insert indirect nocache
    server a $a cookie 1
    server b $b cookie 2
    server c $c cookie 3
""",
        cookies,
    ),
    Feature(
        "a cookie that no server has a value for",
        WEB
        + """
    cookie srv insert indirect nocache
    server a $a
    server b $b
""",
        cookies,
    ),
    Feature(
        "a server with one place",
        WEB
        + """
    server a $a maxconn 1
""",
        full_server,
    ),
    Feature(
        "a queue that takes as long as connecting",
        """
defaults
    mode http
    timeout connect 300ms
    timeout client 20s
    timeout server 20s
"""
        + WEB
        + """
    server a $a maxconn 1
""",
        at_once(3, "/wait/1500"),
        defaults="",
    ),
    Feature(
        "a client that leaves the queue",
        WEB
        + """
    server a $a maxconn 1
""",
        gone_client,
        defaults=DEFAULTS + "    option abortonclose\n",
    ),
    Feature(
        "connections of one client each",
        WEB
        + """
    http-reuse never
    server a $a
""",
        own_connections,
    ),
    Feature(
        "a server that is gone",
        WEB
        + """
    option redispatch
    retries 2
    server a $a
    server b $b
""",
        lost_server,
    ),
    Feature(
        "no second attempt",
        WEB
        + """
    retries 0
    server a $a
""",
        lost_server,
    ),
    Feature(
        "sessions of a server that is found down",
        """
listen web
    mode tcp
    bind 127.0.0.1:$web
    server a $a check inter 100 on-marked-down shutdown-sessions
""",
        down_with_sessions,
    ),
    Feature(
        "sessions of a server that is found down may end",
        """
listen web
    mode tcp
    bind 127.0.0.1:$web
    server a $a check inter 100
""",
        down_with_sessions,
    ),
]


async def _one_server(stage: Stage) -> list[str]:
    """How many servers see 40 requests of one client."""
    answers = await asyncio.gather(*(stage.ask("/wait/300") for _ in range(40)))
    return [f"servers: {len(set(map(str, answers)))}"]
