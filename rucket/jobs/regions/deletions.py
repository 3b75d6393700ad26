"""Sends later deletions while a region refuses versions, because deletions may free its space.

The stream's position does not advance, so the stream sends these deletions again. A deletion stays
behind if the data that replaces it has not arrived. The replacement can be:

- the destination of a move, a rename or a copy (`rucket.service.geo.receiving.move_guard`),
- a newer version of the same key, unless the region has another newer version, or
- an object with the same size and ETag, because some clients move by downloading and uploading.

A round reads the log from the stalled position twice: first for the undelivered contents, and then
for the deletions. It follows the log until a new round retries the deletions that stayed behind.
If a full sync has not sent its tombstones yet, the round sends the stored tombstones first.

`rucket.jobs.regions.removals` follows the same rules, but sends the replacements ahead too.
"""

from __future__ import annotations

import hashlib
import math
from collections import defaultdict
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.jobs.regions.changes import read_changes
from rucket.model.errors import RegionRejectedError
from rucket.model.messages.key_messages import OBJECTS_PER_REQUEST_MAX, KeyRequest, ObjectRef
from rucket.model.messages.region_messages import Batch, Result, SentVersion
from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table, read_ahead
from rucket.service.geo.moves.move_links import find_dependent_deletions
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
)
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.commands import DeleteObject, decode_command
from rucket.state.rows import find_bucket
from rucket.state.rules.stream_rules import stream_position
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import decode_history_key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.jobs.regions.changes import ChangedRows
    from rucket.jobs.regions.handshakes import Handshakes
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.model.records import ObjectMetadata, StreamPosition, VersionName
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_WORK_S_MAX: Final = 5.0
_READS_MAX: Final = 64
_TOMBSTONES_PER_PAGE: Final = 1000
_ROUND_PAUSE_S_MIN: Final = 5.0
_ROUND_PAUSE_FACTOR: Final = 10
_FILTER_SIZE_BYTES: Final = 4 * 1024 * 1024
_FILTER_PROBES: Final = 4
_KEPT_MAX: Final = 20_000

_Content = tuple[int, str]


class _Deletion(NamedTuple):
    """A permanent deletion, or a delete marker.

    Attributes:
        target: The version that the peer would lose. None means its current version.
        newer: The key's newest version, if that version has data and must arrive first.
        copies: The copies that the peer needs before it accepts the deletion.
    """

    change: RemovalChange | VersionChange
    target: VersionName | None
    newer: VersionName | None
    is_expiration: bool
    copies: Sequence[VersionChange]


class _UndeliveredContents:
    """A Bloom filter of the undelivered objects, whose size does not depend on the backlog.

    A false match delays a deletion only until the next round, which has a different salt.
    """

    def __init__(self, salt: bytes) -> None:
        self._salt = salt
        self._bits = bytearray(_FILTER_SIZE_BYTES)
        self._kept: set[_Content] = set()
        self.is_empty = True

    def add(self, key: str, metadata: ObjectMetadata) -> None:
        self.is_empty = False
        for name in ("", _file_name(key)):
            for index, mask in self._probes(metadata, name):
                self._bits[index] |= mask

    def may_have_copy(self, metadata: ObjectMetadata) -> bool:
        """Returns whether an undelivered object may have the same content."""
        return self._contains(metadata, "")

    def must_keep(self, key: str, metadata: ObjectMetadata) -> bool:
        """Returns whether the peer's version may be the source of an undelivered copy.

        Of several objects with the same content, the peer keeps the first, and all objects whose
        file name matches a copy. Repetitive data could otherwise prevent every deletion.
        """
        content = metadata.size_bytes, metadata.etag
        if not self.may_have_copy(metadata):
            return False
        if content in self._kept:
            return self._contains(metadata, _file_name(key))
        if len(self._kept) < _KEPT_MAX:
            self._kept.add(content)
        return True

    def _contains(self, metadata: ObjectMetadata, name: str) -> bool:
        return all(self._bits[index] & mask for index, mask in self._probes(metadata, name))

    def _probes(self, metadata: ObjectMetadata, name: str) -> Iterator[tuple[int, int]]:
        text = f"{metadata.size_bytes} {metadata.etag} {name}".encode()
        digest = hashlib.blake2b(text, digest_size=4 * _FILTER_PROBES, salt=self._salt).digest()
        for start in range(0, len(digest), 4):
            number = int.from_bytes(digest[start : start + 4])
            yield (number >> 3) % _FILTER_SIZE_BYTES, 1 << (number & 7)


def _file_name(key: str) -> str:
    return "/" + key.rpartition("/")[2]


class Backlog:
    """The part of the log that a stream has not delivered.

    Attributes:
        start: The stream's position.
        scanned: The position up to which `contents` is complete.
        sent: The position up to which deletions have been sent or left behind.
        has_left_some: Whether any deletion has stayed behind.
    """

    def __init__(self, position: StreamPosition, salt: bytes) -> None:
        self.start = self.scanned = self.sent = position
        self.contents = _UndeliveredContents(salt)
        self.has_left_some = False

    def skip_to(self, position: StreamPosition) -> None:
        """Records that the stream has advanced."""
        self.start = position
        if self.scanned.sequence_number < position.sequence_number:
            self.scanned = position
        if self.sent.sequence_number < position.sequence_number:
            self.sent = position


class _Round(Backlog):
    """The progress of a round.

    Attributes:
        tombstones_from: The row key at which the scan of the tombstones continues, if any.
    """

    def __init__(self, position: StreamPosition, salt: bytes, now_s: float) -> None:
        super().__init__(position, salt)
        self.started_s = now_s
        self.repeat_at_s = math.inf
        self.tombstones_from: bytes | None = None


class DeletionsAhead:
    """Reads the log ahead of a stalled stream, in bounded memory."""

    def __init__(self, ports: StreamPorts, handshakes: Handshakes) -> None:
        self._ports = ports
        self._handshakes = handshakes
        self._clock = ports.gateway.clock
        self._round: _Round | None = None

    async def send(self) -> None:
        """Does a bounded amount of work.

        Raises:
            OperatingError: Either region has failed. The next call continues the round.
        """
        ports = self._ports
        stalled_at = ports.gateway.index.read(partial(stream_position, name=ports.stream))
        if stalled_at is None:
            return
        run_blocking, now_s = ports.tasks.run_blocking, self._clock.monotonic_s
        started_s, current = now_s(), self._round
        if (
            current is None
            or current.sent.sequence_number < stalled_at.sequence_number
            or (current.has_left_some and current.repeat_at_s <= started_s)
        ):
            salt = ports.gateway.random.token_bytes(hashlib.blake2b.SALT_SIZE)
            self._round = current = _Round(stalled_at, salt, started_s)
            sync = ports.gateway.index.read(lambda snapshot: FULL_SYNC.read(snapshot, ports.stream))
            if sync is not None and not sync.knows_removals:
                current.tombstones_from = b""
        for _ in range(_READS_MAX):
            # A copy may have been copied again, so even later contents can replace a deletion.
            is_scanned = await run_blocking(self._scan_contents, current)
            if is_scanned and current.tombstones_from is not None:
                await self._send_tombstones(current, current.tombstones_from)
            elif is_scanned and await self._send_logged(current):
                pause_s = _ROUND_PAUSE_FACTOR * (now_s() - current.started_s)
                repeat_at_s = now_s() + max(pause_s, _ROUND_PAUSE_S_MIN)
                current.repeat_at_s = min(current.repeat_at_s, repeat_at_s)
                return
            if now_s() - started_s >= _WORK_S_MAX:
                return

    def backlog_at(self, position: StreamPosition) -> Backlog:
        """Returns the state that `find_copies` keeps between its calls."""
        return Backlog(position, self._ports.gateway.random.token_bytes(hashlib.blake2b.SALT_SIZE))

    async def find_copies(
        self, backlog: Backlog, found: ChangedRows, changes: Sequence[Change]
    ) -> tuple[list[Change], set[Change]]:
        """Finds the undelivered versions that must precede the deletions in a page of the log.

        Moves and renames are left to `rucket.service.geo.moves.move_order`.

        Returns:
            The versions, and the deletions among `changes` that must wait for them.
        """
        run_blocking = self._ports.tasks.run_blocking
        expired = await run_blocking(self._expired_keys, found)
        deletions = await run_blocking(self._find_deletions, backlog, changes, expired)
        copies: list[Change] = [
            VersionChange(each.change.bucket_id, each.change.bucket_name, each.change.key, newer)
            for each in deletions
            if (newer := each.newer) is not None and each.target not in (None, NULL_VERSION)
        ]
        by_bucket: defaultdict[str, list[_Deletion]] = defaultdict(list)
        for each in deletions:
            if each.copies or not each.is_expiration:
                by_bucket[each.change.bucket_name].append(each)
        while by_bucket and not await run_blocking(self._scan_contents, backlog):
            pass
        replaced: set[Change] = set()
        wanted: defaultdict[_Content, set[str]] = defaultdict(set)
        may_have_copies = not backlog.contents.is_empty or any(each.copies for each in deletions)
        for name, listed in by_bucket.items() if may_have_copies else ():
            for start in range(0, len(listed), OBJECTS_PER_REQUEST_MAX):
                page = listed[start : start + OBJECTS_PER_REQUEST_MAX]
                refs = [ObjectRef(each.change.key, each.target) for each in page]
                stored, _ = await self._read_peer(name, list(dict.fromkeys(refs)))
                for each, ref in zip(page, refs, strict=True):
                    target = stored.get(ref)
                    if target and each.copies:
                        replaced.add(each.change)
                        copies += each.copies
                    if target and backlog.contents.may_have_copy(target):
                        replaced.add(each.change)
                        wanted[target.size_bytes, target.etag].add(_file_name(ref.key))
        position, end = backlog.start, backlog.scanned
        seen: set[_Content] = set()
        while wanted and position.sequence_number < end.sequence_number:
            page_of_log, versions = await run_blocking(self._read_versions, position)
            for change, metadata in versions:
                # Like `must_keep`, this does not let repetitive data delay every deletion.
                content = metadata.size_bytes, metadata.etag
                if content in wanted and (
                    content not in seen or _file_name(change.key) in wanted[content]
                ):
                    seen.add(content)
                    copies.append(change)
            position = page_of_log.position
        return copies, replaced

    async def _send_tombstones(self, current: _Round, start: bytes) -> None:
        """Sends a page of the deletions that may no longer be in the log."""
        rows = await self._ports.tasks.run_blocking(
            self._ports.index.read,
            lambda snapshot: snapshot.scan(Table.TOMBSTONES, start, None, _TOMBSTONES_PER_PAGE),
        )
        changes = [RemovalChange(0, *decode_history_key(row_key)) for row_key, _ in rows]
        await self._send_page(current, changes, set())
        current.tombstones_from = rows[-1][0] + b"\0" if rows else None

    async def _send_logged(self, current: _Round) -> bool:
        """Sends the deletions in a page of the log. Returns whether the log ends there."""
        run_blocking = self._ports.tasks.run_blocking
        found = await run_blocking(self._read, current.sent)
        if found.changes:
            await run_blocking(self._scan_contents, current)  # The log may have grown.
            expired = await run_blocking(self._expired_keys, found)
            await self._send_page(current, found.changes, expired)
        current.sent = found.position
        return found.position.sequence_number == found.applied

    def _read(self, position: StreamPosition) -> ChangedRows:
        return read_changes(self._ports.index, self._ports.log, position, _READ_SIZE_BYTES_MAX)

    def _read_versions(
        self, position: StreamPosition
    ) -> tuple[ChangedRows, list[tuple[VersionChange, ObjectMetadata]]]:
        """Returns a page of the log, and its new versions that have data and still exist."""
        found, versions = self._read(position), []
        with self._ports.index.snapshot() as snapshot:
            for change in read_ahead(snapshot, found.changes, _find_new_version):
                if isinstance(change, VersionChange) and not change.changed_hlc:
                    row = find_version(snapshot, change.bucket_id, change.key, change.version)
                    if row is not None and not row[0].is_delete_marker:
                        versions.append((change, row[0]))
        return found, versions

    def _scan_contents(self, current: Backlog) -> bool:
        """Adds a page of the log to the round's contents. Returns whether the log ends there."""
        found, versions = self._read_versions(current.scanned)
        for change, metadata in versions:
            current.contents.add(change.key, metadata)
        current.scanned = found.position
        return found.position.sequence_number == found.applied

    def _find_deletions(
        self, current: Backlog, changes: Sequence[Change], expired: set[tuple[int, str]]
    ) -> list[_Deletion]:
        """Returns the deletions in a page, except for the sources of moves. This call blocks."""
        targets: dict[RemovalChange | VersionChange, VersionName | None] = {}
        with self._ports.index.snapshot() as snapshot:
            for change in read_ahead(snapshot, changes, _find_new_version):
                if isinstance(change, RemovalChange):
                    targets[change] = change.version
                elif isinstance(change, VersionChange) and not change.changed_hlc:
                    row = find_version(snapshot, change.bucket_id, change.key, change.version)
                    if row is not None and row[0].is_delete_marker:
                        targets[change] = NULL_VERSION if row[0].is_null_version else None
            copies: defaultdict[Change, list[VersionChange]] = defaultdict(list)
            for found in find_dependent_deletions(snapshot, list(targets), is_scan=True):
                if found.change.move is None:
                    copies[found.change].append(found.replacement)
                else:
                    current.has_left_some = True
                    targets.pop(found.change, None)
            newest = {
                each: name_of(row[0])
                for each in targets
                if (bucket := find_bucket(snapshot, each.bucket_name)) is not None
                and (row := find_version(snapshot, bucket.bucket_id, each.key, None)) is not None
                and not row[0].is_delete_marker
            }
        return [
            _Deletion(
                each, target, newest.get(each), (each.bucket_id, each.key) in expired, copies[each]
            )
            for each, target in targets.items()
        ]

    def _expired_keys(self, found: ChangedRows) -> set[tuple[int, str]]:
        """Returns the keys that only lifecycle rules have deleted. Nothing replaces their data."""
        bounds = found.before.sequence_number, found.position.sequence_number
        entries = self._ports.log.read(*bounds, _READ_SIZE_BYTES_MAX)
        expired, deleted = set[tuple[int, str]](), set[tuple[int, str]]()
        for command in (decode_command(entry.payload) for entry in entries):
            if isinstance(command, DeleteObject):
                keys = deleted if command.expiration is None else expired
                keys.add((command.bucket_id, command.key))
        return expired - deleted

    async def _send_page(
        self, current: _Round, changes: Sequence[Change], expired: set[tuple[int, str]]
    ) -> None:
        by_bucket: defaultdict[str, list[_Deletion]] = defaultdict(list)
        find = partial(self._find_deletions, current, changes, expired)
        for each in await self._ports.tasks.run_blocking(find):
            by_bucket[each.change.bucket_name].append(each)
        if by_bucket:
            await self._handshakes.perform()  # The refusal may have come from the wrong region.
        count = OBJECTS_PER_REQUEST_MAX // 3
        for name, deletions in by_bucket.items():
            for start in range(0, len(deletions), count):
                ready = await self._select(current, name, deletions[start : start + count])
                for kind in (VersionChange, RemovalChange):
                    if not await self._offer([each for each in ready if isinstance(each, kind)]):
                        current.has_left_some = True

    async def _select(
        self, current: _Round, bucket_name: str, deletions: Sequence[_Deletion]
    ) -> list[Change]:
        """Returns the deletions that would remove data from the peer, and may do so now."""
        refs = [ObjectRef(each.change.key, each.target) for each in deletions]
        for each in deletions:
            if each.newer is not None:
                refs += ObjectRef(each.change.key, each.newer), ObjectRef(each.change.key)
        stored, is_complete = await self._read_peer(bucket_name, list(dict.fromkeys(refs)))
        current.has_left_some |= not is_complete
        ready: list[Change] = []
        for each in deletions:
            key = each.change.key
            target = stored.get(ObjectRef(key, each.target))
            if target is None or target.is_delete_marker:
                continue
            newest = stored[ObjectRef(key)]
            is_replaced = (
                each.newer is not None
                and ObjectRef(key, each.newer) not in stored
                and (newest.is_delete_marker or newest.hlc <= target.hlc)
            )
            if is_replaced or (not each.is_expiration and current.contents.must_keep(key, target)):
                current.has_left_some = True
            else:
                ready.append(each.change)
        return ready

    async def _read_peer(
        self, bucket_name: str, refs: Sequence[ObjectRef]
    ) -> tuple[dict[ObjectRef, ObjectMetadata], bool]:
        """Returns the peer's versions, and whether the peer has reported on all of `refs`."""
        ports, is_complete = self._ports, True
        empty = Batch(ports.gateway.settings.region, (), ())
        stored: dict[ObjectRef, ObjectMetadata] = {}
        while refs:
            request = KeyRequest(empty, bucket_name, tuple(refs))
            reply = await ports.tasks.run_blocking(ports.other.read_keys, request)
            for sent in reply.batch.changes:
                if isinstance(sent, SentVersion):
                    version = sent.metadata
                    stored[ObjectRef(sent.key, name_of(version))] = version
                    if version.is_null_version:
                        stored[ObjectRef(sent.key, NULL_VERSION)] = version
                    if version.hlc >= stored.get(ObjectRef(sent.key), version).hlc:
                        stored[ObjectRef(sent.key)] = version
            is_complete &= reply.object_count > 0  # The peer cannot read the first version.
            refs = refs[max(reply.object_count, 1) :]
        return stored, is_complete

    async def _offer(self, changes: Sequence[Change]) -> bool:
        """Returns whether the peer has accepted all of the changes."""
        ports = self._ports
        with suppress(RegionRejectedError):  # A refusal must not delay the later deletions.
            results: set[Result] = set()
            while changes:
                build = partial(ports.outgoing.build_batch, changes, with_data=False)
                sent = await ports.tasks.run_blocking(build)
                if sent.batch.changes:
                    response = await ports.tasks.run_blocking(ports.other.send_changes, sent.batch)
                    results.update(response.results)
                changes = changes[sent.change_count :]
            return results <= {Result.TAKEN, Result.GONE}
        return False


def _find_new_version(snapshot: Snapshot, change: Change) -> None:
    if isinstance(change, VersionChange) and not change.changed_hlc:
        find_version(snapshot, change.bucket_id, change.key, change.version)
