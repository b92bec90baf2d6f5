"""Render a report as JUnit XML, which CI systems display."""

from __future__ import annotations

from lxml import etree

from quorate.lab.checkers.base import UNKNOWN
from quorate.lab.report import conclusion, summary
from quorate.lab.report.model import Report
from quorate.lib.untrusted import printable

FILE = "junit.xml"


def junit(report: Report) -> str:
    """Return one test case for each scenario and weakness. An unknown verdict is an error, and not a failure."""
    root = etree.Element("testsuites")
    suite = etree.SubElement(root, "testsuite", name=printable(report.header.topology))

    def case(kind: str, name: str, *, result: str = "", message: str = "", text: str = "", seconds: float = 0) -> None:
        attributes = {"classname": f"quorate.{kind}", "name": printable(name), "time": f"{seconds:.1f}"}
        element = etree.SubElement(suite, "testcase", attributes)
        if result:
            etree.SubElement(element, result, message=printable(message)).text = printable(text)

    for weakness in report.weaknesses:
        case("configuration", f"{weakness.code} ({weakness.subject})", result="failure", message=weakness.message)
    for entry in report.entries:
        if entry.expected:
            result = ""
        elif entry.value == UNKNOWN:
            result = "error"
        else:
            result = "failure"
        cause = f"Likely cause: {conclusion.likely_cause(entry, report.weaknesses, report.header.peer)}"
        seconds = max(entry.marks.values(), default=0)
        known = "Known failure: " if entry.known_failure else ""
        case(
            "scenario",
            entry.name,
            result=result,
            message=known + summary.describe_checks(entry),
            text=cause,
            seconds=seconds,
        )
    for name in report.unfinished:
        case("scenario", name, result="error", message="the run ended before this scenario")
    for name, reason in report.skipped.items():
        case("scenario", name, result="skipped", message=reason)
    suite.set("tests", str(len(suite)))
    for attribute, tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f"testcase/{tag}"))))
    return etree.tostring(root, encoding="unicode", pretty_print=True)
