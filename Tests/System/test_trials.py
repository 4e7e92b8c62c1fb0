"""Before a change is agreed, the nodes try what can be tried. The status shows what would stop a change, and what clients get."""

import socket
from contextlib import closing

import pytest

from harness import SERVERS, VIP, wait
from harness.site import CHECK, GOOD, NOT_FOUND, OTHER, Client, backend

pytestmark = pytest.mark.needs("nft")


def test_new_servers_and_leadership_checks_are_tried(cluster, site):
    cluster.lengthen_lease(2)
    n1, n2, n3 = site.start(backends=[backend("api")])
    for check in ({"type": "icmp"}, False, CHECK | {"port": GOOD}):
        n1.apply(backends=[backend("api", 9090, check=check)]).expect("api/a", "accepts no connection", code=1)

    def leadership(**check):
        return {"leadership": {"checks": [{"name": "service"} | check]}}

    for check in ({"type": "tcp", "address": "127.0.0.1:81"}, {"command": ["/bin/false"]}):
        n1.apply(**leadership(**check)).expect("no node would pass", "on n1, n2 and n3, the check service fails", code=1)
    assert cluster.uses() and site.ask() == str(GOOD)

    # A check may single out the nodes that run a service.
    only_n2 = leadership(command=["/bin/sh", "-c", 'test "$TRIAD_NODE" = n2'])
    n1.apply(backends=[backend("api", OTHER, check={"type": "icmp"})], **only_n2).expect("n1 and n3: it can't own the VIP")
    wait("n2 to serve with the new server", lambda: cluster.owners() == [n2] and site.ask() == str(OTHER))


def test_a_blocked_status_port_is_reported(cluster, site):
    n1, n2, n3 = site.start()
    rules = "add table inet own; add chain inet own in { type filter hook input priority 0; }; add rule inet own in "
    n3.run("nft", rules + f"ip saddr {n2.address} tcp dport 8084 drop").expect()
    wait("the problem on a third node", lambda: n1.reports("node n2 can't reach the status port of node n3"))
    assert sum("status port" in problem for problem in n1.status()["problems"]) == 1
    n3.run("nft", "delete table inet own").expect()
    wait("its end", lambda: not n1.reports("status port"))


def test_the_status_counts_denied_logins_and_requests_without_a_server(cluster, site):
    rules = [{"path": "/wiki", "forwardAuth": {"backend": "sso", "path": "/verify"}}]
    site.start(
        frontends=[{"name": "http", "port": 80, "backend": "api", "rules": rules}],
        backends=[backend("api"), backend("sso", NOT_FOUND)],
    )
    standby = cluster.standbys()[0]
    wait(
        "the problem",
        lambda: (site.ask(), site.ask(path="/wiki")) == (str(GOOD), "404") and standby.reports("nearly nobody can log in"),
    )
    standby.triad("maint", "api/a").expect()
    wait("a failure rate", lambda: site.ask() == "503" and standby.status()["backends"][0]["unserved"]["recent"] > 0)
    heading = standby.get(standby.url + "/", Accept="text/html").partition("Backend api")[2].partition("</h2>")[0]
    assert "% failed" in heading and ", 0% failed" not in heading


def test_a_kernel_frontend_follows_its_list_after_a_reload(cluster, site):
    def reaches(source):
        try:
            with cluster.client.entered(), socket.create_connection((VIP, 5432), 2, (source, 0)):
                return True
        except OSError:
            return False

    [node] = cluster.add_nodes(1)
    node.write("drop.txt", "198.18.1.0/24\n")
    rules = [{"fromFile": "drop.txt", "reject": True}]
    site.start(frontends=[{"name": "db", "port": 5432, "mode": "tcp", "forward": "kernel", "backend": "api", "rules": rules}])
    wait(f"connections to {SERVERS}", lambda: reaches("198.18.2.5"))
    node.reload(timeouts={"server": "40s"}).expect()
    node.write("drop.txt", "198.18.1.0/24\n198.18.2.0/24\n")
    wait("the new network to be rejected", lambda: not reaches("198.18.2.5"))
    assert reaches("198.18.3.5")


def test_a_kernel_frontend_keeps_its_connections_under_another_name(cluster, site):
    cluster.add_nodes(1)
    cluster.lengthen_lease(2)
    frontend = {"name": "db", "port": 5432, "mode": "tcp", "forward": "kernel", "backend": "api"}
    [node] = site.start(frontends=[frontend])
    wait("the frontend", lambda: site.ask(port=5432) == str(GOOD))
    with closing(Client(site, 5432)) as client:
        assert client.ask() == str(GOOD)
        node.apply(frontends=[frontend | {"name": "pg"}]).expect("is in use")
        wait("the new name", lambda: site.ask(port=5432) and 'frontend="pg"' in node.get(f"{node.url}/metrics"))
        assert client.ask() == str(GOOD)
