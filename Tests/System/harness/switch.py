"""Hosts on one switch, and the faults of that switch. `cluster/compare` and `cluster/bench` use this too, without pytest."""

from collections.abc import Iterable
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import TypeVar

from harness.network import Host

SomeHost = TypeVar("SomeHost", bound=Host)


class SwitchedNetwork:
    """Creates hosts, whose logs go into `folder`. `close` removes them and ends their processes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.hosts: list[Host] = []

    def close(self) -> None:
        with ExitStack() as stack:
            for host in self.hosts:
                stack.callback(host.close)

    @cached_property
    def switch(self) -> Host:
        switch = self.host("switch")
        switch.ip("link add br0 type bridge", "link set br0 up")
        return switch

    def host(self, name: str, address: str = "") -> Host:
        return self.add(Host(name, self.folder), address)

    def add(self, host: SomeHost, address: str) -> SomeHost:
        self.hosts.append(host)
        if address:
            host.address = address
            self.plug(host, "eth0", f"{address}/24")
        return host

    def plug(self, host: Host, interface: str, network: str = "", bridge: str = "br0") -> None:
        port = f"{host.name}-{interface}"
        self.switch.ip(
            f"link add {port} type veth peer {interface} netns {host.namespace}", f"link set {port} master {bridge} up"
        )
        if network:
            host.ip(f"address add {network} dev {interface}", f"link set {interface} up")

    def cable(self, host: Host, state: str, interface: str = "eth0") -> None:
        """Sets the host's switch port `up` or `down`."""
        self.switch.ip(f"link set {host.name}-{interface} {state}")

    def cut(self, hosts: Iterable[Host], others: Iterable[Host], one_way: bool = False) -> None:
        """Makes the switch drop packets between two groups, or with `one_way` only those from `hosts`. ARP and NDP still pass."""
        first, second = (", ".join(f'"{host.name}-eth0"' for host in group) for group in (hosts, others))
        directions = [(first, second)] if one_way else [(first, second), (second, first)]
        rules = "".join(f"iifname {{ {source} }} oifname {{ {target} }} drop; " for source, target in directions)
        passing = "ether type arp accept; icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept;"
        chain = f"chain cut {{ type filter hook forward priority 0; {passing} {rules}}}"
        self.switch.run("nft", f"table bridge cuts {{ {chain}; }}").expect()

    def heal(self) -> None:
        """Ends all cuts."""
        self.switch.run("nft", "table bridge cuts; delete table bridge cuts").expect()
