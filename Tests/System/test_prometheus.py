"""Metrics, alert rules, dashboard and CSV work with promtool, Prometheus and prometheus-haproxy-exporter."""

import json
import re
from urllib.parse import quote

import pytest

from harness import ROOT, wait
from harness.network import run
from harness.shop import Shop

pytestmark = [pytest.mark.slow, pytest.mark.needs("prometheus", "promtool", "openssl"), pytest.mark.xdist_group("prometheus")]
ALERTS = ROOT / "cluster/alerts.yml"
LISTEN = "127.0.0.1:9090"


class Prometheus:
    def __init__(self, shop):
        self.shop = shop

    def get(self, path):
        response = json.loads(self.shop.client.get(f"http://{LISTEN}/api/v1/{path}"))
        assert response["status"] == "success", f"{path}: {response}"
        return response["data"]

    def query(self, expression):
        return self.get(f"query?query={quote(expression)}")["result"]

    def names(self):
        """Prometheus doesn't know a metric that has no samples on a healthy cluster, such as the list of problems."""
        node = self.shop.leader
        return set(self.get("label/__name__/values") + re.findall(r"^# TYPE (\S+)", node.get(f"{node.url}/metrics"), re.M))

    def firing(self):
        return {one["labels"]["alertname"] for one in self.get("alerts")["alerts"] if one["state"] == "firing"} - {"TriadNoGate"}


@pytest.fixture(scope="module")
def shop(shared_cluster):
    shop = Shop(shared_cluster)
    shared_cluster.load(rate=200)
    return shop


@pytest.fixture(scope="module")
def prometheus(shop):
    targets = json.dumps([f"{node.address}:8084" for node in shop.cluster.nodes])
    config = re.sub(r"targets: .*", f"targets: {targets}", (ROOT / "cluster/prometheus.yml").read_text())
    file = shop.cluster.folder / "prometheus.yml"
    file.write_text(config.replace("interval: 5s", "interval: 1s").replace("alerts.yml", str(ALERTS)))
    run("promtool", "check", "config", file).expect()
    options = [f"--config.file={file}", f"--storage.tsdb.path={file.parent}/tsdb", f"--web.listen-address={LISTEN}"]
    shop.client.spawn("prometheus", "prometheus", *options)
    wait("Prometheus", lambda: "is Ready" in shop.client.get(f"http://{LISTEN}/-/ready"))
    prometheus = Prometheus(shop)
    wait("scrapes of all nodes", lambda: len(prometheus.query('up{job="triad"} == 1')) == 3)
    wait("rates", lambda: prometheus.query("sum(rate(triad_requests_total[1m])) > 100"))
    return prometheus


def test_the_alerts_fire_when_they_should():
    run("promtool", "test", "rules", ROOT / "Tests/System/alerts.test.yml").expect()


def test_promtool_accepts_the_metrics(shop):
    for node in shop.cluster.nodes:
        metrics = wait(f"the metrics of {node}", lambda: node.get(f"{node.url}/metrics"))
        assert not run("promtool", "check", "metrics", stdin=metrics).expect().strip()


def test_every_query_of_the_dashboard_returns_data(prometheus):
    for panel in json.loads((ROOT / "cluster/grafana.json").read_text())["panels"]:
        for target in panel["targets"]:
            wait(f"data for {target['expr']}", lambda: prometheus.query(target["expr"]))


def test_every_metric_of_the_alert_rules_exists(prometheus):
    assert set(re.findall(r"triad_[a-z_]+", ALERTS.read_text())) <= prometheus.names()


def test_the_reference_lists_exactly_the_metrics(prometheus):
    listed = set(re.findall(r"^\| `(triad_[a-z_0-9]+)`", (ROOT / "cluster/docs/reference/metrics.md").read_text(), re.M))
    # A histogram's name stands for its series.
    assert listed == {re.sub(r"_(bucket|sum|count)$", "", name) for name in prometheus.names() if name.startswith("triad_")}


@pytest.mark.needs("prometheus-haproxy-exporter")
def test_the_haproxy_exporter_reads_the_csv(shop):
    servers = [f"api_{number}" for number in range(1, 6)]
    wait("requests to every server", lambda: all(map(shop.requests().get, servers)))
    options = [f"--haproxy.scrape-uri=http://{shop.leader.address}:8084/stats;csv", "--web.listen-address=127.0.0.1:9101"]
    shop.client.spawn("exporter", "prometheus-haproxy-exporter", *options)
    text = wait("the exporter's metrics", lambda: shop.client.get("http://127.0.0.1:9101/metrics"))
    assert re.search(r"^haproxy_up 1$", text, re.M)
    assert re.search(r"^haproxy_exporter_csv_parse_failures(_total)? 0$", text, re.M)
    assert sorted(re.findall(r'^haproxy_server_up\{backend="api",server="(\w+)"\} 1$', text, re.M)) == servers
    counts = re.findall(r'^haproxy_server_sessions_total\{backend="api",server="\w+"\} (\S+)$', text, re.M)
    assert len(counts) == 5 and all(float(count) > 0 for count in counts)


def test_only_a_killed_node_fires_an_alert(shop, prometheus):
    """This test is the last, because it damages the shared cluster."""
    wait("the rules", lambda: "triad" in str(prometheus.get("rules")))
    assert not prometheus.firing()
    shop.standby.process.popen.kill()
    wait("the alert", lambda: "TriadNodeDown" in prometheus.firing())
    assert prometheus.firing() == {"TriadNodeDown"}
