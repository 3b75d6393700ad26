"""Keeps a progress report behind a change whose version ended before it was sent. No I/O.

A region sends only current rows. If a client overwrites a key twice, the first overwrite may never
be sent, and the peer serves the original until the second overwrite arrives. A grant between the
two overwrites must therefore wait for the second. The stream stores a summary with its position,
because it does not read the skipped change again after a restart.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.grant_order import DeliveryProgress
from rucket.model.messages.region_messages import SentRemoval, SentVersion
from rucket.model.records import NULL_VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.state.changes import VersionChange

_KEYS_MAX: Final = 2000

_Place = tuple[str, str | None]


class _Skipped(NamedTuple):
    """The timestamps of a key's first and last skipped change, and a bound on their successor."""

    first_hlc: int
    last_hlc: int
    successor_hlc_max: int


class SupersededChanges:
    """The skipped changes whose successors have not reached a peer yet."""

    def __init__(self) -> None:
        # An empty key stands for changes that only the progress of their bucket can settle. Later
        # changes of that kind collect under None, so that they cannot keep the first entry open.
        self._skipped: dict[_Place, _Skipped] = {}
        self._own_summaries: deque[Mapping[str, tuple[int, int]]] = deque(maxlen=2)

    @property
    def is_empty(self) -> bool:
        """Whether no skipped change is waiting for its successor."""
        return not self._skipped

    def add(self, change: VersionChange, applied_hlc: int) -> None:
        """Records that a change's version no longer existed at `applied_hlc`."""
        hlc = change.changed_hlc or (change.version or NULL_VERSION).hlc
        # A newer version does not replace a version that has an ID.
        has_id = bool(change.changed_hlc) and change.version is not None
        name = change.bucket_name
        place: _Place = name, change.key
        if has_id or (place not in self._skipped and len(self._skipped) >= _KEYS_MAX):
            place = name, None if (name, "") in self._skipped else ""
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

    def note_stored(self, summary: Mapping[str, tuple[int, int]]) -> None:
        """Records a summary that this process is about to store."""
        self._own_summaries.append(summary)

    def restore(self, summary: Mapping[str, tuple[int, int]]) -> None:
        """Adds the changes of a stored summary, unless this process knows their keys.

        A summary has no keys, so its changes wait for the whole backlog of their bucket.
        """
        if summary in self._own_summaries:
            return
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
        self._skipped = skipped = dict(self._open_at(progress))
        for name in [name for name, key in skipped if key is None and (name, "") not in skipped]:
            skipped[name, ""] = skipped.pop((name, None))

    def limit(self, progress: DeliveryProgress) -> DeliveryProgress:
        """Returns the progress that remains if each skipped change waits for its successor."""
        unfinished = dict(progress.unfinished)
        for (name, _), each in self._open_at(progress):
            unfinished[name] = min(each.first_hlc, unfinished.get(name, each.first_hlc))
        return DeliveryProgress(progress.hlc, unfinished)

    def _open_at(self, progress: DeliveryProgress) -> list[tuple[_Place, _Skipped]]:
        return [
            (place, each)
            for place, each in self._skipped.items()
            if progress.complete_hlc(place[0]) < each.successor_hlc_max
        ]
