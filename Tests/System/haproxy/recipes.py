"""Lines that are common in real files: rewrites, patterns, fixed responses, limits, TCP rules and ciphers."""

import asyncio
import socket
import ssl
from contextlib import suppress
from pathlib import Path

from haproxy.feature import Feature, Talk, asking
from haproxy.manual import keys, lines_of_clients, web
from haproxy.stage import Client, Stage

LIMIT = "stick-table type ip size 1k store http_req_rate(1h),conn_cur,conn_rate(1h)\n    "
TCP = "defaults\n    mode tcp\n    timeout connect 2s\n    timeout client 20s\n    timeout server 20s\n"


def seen(*targets: str, fields: str = "") -> Talk:
    """The responses, and the requests that servers get."""

    async def talk(stage: Stage) -> list[str]:
        told = []
        for target in targets:
            answer = await stage.ask(target, fields=fields)
            told.append(f"{target}: {answer.status} {answer.body} {answer.fields.get('x-a')} {answer.fields.get('server')}")
        for name, server in stage.servers.items():
            for request in server.requests:
                forwarded = sorted(request.fields.get("forwarded", "").replace('"', "").split(";"))
                told.append(f"{name}: {request.target} {request.fields['host']} {request.fields.get('x-a')} {forwarded}")
        return told

    return talk


def with_headers(*lines: str) -> Talk:
    """One request with each of these header lines."""

    async def talk(stage: Stage) -> list[str]:
        return [str(await stage.ask(fields=f"{line}\r\n")) for line in lines]

    return talk


async def three_connections(stage: Stage) -> list[str]:
    """Connections of one client that stay open."""
    told, clients = [], []
    for _ in range(3):
        try:
            clients.append(await stage.connect())
            told.append(await clients[-1].say("hello"))
        except ConnectionResetError:
            told.append("")
    for client in clients:
        client.close()
    return told


async def servers_used(stage: Stage) -> list[str]:
    """How many servers see the requests of one client."""
    return [f"servers: {len({str(await stage.ask()) for _ in range(6)})}"]


def client_hello(name: str, protocol: str) -> bytes:
    """The first bytes of a TLS client."""
    context, hello = ssl.create_default_context(), ssl.MemoryBIO()
    context.set_alpn_protocols([protocol])
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=name).do_handshake()
    return hello.read()


async def first_byte(stage: Stage, hello: bytes) -> str:
    """The name of the server that gets these bytes; empty if the connection is refused."""
    client = await stage.connect()
    client.writer.write(hello + b"\n")
    first = b""
    with suppress(ConnectionResetError):
        first = await client.reader.read(1)
    client.close()
    return first.decode()


async def hellos(stage: Stage) -> list[str]:
    """Which server gets a ClientHello with a name and a protocol."""
    clients = [("a.example", "h2"), ("a.example", "imap"), ("no.example", "h2")]
    return [f"{client}: {await first_byte(stage, client_hello(*client))}" for client in clients]


def handshake(port: int, name: str, ciphers: str) -> str:
    """The result of a TLS 1.2 handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, ssl.TLSVersion.TLSv1_2
    context.set_ciphers(ciphers)
    try:
        with socket.create_connection(("127.0.0.1", port)) as tcp, context.wrap_socket(tcp, server_hostname=name) as tls:
            is_first = b"first.example" in (tls.getpeercert(binary_form=True) or b"")
            return f"{tls.cipher()}, first certificate: {is_first}, ticket: {tls.session and tls.session.has_ticket}"
    except OSError:
        return "refused"


async def handshakes(stage: Stage) -> list[str]:
    """Clients with different names and ciphers."""
    clients = [("other.example", "ECDHE"), ("second.example", "AES128"), ("second.example", "CHACHA20")]
    return [await asyncio.to_thread(handshake, stage.ports["web"], *client) for client in clients]


async def header_names(stage: Stage) -> list[str]:
    """Which of the client's headers reach the server, and what the server learns about the client."""
    names = ["X-B3-Span", "My-X-B3-Span", "X-B3", "A-Token", "A-Tokens", "X-Debug-1", "X-Forwarded-Port"]
    fields = "".join(f"{name}: 1\r\n" for name in names) + "X-Forwarded-For: 192.0.2.7\r\nForwarded: for=192.0.2.7\r\n"
    answer = await stage.ask(fields=fields)
    got = stage.servers["a"].requests[0].fields
    forwarded = sorted(got.get("forwarded", "").replace('"', "").split(";"))
    return [
        f"{[name for name in names if name.lower() in got]} {answer.fields.get('server')} {got.get('x-b3-own')}",
        f"{got.get('x-forwarded-for')} {forwarded}",
    ]


def ask_with_certificate(port: int, file: str) -> None:
    """A request that also claims a certificate in its headers."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if file:
        context.load_cert_chain(file)
    with socket.create_connection(("127.0.0.1", port)) as tcp, context.wrap_socket(tcp) as tls:
        tls.sendall(b"GET / HTTP/1.1\r\nHost: a\r\nClient-Cert: mine\r\nClient-Cert-Chain: mine\r\n\r\n")
        tls.recv(1)


async def client_certificates(stage: Stage) -> list[str]:
    """What servers learn from clients with a certificate and a chain, with only a certificate, and without one."""
    Path("chain.pem").write_text(Path("certs/second.pem").read_text() + Path("certs/first.pem").read_text())
    for file in ("chain.pem", "certs/second.pem", ""):
        await asyncio.to_thread(ask_with_certificate, stage.ports["web"], file)
    got = [(one.fields.get("client-cert", ""), one.fields.get("client-cert-chain", "")) for one in stage.servers["a"].requests]
    assert [[len(value) > 100 for value in values] for values in got] == [[True, True], [True, False], [False, False]]
    return [str(got)]


async def repeated_header(stage: Stage) -> list[str]:
    """How many servers see the requests with one key."""
    answers = [await stage.ask(fields="X-User: ann\r\n") for _ in range(6)]
    return [f"servers: {len(set(map(str, answers)))}"]


async def application_cookie(stage: Stage) -> list[str]:
    """How many servers see a client that returns the cookies it was given."""
    first = await stage.ask()
    cookies = "; ".join(filter(None, ["sid=1", first.fields.get("set-cookie", "").partition(";")[0]]))
    answers = [first] + [await stage.ask(fields=f"Cookie: {cookies}\r\n") for _ in range(5)]
    return [f"servers: {len(set(map(str, answers)))}"]


async def same_session(stage: Stage) -> list[str]:
    """How many servers see a ClientHello that is repeated with its session ID."""
    hello = client_hello("a.example", "h2")
    return [f"servers: {len({await first_byte(stage, hello) for _ in range(4)})}"]


async def request_ids(stage: Stage) -> list[str]:
    """How many different IDs two requests get."""
    await asking("/", "/")(stage)
    return [str(len({request.fields["x-trace-id"] for request in stage.servers["a"].requests}))]


async def both_ports(stage: Stage) -> list[str]:
    """Which server gets the clients of each port. The servers listen on the same ports, at another address."""

    def name_port(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(f"{writer.get_extra_info('sockname')}\n".encode())
        writer.close()

    told = []
    for name in ("web", "other"):
        async with await asyncio.start_server(name_port, "127.0.0.2", stage.ports[name]):
            client = await stage.connect(name)
            told.append((await client.reader.readline()).decode())
            client.close()
    assert all("127.0.0.2" in line for line in told)
    return told


async def both_families(stage: Stage) -> list[str]:
    """What an IPv4 and an IPv6 client get."""
    told = []
    for address in ("127.0.0.1", "::1"):
        try:
            client = Client(*await asyncio.open_connection(address, stage.ports["web"]))
            told.append(await client.say("hello"))
            client.close()
        except ConnectionError:
            told.append("")
    return told


async def forwarded_clients(stage: Stage) -> list[str]:
    """How many servers see the requests that a proxy forwards for one client, and for many."""
    groups = [[f"198.51.100.{number}, 192.0.2.1" for number in range(30)], [f"192.0.2.{number}" for number in range(30)]]
    return [str(len({str(await stage.ask(fields=f"X-Forwarded-For: {one}\r\n")) for one in group})) for group in groups]


async def with_and_without_tls(stage: Stage) -> list[str]:
    """Which server gets a browser, and which a client of another protocol."""
    return [await first_byte(stage, first) for first in (client_hello("a.example", "h2"), b"SSH-2.0-client")]


FEATURES = [
    Feature(
        "headers removed by a part of their names",
        web(
            "http-request set-header X-Debug-2 1\n    http-request del-header x-b3- -m beg\n"
            "    http-request set-header X-B3-Own 1\n    http-request del-header -token -m end\n"
            "    http-request del-header debug -m sub\n    http-response del-header ^serv.* -m reg\n"
            "    http-request del-header x-forwarded-.* -m reg\n    option forwardfor\n    http-request del-header Forwarded"
        ),
        header_names,
    ),
    Feature(
        "a client's Forwarded header is replaced",
        web(
            "http-request del-header Forwarded\n    http-request del-header x-forwarded- -m beg\n"
            "    option forwarded proto host for"
        ),
        header_names,
        reference=web(
            "http-request del-header x-forwarded- -m beg\n"
            "    http-request set-header Forwarded for=%[src];proto=http;host=%[hdr(host)]"
        ),
    ),
    Feature(
        "client certificates in headers",
        web(
            "http-request del-header Client-Cert\n    http-request del-header Client-Cert-Chain\n"
            "    http-request set-header Client-Cert %[ssl_c_der,base64] if { ssl_c_used } { ssl_c_verify 0 }\n"
            "    http-request set-header Client-Cert-Chain %[ssl_c_chain_der,base64] if { ssl_c_used }"
        ).replace("$web", "$web ssl crt certs/ ca-file second.crt verify optional"),
        client_certificates,
    ),
    *(
        Feature(
            f"use-server, with {down or 'no server'} down",
            web("use_backend second unless { path /first }")
            + "    use-server c if { path_beg /c }\n    use-server d if { path /d } || { path /first }\n"
            + "    server c $c check weight 0\n    server d $d check weight 0\n",
            asking("/c", "/", "/d", "/first", "/c/1"),
            down=down,
        )
        for down in ("", "c")
    ),
    Feature(
        "stick on a header",
        web("use_backend second") + "    stick-table type string size 1k\n    stick on req.hdr(X-User)\n    server c $c\n",
        repeated_header,
    ),
    Feature(
        "stick on the application's cookie",
        web("use_backend second")
        + "    stick-table type string size 1k\n    stick on req.cook(sid)\n    stick store-response res.cook(sid)\n"
        + "    server c $c\n",
        application_cookie,
        reference=web("use_backend second").replace("$b", "$b cookie b") + "    cookie S insert\n    server c $c cookie c\n",
    ),
    Feature(
        "stick on the TLS session ID",
        web("tcp-request inspect-delay 5s\n    tcp-request content accept if { req.ssl_hello_type 1 }\n    use_backend second")
        + "    stick-table type binary len 32 size 1k\n    stick on req.payload_lv(43,1) if { req.ssl_hello_type 1 }\n"
        + "    server c $c\n",
        same_session,
        defaults=TCP,
    ),
    Feature(
        "a server name in a ClientHello",
        web(
            "tcp-request inspect-delay 5s\n    tcp-request content accept if { req.ssl_hello_type 1 }\n"
            "    use_backend second if { req.ssl_hello_type 1 } "
            r"{ req.ssl_sni -m reg -i ^(.+\.)?a\.example$$ }"
        ),
        hellos,
        defaults=TCP,
    ),
    Feature(
        "hosts in mode tcp",
        web(
            "tcp-request inspect-delay 5s\n    tcp-request content accept if HTTP\n"
            "    use_backend first if { hdr(host) a.example }\n    use_backend second if { hdr_beg(host) b. }"
        ).replace("    default_backend first\n", ""),
        asking("a.example/", "b.example/"),
        defaults=TCP,
    ),
    Feature(
        "passwords of a group",
        "userlist staff\n    group ops users one\n    user one insecure-password two\n    user two insecure-password two\n"
        + web("http-request auth unless { http_auth_group(staff) ops }"),
        with_headers("X-A: b", "Authorization: Basic b25lOnR3bw==", "Authorization: Basic dHdvOnR3bw=="),
        files={"staff-ops.htpasswd": "one:{PLAIN}two\n"},
    ),
    Feature("a UUID for each request", web("http-request set-header X-Trace-Id %[uuid()]"), request_ids),
    Feature(
        "a bind for HTTP/3",
        web("bind quic4@127.0.0.1:$web ssl crt certs/ alpn h3").replace("$web\n", "$web ssl crt certs/\n"),
        handshakes,
        differs="fall back to TCP",
        reference=web("").replace("$web", "$web ssl crt certs/"),
    ),
    Feature(
        "applications under sub-paths",
        web("use_backend git if { path_beg /git }\n    use_backend graph if { path /graph } or { path_beg /graph/ }")
        + r"""
backend git
    http-request replace-path /git\/?(.*) \/\1
    server c $c
backend graph
    http-request set-path %[path,regsub(^/graph/?,/)]
    server d $d
""",
        seen("/git", "/git/", "/git/a%2Fb?c=d", "/graph", "/graph/x?y", "/other"),
    ),
    Feature(
        "a backend's rewrite leaves other backends alone",
        web("use_backend second if { path_end .png }").replace("server a", "http-request set-path /v2%[path]\n    server a"),
        seen("/", "/a/b?c", "/a.png"),
    ),
    Feature("a rewrite with groups", web(r"http-request replace-path ^/u/([0-9]+)$$ /users/\1/view"), seen("/u/12?a", "/u/x")),
    Feature("a fixed path", web("http-request set-path /index.html if { path_end / }"), seen("/", "/a/?b", "/a")),
    Feature(
        "a new prefix, a new host, and variables",
        web(
            "http-request set-var(txn.path) path\n    http-request replace-value Host .* b.example\n"
            "    http-request add-header X-A old if { var(txn.path) -m beg /old }\n"
            r"    http-request replace-path ^/old/(.*) /new/\1"
        ),
        seen("/old/a", "/older", "/"),
    ),
    Feature(
        "obsolete directives",
        web(
            r"reqadd X-A:\ one if { hdr_cnt(x-a) eq 0 }"
            "\n    "
            r"reqrep ^([^\ :]*)\ /cam/(.*) \1\ /\2"
            "\n    "
            r"rspadd X-A:\ two"
            "\n    rspidel ^Server:.*"
        ),
        seen("/cam/a?b", "/"),
        reference=web(
            "http-request add-header X-A one if { hdr_cnt(x-a) eq 0 }\n"
            r"    http-request replace-path ^/cam/(.*) /\1"
            "\n    http-response add-header X-A two\n    http-response del-header Server"
        ),
    ),
    Feature(
        "option forwarded",
        web("option forwarded proto host for"),
        seen("/"),
        reference=web('http-request add-header Forwarded "proto=http;host=%[hdr(host)];for=%[src]"'),
    ),
    Feature(
        "fixed responses",
        web(
            'http-request return content-type text/plain string "all well" hdr X-A one if { path /up }\n'
            "    http-request deny deny_status 404 content-type text/html file gone.html if { path /gone }"
        ),
        seen("/up", "/gone", "/"),
        files={"gone.html": "<p>Gone"},
    ),
    Feature(
        "regular expressions on paths and hosts",
        web(
            "http-request deny if { path_reg ^/u/[0-9]+$$ }\n    use_backend second if { path_beg -i /javascript }\n"
            "    use_backend second if { hdr_reg(host) -i ^s[0-9]+\\. } or { hdr_dom(host) -i www }"
        ),
        asking("/u/12", "/u/x", "/JavaScript/a", "/java", "S1.example/", "s.example/", "a.www.example/", "wwww.example/"),
    ),
    Feature("the case of a header's value", web("http-request deny unless { hdr(x-key) Secret }"), keys),
    Feature(
        "cookies and missing headers",
        web("http-request deny if { hdr_cnt(cookie) eq 0 }\n    use_backend second if { req.cook(SID) -m end b1 }"),
        with_headers("X-A: b", "Cookie: SID=xb1", "Cookie: a=b; SID=b1; c=d", "Cookie: sid=b1", "Cookie: SID=x; c=b1"),
    ),
    Feature(
        "a limit on requests",
        web(
            f"{LIMIT}http-request track-sc0 src if {{ path /login }}\n"
            "    http-request deny deny_status 429 if { sc_http_req_rate(0) gt 2 }"
        ),
        asking("/login", "/", "/login", "/login", "/"),
    ),
    *(
        Feature(
            f"a limit on {counter}",
            web(f"{LIMIT}tcp-request connection track-sc1 src\n    tcp-request connection reject if {{ {counter} ge 3 }}"),
            three_connections,
            defaults=TCP,
        )
        for counter in ("sc1_conn_cur", "src_conn_rate")
    ),
    *(
        Feature(
            f"stick on {key}",
            web("use_backend second") + f"    stick-table type ip size 1\n    stick on {key}\n    server c $c\n",
            servers_used,
        )
        for key in ("src", "dst")
    ),
    Feature(
        "TCP rules with a list of addresses",
        web("tcp-request connection reject unless { src -f ours.lst }\n    use_backend second if { src 127.0.0.0/8 }"),
        lines_of_clients,
        defaults=TCP,
        files={"ours.lst": "# ours\n10.0.0.0/8\n127.0.0.1\n"},
    ),
    Feature(
        "TCP rules on names and protocols",
        web(
            "tcp-request inspect-delay 5s\n    tcp-request content reject if { req.ssl_sni -i no.example }\n"
            "    use_backend second if { req.ssl_alpn imap }"
        ),
        hellos,
        defaults=TCP,
    ),
    Feature(
        "passwords",
        "userlist staff\n    user one insecure-password two\n" + web("http-request auth realm Staff unless { http_auth(staff) }"),
        with_headers("X-A: b", "Authorization: Basic b25lOnR3bw==", "Authorization: Basic b25lOm9uZQ=="),
        files={"staff.htpasswd": "one:{PLAIN}two\n"},
    ),
    *(
        Feature(
            f"methods in any case: {test}",
            web(f"http-request deny if {{ {test} }}"),
            asking("PURGE /", "purge /", "Purge /", "TRACE /", "trace /", "PROPFIND /", "POST /", "/"),
            lost="lower-case letters",
            is_same=True,
        )
        for test in ("method -i purge trace", "method -m str -i purge trace")
    ),
    Feature(
        "a frontend changes responses after its backends",
        web("http-response set-header X-A front\n    http-response del-header Server\n    use_backend second if { path /b }")
        .replace("server a", "http-response set-header X-A first\n    http-response add-header Server first\n    server a")
        .replace("server b", "http-response set-header Server b\n    server b"),
        seen("/", "/b"),
    ),
    Feature(
        "a backend changes a response after its frontend",
        web("http-response set-header X-A front").replace("server a", "http-after-response set-header X-A last\n    server a"),
        seen("/"),
        differs="its rules run last",
    ),
    *(
        Feature(f"an IPv4 client and src {pattern}", web(f"http-request deny if {{ src {pattern} }}"), asking("/"), files=files)
        for pattern, files in [("::ffff:127.0.0.0/120", {}), ("::/0", {}), ("-f all.lst", {"all.lst": "::/0\n"})]
    ),
    *(
        Feature(
            f"a client without TLS: {name}",
            web(f"tcp-request inspect-delay 100ms\n    {lines}"),
            lines_of_clients,
            defaults=TCP,
            lost="can't tell TLS",
            is_same=True,
        )
        for name, lines in [
            ("reject", "tcp-request content reject if !{ req_ssl_hello_type 1 }"),
            ("accept", "tcp-request content accept if { req.ssl_hello_type 1 }\n    tcp-request content reject"),
        ]
    ),
    Feature(
        "monitor-uri for a rejected client",
        web("monitor-uri /up\n    tcp-request content reject unless { src 127.0.0.5 }"),
        asking("/up"),
        differs="403 instead of a closed connection",
    ),
    Feature(
        "a denied parameter",
        web("http-request deny if { urlp(debug) 1 }"),
        asking("/?debug=1", "/?a=1&debug=1", "/?a=1;debug=1", "/?debug=2"),
    ),
    Feature(
        "a backend's headers stay off the frontend's own responses",
        web(
            'http-request return content-type text/plain string "all well" if { path /up }\n'
            "    http-request deny content-type text/plain string no if { path /no }"
        ).replace("server a", "http-response set-header X-A first\n    server a"),
        seen("/up", "/no", "/"),
    ),
    Feature(
        "a rewrite that also matches outside its prefix",
        web(r"http-request replace-path /admin(.*) /gone\1"),
        seen("/admin", "/admin/a%2Fb?c", "/administrator", "/x/admin/y?z", "/other"),
    ),
    *(
        Feature(
            f"a range of ports and a server without a port, with {selection}",
            f"frontend web\n    bind 127.0.0.1:$web-$other\n    {selection} same\nbackend same\n    server a 127.0.0.2\n",
            both_ports,
            defaults=TCP,
        )
        for selection in ("default_backend", "use_backend")
    ),
    Feature("only IPv6 clients", web("").replace("127.0.0.1:$web", ":::$web v6only"), both_families, defaults=TCP),
    Feature(
        "the client's address from X-Forwarded-For",
        web("http-request set-src hdr(x-forwarded-for)\n    use_backend second") + "    balance source\n    server c $c\n",
        forwarded_clients,
    ),
    Feature(
        "a backend for TLS clients",
        web(
            "tcp-request inspect-delay 5s\n    tcp-request content accept if { req.len gt 0 }\n"
            "    use_backend second if { req.ssl_hello_type 1 }"
        ),
        with_and_without_tls,
        defaults=TCP,
        lost="offer h2 or http/1.1",
        is_same=True,
    ),
    Feature(
        "ciphers, tickets and a directory of certificates",
        "global\n    ssl-default-bind-ciphers ECDH+AES256+AESGCM:ECDH+AESGCM\n    ssl-default-bind-options no-tls-tickets\n"
        + web("").replace("$web", "$web ssl crt certs/"),
        handshakes,
    ),
]
