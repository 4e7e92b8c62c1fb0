"""A cluster with something for every part of the status page and the metrics: two VIPs, TLS, routes, rules and three backends."""

from harness.cluster import VIP, Cluster, Config
from harness.network import program, wait

VIPS = [VIP, "10.80.0.101"]
# `api` has five demo APIs, `files` has the sixth, and the servers of `shop` can be made to fail.
SERVER_IDS = ["api_1", "api_2", "api_3", "api_4", "api_5", "files_1", "shop_1", "shop_2"]
ADDRESSES = {server: f"10.80.0.{21 + number}" for number, server in enumerate(SERVER_IDS)}
ROUTES = [
    {"host": "files.example", "backend": "files"},
    {"path": "/files", "backend": "files"},
    {"path": "/shop", "backend": "shop"},
]
FRONTENDS = [
    {"name": "http", "port": 80, "backend": "api", "routes": ROUTES, "rules": [{"path": "/old", "redirect": "/new"}]},
    {"name": "https", "port": 443, "tls": True, "backend": "shop"},
    {"name": "plain", "port": 8080, "redirect": "https"},
]


def backend(name: str, **keys: object) -> Config:
    servers = [{"id": server, "address": f"{address}:8080"} for server, address in ADDRESSES.items() if server.startswith(name)]
    check = {"type": "http", "path": "/health", "expect": 200, "interval": "1s", "fall": 10}
    return {"name": name, "servers": servers, "check": check, **keys}


class Shop:
    """Starts the servers and three nodes. `leader`, `standby` and `third` are the nodes' roles at the start."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # Created first, because Chromium aborts its requests when an interface gets its link-local address.
        self.client = cluster.client
        cluster.servers.ip(*(f"address replace {address}/24 dev eth0" for address in ADDRESSES.values()))
        self.set_mood("fine")
        for number, (server, address) in enumerate(ADDRESSES.items(), 1):
            if server.startswith("shop"):
                cluster.servers.spawn(server, *program("shop"), address, cluster.folder / server)
            else:
                cluster.start_api(number, address=address)
        wait("the servers", lambda: all(self.client.get(f"http://{address}:8080/") for address in ADDRESSES.values()))
        autoscale = {"min": 2, "max": 5, "requestsPerServer": 50}
        api = backend("api", balance="roundrobin", slowStart="30s", outlier={"errors": 5}, autoscale=autoscale)
        cluster.lengthen_lease()
        cluster.start(
            cluster="shop",
            vip=[{"address": f"{vip}/32", "interface": "eth0"} for vip in VIPS],
            certificates=[cluster.certify("shop.example", "DNS:shop.example,DNS:www.shop.example", days=90)],
            frontends=FRONTENDS,
            backends=[api, backend("files", check={"type": "tcp", "fall": 10}), backend("shop")],
        )
        wait("owners of both VIPs", lambda: all(vip["owner"] for node in cluster.nodes for vip in node.status()["vips"]))
        self.leader = cluster.owner()
        self.standby, self.third = cluster.standbys()

    def set_mood(self, mood: str, servers: tuple[str, ...] = ("shop_1", "shop_2")) -> None:
        """Selects how these servers respond: `fine`, `errors` or `slow`. Their health checks always pass."""
        for server in servers:
            (self.cluster.folder / server).write_text(mood)

    def requests(self) -> dict[str, int]:
        """By server, the requests that all nodes together have sent to it."""
        servers = [server for node in self.cluster.nodes for server in wait(f"the status of {node}", node.servers)]
        return {name: sum(server["requests"] for server in servers if server["id"] == name) for name in SERVER_IDS}
