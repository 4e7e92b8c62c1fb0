"""HTTP/2 and gRPC clients get correct responses, also while the VIP moves."""

import json
import os
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import RequestReceived

from harness import SERVERS, VIP, program, wait
from harness.network import TIMEOUT

pytestmark = pytest.mark.needs("curl", "h2load", "nghttp", "openssl")
TLS = {"defaultCertificate": "shop.example"}


@pytest.fixture(autouse=True)
def frontends(cluster):
    cluster.start_api()
    cluster.config["certificates"] = [cluster.certify("site", f"IP:{VIP},DNS:shop.example")]
    cluster.config["frontends"][0]["http2"] = True
    cluster.config["frontends"].append({"name": "https", "port": 443, "backend": "api", "tls": TLS})


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_common_clients(cluster, scheme):
    cluster.start()
    run, url = cluster.client.run, f"{scheme}://{VIP}/"
    version = "--http2" if scheme == "https" else "--http2-prior-knowledge"
    assert run("curl", "-sk", version, "-w", " %{http_version}", url).expect('"API #1"').endswith(" 2")
    run("h2load", "-n", "20000", "-c", "16", "-m", "32", url).expect("20000 succeeded, 0 failed, 0 errored")
    assert len(re.findall(r"\b200\b", run("nghttp", "-nsa", url, f"{url}?again").out)) == 2


def test_curl_ends_an_upload_that_is_refused_without_a_body(cluster, tmp_path):
    cluster.config["frontends"][1]["rules"] = [{"answer": 403, "body": ""}]
    cluster.start()
    (tmp_path / "upload").write_bytes(bytes(1_000_000))
    for _ in range(5):
        cluster.client.run("curl", "-sk", "-m", "20", "-T", tmp_path / "upload", "-w", "%{http_code}", f"https://{VIP}/").expect(
            "403"
        )


def test_a_request_that_the_server_resets_is_not_repeated_for_ever(cluster):
    codes, paths = {b"/panic": ErrorCodes.INTERNAL_ERROR, b"/busy": ErrorCodes.REFUSED_STREAM}, []

    def serve(listener):
        session = H2Connection(H2Configuration(client_side=False))
        session.initiate_connection()
        with listener.accept()[0] as connection:
            while b"/last" not in paths and (data := connection.recv(65536)):
                for event in (one for one in session.receive_data(data) if isinstance(one, RequestReceived)):
                    paths.append(dict(event.headers)[b":path"])
                    if paths[-1] in codes:
                        session.reset_stream(event.stream_id, codes[paths[-1]])
                    else:
                        session.send_headers(event.stream_id, [(":status", "200")], end_stream=True)
                connection.sendall(session.data_to_send())

    backend = {"name": "api", "http2": True, "check": False, "servers": [f"{SERVERS}:9000"]}
    cluster.start(cluster.add_nodes(1), backends=[backend], workers=1)
    with cluster.servers.entered(), socket.create_server(("", 9000)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(TIMEOUT)
        pool.submit(serve, listener)
        curl = ["curl", "-so/dev/null", "-m10", "-w%{http_code}"]
        statuses = [cluster.client.run(*curl, f"http://{VIP}/{path}").out for path in ("first", "panic", "busy", "last")]
    assert statuses == ["200", "502", "502", "200"] and [paths.count(path) for path in codes] == [1, 9]


def test_clients_that_disconnect_leave_no_work_behind(cluster):
    def cpu_seconds():
        stats = [Path(f"/proc/{node.process.popen.pid}/stat").read_text().split() for node in cluster.nodes]
        return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")

    def is_idle():
        before = cpu_seconds()
        time.sleep(1)
        return cpu_seconds() - before < 0.5

    cluster.start()
    for _ in range(10):
        load = cluster.client.spawn("h2load", "h2load", "-n", "1000000", "-c", "4", "-m", "32", f"https://{VIP}/")
        time.sleep(0.3)
        load.kill()
    wait("idle nodes", is_idle)


def test_grpc_calls_survive_a_handover_and_resume_after_a_crash(cluster, tmp_path):
    servers = [{"id": port, "address": f"{SERVERS}:{port}"} for port in ("18011", "18012")]
    for server in servers:
        cluster.servers.spawn(f"grpc{server['id']}", *program("grpc_server"), server["address"])
    cluster.start(
        timeouts={"drain": "10s"},
        frontends=[{"name": "grpc", "port": 50051, "backend": "grpc", "tls": TLS}],
        backends=[{"name": "grpc", "http2": True, "check": {"type": "grpc", "service": "shop.Shop"}, "servers": servers}],
    )
    client = cluster.client.spawn("grpc", *program("grpc_client"), f"{VIP}:50051", tmp_path / "site.crt")
    client.wait_for("every kind of call is answered")
    client.wait_for("50 streams are open")
    cluster.handover(cluster.standbys()[0])
    client.wait_for("50 streams ended whole")
    client.wait_for("ready for a crash")
    cluster.owner().process.kill()
    cluster.owner()
    assert client.stop() == 0
    report = json.loads(client.output.splitlines()[-1])
    assert (report["movedFailed"], report["wrong"], set(report["servers"])) == (0, 0, {"18011", "18012"})


def test_a_reload_with_open_streams_keeps_the_connection_limit(cluster):
    cluster.config["frontends"][0]["maxConnections"] = 4
    (node,) = cluster.start(cluster.add_nodes(1))
    streams = cluster.client.spawn("streams", "nghttp", "-m", "8", f"http://{VIP}/slow?bytes=36000&seconds=3600")
    wait("eight streams", lambda: node.servers()[0]["sessions"] == 8)
    node.reload(timeouts={"server": "41s"}).expect()
    streams.kill()
    wait("a new client to be served", cluster.serves)
