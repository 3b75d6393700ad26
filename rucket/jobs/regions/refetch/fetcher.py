"""Works through the lost versions, and keeps retrying those that no region could supply."""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.jobs.runner import Job, StepResult
from rucket.model.errors import OperatingError
from rucket.model.jobs.holds import HeldError
from rucket.ports.jobs import JobName
from rucket.ports.tasks import for_each_concurrently
from rucket.service.geo.refetch import notes
from rucket.service.suspect_blobs import commit_notes, suspect_note
from rucket.state.rows import filter_referenced
from rucket.state.versions.tombstones import conflict_winner

if TYPE_CHECKING:
    from rucket.model.jobs.holds import Hold
    from rucket.observe.metrics.refetch_metrics import RefetchMetrics
    from rucket.service.context import ServiceContext
    from rucket.service.geo.refetch.fetching import VersionFetcher
    from rucket.service.geo.refetch.notes import LostVersion
    from rucket.state.commands import StreamNote

CONCURRENCY: Final = 8
POLL_INTERVAL_S: Final = 1.0

_VERSIONS_PER_STEP: Final = 64
_RETRY_S_MIN: Final = 5.0
_RETRY_S_MAX: Final = 5 * 60.0
_FAILURE_LENGTH_MAX: Final = 1500

_logger = logging.getLogger(__name__)


class RefetchJob:
    """Visits the lost versions in rounds.

    A new loss or a request for a check starts a round that visits only the untried versions. The
    rounds that retry all versions follow at increasing intervals.
    """

    def __init__(
        self, context: ServiceContext, fetcher: VersionFetcher, observer: RefetchMetrics
    ) -> None:
        self._context = context
        self._fetcher = fetcher
        self._observer = observer
        self._position: bytes | None = None
        self._causes: tuple[bytes, int] | None = None
        self._retries_all = self._has_failures = self._is_held = False
        self._hold: Hold | None = None
        self._retry_s, self._retry_at_s = _RETRY_S_MIN, -math.inf

    def job(self) -> Job:
        """Returns the job that refetches lost versions."""
        return Job(
            name=JobName.REGION_REFETCH,
            step=self.step,
            unit="versions",
            leader_only=True,
            retry_s=_RETRY_S_MIN,
            corruption_retry_s=_RETRY_S_MIN,
            stand_by=self._stand_by,
            run_now=self._restart,
            holds=lambda: () if self._hold is None else (self._hold,),
        )

    def _stand_by(self) -> None:
        self._hold = None
        self._restart()

    def _restart(self) -> None:
        self._retry_s, self._retry_at_s = _RETRY_S_MIN, -math.inf

    async def step(self) -> StepResult:
        """Tries to refetch the next few versions.

        Raises:
            OperatingError: The notes cannot be read or committed.
        """
        context = self._context
        with context.index.snapshot() as snapshot:
            mark = notes.requests_mark(snapshot, context.settings)
            if self._position is None and not self._begin((notes.FINDING.read(snapshot), mark)):
                return StepResult(POLL_INTERVAL_S)
            page = [*notes.LOST.scan(snapshot, _VERSIONS_PER_STEP, self._position or b"").values()]
        if not page:
            self._finish()
            return StepResult(0.0)
        # Versions that share blobs follow each other, so that the later ones reuse the new blobs.
        groups: dict[bytes, list[LostVersion]] = {}
        for lost in page:
            if self._retries_all or lost.is_untried(mark):
                groups.setdefault(min(lost.blob_ids, default=lost.note_name), []).append(lost)
        updates: list[StreamNote] = []
        resolved: list[LostVersion] = []

        async def refetch(group: list[LostVersion]) -> None:
            for lost in group:
                failure = await self._refetch(lost)
                failed = msgspec.structs.replace(lost, failure=failure, requests_mark=mark)
                if not failure:
                    resolved.append(lost)
                elif failed != lost:
                    updates.append(notes.LOST[failed.note_name].update(failed))

        await for_each_concurrently(context.tasks, groups.values(), refetch, CONCURRENCY)
        # A copy or a rename may have taken over the unreadable blobs.
        blob_ids = sorted({blob_id for lost in resolved for blob_id in lost.blob_ids})
        updates += map(suspect_note, await context.index.query(filter_referenced, blob_ids))
        updates += [notes.LOST[lost.note_name].deletion() for lost in resolved]
        await commit_notes(context, *updates)
        self._position = page[-1].note_name
        return StepResult(0.0, len(resolved))

    def _begin(self, causes: tuple[bytes, int]) -> bool:
        """Begins a round if one is due."""
        self._retries_all = self._context.clock.monotonic_s() >= self._retry_at_s
        if not self._retries_all and causes == self._causes:
            return False
        if causes != self._causes:
            self._retry_s = _RETRY_S_MIN
        self._position, self._causes, self._has_failures = b"", causes, False
        self._is_held = False
        return True

    def _finish(self) -> None:
        self._position, now_s = None, self._context.clock.monotonic_s()
        if self._retries_all:
            self._retry_at_s = now_s + _RETRY_S_MAX
            self._hold = self._hold if self._is_held else None
        if self._has_failures:
            self._retry_at_s = min(self._retry_at_s, now_s + self._retry_s)
            self._retry_s = min(2 * self._retry_s, _RETRY_S_MAX)

    async def _refetch(self, lost: LostVersion) -> str:
        """Returns why a version is still lost, or an empty string."""
        location = lost.bucket_name, lost.key, lost.version
        # A hidden version is not listed, and only `rucket geo erase` removes it.
        is_hidden = await self._context.index.look_up(conflict_winner, *location) is not None
        kind = "hidden version" if is_hidden else "version"
        subject = f"a {kind} of {lost.key!r} in bucket {lost.bucket_name}"
        try:
            is_replaced = await self._fetcher.refetch(lost)
        except OperatingError as error:
            failure = f"cannot refetch {subject}: {error}"[:_FAILURE_LENGTH_MAX]
            if isinstance(error, HeldError):
                if self._hold is None:
                    _logger.warning("%s", failure)
                self._hold, self._is_held = error.hold, True
            elif not lost.failure:
                _logger.warning("%s", failure)
            self._has_failures = True
            return failure
        if is_replaced:
            _logger.info("refetched the lost data of %s from another region", subject)
            self._observer.refetched()
        return ""
