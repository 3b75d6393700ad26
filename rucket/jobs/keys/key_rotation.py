"""Key rotation, which rewraps data keys with the active master key.

The job runs on the leader. It first counts any rows that predate the state machine's counters
(`rucket.state.keys.master_key_usage`). It then scans the rows in batches, and commits a conditional
command for each data key that is wrapped with a previous master key. No object data is read.

A pass can miss a row that moves behind its cursor, so passes repeat until the counters of the
previous keys are zero. Only those counters retire a key (`rucket.jobs.keys.master_key_watch`). The
position of a pass is not persisted, because a new pass skips finished rows quickly.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import (
    CorruptionError,
    EncryptionKeyError,
    OperatingError,
    UnknownFormatError,
)
from rucket.model.objects.encryption import SSE_S3, decode_encryption_record
from rucket.model.records import Conflict, Content, MultipartUpload, ObjectMetadata
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.commits import new_commit_id
from rucket.state.commands import CountMasterKeyUsage, RewrapConflict, RewrapDataKey
from rucket.state.inspection.row_contents import decode_row
from rucket.state.inspection.row_scan import read_rows
from rucket.state.keys.master_key_usage import (
    ENCRYPTED_TABLES,
    KeyUsage,
    count_next_rows,
    counted_tables,
    key_usage,
)
from rucket.state.keys.master_keys import KeyState, key_state, master_keys
from rucket.state.outcomes import Committed
from rucket.state.rows import CONTENT

if TYPE_CHECKING:
    from rucket.model.jobs.holds import Hold
    from rucket.model.records import Record
    from rucket.observe.metrics.job_metrics import RotationMetrics
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.key_ring import KeyRing
    from rucket.service.geo.recovery.old_state import OldStateGuard

ROWS_PER_STEP: Final = 500
REWRAPS_IN_FLIGHT_MAX: Final = 32
_RETRY_S: Final = 1.0
_POLL_S: Final = 0.5
_IDLE_PASSES_MAX: Final = 3
_UNREADABLE: Final = (CorruptionError, EncryptionKeyError, UnknownFormatError)

# The location of the object data is irrelevant here.
_NO_CONTENT: Final = CONTENT.encode(Content())
_LOGGED_ERRORS_MAX: Final = 10

_logger = logging.getLogger(__name__)


def rotation_job(
    context: ServiceContext, guard: OldStateGuard, observer: RotationMetrics
) -> Job | None:
    """Returns the job that counts and rewraps data keys, or None if there is no master key."""
    ring = context.encryption.ring
    if ring is None:
        return None
    passes = _RotationPasses(context, ring, observer)

    def retirement_holds() -> list[Hold]:
        with suppress(OperatingError):
            for key_id in ring.key_ids[1:]:
                state = context.index.read(partial(key_state, key_id=key_id))
                if state is KeyState.RETIRING and (hold := guard.hold()) is not None:
                    return [hold]
        return []

    return Job(
        name=JobName.KEY_ROTATION,
        step=passes.step,
        unit="data keys",
        leader_only=True,
        retry_s=_RETRY_S,
        holds=retirement_holds,
    )


class _RotationPasses:
    """Repeats `KeyRotation` until no row uses a previous key of the ring."""

    def __init__(self, context: ServiceContext, ring: KeyRing, observer: RotationMetrics) -> None:
        self._context = context
        self._ring = ring
        self._observer = observer
        self._pass = KeyRotation(context, ring, observer)
        self._idle_pass_count = 0

    async def step(self) -> StepResult:
        context = self._context
        if context.cluster is not None:
            await context.cluster.read_barrier()  # A new leader's index may be behind.
        with context.index.snapshot() as snapshot:
            is_counting = bool(counted_tables(snapshot))
            active, usage = master_keys(snapshot).active, key_usage(snapshot)
        if is_counting and usage.uncounted_from is not None:
            return await self._count(usage)
        if active != self._ring.active.key_id:
            return no_work(_POLL_S)
        previous = [key_id for key_id in self._ring.key_ids[1:] if usage.row_count(key_id)]
        if not previous:
            # The active key cannot change until this node restarts with a different first key.
            return StepResult(math.inf)
        if self._pass.is_complete:
            return await self._start_next_pass(previous)
        before = self._pass.rewrapped_count
        pause_s = await self._pass.step()
        return StepResult(pause_s, self._pass.rewrapped_count - before)

    async def _count(self, usage: KeyUsage) -> StepResult:
        context = self._context
        started_s = context.clock.monotonic_s()
        # A corrupt row would stop the node if `apply` were the first to read it. The margin allows
        # for concurrent deletions.
        await context.index.query(count_next_rows, usage, 2 * ROWS_PER_STEP)
        command = CountMasterKeyUsage(new_commit_id(context), usage.uncounted_from, ROWS_PER_STEP)
        await context.commits.commit(command)
        return StepResult(context.clock.monotonic_s() - started_s)

    async def _start_next_pass(self, previous: list[bytes]) -> StepResult:
        context, finished = self._context, self._pass
        self._pass = KeyRotation(context, self._ring, self._observer)
        self._idle_pass_count = 0 if finished.rewrapped_count else self._idle_pass_count + 1
        if self._idle_pass_count and finished.unreadable_count:
            raise CorruptionError(
                "the index",
                f"{finished.unreadable_count} rows could not be read from the index and may still "
                f"depend on master key {', '.join(key_id.hex() for key_id in previous)}. Keep "
                "that key configured, and run `rucket verify`",
            )
        if self._idle_pass_count >= _IDLE_PASSES_MAX:
            # The counters may include rows that were lost when the index was damaged.
            _logger.warning("key rotation: found no rows to rewrap. Counting the rows again")
            self._idle_pass_count = 0
            await context.commits.commit(
                CountMasterKeyUsage(new_commit_id(context), None, ROWS_PER_STEP)
            )
        return StepResult(_POLL_S if self._idle_pass_count else 0.0)


class KeyRotation:
    """A single pass over all rows that have an encryption record.

    Attributes:
        rewrapped_count: Number of data keys that were rewrapped with the active key.
        unreadable_count: Number of damaged or unreadable rows, which may still use a previous key.
    """

    def __init__(self, context: ServiceContext, ring: KeyRing, observer: RotationMetrics) -> None:
        self._context = context
        self._ring = ring
        self._observer = observer
        self._tables = sorted(ENCRYPTED_TABLES)
        self._position = b""
        self.row_count = 0
        self.rewrapped_count = 0
        self.unreadable_count = 0

    @property
    def is_complete(self) -> bool:
        """Whether every row has been scanned."""
        return not self._tables

    async def step(self) -> float:
        """Processes the next batch of rows. A failed step can safely be retried.

        Returns:
            The duration of the step in seconds. A pause of the same length limits the job to a 50%
            duty cycle.

        Raises:
            OperatingError: A commit failed or has an unknown outcome.
        """
        started_s = self._context.clock.monotonic_s()
        table = self._tables[0]
        read = await self._context.index.query(
            read_rows, table, self._position, None, ROWS_PER_STEP
        )
        errors: list[Exception] = [] if read.damage is None else [read.damage]
        commands: list[Record] = []
        for key, value in read.rows:
            try:
                command = self._rewrap(table, key, value)
            except _UNREADABLE as error:
                errors.append(error)
            else:
                commands += () if command is None else (command,)
        conflicted_count = await self._commit_all(commands)
        self.rewrapped_count += len(commands) - conflicted_count
        self._observer.record_scan(len(read.rows), len(commands) - conflicted_count)
        if conflicted_count:
            return 0.0  # Some rows changed concurrently, so the whole batch is scanned again.
        self.row_count += len(read.rows)
        self._record_errors(errors)
        self._position = read.position or b""
        if read.position is None:
            del self._tables[0]
        return self._context.clock.monotonic_s() - started_s if commands else 0.0

    def _record_errors(self, errors: list[Exception]) -> None:
        for error in errors:
            self.unreadable_count += 1
            if self.unreadable_count <= _LOGGED_ERRORS_MAX:
                _logger.error("key rotation: %s", error)

    def _rewrap(
        self, table: Table, key: bytes, value: bytes
    ) -> RewrapDataKey | RewrapConflict | None:
        """Returns the rewrap command for a row, or None if the row needs no change."""
        row = decode_row(table, key, value, _NO_CONTENT)
        upload_id = b""
        metadata = row.value
        if isinstance(metadata, MultipartUpload):
            upload_id, metadata = metadata.upload_id, metadata.template
        elif isinstance(metadata, Conflict):
            metadata = metadata.metadata
        assert isinstance(metadata, ObjectMetadata)
        found = metadata.encryption
        if found is None:
            return None
        record = decode_encryption_record(found)
        if record.method != SSE_S3 or record.key_id == self._ring.active.key_id:
            return None
        rewrapped = self._ring.rewrap(found, self._context.random)
        if table is Table.CONFLICTS:
            return RewrapConflict(new_commit_id(self._context), key, found, rewrapped)
        return RewrapDataKey(
            commit_id=new_commit_id(self._context),
            bucket_id=int(row.key["bucket_id"]),
            key=str(row.key["key"]),
            version_id=b"" if upload_id else metadata.version_id,
            expected=found,
            record=rewrapped,
            upload_id=upload_id,
            hlc=0 if upload_id else metadata.hlc,
        )

    async def _commit_all(self, commands: list[Record]) -> int:
        """Commits the commands concurrently so that they share syncs. Returns how many had no
        effect.
        """
        conflicted_count = 0
        commits, tasks = self._context.commits, self._context.tasks
        for start in range(0, len(commands), REWRAPS_IN_FLIGHT_MAX):
            batch = [
                tasks.spawn(commits.commit(command), "rewrap")
                for command in commands[start : start + REWRAPS_IN_FLIGHT_MAX]
            ]
            failure: OperatingError | None = None
            for task in batch:
                try:
                    conflicted_count += not isinstance(await task, Committed)
                except OperatingError as error:
                    failure = error
            if failure is not None:
                raise failure
        return conflicted_count
