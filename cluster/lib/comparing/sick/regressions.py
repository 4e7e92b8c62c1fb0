"""Runs drawn sites on a binary and on older ones, repeats each difference, and prints what is worse every time."""

import json
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import isolation
import judging
from judging import Figures
from sites import Site, draw

# How often a round is begun if the machine stalls.
ATTEMPTS = 3


@dataclass(frozen=True)
class Binary:
    path: str
    version: str

    @classmethod
    def at(cls, path: str) -> "Binary":
        return cls(path, subprocess.check_output([path, "version"], text=True).split()[1])

    def measure(self, site: Site) -> Figures | None:
        """None if the machine stalled."""
        try:
            fields = json.loads(isolation.run("site_trial.py", self.path, str(site.seed)))
        except isolation.TrialError as error:
            raise isolation.TrialError(f"{self.path} couldn't be measured:\n{error}") from error
        return Figures(**fields) if fields else None


@dataclass
class Report:
    site: Site
    lines: list[str] = field(default_factory=list)
    is_worse: bool = False
    is_measured: bool = True


def measure_together(binaries: list[Binary], site: Site) -> list[Figures]:
    """Runs them at the same time, so that a busy machine slows all alike."""
    with ThreadPoolExecutor(len(binaries)) as pool:
        for _ in range(ATTEMPTS):
            results = [figures for figures in pool.map(lambda binary: binary.measure(site), binaries) if figures]
            if len(results) == len(binaries):
                return results
    raise isolation.TrialError(f"the machine stalled in {ATTEMPTS} attempts; use fewer --jobs")


def run_rounds(report: Report, new: Binary, olds: list[Binary], rounds: int) -> dict[Binary, set[str]]:
    """Returns the measures that were worse in every round. An older binary stays for the next round only if there are any."""
    suspects = {old: set(judging.MEASURES) for old in olds}
    for number in range(1, rounds + 1):
        now, *earlier = measure_together([new, *suspects], report.site)
        report.lines.append(f"  {number}. {'new':9} {now.describe()}")
        for (old, names), before in zip(suspects.items(), earlier, strict=True):
            losses = sorted(judging.losses(before, now))
            excuses = {loss: judging.excuse(loss, report.site, old.version, before, now) for loss in losses}
            names.intersection_update(loss for loss in losses if not excuses[loss])
            notes = [f"{loss} (excused: {reason})" if reason else loss for loss, reason in excuses.items()]
            note = f"; new is worse in {', '.join(notes)}" if notes else ""
            report.lines.append(f"     {old.version:9} {before.describe()}{note}")
        suspects = {old: names for old, names in suspects.items() if names}
        if not suspects:
            break
    return suspects


def examine(site: Site, new: Binary, olds: list[Binary], rounds: int) -> Report:
    report = Report(site, [f"site {site.seed}: {site.describe()}"])
    try:
        findings = run_rounds(report, new, olds, rounds)
    except isolation.TrialError as error:
        report.is_measured = False
        report.lines.append(f"  {error}")
        return report
    for old, names in findings.items():
        command = ["cluster/compare", "--sick", "--binary", new.path, "--against", old.path, "--seed", str(site.seed)]
        report.is_worse = True
        report.lines.append(f"  WORSE than {old.version} in {', '.join(sorted(names))}: {shlex.join(command)}")
    return report


def search(binary: str, against: list[str], seeds: range, rounds: int, jobs: int) -> int:
    """Returns the exit code."""
    new = Binary.at(binary)
    olds = [Binary.at(path) for path in against]
    reports = []
    pool = ThreadPoolExecutor(jobs)
    try:
        for report in pool.map(lambda seed: examine(draw(seed), new, olds, rounds), seeds):
            print("\n".join(report.lines), flush=True)
            reports.append(report)
    finally:
        pool.shutdown(cancel_futures=True)
    worse = [report.site.seed for report in reports if report.is_worse]
    unmeasured = [report.site.seed for report in reports if not report.is_measured]
    print(f"\n{new.version} is worse on {len(worse)} of {len(reports)} sites{':' if worse else ''}", *worse)
    if unmeasured:
        print("These sites couldn't be measured:", *unmeasured)
    return 1 if worse else 2 if unmeasured else 0
