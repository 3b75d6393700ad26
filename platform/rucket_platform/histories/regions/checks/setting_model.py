"""Decides which values a setting of a bucket or an identity may have in a region.

A request that changes nothing in its region is a *repetition*. If a repetition meets a change that
it had not seen, a region may show either value, and a request must pass both.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.order import INITIAL

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.order import Order


class SettingModel:
    """The requests that store or delete one setting.

    Attributes:
        writes: The requests that may have taken effect, starting with `INITIAL`.
        changes: The writes that certainly changed the setting in their region.
        repetitions: The writes that certainly did not.
    """

    def __init__(self, calls: Sequence[Call], order: Order) -> None:
        self.calls = calls
        self._order = order
        self.writes = [INITIAL, *(call for call in calls if order.may_take_effect(call))]
        self.changes: set[Call] = set()
        self.repetitions: set[Call] = set()
        for write in self.writes[1:]:
            before = {it.value for it in self.shown(write)}
            if write.value not in before:
                self.changes.add(write)
            elif len(before) == 1:
                self.repetitions.add(write)

    def shown(self, call: Call) -> list[Call]:
        """Returns the writes whose value the region of a call may show."""
        return self._current(
            self.writes,
            call,
            lambda later, earlier: later in self.changes or self._order.saw(later, earlier),
        )

    def shown_without(self, change: Call, region: str) -> list[Call]:
        """Returns the writes whose value a region may show if a change has not reached it."""
        others = [write for write in self.writes if write is not change]
        return self._current(others, replace(change, region=region, started_s=change.ended_s))

    def repeats(self, call: Call) -> bool:
        """Whether a request asks for the value that its region certainly showed."""
        return call in self.calls and {it.value for it in self.shown(call)} == {call.value}

    def latest(self, call: Call) -> list[Call]:
        """Returns the writes that may be the last request that a call has to pass."""
        return self._current(self.writes, call)

    def latest_change(self, call: Call) -> list[Call]:
        """Like `latest`, but leaves out the repetitions that had not seen some other value."""
        return self._current([it for it in self.writes if not self._is_blind(it)], call)

    def _is_blind(self, write: Call) -> bool:
        return write in self.repetitions and any(
            self._order.took_effect(other)
            and other.value != write.value
            and other.started_s < write.ended_s
            and not self._order.may_have_seen(write, other)
            for other in self.writes
        )

    def _current(
        self,
        writes: Sequence[Call],
        call: Call,
        replaces: Callable[[Call, Call], bool] = lambda _later, _earlier: True,
    ) -> list[Call]:
        order = self._order
        arrived = [it for it in writes if order.took_effect(it) and order.saw(call, it)]
        return [
            write
            for write in writes
            if write is not call
            and order.may_have_seen(call, write)
            and not any(order.precedes(write, it) and replaces(it, write) for it in arrived)
        ]
