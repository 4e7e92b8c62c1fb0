"""`--pair`: both systems run on two machines. The network and the measurements are those of `--last-node`."""

import faults
from last_node import Event, LastNodeTriad, Site, Situation, all_are_blocked, measure, one_machine_boots, standbys_die, table
from systems import NODES, Keepalived

__all__ = ["FAULTS", "SYSTEMS", "measure", "table"]


class TriadPair(LastNodeTriad):
    name = "triad"
    nodes = NODES[:2]


class KeepalivedPair(Keepalived):
    nodes = NODES[:2]


def standby_returns(site: Site) -> Event:
    _, standby = site.roles()
    site.crash(standby)
    site.settle()
    return lambda: site.boot(standby)


def owner_dies(site: Site) -> Event:
    owner, _ = site.roles()
    return lambda: site.crash(owner)


def owner_freezes(site: Site) -> Event:
    owner, _ = site.roles()
    return lambda: faults.freeze(site.system, owner)


def cut_off(site: Site, node: str) -> None:
    """The switch passes none of the node's frames. The node keeps its carrier, so it can't tell."""
    site.network.cable(site.network[node], "nomaster")


def owner_is_cut_off(site: Site) -> Event:
    owner, _ = site.roles()
    return lambda: cut_off(site, owner)


def standby_is_stopped(site: Site) -> Event:
    _, standby = site.roles()
    return lambda: site.system.stop(standby)


def owner_is_stopped(site: Site) -> Event:
    owner, _ = site.roles()
    return lambda: site.system.stop(owner)


def owner_returns(site: Site) -> Event:
    owner, _ = site.roles()
    cut_off(site, owner)
    site.settle()
    return lambda: site.network.cable(site.network[owner], "master br0")


SYSTEMS = [TriadPair, KeepalivedPair]
FAULTS = [
    Situation("standby", "the standby dies", standbys_die),
    Situation("standby-returns", "the standby returns", standby_returns),
    Situation("crash", "the owner dies", owner_dies),
    Situation("freeze", f"the owner freezes for {faults.FROZEN} s", owner_freezes),
    Situation("cut-off", "the owner is cut off", owner_is_cut_off),
    Situation("stop-standby", "the standby is stopped in order", standby_is_stopped),
    Situation("stop", "the owner is stopped in order", owner_is_stopped),
    Situation("firewall", "a firewall blocks their messages", all_are_blocked),
    Situation("owner-returns", "a cut-off owner returns", owner_returns),
    Situation("power-cut", "after a power cut, one machine boots", one_machine_boots),
]
