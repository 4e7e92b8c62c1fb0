"""VIPs on four cloud platforms (programs/clouds.py): whatever is refused, slow or late, each address reaches its owner."""

import json
from contextlib import suppress
from pathlib import Path

import pytest

from harness import ROOT, SERVERS, program, wait

pytestmark = [pytest.mark.needs("curl", "jq", "aws"), pytest.mark.busy]
URL = f"http://{SERVERS}"
VIPS = {"10.80.0.100": "aws", "198.51.100.20": "hetzner", "198.51.100.30": "hetzner-failover", "10.80.0.101": "openstack"}
CREDENTIALS = {
    "aws": "AWS_ACCESS_KEY_ID=x\nAWS_SECRET_ACCESS_KEY=aws-secret\n",
    "hetzner": "HCLOUD_TOKEN=hcloud-secret\n",
    "hetzner-failover": "ROBOT_USER=user\nROBOT_PASSWORD=robot-secret\n",
    "openstack": "OS_APPLICATION_CREDENTIAL_ID=x\nOS_APPLICATION_CREDENTIAL_SECRET=openstack-secret\n",
}
# The scripts talk only to the stand-ins.
ENDPOINTS = {
    "AWS_ENDPOINT_URL": URL,
    "AWS_MAX_ATTEMPTS": "1",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT": URL,
    "HCLOUD_ENDPOINT": f"{URL}/v1",
    "HCLOUD_METADATA_ENDPOINT": f"{URL}/hetzner/v1/metadata",
    "ROBOT_ENDPOINT": URL,
    "OS_AUTH_URL": f"{URL}/v3",
}
# The AWS CLI and moto spend a third of their time in the garbage collector.
WITHOUT_GC = {"PYTHONPATH": f"{ROOT}/Tests/System/programs/without_gc"}


@pytest.fixture(autouse=True)
def platforms(cluster):
    nodes = cluster.add_nodes()
    stand_ins = cluster.servers.spawn("clouds", *program("clouds"), SERVERS, *(node.address for node in nodes), **WITHOUT_GC)
    stand_ins.wait_for("the clouds are there")
    cluster.config["backends"][0]["servers"][0]["address"] = f"{SERVERS}:80"
    vips = [{"address": vip, "interface": "eth0", "platform": f"{ROOT}/cluster/platforms/{name}"} for vip, name in VIPS.items()]
    for node in nodes:
        node.configure(vip=vips, timeouts={"drain": "200ms"})
        for name, text in CREDENTIALS.items():
            node.write(f"{name}.env", text)
    clouds(cluster, ports=[port(node, "10.80.0.101") for node in nodes])


@pytest.fixture
def owner(cluster):
    for node in cluster.nodes:
        node.start(**environment(node))
    return routed_owner(cluster)


def environment(node):
    return ENDPOINTS | WITHOUT_GC | {"HOME": str(node.folder), "ROBOT_SERVER_IP": node.address}


def clouds(cluster, **settings):
    """Changes the behaviour of the stand-ins, and returns their state."""
    return json.loads(wait("the stand-ins", lambda: cluster.servers.get(f"{URL}/lab", json.dumps(settings))))


def port(node, allowed, interface="eth0"):
    """The OpenStack port of an interface, which allows one address or network. Only eth0 has the node's address."""
    mac = node.run("ip", "-brief", "link", "show", interface).out.split()[2]
    return {
        "id": f"{node}-{interface}",
        "device_id": node.name,
        "network_id": interface,
        "mac_address": mac,
        "fixed_ips": [{"ip_address": node.address}] if interface == "eth0" else [],
        "allowed_address_pairs": [{"ip_address": allowed, "mac_address": mac}],
    }


def script(node, name, verb, vip, **more):
    """Runs a platform script as the node would."""
    own = {"TRIAD_VIP": vip, "TRIAD_INTERFACE": "eth0", "TRIAD_CREDENTIALS": str(node.folder / f"{name}.env")}
    own |= {"TRIAD_ADDRESS": node.address, "TRIAD_ADDRESSES": " ".join(one.address for one in node.cluster.nodes)}
    return node.run(ROOT / "cluster/platforms" / name, verb, **environment(node) | own | more)


def routed_owner(cluster):
    """Waits until every platform routes its address to the owner, and the owner knows it."""

    def routed():
        owner = cluster.owner()
        known = {vip.get("platform", {}).get("leads") for vip in owner.status()["vips"]}
        return set(clouds(cluster)["leads"].values()) == {owner.address} and known == {"here"} and owner

    return wait("all addresses to be routed to the owner", routed)


def test_check_names_missing_permissions(cluster, owner):
    node = cluster.standbys()[0]
    check = [cluster.binary, "check", "--platform", node.file]
    assert node.run(*check, **environment(node)).expect().count("route leads it") == 4
    clouds(cluster, ports=[port(one, "10.244.0.0/16") for one in cluster.nodes], reads_only=True)
    remedy = f"openstack port set --allowed-address ip-address=10.80.0.101 {owner}-eth0"
    # The owner needs the permissions too, for the way back.
    check[-1] = owner.file
    owner.run(*check, **environment(owner)).expect("UnauthorizedOperation", "token_readonly", remedy, code=1)
    # The service can't read the operator's home directory.
    (owner.folder / ".aws").mkdir()
    owner.write(".aws/credentials", "[default]\n" + CREDENTIALS["aws"].lower())
    owner.write("aws.env", "AWS_EC2_METADATA_DISABLED=true\n")
    wrong_server = {"ROBOT_SERVER_IP": node.address}
    owner.run(*check, **environment(owner) | wrong_server).expect("locate credentials", "not this server's main address", code=1)


def test_scripts_find_the_right_address_and_report_errors(cluster):
    n1, n2, n3 = nodes = cluster.nodes
    # A VPC outside RFC 1918.
    clouds(cluster, subnet="100.64.0.0/24")
    script(n1, "aws", "take", "100.64.0.100").expect()
    script(n1, "aws", "where", "100.64.0.100").expect("here")
    script(n1, "aws", "where", "10.80.0.100", TRIAD_CHECK="1").expect("not in the subnet", code=1)
    clouds(cluster, subnet="10.80.0.0/24", ipv6_subnet="", blocked=True)
    unmovable = {"10.80.0.2": "reserves", "10.80.0.255": "reserves", n2.address: "primary", "2001:db8::1": "no such range"}
    for vip, cause in unmovable.items():
        script(n1, "aws", "where", vip, TRIAD_CHECK="1").expect(cause, code=1)

    script(n2, "hetzner", "where", "198.51.100.20").expect("has blocked", code=1)
    script(n2, "hetzner", "take", "198.51.100.20").expect("action_failed", code=1)
    for typo in ("A= hidden", "hidden", "A=x$hidden", "A=x&hidden", "A='hidden", "A=hidden\r"):
        n2.write("hetzner.env", f"# A comment\n{typo}\n")
        assert "hidden" not in script(n2, "hetzner", "where", "198.51.100.20").expect("hetzner.env, line 2", code=1)

    # The VIP is on a second interface.
    for node in nodes:
        cluster.plug(node, "eth1")
    ports = [port(node, "10.9.0.100") for node in nodes] + [port(n1, "10.9.0.0/24", "eth1"), port(n2, "10.9.0.10", "eth1")]
    clouds(cluster, ports=ports)
    remedy = "a port doesn't allow the VIP, so run: openstack port set --allowed-address ip-address=10.9.0.100 n2-eth1"
    second = {"TRIAD_INTERFACE": "eth1", "OS_AUTH_URL": URL}
    script(n1, "openstack", "where", "10.9.0.100", **second).expect(f"here {remedy}; the node {n3.address} has no port")
    script(n2, "openstack", "where", "10.9.0.100", **second).expect(f"nowhere {remedy}")
    script(n1, "openstack", "where", "10.9.0.100", OS_NETWORK_ENDPOINT=f"{URL}/wrong").expect("404", code=1)
    n1.write("openstack.env", CREDENTIALS["openstack"].replace("openstack-secret", "wrong"))
    script(n1, "openstack", "where", "10.9.0.100").expect("401", code=1)


def test_addresses_follow_a_handover_despite_refusals_and_a_crash(cluster, owner):
    clouds(cluster, refuse={"aws": 1, "hetzner": 2, "robot": 2})
    successor = cluster.standbys()[0]
    cluster.handover(successor)
    assert routed_owner(cluster) is successor
    successor.process.kill()
    routed_owner(cluster)


def test_late_requests_of_a_former_owner_are_undone_and_leak_no_secret(cluster, owner):
    slow, last = cluster.standbys()
    clouds(cluster, held=[slow.address])
    cluster.handover(slow)
    wait("three pending requests", lambda: clouds(cluster)["waiting"] == 3)
    exposed = "".join(node.process.output + json.dumps(node.status()) for node in cluster.nodes)
    for pid in slow.pids():
        with suppress(OSError):
            exposed += Path(f"/proc/{pid}/cmdline").read_text()
    assert "/actions/assign" in exposed
    assert not [name for name in ("aws", "hcloud", "robot", "openstack") if f"{name}-secret" in exposed]
    cluster.handover(last)
    assert routed_owner(cluster) is last
    clouds(cluster, held=[])
    wait("three corrections", lambda: sum("reclaiming" in event["text"] for event in last.status()["events"]) == 3)
    assert routed_owner(cluster) is last


@pytest.mark.parametrize("kind", ["elastic", "ipv6"])
def test_other_aws_addresses_move(cluster, kind):
    def aws(node, verb, **more):
        return script(node, "aws", verb, vip, **more).expect()

    vip = clouds(cluster)["elastic"] if kind == "elastic" else "2001:db8::100"
    n1, n2, _ = cluster.nodes
    assert aws(n1, "where") == "nowhere\n"
    for taker, other in ((n1, n2), (n2, n1)):
        aws(taker, "take")
        assert aws(taker, "where") == "here\n"
        assert aws(other, "where").startswith("elsewhere i-")
        # While clients are waiting, the script skips the lookup of the instance.
        assert aws(other, "where", TRIAD_AWAITED="1") == "elsewhere\n"
    if kind == "ipv6":
        # The holder never unassigns its own address, but needs the permission to do so.
        clouds(cluster, actions=[], denied=["UnassignIpv6Addresses"])
        aws(n2, "take")
        assert clouds(cluster)["actions"] == ["DescribeNetworkInterfaces"]
        script(n2, "aws", "where", vip, TRIAD_CHECK="1").expect("UnassignIpv6Addresses", code=1)
