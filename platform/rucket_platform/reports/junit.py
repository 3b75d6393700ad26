"""Renders test cases as JUnit XML, following the schema of Jenkins' xunit plugin."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET

from rucket_platform.reports.content import Outcome

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform.reports.content import Case

# XML 1.0 cannot represent these characters, but a server's response may contain them.
_INVALID_XML_CHARACTER = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
_ELEMENTS = {
    Outcome.FAILED: "failure",
    Outcome.ERROR: "error",
    Outcome.SKIPPED: "skipped",
}


def junit_xml(cases: Iterable[Case]) -> bytes:
    """Render the cases, grouped into suites in order of first appearance."""
    suites: dict[str, list[Case]] = {}
    for case in cases:
        suites.setdefault(case.suite, []).append(case)
    root = ET.Element("testsuites")
    for name, members in suites.items():
        suite = ET.SubElement(
            root,
            "testsuite",
            name=_sanitize(name),
            tests=str(len(members)),
            failures=str(_count(members, Outcome.FAILED)),
            errors=str(_count(members, Outcome.ERROR)),
            skipped=str(_count(members, Outcome.SKIPPED)),
            time=f"{sum(case.duration_s for case in members):.3f}",
        )
        for case in members:
            _add_case(suite, case)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document


def _count(cases: list[Case], outcome: Outcome) -> int:
    return sum(case.outcome is outcome for case in cases)


def _add_case(suite: ET.Element, case: Case) -> None:
    element = ET.SubElement(
        suite,
        "testcase",
        classname=_sanitize(case.suite),
        name=_sanitize(case.name),
        time=f"{case.duration_s:.3f}",
    )
    if case.outcome in _ELEMENTS:
        detail = ET.SubElement(element, _ELEMENTS[case.outcome], message=_sanitize(case.message))
        detail.text = _sanitize(case.detail)


def _sanitize(text: str) -> str:
    return _INVALID_XML_CHARACTER.sub("\N{REPLACEMENT CHARACTER}", text)
