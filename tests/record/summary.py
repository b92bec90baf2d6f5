"""Add the JUnit files given as arguments to the committed summary, which has one run for each part."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
SUMMARY = ROOT / "docs/results/tests.json"
COLUMNS = ("Command", "Part", "Result", "Passed", "Failed", "Skipped", "Minutes", "Version", "Commit", "Processor")


@dataclass(frozen=True)
class Run:
    """One run of a part. Commits that differ only in documentation have the same *code*. *started* is in UTC."""

    part: str
    version: str
    commit: str
    code: str
    dirty: bool
    complete: bool
    passed: int
    failed: int
    skipped: int
    seconds: int
    started: str
    processor: str

    @property
    def result(self) -> str:
        if self.dirty:
            return "uncommitted code"
        if self.failed:
            return "failed"
        return "passed" if self.complete and self.passed else "incomplete"

    @property
    def is_conclusive(self) -> bool:
        return self.result in ("passed", "failed")


def parts() -> dict[str, list[str]]:
    """Return the parts of ``test-all`` and ``soak``, by target."""
    text = (ROOT / "tests/parts.mk").read_text().replace("\\\n", "")
    lists = dict(re.findall(r"^(\w+)_PARTS := (.*)", text, re.MULTILINE))
    return {"test-all": lists["TEST_ALL"].split(), "soak": lists["SOAK"].split()}


def read_junit(file: Path) -> Run:
    """Return the run in *file*. Exits with a message if it is not the JUnit file of a part."""
    try:
        (suite,) = ElementTree.parse(file).getroot()
        values = {item.attrib["name"]: item.attrib["value"] for item in suite.iterfind("properties/property")}
        outcomes = [{child.tag for child in case} for case in suite.iterfind("testcase[@name]")]
        return Run(
            part=suite.attrib["name"],
            dirty=values["dirty"] != "no",
            complete=values["complete"] == "yes",
            passed=sum(tags.isdisjoint({"failure", "error", "skipped"}) for tags in outcomes),
            failed=int(suite.get("failures", 0)) + int(suite.get("errors", 0)),
            skipped=int(suite.get("skipped", 0)),
            seconds=round(float(suite.get("time", 0))),
            **{name: values[name] for name in ("version", "commit", "code", "started", "processor")},
        )
    except KeyError as error:
        sys.exit(f"{file}: the property {error} is missing: remove the file, or run its part again")
    except (OSError, ValueError, ElementTree.ParseError) as error:
        sys.exit(f"{file}: {error}: remove the file, or run its part again")


def load() -> dict[str, Run]:
    """Return the runs of the summary, by part."""
    return {fields["part"]: Run(**fields) for fields in json.loads(SUMMARY.read_text())}


def latest(runs: Iterable[Run]) -> dict[str, Run]:
    """Return the last run of each part. Within a version, only a pass or a failure replaces a pass or a failure."""
    kept: dict[str, Run] = {}
    for run in sorted(runs, key=lambda run: run.started):
        old = kept.get(run.part)
        if old is None or run.is_conclusive or not old.is_conclusive or old.version != run.version:
            kept[run.part] = run
    return kept


def conclusions(runs: dict[str, Run], targets: dict[str, list[str]], version: str) -> Iterator[str]:
    """Yield a Markdown paragraph for each of the *targets*, about its runs on *version*."""
    counted = {part: run for part, run in runs.items() if run.version == version and run.is_conclusive}
    for target, names in targets.items():
        own = [counted[name] for name in names if name in counted]
        reasons = []
        if failed := [f"`{run.part}`" for run in own if run.failed]:
            reasons.append(f"These parts failed: {', '.join(failed)}.")
        if missing := [f"`{name}`" for name in names if name not in counted]:
            reasons.append(f"These parts have no complete run on this version: {', '.join(missing)}.")
        if len({run.code for run in own}) > 1:
            reasons.append("The parts ran on commits with different code.")
        if reasons:
            yield " ".join((f"**`make {target}` has not passed on one commit of version {version}.**", *reasons))
        else:
            commit = max(own, key=lambda run: run.started).commit
            yield f"**All parts of `make {target}` passed on the code of commit {commit}, version {version}.**"


def rows(runs: dict[str, Run], targets: dict[str, list[str]]) -> Iterator[tuple[object, ...]]:
    """Yield the :data:`COLUMNS` of each part."""
    for target, names in targets.items():
        for name in names:
            if run := runs.get(name):
                figures = (run.passed, run.failed, run.skipped, f"{run.seconds / 60:.1f}")
                yield f"`{target}`", f"`{name}`", run.result, *figures, run.version, run.commit, run.processor
            else:
                yield f"`{target}`", f"`{name}`", "not run", *("" for _ in COLUMNS[3:])


def main(files: list[str]) -> None:
    if not files:
        sys.exit("there are no JUnit files: run `make test-all` first, or set RESULTS to their directory")
    runs = latest([*load().values(), *(read_junit(Path(file)) for file in files)])
    lines = [json.dumps(asdict(runs[name])) for names in parts().values() for name in names if name in runs]
    SUMMARY.write_text("[\n" + ",\n".join(lines) + "\n]\n")


if __name__ == "__main__":
    main(sys.argv[1:])
