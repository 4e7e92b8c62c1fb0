"""Prints one summary of the JUnit reports of `swift test` and pytest, and exits with STATUS: `summary.py FOLDER STATUS`."""

import re
import sys
from collections import Counter, defaultdict
from pathlib import Path
from xml.etree import ElementTree

folder, status = Path(sys.argv[1]), int(sys.argv[2])
# A test process that crashes leaves its report unfinished.
texts = {path.stem: path.read_text(errors="replace").rstrip() for path in folder.glob("*.xml")}
reports = {stem: ElementTree.fromstring(text) for stem, text in texts.items() if text.endswith("</testsuites>")}
cases = [case for report in reports.values() for case in report.iter("testcase")]
# The time of a unit test includes its wait for a thread.
timed = [(lane, case) for lane in reports.keys() - {"unit", "heavy", "swift"} for case in reports[lane].iter("testcase")]
failed = [(case, found) for case in cases for found in [*case.findall("failure"), *case.findall("error")][:1]]
skipped = Counter(found.get("message") or found.text or "no reason given" for case in cases for found in case.findall("skipped"))


def name(case: ElementTree.Element) -> str:
    return f"{case.get('classname')}.{case.get('name')}"


def ends(text: str) -> str:
    """The beginning and the end of a long text. A program usually names the cause of its failure last."""
    return text if len(text) <= 1500 else f"{text[:400]} […] {text[-1100:]}"


def seconds(case: ElementTree.Element) -> float:
    return float(case.get("time", 0))


for log in folder.glob("*.log") if status else []:
    problems = r"^.*(?:recorded an issue|error: |Fatal error|unexpected signal).*\n(?:(?![✔◇]).*\n){0,25}"
    print(*map(ends, re.findall(problems, log.read_text(errors="replace"), re.MULTILINE)[:10]), sep="")
if reports:
    print("== lanes, from start to end")
for lane, report in sorted(reports.items()):
    # The smoke test's report has only its one case.
    print(f"{sum(map(seconds, report.findall('testsuite') or report)):6.1f} s  {lane}")
files: dict[str, float] = defaultdict(float)
for lane, case in timed:
    files[f"{lane}: {case.get('classname')}"] += seconds(case)
if timed:
    print("== files that take a second or more")
    print(
        *(f"{total:6.1f} s  {file}" for file, total in sorted(files.items(), key=lambda item: -item[1]) if total >= 1), sep="\n"
    )
    print("== slowest tests")
for _, case in sorted(timed, key=lambda item: -seconds(item[1]))[:10]:
    print(f"{seconds(case):6.1f} s  {name(case)}")
if skipped:
    print("== skipped", *(f"{count:6}    {reason}" for reason, count in skipped.most_common()), sep="\n")
if failed:
    print("== failed", *(f"{name(case)}\n    {ends(found.get('message', ''))}" for case, found in failed), sep="\n")
elif status:
    print(f"== failed\nthe build or the test runner exited with {status}: see above")
print(f"{len(cases) - len(failed) - skipped.total()} passed, {len(failed)} failed, {skipped.total()} skipped")
sys.exit(status)
