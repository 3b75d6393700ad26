"""Clocks of voters, and which of them are wrong."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from rucket.cluster.log.clock_comparison import ClockComparison, ClusterClock, Deviation

VOTERS = ("a", "b", "c")
HOUR_MS = 3_600_000


def _compared(offsets_ms: dict[str, int], round_trip_s: float = 0.0) -> ClockComparison:
    clocks = ClockComparison()
    for node, offset_ms in offsets_ms.items():
        clocks.record_sample(
            node, 10_000 + offset_ms, 10.0 - round_trip_s / 2, 10.0 + round_trip_s / 2
        )
    return clocks


def test_one_clock_an_hour_ahead_is_wrong_whoever_looks() -> None:
    """The others agree, and are a majority."""
    of_wrong = _compared({"b": 0, "c": 3}).deviations("a", VOTERS, 10_000 + HOUR_MS, 10.0)
    of_right = _compared({"a": HOUR_MS, "c": 3}).deviations("b", VOTERS, 10_000, 10.0)

    assert [of_wrong[node].is_wrong for node in VOTERS] == [True, False, False]
    assert [of_right[node].is_wrong for node in VOTERS] == [True, False, False]


def test_two_clocks_that_differ_convict_nobody() -> None:
    """It may be either of them: the third voter is away."""
    assert _compared({"b": HOUR_MS}).deviations("a", VOTERS, 10_000, 10.0) == {}


def test_who_has_no_vote_is_judged_by_those_who_have() -> None:
    """And has no say."""
    clocks = _compared({"a": 0, "b": 0, "learner-2": HOUR_MS})
    seen = clocks.deviations("learner-1", VOTERS, 10_000 + HOUR_MS, 10.0)
    assert {node for node, each in seen.items() if each.is_wrong} == {"learner-1", "learner-2"}


def test_a_slow_answer_convicts_nobody() -> None:
    """A second too many, which the round trip of two seconds may have been."""
    seen = _compared({"b": 1000, "c": 1000}, round_trip_s=2.0).deviations("a", VOTERS, 10_000, 10.0)
    assert not any(each.is_wrong for node, each in seen.items() if node != "a")


@given(
    st.lists(st.integers(-HOUR_MS, HOUR_MS), min_size=1, max_size=7),
    st.integers(1, 7),
)
def test_the_clocks_that_are_right_are_a_majority_of_all_voters(
    offsets_ms: list[int], voter_count: int
) -> None:
    """Whatever clocks there are, known or not."""
    voters = [f"n{number}" for number in range(voter_count)]
    others = {f"n{number}": offset for number, offset in enumerate(offsets_ms) if number}
    seen = _compared(others).deviations("n0", voters, 10_000 + offsets_ms[0], 10.0)
    right = [node for node in voters if node in seen and not seen[node].is_wrong]
    assert not seen or len(right) * 2 > voter_count


class _Clock:
    def __init__(self) -> None:
        self.offset_ms = 0
        self.now_s = 10.0

    def wall_ms(self) -> int:
        return round(self.now_s * 1000) + self.offset_ms

    def monotonic_s(self) -> float:
        return self.now_s


def test_a_clock_that_is_set_wrong_dates_nothing_from_that_moment_on() -> None:
    """Before the next comparison; and after it is put right, it dates again."""
    clock = _Clock()
    time = ClusterClock("a", clock)
    for node in ("b", "c"):
        time.record_sample(node, 10_000, 10.0)
    time.evaluate(VOTERS)
    clock.offset_ms = HOUR_MS
    assert time.deviations["a"].milliseconds == HOUR_MS
    assert time.wall_ms() == 10_000
    assert time.is_wrong
    clock.offset_ms, clock.now_s = 0, 11.0
    assert time.wall_ms() == 11_000
    assert time.deviations["a"] == Deviation(0.0, is_wrong=False)


def test_a_leader_far_ahead_uses_the_earlier_time_while_no_majority_agrees() -> None:
    clock = _Clock()
    clock.offset_ms = HOUR_MS
    time = ClusterClock("a", clock)
    time.evaluate(VOTERS)
    time.record_sample("b", 10_000, 10.0)
    assert time.wall_ms() == 10_000

    time.record_sample("b", 10_000 + HOUR_MS, 9.0)  # A less accurate sample after a jump.
    time.evaluate(VOTERS)
    assert time.wall_ms() == 10_000 + HOUR_MS
