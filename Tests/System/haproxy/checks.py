"""Which servers are taken for up, and what their checks ask for."""

from haproxy.feature import DEFAULTS, Feature, sharing
from haproxy.stage import Stage, eventually

WEB = """
frontend web
    bind 127.0.0.1:$web
    default_backend app
backend app
    timeout check 5s
"""


async def first_check(stage: Stage) -> list[str]:
    """What a server is asked, and whether that keeps it in service."""
    server = stage.servers["a"]
    await eventually(lambda: bool(server.checks), "a check")
    check = server.checks[-1]
    asked = [check.method, check.target, check.fields.get("authorization", ""), check.fields.get("x-from", "")]
    await stage.settled("a", is_up=True)
    return [" ".join(asked), str(await stage.ask())]


async def checked_elsewhere(stage: Stage) -> list[str]:
    """The servers are judged by what another port answers."""
    told = [str(await stage.ask())]
    stage.servers["d"].health = 500
    await stage.settled("a", is_up=False)
    return [*told, str(await stage.ask())]


FEATURES = [
    Feature(
        "tcp-check lines in defaults",
        """
    option tcp-check
    tcp-check send "GET /health HTTP/1.0\\r\\n\\r\\n"
    tcp-check expect string " 200 "
listen web
    bind 127.0.0.1:$web
    server a $a check inter 200ms
    server b $b check inter 200ms
""",
        sharing(4),
        health="a=500",
    ),
    Feature(
        "a server whose check fails gets nothing",
        WEB
        + """
    option httpchk GET /health
    server a $a check inter 100
    server b $b check inter 100
    server c $c check inter 100
""",
        sharing(6),
        health="a=500 b=404",
    ),
    Feature(
        "what a check sends",
        WEB
        + """
    option httpchk
    http-check send meth GET uri /health hdr Authorization "Basic dXNlcjpwYXNz" hdr X-From balancer
    server a $a check inter 100
""",
        first_check,
    ),
    Feature(
        "a request of the old form",
        WEB
        + """
    option httpchk GET /health HTTP/1.1\\r\\nHost:\\ www.example\\r\\nX-From:\\ balancer
    server a $a check inter 100
""",
        first_check,
    ),
    Feature(
        "statuses that a check expects",
        WEB
        + """
    option httpchk GET /health
    http-check expect rstatus ^40[13]
    server a $a check inter 100
    server b $b check inter 100
    server c $c check inter 100
""",
        sharing(6),
        health="a=401 b=404",
    ),
    Feature(
        "statuses that a check doesn't expect",
        WEB
        + """
    option httpchk GET /health
    http-check expect ! rstatus ^5
    server a $a check inter 100
    server b $b check inter 100
""",
        sharing(4),
        health="a=404 b=503",
    ),
    Feature(
        "text that a check expects",
        WEB
        + """
    option httpchk GET /health
    http-check expect string a
    server a $a check inter 100
    server b $b check inter 100
""",
        sharing(4),
        health="a=500",
    ),
    Feature(
        "http-check before option httpchk",
        WEB
        + """
    http-check expect status 204
    option httpchk GET /health
    server a $a check inter 100
    server b $b check inter 100
""",
        sharing(4),
        health="b=204",
    ),
    Feature(
        "http-check without option httpchk",
        WEB
        + """
    http-check expect status 204
    server a $a check inter 100
""",
        sharing(2),
    ),
    Feature(
        "a section's own kind of check",
        """
frontend web
    bind 127.0.0.1:$web
    default_backend app
backend app
    option tcp-check
    server a $a check inter 100
""",
        sharing(2),
        health="a=500",
        defaults=DEFAULTS + "    option httpchk GET /health\n",
    ),
    Feature(
        "a check of another port",
        WEB
        + """
    option httpchk GET /health
    server a $a check inter 100 port $portd
""",
        checked_elsewhere,
        fails_open=True,
    ),
    Feature(
        "a check that takes longer than the interval",
        WEB
        + """
    timeout check 2s
    option httpchk GET /health
    server a $a check inter 100
""",
        sharing(2),
        health="a=200/400",
    ),
    Feature(
        "servers without a check",
        WEB
        + """
    option httpchk GET /health
    server a $a
    server b $b
""",
        sharing(4),
        health="a=500",
    ),
    Feature(
        "a check in another protocol",
        WEB
        + """
    option pgsql-check user monitor
    server a $a check inter 100
""",
        sharing(2),
    ),
    Feature(
        "a check over TLS, as its own line says",
        WEB
        + """
    option httpchk
    http-check connect ssl
    http-check send meth GET uri /health
    server a $a check verify none inter 100
""",
        sharing(2),
        fails_open=True,
    ),
    Feature(
        "a check over TLS",
        WEB
        + """
    option httpchk GET /health
    server a $a check check-ssl verify none inter 100
""",
        sharing(2),
        fails_open=True,
    ),
]
