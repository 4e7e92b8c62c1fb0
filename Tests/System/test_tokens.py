"""Scoped tokens (`status.tokens`). The tests of each command cover the limits within its scope."""

import re

import pytest

from harness.cluster import TOKEN
from test_security import exchange, post

SECRET = "the-token-of-the-ci-job"
CI = {"name": "ci", "file": "ci.token", "may": ["deploy"], "backends": ["api"], "networks": ["10.80.0.0/24"]}


def status(*tokens, **more):
    return {"tokenFile": "admin.token", "tokens": list(tokens)} | more


@pytest.fixture
def node(cluster):
    cluster.start_api()
    node = cluster.start(cluster.add_nodes(1))[0]
    node.write("ci.token", f"{SECRET}\r\n")
    return node


def send(node, verb, token=SECRET, body="{}"):
    return post(node, "127.0.0.1", f"/admin/{verb}", body, {"Authorization": f"Bearer {token}"})


def test_a_scoped_token_allows_nothing_else(cluster, node):
    node.apply("--at-once", status=status(CI)).expect("revision")
    verbs = re.findall(r"/admin/([\w-]+)", send(node, "unknown")[1])
    assert {"apply", "drain", "invite"} < set(verbs)
    assert {verb.partition("-")[0] for verb in verbs if send(node, verb)[0] != 403} <= {"deploy"}
    assert send(node, "apply", body=" " * 50_000)[0] == 403
    node.run(cluster.binary, "show", TRIAD_TOKEN=SECRET).expect('the token "ci" allows only `triad deploy`', code=1)

    node.write("password", "a-long-password\n")
    node.apply("--at-once", status=status(CI, user="ann", passwordFile="password")).expect("revision")
    for path in ("/status", "/bans", "/metrics"):
        request = f"GET {path} HTTP/1.0\r\nAuthorization: Bearer {SECRET}\r\n\r\n"
        assert exchange(node, "127.0.0.1", request.encode()).startswith(b"HTTP/1.1 401")


def test_a_scoped_token_can_be_replaced_and_revoked(cluster, node):
    node.apply("--at-once", status=status(CI)).expect("revision")
    node.write("ci.token", f"new-{SECRET}\n")
    assert send(node, "reload", TOKEN)[0] == 200
    assert [send(node, "drain", token)[0] for token in (SECRET, f"new-{SECRET}")] == [401, 403]
    node.apply("--at-once", status=status()).expect("revision")
    assert send(node, "drain", f"new-{SECRET}")[0] == 401
    assert not any(SECRET.encode() in path.read_bytes() for path in (node.folder / "data").rglob("*") if path.is_file())


def test_a_token_without_its_limits_is_refused(node):
    node.write("copy.token", f"{SECRET}\n")
    node.write("short.token", "guessable\n")
    bare = {"name": "ci", "file": "ci.token"}
    for tokens, message in [
        ([bare | {"may": ["deploy"], "backends": ["api"]}], "networks"),
        ([bare | {"may": ["evacuate"]}], "the machine that it stands for"),
        ([CI | {"may": ["deplyo"]}], 'did you mean "deploy"'),
        ([CI | {"networks": []}], "is empty"),
        ([CI | {"address": "10.80.0.5"}], "limits only a token with"),
        ([CI | {"file": "short.token"}], "at least 16"),
        ([CI | {"file": "absent.token"}], "triad keygen"),
        ([CI, CI | {"name": "cd", "file": "copy.token"}], "has the same content"),
    ]:
        node.apply("--at-once", status=status(*tokens)).expect(message, code=1)
