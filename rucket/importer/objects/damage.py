"""Distinguishes damaged versions from an outage of the source.

Stores report both with the same statuses, so the evidence is whether the source serves other
versions, which are called witnesses here. A failing version is set aside as a suspect while the
pass continues. All suspects then share one period of retries.
"""

from __future__ import annotations

from contextlib import closing, suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.importer.objects.connection import OutageError, RejectedError, TransientError
from rucket.importer.objects.source import ChangedError, UncopyableError
from rucket.importer.objects.workers import Slots, drain
from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.importer.objects.listing import Listed
    from rucket.importer.objects.source import SourceBucket
    from rucket.model.objects.imports import StoredVersion

SUSPECTS_MAX: Final = 100_000
_WITNESSES_MAX: Final = 64
_ROUNDS_MIN: Final = 2
_FIRST_PAUSE_S: Final = 0.25
_PAUSE_S_MAX: Final = 10.0
_UNREADABLE_CODE: Final = "SlowDownRead"
"""MinIO's code for an object with too few intact shards."""


class Suspect(NamedTuple):
    """A version for which the source has failed.

    Attributes:
        is_damaged: Whether the source served a witness immediately after the failure.
        retry: Repeats the work, and reports a failure to `Damage.set_aside` again.
    """

    version: Listed | StoredVersion
    reason: str
    is_damaged: bool
    retry: Callable[[], Awaitable[None]]


class Damage:
    """The witnesses and the suspects of one bucket."""

    def __init__(self, source: SourceBucket) -> None:
        self._source = source
        self._connection = source.connection
        self._suspects: list[Suspect] = []
        self._sample: list[Listed] = []
        self._offered_count, self._stride = 0, 1
        self._newest: Listed | None = None
        self._served: Listed | None = None
        self._lock = Slots(self._connection.tasks, 1)
        self._probe_count = 0
        self._was_healthy = False
        self._outage: OperatingError | None = None

    @property
    def has_suspects(self) -> bool:
        """Whether `find_damaged` has work."""
        return bool(self._suspects)

    def offer(self, version: Listed) -> None:
        """Considers a listed version as a witness. The sample is spread over the whole bucket."""
        if not version.size_bytes:
            return  # A store can serve an empty version without its data servers.
        if self._newest is None or version.modified_ms > self._newest.modified_ms:
            self._newest = version
        if self._offered_count % self._stride == 0:
            self._sample.append(version)
            if len(self._sample) > _WITNESSES_MAX:
                self._sample, self._stride = self._sample[::2], 2 * self._stride
        self._offered_count += 1

    def note_served(self, version: Listed) -> None:
        """Prefers a version that the source has just served as the next witness."""
        if version.size_bytes:
            self._served = version

    async def set_aside(
        self,
        version: Listed | StoredVersion,
        error: TransientError,
        retry: Callable[[], Awaitable[None]],
    ) -> None:
        """Waits until the source serves a witness, and keeps the version for `find_damaged`.

        Raises:
            OperatingError: The source stays down.
            TransientError: There are too many suspects.
        """
        earlier_count = self._probe_count
        async with self._lock:
            # The workers share a probe, but only if it has started after their failures.
            if self._probe_count == earlier_count and self._outage is None:
                self._probe_count += 1
                await self._wait_for_source(error)
        if self._outage is not None:
            raise self._outage
        if len(self._suspects) >= SUSPECTS_MAX:
            raise error
        is_damaged = self._was_healthy and error.status != HTTPStatus.TOO_MANY_REQUESTS
        self._suspects.append(Suspect(version, str(error), is_damaged, retry))

    async def find_damaged(self, concurrency: int) -> list[Suspect]:
        """Retries the suspects until none has recovered for the retry period. Returns the rest."""
        tasks, clock = self._connection.tasks, self._connection.clock
        progress_s, round_count, pause_s = clock.monotonic_s(), 0, _FIRST_PAUSE_S
        while self._suspects:
            pending, self._suspects = self._suspects, []
            waited_s = clock.monotonic_s() - progress_s
            if round_count >= _ROUNDS_MIN and waited_s >= self._connection.outage_s_max:
                return pending
            await tasks.sleep(pause_s)
            await drain(tasks, iter(pending), lambda suspect: suspect.retry(), concurrency)
            round_count, pause_s = round_count + 1, min(2 * pause_s, _PAUSE_S_MAX)
            if len(self._suspects) < len(pending):
                progress_s, round_count, pause_s = clock.monotonic_s(), 0, _FIRST_PAUSE_S
        return []

    async def _wait_for_source(self, cause: TransientError) -> None:
        self._was_healthy = True

        async def attempt() -> None:
            if not await self._serves_data():
                self._was_healthy = False
                raise OutageError(str(cause))

        try:
            await self._connection.retry(attempt)
        except OutageError:
            self._outage = OperatingError(
                f"requests keep failing: {cause}. The source serves no other version of the bucket "
                "either. If it is healthy, upload a small object to the bucket, so that the next "
                "pass can recognize the damaged versions"
            )

    async def _serves_data(self) -> bool:
        candidates = (self._served, self._newest, *reversed(self._sample))
        codes = set()
        for witness in dict.fromkeys(filter(None, candidates)):
            try:
                await self._read(witness)
            except RejectedError:
                continue
            except TransientError as error:
                if isinstance(error, OutageError) and not error.status and not await self._lists():
                    return False  # The remaining witnesses would only add their timeouts.
                if witness is self._served:
                    self._was_healthy = False  # The source fails at random.
                codes.add(error.code)
            else:
                self._served = witness
                return True
        # If every version of a small bucket is damaged, there is no witness.
        return self._stride == 1 and codes == {_UNREADABLE_CODE} and await self._lists()

    async def _read(self, witness: Listed) -> None:
        headers = {"range": "bytes=0-0", "accept-encoding": "gzip"}
        location = self._source.locate(witness)
        with closing(await self._connection.open("GET", *location, headers)) as response:
            if not await self._connection.read(response):
                raise TransientError("the response is empty")
        with suppress(ChangedError, UncopyableError):
            await self._source.read_attributes(witness, response.headers, None)

    async def _lists(self) -> bool:
        query = {"list-type": "2", "max-keys": "1"}
        try:
            await self._connection.collect(
                await self._connection.open("GET", self._source.name, query)
            )
        except RejectedError, TransientError:
            return False
        return True
