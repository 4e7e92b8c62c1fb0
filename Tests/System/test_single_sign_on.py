"""oauth2-proxy protects a site in Chromium, and a login outlasts a failover and the refreshing of its cookie."""

import base64
import hashlib
import json
import subprocess
import sys
import time
from contextlib import closing
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest

from harness import SERVERS, VIP, wait
from harness.browser import Browser, Refused
from harness.mirror import Handler, Server
from harness.network import run

pytestmark = [pytest.mark.slow, pytest.mark.needs("oauth2-proxy", "chromium", "openssl")]
# The application shows who is logged in.
APPLICATION = f"""
from wsgiref.simple_server import make_server
def page(environ, start):
    start("200 OK", [("Content-Type", "text/html")])
    # With an icon of its own, the page causes no second request.
    icon = '<link rel="icon" href="data:,">'
    return [f"{{icon}}Hello {{environ.get('HTTP_X_AUTH_REQUEST_USER')}} at {{environ['PATH_INFO']}}".encode()]
make_server("{SERVERS}", 8080, page).serve_forever()
"""


class Visitor(Browser):
    def __init__(self, cluster):
        with cluster.client.entered():
            super().__init__()
        self.call("Security.setIgnoreCertificateErrors", ignore=True)

    def shows(self, text):
        try:
            return text in (self.run("document.body?.innerText") or "")
        except Refused:
            # The page is being replaced.
            return False

    def opens(self, path, text):
        self.call("Page.navigate", url=f"https://{VIP}{path}")
        wait(f"{text!r} at {path}", lambda: self.shows(text))


def test_a_login_outlasts_a_failover(cluster, tmp_path):
    (tmp_path / "users").write_text(f"ann:{{SHA}}{base64.b64encode(hashlib.sha1(b'secret').digest()).decode()}\n")
    # It requires an identity provider, which a login by password never contacts.
    provider = [f"--{name}-url=http://{SERVERS}:1/" for name in ("login", "redeem", "validate")]
    options = f"""--http-address={SERVERS}:4180 --upstream=static://202 --reverse-proxy --set-xauthrequest --email-domain=*
        --htpasswd-file={tmp_path}/users --cookie-secret={"s" * 32} --provider=github --client-id=a --client-secret=b"""
    cluster.servers.spawn("oauth2-proxy", "oauth2-proxy", *options.split(), *provider).wait_for("OAuthProxy configured")
    cluster.servers.spawn("application", sys.executable, "-c", APPLICATION)
    rules = [
        {"path": "/oauth2", "backend": "sso"},
        {"forwardAuth": {"backend": "sso", "path": "/", "copyHeaders": ["X-Auth-Request-User"]}, "unless": {"path": "/oauth2"}},
    ]
    check = {"type": "http", "path": "/ping", "timeout": "1s", "fall": 5}
    cluster.start(
        certificates=[cluster.certify("site", f"IP:{VIP}")],
        frontends=[{"name": "https", "port": 443, "tls": True, "backend": "api", "rules": rules}],
        backends=[
            {"name": "api", "check": {"type": "tcp"}, "servers": [{"id": "a", "address": f"{SERVERS}:8080"}]},
            {"name": "sso", "check": check, "servers": [{"id": "a", "address": f"{SERVERS}:4180"}]},
        ],
    )
    browser = Visitor(cluster)
    with closing(browser):
        browser.opens("/wiki/start", "Username")
        browser.run("username.value = 'ann'; password.value = 'secret'; password.form.submit()")
        wait("the page that was first requested", lambda: browser.shows("Hello ann at /wiki/start"))
        assert browser.run("performance.getEntriesByType('navigation')[0].nextHopProtocol") == "h2"
        cluster.owner().process.kill()
        cluster.owner()
        browser.opens("/wiki/next", "Hello ann at /wiki/next")
        browser.call("Network.clearBrowserCookies")
        browser.opens("/wiki/next", "Username")


def encoded(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


class Provider(Handler):
    """An OpenID Connect provider that logs everybody in as ann, and accepts each refresh token once."""

    key = ""

    def do_GET(self):
        url = urlsplit(self.path)
        if url.path == "/keys":
            modulus = run("openssl", "rsa", "-in", self.key, "-noout", "-modulus").expect().partition("=")[2]
            return self.send({"keys": [{"kty": "RSA", "alg": "RS256", "e": "AQAB", "n": encoded(bytes.fromhex(modulus))}]})
        query = parse_qs(url.query)
        self.server.seen.append("login")
        self.respond(302, f"Location: {query['redirect_uri'][0]}?{urlencode({'code': 'a', 'state': query['state'][0]})}\r\n")

    def do_POST(self):
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        token = form.get("refresh_token", ["code"])[0]
        self.server.seen.append(token)
        if token != "code" and self.server.seen.count(token) > 1:
            return self.send({"error": "invalid_grant"}, 400)
        claims = {
            "iss": "https://id.example",
            "aud": "a",
            "sub": "ann",
            "email": "ann@example.com",
            "exp": int(time.time()) + 3600,
        }
        signed = f"{encoded({'alg': 'RS256'})}.{encoded(claims)}"
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=signed.encode())
        tokens = {"access_token": "a", "refresh_token": f"r{len(self.server.seen)}", "id_token": f"{signed}.{encoded(signature)}"}
        self.send(tokens | {"token_type": "Bearer", "expires_in": 3600})

    def send(self, value, status=200):
        self.respond(status, "Content-Type: application/json\r\n", json.dumps(value).encode())


def test_a_login_outlasts_the_refreshing_of_its_cookie(cluster, tmp_path):
    Provider.key = str(tmp_path / "provider.key")
    run("openssl", "genrsa", "-out", Provider.key, "2048").expect()
    options = f"""--http-address={SERVERS}:4180 --upstream=static://202 --reverse-proxy --set-xauthrequest --email-domain=*
        --cookie-secret={"s" * 32} --cookie-refresh=1s --provider=oidc --client-id=a --client-secret=b --skip-provider-button
        --skip-oidc-discovery --oidc-issuer-url=https://id.example --login-url=http://{SERVERS}:9000/login
        --redeem-url=http://{SERVERS}:9000/token --oidc-jwks-url=http://{SERVERS}:9000/keys"""
    cluster.servers.spawn("oauth2-proxy", "oauth2-proxy", *options.split()).wait_for("OAuthProxy configured")
    cluster.servers.spawn("application", sys.executable, "-c", APPLICATION)
    rules = [{"forwardAuth": {"backend": "sso", "path": "/", "copyHeaders": ["X-Auth-Request-User"]}}]
    check = {"type": "tcp", "timeout": "1s", "fall": 5}
    cluster.start(
        certificates=[cluster.certify("site", f"IP:{VIP}")],
        frontends=[
            {"name": "https", "port": 443, "tls": True, "backend": "api", "routes": [{"path": "/oauth2", "backend": "sso"}]}
        ],
        backends=[
            {"name": "api", "check": check, "rules": rules, "servers": [{"id": "a", "address": f"{SERVERS}:8080"}]},
            {"name": "sso", "check": check, "servers": [{"id": "a", "address": f"{SERVERS}:4180"}]},
        ],
    )
    with Server(cluster.servers, 9000, Provider, SERVERS) as provider, closing(Visitor(cluster)) as browser:
        pages = iter(range(100_000))

        def refreshed_three_times():
            browser.opens(path := f"/wiki/{next(pages)}/", f"Hello ann at {path}")
            return len(provider.seen) >= 5

        wait("three refreshes", refreshed_three_times)
    assert provider.seen[:5] == ["login", "code", "r2", "r3", "r4"]
