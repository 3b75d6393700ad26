"""Causes come first, symptoms fold under them, and no problem gets lost."""

import random

import pytest

from rucket.model.jobs.holds import HoldReason
from rucket.observe.problems.problem_rules import RULES
from rucket.ports.monitoring import Problem, Runbook, Severity
from rucket.service.admin.problem_causes import _LINKS, PLANNED, diagnose

_SEVERITIES = {rule.name.removeprefix("Rucket"): rule.severity for rule in RULES}
_SEVERITIES |= dict.fromkeys(["NodeDown", "RegionNotJoined", *HoldReason], Severity.WARNING)
_SEVERITIES |= {name.removeprefix("Rucket"): Severity.NOTICE for name in PLANNED}


def _problem(kind, node="", **fields):
    is_hold = kind in HoldReason
    return Problem(
        name="RucketJobHeld" if is_hold else f"Rucket{kind}",
        severity=_SEVERITIES[kind],
        is_confirmed=False,
        summary=" ".join(filter(None, (kind, node, *fields.values()))),
        description="",
        node=node,
        since_ms=None,
        runbook=Runbook((), ""),
        hold=kind if is_hold else "",
        **fields,
    )


def _outline(problems):
    return [f"{'- ' if each.cause else ''}{each.summary}" for each in problems]


def test_every_link_names_existing_problems():
    kinds = {kind for link in _LINKS for kind in f"{link.causes} {link.symptoms}".split()}

    assert kinds <= _SEVERITIES.keys()


def test_a_lost_disk_comes_before_the_lost_data_that_it_explains():
    found = [_problem("RegionDataLost", region="us"), _problem("DeviceFailed", "a")]

    assert _outline(diagnose(found).problems) == ["DeviceFailed a", "- RegionDataLost us"]


def test_a_symptom_on_another_node_is_a_problem_of_its_own():
    found = [_problem("InternalErrors", node) for node in "ab"] + [_problem("DeviceHanging", "a")]

    assert _outline(diagnose(found).problems) == [
        "DeviceHanging a",
        "- InternalErrors a",
        "InternalErrors b",
    ]


def test_an_unreachable_region_explains_the_jobs_that_wait_for_it():
    found = [
        _problem("region-unavailable", "a", job="history"),
        _problem("RegionBehind", region="asia"),
        _problem("RegionUnreachable", region="us"),
    ]

    assert _outline(diagnose(found).problems) == [
        "RegionUnreachable us",
        "- region-unavailable a history",
        "RegionBehind asia",
    ]


def test_maintenance_excuses_only_its_own_effects():
    found = [_problem("NodeInMaintenance", "a"), _problem("ReplicasMissing")]
    assert diagnose(found).problems == ()

    problems, notices = diagnose([*found, _problem("DeviceFailed", "b")])
    assert _outline(problems) == ["DeviceFailed b", "- ReplicasMissing"]
    assert _outline(notices) == ["NodeInMaintenance a"]


@pytest.mark.parametrize("seed", range(5))
def test_any_set_of_problems_is_listed_completely_and_independently_of_its_order(seed):
    dice = random.Random(seed)
    for _ in range(100):
        kinds = dice.sample(sorted(_SEVERITIES), dice.randint(1, 25))
        found = [
            _problem(kind, dice.choice(["", "a", "b"]), job=dice.choice(["", "repair"]))
            for kind in kinds
        ]

        problems, notices = result = diagnose(found)

        assert diagnose(dice.sample(found, len(found))) == result
        listed = [each.summary for each in (*problems, *notices)]
        assert len(listed) == len(set(listed))
        assert {it.summary for it in found if it.severity is not Severity.NOTICE} <= set(listed)
        assert {it.summary for it in found if it.severity is Severity.CRITICAL} <= {
            each.summary for each in problems
        }
        for group in result:
            cause = None
            for each in group:
                cause = cause if each.cause else each.summary
                assert each.cause in ("", cause)
