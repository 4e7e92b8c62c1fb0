"""The smoke test of `Tests/run`: three nodes start, the leader dies, the VIP moves, and clients are served again.

    smoke.py BINARY JUNIT_REPORT

It needs only Python's standard library and iproute2. Without root, it runs in a user namespace.
"""

import os
import shutil
import sys
import tempfile
import time
import traceback
from contextlib import closing
from pathlib import Path
from xml.etree import ElementTree

from harness import VIP, Cluster, Ownership, wait
from harness.network import can_create_namespaces, clean_environment

AS_OWN_ROOT = ["unshare", "--user", "--map-root-user", "--net"]


def fail_over(cluster: Cluster, ownership: Ownership) -> None:
    cluster.lengthen_lease(3)
    cluster.config["backends"][0]["check"] = {"type": "tcp", "timeout": "5s"}
    cluster.start_api()
    cluster.start()
    wait("a response through the VIP", cluster.serves)
    first = cluster.owner()
    print(f"{first} owns {VIP}, and serves clients")

    first.kill()
    second = ownership.owner(besides=first)
    wait("a response from the new owner", cluster.serves)
    print(f"{first} was killed: {second} owns {VIP}, and serves clients")

    with cluster.no_request_fails(rate=10):
        first.start()
        cluster.wait_until_healthy()
    ownership.check()
    assert ownership.history() == [first, second], ownership.timeline()
    print(f"{first} is back as a standby, and the VIP never had two owners")


def find_failure(binary: Path) -> str | None:
    folder = Path(tempfile.mkdtemp(prefix="triad-smoke-"))
    try:
        with closing(Cluster(binary, folder)) as cluster, Ownership(cluster) as ownership:
            fail_over(cluster, ownership)
    except Exception:
        return f"{traceback.format_exc()}the nodes' logs are in {folder}"
    shutil.rmtree(folder)
    return None


def main(binary: Path, report: Path) -> int:
    clean_environment()
    if not can_create_namespaces() and can_create_namespaces(*AS_OWN_ROOT):
        os.execvp("unshare", [*AS_OWN_ROOT, sys.executable, *sys.argv])
    suites = ElementTree.Element("testsuites")
    case = ElementTree.SubElement(suites, "testcase", classname="smoke", name="fail_over")
    began = time.monotonic()
    failure = None
    if not can_create_namespaces():
        reason = "the failover needs iproute2, and permission to create network namespaces or user namespaces"
        print(f"skipped: {reason}")
        ElementTree.SubElement(case, "skipped", message=reason)
    elif failure := find_failure(binary):
        ElementTree.SubElement(case, "failure", message=failure)
    case.set("time", f"{time.monotonic() - began:.1f}")
    ElementTree.ElementTree(suites).write(report)
    return 1 if failure else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve(), Path(sys.argv[2])))
