"""A cluster with `autoscale` decides how many servers it needs, and `triad autoscale` starts them."""

from harness import SERVERS, TOKEN, wait


def test_autoscale_starts_the_missing_servers_and_reports_failures(cluster):
    def autoscale(*arguments):
        urls = [f"http://{node.address}:8084" for node in cluster.nodes]
        return servers.run(cluster.binary, "autoscale", "--once", *arguments, *urls, TRIAD_TOKEN=TOKEN)

    def all_nodes_see(*numbers):
        up = [[server["id"] for server in node.servers() if server["health"] == "up"] for node in cluster.nodes]
        return up == [[f"api_{number}" for number in numbers]] * 3

    def decision(node):
        """The desired count, the problem, and whether the cluster uses the nodes' newest wire version."""
        status = node.status()
        scaling, versions = status["backends"][0]["autoscale"], {peer["wireVersion"] for peer in status["nodes"]}
        return scaling["desired"], scaling["problem"], versions == {status["state"]["wireVersion"]}

    script = cluster.folder / "instance"
    script.write_text(f"""#!/bin/sh -e
        [ "$1" = start ]
        {cluster.binary} api --id "$2" --port "808$2" </dev/null >"{cluster.folder}/api$2.log" 2>&1 &
        echo $! >"{cluster.folder}/api$2.pid"
    """)
    script.chmod(0o755)
    cluster.config["backends"][0] |= {
        "servers": [{"id": f"api_{number}", "address": f"{SERVERS}:808{number}"} for number in range(1, 6)],
        "check": {"type": "http", "interval": "500ms", "timeout": "30s"},
        "autoscale": {"min": 3, "max": 4, "requestsPerServer": 1000, "window": "2s"},
    }
    servers = cluster.servers
    cluster.lengthen_lease()
    for node in cluster.add_nodes():
        node.configure()
        node.start()
    wait("a quorum", lambda: all(node.sees(cluster.nodes) for node in cluster.nodes))

    # The first URL is not a node's.
    autoscale("--exec", script, f"http://{SERVERS}:8084").expect("start api_1", "start api_2", "start api_3")
    wait("three servers", lambda: all_nodes_see(1, 2, 3))
    for node in cluster.nodes:
        wait(f"the decision on {node}", lambda: decision(node) == (3, None, True))
    assert autoscale("--exec", script).expect() == ""

    servers.run("kill", (cluster.folder / "api2.pid").read_text().strip()).expect()
    wait("two servers", lambda: all_nodes_see(1, 3))
    autoscale("--exec", "/bin/false").expect("start api_2 failed: /bin/false exited with 1", code=1)
    autoscale("--exec", script, "--backend", "web").expect("there is no backend web", code=1)
