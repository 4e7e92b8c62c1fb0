"""Messages name a newcomer's mistakes, such as a redirect loop or a forgotten sudo, but not a site that is meant to refuse."""

import os

import pytest

from harness import SERVERS, wait

pytestmark = pytest.mark.needs("nginx", "curl", "openssl")
# By backend: what nginx does on its port.
SITES = {
    "secure": "return 200 ok;",
    "loop": "return 301 https://$host$request_uri;",
    "refusing": "return 400;",
    "moved": "return 301 https://new.example$request_uri;",
    "cookie": "add_header Set-Cookie seen=1; return 302 https://$host$request_uri;",
    "mixed": "location /loop { return 301 https://$host$request_uri; } location / { return 200 ok; }",
}
PORTS = {name: 9000 + number for number, name in enumerate(SITES)}


def start_nginx(cluster, certificate):
    servers = "".join(
        f"server {{ listen {PORTS[name]} {'ssl' if name == 'secure' else ''}; {action} }}" for name, action in SITES.items()
    )
    file = cluster.folder / "nginx.conf"
    file.write_text(
        f"daemon off; master_process off; pid {cluster.folder}/nginx.pid; error_log stderr; events {{}} http {{ access_log off;"
        f"ssl_certificate {certificate['file']}; ssl_certificate_key {certificate['keyFile']}; {servers} }}"
    )
    cluster.servers.spawn("nginx", "nginx", "-c", file)


def test_only_real_mistakes_are_problems(cluster):
    def visit(name, *options, scheme="https", paths=("/",)):
        urls = [f"{scheme}://{name}.apps.test{path}" for path in paths] * 15
        cluster.client.run("curl", "-sk", "--connect-to", f"::{node.address}:", *options, *urls).expect()

    def problems():
        return sorted(text.partition(":")[0] for text in node.status()["problems"] if "backend" in text)

    certificate = cluster.certify("site", "DNS:*.apps.test", days=90)
    start_nginx(cluster, certificate)
    routes = [{"host": f"{name}.apps.test", "backend": name} for name in SITES]
    frontends = [{"name": "https", "port": 443, "tls": True, "routes": routes}, {"name": "http", "port": 80, "routes": routes}]
    backends = [{"name": name, "servers": [f"{SERVERS}:{port}"]} for name, port in PORTS.items()]
    (node,) = cluster.start(cluster.add_nodes(1), vip=None, certificates=[certificate], frontends=frontends, backends=backends)

    for name in ("refusing", "moved", "cookie"):
        visit(name)
    visit("mixed", paths=("/loop", "/"))
    visit("loop", scheme="http")
    visit("loop", "--data", "a=1")
    # Workers report in order, so this problem shows that the visits above have been judged.
    visit("secure")
    assert wait("a problem", problems) == ["the servers of backend secure expect HTTPS"]

    visit("loop", paths=("/cart?item=7",))
    wait("the loop", lambda: "backend loop redirects in a loop" in problems())
    cluster.client.run("curl", "-s", f"http://{node.address}:443/").expect("This port expects HTTPS")

    backends[0] |= {"servers": [f"https://{SERVERS}:{PORTS['secure']}"], "tls": {"verify": False}}
    node.reload(backends=backends).expect()
    wait("the end of the problem", lambda: not any("expect HTTPS" in text for text in problems()))


def test_a_user_without_access_to_the_nodes_files_is_told_to_use_sudo(cluster, site):
    (node,) = cluster.start(cluster.add_nodes(1), vip=None)
    # In a private /etc, only root may enter the node's folder. The user has a copy of the configuration.
    script = f"""
        mount -t tmpfs none /etc; mkdir -m 750 /etc/triad; cp {node.folder}/gossip.key {node.folder}/admin.token /etc/triad
        cd /etc; install {node.file} new.json5; touch binary; mount --bind {cluster.binary} binary
        exec setpriv --reuid=65534 --regid=65534 --clear-groups ./binary "$@"
    """

    def run(*words):
        return node.run("unshare", "--mount", "sh", "-ec", script, "sh", *words, TRIAD_URL=node.url)

    run("show").expect("can't read /etc/triad/admin.token: use sudo", code=1)
    assert "keygen" not in run("check", "new.json5").expect("can't read /etc/triad/gossip.key", "use sudo", code=1)


def test_a_pipe_in_place_of_a_file_is_refused(cluster):
    (node,) = cluster.add_nodes(1)
    pipe = str(cluster.folder / "pipe.html")
    os.mkfifo(pipe)
    frontend = cluster.config["frontends"][0]
    for sections in (
        {"backends": [cluster.config["backends"][0] | {"tls": {"caFile": pipe}}]},
        {"certificates": [{"file": pipe}]},
        {"gossip": {"keyFile": pipe}},
        {"frontends": [frontend | {"errorPages": {"503": pipe}}]},
        {"frontends": [frontend | {"rules": [{"path": "/a", "answer": 200, "bodyFile": pipe}]}]},
    ):
        node.triad("check", cluster.save(**sections)).expect("pipe.html: it is a pipe; name a regular file", code=1)


def test_a_command_reads_a_private_key_from_a_pipe(cluster):
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), vip=None)
    certificate = cluster.certify("shop", "DNS:shop.example")
    script = '"$0" certificates add "$1" --key <(cat "$2") --token-file "$3"'
    files = certificate["file"], certificate["keyFile"], node.folder / "admin.token"
    node.run("bash", "-c", script, cluster.binary, *files, TRIAD_URL="http://127.0.0.1:8084").expect("shop.example")


def test_one_machine_hears_nothing_of_tests_that_it_cannot_run(cluster):
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), vip=None)
    frontends = [cluster.config["frontends"][0] | {"rules": [{"path": "/old", "redirect": "/new"}]}]
    said = node.apply(frontends=frontends, timeouts={"server": "40s"}).expect("timeouts.server", "rules[0]")
    assert "canary" not in said and "(sample)" not in said


def test_a_difference_may_be_larger_than_a_file(cluster):
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), vip=None)
    file = cluster.save()
    lines = 2_500_000
    file.write_text("//\n" * lines + cluster.text())
    assert node.triad("diff", file).expect().count("+//\n") == lines


def test_a_stopped_server_on_loopback_is_not_blamed_on_the_network(cluster):
    cluster.start_api()
    first, *others = cluster.add_nodes()
    command = [cluster.binary, "api", "--id", "1", "--address", "127.0.0.1", "--port", "9000"]
    servers = [node.spawn(f"{node}-api", *command) for node in cluster.nodes]
    cluster.start(
        frontends=[*cluster.config["frontends"], {"name": "local", "port": 81, "backend": "local"}],
        backends=[*cluster.config["backends"], {"name": "local", "servers": ["127.0.0.1:9000", "localhost:9000"]}],
    )
    servers[0].kill()
    wait("the advice", lambda: others[0].reports(f"node {first} reaches no server of backend local", f"check those on {first}"))
