"""Presents a run on the terminal, and as HTML, JSON, JUnit and Markdown files."""

from __future__ import annotations

import json
import re
import textwrap
from dataclasses import asdict, dataclass
from importlib.resources import files
from typing import TYPE_CHECKING

from jinja2 import Environment, StrictUndefined
from markupsafe import Markup

from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import Case, Outcome
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import format_cell, is_numeric
from rucket_platform.s3model.model.rules import rule_of
from rucket_platform.verify.causes import Cause, causes_of
from rucket_platform.verify.results import Area, Difference, Grade, Result, Status, exit_code, tally

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

    from rucket_platform.verify.subject import Subject

_VERDICTS = {ExitCode.PASSED: "Passed", ExitCode.FAILED: "Failed", ExitCode.UNJUDGED: "Incomplete"}
_EXAMPLE_LENGTH_MAX = 160
_LINE_LENGTH = 120
_MARKUP = re.compile(r"[\\`*_\[\]<>|&~$]")
_OUTCOMES = {
    Status.FAILED: Outcome.FAILED,
    Status.UNCHECKED: Outcome.ERROR,
    Status.PASSED: Outcome.PASSED,
}


@dataclass(frozen=True, slots=True)
class Run:
    """A finished verification.

    Attributes:
        unselected: The names of the checks that the user has excluded.
        baseline: The file by which a gate has judged the run. It explains the accepted results.
    """

    subject: Subject
    started: datetime
    duration_s: float
    results: Sequence[Result]
    unselected: Sequence[str] = ()
    baseline: str = ""

    @property
    def title(self) -> str:
        """The heading of the report."""
        kind = "Gate for" if self.baseline else "Verification of"
        return f"{kind} {'stack ' * self.subject.is_stack}{self.subject.name}"

    @property
    def verdict(self) -> str:
        """The result in one word."""
        return _VERDICTS[exit_code(self.results)]

    @property
    def product(self) -> str:
        """The products and versions of all regions."""
        products = dict.fromkeys(region.target.product for region in self.subject.regions)
        return ", ".join(filter(None, products)) or "unknown product"

    @property
    def areas(self) -> dict[Area, list[Result]]:
        """The results of each area that has checks."""
        found = {area: [one for one in self.results if one.area is area] for area in Area}
        return {area: results for area, results in found.items() if results}

    @property
    def causes(self) -> list[Cause]:
        """The distinct causes of the results that need attention, worst first."""
        expected = {Status.ACCEPTED, Status.NOT_SUPPORTED} if self.baseline else set()
        return [cause for cause in causes_of(self.results) if cause.status not in expected]

    @property
    def unjudged(self) -> list[Result]:
        """The results that lack evidence, whether or not they keep the run from passing."""
        return [
            one
            for one in self.results
            if one.status in {Status.UNCHECKED, Status.NOT_APPLICABLE}
            or one.evidence.is_unfinished
            or one.grade is Grade.NOT_CHECKED
        ]


def summary_lines(run: Run) -> list[str]:
    """Return a line for each area and each cause, followed by the verdict."""
    lines = [f"{area:<20}{_area_tally(results)}" for area, results in run.areas.items()]
    if run.unselected:
        lines += [f"{'Not selected':<20}{len(run.unselected)} checks"]
    if run.unjudged:
        lines += _wrapped(f"{'Not judged':<20}", ", ".join(one.title for one in run.unjudged))
    if graded := run.areas.get(Area.GUARANTEES):
        lines += ["", *(f"{one.name:<20}{_grade_line(one)}" for one in graded)]
    if causes := run.causes:
        lines += ["", *(line for cause in causes for line in _lines(cause))]
    if any(cause.example for cause in causes):
        lines.append("The report has a script that reproduces each difference.")
    lines += ["", f"{run.verdict}: {tally(run.results)} in {run.duration_s:.0f} s"]
    # A store's error messages must not send control sequences to the terminal.
    return ["".join(each if each.isprintable() else " " for each in line) for line in lines]


def report_files(run: Run) -> dict[str, str | bytes]:
    """Return the contents of the report folder."""
    cases = (
        Case(
            one.area,
            one.title,
            _OUTCOMES.get(one.status, Outcome.SKIPPED),
            one.duration_s,
            f"{one.status}: {one.evidence.text} {_worst_rule(one)}".rstrip(),
            "\n".join(map(_paragraph, one.evidence.differences)),
        )
        for one in run.results
    )
    document = {
        "format": 1,
        "target": run.subject.name,
        "product": run.product,
        "started": run.started.isoformat(timespec="seconds"),
        "duration_s": round(run.duration_s, 1),
        "exit_code": exit_code(run.results),
        **({"baseline": run.baseline} if run.baseline else {}),
        "not_selected": list(run.unselected),
        "not_judged": [one.title for one in run.unjudged],
        "checks": [
            {
                "area": one.area,
                "region": one.region,
                "name": one.name,
                "status": one.status,
                **({"grade": one.grade} if one.grade else {}),
                "evidence": one.evidence.text,
                "duration_s": round(one.duration_s, 3),
                "differences": [_entry(each) for each in one.evidence.differences],
            }
            for one in run.results
        ],
    }
    return {
        **{name: page for one in run.results for name, page in one.evidence.files.items()},
        "index.html": _page(run),
        "junit.xml": junit_xml(cases),
        "results.json": json.dumps(document, indent=1),
        "summary.md": _markdown(run),
    }


def _area_tally(results: Sequence[Result]) -> str:
    """Count the outcomes of one area, or the grades of the guarantees."""
    grades = [one.grade for one in results]
    counts = (f"{grades.count(grade)} {grade}" for grade in Grade if grade in grades)
    return ", ".join(counts) or tally(results)


def _grade_line(result: Result) -> str:
    if result.grade is not Grade.NOT_CHECKED:
        return str(result.grade)
    reason = result.evidence.text.removeprefix("Not checked").lstrip(",. ").split(". There was")[0]
    return f"{result.grade}{', ' if reason.startswith('because') else '. '}{reason.rstrip('.')}"


def _lines(cause: Cause) -> list[str]:
    is_unproven = cause.example and cause.status is Status.WARNING and rule_of(cause.example.name)
    remark = " Amazon's behavior is unknown." if is_unproven else ""
    is_long = cause.example and len(cause.text) > _EXAMPLE_LENGTH_MAX
    text = f"{cause.text[:_EXAMPLE_LENGTH_MAX]}..." if is_long else cause.text
    return [
        f"{cause.status}: {cause.title}: {text}{remark}",
        *(line for detail in _details(cause) for line in _wrapped("    ", detail)),
    ]


def _details(cause: Cause) -> list[str]:
    rule = _rule_text(cause.example) if cause.example else ""
    members = f"Affected: {', '.join(cause.members)}." if cause.members else ""
    return list(filter(None, (rule, members)))


def _wrapped(start: str, text: str) -> list[str]:
    """Break a text into lines, but keep names and links intact."""
    return textwrap.wrap(
        text,
        _LINE_LENGTH,
        initial_indent=start,
        subsequent_indent=" " * len(start),
        break_long_words=False,
        break_on_hyphens=False,
    )


def _rule_text(difference: Difference) -> str:
    rule = rule_of(difference.name)
    return f"Rule: {rule.statement} {rule.citation}" if rule else ""


def _worst_rule(result: Result) -> str:
    """Return the rule of the difference that the result's text describes."""
    described = (one for one in result.evidence.differences if one.text in result.evidence.text)
    return next(map(_rule_text, described), "")


def _paragraph(difference: Difference) -> str:
    script = f"Script: {difference.script}" if difference.script else ""
    heading = f"{difference.status}: {difference.name}: {difference.text}"
    return "\n    ".join(filter(None, (heading, _rule_text(difference), script)))


def _markdown(run: Run) -> str:
    """Return a summary for a pull request or the page of a CI job."""
    blocks = [
        f"## {run.verdict}: {_literal(run.title)}",
        f"{_literal(run.product)}: {tally(run.results)} in {run.duration_s:.0f} s.",
        "\n".join(
            f"- **{cause.status.capitalize()}: {_literal(cause.title)}.** "
            + _literal(" ".join([cause.text, *_details(cause)]))
            for cause in run.causes
        ),
        "| Area | Results |\n|---|---|\n"
        + "\n".join(f"| {area} | {_area_tally(each)} |" for area, each in run.areas.items()),
    ]
    if run.unjudged:
        items = (f"- {_literal(f'{one.title}: {one.evidence.text}')}" for one in run.unjudged)
        blocks += ["### Not judged", "\n".join(items)]
    if run.unselected:
        blocks.append(f"Not selected: {_literal(', '.join(run.unselected))}.")
    return "\n\n".join(filter(None, blocks)) + "\n"


def _literal(text: str) -> str:
    """Keep a store's messages from becoming markup, or from mentioning a user."""
    printable = "".join(each if each.isprintable() else " " for each in text)
    return _MARKUP.sub(r"\\\g<0>", printable).replace("@", "@\N{WORD JOINER}")


def _entry(difference: Difference) -> dict[str, str]:
    entry = asdict(difference)
    if rule := rule_of(difference.name):
        entry |= {"rule": rule.statement, "source": rule.url}
        entry |= {"evidence": rule.evidence, "recording": rule.recording}
    return entry


def _overview(results: Sequence[Result]) -> tuple[Status, str]:
    """Summarize results as their most urgent outcome and a few words."""
    briefs = dict.fromkeys(one.evidence.brief for one in results if one.evidence.brief)
    is_uniform = len({one.status for one in results}) == 1
    text = ", ".join(briefs) if briefs and is_uniform else _area_tally(results)
    return min(results, key=lambda one: one.status.rank).status, text


def _with_code(text: str) -> Markup:
    """Escape text, and show the commands between backticks as code."""
    return Markup("").join(
        Markup("<code>{}</code>").format(part) if number % 2 else part
        for number, part in enumerate(text.split("`"))
    )


def _page(run: Run) -> str:
    environment = Environment(
        autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    environment.filters.update(
        cell=format_cell, is_numeric=is_numeric, overview=_overview, tally=tally, code=_with_code
    )
    environment.filters.update(area_tally=_area_tally)
    environment.globals.update(rule_of=rule_of)
    package = files("rucket_platform")
    shared, style, template = (
        package.joinpath(name).read_text(encoding="utf-8")
        for name in ("reports/page.css", "verify/page.css", "verify/page.html.j2")
    )
    return environment.from_string(template).render(run=run, style=Markup(shared + style))
