"""Runs the state machine on a batch of commands, without changing the database.

The first run assumes that no row of a large table exists, and one query then checks all rows that
the run has read. For new objects, the assumption is right and the result is final. Otherwise, the
batch runs again with the rows that were found.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.database.batches import encode_batch
from rucket.database.local_copy import local_mark
from rucket.database.overlay import FencedError, Overlay, RemoteRows
from rucket.model.errors import CorruptionError, CorruptRowError, OperatingError, UnknownFormatError
from rucket.model.hlc import LOGICAL_BITS
from rucket.ports.database import STORED_KEY_SIZE_BYTES_MAX
from rucket.ports.log import LogEntry
from rucket.state.apply import apply_entries
from rucket.state.commands import MalformedCommandError
from rucket.state.outcomes import RecentOutcomes
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.database.batches import Changes
    from rucket.database.messages import Proposal
    from rucket.ports.database import Batch, Mark, RowSource
    from rucket.ports.index import IndexReader, Snapshot, Transaction
    from rucket.state.outcomes import Outcome

GUESSES_MAX: Final = 8
"""After this many runs, the remaining rows are read individually."""

_logger = logging.getLogger(__name__)


class _KeyTooLongError(OperatingError):
    """The database cannot index a row that a command has written."""


class _NoOutcomes(RecentOutcomes):
    """Records nothing, so that a run can be repeated. The batch must have no duplicates."""

    def __init__(self) -> None:
        self._by_commit_id = {}

    @override
    def record(
        self, transaction: Transaction, sequence_number: int, commit_id: bytes, outcome: Outcome
    ) -> None:
        pass

    @override
    def advance(self, transaction: Transaction, sequence_number: int) -> None:
        pass


class Prepared(NamedTuple):
    """The effect of some proposals.

    Attributes:
        outcomes: See `Results.outcomes`. They hold only once the batch is committed. A proposal
            without an outcome must be prepared again.
        batch: None if nothing has to be written.
    """

    outcomes: dict[bytes, Outcome | str]
    batch: Batch | None
    rows: Changes


class Preparer:
    """Prepares the batches of one term. The term must end unless each batch is committed.

    Args:
        local: A connection to the local copy, for exclusive use.
    """

    def __init__(self, database: RowSource, local: IndexReader) -> None:
        self._database, self._local = database, local
        self._recent: RecentOutcomes | None = None
        self._expired: dict[bytes, bytes] = {}

    def prepare(self, mark: Mark, proposals: Sequence[Proposal], wall_ms: int) -> Prepared:
        """Applies proposals with distinct commit IDs to the state at `mark`. This call blocks.

        Raises:
            DatabaseUnavailableError: The term must end.
        """
        remote = RemoteRows(self._database, mark, len(proposals))
        with self._local.snapshot() as local:
            if local_mark(local) != mark:
                raise FencedError
            recent = self._recent = self._recent or RecentOutcomes(Overlay(local, remote))
            outcomes = _earlier_outcomes(proposals, recent)
            new = [each for each in proposals if each.commit_id not in outcomes]
            hlc = max(wall_ms << LOGICAL_BITS, applied_position(local)[1] + 1)
            entries = [
                LogEntry(mark.position + 1 + place, hlc + place, each.payload)
                for place, each in enumerate(new)
            ]
            while entries:
                try:
                    overlay, results = _apply(entries, local, remote)
                except CorruptRowError:
                    raise  # The node replaces its local copy.
                except (
                    CorruptionError,
                    MalformedCommandError,
                    UnknownFormatError,
                    _KeyTooLongError,
                ) as error:
                    # Find the command that fails, so that it cannot block the other commands.
                    del entries[len(entries) // 2 :]
                    if not entries:
                        _logger.error("a command cannot be applied: %s", error)  # noqa: TRY400
                        outcomes[new[0].commit_id] = str(error)
                    continue
                overlay.is_guessing, overlay.expired = False, self._expired
                for entry, (commit_id, outcome) in zip(entries, results, strict=True):
                    recent.record(overlay, entry.sequence_number, commit_id, outcome)
                    recent.advance(overlay, entry.sequence_number)
                    outcomes[commit_id] = outcome
                rows = overlay.changes()
                batch = encode_batch(entries, rows, with_outline=True)
                return Prepared(outcomes, batch, rows)
            return Prepared(outcomes, None, {})


def _earlier_outcomes(
    proposals: Sequence[Proposal], recent: RecentOutcomes
) -> dict[bytes, Outcome | str]:
    """Returns the outcomes of the proposals that were executed before, or may have been."""
    outcomes: dict[bytes, Outcome | str] = {}
    for proposal in proposals:
        if (outcome := recent.get(proposal.commit_id)) is not None:
            outcomes[proposal.commit_id] = outcome
        elif proposal.first_sent_at + 1 < recent.oldest_retained:
            outcomes[proposal.commit_id] = (
                f"the command was first sent at log position {proposal.first_sent_at}, and results "
                f"are kept only from position {recent.oldest_retained} onward"
            )
    return outcomes


def _apply(
    entries: Sequence[LogEntry], local: Snapshot, remote: RemoteRows
) -> tuple[Overlay, list[tuple[bytes, Outcome]]]:
    run_count = 0
    while True:
        run_count += 1
        overlay = Overlay(local, remote, is_guessing=run_count <= GUESSES_MAX)
        try:
            results = apply_entries(entries, overlay, _NoOutcomes())
        except Exception:
            # A wrong guess can look like a damaged index.
            if remote.load(overlay.guessed_keys, overlay.guessed_ranges):
                continue
            raise
        if remote.load(overlay.guessed_keys, overlay.guessed_ranges):
            continue
        size_bytes = max(len(key) for key, row in overlay.changes().items() if row is not None)
        if size_bytes > STORED_KEY_SIZE_BYTES_MAX:
            raise _KeyTooLongError(
                f"an index key has {size_bytes} bytes, but the metadata database accepts only "
                f"{STORED_KEY_SIZE_BYTES_MAX}"
            )
        return overlay, results
