"""Copies, updates and removes single versions, and records each result in the report."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.importer.objects.connection import OutageError, RejectedError, TransientError
from rucket.importer.objects.damage import Damage
from rucket.importer.objects.report import PROBLEMS_KEPT, Problem
from rucket.importer.objects.source import ChangedError, UncopyableError
from rucket.importer.objects.transfer import BAD_DIGEST, Transfers
from rucket.model.errors import OperatingError
from rucket.model.objects.imports import ChangeResult, RemoveVersion, UpdateVersion

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from rucket.importer.objects.inventory import Pair
    from rucket.importer.objects.listing import Listed
    from rucket.importer.objects.report import BucketReport, Observer, Options
    from rucket.importer.objects.source import SourceBucket
    from rucket.importer.objects.target import TargetBucket
    from rucket.importer.objects.transfer import Copy
    from rucket.model.objects.imports import Change, StoredVersion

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
        damage: Needs an `offer` of each listed version, to recognize damaged versions.
        on_failure: Receives the key and ID of each version that fails or is deferred.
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
        self.damage = Damage(source)
        self.checks = self._transfers.checks
        self.on_failure: Callable[[str, str], None] = lambda *_: None

    def fail(
        self, version: Listed | StoredVersion | Change, reason: str, *, is_permanent: bool
    ) -> None:
        """Names a version that remains different."""
        report, problem = (
            self._report,
            Problem(version.key, version.version_id, reason, is_permanent),
        )
        self.on_failure(version.key, version.version_id)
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
                self.on_failure(version.key, version.version_id)
                self._report.deferred += 1
        except (UncopyableError, RejectedError) as error:
            if isinstance(error, RejectedError) and error.code in _FATAL_CODES:
                raise
            self.fail(version, str(error), is_permanent=True)
        except TransientError as error:
            self.fail(version, str(error), is_permanent=False)
            self._consecutive_failures += 1
            is_down = isinstance(error, OutageError) and self._consecutive_failures > 1
            if is_down or self._consecutive_failures >= _CONSECUTIVE_FAILURES_MAX:
                raise OperatingError(f"requests keep failing: {error}") from error
        else:
            self._consecutive_failures = 0

    async def attempt(
        self, version: Listed | StoredVersion, work: Callable[[], Awaitable[None]]
    ) -> None:
        """Runs `work` within `isolating`. If the source fails, `flush` repeats `work`."""
        with self.isolating(version):
            try:
                await work()
            except TransientError as error:
                if error.url != self._source.connection.url:
                    raise
                await self.damage.set_aside(version, error, lambda: self.attempt(version, work))

    async def copy(self, pair: Pair) -> None:
        """Copies a version or delete marker."""
        work = self._probe if self._options.is_dry_run else self._copy
        await self.attempt(pair.listed, lambda: work(pair))

    async def _probe(self, pair: Pair) -> None:
        self._count_copy(await self._transfers.probe(pair))
        self.damage.note_served(pair.listed)

    async def _copy(self, pair: Pair) -> None:
        copy = await self._transfers.copy(pair)
        self.damage.note_served(pair.listed)
        if copy.result is None:
            await self._enqueue(_Queued(copy.put, (pair, copy)), len(copy.data))
        else:
            await self._settle(pair, copy, copy.result)

    async def recheck(self, pair: Pair) -> None:
        """Compares the tags and locks of a version that has been copied, and updates them."""
        await self.attempt(pair.listed, lambda: self._recheck(pair))

    async def _recheck(self, pair: Pair) -> None:
        stored = pair.stored
        assert stored is not None
        losses: list[str] = []
        found = await self.checks.read_attributes(pair.listed, None, stored, losses)
        self._report.rechecked += 1
        for loss in losses:
            self._report.warn(loss, 1)
        expected = stored.tags, stored.retention, bool(stored.legal_hold)
        if (found.tags, found.retention, bool(found.legal_hold)) != expected:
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
            await self._send_batch()

    async def flush(self) -> None:
        """Sends the waiting changes, and names the versions for which the source keeps failing."""
        await self._send_batch()
        while self.damage.has_suspects:
            for suspect in await self.damage.find_damaged(self._options.concurrency):
                reason = suspect.reason
                if suspect.is_damaged:
                    reason = (
                        f"the version may be damaged, because the source serves others: {reason}"
                    )
                self.fail(suspect.version, reason, is_permanent=suspect.is_damaged)
            await self._send_batch()

    async def _send_batch(self) -> None:
        batch, self._batch, self._batch_bytes = self._batch, [], 0
        if self._options.is_dry_run or not batch:
            results = [ChangeResult("changed")] * len(batch)
        else:
            data = [origin[1].data for _, origin in batch if origin]
            try:
                results = await self._target.apply([each.change for each in batch], data)
            except (RejectedError, TransientError) as error:
                # The whole batch has failed, and not only the version that has filled it.
                raise OperatingError(str(error)) from error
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

        async def copy_again() -> None:
            # Stores differ in whether the ETag of an encrypted object derives from its data.
            is_opaque = copy.is_encrypted or self._options.has_opaque_etags
            new = await self._transfers.copy(pair, trusts_etag=not is_opaque)
            self._record(new, new.result or (await self._target.apply([new.put], [new.data]))[0])

        if result.code == BAD_DIGEST:
            await self.attempt(pair.listed, copy_again)
        else:
            self._record(copy, result)

    def _record(self, copy: Copy, result: ChangeResult) -> None:
        if result.status == "failed":
            self._refused(copy.put, result)
            return
        self._count_copy(copy)
        if result.is_verified:
            self._report.verified_by_digest += 1
        elif copy.was_reread:
            self._report.verified_by_rereading += 1
        elif not copy.put.is_delete_marker:
            self._report.warn("Rucket confirmed only the size of the data", 1)

    def _count_copy(self, copy: Copy) -> None:
        self._report.copied += 1
        self._report.copied_bytes += copy.put.size_bytes
        for loss in copy.losses:
            self._report.warn(loss, 1)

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
