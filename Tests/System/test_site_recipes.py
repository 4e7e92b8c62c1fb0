"""The sites in the manual's applications.md work as they stand, over HTTPS, before and after the loss of the VIP's owner.

Each test follows the quick start: it sets the site up on one machine, and then lets one or two more join.
"""

import json
import os
import re
import shlex
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness import SERVERS, VIP, wait
from harness.manual import DOCS, merge, parse
from test_packages import PACKAGED, install
from test_pair import wait_until_well
from test_survivor import ROUTER, has_tested

pytestmark = pytest.mark.needs("nft", "curl", "openssl")
PAGE = (DOCS / "applications.md").read_text().replace("10.0.0.", "10.80.0.")
PHP_FPM = max(Path("/usr/sbin").glob("php-fpm[0-9]*"), default=None)
WORDPRESS = Path("/usr/share/wordpress")
PAIR, THREE = 2, 3
PLAIN_PORT, PASSWORD = 8081, "the-password-of-the-tests"
# Every header from which gunicorn, nginx or PHP might take the scheme or the client's address.
FORGED = [
    *("X-Forwarded-Proto: https", "X_Forwarded_Proto: https", "X-Forwarded-Protocol: ssl", "X-Forwarded-Ssl: on", "HTTPS: on"),
    "X-Forwarded-For: 10.80.0.11",
]


def shapes(in_ci):
    """Runs a test on a pair and on three machines with the Debian package, which is slow, and in CI with the bare binary."""
    names = {PAIR: "pair", THREE: "three"}
    params = [pytest.param(count, Packaged, id=f"{name}-package", marks=PACKAGED) for count, name in names.items()]
    params += [pytest.param(in_ci, Bare, id=names[in_ci])] if in_ci else []
    return pytest.mark.parametrize(("count", "installation"), params, indirect=["installation"])


@pytest.fixture
def installation(request, cluster):
    return Packaged(cluster, request.getfixturevalue("packages")) if request.param is Packaged else Bare(cluster)


class Bare:
    """Nodes that run the binary. They share a file system, and so can't use /etc/triad and /var/lib/triad."""

    def __init__(self, cluster):
        self.cluster = cluster

    def add_machines(self, count):
        for node in self.cluster.add_nodes(count):
            # As on a new machine.
            shutil.rmtree(node.folder)

    def init(self, node):
        node.run(node.binary, "init", "--vip", f"{VIP}/24", "--directory", node.folder).expect()
        # The tests' timings, so that a stall doesn't move the VIP.
        node.file.write_text(merge(node.file.read_text(), json.dumps({"gossip": self.cluster.config["gossip"]})))
        self.start(node)

    def join(self, node, code):
        node.run(node.binary, "join", code, "--directory", node.folder).expect(f"is node {node}")
        self.start(node)

    def start(self, node):
        node.process = node.spawn(node.name, node.binary, "run", "--directory", node.folder, TRIAD_DATA=str(node.data))
        node.follow_status_port()

    def token(self, node):
        return (node.folder / "admin.token").read_text().strip()


class Packaged:
    """Machines with systemd and the Debian package, on which `triad init` and `triad join` start the service."""

    def __init__(self, cluster, packages):
        self.cluster, self.packages = cluster, packages

    def add_machines(self, count):
        for number in range(1, count + 1):
            install(self.cluster, self.packages, "deb", number)

    def init(self, node):
        node.triad("init", "--vip", f"{VIP}/24").expect()

    def join(self, node, code):
        node.triad("join", code).expect(f"is node {node}")

    def token(self, node):
        return node.sh("cat /etc/triad/admin.token").expect().strip()


@dataclass
class Response:
    status: int
    url: str
    headers: dict[str, list[str]]
    body: str


class Recipe:
    """A section of the page, its operator, who works in `desk` on the first node, and a visitor, who keeps cookies."""

    def __init__(self, installation, title):
        cluster = installation.cluster
        (section,) = [text for text in PAGE.split("\n## ") if text.startswith(title)]
        self.keys, *self.blocks = re.findall(r"^```\w+\n(.*?)^```", section, re.DOTALL | re.MULTILINE)
        self.installation, self.cluster, self.desk = installation, cluster, cluster.folder / "desk"
        self.route = parse(self.keys)["frontends"][-1]["routes"][-1]
        self.name = self.route["host"]
        self.origin = f"https://{self.name}"
        self.certificate = cluster.certify("site", f"DNS:{self.name}")
        self.desk.mkdir()
        (cluster.folder / "bin").mkdir()
        (cluster.folder / "bin/triad").symlink_to(cluster.binary)
        cluster.servers.ip("address add 10.80.0.22/24 dev eth0")

    def sh(self, script, **environment):
        first = self.cluster.nodes[0]
        environment["PATH"] = f"{self.cluster.folder}/bin:{os.environ['PATH']}"
        environment["TRIAD_TOKEN"] = self.installation.token(first)
        return first.run("sh", "-ec", f"cd {shlex.quote(str(self.desk))}\n{script}", **environment).expect()

    def set_up(self, count, publish=""):
        cluster = self.cluster
        cluster.host("router", ROUTER)
        self.installation.add_machines(count)
        first, *others = cluster.nodes
        for node in cluster.nodes:
            node.ip(f"route add default via {ROUTER}")
        self.installation.init(first)
        cluster.owner()
        self.add_keys()
        self.sh(publish)
        code = re.findall(r"triad join (\S+)", self.sh("triad invite --pair" if count == PAIR else "triad invite"))[0]
        for node in others:
            self.installation.join(node, code)
        cluster.wait_until_healthy()
        wait_until_well(*cluster.nodes)
        if count == PAIR:
            wait("the tests of the link", lambda: all(has_tested(node, cluster.nodes) for node in cluster.nodes))

    def add_keys(self):
        """Adds the recipe, a certificate in place of the CA's, and a plain port on which a client can try to claim HTTPS."""
        keys = parse(self.keys)
        keys["frontends"].append({"name": "plain", "port": PLAIN_PORT, "backend": self.route["backend"]})
        keys["certificates"] = [{key: Path(shutil.copy(file, self.desk)).name for key, file in self.certificate.items()}]
        (self.desk / "edited").write_text(merge(self.sh("triad show"), json.dumps(keys)))
        assert "warning" not in self.sh("triad edit --with-files", EDITOR="cp edited", VISUAL="")

    def before_and_after_a_failover(self, ownership):
        yield
        former = ownership.owner()
        former.kill()
        ownership.owner(besides=former)
        yield

    def request(self, target, *options, headers=(), address=VIP):
        """Requests a path of the site or a URL once, and follows redirects as a browser does."""
        url = self.origin + target if target.startswith("/") else target
        jar = self.cluster.folder / "cookies"
        curl = ["curl", "-sSL", "--max-redirs", "5", "--compressed", "--connect-to", f"::{address}:", "-b", jar, "-c", jar]
        curl += ["--cacert", self.certificate["file"], "-w", "%{stderr}%{response_code} %{url_effective} %{header_json}"]
        result = self.cluster.client.run(*curl, *options, *[word for line in headers for word in ("-H", line)], url)
        result.expect()
        status, last_url, fields = result.err.split(" ", 2)
        return Response(int(status), last_url, json.loads(fields), result.out)

    def get(self, target, *options, **keywords):
        response = self.request(target, *options, **keywords)
        assert response.status == 200, response
        return response

    def log_out(self):
        (self.cluster.folder / "cookies").unlink(missing_ok=True)

    def check_the_scheme(self, path, port):
        """The page at `path` shows the scheme first. Returns the pages of a client that lies, through Triad and past it."""
        assert self.get(f"http://{self.name}{path}").url == self.origin + path
        pages = [
            self.get(path, headers=["X-Forwarded-Proto: http", FORGED[-1]]).body,
            self.get(f"http://{self.name}:{PLAIN_PORT}{path}", headers=FORGED).body,
            self.get(f"http://{self.name}:{port}{path}", headers=FORGED, address=SERVERS).body,
        ]
        assert [page.split()[0] for page in pages] == ["https", "http", "http"]
        return pages


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def start_gunicorn(site, command):
    """Its control socket would otherwise be in the home directory, which all tests share."""
    site.cluster.servers.spawn("gunicorn", "env", "--chdir", site.desk, *shlex.split(command), XDG_RUNTIME_DIR=str(site.desk))


API = """
from flask import Flask, request

app = Flask(__name__)
app.add_url_rule("/api/orders", "orders", lambda: {"ordered": request.form["item"]}, methods=["POST"])
"""


@shapes(in_ci=PAIR)
def test_a_single_page_application_with_an_api(cluster, ownership, count, installation):
    def build(version):
        shutil.rmtree(site.desk / "dist", ignore_errors=True)
        files = {"index.html": f'<script src="/assets/app-{version}.js"></script>', f"assets/app-{version}.js": f"// {version}"}
        write(site.desk / "dist", files)
        return files["index.html"]

    site, browser = Recipe(installation, "A single-page application"), ["Accept: text/html"]
    (publish,) = site.blocks
    write(site.desk, {"api.py": API})
    start_gunicorn(site, "gunicorn api:app --bind :3000")
    wait("the API", lambda: cluster.servers.get(f"http://{SERVERS}:3000/"))
    build("old")
    site.set_up(count, publish)
    index = build("new")
    site.sh(publish)
    for _ in site.before_and_after_a_failover(ownership):
        page = site.get(f"http://{site.name}/orders/7", headers=browser)
        assert (page.url, page.body, page.headers["cache-control"]) == (f"{site.origin}/orders/7", index, ["no-cache"])
        # A tab that was opened before the publish still loads its scripts.
        for version in ("old", "new"):
            script = site.get(f"/assets/app-{version}.js")
            assert script.body == f"// {version}" and "immutable" in script.headers["cache-control"][0]
        assert site.request("/assets/missing.js").status == 404
        assert json.loads(site.get("/api/orders", "-d", "item=7").body) == {"ordered": "7"}
        assert site.request("/api/missing", headers=browser).status == 404


DJANGO_VIEW = """
from django.http import HttpResponse

urlpatterns.append(path("scheme", lambda request: HttpResponse(request.scheme)))
"""
DJANGO_DATA = f"""
from django.contrib.auth.models import User
from django.core.management import call_command

call_command("migrate")
User.objects.create_superuser("ann", password="{PASSWORD}")
"""


def submit(site, path, fields, origin=None, headers=()):
    """Loads one of Django's forms, and posts it with its CSRF token."""
    token = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', site.get(path).body)[0]
    return site.request(
        path, "-d", f"csrfmiddlewaretoken={token}&{fields}", headers=[f"Origin: {origin or site.origin}", *headers]
    )


@pytest.mark.needs("django-admin")
@shapes(in_ci=THREE)
def test_django_with_gunicorn(cluster, ownership, count, installation):
    site = Recipe(installation, "Django")
    settings, gunicorn, publish = site.blocks
    cluster.servers.run("django-admin", "startproject", "shop", site.desk).expect()
    quick_hash = 'PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]\n'
    for name, text in {"settings.py": settings + quick_hash, "urls.py": DJANGO_VIEW}.items():
        with (site.desk / "shop" / name).open("a") as file:
            file.write(text)
    cluster.servers.run("python", site.desk / "manage.py", "shell", "-c", DJANGO_DATA).expect()
    start_gunicorn(site, gunicorn)
    wait("Django", lambda: "csrf" in cluster.servers.get(f"http://{SERVERS}:8000/admin/login/", Host=site.name))
    site.set_up(count, publish)

    def log_in():
        site.log_out()
        page = submit(site, "/admin/login/?next=/admin/", f"username=ann&password={PASSWORD}")
        assert (page.status, page.url) == (200, f"{site.origin}/admin/"), page
        return page

    styles = re.findall(r'href="(/static/[^"]+)"', log_in().body)
    assert styles
    for number, _ in enumerate(site.before_and_after_a_failover(ownership)):
        # The session is older than the failover. Without `bufferBody`, Django would find this form empty.
        page = submit(site, "/admin/auth/group/add/", f"name=group{number}", headers=["Transfer-Encoding: chunked"])
        assert page.status == 200 and "was added successfully" in page.body, page
        assert submit(site, "/admin/auth/group/add/", "name=other", origin=f"http://{site.name}").status == 403
        for path in styles:
            style = site.get(path)
            assert style.body == (site.desk / "staticfiles" / path.removeprefix("/static/")).read_text()
            assert style.headers["content-type"][0].startswith("text/css")
        site.check_the_scheme("/scheme", 8000)
        # A guard on /admin wouldn't match this path, from which gunicorn would cut the prefix.
        assert site.request("/x/admin/", headers=["SCRIPT_NAME: /x"]).status == 404
        log_in()


SCHEME_PAGE = """<?php echo ($_SERVER["HTTPS"] ?? "") == "on" ? "https" : "http", " ", $_SERVER["REMOTE_ADDR"];"""
# These pages decide as WordPress's is_ssl(), wp-login.php and auth_redirect() do for a site whose address begins with https.
FORCE_HTTPS = """<?php
function go($path) { header("Location: https://$_SERVER[HTTP_HOST]$path"); exit; }
if (($_SERVER["HTTPS"] ?? "") != "on") go($_SERVER["REQUEST_URI"]);
"""
LIKE_WORDPRESS = {
    "index.php": '<?php if ($_SERVER["REQUEST_URI"] == "/hello-world/") echo "Hello world!";',
    "wp-login.php": FORCE_HTTPS + 'if ($_POST) { setcookie("user", $_POST["log"], secure: true); go("/wp-admin/"); }',
    "wp-admin/index.php": FORCE_HTTPS + 'if (empty($_COOKIE["user"])) go("/wp-login.php"); echo "Dashboard";',
}


def start_php(site):
    """Starts PHP-FPM, and nginx with the recipe's site and Debian's snippets. The documents are in `desk/www`."""
    cluster, folder = site.cluster, site.desk
    (server,) = site.blocks
    server = server.replace("/var/www/wordpress", f"{folder}/www").replace("/run/php/", f"{folder}/")
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "fastcgi", "proxy", "scgi", "uwsgi"))
    main = "daemon off; master_process off; user root; pid nginx.pid; events {}"
    pool = f"[www]\nlisten = {folder}/php-fpm.sock\npm = static\npm.max_children = 2\n"
    files = {
        "nginx.conf": f"{main} http {{ include /etc/nginx/mime.types; access_log off; {paths}\n{server}}}",
        "fpm.conf": f"[global]\nerror_log = {cluster.folder}/php.log\n{pool}",
        "www/scheme.php": SCHEME_PAGE,
    }
    write(folder, files)
    for name in ("snippets", "fastcgi.conf"):
        (folder / name).symlink_to(f"/etc/nginx/{name}")
    cluster.servers.spawn("php", PHP_FPM, "--nodaemonize", "--allow-to-run-as-root", "--fpm-config", folder / "fpm.conf")
    cluster.servers.spawn("nginx", "nginx", "-e", "stderr", "-p", folder, "-c", "nginx.conf")
    wait("PHP", lambda: cluster.servers.get(f"http://{SERVERS}:8080/scheme.php").startswith("http "))


def visit_the_blog(site, ownership):
    def log_in():
        site.log_out()
        assert site.get("/wp-admin/").url.startswith(f"{site.origin}/wp-login.php")
        assert site.get("/wp-login.php", "-d", f"log=ann&pwd={PASSWORD}").url == f"{site.origin}/wp-admin/"

    log_in()
    for _ in site.before_and_after_a_failover(ownership):
        # The session is older than the failover. nginx adds the slash with its own scheme and port, which Triad repairs.
        page = site.get("/wp-admin")
        assert page.url == f"{site.origin}/wp-admin/" and "Dashboard" in page.body
        assert "Hello world!" in site.get("/hello-world/").body
        assert {page.split()[1] for page in site.check_the_scheme("/scheme.php", 8080)} == {site.cluster.client.address}
        log_in()


@pytest.mark.needs("nginx")
@pytest.mark.skipif(not PHP_FPM, reason="needs php-fpm")
@shapes(in_ci=PAIR)
def test_php_with_nginx(ownership, count, installation):
    site = Recipe(installation, "WordPress")
    write(site.desk / "www", LIKE_WORDPRESS)
    start_php(site)
    site.set_up(count)
    visit_the_blog(site, ownership)


def install_wordpress(site):
    """Uses WordPress's own sample configuration. Debian's would believe X-Forwarded-Proto from anybody."""
    servers, www, socket = site.cluster.servers, site.desk / "www", site.desk / "db.sock"
    shutil.copytree(WORDPRESS, www, ignore=shutil.ignore_patterns("wp-config.php", "wp-content"))
    shutil.copytree("/var/lib/wordpress/wp-content/themes", www / "wp-content/themes")
    options = ["--no-defaults", "--user=root", f"--datadir={site.desk}/db"]
    servers.run("mariadb-install-db", *options, "--auth-root-authentication-method=normal").expect()
    servers.spawn("mariadb", "mariadbd", *options, f"--socket={socket}", "--skip-networking").wait_for("ready for connections")
    config = (www / "wp-config-sample.php").read_text()
    values = {"database_name_here": "test", "username_here": "root", "password_here": "", "localhost": f"localhost:{socket}"}
    for placeholder, value in values.items():
        config = config.replace(f"'{placeholder}'", f"'{value}'")
    offline = "<?php define('WP_HTTP_BLOCK_EXTERNAL', true); define('DISABLE_WP_CRON', true);"
    (www / "wp-config.php").write_text(config.replace("<?php", offline, 1))
    installer = f"""
        define("WP_INSTALLING", true);
        define("WP_SITEURL", "{site.origin}");
        function wp_new_blog_notification() {{}}
        require "{www}/wp-load.php";
        require "{www}/wp-admin/includes/upgrade.php";
        add_filter("pre_http_request", fn() => new WP_Error());
        wp_install("Blog", "ann", "ann@example.com", false, "", "{PASSWORD}");
        $wp_rewrite->set_permalink_structure("/%postname%/");
        flush_rewrite_rules(false);
    """
    servers.run("php", "-r", installer).expect()


@pytest.mark.needs("nginx", "php", "mariadbd")
@pytest.mark.skipif(not (PHP_FPM and WORDPRESS.exists()), reason="needs php-fpm and wordpress")
@shapes(in_ci=None)
def test_wordpress(ownership, count, installation):
    site = Recipe(installation, "WordPress")
    install_wordpress(site)
    start_php(site)
    site.set_up(count)
    visit_the_blog(site, ownership)
    assert f"http://{site.name}" not in site.get("/").body, "a browser would block these as mixed content"
