"""The harness of the system tests: hosts in network namespaces, and Triad clusters on them."""

from harness.cluster import SERVERS, TOKEN, VIP, Cluster, Config, Node
from harness.network import ROOT, Host, Process, Result, program, wait
from harness.ownership import Ownership
from harness.site import Site

__all__ = [
    "ROOT",
    "SERVERS",
    "TOKEN",
    "VIP",
    "Cluster",
    "Config",
    "Host",
    "Node",
    "Ownership",
    "Process",
    "Result",
    "Site",
    "program",
    "wait",
]
