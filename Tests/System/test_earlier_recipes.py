"""Scripts that were written for 0.2.1292 and 0.2.1461 keep the exit codes that the manuals of those versions state.

No step checks a message, because the wording isn't an interface. In a slow test, 0.2.1461 runs the scripts too.
"""

import json
from contextlib import closing

import pytest

from harness import wait
from test_deploy import CLIENTS, at, backend, connect, expect_servers, post, release, start, traffic, visit

QUICK = ("--watch", "1s")


@pytest.fixture
def node(cluster):
    cluster.lengthen_lease()
    return start(cluster, 1)[0]


@pytest.mark.parametrize(
    "version", ["current", pytest.param("previous", marks=[pytest.mark.slow, pytest.mark.release("0.2.1461")])]
)
def test_the_scripts_of_both_manuals(cluster, request, version):
    if version == "previous":
        cluster.binary = request.getfixturevalue("previous")
    cluster.lengthen_lease()
    node, _ = start(cluster, 1)
    release(cluster, 8001), release(cluster, 8002), release(cluster, 8003, "100")
    slower = cluster.save(timeouts={"server": "41s"})
    stopped, other = (cluster.save(backends=[backend(port)]) for port in (8009, 8002))
    with traffic(cluster):
        for words, code, result in [
            # apply.md
            (["diff", cluster.save()], 0, None),
            (["plan", slower], 0, "done"),
            (["apply", slower, "--note", "shop-2", "--no-canary"], 0, "applied"),
            (["apply", slower, "--yes"], 0, "unchanged"),
            (["rollback"], 0, "applied"),
            (["apply", slower, "--confirm", "5m", "--no-canary"], 0, "applied"),
            (["apply", cluster.save()], 1, "refused"),
            (["cancel"], 0, None),
            (["apply", stopped, "--yes"], 1, "refused"),
            # deploy.md
            (["deploy", "api", at(8009), "--start-timeout", "1s"], 1, "failed"),
            (["deploy", "api", at(8003)], 1, "returned"),
            (["deploy", "api", at(8003), "--on-failure", "stop"], 1, "halted"),
            (["deploy", "api", at(8001)], 1, "refused"),
            (["deploy", "api", "--abort"], 0, "returned"),
            (["deploy", "api", at(8001), *QUICK], 0, "deployed"),
            (["deploy", "api", at(8001), *QUICK], 0, "deployed"),
            (["deploy", "api", "--status"], 0, None),
            (["apply", slower, "--no-canary"], 0, "applied"),
            (["rollback"], 0, "applied"),
            (["apply", other, "--no-canary"], 1, "refused"),
            (["apply", other, "--no-canary", "--yes"], 0, "applied"),
        ]:
            output = node.triad(*words, *["--json"] * bool(result))
            assert output.code == code and (not result or json.loads(output.out)["result"] == result), (words, output)
        expect_servers(cluster, 8002)
        node.triad("deploy", "api", "--back", *QUICK).expect()
        node.triad("rollback").expect(code=1)
        node.triad("rollback", "--overwrite").expect()
        expect_servers(cluster, 8000)


def test_a_replacement_may_start_after_the_apply(cluster, node):
    """0.2.1292 refuses only "a backend left without a working server"."""
    release(cluster, 8001)
    pair = backend(8000, 8001)
    node.apply("--yes", backends=[pair]).expect()
    cluster.wait_until_healthy()
    replacement = {"id": "new", "address": at(8002)}
    node.apply("--yes", backends=[pair | {"servers": [pair["servers"][0], replacement]}]).expect()
    assert {visit(cluster).text for _ in range(4)} == {"8000"}
    release(cluster, 8002)
    wait("the new server", lambda: visit(cluster).text == "8002")


def test_a_strangers_401_does_not_end_a_deploy(cluster):
    """In 0.2.1292, "status 3xx and 4xx don't count". 0.2.1461 added that a version needs one success."""
    cluster.lengthen_lease()
    node, _ = start(cluster, 1, "0", "keyed")
    release(cluster, 8001, "0", "keyed"), release(cluster, 8002, "100", "404")
    assert visit(cluster, Authorization="Bearer key").status == 200
    for port, source, headers, code in [(8001, CLIENTS[1], {}, 0), (8002, CLIENTS[2], {"Authorization": "Bearer key"}, 1)]:
        with closing(connect(cluster, source)) as client:
            command = node.spawn_triad("deploy", "api", at(port), "--watch", "2s")
            wait("the result", lambda c=client, h=headers, command=command: post(c, **h) and not command.running)
            assert command.popen.wait() == code, command.output
