"""Finds pending grants without reading all of them, so that a change has a constant cost. No I/O.

Each entry lists the row keys of some grants. The entries are rows of META below
``held-grant-index/``::

    "r", table, row key                            the grants that have replaced an identity row
    "b", bucket                                    the grants of a bucket
    "t", timestamp                                 the grants that await a change
    "p", ordered(region), ~timestamp, grant        a position on which a grant depends
    "w", ordered(region), ordered(scope), kind,
         timestamp, grant                          a `Watch`
    "a", grant                                     a grant that every report may release
    "l", grant                                     a grant with a lost change
    "g", grant                                     the names of a grant's entries
    "n"                                            the number of grants, and of those to identities

Below cluster version 10, no entries are stored, and readers derive them from all grants.
"""

from __future__ import annotations

import struct
import sys
from bisect import bisect_left
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.feature_versions import GRANT_INDEX_VERSION
from rucket.model.grant_order import PendingSummary
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import GRANT_INDEX_PREFIX
from rucket.state.cluster_version import cluster_version
from rucket.state.grants.pending_grants import PENDING_GRANT, pending_grants
from rucket.state.rows import decode_ordered, ordered, prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rucket.model.grant_order import DeliveryProgress
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Row, Snapshot, Transaction
    from rucket.state.grants.pending_grants import PendingGrant

_COUNTS: Final = struct.Struct(">QQ")
_HLC_MAX: Final = 2**64 - 1
_HLC_SIZE_BYTES: Final = 8
_encode = msgspec.msgpack.Encoder().encode
_decode = msgpack_decoder(list[bytes]).decode


class Watch(NamedTuple):
    """A point that a region's progress must reach before a change can be released.

    Attributes:
        scope: A bucket, or an empty string for all buckets.
        needs_all_writes: Whether the progress of the removals is not enough.
    """

    region: str
    scope: str
    needs_all_writes: bool
    hlc: int

    def reached_hlc(self, progress: DeliveryProgress) -> int:
        """Returns the timestamp that is compared with `hlc`."""
        reached = progress.complete_hlc if self.needs_all_writes else progress.removals_hlc
        return reached(self.scope)


class DerivedEntries:
    """All grants and their entries, in memory."""

    def __init__(self, grants: Mapping[bytes, PendingGrant]) -> None:
        listed: dict[bytes, list[bytes]] = {}
        for key, grant in grants.items():
            for name in _names(key, grant, [None]):
                listed.setdefault(GRANT_INDEX_PREFIX + name, []).append(key)
        self._rows = {name: _encode(keys) for name, keys in listed.items()}
        self._rows |= {key: PENDING_GRANT.encode(grant) for key, grant in grants.items()}
        identity_count = sum(bool(each.rows) for each in grants.values())
        self._rows[GRANT_INDEX_PREFIX + b"n"] = _COUNTS.pack(len(grants), identity_count)
        self._keys = sorted(self._rows)

    def get(self, _table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        return self._rows.get(key)

    def scan(self, _table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """See `Snapshot.scan`."""
        first = bisect_left(self._keys, start)
        end = len(self._keys) if stop is None else bisect_left(self._keys, stop)
        return [(key, self._rows[key]) for key in self._keys[first : min(end, first + limit)]]


def derived_entries(snapshot: Snapshot) -> DerivedEntries | None:
    """Returns the entries if the snapshot does not store them."""
    return None if is_indexed(snapshot) else DerivedEntries(pending_grants(snapshot))


def is_indexed(snapshot: Snapshot) -> bool:
    """Returns whether the cluster version stores the entries."""
    return cluster_version(snapshot) >= GRANT_INDEX_VERSION


class GrantIndex:
    """Looks up pending grants. All results are by row key, oldest first.

    Args:
        derived: A cached result of `derived_entries`.
    """

    def __init__(self, snapshot: Snapshot, derived: DerivedEntries | None = None) -> None:
        self._rows = derived or derived_entries(snapshot) or snapshot

    @property
    def has_identity_grants(self) -> bool:
        """Whether any grant has replaced a row of an identity."""
        return _counts(self._rows)[1] > 0

    @property
    def has_lost_grants(self) -> bool:
        """Whether any grant awaits a change whose predecessors were lost."""
        return bool(self._scan(b"l", limit=1))

    def summary(self) -> PendingSummary:
        """See `pending_summary`."""
        count, _ = _counts(self._rows)
        return PendingSummary(count, min(self.timestamps(0, 1), default=0) if count else 0)

    def of_rows(self, rows: Iterable[tuple[Table, bytes]]) -> dict[bytes, PendingGrant]:
        """Returns the grants that have replaced any of these identity rows."""
        return self._listed_in(_row_name(*each) for each in rows)

    def of_buckets(self, names: Iterable[str]) -> dict[bytes, PendingGrant]:
        """Returns the grants of some buckets."""
        return self._listed_in(b"b" + name.encode() for name in names)

    def of_all_buckets(self) -> dict[bytes, PendingGrant]:
        """Returns all grants except those to identities."""
        return self._load(key for _, keys in self._scan(b"b") for key in keys)

    def awaiting(self, timestamps: Iterable[int]) -> dict[bytes, PendingGrant]:
        """Returns the grants that await a change with one of these timestamps."""
        return self._listed_in(b"t" + hlc.to_bytes(_HLC_SIZE_BYTES) for hlc in timestamps)

    def timestamps(self, from_hlc: int, limit: int) -> list[int]:
        """Returns the timestamps of the oldest awaited changes from `from_hlc` on."""
        entries = self._scan(b"t", from_hlc.to_bytes(_HLC_SIZE_BYTES), limit=limit)
        return [int.from_bytes(name) for name, _ in entries]

    def replaced_keys(self, table: Table, start: bytes, stop: bytes | None) -> list[bytes]:
        """Returns the keys in a range of an identity table that have earlier values."""
        return [name for name, _ in self._scan(_row_name(table, b""), start, stop)]

    def awaited_position(self, region: str) -> StreamPosition | None:
        """Returns the newest position in a region's log on which a grant depends."""
        entries = self._scan(b"p" + ordered(region), limit=1)
        grants = self._load(key for _, keys in entries for key in keys).values()
        positions = (
            position for each in grants for name, position in _positions(each) if name == region
        )
        return max(positions, key=lambda each: each.hlc, default=None)

    def releasable(self, progress: Mapping[str, DeliveryProgress]) -> dict[bytes, PendingGrant]:
        """Returns the grants that have a `Watch` which is reached, or a change without one."""
        entries, start = self._scan(b"a"), b""
        while first := self._scan(b"w", start, limit=1):
            name = first[0][0]
            region, offset = decode_ordered(name, 0)
            scope, offset = decode_ordered(name, offset)
            group, watch = name[: offset + 1], Watch(region, scope, bool(name[offset]), 0)
            hlc = watch.reached_hlc(progress[region]) if region in progress else _HLC_MAX - 1
            entries += self._scan(b"w" + group, b"", (hlc + 1).to_bytes(_HLC_SIZE_BYTES))
            start = group + b"\xff" * (_HLC_SIZE_BYTES + 1)
        return self._load(key for _, keys in entries for key in keys)

    def _scan(
        self, kind: bytes, start: bytes = b"", stop: bytes | None = None, limit: int = sys.maxsize
    ) -> list[tuple[bytes, list[bytes]]]:
        """Returns the entries whose names begin with `kind`, without that part of their names."""
        prefix = GRANT_INDEX_PREFIX + kind
        end = prefix_end(prefix) if stop is None else prefix + stop
        rows = self._rows.scan(Table.META, prefix + start, end, limit)
        return [(key[len(prefix) :], _decode(value)) for key, value in rows]

    def _listed_in(self, names: Iterable[bytes]) -> dict[bytes, PendingGrant]:
        return self._load(key for name in names for key in _entry(self._rows, name))

    def _load(self, keys: Iterable[bytes]) -> dict[bytes, PendingGrant]:
        values = ((key, self._rows.get(Table.META, key)) for key in sorted(set(keys)))
        return {key: PENDING_GRANT.decode(value) for key, value in values if value is not None}


def pending_summary(snapshot: Snapshot) -> PendingSummary:
    """Counts the pending grants, including those whose earlier changes were lost."""
    return GrantIndex(snapshot).summary()


def index_grant(
    transaction: Transaction,
    key: bytes,
    grant: PendingGrant | None,
    watches: Iterable[Watch | None],
) -> None:
    """Updates the entries of a grant that has been stored, or deleted if `grant` is None.

    Args:
        watches: The watch of each awaited change, or None for a change that has none.
    """
    if not is_indexed(transaction):
        return
    old = _entry(transaction, b"g" + key)
    new = [] if grant is None else _names(key, grant, watches)
    if old == new:
        return
    for name in sorted(set(old).symmetric_difference(new)):
        _put_entry(transaction, name, sorted(set(_entry(transaction, name)) ^ {key}))
    _put_entry(transaction, b"g" + key, new)
    count, identity_count = _counts(transaction)
    count += bool(new) - bool(old)
    identity_count += _has_rows(new) - _has_rows(old)
    if count:
        transaction.put(Table.META, GRANT_INDEX_PREFIX + b"n", _COUNTS.pack(count, identity_count))
    else:
        transaction.delete(Table.META, GRANT_INDEX_PREFIX + b"n")


def _names(key: bytes, grant: PendingGrant, watches: Iterable[Watch | None]) -> list[bytes]:
    names = {_row_name(row.table, row.key) for row in grant.rows}
    names |= {b"b" + grant.bucket.encode()} if grant.bucket else set()
    names |= {b"t" + each.hlc.to_bytes(_HLC_SIZE_BYTES) for each in grant.awaited}
    names |= {b"l" + key for each in grant.awaited if each.is_lost}
    for region, position in _positions(grant):
        names.add(
            b"p" + ordered(region) + (_HLC_MAX - position.hlc).to_bytes(_HLC_SIZE_BYTES) + key
        )
    for watch in watches:
        if watch is None:
            names.add(b"a" + key)
        else:
            group = ordered(watch.region) + ordered(watch.scope) + bytes([watch.needs_all_writes])
            names.add(b"w" + group + watch.hlc.to_bytes(_HLC_SIZE_BYTES) + key)
    return sorted(names)


def _positions(grant: PendingGrant) -> Iterator[tuple[str, StreamPosition]]:
    for change in grant.awaited:
        if not change.is_lost:
            yield from ((name, each.position) for name, each in (change.dependencies or {}).items())


def _row_name(table: Table, key: bytes) -> bytes:
    return b"r" + bytes([table]) + key


def _has_rows(names: Iterable[bytes]) -> bool:
    return any(name.startswith(b"r") for name in names)


def _counts(rows: Snapshot | DerivedEntries) -> tuple[int, int]:
    value = rows.get(Table.META, GRANT_INDEX_PREFIX + b"n")
    return (0, 0) if value is None else _COUNTS.unpack(value)


def _entry(rows: Snapshot | DerivedEntries, name: bytes) -> list[bytes]:
    value = rows.get(Table.META, GRANT_INDEX_PREFIX + name)
    return [] if value is None else _decode(value)


def _put_entry(transaction: Transaction, name: bytes, keys: list[bytes]) -> None:
    if keys:
        transaction.put(Table.META, GRANT_INDEX_PREFIX + name, _encode(keys))
    else:
        transaction.delete(Table.META, GRANT_INDEX_PREFIX + name)
