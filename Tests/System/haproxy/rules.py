"""Which backend gets a request."""

from haproxy.feature import Feature, asking
from haproxy.stage import Stage

BACKENDS = """
backend first
    server a $a check inter 100
backend second
    server b $b check inter 100
backend third
    server c $c check inter 100
"""


async def hosts_with_ports(stage: Stage) -> list[str]:
    """Two sites that differ in their ports alone."""
    answers = [await stage.ask(host=host) for host in ("one.example:8081", "one.example:8082", "two.example")]
    return [str(answer) for answer in answers]


async def forged_address(stage: Stage) -> list[str]:
    """A client that names another address than its own."""
    return [str(await stage.ask()), str(await stage.ask(fields="X-Forwarded-For: 192.0.2.7\r\n"))]


async def user_agents(stage: Stage) -> list[str]:
    return [str(await stage.ask(fields=f"User-Agent: {agent}\r\n")) for agent in ("sqlmap 1.7", "sqlmap/1.7", "nikto")]


FEATURES = [
    Feature(
        "the first rule that fits decides",
        """
frontend web
    bind 127.0.0.1:$web
    acl shop hdr(host) -i shop.example
    use_backend second if shop { path_beg /basket/ }
    use_backend first if shop or { path_beg /static/ }
    default_backend third
"""
        + BACKENDS,
        asking("shop.example/basket/1", "shop.example/", "SHOP.example/static/", "/static/x.css", "/basket/1", "/"),
    ),
    Feature(
        "use_backend without a condition comes before default_backend",
        """
frontend web
    bind 127.0.0.1:$web
    default_backend first
    use_backend third if { path_beg /three/ }
    use_backend second
    use_backend first if { path_beg /never/ }
"""
        + BACKENDS,
        asking("/", "/three/", "/never/"),
    ),
    Feature(
        "default_backend comes before a listen's own servers",
        """
listen web
    bind 127.0.0.1:$web
    default_backend first
    server b $b check inter 100
"""
        + BACKENDS,
        asking("/"),
    ),
    Feature(
        "no rule fits, and there is no default_backend",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { path_beg /one/ }
"""
        + BACKENDS,
        asking("/one/", "/two/"),
    ),
    Feature(
        "outsiders don't get to what a rule kept them out of",
        """
frontend web
    bind 127.0.0.1:$web
    acl internal src 10.0.0.0/8
    use_backend first if { path_beg /admin/ } !internal
    use_backend second if { path_beg /admin/ }
    default_backend third
"""
        + BACKENDS,
        asking("/admin/", "/"),
    ),
    Feature(
        "a site for insiders alone",
        """
frontend web
    bind 127.0.0.1:$web
    acl internal src 10.0.0.0/8
    use_backend first unless internal
    default_backend second
"""
        + BACKENDS,
        asking("/", "/any"),
    ),
    Feature(
        "all but some paths",
        """
frontend web
    bind 127.0.0.1:$web
    acl open path_beg /open/
    use_backend first if !open
    default_backend second
"""
        + BACKENDS,
        asking("/open/1", "/", "/other"),
    ),
    Feature(
        "refused paths",
        """
frontend web
    bind 127.0.0.1:$web
    http-request deny deny_status 503 if { path_beg /.git/ } or { path_beg /private/ }
    default_backend first
"""
        + BACKENDS,
        asking("/.git/config", "/private/", "/git"),
    ),
    Feature(
        "refused outsiders",
        """
frontend web
    bind 127.0.0.1:$web
    acl internal src 10.0.0.0/8
    http-request deny deny_status 503 if { path_beg /admin/ } !internal
    default_backend first
"""
        + BACKENDS,
        asking("/admin/", "/"),
    ),
    Feature(
        "endings of paths",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { path_end .png }
    default_backend second
"""
        + BACKENDS,
        asking("/a.png", "/a"),
    ),
    Feature(
        "a beginning within a segment",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { path_beg /api }
    default_backend second
"""
        + BACKENDS,
        asking("/api", "/api/1", "/apis"),
    ),
    Feature(
        "names below a domain",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { hdr_end(host) -i .shop.example }
    use_backend second if { hdr(host),field(1,:) -i shop.example }
    default_backend third
"""
        + BACKENDS,
        asking("a.b.shop.example/", "shop.example/", "shop.example:8080/", "myshop.example/"),
    ),
    Feature(
        "hosts that differ in the port only",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { hdr(host) one.example:8081 }
    use_backend second if { hdr(host) one.example:8082 }
    default_backend third
"""
        + BACKENDS,
        hosts_with_ports,
    ),
    Feature(
        "long names that begin alike",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend a-very-long-name-for-the-servers-of-the-customers-in-the-region-north if { path_beg /north/ }
    default_backend a-very-long-name-for-the-servers-of-the-customers-in-the-region-south
backend a-very-long-name-for-the-servers-of-the-customers-in-the-region-north
    server a $a
backend a-very-long-name-for-the-servers-of-the-customers-in-the-region-south
    server b $b
""",
        asking("/north/", "/"),
    ),
    Feature(
        "one port for all addresses beside one for a single address",
        """
frontend web
    bind *:$web
    bind 127.0.0.1:$web
    default_backend first
frontend other
    bind 127.0.0.1:$other name ssl
    default_backend second
"""
        + BACKENDS,
        asking("/"),
    ),
    Feature(
        "a map of hosts, and a list of paths",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { path_beg -f paths.lst }
    use_backend %[req.hdr(host),lower,map(hosts.map,third)]
    default_backend first
"""
        + BACKENDS,
        asking("/one/", "shop.example/two/", "SHOP.example/", "other.example/"),
        files={"paths.lst": "/one/\n/two/\n", "hosts.map": "# sites\nshop.example second\n"},
    ),
    Feature(
        "lists whose patterns end with a space",
        """
frontend web
    bind 127.0.0.1:$web
    http-request deny if { hdr_sub(user-agent) -i -f agents.lst } || { path_beg -f paths.lst }
    default_backend first
"""
        + BACKENDS,
        user_agents,
        files={"agents.lst": "sqlmap \nnikto\n", "paths.lst": "/ \n/admin\n"},
    ),
    Feature(
        "a backend that is made from the request",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend %[req.hdr(x-part)]
    default_backend second
"""
        + BACKENDS,
        asking("/"),
        lost="use_backend %[",
    ),
    Feature(
        "a path in another case, and a key that isn't the right one",
        """
frontend web
    bind 127.0.0.1:$web
    http-request deny if { path_beg -i /admin }
    http-request deny unless { hdr(x-key) Secret } or { path_beg /open/ }
    default_backend first
"""
        + BACKENDS,
        asking("/admin/", "/ADMIN/", "/open/", "/"),
    ),
    Feature(
        "an address that a client only claims to have",
        """
frontend web
    bind 127.0.0.1:$web
    http-request deny unless { src 192.0.2.7 }
    default_backend first
"""
        + BACKENDS,
        forged_address,
    ),
    Feature(
        "rules of backends, in haproxy's order",
        """
frontend web
    bind 127.0.0.1:$web
    redirect location /late if { path_beg /one/ }
    http-request deny if { path /one/no }
    use_backend guarded if { path_beg /two/ }
    default_backend first
backend guarded
    http-request deny if { path_end .bak }
    redirect location /moved if { path /two/old }
    server d $d check inter 100
"""
        + BACKENDS,
        asking("/one/no", "/one/x", "/two/a.bak", "/two/old", "/two/", "/a.bak"),
    ),
    Feature(
        "dot segments don't lead past a backend's guard",
        """
frontend web
    bind 127.0.0.1:$web
    use_backend first if { path_beg /open }
    default_backend guarded
backend guarded
    http-request deny deny_status 400 unless { src 10.0.0.0/8 }
    server a $a check inter 100
"""
        + BACKENDS,
        asking("/open/x", "/admin/x", "/admin/../open/x"),
    ),
    Feature(
        "regular expressions that are lists",
        r"""
frontend web
    bind 127.0.0.1:$web
    use_backend second if { path_reg -i \.(png|css)$$ }
    use_backend third if { path_reg ^/(v1|v2)(/|$$) }
    default_backend first
"""
        + BACKENDS,
        asking("/a.PNG", "/v1", "/v2/x", "/v10", "/x/v1"),
    ),
    Feature(
        "other answers than a server's",
        """
frontend web
    bind 127.0.0.1:$web
    acl internal src 10.0.0.0/8
    http-request deny if { path_beg /admin } !internal
    http-request deny deny_status 404 if { path_end .bak }
    http-request return status 200 if METH_OPTIONS
    redirect location /new code 301 if { path /old }
    redirect prefix https://www.shop.example if { hdr(host) -i shop.example }
    http-request redirect scheme https code 307 if { path_beg /secret/ } !{ ssl_fc }
    default_backend first
"""
        + BACKENDS,
        asking(
            "/admin/",
            "/administrators",
            "/a.bak",
            "OPTIONS /",
            "/old",
            "/old/er",
            "SHOP.example/a?b=c",
            "/secret/x?y",
            "/",
        ),
    ),
    Feature(
        "backends by more than host and path",
        """
frontend web
    bind 127.0.0.1:$web
    acl static path_end .png .css
    acl bots hdr_sub(user-agent) -i bot
    use_backend first if static !bots
    use_backend second if METH_POST or { path_beg /upload }
    use_backend third if { urlp(version) 2 }
    default_backend first
"""
        + BACKENDS,
        asking("/a.png", "POST /", "/uploads", "/?version=2", "/?version=3", "/"),
    ),
]
