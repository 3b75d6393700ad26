"""The checks of guarantee 9 notice each kind of fault."""

import pytest

from chaos.scenario import Event
from chaos.verdicts.endpoint_verdicts import endpoint_verdicts
from rucket_platform.histories.regions.calls import Call, Kind

_MOVE = Event("restart", 0, 0, 100)


def _call(kind, at_s, duration_s=0.1, status=200, **fields):
    times = {"started_s": at_s, "ended_s": at_s + duration_s}
    return Call(kind, kind.name, "eu", "bucket", "key", status=status, **times, **fields)


def _failed(calls, move=_MOVE):
    first = _call(Kind.WRITE, 0, value="w1")
    return [it.guarantee for it in endpoint_verdicts([first, *calls], [move]) if not it.passed]


@pytest.mark.parametrize(
    ("calls", "failed"),
    [
        ([_call(Kind.READ, 1, found="w1")], []),
        (
            [_call(Kind.READ, 1, status=404, code="NoSuchKey", refusals=("NoSuchKey",))],
            ["guarantee 9"],
        ),
        ([_call(Kind.DELETE, 1), _call(Kind.READ, 2, found="w1")], ["guarantee 9"]),
        ([_call(Kind.WRITE, 1, value="w2", expected="")], ["guarantee 9"]),
        ([_call(Kind.WRITE, 1, status=0, value="w2")], ["no request fails"]),
        ([_call(Kind.READ, 1, 12, found="w1")], ["clients move"]),
    ],
    ids=["correct", "lost write", "stale read", "two lock holders", "no response", "long pause"],
)
def test_each_fault_fails_its_check(calls, failed):
    assert _failed(calls) == failed


def test_a_move_that_never_happens_fails():
    assert _failed([], Event("restart", 0, 0, 100, "the clients did not move")) == ["clients move"]
