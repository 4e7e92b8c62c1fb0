"""`triad apply` shows its plan, and all nodes end with one configuration, whatever fails meanwhile."""

import json
import os
import pty
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from harness import SERVERS, TOKEN, VIP, wait
from harness.site import CHECK, GOOD, NOT_FOUND, OTHER, Client, backend

pytestmark = pytest.mark.needs("openssl", "nft")
ADMIN = {"path": "/admin", "notFrom": ["10.0.0.0/8"], "answer": 403}
HTTP = {"name": "http", "port": 80, "backend": "api", "rules": [ADMIN]}
HTTPS = {"name": "https", "port": 443, "tls": True, "backend": "api"}
DB = {"name": "db", "port": 5432, "mode": "tcp", "backend": "db"}
SHOP, BLOG = ({"file": f"../{name}.crt", "keyFile": f"../{name}.key"} for name in ("shop", "blog"))
MORE = {"frontends": [HTTP, HTTP | {"name": "more", "port": 8001}]}


@pytest.fixture(autouse=True)
def steady(cluster):
    """A node that stalls must stay reachable, and keep the VIP."""
    cluster.lengthen_lease(2)


def parsed(result, *texts):
    """The JSON of a successful command. A slow one also prints a notice, to standard error."""
    result.expect(*texts)
    return json.loads(result.out)


def api(port=GOOD, spare="spare", **keys):
    return {"backends": [backend("api", port, **keys), backend("db"), backend("old", OTHER), backend(spare)]}


def frontends(https=HTTPS, db=DB, **keys):
    return {"frontends": [HTTP | keys, https, db]}


def rule(**keys):
    return frontends(rules=[ADMIN, keys])


def timeout(number):
    return {"timeouts": {"connect": f"{1000 + number}ms"}}


# Each row has a change, the kinds of all lines of its plan (! needs consent), and a part of the plan's text.
UNSEEN = "", "routing and access do not change"
WRONG = [
    (rule(answer=403), "refused!", "would get 403 instead of backend api"),
    (rule(method="DELETE", answer=405), "refused!", "DELETE /cart"),
    (rule(unless={"host": "shop.example"}, answer=421), "refused!", "blog.example would get 421"),
    (rule(notFrom=["192.0.2.0/24"], answer=404), "refused!", "would get 404"),
    (rule(redirect="http://{host}"), "redirect-loop!", "in a loop"),
    (rule(redirect="https://{host}:444"), "redirected!", "port 444"),
    (
        frontends(HTTPS | {"rules": [{"redirect": "http://{host}"}]}, rules=[{"redirect": "https://{host}"}]),
        "redirect-loop redirect-loop! setting!",
        "in a loop",
    ),
    (frontends(name="www", rules=[ADMIN, {"method": "POST", "answer": 503}]), "refused!", "POST /cart, rule 2"),
    (frontends(port=81), "port-closed!", "port 80 had"),
    (frontends(db=DB | {"port": 5423}), "port-closed!", "port 5432 had"),
    (frontends(tls=True), "protocol-changed!", "rejected on port 80"),
    (frontends(acceptProxy=["0.0.0.0/0"]), "protocol-changed! setting!", "rejected on port 80"),
    (frontends(perSource={"requestRate": "1/m"}), "rate-limited!", "would get 429"),
    ({"certificates": [SHOP]}, "no-certificate!", "no certificate would cover blog.example"),
    ({"vip": {"address": "10.80.0.110/32", "interface": "eth0"}}, "vip-removed!", "10.80.0.100 is in use and would go"),
    (api(servers=[{"id": "a", "address": f"{SERVERS}:{GOOD}", "weight": 0}]), "no-servers!", "no server that is ready"),
    (frontends(rules=[]), "allowed! setting!", "get through to backend api instead of 403 (GET /admin/flush)"),
    (frontends(routes=[{"host": "blog.example", "backend": "old"}]), "rerouted", "blog.example would go to backend old"),
    (rule(path="/", replacePath="/v2/"), "rewritten", "-> /v2/"),
    (api(spare="reserve"), "server-state!", "server spare/a leaves maintenance"),
]
INTENDED = [
    (rule(path="/cart", users="users"), "password-required!", "need a password"),
    (rule(path="/old", answer=410), "refused!", "GET /old/post"),
    (rule(answer=503), "refused!", "would get 503"),
    (rule(redirect="https://{host}"), "redirected!", "be redirected"),
    (rule(**{"from": ["198.18.0.0/16"]}, method="POST", answer=403), "refused!", "POST /cart"),
    ({"frontends": [HTTP, HTTPS]}, "port-closed!", "port 5432 had"),
    (rule(path="/old", stripPath="/old"), "rewritten", "/old/post -> /post"),
    (frontends(routes=[{"path": "/cart", "backend": "old"}]), "rerouted", "backend old instead of backend api"),
    (frontends(db=DB | {"backend": "old"}), "rerouted", "connections to port 5432 would go to backend old"),
    (rule(path="/wp-login.php", answer=403), *UNSEEN),
    (rule(setRequestHeaders={"X-Site": "shop"}, setResponseHeaders={"X-Site": "shop"}), *UNSEEN),
    (frontends(name="www"), *UNSEEN),
    (frontends(perSource={"requestRate": "100000/s"}), *UNSEEN),
    (frontends(HTTPS | {"http2": False}), *UNSEEN),
    ({"frontends": [*MORE["frontends"], HTTPS, DB]}, *UNSEEN),
    ({"certificates": [BLOG, SHOP]}, *UNSEEN),
    (api(OTHER), "", "Plan for recent traffic"),
    (api(balance="leastconn", check={"type": "tcp"}), *UNSEEN),
    ({"timeouts": {"server": "40s", "drain": "6s"}}, *UNSEEN),
    ({"timeouts": {"connect": "2s"}, "log": {"access": {"to": "stderr"}}}, *UNSEEN),
]
VISIT = [("GET", "/"), ("POST", "/cart"), ("GET", "/unsubscribe/7f3a9c41"), ("GET", "/old/post", "blog.example")] * 2
# Why each site skips the canary. test_canary.py has the canaries of a busy site.
SITES = {"busy": "--no-canary", "quiet": "too little HTTP", "cdn": "from one address", "kept": "keep their connections"}


@pytest.mark.parametrize("kind", SITES)
def test_twenty_wrong_and_twenty_intended_changes(cluster, site, kind, scale):
    for node in cluster.add_nodes():
        node.write("users", "ann:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n")
    for name in ("shop", "blog"):
        cluster.certify(name, f"DNS:{name}.example")
    site.start(certificates=[SHOP, BLOG], timeouts={"request": "2m"}, **frontends(), **api())
    node = cluster.standbys()[0]
    node.triad("maint", "spare/a").expect()
    options = ["--yes"] + ["--no-canary"] * (kind == "busy")
    with ExitStack() as kept:

        def connect(*target):
            return kept.enter_context(closing(Client(site, *target, source="198.18.255.1" if kind == "cdn" else "")))

        clients = [connect() for _ in range(1 if kind == "quiet" else 40)]
        rare = [connect(443, "shop.example"), connect(443, "blog.example")]
        if kind == "kept":
            # The kernel holds a silent connection back for a second. These must not count as new ones.
            owner, count = cluster.owner(), len(clients + rare)
            wait("the connections", lambda: owner.run("ss", "-Htn", "dst", "198.18.0.0/16").out.count("ESTAB") == count)
            site.wait_for_rates()
        assert {client.ask(*request) for client in clients for request in VISIT} == {str(GOOD)}
        # The plan must know these, although each occurs only once.
        assert {client.ask() for client in [*rare, connect(5432)]} == {clients[0].ask("DELETE", "/cart")} == {str(GOOD)}
        assert clients[0].ask("GET", "/admin/flush") == "403"
        if kind != "kept":
            kept.close()
        site.wait_for_rates()
        cluster.config |= timeout(1)
        node.apply(*options).expect("canary skipped, because", SITES[kind])

        seconds = []
        for sections, kinds, text in WRONG + INTENDED:
            started = time.monotonic()
            result = parsed(node.triad("plan", cluster.save(**sections), "--json"), text)
            seconds.append(time.monotonic() - started)
            found = {change["kind"] + "!" * change["disruptive"] for change in result["plan"]["changes"]}
            assert (found, result["plan"]["needsConsent"]) == (set(kinds.split()), "!" in kinds), result["text"]
        print(f"the slowest of {len(seconds)} plans on the {kind} site took {max(seconds):.2f} s")

        # Each site applies another quarter of the rows, or all of them with --scale.
        quarter = slice(list(SITES).index(kind), None, 4) if scale == 1 else slice(None)
        for sections, kinds, text in (WRONG + INTENDED)[quarter]:
            if "!" in kinds:
                node.apply(**sections).expect(text, "--yes", code=1)
        assert cluster.uses()
        for sections, _, _ in INTENDED[quarter]:
            node.apply(*options, **sections).expect("canary skipped")
            assert cluster.uses(**sections)
    assert len(site.seen) > len(VISIT) and not site.unsolicited() and "/admin/flush" not in dict(site.seen).values()


def test_twenty_harmless_changes_need_no_consent_and_raise_no_problem(cluster, site):
    cluster.certify("shop", "DNS:shop.example")
    second = {"id": "b", "address": f"{SERVERS}:{OTHER}"}
    http, api = HTTP | {"rules": [ADMIN], "perSource": {"connections": 500}}, backend("api")
    backends, frontends = [api, backend("db", balance="single")], [http, DB]
    site.start(frontends=frontends, backends=backends)
    config = cluster.config
    edits = [
        lambda: config.update(timeouts={"server": "40s"}),
        lambda: config["timeouts"].update(tunnel="2h", connect="2s"),
        lambda: config.update(log={"level": "debug", "access": {"to": "stdout"}}),
        lambda: config.update(limits={"headers": 200}),
        lambda: config.update(notify={"command": ["/bin/true"]}),
        lambda: config.update(leadership={"checks": [{"name": "port", "type": "tcp", "address": "127.0.0.1:8084"}]}),
        lambda: api["servers"].append(second),
        lambda: second.update(weight=3),
        lambda: api.update(balance="leastconn", slowStart="1s"),
        lambda: api.update(check=CHECK | {"interval": "2s"}),
        lambda: api.update(retries={"max": 3}, outlier={}),
        lambda: api["servers"].pop(0),
        lambda: http.update(compress=True),
        lambda: http["rules"].append({"setResponseHeaders": {"X-Frame-Options": "DENY"}}),
        lambda: http["rules"].insert(0, {"path": "/.git", "answer": 404}),
        lambda: http["perSource"].update(connections=900),
        lambda: http.update(name="www"),
        lambda: (backends.append(backend("blog")), http.update(routes=[{"host": "blog.example", "backend": "blog"}])),
        lambda: backends[-1].update(rules=[{"path": "/wp-admin", "answer": 403}]),
        lambda: (
            config.update(certificates=[SHOP]),
            frontends.append({"name": "tls", "port": 443, "tls": True, "backend": "blog", "rules": http["rules"]}),
        ),
    ]
    for edit, node in zip(edits, cluster.nodes * 7, strict=False):
        assert site.ask() in (str(GOOD), str(OTHER)) and site.ask(path="/admin") == "403"
        edit()
        text = node.apply().expect("Changed keys:", "is in use on n1, n2 and n3")
        assert "!" not in text and "Warning" not in text, text
    # The certificate of the test expires soon.
    wait("a status without problems", lambda: all("certificate" in problem for problem in node.status()["problems"]))


@pytest.fixture
def nodes(site):
    return site.start(frontends=[HTTP], **api())


def test_a_change_its_history_and_the_rollback(cluster, site, nodes):
    n1, n2, n3 = nodes
    opened = {"frontends": [HTTP | {"rules": []}]}
    assert "restart" not in n1.apply("--yes", "--note", "open", **opened).expect(
        "revision 2 is in use on n1, n2 and n3: frontends"
    )
    assert cluster.uses(**opened) and site.ask(path="/admin") == str(GOOD)
    n2.triad("history").expect("open", "initial configuration", "in use")
    assert n2.triad("show", "1").out == cluster.text()
    n2.triad("diff", cluster.save(**opened, **timeout(1))).expect('+  "connect": "1001ms"')
    assert parsed(n2.apply("--json", **opened))["result"] == "unchanged"
    n2.apply("--if-revision", "1").expect("based on revision 1", code=1)
    result = n2.apply("--json")
    assert (result.code, json.loads(result.out)["result"], json.loads(result.out)["plan"]["needsConsent"]) == (1, "refused", True)

    # A rollback needs no consent, although it closes a path that is in use.
    result = parsed(n3.triad("rollback", "--json"))
    assert (result["result"], result["revision"], result["inUse"]) == ("applied", 3, ["n1", "n2", "n3"])
    assert cluster.uses() and site.ask(path="/admin") == "403"
    n1.triad("rollback").expect("no earlier revision", code=1)

    rivals = [nodes[i].spawn_triad("apply", cluster.save(**timeout(i)), "--if-revision", "3") for i in (0, 1)]
    codes = [rival.popen.wait() for rival in rivals]
    assert sorted(codes) == [0, 1] and "anna" in rivals[codes.index(1)].output
    wait("the winner's configuration", lambda: cluster.uses(**timeout(codes.index(0))))

    assert site.ask() == str(GOOD)
    closed = {"frontends": [HTTP | {"rules": [{"answer": 403}]}]}
    for reply, code, sections in [("n", 1, timeout(codes.index(0))), ("y", 0, closed)]:
        keyboard, terminal = pty.openpty()
        os.write(keyboard, f"{reply}\n".encode())
        command = ["sh", "-c", 'exec "$@" <>"$0" >&0 2>&0', os.ttyname(terminal), cluster.binary, "apply", cluster.save(**closed)]
        n1.run(*command, TRIAD_URL=n1.url, TRIAD_TOKEN=TOKEN).expect(code=code)
        screen = os.read(keyboard, 65536).decode()
        assert "would get 403" in screen and "[y/N]" in screen and cluster.uses(**sections), screen
        os.close(keyboard)
        os.close(terminal)


def test_the_refusal_of_one_node_stops_a_change(cluster, nodes):
    n1, n2, n3 = nodes
    n1.apply(**frontends(bakend="api")).expect("n1, n2 and n3 can't use", "bakend", code=1)
    with n2.entered(), socket.create_server(("", 8001)):
        n1.apply(**MORE).expect("nothing changed: n2 can't use", "port 8001 is in use", code=1)
    n1.apply(cluster="other").expect('is for the cluster "other", but these nodes are "test"', code=1)
    n1.apply(**api(9090)).expect("n1, n2 and n3", f"api/a ({SERVERS}:9090) fails its check: connection refused", code=1)
    n1.apply(**api(NOT_FOUND, check=CHECK | {"path": "/helth"})).expect("api/a", "fails its check: HTTP 404", code=1)
    n1.apply(**api(sendProxy="v1")).expect("api/a", "fails its check", code=1)
    typo = [{"name": "api", "servers": [{"id": "b", "address": "nosuch.invalid:80"}]}]
    n1.apply(backends=typo).expect("no server that works: nosuch.invalid can't be resolved", code=1)
    taken = [{"address": f"{address}/32", "interface": "eth0"} for address in (VIP, SERVERS)]
    n1.apply(vip=taken).expect(f"VIP {SERVERS} is the address of another machine", code=1)
    assert not n1.reports("nosuch.invalid")

    # The admin token alone must not give a shell on a node.
    url = f"http://{n1.address}:8084"
    hook = cluster.save(acme={"dns": {"command": ["/bin/true"]}})
    cluster.client.run(cluster.binary, "apply", hook, TRIAD_URL=url, TRIAD_TOKEN=TOKEN).expect("privileged", code=1)
    order = json.dumps({"text": cluster.text(), "files": [{"path": "hetzner.env", "base64": "YQ=="}]})
    assert "privileged" in cluster.client.get(f"{url}/admin/apply", order, Authorization=f"Bearer {TOKEN}")
    cluster.client.run(cluster.binary, "invite", TRIAD_URL=url, TRIAD_TOKEN=TOKEN).expect("run the command on a node", code=1)
    assert cluster.uses()

    # Neither servers that are down nor a node whose status port is closed block the fix.
    n1.apply("--at-once", **api(9090)).expect()
    wait("the server to be down", lambda: n1.servers("api")[0]["health"] == "down")
    n1.apply().expect()
    cluster.wait_until_healthy()
    rule = f"ip saddr {n1.address} tcp dport 8084 reject with tcp reset"
    n3.run("nft", f"table ip closed {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}").expect()
    n1.apply(**MORE).expect("nothing changed: n3: its status port", "stop Triad there", code=1)
    rollback = n1.spawn_triad("rollback", "--at-once")
    wait("the rollback on all nodes", lambda: cluster.uses(**api(9090)))
    rollback.stop(signal.SIGINT)
    n3.run("nft", "delete table ip closed").expect()
    n1.triad("rollback", "1").expect()

    n2.reload(log={"level": "debug"}).expect("log")
    n1.apply(**timeout(1)).expect("manual edits would be lost on n2 (log)", code=1)
    assert cluster.uses([n2], log={"level": "debug"})
    n1.apply("--overwrite", **timeout(1)).expect()
    assert cluster.uses(**timeout(1))
    n3.configure()
    n3.triad("apply", n3.file).expect()
    assert cluster.uses()


def test_an_absent_node_catches_up(cluster, nodes):
    owner, (other, away) = cluster.owner(), cluster.standbys()
    owner.apply(**timeout(1)).expect()
    away.process.kill()
    assert parsed(owner.apply("--json", **MORE))["notYetInUse"] == [away.name]
    assert cluster.uses([owner, other], **MORE)
    with away.entered(), socket.create_server(("", 8001)):
        away.start()
        wait("the node to report the port", lambda: away.reports("8001"))
    wait("the node to open the port", lambda: cluster.client.get(f"http://{away.address}:8001/") and cluster.uses(**MORE))

    for node in (owner, other):
        node.process.kill()
    wait("the loss of the quorum", lambda: not away.status()["quorum"])
    away.apply().expect("no quorum", "triad reload", code=1)
    away.reload().expect("frontend more removed")
    away.file.write_text(cluster.text().replace('"frontends":', '"frontends"'))
    away.process.kill()
    away.start()
    wait("a start with the last valid file", lambda: away.reports("can't be used"))
    for node in (owner, other):
        node.start()
    cluster.wait_until_healthy()
    owner.apply("--overwrite").expect()
    assert cluster.uses()


def test_a_full_disk_and_a_file_that_cannot_be_replaced(cluster, nodes):
    owner, node = cluster.owner(), cluster.standbys()[0]

    def restart(script):
        node.process.kill()
        node.start("unshare", "--mount", "sh", "-ec", f'cd {node.folder}; {script}; exec "$@"', "sh")
        cluster.wait_until_healthy()

    restart("mkdir -p data/history; mount -t tmpfs -o size=64k none data/history; fallocate -l 64k data/history/filler")
    owner.apply(**timeout(1)).expect(f"{node} can't use", "No space left", code=1)
    assert cluster.uses()

    # A container has its file as a mount.
    mount = "mount --bind triad.json5 triad.json5"
    restart(mount)
    owner.apply(**timeout(1)).expect()
    assert node.file.read_text() == cluster.text() and node.status()["configurationFile"].endswith("/data/triad.json5")
    restart(mount)
    assert node.triad("show").out == cluster.text(**timeout(1))
    node.reload(**timeout(2)).expect()
    assert node.status()["configurationFile"] == str(node.file)
    restart("true")
    owner.apply("--overwrite").expect()
    assert cluster.uses()


def test_an_unconfirmed_change_is_undone(cluster, nodes):
    n1, n2, n3 = nodes
    n1.apply("--confirm", "10m", **timeout(1)).expect("triad confirm", "within 10m")
    assert [node.status()["change"]["phase"] for node in nodes] == ["unconfirmed"] * 3
    n2.apply("--confirm", "1s", **timeout(2)).expect("is unconfirmed", code=1)
    n3.triad("cancel").expect("revision 2 is undone")
    wait("the first configuration", cluster.uses)
    for command in ("confirm", "cancel"):
        n1.triad(command).expect("no ", code=1)

    # The second timer outlasts the first one, and undoes the files too.
    n1.apply("--confirm", "4s", **timeout(1)).expect()
    n2.triad("confirm").expect("revision 4 is confirmed")
    (cluster.folder / "desk/busy.html").write_text("busy")
    n2.apply("--confirm", "4s", "--with-files", frontends=[HTTP | {"errorPages": {"503": "busy.html"}}]).expect("busy.html")
    assert all((node.folder / "busy.html").exists() for node in nodes)
    wait("the confirmed configuration", lambda: cluster.uses(**timeout(1)))
    assert not any((node.folder / "busy.html").exists() for node in nodes)
    n3.triad("history").expect("nobody confirmed revision 5")

    n1.apply("--confirm", "3s").expect()
    for node in (n1, n2):
        node.process.kill()
    wait("a node without a quorum to undo it", lambda: n3.file.read_text() == cluster.text(**timeout(1)))
    for node in (n1, n2):
        node.start()
    wait("all nodes to undo it", lambda: cluster.uses(**timeout(1)))


def test_a_node_is_killed_at_each_step(cluster, site, nodes, chance, scale):
    old = timeout(0)
    nodes[0].apply(**old).expect()
    for number, step in enumerate(["stored", "locked", "recorded", "written"] * scale, 1):
        new, coordinator, owner = timeout(number), chance.choice(nodes), cluster.owner()
        victim = coordinator if step == "locked" else chance.choice(nodes)
        history = victim.folder / "data/history"
        observe = {
            "stored": lambda: set(history.glob("*.json5")),
            "locked": lambda: victim.status()["change"],
            "recorded": lambda: json.loads((history / "node.json").read_text())["taken"],
            "written": victim.file.read_text,
        }[step]
        before = observe()
        with site.crowd() as outcomes:
            command = coordinator.spawn_triad("apply", cluster.save(**new), "--no-canary")
            # A step lasts milliseconds, less than the pause of `wait`.
            while observe() == before and command.running:
                time.sleep(0.0005)
            victim.process.stop(signal.SIGKILL)
            code = command.popen.wait()
            victim.start()
            cluster.wait_until_healthy()
            old = wait(f"one configuration after {victim} died at {step}", lambda: [s for s in (old, new) if cluster.uses(**s)])[
                0
            ]
        assert code != 0 or old == new, command.output
        assert victim is owner or set(outcomes) == {str(GOOD)}


@pytest.mark.parametrize("restarts", [False, True], ids=["stays down", "restarts"])
def test_an_apply_right_after_a_crash_succeeds(cluster, restarts):
    # The crashed node counts as reachable for 19 seconds.
    cluster.lengthen_lease(6)
    cluster.start_api()
    cluster.start()
    owner, crashed = cluster.owner(), cluster.standbys()[0]
    owner.apply("--at-once", **timeout(1)).expect()
    crashed.kill()
    with ThreadPoolExecutor() as pool:
        change = pool.submit(owner.apply, "--at-once", **timeout(2))
        if restarts:
            wait("the change to begin", lambda: change.done() or owner.status().get("change"))
            crashed.start()
        change.result().expect("is in use on")
    if not restarts:
        crashed.start()
    wait("the node to take the revision", lambda: crashed.file.read_text() == owner.file.read_text())
