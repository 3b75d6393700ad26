"""Faults that go on at the same time."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, cast

import pytest

from chaos.errors import ChaosError, NoTargetNodeError
from chaos.overlapping import run_overlapping
from chaos.scenario import PlannedFault

if TYPE_CHECKING:
    from chaos.clients.workload import Clients
    from chaos.scenario import Event
    from chaos.system.stage import Stage


class Watch:
    """The scenario's clock, without clients."""

    def __init__(self) -> None:
        self._start_s = time.perf_counter()

    def now_s(self) -> float:
        return time.perf_counter() - self._start_s


@dataclass
class Noted:
    """A fault that notes its steps."""

    name: str
    steps: list[str] = field(default_factory=list)

    def begin(self, _: Stage, /) -> None:
        self.steps.append("begin")

    def end(self, _: Stage, /) -> None:
        self.steps.append("end")


def execute(*faults: PlannedFault) -> list[Event]:
    return run_overlapping(faults, cast("Stage", None), cast("Clients", Watch()))


def test_a_fault_whose_end_needs_that_of_another_does_not_keep_it_waiting() -> None:
    """As a server does that starts while the majority is missing."""
    is_joined = threading.Event()

    class Starting(Noted):
        def end(self, _: Stage, /) -> None:
            assert is_joined.wait(10)

    class CutOff(Noted):
        def end(self, _: Stage, /) -> None:
            is_joined.set()

    starting, cut_off = execute(
        PlannedFault(Starting("starting"), 0, 0.1), PlannedFault(CutOff("cut off"), 0.05, 0.3)
    )
    assert starting.repair_start_s < cut_off.repair_start_s <= starting.end_s


def test_a_fault_that_finds_nobody_begins_later_or_not_at_all() -> None:
    """And isn't ended if it hasn't begun."""

    class Late(Noted):
        def begin(self, _: Stage, /) -> None:
            self.steps.append("tried")
            if len(self.steps) < 3:
                raise NoTargetNodeError

    class Never(Noted):
        def begin(self, _: Stage, /) -> None:
            raise NoTargetNodeError

    late, never = Late("late"), Never("never")
    (event,) = execute(PlannedFault(late, 0, 2), PlannedFault(never, 0, 0.5))
    assert event.name == "late"
    assert event.start_s > 0.2
    assert late.steps == ["tried", "tried", "tried", "end"]
    assert never.steps == []
    with pytest.raises(ChaosError, match="no fault was injected"):
        execute(PlannedFault(never, 0, 0.1))


def test_what_cannot_be_put_right_is_told_and_the_others_go_on() -> None:
    """It is the server's failure, and judged as such."""

    class Broken(Noted):
        def end(self, _: Stage, /) -> None:
            raise ChaosError("it doesn't start")

    broken, well = execute(
        PlannedFault(Broken("broken"), 0, 0.1), PlannedFault(Noted("well"), 0.2, 0.1)
    )
    assert "it doesn't start" in broken.problem
    assert well.problem == ""


def test_no_fault_stays_begun_when_the_kit_fails() -> None:
    """All others end at once."""

    class Impossible(Noted):
        def begin(self, _: Stage, /) -> None:
            raise ZeroDivisionError

    begun = Noted("begun")
    started_s = time.perf_counter()
    with pytest.raises(ZeroDivisionError):
        execute(PlannedFault(Impossible("impossible"), 0.2, 1), PlannedFault(begun, 0, 60))
    assert begun.steps == ["begin", "end"]
    assert time.perf_counter() - started_s < 10
