"""Keeps a progress report behind a change whose version ended before it was sent. No I/O.

A region sends only current rows. If a client overwrites a key twice, the first overwrite may never
be sent, and the peer serves the original until the second overwrite arrives. A grant between the
two overwrites must therefore wait for the second. The stream stores a summary with its position,
because it does not read the skipped change again after a restart.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.grant_order import DeliveryProgress
from rucket.model.messages.region_messages import SentRemoval, SentVersion
from rucket.model.records import NULL_VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.state.changes import VersionChange

_KEYS_MAX: Final = 2000


class _Skipped(NamedTuple):
    """The timestamps of a key's first and last skipped change, and a bound on their successor."""

    first_hlc: int
    last_hlc: int
    successor_hlc_max: int


class SupersededChanges:
    """The skipped changes whose successors have not reached a peer yet."""

    def __init__(self) -> None:
        # An empty key stands for changes that only the progress of their bucket can settle.
        self._skipped: dict[tuple[str, str], _Skipped] = {}

    def add(self, change: VersionChange, applied_hlc: int) -> None:
        """Records that a change's version no longer existed at `applied_hlc`."""
        hlc = change.changed_hlc or (change.version or NULL_VERSION).hlc
        # A newer version does not replace a version that has an ID.
        has_id = bool(change.changed_hlc) and change.version is not None
        place = change.bucket_name, change.key
        if has_id or (place not in self._skipped and len(self._skipped) >= _KEYS_MAX):
            place = change.bucket_name, ""
        known = self._skipped.get(place, _Skipped(hlc, hlc, 0))
        self._skipped[place] = _Skipped(
            min(known.first_hlc, hlc), max(known.last_hlc, hlc), applied_hlc
        )

    def summary(self, position_hlc: int) -> dict[str, tuple[int, int]]:
        """Returns the value of the note `SUPERSEDED` for a position of the stream."""
        found: dict[str, tuple[int, int]] = {}
        for (name, _), each in self._open_at(DeliveryProgress(position_hlc)):
            if each.first_hlc <= position_hlc:
                first_hlc, bound_hlc = found.get(name, (each.first_hlc, 0))
                found[name] = min(first_hlc, each.first_hlc), max(bound_hlc, each.successor_hlc_max)
        return found

    def restore(self, summary: Mapping[str, tuple[int, int]]) -> None:
        """Adds the changes of a stored summary."""
        for name, (first_hlc, bound_hlc) in summary.items():
            known = self._skipped.get((name, ""), _Skipped(first_hlc, first_hlc, 0))
            self._skipped[name, ""] = known._replace(
                first_hlc=min(known.first_hlc, first_hlc),
                successor_hlc_max=max(known.successor_hlc_max, bound_hlc),
            )

    def confirm(self, batch: Batch, sent: SentChange) -> None:
        """Records that the peer has stored a change, which may be a successor."""
        if not self._skipped:
            return
        if isinstance(sent, SentVersion):
            place, hlc = (batch.buckets[sent.bucket].name, sent.key), sent.metadata.hlc
        elif isinstance(sent, SentRemoval) and sent.version == NULL_VERSION:
            place, hlc = (sent.bucket_name, sent.key), sent.tombstone.hlc
        else:
            return
        if (known := self._skipped.get(place)) is None:
            return
        if hlc >= known.last_hlc:
            del self._skipped[place]
        elif hlc >= known.first_hlc:
            self._skipped[place] = known._replace(first_hlc=hlc + 1)

    def forget_until(self, progress: DeliveryProgress) -> None:
        """Drops the changes whose successors the stream has delivered."""
        self._skipped = dict(self._open_at(progress))

    def limit(self, progress: DeliveryProgress) -> DeliveryProgress:
        """Returns the progress that remains if each skipped change waits for its successor."""
        unfinished = dict(progress.unfinished)
        for (name, _), each in self._open_at(progress):
            unfinished[name] = min(each.first_hlc, unfinished.get(name, each.first_hlc))
        return DeliveryProgress(progress.hlc, unfinished)

    def _open_at(self, progress: DeliveryProgress) -> list[tuple[tuple[str, str], _Skipped]]:
        return [
            (place, each)
            for place, each in self._skipped.items()
            if progress.complete_hlc(place[0]) < each.successor_hlc_max
        ]
