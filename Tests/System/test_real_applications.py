"""Django, PHP behind Apache, BIND and rsyslog get what they rely on from a proxy, before and after a handover."""

import http.client
import socket
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from harness import SERVERS, VIP, wait
from harness.kernel import route_replies
from harness.network import TIMEOUT

pytestmark = pytest.mark.slow
APACHE_MODULES = Path("/usr/lib/apache2/modules")
PHP_MODULE = max(APACHE_MODULES.glob("libphp*.so"), default=None)

DJANGO = """
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
urlpatterns = [path("", lambda request: HttpResponse(str(len(request.body))))]
application = get_wsgi_application()
"""

PHP = """<?php
session_start(["save_path" => __DIR__ . "/sessions"]);
setcookie("theme", "dark", 0, "/");
echo $_SESSION["visits"] = ($_SESSION["visits"] ?? 0) + 1;
"""


@pytest.fixture(autouse=True)
def patient(cluster):
    cluster.lengthen_lease()


def before_and_after_a_handover(cluster):
    yield
    cluster.handover(cluster.standbys()[0])
    yield


def connect(cluster):
    connection = http.client.HTTPConnection(VIP, timeout=TIMEOUT)
    with cluster.client.entered():
        connection.connect()
    return closing(connection)


def fetch(cluster, target="/", body=None, **headers):
    """Sends a list of byte strings in chunks. Returns the response, with its body in `text`."""
    with connect(cluster) as connection:
        connection.request("GET" if body is None else "POST", target, body, headers)
        response = connection.getresponse()
        response.text = response.read().decode()
        return response


def start_gunicorn(cluster):
    (cluster.folder / "shop.py").write_text(DJANGO)
    return cluster.servers.spawn("gunicorn", "/usr/bin/gunicorn", "--chdir", cluster.folder, "-b", f"{SERVERS}:8000", "shop")


@pytest.mark.needs("/usr/bin/gunicorn", "/usr/bin/django-admin")
def test_django_under_gunicorn(cluster):
    gunicorn = start_gunicorn(cluster)
    backend = {"name": "api", "servers": [f"{SERVERS}:8000"]}
    cluster.start(backends=[backend], timeouts={"drain": "2m", "client": "2m"})
    assert fetch(cluster, body=[bytes(1_000)]).text == "0", "Django ignores a body without a length"
    keys = {"bufferBody": "1MiB", "limits": {"requestBody": "1MiB"}, "waitForServer": "2m"}
    cluster.owner().apply("--yes", "--no-canary", backends=[backend | keys]).expect()
    with ExitStack() as stack:
        # Without bufferBody, one of these would occupy the only worker.
        slow = [stack.enter_context(connect(cluster)) for _ in range(2)]
        for upload in slow:
            upload.request("POST", "/", bytes(50_000), {"Content-Length": 100_000})
        for _ in before_and_after_a_handover(cluster):
            assert fetch(cluster, body=[bytes(1_000)] * 100).text == "100000"
            assert fetch(cluster, body=[bytes(1 << 20), b"!"]).status == 413
        for upload in slow:
            upload.send(bytes(50_000))
            assert upload.getresponse().read() == b"100000"
    gunicorn.stop()
    with ThreadPoolExecutor() as pool:
        order = pool.submit(fetch, cluster, body=[bytes(100_000)])
        wait("the outage", lambda: cluster.owner().reports("wait for a server"))
        cluster.handover(cluster.standbys()[0])
        start_gunicorn(cluster)
        assert order.result().text == "100000"


@pytest.fixture
def documents():
    """Apache switches to a user who can't enter pytest's directories."""
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        for folder, mode in {root: 0o755, root / "cart": 0o755, root / "cart/sessions": 0o777}.items():
            folder.mkdir(exist_ok=True)
            folder.chmod(mode)
        (root / "cart/index.php").write_text(PHP)
        (root / "cart/index.php").chmod(0o644)
        yield root


@pytest.mark.needs("apache2")
@pytest.mark.skipif(not PHP_MODULE, reason="needs libapache2-mod-php")
def test_php_behind_apache_under_a_sub_path(cluster, documents):
    modules = [f"LoadModule {name}_module {APACHE_MODULES}/mod_{name}.so" for name in ("mpm_prefork", "authz_core", "dir")]
    lines = [
        *modules,
        f"LoadModule php_module {PHP_MODULE}",
        *(f"Listen {SERVERS}:8080", f"ServerName {SERVERS}:8080", "UseCanonicalName On", "User nobody", "Group nogroup"),
        *(f"PidFile {cluster.folder}/apache.pid", f"ErrorLog {cluster.folder}/errors.log", f"DocumentRoot {documents}"),
        *("DirectoryIndex index.php", "<Files *.php>", "SetHandler application/x-httpd-php", "</Files>"),
    ]
    (cluster.folder / "apache.conf").write_text("\n".join(lines) + "\n")
    cluster.servers.spawn("apache", "apache2", "-D", "FOREGROUND", "-f", cluster.folder / "apache.conf")
    cookies = {"Set-Cookie": {"; path=/": "; path=/shop/", "^(PHPSESSID=.*)$": "{1}; HttpOnly"}}
    rule = {"path": "/shop", "stripPath": "/shop", "rewriteLocation": True, "replaceResponseHeaders": cookies}
    cluster.start(backends=[{"name": "api", "servers": [f"{SERVERS}:8080"], "rules": [rule]}])
    assert fetch(cluster, "/cart").getheader("Location") == "/cart/", "Apache names its own address, which is removed by default"
    for _ in before_and_after_a_handover(cluster):
        assert fetch(cluster, "/shop/cart?a=b").getheader("Location") == "/shop/cart/?a=b"
        session, theme = fetch(cluster, "/shop/cart/").headers.get_all("Set-Cookie")
        assert session.endswith("; path=/shop/; HttpOnly") and theme == "theme=dark; path=/shop/"
        assert fetch(cluster, "/shop/cart/", Cookie=session.partition(";")[0]).text == "2"


def start_keeping_source(cluster, server, port):
    kernel = {"port": port, "forward": "kernel", "keepSource": True, "backend": "app"}
    route_replies(server, port, {VIP: [node.address for node in cluster.add_nodes()]})
    cluster.start(
        frontends=[{"name": mode, "mode": mode} | kernel for mode in ("tcp", "udp")],
        backends=[{"name": "app", "servers": [f"{server.address}:{port}"]}],
    )


@pytest.mark.needs("named", "dig", "nft")
def test_bind_chooses_its_view_by_the_client(cluster):
    server, clients = cluster.servers, {"office": cluster.client, "guest": cluster.host("guest", "10.80.0.51")}
    options = "recursion no; notify no; dnssec-validation no; pid-file none; session-keyfile none;"
    lines = [f'options {{ directory "{cluster.folder}"; {options} }}; controls {{ }};']
    for name, host in clients.items():
        lines.append(
            f'view {name} {{ match-clients {{ {host.address}; }}; zone shop.test {{ type primary; file "{name}"; }}; }};'
        )
        (cluster.folder / name).write_text(f"$TTL 60\n@ SOA ns.test. ops 1 1d 1d 7d 60\n@ NS ns.test.\n@ TXT {name}\n")
    (cluster.folder / "named.conf").write_text("\n".join(lines))
    server.spawn("named", "named", "-g", "-4", "-n", "1", "-c", cluster.folder / "named.conf").wait_for("all zones loaded")
    start_keeping_source(cluster, server, 53)
    wait("a first response", lambda: "office" in cluster.client.run("dig", f"@{VIP}", "+short", "shop.test", "TXT").out)
    for _ in before_and_after_a_handover(cluster):
        for name, host in clients.items():
            for transport in ("+notcp", "+tcp"):
                host.run("dig", f"@{VIP}", "+short", transport, "shop.test", "TXT").expect(name)


@pytest.mark.needs("rsyslogd", "nft")
def test_rsyslog_records_the_sender(cluster):
    file, lines = cluster.folder / "messages", []
    for kind in ("imudp", "imtcp"):
        lines.append(f'module(load="{kind}") input(type="{kind}" port="514")')
    lines.append('template(name="line" type="string" string="%fromhost-ip%%msg%\\n")')
    lines.append(f'global(net.enableDNS="off") action(type="omfile" file="{file}" template="line")')
    (cluster.folder / "rsyslog.conf").write_text("\n".join(lines))
    file.touch()
    cluster.servers.spawn("rsyslog", "rsyslogd", "-n", "-iNONE", "-f", cluster.folder / "rsyslog.conf")
    start_keeping_source(cluster, cluster.servers, 514)

    def arrives(sender, text):
        sender.send(f"<13>1 - - shop - - -  {text}\n".encode())
        return f"{cluster.client.address} {text}\n" in file.read_text()

    with cluster.client.entered():
        udp, tcp = socket.socket(type=socket.SOCK_DGRAM), socket.socket()
    with udp, tcp:
        wait("a connection", lambda: tcp.connect_ex((VIP, 514)) == 0)
        udp.connect((VIP, 514))
        for number, _ in enumerate(before_and_after_a_handover(cluster)):
            for name, sender in {"udp": udp, "tcp": tcp}.items():
                wait(f"a message over {name}", lambda: arrives(sender, f"{name} {number}"))
    assert {line.split()[0] for line in file.read_text().splitlines() if "udp " in line or "tcp " in line} == {
        cluster.client.address
    }
