"""Records how far a lifecycle pass has come, so that any node can continue the pass.

The progress is a note in the ``lifecycle`` stream, which has no log position. A pass that takes
less than `SAVE_INTERVAL_S` and has no failures stores nothing. The progress only selects the keys
to examine. No action relies on it, so stale progress can only postpone an action by one pass.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.model.records import Record
from rucket.service.commits import new_commit_id
from rucket.state.commands import NoteStream
from rucket.state.notes import Note
from rucket.state.rows import Codec
from rucket.state.versions.expirations import rules_digest

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

SAVE_INTERVAL_S: Final = 2.0
FAILED_SCANS_MAX: Final = 50


_logger = logging.getLogger(__name__)


class ScanPosition(Record, frozen=True):
    """The last key of a bucket whose versions have all been examined under the given rules."""

    bucket_name: str
    rules_digest: bytes
    key: str = ""


class Progress(Record, frozen=True):
    """The stored progress.

    Attributes:
        position: Where the unfinished pass continues. None between passes.
        started_ms: The time at which the unfinished pass began at the first bucket.
        has_holds: Whether the unfinished pass has left actions undone before `position`.
        failed: Where the scans of buckets have failed.
    """

    position: ScanPosition | None = None
    started_ms: int = 0
    has_holds: bool = False
    failed: tuple[ScanPosition, ...] = ()


_NONE: Final = Progress()
_PROGRESS: Final = Note("lifecycle", b"progress", Codec(Progress), _NONE)


class PassProgress:
    """Tracks the passes of one node."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._current = self._stored = _NONE
        self._saved_s = 0.0

    def begin(self, first_name: str) -> Progress:
        """Starts or continues a pass whose first bucket has a name. Returns the progress so far."""
        stored, clock = self._load(), self._context.clock
        if stored != self._stored:  # This process is new, or another node has been the leader.
            self._current = self._stored = stored
        position = self._current.position
        if position is None or (position.bucket_name, position.key) <= (first_name, ""):
            self._current = Progress(started_ms=clock.wall_ms(), failed=self._current.failed)
        self._saved_s = clock.monotonic_s()
        return self._current

    def start_over(self) -> None:
        """Makes the next pass begin at the first bucket."""
        self._stored = self._load()
        self._current = Progress(failed=self._stored.failed)

    def resumed_key(self, bucket: BucketInfo) -> str:
        """Returns the key after which the interrupted pass continues in a bucket, if any."""
        return _key_in(bucket, self._current.position)

    def take_failed_key(self, bucket: BucketInfo) -> str:
        """Returns and forgets the key after which the last scan of a bucket failed, if any."""
        failed = self._current.failed
        found = next((each for each in failed if each.bucket_name == bucket.name), None)
        if found is not None:
            rest = tuple(each for each in failed if each is not found)
            self._current = msgspec.structs.replace(self._current, failed=rest)
        return _key_in(bucket, found)

    def record_failure(self, bucket: BucketInfo, key: str) -> None:
        """Records that the scan of a bucket has failed after `key`."""
        failed = (*self._current.failed, ScanPosition(bucket.name, rules_digest(bucket), key))
        self._current = msgspec.structs.replace(self._current, failed=failed[-FAILED_SCANS_MAX:])

    async def advance(self, bucket: BucketInfo, key: str, *, has_holds: bool) -> None:
        """Records that the pass has examined all earlier buckets, and the bucket up to `key`."""
        self._current = msgspec.structs.replace(
            self._current,
            position=ScanPosition(bucket.name, rules_digest(bucket), key),
            has_holds=has_holds or self._current.has_holds,
        )
        if self._context.clock.monotonic_s() - self._saved_s >= SAVE_INTERVAL_S:
            await self._save()

    async def finish(self, bucket_names: set[str]) -> None:
        """Records the end of a pass over the buckets that have rules."""
        failed = tuple(each for each in self._current.failed if each.bucket_name in bucket_names)
        self._current = Progress(failed=failed)
        await self._save()

    def _load(self) -> Progress:
        try:
            return self._context.index.read(_PROGRESS.read)
        except (CorruptionError, UnknownFormatError) as error:
            _logger.warning("the lifecycle pass is starting at the first bucket: %s", error)
            return _NONE

    async def _save(self) -> None:
        context, progress = self._context, self._current
        if progress != self._stored:
            note = _PROGRESS.deletion() if progress == _NONE else _PROGRESS.update(progress)
            command = NoteStream(new_commit_id(context), _PROGRESS.stream, None, (note,))
            try:
                await context.commits.commit(command)
            except OperatingError as error:  # A full disk must not stop the expiry that frees it.
                _logger.debug("cannot save the progress of the lifecycle pass: %s", error)
            else:
                self._stored = progress
        self._saved_s = context.clock.monotonic_s()


def _key_in(bucket: BucketInfo, position: ScanPosition | None) -> str:
    """Returns the key of a position, unless it belongs to another bucket or to other rules."""
    if position is None or position.bucket_name != bucket.name:
        return ""
    return position.key if position.rules_digest == rules_digest(bucket) else ""
