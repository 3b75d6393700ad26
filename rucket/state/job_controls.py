"""Operator controls for jobs: the paused state and the last manual start.

The paused state of `rebalance` has its own row. All other controls are stored as notes in the
``jobs`` stream. That stream has no log position, so it does not prevent log truncation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.state.commands import NoteStream
from rucket.state.notes import RAW, Note
from rucket.state.rows import REBALANCE_PAUSED

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.index import Snapshot

JOBS_STREAM: Final = "jobs"
PAUSED: Final = Note(JOBS_STREAM, b"paused/", RAW, None)
"""An empty note for each paused job, by job name."""

_STARTS: Final = Note(JOBS_STREAM, b"start/", RAW, None)
_NOTES_MAX: Final = 1000


class JobControls(NamedTuple):
    """The job controls that operators have set.

    Attributes:
        starts: The token of the last manual start, by job name.
    """

    paused: frozenset[str] = frozenset()
    starts: Mapping[str, bytes] = {}


def read_job_controls(snapshot: Snapshot) -> JobControls:
    """Returns the job controls, which apply to all nodes of the cluster."""
    paused = {name.decode() for name in PAUSED.names(snapshot, _NOTES_MAX)}
    if snapshot.get(Table.META, REBALANCE_PAUSED) is not None:
        paused.add(JobName.REBALANCE)
    starts = {name.decode(): token for name, token in _STARTS.scan(snapshot, _NOTES_MAX).items()}
    return JobControls(frozenset(paused), starts)


def pause_job(commit_id: bytes, name: str, *, is_paused: bool) -> NoteStream:
    """Builds the command that pauses or resumes a job other than `rebalance`."""
    note = PAUSED[name].update(b"") if is_paused else PAUSED[name].deletion()
    return NoteStream(commit_id, JOBS_STREAM, None, (note,))


def start_job(commit_id: bytes, name: str) -> NoteStream:
    """Builds the command that runs a job immediately."""
    return NoteStream(commit_id, JOBS_STREAM, None, (_STARTS[name].update(commit_id),))
