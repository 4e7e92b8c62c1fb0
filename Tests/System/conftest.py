"""Options, markers and the `cluster` fixture of the system tests. Tests/README.md explains how to run and write them."""

import os
import random
import re
import shutil
import sys
import time
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from harness import ROOT, VIP, Cluster, Ownership, Site
from harness.browser import Browser
from harness.network import can_create_namespaces, clean_environment, run

clean_environment()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--binary", type=Path, default=ROOT / ".build/release/triad", help="the triad to test")
    parser.addoption("--previous", type=Path, help="the binary to use instead of the latest release")
    parser.addoption("--shard", default="1/1", help="I/N: every Nth of the selected tests, beginning with the Ith")
    parser.addoption("--pictures", type=Path, help="a folder for screenshots of the status page")
    parser.addoption("--seed", type=int, default=1, help="of randomized tests")
    parser.addoption("--scale", type=int, default=1, help="multiplies the rounds and inputs of randomized tests")
    parser.addoption("--operations", help="for the random test: a list with commas, or how many of them --seed chooses")
    parser.addoption("--shrink", type=int, default=180, help="seconds in which the random test starts runs to shorten a failure")
    parser.addoption("--keep-going", action="store_true", help="the random test continues after a violation")


def pytest_itemcollected(item: pytest.Item) -> None:
    """One process runs all `busy` tests, so they can't saturate the machine. .ci/release sizes the slow ones itself."""
    if item.get_closest_marker("busy") and not item.get_closest_marker("slow"):
        item.add_marker(pytest.mark.xdist_group("busy"))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keeps one shard, and spreads its long tests over the first three quarters. Together they would starve each other."""
    shard, shards = map(int, config.option.shard.split("/"))
    items[:] = items[shard - 1 :: shards]
    long = [item for item in items if item.get_closest_marker("long")]
    spacing = len(items) * 3 // 4 // max(len(long), 1)
    items[:] = [item for item in items if item not in long]
    for number, item in enumerate(long):
        items.insert(number * spacing, item)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if missing := [name for mark in item.iter_markers("needs") for name in mark.args if not shutil.which(name)]:
        pytest.skip(f"needs {', '.join(missing)}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None]:
    """Checks the record of ownership as part of the test. After a failure in teardown, the logs would be gone."""
    yield
    if isinstance(ownership := item.funcargs.get("ownership"), Ownership):
        ownership.check()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the end of every log to the report of a failed test."""
    report = yield
    shared = item.funcargs.get("shared_cluster")
    folder = shared.folder if isinstance(shared, Cluster) else item.funcargs.get("tmp_path")
    if report.failed and isinstance(folder, Path):
        for log in sorted(folder.glob("*.log")):
            lines = log.read_text(errors="replace").splitlines()[-25:]
            report.sections.append((str(log), "\n".join(line[:300] for line in lines)))
    if report.failed and isinstance(ownership := item.funcargs.get("ownership"), Ownership):
        report.sections.append((f"owners of {ownership.vip}", ownership.timeline()))
    if report.failed and report.when != "teardown" and isinstance(browser := item.funcargs.get("browser"), Browser):
        report.sections.append(("browser", browser.report()))
    return report


@pytest.fixture(scope="session")
def binary(pytestconfig: pytest.Config) -> Path:
    path: Path = pytestconfig.option.binary.resolve()
    if not os.access(path, os.X_OK):
        pytest.exit(f"{path} is not an executable: build it with `swift build -c release`, or pass --binary", 2)
    return path


@pytest.fixture
def previous(request: pytest.FixtureRequest) -> Path:
    """The release that the test's mark names, or else --previous or the latest one. A build here would starve other tests."""
    version = [mark.args[0] for mark in request.node.iter_markers("release")]
    given: Path | None = request.config.option.previous
    if given and not version:
        if not os.access(given, os.X_OK):
            pytest.exit(f"--previous {given} is not an executable", 2)
        return given.resolve()
    cached = run(ROOT / "Tests/Releases/build", "--cached", *version).expect().strip()
    return Path(cached or pytest.skip(f"needs an earlier release: run {' '.join(['Tests/Releases/build', *version])}"))


@pytest.fixture(scope="session")
def static_binary(binary: Path) -> Path | None:
    """--binary, if it can be shipped in a package or an image as it is."""
    return None if "libswift" in run("objdump", "-p", binary).expect() else binary


@pytest.fixture(scope="session")
def packages(static_binary: Path | None, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with new.deb, new.rpm and new.tar, and an earlier version of the first two."""
    folder = tmp_path_factory.mktemp("packages")

    def build(name: str, *options: str, **environment: str) -> None:
        given = ["--binary", str(static_binary)] if static_binary else []
        command = [str(ROOT / "cluster/package"), *options, "--output", str(folder), *given]
        output = run(*command, timeout=3600, DEBEMAIL="triad@example.org", **environment).expect()
        (folder / name).symlink_to(re.findall(rf"^{folder}/.*", output, re.MULTILINE)[0])

    build("new.deb")
    build("new.rpm", "--rpm")
    build("new.tar", "--tar")
    build("former.rpm", "--rpm", REVISION="0")
    # An earlier Debian package had the unit in /lib.
    former = "dpkg-deb -R new.deb tree; sed -i '/^Version:/s/$/~1/' tree/DEBIAN/control; mv tree/usr/lib tree/lib"
    run("sh", "-ec", f"cd {folder}; {former}; dpkg-deb --root-owner-group -Znone --build tree former.deb").expect()
    return folder


def new_cluster(binary: Path, folder: Path) -> Cluster:
    if not can_create_namespaces():
        pytest.skip("needs root, iproute2 and permission to create network namespaces")
    return Cluster(binary, folder)


@pytest.fixture(scope="module")
def shared_cluster(binary: Path, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """One cluster for all tests of a file."""
    assert request.node.get_closest_marker("xdist_group"), "mark the file with xdist_group, so that one process runs its tests"
    cluster = new_cluster(binary, tmp_path_factory.mktemp(request.path.stem))
    yield cluster
    cluster.close()


def wait_for_spare_cpu(process: int) -> None:
    """At the lowest priority, a probe takes seconds while the CPU is saturated. So a slow machine runs fewer tests at once.

    The first five processes wait for one probe. The others repeat it for up to a minute, until it is quick.
    """
    end = time.monotonic() + (60 if process >= 5 else 0)
    while True:
        begun = time.monotonic()
        run("nice", "-n19", sys.executable, "-c", "pass")
        if time.monotonic() < begun + 0.2 or time.monotonic() > end:
            return


@pytest.fixture
def cluster(binary: Path, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    if hasattr(request.config, "workerinput"):
        wait_for_spare_cpu(int(request.config.workerinput["workerid"].removeprefix("gw")))
    cluster = new_cluster(binary, tmp_path)
    # Slow tests run one at a time, and many measure promised times.
    if request.node.get_closest_marker("slow"):
        cluster.use_default_timings()
    yield cluster
    cluster.close()


@pytest.fixture
def ownership(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Ownership]:
    """Fails the test if the VIP ever has two owners. Another VIP is given by indirect parametrization."""
    with Ownership(cluster, getattr(request, "param", VIP)) as record:
        yield record


@pytest.fixture
def site(cluster: Cluster) -> Iterator[Site]:
    site = Site(cluster)
    yield site
    site.close()


@pytest.fixture
def chance(request: pytest.FixtureRequest) -> random.Random:
    """Random choices that depend only on --seed and the test's name."""
    return random.Random(f"{request.config.option.seed} {request.node.name}")


@pytest.fixture
def scale(pytestconfig: pytest.Config) -> int:
    return int(pytestconfig.option.scale)
