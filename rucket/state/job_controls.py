"""Operator controls for jobs: the paused state and the last manual start.

The paused state of `rebalance` has its own row. All other controls are stored as notes in the
``jobs`` stream. That stream has no log position, so it does not prevent log truncation.

::

    STREAMS   ordered("jobs"), "paused/" name   empty
              ordered("jobs"), "start/" name    a token that changes with each start
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.state.commands import NoteStream, StreamNote
from rucket.state.rows import REBALANCE_PAUSED, ordered
from rucket.state.rules.stream_rules import stream_notes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.index import Snapshot

JOBS_STREAM: Final = "jobs"
_PAUSED: Final = b"paused/"
_START: Final = b"start/"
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
    notes = dict(stream_notes(snapshot, JOBS_STREAM, b"", _NOTES_MAX))
    paused = {key.removeprefix(_PAUSED).decode() for key in notes if key.startswith(_PAUSED)}
    if snapshot.get(Table.META, REBALANCE_PAUSED) is not None:
        paused.add(JobName.REBALANCE)
    starts = {
        key.removeprefix(_START).decode(): token
        for key, token in notes.items()
        if key.startswith(_START)
    }
    return JobControls(frozenset(paused), starts)


def paused_key(name: str) -> bytes:
    """Returns the key of the row that `pause_job` writes."""
    return ordered(JOBS_STREAM) + _PAUSED + name.encode()


def pause_job(commit_id: bytes, name: str, *, is_paused: bool) -> NoteStream:
    """Builds the command that pauses or resumes a job other than `rebalance`."""
    value = b"" if is_paused else None
    return NoteStream(commit_id, JOBS_STREAM, None, (StreamNote(_PAUSED + name.encode(), value),))


def start_job(commit_id: bytes, name: str) -> NoteStream:
    """Builds the command that runs a job immediately."""
    return NoteStream(
        commit_id, JOBS_STREAM, None, (StreamNote(_START + name.encode(), commit_id),)
    )
