"""Checks the availability of one region, and compares its objects with the manifest."""

from __future__ import annotations

import logging
import math
import time
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from rucket_platform.watch.manifest import Damage, Entry, new_name
from rucket_platform.watch.metrics import Result, Tally
from rucket_platform.watch.store import CheckFailed, NotChecked

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket_platform.watch.manifest import Manifest
    from rucket_platform.watch.metrics import Metrics
    from rucket_platform.watch.store import Store

ROUNDS_PER_PASS = 3
"""Every entry is read or sampled at least once in this number of rounds."""
FULL_READ_ROUNDS = 60
"""Every object is read in full at least once in this number of rounds. Downloads cost money."""
RECENT_SIZE = 9000
"""The size of the objects that each round writes. Rucket stores up to 8 KiB in its index."""
UNREADABLE_ROUNDS = 3
"""An object is unreadable if its read fails in this many rounds while a new object is readable."""

# Stores keep small, medium and large objects in different ways.
_OLD_SIZES = (1, 1024, 20_000, 200_000, 1_100_000)
_OLD_DELETED_SIZES = (1024, 200_000)
_SAMPLE_SIZE = 256
_RECENT_COUNT = 4
_RECENT_DAMAGED_MAX = 20
_CHECKS = ("write", "read", "list", "delete", "integrity", "cleanup")

_logger = logging.getLogger(__name__)


class _FullRead(NamedTuple):
    round_number: int
    identity: tuple[str, str]


class RegionProbe:
    """The checks of one region. Only one thread may run its rounds."""

    def __init__(
        self,
        store: Store,
        manifest: Manifest,
        metrics: Metrics,
        full_read_rounds: int = FULL_READ_ROUNDS,
    ) -> None:
        self._full_read_rounds = full_read_rounds
        self._round_number = 0
        self._full_reads: dict[str, _FullRead] = {}
        self._store, self._manifest, self._metrics = store, manifest, metrics
        self._region = region = store.name
        self._tallies = {
            check: Tally(f"{check} in {region}", metrics.checks, region, check) for check in _CHECKS
        }
        for check, tally in self._tallies.items():
            metrics.failing.labels(region, check).set_function(tally.failing_s)
        self._started_s = time.monotonic()
        self._checked_s = {entry.name: self._started_s for entry in self._entries()}
        # For each object that is read in every round, the number of its suspicious failures.
        self._suspects: dict[str, int] = {}
        for kind in Damage:
            metrics.findings.labels(region, kind)
            metrics.damaged.labels(region, kind).set_function(partial(self._count, kind))
        metrics.unchecked.labels(region).set_function(
            lambda: time.monotonic() - self.checked_since_s
        )

    @property
    def checked_since_s(self) -> float:
        """The monotonic time of the oldest result for an entry."""
        return min(self._checked_s.copy().values(), default=self._started_s)

    def run_round(self) -> None:
        """Run each check once."""
        self._round_number += 1
        entry = Entry(self._region, new_name("recent"), RECENT_SIZE)
        is_written = self._run("write", partial(self._write, entry))
        is_readable = self._run("read", partial(self._read, entry, is_written=is_written))
        self._run("list", self._list)
        self._run("integrity", partial(self._reread, is_serving=is_readable))
        self._run("delete", self._delete_oldest)
        self._run("cleanup", self._clean)

    def _run(self, check: str, action: Callable[[], None]) -> bool:
        try:
            action()
        except CheckFailed as error:
            self._tallies[check].add(Result.FAILED, error)
            return False
        except NotChecked as error:
            self._tallies[check].add(Result.NOT_CHECKED, error)
            return False
        self._tallies[check].add(Result.PASSED)
        return True

    @contextmanager
    def _timed(self, check: str) -> Iterator[None]:
        started_s = time.monotonic()
        yield
        self._metrics.duration.labels(self._region, check).observe(time.monotonic() - started_s)

    def _write(self, entry: Entry) -> None:
        self._add_old_objects()
        with self._manifest.in_flight(entry.name):
            self._store.put(entry.name, entry.body(), self._timed("write"))
            self._manifest.record(entry)

    def _add_old_objects(self) -> None:
        """Complete the set of old objects. A damaged object keeps its place in that set."""
        known = {(one.size, one.is_deleted) for one in self._entries() if not one.source}
        wanted = [(size, False) for size in _OLD_SIZES]
        if self._recent(is_deleted=True):  # A store that refuses deletions can still accept writes.
            wanted += [(size, True) for size in _OLD_DELETED_SIZES]
        for size, is_deleted in (one for one in wanted if one not in known):
            entry = Entry(self._region, new_name("old"), size, is_deleted)
            with self._manifest.in_flight(entry.name):
                self._store.put(entry.name, entry.body())
                if is_deleted:
                    self._store.delete(entry.name)
                self._manifest.record(entry)

    def _read(self, entry: Entry, *, is_written: bool) -> None:
        if not is_written:
            if not (earlier := self._recent(is_deleted=False)):
                raise NotChecked("there is no object to read")
            entry = earlier[-1]
        with self._timed("read"):
            if damage := self._verify(entry):
                raise CheckFailed(f"a new object is {damage}")

    def _list(self) -> None:
        expected = [entry for entry in self._entries() if not entry.damage]
        with self._timed("list"):
            listed = self._store.names()
        wrong = [entry.name for entry in expected if (entry.name in listed) == entry.is_deleted]
        self._suspects = dict.fromkeys(wrong, 0) | self._suspects
        if wrong:
            raise CheckFailed(f"the listing contradicts the manifest for {', '.join(wrong)}")

    def _reread(self, *, is_serving: bool) -> None:
        entries = self._entries()
        now_s = time.monotonic()
        self._checked_s = {one.name: self._checked_s.get(one.name, now_s) for one in entries}
        self._suspects = {
            name: count for name, count in self._suspects.items() if name in self._checked_s
        }
        self._full_reads = {
            name: read for name, read in self._full_reads.items() if name in self._checked_s
        }
        entries.sort(key=lambda entry: self._checked_s[entry.name])
        due = [entry for entry in entries if entry.name not in self._suspects]
        due = due[: math.ceil(len(entries) / ROUNDS_PER_PASS)]
        problem = "" if entries else "the manifest has no objects yet"
        for entry in due + [entry for entry in entries if entry.name in self._suspects]:
            try:
                if self._needs_full_read(entry) or not self._sample(entry):
                    self._verify(entry)
            except CheckFailed as error:
                problem = str(error)
                if not is_serving:
                    break  # During an outage, each further read could wait for its timeout.
                self._note_failed_read(entry)
        if count := sum(entry.damage is not None for entry in self._entries()):
            raise CheckFailed(f"damaged objects: {count}")
        if problem:
            raise NotChecked(problem)

    def _needs_full_read(self, entry: Entry) -> bool:
        last = self._full_reads.get(entry.name)
        if last is None or entry.is_deleted or entry.damage or entry.name in self._suspects:
            return True
        # The entry's next turn may be a whole pass away.
        return self._round_number + ROUNDS_PER_PASS > last.round_number + self._full_read_rounds

    def _sample(self, entry: Entry) -> bool:
        """Judge an object by its first bytes. Return False if its ETag or size has changed."""
        found = self._store.download(entry.name, _SAMPLE_SIZE)
        if found is None:
            self._conclude(entry, Damage.LOST)
            return True
        # A store or a proxy may ignore the range.
        if found.body not in (entry.body()[:_SAMPLE_SIZE], entry.body()):
            self._conclude(entry, Damage.CORRUPTED)
            return True
        if found.identity != self._full_reads[entry.name].identity:
            return False
        self._conclude(entry, None)
        return True

    def _note_failed_read(self, entry: Entry) -> None:
        """Count a failure, because a store with checksums reports corruption only as an error."""
        self._suspects[entry.name] = count = self._suspects.get(entry.name, 0) + 1
        if count >= UNREADABLE_ROUNDS:
            self._conclude(entry, entry.damage or Damage.UNREADABLE)

    def _delete_oldest(self) -> None:
        entries = self._recent(is_deleted=False)
        surplus = [one for one in entries[:-_RECENT_COUNT] if one.name not in self._suspects]
        if not surplus:
            raise NotChecked("no object is due for deletion")
        for entry in surplus:
            self._require_intact(entry)
            with self._manifest.in_flight(entry.name):
                self._manifest.forget(entry)
                with self._timed("delete"):
                    self._store.delete(entry.name)
                self._manifest.record(replace(entry, is_deleted=True))

    def _clean(self) -> None:
        damaged = [one for one in self._entries() if one.is_recent and one.damage]
        # Entries pile up in a store that accepts writes, but fails or corrupts all reads.
        surplus = damaged[_RECENT_DAMAGED_MAX:]
        surplus += self._recent(is_deleted=False)[_RECENT_DAMAGED_MAX:]
        for entry in self._recent(is_deleted=True)[:-_RECENT_COUNT]:
            self._require_intact(entry)
            surplus.append(entry)
        if surplus:
            self._manifest.forget(*surplus)
        self._store.clean(self._manifest.is_obsolete)

    def _require_intact(self, entry: Entry) -> None:
        """Read an object for the last time, because removing its entry would hide any damage."""
        try:
            damage = self._verify(entry)
        except CheckFailed as error:
            self._suspects.setdefault(entry.name, 0)
            raise NotChecked(str(error)) from error
        if damage:
            raise NotChecked(f"the object is {damage}")

    def _verify(self, entry: Entry) -> Damage | None:
        # The additional byte reveals an object that has grown.
        found = self._store.download(entry.name, entry.size + 1)
        damage = entry.judge(None if found is None else found.body)
        if found is not None:
            self._full_reads[entry.name] = _FullRead(self._round_number, found.identity)
        self._conclude(entry, damage)
        return damage

    def _conclude(self, entry: Entry, damage: Damage | None) -> None:
        self._checked_s[entry.name] = time.monotonic()
        self._suspects.pop(entry.name, None)
        if damage is not entry.damage:
            record_damage(replace(entry, damage=damage), self._store, self._manifest, self._metrics)

    def _entries(self) -> list[Entry]:
        return self._manifest.entries(self._region)

    def _recent(self, *, is_deleted: bool) -> list[Entry]:
        intact = (one for one in self._entries() if one.is_recent and not one.damage)
        return [one for one in intact if one.is_deleted == is_deleted]

    def _count(self, kind: Damage) -> int:
        return sum(entry.damage is kind for entry in self._entries())


def record_damage(entry: Entry, store: Store, manifest: Manifest, metrics: Metrics) -> None:
    """Log, count and save a change in the damage of an object."""
    state = entry.damage or "correct again"
    _logger.warning("%s%s in %s is %s", store.location, entry.name, entry.region, state)
    if entry.damage:
        metrics.findings.labels(entry.region, entry.damage).inc()
    manifest.record(entry)
