"""The combined list of problems omits the advice that cannot be followed."""

from rucket.observe.problems.problem_rules import LEADER_MISSING, VOTER_UNREACHABLE
from rucket.observe.problems.runbooks import RUNBOOKS
from rucket.ports.monitoring import NodeStatus, Problem, Severity
from rucket.service.admin.problems import combine_problems


def _combined(*names):
    problems = [
        Problem(
            name=name,
            severity=Severity.WARNING,
            is_confirmed=True,
            summary=name,
            description="",
            node="",
            since_ms=0,
            runbook=RUNBOOKS[name],
        )
        for name in names
    ]
    status = NodeStatus(age_ms=0, problems=tuple(problems))
    return [each.name for each in combine_problems(["one"], {"one": status})]


def test_unreachable_voters_are_listed_only_while_the_cluster_has_a_leader():
    assert _combined(VOTER_UNREACHABLE) == [VOTER_UNREACHABLE]
    assert _combined(VOTER_UNREACHABLE, LEADER_MISSING) == [LEADER_MISSING]


def _compare_root_keys(uptime_ms, **checksums):
    statuses = {
        name: NodeStatus(sampled_ms=uptime_ms, age_ms=0, root_key_checksum=checksum)
        for name, checksum in checksums.items()
    }
    return combine_problems(list(statuses), statuses)


def test_different_root_keys_are_confirmed_once_no_node_has_restarted_recently():
    (rotating,) = _compare_root_keys(60_000, a=b"new", b=b"old", c=b"old")
    (forgotten,) = _compare_root_keys(3_600_000, a=b"new", b=b"old", c=b"old")

    assert (rotating.is_confirmed, forgotten.is_confirmed) == (False, True)
    assert forgotten.description.endswith("(a) and (b, c).")


def test_the_root_key_of_an_earlier_release_is_not_compared():
    assert _compare_root_keys(3_600_000, a=b"same", b=b"same", c=b"") == []
