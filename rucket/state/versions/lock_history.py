"""The history of a version's Object Lock, in a form that regions can merge in any order. No I/O.

A change overrides only the locks that its region had seen, and only as far as the local rules allow
(`rucket.state.versions.object_lock`). Concurrent retentions therefore all stay in force, and the
version shows the strictest one. The history only grows, so a lock that has defeated a deletion
still defeats that deletion after the lock has ended.

The history is stored as additional timestamps in `VersionHistory.changed` and `Tombstone.seen`,
because regions below cluster version 7 preserve those maps but would drop a new field. A change or
deletion from such a region does not say what it had seen, and is assumed to have had a bypass.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.identifiers.imported_ids import IMPORTED
from rucket.model.records import Retention, VersionHistory
from rucket.state.regions.causality import change_timestamps, deletion_hlc
from rucket.state.versions.object_lock import GOVERNANCE

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.model.records import ObjectMetadata, Tombstone

RETENTION: Final = "retention"
LEGAL_HOLD: Final = "legal_hold"

_PREFIX: Final = "/lock/"
_ENTRY: Final = _PREFIX + "retention/"
_BYPASSED: Final = _PREFIX + "bypassed"
_HELD: Final = _PREFIX + "held"
_RELEASED: Final = _PREFIX + "released"
_HOLD_CHANGED: Final = _PREFIX + "hold-changed"
_CHECKED: Final = _PREFIX + "checked"
_UNCHECKED: Final = _PREFIX + "unchecked"
_DIGITS_MAX: Final = 19


class RetentionEntry(NamedTuple):
    """A retention and the time at which it was set. An empty mode removes the retention."""

    hlc: int
    mode: str
    until_ms: int


class LockHistory(NamedTuple):
    """Every lock that a version has had.

    Attributes:
        entries: The retentions that no later retention of the same mode covers, oldest first.
        bypassed_hlc: A bypass has lifted the governance retentions up to this timestamp.
        held_hlc: The last time that a legal hold was placed.
        released_hlc: The legal holds up to this timestamp have been released.
    """

    entries: tuple[RetentionEntry, ...] = ()
    bypassed_hlc: int = 0
    held_hlc: int = 0
    released_hlc: int = 0

    @property
    def is_held(self) -> bool:
        """Whether a legal hold is in force."""
        return self.held_hlc > self.released_hlc

    @property
    def has_locks(self) -> bool:
        """Whether the version has ever been locked."""
        return bool(self.held_hlc) or any(entry.mode for entry in self.entries)

    def in_force(self, now_ms: int) -> list[RetentionEntry]:
        """Returns the retentions that have neither expired nor been bypassed."""
        return _in_force(self.entries, now_ms, self.bypassed_hlc)

    def bypassed(self) -> LockHistory:
        """Returns the history after a bypass of all its retentions."""
        return self.merged(LockHistory(bypassed_hlc=self.entries[-1].hlc)) if self.entries else self

    def released(self) -> LockHistory:
        """Returns the history after the release of its legal hold."""
        return self.merged(LockHistory(released_hlc=self.held_hlc))

    def merged(self, other: LockHistory) -> LockHistory:
        """Returns the union of two histories."""
        bypassed_hlc = max(self.bypassed_hlc, other.bypassed_hlc)
        return LockHistory(
            _reduced((*self.entries, *other.entries), bypassed_hlc),
            bypassed_hlc,
            max(self.held_hlc, other.held_hlc),
            max(self.released_hlc, other.released_hlc),
        )


class _Terms(NamedTuple):
    """The locks that a deletion may override.

    Attributes:
        checked_hlc: The time at which the deleting region checked the retention.
        bypassed_hlc, released_hlc: As in `LockHistory`, including the deletion's own bypass.
        unchecked_hlc: The time of a deletion from a region below cluster version 7, or 0.
    """

    checked_hlc: int
    bypassed_hlc: int
    released_hlc: int
    unchecked_hlc: int = 0


_TERM_NAMES: Final = (_CHECKED, _BYPASSED, _RELEASED, _UNCHECKED)


def may_have_locks(metadata: ObjectMetadata) -> bool:
    """Returns False if a version has never been locked. This is cheaper than `lock_history`."""
    if metadata.retention is not None or metadata.legal_hold:
        return True
    return metadata.history is not None and bool(metadata.history.changed)


def has_locks(metadata: ObjectMetadata) -> bool:
    """Returns whether a version has ever been locked."""
    return may_have_locks(metadata) and lock_history(metadata).has_locks


def lock_history(metadata: ObjectMetadata) -> LockHistory:
    """Decodes the history of a version's locks."""
    changed = change_timestamps(metadata)
    entries = [entry for name, hlc in changed.items() if (entry := _decode_entry(name, hlc))]
    bypassed_hlc, changed_hlc = changed.get(_BYPASSED, 0), changed.get(RETENTION, 0)
    if changed_hlc > max((entry.hlc for entry in entries), default=0):
        entries.append(_entry_of(metadata.retention, changed_hlc))
        bypassed_hlc = max(bypassed_hlc, changed_hlc - 1)
    elif not entries and metadata.retention is not None:
        entries.append(_entry_of(metadata.retention, metadata.hlc))
    held_hlc, released_hlc = changed.get(_HELD, 0), changed.get(_RELEASED, 0)
    changed_hlc = changed.get(LEGAL_HOLD, 0)
    if changed_hlc <= changed.get(_HOLD_CHANGED, 0):
        held_hlc = held_hlc or (metadata.hlc if metadata.legal_hold else 0)
    elif metadata.legal_hold:
        held_hlc = changed_hlc
    else:
        released_hlc = changed_hlc
    return LockHistory(_reduced(entries, bypassed_hlc), bypassed_hlc, held_hlc, released_hlc)


def with_lock_history(metadata: ObjectMetadata, locks: LockHistory) -> ObjectMetadata:
    """Returns a version with this history, and with the retention and legal hold that it implies.

    The timestamps of the last changes must already be up to date.
    """
    changed = {
        name: hlc
        for name, hlc in change_timestamps(metadata).items()
        if not name.startswith(_PREFIX)
    }
    shown = replace(metadata, retention=_shown_retention(locks), legal_hold=locks.is_held)
    implied = lock_history(_with_changed(shown, changed))
    if (implied.entries, implied.bypassed_hlc) != (locks.entries, locks.bypassed_hlc):
        changed |= {f"{_ENTRY}{each.mode}/{each.until_ms}": each.hlc for each in locks.entries}
        changed[_BYPASSED] = locks.bypassed_hlc
    if (implied.held_hlc, implied.released_hlc) != (locks.held_hlc, locks.released_hlc):
        changed[_HELD], changed[_RELEASED] = locks.held_hlc, locks.released_hlc
        changed[_HOLD_CHANGED] = changed.get(LEGAL_HOLD, 0)
    return _with_changed(shown, {name: changed[name] for name in sorted(changed) if changed[name]})


def lock_attribute_of(name: str) -> str | None:
    """Returns the lock to which a key of `VersionHistory.changed` belongs, if any."""
    if name in (LEGAL_HOLD, _HELD, _RELEASED, _HOLD_CHANGED, mirror_mark(LEGAL_HOLD)):
        return LEGAL_HOLD
    is_retention = name in (RETENTION, _BYPASSED, mirror_mark(RETENTION))
    return RETENTION if is_retention or name.startswith(_ENTRY) else None


def mirror_mark(attribute: str) -> str:
    """Returns the key in `VersionHistory.changed` for the last time that an import set a lock."""
    return f"{IMPORTED}/{attribute}"


def without_lifting(metadata: ObjectMetadata, attributes: Collection[str]) -> ObjectMetadata:
    """Returns a version whose merge adds to the given locks, but does not end or shorten them."""
    if not attributes:
        return metadata
    locks, changed = lock_history(metadata), dict(change_timestamps(metadata))
    if RETENTION in attributes:
        locks = locks._replace(entries=tuple(locks.in_force(0)), bypassed_hlc=0)
        changed[RETENTION] = max((entry.hlc for entry in locks.entries), default=0)
    if LEGAL_HOLD in attributes:
        locks = locks._replace(held_hlc=locks.held_hlc if locks.is_held else 0, released_hlc=0)
        changed[LEGAL_HOLD] = locks.held_hlc
    for name in attributes:
        if changed[name] == metadata.hlc:  # The version was written with this lock.
            del changed[name]
    return with_lock_history(_with_changed(metadata, changed), locks)


def with_retention(locks: LockHistory, retention: Retention | None, hlc: int) -> LockHistory:
    """Returns a history with a new retention. Earlier retentions stay in force."""
    return locks.merged(LockHistory((_entry_of(retention, hlc),)))


def retention_at(metadata: ObjectMetadata, now_ms: int) -> Retention | None:
    """Returns the strictest retention in force, or else the retention that the version shows.

    The two differ once a compliance retention has ended before a concurrent governance retention.
    """
    if not change_timestamps(metadata):
        return metadata.retention
    return _strictest(lock_history(metadata).in_force(now_ms)) or metadata.retention


def last_locked_hlc(metadata: ObjectMetadata) -> int:
    """Returns the last time that a lock was set on a version, or 0 if there was never a lock."""
    if not may_have_locks(metadata):
        return 0
    locks = lock_history(metadata)
    return max([locks.held_hlc, *(entry.hlc for entry in locks.entries if entry.mode)])


def with_terms(tombstone: Tombstone, seen: LockHistory, now_ms: int) -> Tombstone:
    """Records the time of a deletion, and the locks that the deletion has seen to be lifted."""
    terms = _Terms(max(1, now_ms << LOGICAL_BITS), seen.bypassed_hlc, seen.released_hlc)
    return _with_terms(tombstone, terms)


def merged_tombstones(known: Tombstone | None, new: Tombstone) -> Tombstone:
    """Returns the later of two tombstones of a version, with the terms of both."""
    if known is None:
        return new
    later = max(known, new, key=lambda each: (each.hlc, deletion_hlc(each), each.region))
    pairs = zip(_terms_of(known), _terms_of(new), strict=True)
    return _with_terms(later, _Terms(*(max(pair) for pair in pairs)))


def defeats(metadata: ObjectMetadata, tombstone: Tombstone) -> bool:
    """Returns whether a version has had a lock that a deletion did not see or could not bypass."""
    if not may_have_locks(metadata):
        return False
    locks, terms = lock_history(metadata), _terms_of(tombstone)
    if _in_force(locks.entries, physical_ms_of(terms.checked_hlc), terms.bypassed_hlc):
        return True
    if locks.held_hlc <= terms.released_hlc:
        return False
    # An older region does not say which holds it saw, so only an earlier release clears a hold.
    return locks.is_held or change_timestamps(metadata).get(LEGAL_HOLD, 0) > terms.unchecked_hlc


def _in_force(
    entries: Iterable[RetentionEntry], now_ms: int, bypassed_hlc: int
) -> list[RetentionEntry]:
    return [
        entry
        for entry in entries
        if entry.until_ms > now_ms and (entry.mode != GOVERNANCE or entry.hlc > bypassed_hlc)
    ]


def _reduced(entries: Iterable[RetentionEntry], bypassed_hlc: int) -> tuple[RetentionEntry, ...]:
    """Drops the entries that a later entry covers, and combines all bypassed entries into one."""
    dated = {
        entry._replace(hlc=max(entry.hlc, bypassed_hlc)) if entry.mode == GOVERNANCE else entry
        for entry in entries
    }
    kept: list[RetentionEntry] = []
    longest_ms: dict[str, int] = {}
    for entry in sorted(dated, reverse=True):
        if entry.until_ms > longest_ms.get(entry.mode, -1):
            longest_ms[entry.mode] = entry.until_ms
            kept.append(entry)
    return tuple(reversed(kept))


def _shown_retention(locks: LockHistory) -> Retention | None:
    if not locks.entries:
        return None
    newest = locks.entries[-1]
    in_force = locks.in_force(physical_ms_of(newest.hlc))
    return _strictest(in_force or ([newest] if newest.mode else []))


def _strictest(entries: list[RetentionEntry]) -> Retention | None:
    entry = max(entries, key=lambda each: (each.mode != GOVERNANCE, each.until_ms), default=None)
    return None if entry is None else Retention(entry.mode, entry.until_ms)


def _entry_of(retention: Retention | None, hlc: int) -> RetentionEntry:
    if retention is None:
        return RetentionEntry(hlc, "", 0)
    return RetentionEntry(hlc, retention.mode, max(0, retention.retain_until_ms))


def _decode_entry(name: str, hlc: int) -> RetentionEntry | None:
    if not name.startswith(_ENTRY):
        return None
    mode, _, until = name.removeprefix(_ENTRY).rpartition("/")
    is_number = until.isascii() and until.isdigit() and len(until) <= _DIGITS_MAX
    return RetentionEntry(hlc, mode, int(until)) if is_number else None


def _with_changed(metadata: ObjectMetadata, changed: dict[str, int]) -> ObjectMetadata:
    if metadata.history is None and not changed:
        return metadata
    return replace(metadata, history=replace(metadata.history or VersionHistory(), changed=changed))


def _terms_of(tombstone: Tombstone) -> _Terms:
    if _CHECKED in tombstone.seen:
        return _Terms(*(tombstone.seen.get(name, 0) for name in _TERM_NAMES))
    deleted_hlc = deletion_hlc(tombstone)
    return _Terms(deleted_hlc, deleted_hlc, 0, deleted_hlc)


def _with_terms(tombstone: Tombstone, terms: _Terms) -> Tombstone:
    seen = {name: hlc for name, hlc in tombstone.seen.items() if not name.startswith(_PREFIX)}
    bare = replace(tombstone, seen=seen)
    if _terms_of(bare) == terms:
        return bare
    named = {name: hlc for name, hlc in zip(_TERM_NAMES, terms, strict=True) if hlc}
    return replace(tombstone, seen=seen | named)
