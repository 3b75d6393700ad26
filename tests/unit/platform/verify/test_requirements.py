"""The requirements file decides which outcomes pass, and its mistakes never weaken the gate."""

import random
import threading
from contextlib import suppress

import pytest

from rucket_platform.errors import PlatformError
from rucket_platform.s3model.model.rules import RULES, Rule
from rucket_platform.verify.requirements import Requirements, read_requirements
from rucket_platform.verify.results import Area, Check, Difference, Evidence, Status
from rucket_platform.verify.runner import Runner

DIFFERENCES = (Difference("missing-key/PutObject", ""), Difference("old-etag/PutObject", ""))


def check(status=Status.PASSED, name="If-Match", area=Area.CONDITIONS):
    differences = DIFFERENCES if status is Status.FAILED else ()
    evidence = Evidence("Seen.", status, differences=differences)
    return Check(area, "", name, lambda: evidence, is_optional=True)


@pytest.fixture
def read(tmp_path):
    def read(text):
        (tmp_path / "needs.toml").write_text(text)
        requirements = read_requirements(tmp_path / "needs.toml")
        requirements.validate([check(), check(name="Endpoint", area=Area.ACCESS)])
        return requirements

    return read


@pytest.mark.parametrize(
    ("text", "observed", "outcome"),
    [
        ('require = ["if_match"]', Status.NOT_SUPPORTED, Status.FAILED),
        ('require = "Conditional writes"', Status.NOT_APPLICABLE, Status.FAILED),
        ('require = ["If-Match"]', Status.UNCHECKED, Status.UNCHECKED),
        ('accept = ["If-Match"]', Status.FAILED, Status.ACCEPTED),
        ('accept = ["If-Match"]', Status.UNCHECKED, Status.UNCHECKED),
        ('[accept]\n"conditional writes" = "Unused."', Status.FAILED, Status.ACCEPTED),
        ('accept = ["missing-key/*"]', Status.FAILED, Status.FAILED),
        ('accept = ["*/PutObject"]', Status.FAILED, Status.ACCEPTED),
        ('accept = ["Conditional writes"]\nrequire = ["If-Match"]', Status.FAILED, Status.FAILED),
        ('require = ["Conditional writes"]\naccept = ["If-Match"]', Status.FAILED, Status.ACCEPTED),
    ],
)
def test_the_file_changes_the_outcome(read, text, observed, outcome):
    runner = Runner(read(text))

    runner.run([[check(observed)]], None)

    assert runner.results[0].status is outcome


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("# nothing", "is empty"),
        ('required = ["If-Match"]', "Did you mean 'require'"),
        ('require = ["IfMatch"]', "Did you mean 'If-Match'"),
        ("require = [1]", "must be a list of names"),
        ('[accept]\nrequire = ["If-Match"]', "Move it above"),
        ("[accept]\nIf-Match = false", "must be a reason"),
        ('require = ["If-Match"]\naccept = ["if match"]', "cannot be accepted"),
        ('require = ["If-Match"]\nskip = ["Conditional writes"]', "must run"),
        ('skip = ["Endpoint"]', "cannot be skipped"),
    ],
)
def test_a_mistake_is_explained(read, text, message):
    with pytest.raises(PlatformError, match=message):
        read(text)


def test_random_damage_raises_only_the_documented_errors(read):
    text, rng = 'require = ["Endpoint"]\nskip = []\n[accept]\nIf-Match = "Why."', random.Random(1)
    for _ in range(300):
        at = rng.randrange(len(text))
        with suppress(PlatformError):
            requirements = read(text[:at] + rng.choice('[]{}".=,1?\n') + text[at + 1 :])
            assert not requirements.accepts("Endpoint")


def test_an_acceptance_that_hides_nothing_is_reported(read):
    requirements = read('accept = ["If-Match", "If-Mtach"]')
    runner = Runner(requirements)
    runner.run([[check(Status.FAILED)]], None)

    assert "accepts 'If-Mtach', but" in requirements.review(runner.results, ()).text


def test_a_narrowed_run_does_not_report_the_differences_of_other_checks(read):
    requirements = read('accept = ["key-names/dots", "If-Mtach"]')

    assert "accepts 'key-names/dots', 'If-Mtach', but" in requirements.review((), ()).text
    assert "accepts 'If-Mtach', but" in requirements.review((), [check()]).text


def test_the_first_failure_ends_the_run_without_waiting_for_other_checks():
    runner, release, has_ended = Runner(stops_at_failure=True), threading.Event(), threading.Event()

    def hang():
        release.wait(30)  # If the runner waits for this check, the test fails instead of hanging.
        has_ended.set()
        return Evidence("late")

    runner.run([[Check(Area.LOAD, "", "hung", hang)], [check(Status.FAILED), check()]], None)
    runner.run([[check()]], None)
    has_waited = has_ended.is_set()
    release.set()

    assert not has_waited
    assert [one.status for one in runner.results].count(Status.UNCHECKED) == 3


@pytest.mark.parametrize("text", ["skip = []", 'require = ["If-Match"]'])
@pytest.mark.parametrize(
    ("rule", "others", "outcome"),
    [
        (Rule("A guess."), (), Status.WARNING),
        (Rule("A guess."), DIFFERENCES, Status.FAILED),
        (Rule("A fact.", page="API/API_PutObject"), (), Status.FAILED),
        (Rule("A fact.", recording="test_put_object"), (), Status.FAILED),
    ],
)
def test_a_rule_without_evidence_can_only_warn(read, monkeypatch, text, rule, others, outcome):
    monkeypatch.setitem(RULES, "new", rule)
    differences = (Difference("new/PutObject", ""), *others)

    judged = read(text).apply(check(), Evidence("Seen.", Status.FAILED, differences=differences))

    assert judged.status is outcome


@pytest.mark.parametrize(
    ("only", "outcome"), [((), Status.WARNING), (("Protections",), Status.UNCHECKED)]
)
def test_a_run_for_the_protections_does_not_pass_if_they_are_unfinished(only, outcome):
    evidence = Evidence("The time ran out.", Status.WARNING, is_unfinished=True)
    protection = Check(Area.PROTECTION, "", "ACLs", lambda: evidence)

    assert Requirements(only=only).apply(protection, evidence).status is outcome
