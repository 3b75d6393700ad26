"""Keeps the old state of a region from hiding newer versions at a replication target.

A version or delete marker that arrives late becomes the newest at the target. Everything that a
region stored before its start therefore waits for `rucket.service.geo.recovery.old_state`. A key
that must wait is deferred like a large object, so new writes to other keys continue while a peer is
down.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.state.regions.returned_versions import RETURNED
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from rucket.model.jobs.holds import Hold
    from rucket.ports.index import Snapshot
    from rucket.service.bucket_replication.logged_changes import LoggedChange
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.old_state import OldStateGuard

DEFERRED_KEYS_MAX: Final = 10_000
"""With this many deferred keys, the stream waits instead of deferring further keys."""

PATIENCE_S: Final = 30.0
"""For this long after a start, the stream waits too. A deferred key loses its noncurrent delete
markers, which an ordinary restart does not justify.
"""


class HeldKeys:
    """Decides which keys of one target must wait.

    Attributes:
        holds: The present hold of each part of the work, for the job list.
    """

    def __init__(self, context: ServiceContext, guard: OldStateGuard) -> None:
        self.guard = guard
        self.holds: dict[str, Hold] = {}
        self._context = context
        self._started_s = context.clock.monotonic_s()

    def report(self, part: str, hold: Hold | None) -> bool:
        """Records or ends the hold of a part of the work. Returns whether the part is held."""
        if hold is None:
            self.holds.pop(part, None)
        else:
            self.holds[part] = hold
        return hold is not None

    def key_hold(self, bucket_name: str, key: str) -> Hold | None:
        """Returns why the versions that a key had before the start may not be sent."""
        return self.guard.hold() or self.guard.undecided_holds()(bucket_name, key)

    def may_defer(self, deferred_count: int) -> bool:
        """Returns whether a held key should be deferred, instead of stopping the stream."""
        context = self._context
        return (
            deferred_count < DEFERRED_KEYS_MAX
            and context.clock.monotonic_s() - self._started_s >= PATIENCE_S
        )

    async def must_defer(self, change: LoggedChange) -> bool:
        """Returns whether a logged change may hide a newer version at the target."""
        if not self.guard.predates_start(change.hlc):
            return False
        if self.key_hold(change.bucket, change.key) is not None:
            return True
        return await self.newest_merged_hlc(change.bucket_id, change.key) > change.hlc

    async def newest_merged_hlc(self, bucket_id: int, key: str) -> int:
        """Returns the timestamp of a key's newest version if a peer has delivered it, or else 0.

        The log has no change for such a version, so the stream would not send it again.
        """
        peers = self._context.settings.other_regions

        def find(snapshot: Snapshot) -> int:
            found = find_version(snapshot, bucket_id, key, None)
            if found is None:
                return 0
            newest = found[0]
            has_returned = newest.hlc <= RETURNED.read(snapshot).version_hlc
            return newest.hlc if has_returned or newest.home_region in peers else 0

        return await self._context.index.look_up(find) if peers else 0
