"""A scrubber over a simulated gateway, with damage on demand."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.cluster.blobs.replica_readers import LocalBlobs
from rucket.jobs.scrubbing.blob_scrubbing import HeldBlobs
from rucket.jobs.scrubbing.scrubber import Scrubber, ScrubPace, ScrubPorts
from rucket.model.jobs.scrub_cursor import ScrubCursor, ScrubStage
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent, ObjectMetadata
from rucket.state.commands import DeleteObject, PutObject
from tests.unit.service.world import World

if TYPE_CHECKING:
    from rucket.ports.index import IndexReader

CYCLE_S = 1000.0
BYTES_PER_S_MAX = 1 << 20


class Cursors:
    """A `CursorStore` in memory."""

    def __init__(self) -> None:
        self.saved: list[ScrubCursor] = []

    def load(self) -> ScrubCursor | None:
        return self.saved[-1] if self.saved else None

    def save(self, cursor: ScrubCursor) -> None:
        self.saved.append(cursor)


class Shelf:
    """A `Quarantine` in memory."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.reports: dict[BlobId, bytes] = {}

    def holds(self, blob_id: BlobId) -> bool:
        return blob_id in self.reports

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        if self._world.blobs.finished.pop(blob_id, None) is None:
            raise FileNotFoundError(blob_id.hex())
        self.reports[blob_id] = report
        return f"quarantine/{blob_id.hex()}"

    def preserve(self, blob_id: BlobId, report: bytes) -> str:
        self.reports[blob_id] = report
        return f"quarantine/{blob_id.hex()}"

    def blob_ids(self) -> list[BlobId]:
        return list(self.reports)


class Watcher:
    """Stands for `ScrubMetrics`, and remembers."""

    def __init__(self) -> None:
        self.rows = self.blobs = self.bytes = 0
        self.kinds: list[str] = []
        self.ratios: list[float] = []
        self.durations: list[float] = []
        self.last_completed_ms = 0

    def verified(self, row_count: int, blob_count: int, size_bytes: int) -> None:
        self.rows += row_count
        self.blobs += blob_count
        self.bytes += size_bytes

    def lasted(self, ratio: float) -> None:
        self.durations.append(ratio)

    def found(self, kind: str) -> None:
        self.kinds.append(kind)

    def progressed(self, ratio: float, last_completed_ms: int) -> None:
        self.ratios.append(ratio)
        self.last_completed_ms = last_completed_ms


class ScrubWorld:
    """A node with objects in blobs, and its scrubber.

    Args:
        is_member: whether it is one of several.
        first_share: see `ScrubPorts.start_fraction`.
    """

    def __init__(self, seed: int = 0, *, is_member: bool = False, first_share: float = 0.0) -> None:
        self._first_share = first_share
        self.world = World(seed)
        self._is_member = is_member
        self.scans_rows = True
        self.verify_summaries = None
        self.cursors = Cursors()
        self.shelf = Shelf(self.world)
        self.watcher = Watcher()
        self.index_problems: list[str] = []
        self.listed_after: list[BlobId | None] = []
        self.replaced: list[BlobId] = []

    def scrubber(self, index: IndexReader | None = None) -> Scrubber:
        """A scrubber, as a start of the process makes it."""
        own = self.world.blobs
        ports = ScrubPorts(
            index=index or self.world.index,
            index_problems=lambda: self.index_problems,
            blobs=LocalBlobs(own, needs_complete_blobs=False) if self._is_member else own,
            whole_blobs=LocalBlobs(own, needs_complete_blobs=True) if self._is_member else own,
            tasks=self.world.tasks,
            clock=self.world.gateway.clock,
            cursors=self.cursors,
            quarantine=self.shelf,
            observer=self.watcher,
            replace=self.replaced.append if self._is_member else None,
            start_fraction=self._first_share,
            scans_rows=lambda: self.scans_rows,
            verify_summaries=self.verify_summaries,
            held=HeldBlobs(self.world.index, self._list_ids) if self._is_member else None,
        )
        return Scrubber(ports, ScrubPace(CYCLE_S, BYTES_PER_S_MAX))

    def _list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        self.listed_after.append(after)
        ids = sorted(each for each in self.world.blobs.finished if each > (after or b""))
        return [(each, 0) for each in ids[:limit]]

    def put(self, key: str, data: bytes) -> BlobId:
        """Makes an object whose bytes are in a blob."""
        blob_id = BlobId(self.world.random.token_bytes(16))
        self.world.blobs.finished[blob_id] = data
        self.put_naming(key, blob_id, len(data))
        return blob_id

    def put_naming(self, key: str, blob_id: BlobId, size_bytes: int) -> None:
        """Makes an object that names a blob."""
        metadata = ObjectMetadata(b"", 0, size_bytes, "etag", "owner")
        content = Content(None, (Extent(blob_id, size_bytes),))
        self.world.commits.apply(
            PutObject(
                self.world.random.token_bytes(16),
                self.world.bucket.bucket_id,
                key,
                metadata,
                content,
            )
        )

    def delete(self, key: str) -> None:
        """Deletes an object; its blob is garbage from now on."""
        commit_id = self.world.random.token_bytes(16)
        self.world.commits.apply(DeleteObject(commit_id, self.world.bucket.bucket_id, key))

    async def finish_cycle(self, scrubber: Scrubber) -> float:
        """Steps until the cycle is complete, waiting as long as it says; how long it took."""
        clock = self.world.gateway.clock
        started_s = clock.monotonic_s()
        saved = self.cursors.saved
        before = len(saved)
        while True:
            pause_s = (await scrubber.step()).pause_s
            if len(saved) > before and saved[-1].stage is ScrubStage.RESTING:
                return clock.monotonic_s() - started_s
            await self.world.tasks.sleep(pause_s)

    def cycle(self, scrubber: Scrubber | None = None) -> float:
        """A whole cycle, in the simulator; how long it took."""
        return self.world.run(self.finish_cycle(scrubber or self.scrubber()))

    def forget_rest(self) -> None:
        """Makes the next cycle due."""
        last = self.cursors.saved[-1]
        due_ms = last.cycle_started_ms - int(CYCLE_S * 1000)
        self.cursors.saved.append(replace(last, cycle_started_ms=due_ms))
