"""What servers are told about clients, clients about servers, and how long both may take."""

import asyncio

from haproxy.feature import DEFAULTS, Feature, asking
from haproxy.stage import Stage

WEB = """
frontend web
    bind 127.0.0.1:$web
    default_backend app
backend app
    server a $a
"""


async def forwarded(stage: Stage) -> list[str]:
    """Behind a proxy that ends TLS."""
    await stage.ask(fields="X-Forwarded-Proto: https\r\nX-Forwarded-For: 192.0.2.7\r\n")
    got = stage.servers["a"].requests[0].fields
    return [f"{name}: {got.get(name, '')}" for name in ("x-forwarded-proto", "x-forwarded-for")]


async def named_client(stage: Stage) -> list[str]:
    """Without a proxy in front."""
    await stage.ask()
    return [stage.servers["a"].requests[0].fields.get("x-forwarded-for", "nobody")]


async def server_field(stage: Stage) -> list[str]:
    """Whether clients see what the server calls itself."""
    return [(await stage.ask()).fields.get("server", "hidden")]


async def own_page(stage: Stage) -> list[str]:
    """What clients get instead of the proxy's own text."""
    got = await stage.ask()
    return [str(got), got.fields.get("content-type", "no type"), got.body]


async def large_head(stage: Stage) -> list[str]:
    """A head that needs a larger buffer than usual."""
    return [str(await stage.ask(fields=f"X-Long: {'x' * 24_000}\r\n"))]


async def added_field(stage: Stage) -> list[str]:
    """Fields that haproxy writes."""
    await stage.ask()
    return [stage.servers["a"].requests[0].fields.get("x-site", "none")]


async def unfinished_head(stage: Stage) -> list[str]:
    """A client that begins a request and says no more."""
    client = await stage.connect()
    client.writer.write(b"GET / HTTP/1.1\r\n")
    answer = (await client.reader.readline()).split(b" ")
    client.close()
    return [answer[1].decode() if len(answer) > 1 else "closed"]


async def idle_client(stage: Stage) -> list[str]:
    """A client that keeps its connection and asks for nothing more."""
    client = await stage.connect()
    told = str(await client.ask())
    seconds = await client.ended_after()
    return [told, "in time" if 0.4 < seconds < 10 else f"after {seconds:.1f} s"]


async def silence(stage: Stage) -> list[str]:
    """A TCP connection on which nothing moves, and one on which something does."""
    idle, busy = await stage.connect(), await stage.connect()
    told = [await busy.say("one")]
    ended = asyncio.ensure_future(idle.ended_after())
    while not ended.done():
        await busy.say("more")
        await asyncio.sleep(0.1)
    told += [await busy.say("two"), "in time" if 0.5 < ended.result() < 10 else f"after {ended.result():.1f} s"]
    busy.close()
    return told


async def half_close(stage: Stage) -> list[str]:
    """A client that has said all, and waits."""
    client = await stage.connect()
    client.writer.write(b"wait 700\n")
    client.writer.write_eof()
    line = await client.reader.readline()
    client.close()
    return [line.decode().strip()]


async def proxy_header(stage: Stage) -> list[str]:
    """Whether the server's connections begin with a PROXY header."""
    answer = await stage.ask()
    return [str(answer), f"headers: {stage.servers['a'].streams.count(b'PROXY') > 0}"]


FEATURES = [
    Feature("a proxy in front says https", WEB, forwarded),
    Feature("a proxy in front, and option forwardfor", WEB, forwarded, defaults=DEFAULTS + "    option forwardfor\n"),
    Feature("nobody is named without option forwardfor", WEB, named_client),
    Feature("option forwardfor", WEB, named_client, defaults=DEFAULTS + "    option forwardfor\n"),
    Feature("servers' names pass", WEB, server_field),
    Feature(
        "a page of the site's own for errors",
        WEB.replace("default_backend", "errorfile 503 busy.http\n    default_backend"),
        own_page,
        down="a",
        files={"busy.http": "HTTP/1.0 503 Busy\r\nContent-Length: 11\r\nContent-Type: text/plain\r\n\r\nBack soon.\n"},
    ),
    Feature(
        "a backend's own page for errors",
        WEB + "    errorfile 503 busy.http\n",
        own_page,
        down="a",
        defaults=DEFAULTS + "    errorfile 503 usual.http\n",
        files={
            "busy.http": "HTTP/1.0 503 Busy\r\nContent-Length: 11\r\nContent-Type: text/plain\r\n\r\nBack soon.\n",
            "usual.http": "HTTP/1.0 503 Busy\r\nContent-Length: 6\r\nContent-Type: text/plain\r\n\r\nUsual\n",
        },
    ),
    Feature("servers' names are removed", WEB + "    http-response del-header Server\n", server_field),
    Feature(
        "fields that haproxy writes",
        WEB + "    http-request set-header X-Site one\n",
        added_field,
    ),
    Feature(
        "redirects",
        WEB + "    http-request redirect location /new if { path /old }\n",
        asking("/old", "/"),
    ),
    Feature("large heads", WEB, large_head, defaults="global\n    tune.bufsize 65536\n" + DEFAULTS),
    Feature("PROXY headers for servers", WEB.replace("$a", "$a send-proxy"), proxy_header),
    Feature(
        "a server that takes too long",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend reports if { path_beg /wait/900/ }
    default_backend app
backend app
    timeout server 300ms
    server a $a
backend reports
    server b $b
""",
        asking("/wait/800/", "/wait/900/", "/"),
    ),
    Feature("no timeouts", WEB, asking("/wait/1500"), defaults="defaults\n    mode http\n"),
    Feature("a head that doesn't end", WEB, unfinished_head, defaults=DEFAULTS + "    timeout http-request 500ms\n"),
    Feature("clients that keep their connections", WEB, idle_client, defaults=DEFAULTS + "    timeout http-keep-alive 500ms\n"),
    Feature(
        "TCP connections on which nothing moves",
        """
listen web
    mode tcp
    bind 127.0.0.1:$web
    timeout client 1s
    timeout server 1m
    server a $a
""",
        silence,
    ),
    Feature(
        "a client that has said all",
        """
listen web
    mode tcp
    bind 127.0.0.1:$web
    server a $a
""",
        half_close,
    ),
]
