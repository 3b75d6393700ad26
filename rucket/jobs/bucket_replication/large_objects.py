"""Replicates large objects separately, so that they do not delay other objects for hours.

When the log follower reaches a large object, it marks the object's key as deferred and moves on.
This module compares each deferred key with the target and sends the missing versions. It does the
same for the keys that `rucket.jobs.bucket_replication.held_keys` has deferred, once they are free.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.jobs.bucket_replication.comparison import Comparison, MissingVersions
from rucket.service.bucket_replication.notes import (
    DEFERRED,
    deferred_keys_of,
    scope,
    stream_name,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.state.rows import find_bucket, prefix_end
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.bucket_replication.sender import KeyName, Sender
    from rucket.model.jobs.holds import Hold
    from rucket.service.bucket_replication.notes import PendingComparison
    from rucket.state.commands import StreamNote

_NOTES_MAX: Final = 1000
_DEFERRED_PART: Final = "deferred"


class LargeObjects:
    """Sends the deferred keys. Multiple tasks may call `step` concurrently."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender
        self._in_flight: set[KeyName] = set()
        self._after = b""  # The held keys up to this note are skipped for one round.

    async def step(self) -> int:
        """Sends the missing versions of a single key. Returns 0 if no key is left.

        Raises:
            TargetUnavailableError: The target is unreachable.
            OperatingError: The progress cannot be recorded.
        """
        sender = self._sender
        with sender.context.index.snapshot() as snapshot:
            notes = deferred_keys_of(snapshot, sender.name, b"", _NOTES_MAX, self._after)
        names = {(bucket_id, pending.after): pending for _, bucket_id, pending in notes}
        held = self._find_holds(notes)
        if not self._after:
            sender.held.report(_DEFERRED_PART, next(iter(held.values()), None))
        for name, pending in names.items():
            if name in held:
                continue
            if name not in self._in_flight and name not in sender.lanes.in_flight:
                sender.lanes.deferred.add(name)
                self._in_flight.add(name)
                try:
                    await self._send(name, pending)
                finally:
                    self._in_flight.discard(name)
                return 1
        self._after = b""
        if held and len(notes) == _NOTES_MAX:
            _, bucket_id, last = notes[-1]
            self._after = prefix_end(scope(bucket_id, last.after)) or b""
        return 0

    def _find_holds(
        self, notes: Sequence[tuple[bytes, int, PendingComparison]]
    ) -> dict[KeyName, Hold]:
        guard = self._sender.held.guard
        old = [each for each in notes if guard.predates_start(each[2].sent_until_hlc)]
        if not old:
            return {}
        region_hold, hold_on = guard.hold(), guard.undecided_holds()
        return {
            (bucket_id, pending.after): hold
            for _, bucket_id, pending in old
            if (hold := region_hold or hold_on(pending.bucket, pending.after)) is not None
        }

    async def _send(self, name: KeyName, pending: PendingComparison) -> None:
        sender, (bucket_id, key) = self._sender, name
        prefix = scope(bucket_id, key)
        with sender.context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, pending.bucket)
            position = stream_position(snapshot, stream_name(sender.name))
            requested = deferred_keys_of(snapshot, sender.name, prefix, _NOTES_MAX)
        rules = None if bucket is None or bucket.bucket_id != bucket_id else rules_of(bucket)
        notes: list[StreamNote] = []
        if requested and bucket is not None and rules is not None and position is not None:
            refreshes = any(each.refreshes for _, _, each in requested)
            changed: dict[int, tuple[str, ...]] = {}
            for _, _, each in requested:
                changed[each.until_hlc] = changed.get(each.until_hlc, ()) + each.changed
            sent_until_hlc = min(each.sent_until_hlc for _, _, each in requested)
            missing = MissingVersions(sent_until_hlc, refreshes=refreshes, changed=changed)
            comparison = Comparison(sender, bucket, key, rules, missing)
            until_hlc = max(position.hlc, *(each.until_hlc for _, _, each in requested))
            if sender.held.guard.predates_start(sent_until_hlc):
                until_hlc = max(until_hlc, await sender.held.newest_merged_hlc(bucket_id, key))
            notes = await comparison.run(until_hlc)
        notes += [DEFERRED[note_name].deletion() for note_name, _, _ in requested]
        await sender.commit_progress(None, notes)
        with sender.context.index.snapshot() as snapshot:
            if not deferred_keys_of(snapshot, sender.name, prefix, 1):
                sender.lanes.deferred.discard(name)
