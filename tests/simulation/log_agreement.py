"""What the logs of a region's members have to agree on, seen from outside."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.log.node_state import NEXT_STATES
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.cluster.log.replicated_log import ReplicatedLog
    from rucket.ports.log import LogEntry


SCANS_MAX: Final = 10
"""A member that is removed while it leads may be seen in the middle of that."""


class DivergedError(SimulationError):
    """Two members disagree about what was committed, or who leads."""


class LogAgreement:
    """Compares what members apply, take for committed, and believe of who leads."""

    def __init__(self) -> None:
        self._applied: dict[int, tuple[int, bytes]] = {}
        self._leaders: dict[int, str] = {}
        self._terms: dict[int, int] = {}
        self._removed: Counter[str] = Counter()  # how often each was seen to lead without a vote

    @property
    def term_count(self) -> int:
        """In how many terms somebody has led."""
        return len(self._leaders)

    def watch(self, name: str, log: ReplicatedLog) -> None:
        """Has all that a member applies compared with what others have."""
        run = log.run

        async def watched(apply: Any, refuse: Any) -> None:
            def compare(entries: Sequence[LogEntry]) -> Any:
                for entry in entries:
                    what = entry.hlc, entry.payload
                    if self._applied.setdefault(entry.sequence_number, what) != what:
                        raise DivergedError(f"{name} has another {entry.sequence_number}")
                return apply(entries)

            await run(compare, refuse)

        log.run = watched  # type: ignore[method-assign]
        step = log._step

        async def watched_step() -> None:
            before = log.state
            await step()
            if log.state not in (before, *NEXT_STATES[before]):
                raise DivergedError(f"{name} was {before.name}, and is {log.state.name}")

        log._step = watched_step  # type: ignore[method-assign]

    def look_at(self, name: str, log: ReplicatedLog) -> None:
        """Compares who a member believes to lead, and what it takes for committed.

        Raises:
            DivergedError: another one sees it otherwise.
        """
        if log.is_leader:
            term = log.view().term
            if self._leaders.setdefault(term, name) != name:
                raise DivergedError(f"{self._leaders[term]} and {name} lead in {term}")
        is_removed = log.is_leader and log._name not in log._voters
        self._removed[name] = self._removed[name] + 1 if is_removed else 0
        if self._removed[name] > SCANS_MAX:
            raise DivergedError(f"{name} leads, and has been removed")
        journal = log._raft_log
        for entry in journal.slice(journal.first_index, journal.commit_index):
            if self._terms.setdefault(entry.index, entry.term) != entry.term:
                raise DivergedError(f"{name} has another entry {entry.index}")
