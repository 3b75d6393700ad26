"""The summary reports each cause once, and the report files keep the details."""

import datetime as dt
import json
import re
import threading

from markdown_it import MarkdownIt

from rucket_platform.s3model.model import rules
from rucket_platform.targets.target import Account, Target
from rucket_platform.verify.report import Run, report_files, summary_lines
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import Area, Check, Difference, Evidence, Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.subject import Region, Subject

UNFINISHED = Evidence("Half of it ran.", Status.WARNING, is_unfinished=True)


def differs(*names, **fields):
    differences = tuple(Difference(name, "Seen.", "repro.py") for name in names)
    return Evidence("Seen.", Status.FAILED, differences=differences, **fields)


def finished(runner):
    target = Target("store", ("url",), "us-east-1", (Account("root", "id", "secret"),))
    started = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    return Run(Subject("store", (Region("", target),)), started, 1, runner.results)


def run_of(*observations, **requirements):
    runner = Runner(Requirements(**requirements))
    checks = [
        Check(Area.BEHAVIOR, "", f"check {number}", lambda one=one: one)
        for number, one in enumerate(observations)
    ]
    runner.run([checks], None)
    return finished(runner)


def headings(run):
    lines = [line.split(": ") for line in summary_lines(run)]
    return [": ".join(parts[:2]) for parts in lines if parts[0] in set(Status)]


def test_each_difference_gets_one_line_and_the_worst_is_first():
    run = run_of(
        differs("anonymous/error-code", "metadata-values", "tags/PutObject"),
        differs("default-type", "content/GetObject", "tags/PutObject"),
        differs("content/GetObject", "wrong-secret/PutObject", "redirect"),
        Evidence("The node is down.", Status.FAILED),
        accepted={"redirect": ""},
    )

    assert headings(run) == [
        "failed: check 3",
        "failed: wrong-secret/PutObject",
        "failed: content/GetObject",
        "failed: tags/PutObject",
        "failed: default-type",
        "failed: anonymous/error-code",
        "warning: metadata-values",
        "accepted: redirect",
    ]


def test_many_operations_with_one_difference_share_a_line_but_not_an_entry_of_the_report():
    names = [f"anonymous/Operation{number}" for number in range(6)]
    names.append("anonymous/Operation5/presigned")
    run = run_of(differs(*names))

    files = report_files(run)

    assert headings(run) == ["failed: anonymous/* (Operation0, Operation1, Operation2 and 3 more)"]
    (check,) = json.loads(files["results.json"])["checks"]
    assert [one["name"] for one in check["differences"]] == names
    for text in (files["index.html"], files["summary.md"], " ".join(summary_lines(run))):
        assert all(name in text for name in names)


def test_a_long_example_is_shortened_only_on_the_terminal():
    difference = Difference("tags/PutObject", "x" * 500)
    run = run_of(Evidence("Seen.", Status.FAILED, differences=(difference,)))

    assert max(map(len, summary_lines(run))) < 200
    assert difference.text in report_files(run)["results.json"]


def test_a_difference_fails_if_only_one_of_its_checks_is_accepted():
    run = run_of(differs("tags/PutObject"), differs("tags/PutObject"), accepted={"check 0": ""})

    assert headings(run) == ["failed: tags/PutObject"]


def test_the_report_files_show_the_evidence():
    files = report_files(run_of(differs("range/GetObject", "list-owner/List", "metadata-values")))

    (check,) = json.loads(files["results.json"])["checks"]
    assert [(one["evidence"], one["status"]) for one in check["differences"]] == [
        ("recording", "failed"),
        ("documentation", "failed"),
        ("none", "warning"),
    ]
    assert "test_get_object_range" in files["index.html"]
    assert rules.RULES["list-owner"].url in files["index.html"]


def test_the_terminal_and_junit_state_the_rule_of_a_difference():
    run, rule = run_of(differs("list-owner/List")), rules.RULES["list-owner"]

    for text in (" ".join(summary_lines(run)), report_files(run)["junit.xml"].decode()):
        assert f"Rule: {rule.statement}" in " ".join(text.split())
        assert rule.url in text


def test_a_message_of_the_store_stays_text_in_the_markdown_summary():
    message = "<img src=x>\n# [a](b) ![c](d) `e` *f* \\<i> @someone"

    summary = report_files(run_of(Evidence(message, Status.UNCHECKED)))["summary.md"]

    assert not re.search(r"<(img|a|h1|code|em|i)\b|@someone", MarkdownIt().render(summary))


def test_all_unfinished_checks_share_one_line():
    run = run_of(*[UNFINISHED] * 30, differs("tags/PutObject", is_unfinished=True))

    assert headings(run) == ["failed: tags/PutObject", "warning: 31 unfinished checks"]


def test_a_required_check_that_is_unfinished_fails():
    run = run_of(UNFINISHED, UNFINISHED, required=("check 1",))

    assert headings(run) == ["failed: 2 unfinished checks"]


def test_a_timeout_shares_the_line_of_the_unfinished_checks_unless_it_is_a_failure():
    runner, release = Runner(), threading.Event()

    def hung(name, status):
        return Check(Area.NODES, "", name, lambda: release.wait() and UNFINISHED, status)

    slow, later = hung("slow", Status.UNCHECKED), hung("later", Status.UNCHECKED)
    node = hung("node", Status.FAILED)
    runner.run([[slow, later], [node]], 0.01)
    release.set()
    runner.stop(60)

    # On a busy machine, the deadline can pass before the check of the node has started.
    assert headings(finished(runner)) in (
        ["failed: node", "not checked: 2 unfinished checks"],
        ["not checked: 3 unfinished checks"],
    )


def test_the_order_of_harm_names_only_existing_rules():
    assert {name for tier in rules._HARM_TIERS for name in tier} <= rules.RULES.keys()
