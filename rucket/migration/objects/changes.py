"""Copies, updates and removes single versions, and records each result in the report."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.migration.objects.connection import OutageError, RejectedError, TransientError
from rucket.migration.objects.report import PROBLEMS_KEPT, Problem
from rucket.migration.objects.source import ChangedError, UncopyableError
from rucket.migration.objects.transfer import BAD_DIGEST, Transfers
from rucket.model.errors import OperatingError
from rucket.model.imports import ChangeResult, RemoveVersion, UpdateVersion

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.migration.objects.inventory import Pair
    from rucket.migration.objects.listing import Listed
    from rucket.migration.objects.report import BucketReport, Observer, Options
    from rucket.migration.objects.source import SourceBucket
    from rucket.migration.objects.target import TargetBucket
    from rucket.migration.objects.transfer import Copy
    from rucket.model.imports import Change, StoredVersion

_BATCH_COUNT: Final = 128
_BATCH_BYTES: Final = 1024 * 1024
_BATCH_AGE_S: Final = 1.0
_CONSECUTIVE_FAILURES_MAX: Final = 100
_FATAL_CODES: Final = frozenset({"InvalidBucketState", "NoSuchBucket"})


class _Queued(NamedTuple):
    change: Change
    origin: tuple[Pair, Copy] | None = None


class Changes:
    """Sends the changes of a pass. Small changes wait in a batch, so call `flush` at the end.

    Attributes:
        encrypted_count: The copied versions that the source stores encrypted.
    """

    def __init__(
        self,
        source: SourceBucket,
        target: TargetBucket,
        options: Options,
        observer: Observer,
        report: BucketReport,
    ) -> None:
        self._source = source
        self._target = target
        self._options = options
        self._observer = observer
        self._report = report
        self._transfers = Transfers(source, target, options, observer)
        self._batch: list[_Queued] = []
        self._batch_bytes = 0
        self._batch_started_s = 0.0
        self._consecutive_failures = 0
        self.encrypted_count = 0

    def fail(
        self, version: Listed | StoredVersion | Change, reason: str, *, is_permanent: bool
    ) -> None:
        """Names a version that remains different."""
        report, problem = (
            self._report,
            Problem(version.key, version.version_id, reason, is_permanent),
        )
        report.failed += 1
        report.failed_permanently += is_permanent
        if len(report.problems) < PROBLEMS_KEPT:
            report.problems.append(problem)
        self._observer.report_problem(report.source, problem)

    @contextmanager
    def isolating(self, version: Listed | StoredVersion) -> Iterator[None]:
        """Records an error that concerns only one version, so that the pass can continue."""
        try:
            yield
        except ChangedError as error:
            if self._options.finishes:
                self.fail(version, str(error), is_permanent=True)
            else:
                self._report.deferred += 1
        except (UncopyableError, RejectedError) as error:
            if isinstance(error, RejectedError) and error.code in _FATAL_CODES:
                raise
            self.fail(version, str(error), is_permanent=True)
        except TransientError as error:
            self.fail(version, str(error), is_permanent=False)
            self._consecutive_failures += 1
            # A store can also respond with 503 for one damaged object.
            is_down = isinstance(error, OutageError) and self._consecutive_failures > 1
            if is_down or self._consecutive_failures >= _CONSECUTIVE_FAILURES_MAX:
                raise OperatingError(f"requests keep failing: {error}") from error
        else:
            self._consecutive_failures = 0

    async def copy(self, pair: Pair) -> None:
        """Copies a version or delete marker."""
        copy = None
        with self.isolating(pair.listed):
            if self._options.is_dry_run:
                is_encrypted = await self._transfers.probe(pair.listed)
                self.encrypted_count += is_encrypted
                self._report.copied += 1
                self._report.copied_bytes += pair.listed.size_bytes
            else:
                copy = await self._transfers.copy(pair)
        if copy is None:
            return
        if copy.result is None:
            await self._enqueue(_Queued(copy.put, (pair, copy)), len(copy.data))
        else:
            await self._settle(pair, copy, copy.result)

    async def recheck(self, pair: Pair) -> None:
        """Compares the tags and locks of a version that has been copied, and updates them."""
        stored, found = pair.stored, None
        assert stored is not None
        with self.isolating(stored):
            found = await self._source.read_attributes(pair.listed, None, stored)
            self._report.rechecked += 1
            expected = stored.tags, stored.retention, bool(stored.legal_hold)
            if (found.tags, found.retention, bool(found.legal_hold)) == expected:
                found = None
        if found is not None:
            await self._enqueue(_Queued(found))

    async def remove(self, version: StoredVersion) -> None:
        """Removes a version whose absence the source has confirmed."""
        await self._enqueue(_Queued(RemoveVersion(version.key, version.version_id)))

    async def _enqueue(self, queued: _Queued, size_bytes: int = 0) -> None:
        now_s = self._target.connection.clock.monotonic_s()
        if not self._batch:
            self._batch_started_s = now_s
        self._batch.append(queued)
        self._batch_bytes += size_bytes
        is_full = len(self._batch) >= _BATCH_COUNT or self._batch_bytes >= _BATCH_BYTES
        if is_full or now_s - self._batch_started_s >= _BATCH_AGE_S:
            await self.flush()

    async def flush(self) -> None:
        """Sends the waiting changes."""
        batch, self._batch, self._batch_bytes = self._batch, [], 0
        if self._options.is_dry_run or not batch:
            results = [ChangeResult("changed")] * len(batch)
        else:
            data = [origin[1].data for _, origin in batch if origin]
            results = await self._target.apply([each.change for each in batch], data)
        for (change, origin), result in zip(batch, results, strict=True):
            if origin is not None:
                await self._settle(*origin, result)
            elif result.status == "failed":
                self._refused(change, result)
            elif isinstance(change, UpdateVersion):
                self._report.updated += 1
            else:
                self._report.removed += 1

    async def _settle(self, pair: Pair, copy: Copy, result: ChangeResult) -> None:
        """Records a copy. After a mismatch, the version is first read once more."""
        report = self._report
        with self.isolating(pair.listed):
            if result.code == BAD_DIGEST:
                # Stores differ in whether the ETag of an encrypted object derives from its data.
                is_opaque = copy.is_encrypted or self._options.has_opaque_etags
                copy = await self._transfers.copy(pair, trusts_etag=not is_opaque)
                result = copy.result or (await self._target.apply([copy.put], [copy.data]))[0]
            if result.status == "failed":
                self._refused(copy.put, result)
                return
            report.copied += 1
            report.copied_bytes += copy.put.size_bytes
            if result.is_verified:
                report.verified_by_digest += 1
            elif copy.was_reread:
                report.verified_by_rereading += 1
            elif not copy.put.is_delete_marker:
                report.warn("Rucket confirmed only the size of the data", 1)
            self.encrypted_count += copy.is_encrypted
            for loss in copy.losses:
                report.warn(loss, 1)

    def _refused(self, change: Change, result: ChangeResult) -> None:
        reason = f"{result.message.rstrip('.')} ({result.code})"
        if result.code in _FATAL_CODES:
            raise OperatingError(reason)
        if result.code == BAD_DIGEST:
            reason = f"the source's data may be damaged: {reason}"
            if not self._options.has_opaque_etags:
                reason += ". If the source's ETags are not MD5 digests, pass --opaque-etags"
        else:
            action = "remove" if isinstance(change, RemoveVersion) else "store"
            reason = f"Rucket refused to {action} the version: {reason}"
        self.fail(change, reason, is_permanent=True)
