"""Key rotation, which rewraps data keys with the active master key.

The job scans the object, version and upload tables in batches of 500 rows. For each data key that
is wrapped with a previous master key, it commits a conditional `RewrapDataKey` command.

A single pass is sufficient. Gateways commit new rows only with the active key (`ObjectEncryption`),
and a server's keys do not change while it runs. Progress is not persisted, because a new scan skips
finished rows quickly. No object data is read or written. A completed rotation is durable.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

from rucket.jobs.runner import Job, StepResult
from rucket.model.encryption import SSE_S3, decode_encryption_record
from rucket.model.errors import (
    CorruptionError,
    EncryptionKeyError,
    OperatingError,
    UnknownFormatError,
)
from rucket.model.records import Content, MultipartUpload, ObjectMetadata
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.commits import new_commit_id
from rucket.state.commands import RewrapDataKey
from rucket.state.inspection.row_contents import decode_row
from rucket.state.inspection.row_scan import read_rows
from rucket.state.outcomes import Committed
from rucket.state.rows import CONTENT

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from rucket.model.records import Record
    from rucket.observe.job_metrics import RotationMetrics
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.key_ring import KeyRing

ROWS_PER_STEP: Final = 500
REWRAPS_IN_FLIGHT_MAX: Final = 32
_RETRY_S: Final = 1.0
_ENCRYPTED_TABLES: Final = (Table.OBJECTS, Table.OBJECT_VERSIONS, Table.UPLOADS)
_UNREADABLE: Final = (CorruptionError, EncryptionKeyError, UnknownFormatError)

# The location of the object data is irrelevant here.
_NO_CONTENT: Final = CONTENT.encode(Content())
_LOGGED_ERRORS_MAX: Final = 10

_logger = logging.getLogger(__name__)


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
        self._tables = list(_ENCRYPTED_TABLES)
        self._position = b""
        self.row_count = 0
        self.rewrapped_count = 0
        self.unreadable_count = 0

    @property
    def is_complete(self) -> bool:
        """Whether every row has been scanned."""
        return not self._tables

    def job(
        self,
        previous_key_ids: Collection[bytes],
        unregister_keys: Callable[[Collection[bytes]], None],
    ) -> Job:
        """Returns a job that runs until no data key depends on a previous master key.

        Args:
            previous_key_ids: IDs of the master keys to retire.
            unregister_keys: Removes the given keys from the list of keys in use. This call blocks.
        """
        names = ", ".join(key_id.hex() for key_id in previous_key_ids)
        _logger.info(
            "key rotation: rewrapping data keys from the old master key %s to the active master "
            "key",
            names,
        )

        async def rotate() -> StepResult:
            if not self.is_complete:
                before = self.rewrapped_count
                pause_s = await self.step()
                return StepResult(pause_s, self.rewrapped_count - before)
            if self.unreadable_count:
                _logger.error(
                    "key rotation: %d rows could not be read from the index and may still depend "
                    "on master key %s. Keep that key configured, and run `rucket verify`",
                    self.unreadable_count,
                    names,
                )
                return StepResult(math.inf)
            await self._context.tasks.run_blocking(unregister_keys, previous_key_ids)
            _logger.info(
                "key rotation: done (%d of %d rows needed an update). Master key %s is no longer "
                "in use. You can remove that key from storage.encryption, but keep a copy for "
                "older backups",
                self.rewrapped_count,
                self.row_count,
                names,
            )
            return StepResult(math.inf)

        return Job(
            name=JobName.KEY_ROTATION,
            step=rotate,
            unit="data keys",
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
        )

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
        with self._context.index.snapshot() as snapshot:
            read = read_rows(snapshot, table, self._position, None, ROWS_PER_STEP)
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
        if read.position is None and len(self._tables) == 1:
            # Once the previous key is gone, a power failure must not restore rows that need it.
            await self._context.commits.sync()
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

    def _rewrap(self, table: Table, key: bytes, value: bytes) -> RewrapDataKey | None:
        """Returns the rewrap command for a row, or None if the row needs no change."""
        row = decode_row(table, key, value, _NO_CONTENT)
        upload_id = b""
        metadata = row.value
        if isinstance(metadata, MultipartUpload):
            upload_id, metadata = metadata.upload_id, metadata.template
        assert isinstance(metadata, ObjectMetadata)
        found = metadata.encryption
        if found is None:
            return None
        record = decode_encryption_record(found)
        if record.method != SSE_S3 or record.key_id == self._ring.active.key_id:
            return None
        return RewrapDataKey(
            commit_id=new_commit_id(self._context),
            bucket_id=int(row.key["bucket_id"]),
            key=str(row.key["key"]),
            version_id=b"" if upload_id else metadata.version_id,
            expected=found,
            record=self._ring.rewrap(found, self._context.random),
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
