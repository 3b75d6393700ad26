"""Helpers that create commit IDs, interpret the results of commits, and commit stream notes.

`apply` reports a client error as a `Rejected` result with an S3 error code. This module converts
that result into the corresponding exception.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import ConditionalRequestConflict, s3_error_by_code
from rucket.model.identifiers.commit_ids import ranked_id, unreplicated_id
from rucket.model.names import ID_SIZE_BYTES
from rucket.service.rejection_messages import client_message
from rucket.state.commands import NoteStream, StreamNote
from rucket.state.outcomes import Committed, Conflicted, Rejected

if TYPE_CHECKING:
    from rucket.model.records import Record, StreamPosition
    from rucket.service.context import ServiceContext


def new_commit_id(context: ServiceContext, *, is_replicated: bool = True) -> bytes:
    """Generates a command ID, which also identifies any version that the command creates.

    See `rucket.model.identifiers.commit_ids`.
    """
    commit_id = context.random.token_bytes(ID_SIZE_BYTES)
    rank = context.settings.region_rank
    if rank is not None:
        commit_id = ranked_id(commit_id, rank)
    return commit_id if is_replicated else unreplicated_id(commit_id)


def committed_or_conflicted(outcome: Record) -> Committed | Conflicted:
    """Returns the result of a commit that succeeded or conflicted, for callers that retry
    conflicts.

    Raises:
        S3Error: The command was rejected. The exception class matches the rejection's code.
    """
    match outcome:
        case Committed() | Conflicted():
            return outcome
        case Rejected():
            raise s3_error_by_code(outcome.code)(client_message(outcome.message), **outcome.details)
        case _:
            raise TypeError(f"{type(outcome).__name__} is not an outcome")


def committed(outcome: Record) -> Committed:
    """Returns the result of a successful commit, for callers that do not retry conflicts.

    Raises:
        S3Error: The command was rejected.
        ConditionalRequestConflict: The rows on which the command was based have changed.
    """
    if isinstance(outcome, Committed):
        return outcome
    committed_or_conflicted(outcome)
    raise ConditionalRequestConflict(
        "A conflicting operation occurred during this request. Try again."
    )


async def store_notes(
    context: ServiceContext, stream: str, *notes: StreamNote, position: StreamPosition | None = None
) -> int:
    """Atomically stores a stream's notes and any new position. Returns the commit's timestamp."""
    command = NoteStream(new_commit_id(context), stream, position, notes)
    return committed(await context.commits.commit(command)).hlc
