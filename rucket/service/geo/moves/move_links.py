"""Finds the deletions that follow a move, a rename or a copy, and the versions that replace them.

The links are described in `rucket.state.versions.moves`. This module performs no I/O.
"""

from __future__ import annotations

from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.records import NULL_VERSION
from rucket.ports.index import read_ahead
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.rows import find_bucket, find_statistics
from rucket.state.versions.moves import former_name, link_of, moves_in, stored_move
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import Move, VersionName
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change


class Place(NamedTuple):
    """A version of a key."""

    bucket_name: str
    key: str
    version: VersionName


class DependentDeletion(NamedTuple):
    """A deletion that must not reach another region before `replacement`.

    Attributes:
        replacement: The object's latest name, which may be several moves later.
        cleared: The deletion of an earlier object at the replacement's key, if there was one.
    """

    change: VersionChange | RemovalChange
    source: Place
    replacement: VersionChange
    cleared: RemovalChange | None

    @property
    def destination(self) -> tuple[str, str]:
        """The bucket name and key of the replacement."""
        return self.replacement.bucket_name, self.replacement.key


def may_complete_move(change: Change) -> bool:
    """Returns whether a change has a link, or is a stored tombstone that may have one."""
    if isinstance(change, RemovalChange) and not change.bucket_id:
        return True
    return isinstance(change, VersionChange | RemovalChange) and change.move is not None


def find_dependent_deletions(
    snapshot: Snapshot, changes: Sequence[Change], *, is_scan: bool
) -> list[DependentDeletion]:
    """Returns the deletions whose replacement still exists and may have to be sent first.

    Args:
        is_scan: Whether to read the links from the stored rows. The log has no links to copies.
    """
    of_objects = [each for each in changes if isinstance(each, VersionChange | RemovalChange)]
    move_of = partial(_move_of, is_scan=is_scan)
    links = [
        (change, move)
        for change in read_ahead(snapshot, of_objects, move_of)
        for move in moves_in(move_of(snapshot, change))
    ]
    chains = _Chains(snapshot, {_source_of(*link): link[1] for link in reversed(links)})
    found: dict[tuple[Place, VersionName], DependentDeletion] = {}
    waiting = list(links)

    def rehearse(rows: Snapshot, link: tuple[VersionChange | RemovalChange, Move]) -> None:
        source = _source_of(*link)
        if (end := _Chains(rows, {}).replacement_of(source, link[1])) is not None:
            find_tombstone(rows, end.bucket_name, end.key)

    later = islice(waiting, len(links), None)  # The loop adds these links.
    for change, move in chain(read_ahead(snapshot, links, rehearse), later):
        source = _source_of(change, move)
        link = source, move.version
        if link in found or (replacement := chains.replacement_of(source, move)) is None:
            continue
        destination = replacement.bucket_name, replacement.key
        tombstone = find_tombstone(snapshot, *destination)
        cleared = None if tombstone is None else RemovalChange(0, *destination)
        found[link] = DependentDeletion(change, source, replacement, cleared)
        if cleared is not None and tombstone is not None:
            # The replacement overwrites an object that has been moved too.
            waiting += [(cleared, each) for each in moves_in(tombstone.move)]
    return list(found.values())


def split_ready(
    deletions: Sequence[DependentDeletion],
) -> tuple[list[DependentDeletion], list[DependentDeletion]]:
    """Returns the deletions to handle now, and the deletions that depend on those.

    A replacement must not overwrite the source of another move, and a source may be the replacement
    of an earlier move. The receiver resolves a cycle, so all moves of a cycle are ready.
    """
    oldest_hlcs: dict[tuple[str, str], int] = {}
    for bucket_name, key, version in (each.source for each in deletions):
        known_hlc = oldest_hlcs.get((bucket_name, key), version.hlc)
        oldest_hlcs[bucket_name, key] = min(known_hlc, version.hlc)
    replacements = {(*each.destination, each.replacement.version) for each in deletions}
    ready, waiting = list[DependentDeletion](), list[DependentDeletion]()
    for each in deletions:
        hlc = (each.replacement.version or NULL_VERSION).hlc
        overwrites = oldest_hlcs.get(each.destination, hlc) < hlc
        (waiting if overwrites or each.source in replacements else ready).append(each)
    return (ready, waiting) if ready else (waiting, [])


def _source_of(change: VersionChange | RemovalChange, move: Move) -> Place:
    return Place(change.bucket_name, change.key, move.source)


def _move_of(
    snapshot: Snapshot, change: VersionChange | RemovalChange, *, is_scan: bool
) -> Move | None:
    is_stored = is_scan or may_complete_move(change)
    if isinstance(change, RemovalChange) and is_stored and change.move is None:
        tombstone = find_tombstone(snapshot, change.bucket_name, change.key, change.version)
        return None if tombstone is None else tombstone.move
    if isinstance(change, VersionChange) and is_scan:
        counts = find_statistics(snapshot, change.bucket_id)
        if counts is not None and counts.delete_marker_count:
            found = find_version(snapshot, change.bucket_id, change.key, change.version)
            return None if found is None else link_of(found[0])
    return change.move


class _End(NamedTuple):
    bucket_id: int
    place: Place
    shares_data: bool


class _Chains:
    """Follows an object that has been moved several times. Each link is followed only once.

    Args:
        logged: The links in the log, by source. A tombstone keeps only its latest links.
    """

    def __init__(self, snapshot: Snapshot, logged: dict[Place, Move]) -> None:
        self._snapshot = snapshot
        self._logged = logged
        self._ends: dict[Move, _End | None] = {}

    def replacement_of(self, source: Place, move: Move) -> VersionChange | None:
        """Returns the change that sends the object, or None if the object no longer exists."""
        if (end := self._end_of(move)) is None:
            return None
        names = (former_name(*source, end.place.bucket_name),) if end.shares_data else ()
        return VersionChange(end.bucket_id, *end.place, former_names=names)

    def _end_of(self, first: Move) -> _End | None:
        path: dict[Move, None] = {}
        move: Move | None = first
        end = None
        while move is not None and move not in path:
            if move in self._ends:
                end = self._ends[move]
                break
            path[move] = None
            place = Place(move.bucket_name, move.key, move.version)
            bucket = find_bucket(self._snapshot, place.bucket_name)
            bucket_id = 0 if bucket is None else bucket.bucket_id
            if find_version(self._snapshot, bucket_id, place.key, place.version) is not None:
                end = _End(bucket_id, place, shares_data=True)
                break
            move = self._logged.get(place) or stored_move(self._snapshot, *place)
        for move in reversed(path):
            if end is not None and not move.shares_data:
                end = end._replace(shares_data=False)
            self._ends[move] = end
        return end
