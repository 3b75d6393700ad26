"""The verdict of the overload benchmark."""

from dataclasses import replace

import pytest

from loadtests.bench.overload.__main__ import Measurement, result_of
from loadtests.bench.overload.open_loop import Outcome


def outcome(latency_s, count=100, **more):
    return Outcome([latency_s] * count, elapsed_s=1.0, **more)


@pytest.mark.parametrize(
    ("changes", "passes"),
    [
        ({}, True),
        ({"flood": outcome(0.5, 79)}, False),
        ({"flood": outcome(2.1)}, False),
        ({"disturbed": outcome(0.051)}, False),
        ({"disturbed": outcome(0.01, refused_s=[0.001])}, False),
        ({"disturbed": outcome(0.01, 0)}, False),
    ],
)
def test_every_target_must_be_met(changes, passes):
    good = Measurement(100.0, outcome(0.5), outcome(0.01), outcome(0.04))

    assert result_of({"Rucket": replace(good, **changes)}).verdict.passed == passes
