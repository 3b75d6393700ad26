"""Checks one direction of replication with a new object and its deletion."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket_platform.watch.manifest import Entry, new_name
from rucket_platform.watch.metrics import Result, Tally
from rucket_platform.watch.region_probe import RECENT_SIZE, record_damage
from rucket_platform.watch.store import CheckFailed, NotChecked

if TYPE_CHECKING:
    import threading

    from rucket_platform.watch.manifest import Manifest
    from rucket_platform.watch.metrics import Metrics
    from rucket_platform.watch.store import Store

STALLED_ROUNDS = 4
"""A change fails the check if it needs more than this number of intervals."""

# The source may have lost the change, so a new object eventually takes its place.
_ABANDONED_ROUNDS = 20
_PAUSE_S_MIN = 0.2
_ENTRIES_MAX = 6


class LinkProbe:
    """The check of one direction. Only one thread may run its rounds.

    The first replica and the first replicated deletion stay in the manifest, so that the probe of
    the destination keeps checking them.
    """

    def __init__(
        self,
        source: Store,
        destination: Store,
        manifest: Manifest,
        metrics: Metrics,
        interval_s: float,
        stopping: threading.Event,
    ) -> None:
        self._source, self._destination = source, destination
        self._manifest, self._metrics = manifest, metrics
        self._interval_s, self._stopping = interval_s, stopping
        self._labels = (source.name, destination.name)
        title = f"replication from {source.name} to {destination.name}"
        self._tally = Tally(title, metrics.replication_checks, *self._labels)
        self._waiting_since_s: float | None = None

    def run_round(self) -> None:
        """Replicate one object. This takes many intervals if replication has stalled."""
        name = new_name("replica")
        entry = Entry(self._destination.name, name, RECENT_SIZE, source=self._source.name)
        try:
            with self._manifest.in_flight(entry.name):
                self._replicate(entry)
        except (CheckFailed, NotChecked) as error:
            self._tally.add(Result.NOT_CHECKED, error)

    def _replicate(self, entry: Entry) -> None:
        kept = [one for one in self._manifest.entries(entry.region) if one.source == entry.source]
        self._source.put(entry.name, entry.body())
        written_s = time.monotonic()
        if not self._await(entry):
            return
        self._metrics.replication_delay.labels(*self._labels).set(time.monotonic() - written_s)
        if damage := entry.judge(self._destination.get(entry.name, entry.size)):
            if len(kept) < _ENTRIES_MAX:
                damaged = replace(entry, damage=damage)
                record_damage(damaged, self._destination, self._manifest, self._metrics)
            self._tally.add(Result.FAILED, f"the replica is {damage}")
            return
        if any(not one.is_deleted for one in kept):
            entry = replace(entry, is_deleted=True)
            self._source.delete(entry.name)
            if not self._await(entry):
                return
        if all(one.is_deleted != entry.is_deleted for one in kept):
            self._manifest.record(entry)
        self._tally.add(Result.PASSED)

    def _await(self, entry: Entry) -> bool:
        """Return whether the destination has received a change before it was abandoned."""
        started_s = time.monotonic()
        since_s = self._waiting_since_s or started_s
        while (waited_s := time.monotonic() - started_s) < _ABANDONED_ROUNDS * self._interval_s:
            self._stopping.wait(min(max(waited_s / 2, _PAUSE_S_MIN), self._interval_s / 3))
            pending_s = time.monotonic() - since_s
            # A GET could be forwarded to the source, but a listing is always local.
            has_arrived = (entry.name in self._destination.names(entry.name)) != entry.is_deleted
            self._waiting_since_s = None if has_arrived else since_s
            gauge = self._metrics.replication_pending.labels(*self._labels)
            gauge.set(0 if has_arrived else pending_s)
            if has_arrived:
                return True
            if pending_s > STALLED_ROUNDS * self._interval_s:
                change = "a deletion" if entry.is_deleted else "a new object"
                self._tally.add(Result.FAILED, f"{change} has stalled for {pending_s:.0f} s")
        return False
