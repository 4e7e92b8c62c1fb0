"""Four platforms in one process: AWS by moto; Hetzner Cloud, Hetzner's Robot and OpenStack as their API descriptions have them.

    clouds.py ADDRESS NODE…     listens on port 80 of ADDRESS; NODE is a machine's address, by which it is known

The test asks `/lab` where each address leads, and says there what becomes of orders: the next ones are refused, or those of one
machine are held and carried out later, whether it still waits or not.
"""

import io
import ipaddress
import json
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import parse_qs
from wsgiref.types import StartResponse, WSGIEnvironment

import boto3
from moto.ec2.models import ec2_backends
from moto.ec2.models.elastic_network_interfaces import (
    NetworkInterface,
    NetworkInterfaceBackend,
)
from moto.moto_server.werkzeug_app import (
    DomainDispatcherApplication,
    create_backend_app,
)
from werkzeug.serving import make_server

REGION = "eu-central-1"
PRIVATE, FLOATING, FAILOVER = "10.80.0.100", "198.51.100.20", "198.51.100.30"
TOKEN, PASSWORD, SECRET = "hcloud-secret", "robot-secret", "openstack-secret"
ORDERS = (b"Action=AssignPrivateIpAddresses", b"Action=AssociateAddress")

Answer = tuple[int, Any]


def addresses(card: Any, kind: str) -> list[str]:  # noqa: ANN401
    """Of one of moto's network interfaces, by what AWS' metadata call them."""
    if kind == "public-ipv4s":
        return [one.public_ip for one in card.ec2_backend.addresses if one.eni is card]
    return card.ipv6_addresses if kind == "ipv6s" else [one["PrivateIpAddress"] for one in card.private_ip_addresses]


def mend_moto() -> None:
    """Moto leaves an address that moves on its former interface, too, and finds interfaces by their first address alone."""
    assign, value = NetworkInterfaceBackend.assign_private_ip_addresses, NetworkInterface.get_filter_value

    def move(self: Any, card: str, found: list[str] | None = None, count: int | None = None) -> Any:  # noqa: ANN401
        for other in self.enis.values():
            other.private_ip_addresses = [
                one for one in other.private_ip_addresses if one["PrivateIpAddress"] not in (found or [])
            ]
        return assign(self, card, found, count)

    kinds = {
        "addresses.private-ip-address": "local-ipv4s",
        "association.public-ip": "public-ipv4s",
        "ipv6-addresses.ipv6-address": "ipv6s",
    }

    def all_of(self: Any, name: str, method: str | None = None) -> Any:  # noqa: ANN401
        return addresses(self, kinds[name]) if name in kinds else value(self, name, method)

    NetworkInterfaceBackend.assign_private_ip_addresses, NetworkInterface.get_filter_value = move, all_of  # type: ignore


class Cloud:
    def __init__(self, own: str, nodes: list[str]) -> None:
        self.own, self.nodes = own, nodes
        self.aws = DomainDispatcherApplication(create_backend_app)
        self.cards: dict[str, Any] = {}
        self.holders = {FLOATING: nodes[0], FAILOVER: nodes[0]}
        # OpenStack's ports.
        self.ports: list[dict[str, Any]] = []
        # The subnet in AWS' metadata, the EC2 actions that the role lacks, and the actions that were called.
        self.subnet = "10.80.0.0/24"
        self.ipv6_subnet = "2001:db8::/64"
        self.denied: list[str] = []
        self.actions: list[str] = []
        # By platform.
        self.refuse: dict[str, int] = {}
        # Machines whose orders wait.
        self.held: list[str] = []
        self.waiting = 0
        self.reads_only = False
        # Hetzner Cloud: the floating IP is blocked, and assigning it fails after the request was accepted.
        self.blocked = False
        self.elastic = ""

    def build(self) -> None:
        """Three machines in a VPC, of which the first has the address."""
        key = {"aws_access_key_id": "x", "aws_secret_access_key": "x"}
        ec2 = boto3.client("ec2", REGION, endpoint_url=f"http://{self.own}", **key)
        network = ec2.create_vpc(CidrBlock="10.80.0.0/24")["Vpc"]["VpcId"]
        subnet = ec2.create_subnet(VpcId=network, CidrBlock="10.80.0.0/24")["Subnet"]["SubnetId"]
        backend = next(iter(ec2_backends.values()))[REGION]
        for node in self.nodes:
            more = {"SubnetId": subnet, "PrivateIpAddress": node, "ImageId": "ami-12c6146b", "MinCount": 1, "MaxCount": 1}
            machine = ec2.run_instances(**more)["Instances"][0]
            self.cards[node] = backend.get_network_interface(machine["NetworkInterfaces"][0]["NetworkInterfaceId"])
        self.elastic = ec2.allocate_address(Domain="vpc")["PublicIp"]
        ec2.assign_private_ip_addresses(NetworkInterfaceId=self.cards[self.nodes[0]].id, PrivateIpAddresses=[PRIVATE])

    def holder(self, address: str) -> str | None:
        if address in self.holders:
            return self.holders[address]
        return next((node for node, card in self.cards.items() if address in addresses(card, "local-ipv4s")), None)

    def carry_out(self, platform: str, node: str, order: Callable[[], Answer], refusal: Answer) -> Answer:
        """However long it takes, and whether or not somebody still waits for the answer."""
        if self.refuse.get(platform, 0) > 0:
            self.refuse[platform] -= 1
            return refusal
        self.waiting += 1
        while node in self.held:
            time.sleep(0.05)
        try:
            return order()
        finally:
            self.waiting -= 1

    def lead(self, address: str, node: str) -> None:
        self.holders[address] = node

    # The APIs. A node's number is its server's.

    def lab(self, body: bytes) -> Answer:
        for name, value in json.loads(body or "{}").items():
            setattr(self, name, value)
        leads = {one: self.holder(one) for one in (PRIVATE, FLOATING, FAILOVER)}
        return 200, {"leads": leads, "waiting": self.waiting, "elastic": self.elastic, "actions": self.actions}

    def metadata(self, path: str, node: str) -> Answer:
        if path.endswith("placement/region"):
            return 200, REGION
        card, kind = self.cards[node], path.rpartition("/")[2]
        facts = {"interface-id": card.id, "vpc-id": card.subnet.vpc_id, "subnet-ipv4-cidr-block": self.subnet}
        facts["subnet-ipv6-cidr-blocks"] = self.ipv6_subnet
        if kind == "ipv6s":
            # The metadata spell out groups of zeros, unlike the API.
            groups = [ipaddress.ip_address(one).exploded.split(":") for one in card.ipv6_addresses]
            facts[kind] = "\n".join(":".join(f"{int(group, 16):x}" for group in one) for one in groups)
        elif kind.endswith("ipv4s"):
            facts[kind] = "\n".join(addresses(card, kind))
        found = facts.get(kind)
        return (200, found) if found else (404, "")

    def hetzner(self, path: str, query: str, method: str, body: bytes, node: str) -> Answer:
        if self.reads_only and method != "GET":
            return 403, {"error": {"code": "token_readonly", "message": "The token is only allowed to perform GET requests"}}
        if path.endswith("/actions/assign"):
            target = self.nodes[json.loads(body)["server"] - 1]

            def assign() -> Answer:
                if self.blocked:
                    return 201, {"action": {"status": "error", "error": {"code": "action_failed", "message": "Action failed"}}}
                self.lead(FLOATING, target)
                return 201, {"action": {"id": 13, "command": "assign_floating_ip", "status": "running", "error": None}}

            busy = {"error": {"code": "rate_limit_exceeded", "message": "Limit of 3600 requests per hour reached"}}
            return self.carry_out("hetzner", node, assign, (429, busy))
        floating = {
            "id": 4711,
            "name": "web",
            "ip": FLOATING,
            "type": "ipv4",
            "blocked": self.blocked,
            "server": self.nodes.index(self.holders[FLOATING]) + 1,
        }
        if method == "GET" and parse_qs(query).get("page") != ["2"]:
            others = [floating | {"id": number, "ip": f"198.51.100.{200 + number}"} for number in range(50)]
            return 200, {"floating_ips": others, "meta": {"pagination": {"next_page": 2}}}
        return 200, {"floating_ip": floating} if method == "PUT" else {"floating_ips": [floating], "meta": {}}

    def robot(self, method: str, body: bytes, node: str) -> Answer:
        def answer() -> Answer:
            return 200, {"failover": {"ip": FAILOVER, "netmask": "255.255.255.255", "active_server_ip": self.holders[FAILOVER]}}

        if method == "GET":
            return answer()
        target = parse_qs(body.decode())["active_server_ip"][0]
        if target == self.holders[FAILOVER]:
            return 409, {"error": {"status": 409, "code": "FAILOVER_ALREADY_ROUTED", "message": "already routed"}}

        def switch() -> Answer:
            self.lead(FAILOVER, target)
            return answer()

        locked = {"error": {"status": 409, "code": "FAILOVER_LOCKED", "message": "blocked due to another active request"}}
        return self.carry_out("robot", node, switch, (409, locked))

    def find_ports(self, query: str) -> Answer:
        ((name, (value,)),) = parse_qs(query).items()
        wanted = [{"ip_address": value.removeprefix("ip_address=")}] if name == "fixed_ips" else value
        return 200, {"ports": [port for port in self.ports if port[name] == wanted]}

    def answer(self, environment: WSGIEnvironment, body: bytes) -> Answer:
        path, method, node = environment["PATH_INFO"], environment["REQUEST_METHOD"], environment["REMOTE_ADDR"]
        right = environment.get("HTTP_AUTHORIZATION", "")
        if path == "/lab":
            return self.lab(body)
        if path == "/latest/api/token":
            return (200, "session") if method == "PUT" else (405, "")
        if path.startswith("/latest/meta-data/"):
            is_known = environment.get("HTTP_X_AWS_EC2_METADATA_TOKEN") == "session"
            return self.metadata(path, node) if is_known else (401, "")
        if path == "/hetzner/v1/metadata/instance-id":
            return 200, str(self.nodes.index(node) + 1)
        if path.startswith("/v1/floating_ips"):
            unknown = {"error": {"code": "unauthorized", "message": "unable to authenticate"}}
            return (
                self.hetzner(path, environment["QUERY_STRING"], method, body, node)
                if right == f"Bearer {TOKEN}"
                else (401, unknown)
            )
        if path == "/server":
            return 200, [{"server": {"server_ip": one, "server_ipv6_net": None}} for one in self.nodes]
        if path == f"/failover/{FAILOVER}":
            is_known = right == "Basic " + b64encode(f"user:{PASSWORD}".encode()).decode()
            return self.robot(method, body, node) if is_known else (401, {"error": {"code": "UNAUTHORIZED", "message": ""}})
        if path == "/v3/auth/tokens":
            if json.loads(body)["auth"]["identity"]["application_credential"]["secret"] != SECRET:
                return 401, {"error": {"code": 401, "title": "Unauthorized"}}
            endpoint = {"interface": "public", "region": "one", "url": f"http://{self.own}/network"}
            return 201, {"token": {"catalog": [{"type": "network", "endpoints": [endpoint]}]}}
        if path == "/network/v2.0/ports" and environment.get("HTTP_X_AUTH_TOKEN") == "session":
            return self.find_ports(environment["QUERY_STRING"])
        return 404, {"error": {"code": "not_found", "message": path}}

    def __call__(self, environment: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
        if environment.get("HTTP_AUTHORIZATION", "").startswith("AWS4-HMAC-SHA256"):
            return self.amazon(environment, respond)
        body = environment["wsgi.input"].read(int(environment.get("CONTENT_LENGTH") or 0))
        status, answer = self.answer(environment, body)
        text = (answer if isinstance(answer, str) else json.dumps(answer)).encode()
        respond(f"{status} Whatever", [("Content-Length", str(len(text))), ("X-Subject-Token", "session")])
        return [text]

    def amazon(self, environment: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
        body = environment["wsgi.input"].read(int(environment.get("CONTENT_LENGTH") or 0))
        action = parse_qs(body.decode())["Action"][0]
        self.actions.append(action)
        is_denied = action in self.denied or (self.reads_only and body.startswith(ORDERS))
        is_outside_subnet = b"=100%3A%3A1" in body
        if not (is_denied or is_outside_subnet or body.startswith(ORDERS)) or environment["REMOTE_ADDR"] == self.own:
            return self.pass_on(environment, respond, body)
        answer: Any
        status, answer = 403, "UnauthorizedOperation"
        if not is_denied:
            status, answer = 400, "InvalidParameterValue"
            # An address that somebody has moves by force alone.
            if b"AllowRea" in body:
                status, answer = self.carry_out(
                    "aws",
                    environment["REMOTE_ADDR"],
                    lambda: (200, self.pass_on(environment, respond, body)),
                    (503, "RequestLimitExceeded"),
                )
        if status == 200:
            found: Iterable[bytes] = answer
            return found
        error = f"<Error><Code>{answer}</Code><Message>No.</Message></Error>"
        text = f"<Response><Errors>{error}</Errors><RequestID>1</RequestID></Response>".encode()
        respond(f"{status} No", [("Content-Type", "text/xml"), ("Content-Length", str(len(text)))])
        return [text]

    def pass_on(self, environment: WSGIEnvironment, respond: StartResponse, body: bytes) -> Iterable[bytes]:
        environment["wsgi.input"] = io.BytesIO(body)
        answer: Iterable[bytes] = self.aws(environment, respond)
        return answer


def main() -> None:
    own, *nodes = sys.argv[1:]
    mend_moto()
    cloud = Cloud(own, nodes)
    server = make_server(own, 80, cloud, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cloud.build()
    print("the clouds are there", flush=True)
    threading.Event().wait()


if __name__ == "__main__":
    main()
