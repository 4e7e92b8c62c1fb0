"""A host with a real systemd (systemd-nspawn). Its root is this system's, under an overlay that is discarded afterwards."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.cluster import Cluster, Node
from harness.network import Process, Result, Word, wait

# Both scripts run in a private mount namespace.
MOUNT = """
layer=$1
mount -t tmpfs none $layer
mkdir -p $layer/upper $layer/work $layer/root /run/systemd/nspawn
mount -t tmpfs none /run/systemd/nspawn
mount -t overlay none -o lowerdir=/,upperdir=$layer/upper,workdir=$layer/work $layer/root
# None of this system's services is enabled in the container, and it has no Triad.
cd $layer/root
rm -rf etc/systemd/system/* etc/triad etc/default/triad var/lib/triad usr/sbin/policy-rc.d
"""
# Each container needs a cgroup of its own, and this system may have no systemd to create one.
BOOT = """
layer=$1 name=$2
for tree in /sys/fs/cgroup /sys/fs/cgroup/unified /sys/fs/cgroup/systemd; do
    if [ -e $tree/cgroup.procs ]; then mkdir $tree/$name && echo $$ >$tree/$name/cgroup.procs; fi
done
exec systemd-nspawn --quiet --boot --directory $layer/root --machine $name --register no --keep-unit --console pipe \\
    --link-journal no --resolv-conf off --capability CAP_NET_ADMIN \\
    --system-call-filter 'mincore landlock_create_ruleset landlock_add_rule landlock_restrict_self'
"""
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Machine(Node):
    """A node whose Triad is installed and run as an operator does it. `root` is its file system, `changes` the overlay."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        super().__init__(cluster, f"n{number}")
        cluster.nodes.append(cluster.add(self, f"10.80.0.{10 + number}"))
        self.url, self.cgroup = "http://127.0.0.1:8084", f"triad-test-{os.getpid()}-{number}"
        self.boot("unshare", "--mount", "sh", "-ec", MOUNT + BOOT)

    def boot(self, *shell: str) -> None:
        self.process = self.spawn(self.name, *shell, "sh", self.folder, self.cgroup)
        self.init = wait(f"systemd on {self}", self.find_init)
        self.root = Path(f"/proc/{self.init}/root")
        self.changes = Path(f"/proc/{self.process.popen.pid}/root{self.folder}/upper")
        wait(f"{self} to boot", lambda: self.sh("systemctl is-system-running --wait").out.strip() in ("running", "degraded"))
        self.journal = self.background("journal", "journalctl", "--follow", "--unit", "triad")

    @property
    def data(self) -> Path:
        return self.root / "var/lib/triad"

    def reboot(self) -> None:
        with self.booted_afterwards():
            self.sh("systemctl reboot")

    @contextmanager
    def without_power(self) -> Iterator[None]:
        """The machine loses its power, and boots after the block. Unlike a real disk, its own loses no unsynced write."""
        with self.booted_afterwards():
            self.freeze()
            self.cluster.cable(self, "down")
            self.kill()
            yield
            self.run("nft", "flush ruleset").expect()
            self.cluster.cable(self, "up")

    @contextmanager
    def booted_afterwards(self) -> Iterator[None]:
        # A shutdown would wait for this process, whose parent is outside.
        self.journal.kill()
        # The open namespace keeps the overlay. With --keep-unit, systemd-nspawn exits and leaves the new start to its caller.
        with Path(f"/proc/{self.process.popen.pid}/ns/mnt").open() as mounts:
            yield
            wait(f"{self} to shut down", lambda: not self.process.running)
            self.remove_cgroups()
            self.boot("nsenter", f"--mount=/proc/{os.getpid()}/fd/{mounts.fileno()}", "sh", "-ec", BOOT)

    def find_init(self) -> str:
        assert self.process.running, self.process.output
        pid = self.process.popen.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        with suppress(OSError):
            return next((child for child in children if Path(f"/proc/{child}/comm").read_text() == "systemd\n"), "")
        return ""

    def inside(self) -> list[str]:
        return ["nsenter", "--all", "--root", "--wd", "--target", self.init, "env", "-i", PATH, "LC_ALL=C.UTF-8", "HOME=/root"]

    def sh(self, script: str, stdin: str = "") -> Result:
        return self.run(*self.inside(), "bash", "-ec", script, stdin=stdin)

    def background(self, name: str, *command: str) -> Process:
        return self.spawn(f"{self.name}-{name}", *self.inside(), *command)

    def triad(self, *arguments: Word, stdin: str = "", **environment: str) -> Result:
        variables = [f"{name}={value}" for name, value in environment.items()]
        return self.run(*self.inside(), *variables, "triad", *arguments, stdin=stdin)

    def close(self) -> None:
        super().close()
        self.remove_cgroups()

    def remove_cgroups(self) -> None:
        cgroups = [
            folder for tree in ("", "unified", "systemd") for folder, _, _ in os.walk(f"/sys/fs/cgroup/{tree}/{self.cgroup}")
        ]
        wait(f"{self} to stop", lambda: not any(Path(folder, "cgroup.procs").read_text() for folder in cgroups))
        for folder in reversed(cgroups):
            os.rmdir(folder)
