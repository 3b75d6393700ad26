"""Replica repair: a node fetches the replicas and fragments that it lacks, since it was away or has
lost them.

::

    cursor ──> log tail ──> blobs that commands name ──some seconds old, and not here──> missing
    all blobs that rows name ──not listed here──────────────────────────────────────────> missing
    the scrubber has found one damaged ──────────────────────────────────────────────────> missing
    missing ── who has it? ──> fetched, verified, synced ── does no row name it any more? removed
                └── nobody, for long ──> said, and counted

The log says exactly what was missed, as long as it reaches back. What it can't say, as after a
device was replaced, a blob was put into quarantine, or the log was let go, a comparison of all that
rows name with all that is here finds; there is one after each start, and then every
`COMPARISON_INTERVAL_S`. The cursor stays before the first command with a blob that is still
missing, so that a restart goes on there. What a node that is away alone has waits for it.

Steps are bounded, and say what they cost: `rucket.jobs.compaction.PacedCompaction` takes care of
the pace.
"""

from __future__ import annotations

import itertools
import logging
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.coded_blobs import Fragments, own_number
from rucket.cluster.erasure import HEADER_SIZE_BYTES, Profile, coder_for
from rucket.cluster.members import holders_of
from rucket.model.copy_messages import IDS_PER_REQUEST_MAX
from rucket.model.errors import CorruptionError, DeviceError, LogPositionLostError
from rucket.model.hlc import physical_ms_of
from rucket.model.names import BlobId
from rucket.state.commands import (
    MergeVersion,
    MoveContent,
    MoveExtent,
    PutObject,
    PutPart,
    decode_command,
)
from rucket.state.rows import applied_position
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.passes import Passes

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Mapping, Sequence

    from rucket.cluster.members import Members
    from rucket.model.records import Extent
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.copies import CopyStore, Member
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogEntry
    from rucket.store.log_cursors import LogCursors
    from rucket.store.wal.tail import LogTail

    NamedBlobs = Callable[[bytes], Iterator[bytes]]
    """The ids that rows name among those that begin with some bytes, in order."""

CURSOR_NAME: Final = "copies"
PIECE_SIZE_BYTES: Final = 1024 * 1024
TOGETHER_MAX: Final = 16
"""So many small blobs are fetched at once."""

COMPARISON_INTERVAL_S: Final = 24 * 60 * 60.0

RETRY_S: Final = 10 * 60.0
"""After that, what was given up for others is looked for again."""

ON_ITS_WAY_MS: Final = 10_000
"""A blob may come so long after its command; then it isn't fetched."""

LOST_AFTER_S: Final = 10 * 60.0
"""An index that is being brought up to date names what was deleted since; not for so long."""

MISSING_MAX: Final = 10_000
NOTED_MAX: Final = 100_000
"""So many blobs are known to be missing, or waited for, at a time: some MB."""

_SAVE_INTERVAL_S: Final = 1.0
_READ_SIZE_BYTES: Final = 1024 * 1024
_IDS_PER_LIST: Final = 4000
_LOOK_COST_BYTES: Final = 4096
_PATIENCE_S: Final = 1.0

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RepairPorts:
    """The ports of replica repair.

    Attributes:
        own: the blobs of this node alone.
        index: for this use alone.
    """

    own: CopyStore
    members: Members
    index: IndexReader
    log: LogTail
    cursors: LogCursors
    named_blobs: NamedBlobs
    observer: RepairMetrics
    clock: Clock


@dataclass(slots=True)
class _Wanted:
    """A blob that should be here.

    Attributes:
        sequence_number: of the command that named it; 0 if a comparison has found it.
        due_s: when it has had the time to come by itself.
        size_bytes: of it, or of what is used of it; 0 if it isn't known yet.
        lacked_since_s: since when no node has it; None while one may.
    """

    blob_id: BlobId
    sequence_number: int = 0
    due_s: float = 0.0
    size_bytes: int = 0
    lacked_since_s: float | None = None


class ReplicaRepairer:
    """Gets what is missing, in steps: a `Compaction` of `rucket.jobs.compaction`. Blocks; one
    thread at a time.
    """

    def __init__(self, ports: RepairPorts) -> None:
        self._ports = ports
        self._position: int | None = None
        self._noted: deque[_Wanted] = deque()
        self._missing: dict[BlobId, _Wanted] = {}
        self._taken_away: deque[BlobId] = deque()
        self._comparison: Iterator[BlobId | None] | None = None
        self._compared_s = float("-inf")
        self._compared_map = ports.members.map
        self._has_compared_all = False
        self._saved_position = -1
        self._saved_s = float("-inf")
        self._passes = Passes(self._pass)

    def replace(self, blob_id: BlobId) -> None:
        """Has a blob got again that was damaged, and isn't here any more. On any thread; doesn't
        block.
        """
        self._taken_away.append(blob_id)

    def step(self) -> int:
        """Does a bounded piece of work.

        Returns:
            How many bytes it has moved, or what it did instead comes to; 0 when there is nothing
            to do now.

        Raises:
            CorruptionError: the log or rows can't be read.
            StorageFullError, DeviceError: nothing can be written here.
        """
        return self._passes.step()

    def _pass(self) -> Iterator[int]:
        """Looks at what is new, and fetches what can be."""
        if self._compared_map != self._ports.members.map:  # others should be here now
            self._compared_map = self._ports.members.map
            self._compare_anew()
        self._read_log()
        while self._taken_away:
            blob_id = self._taken_away.popleft()
            self._missing.setdefault(blob_id, _Wanted(blob_id))
        yield from self._take_noted()
        yield from self._compare()
        if self._missing:
            yield from self._fetch_missing()
        self._tell()
        self._save_cursor()

    def _tell(self) -> None:
        size_bytes = sum(each.size_bytes for each in self._missing.values())
        self._ports.observer.is_missing(len(self._missing), size_bytes)

    # --- what the log names

    def _read_log(self) -> None:
        """Notes the blobs of some commands."""
        with self._ports.index.snapshot() as snapshot:
            applied, _ = applied_position(snapshot)
        if self._position is None:
            self._position = self._first_position(applied)
            self._save_cursor()  # the log is kept for us from now on
        try:
            for entry in self._next_entries(self._position, applied):
                # Stamps stay ahead of a clock that has gone back.
                age_ms = self._ports.clock.wall_ms() - physical_ms_of(entry.hlc)
                due_s = self._ports.clock.monotonic_s() + (ON_ITS_WAY_MS - max(0, age_ms)) / 1000
                self._noted.extend(_named_by(entry, due_s))
                self._position = entry.sequence_number
        except LogPositionLostError as error:
            _logger.warning("%s: replica repair compares all blobs instead", error)
            self._position = applied
            self._compare_anew()
        # Until all is compared, something may be missing unnoticed.
        self._ports.observer.is_behind_by(applied - self._position + (not self._has_compared_all))

    def _compare_anew(self) -> None:
        self._comparison, self._compared_s = None, float("-inf")
        self._has_compared_all = False

    def _next_entries(self, position: int, applied: int) -> Sequence[LogEntry]:
        if applied < position:  # the log has lost its end, and goes on from there
            raise LogPositionLostError(position, applied + 1)
        if applied == position or len(self._noted) >= NOTED_MAX:
            return ()
        return self._ports.log.read(position, applied, _READ_SIZE_BYTES)

    def _first_position(self, applied: int) -> int:
        try:
            position = self._ports.cursors.load(CURSOR_NAME)
        except CorruptionError as error:
            _logger.warning("%s: replica repair compares all blobs instead", error)
            position = None
        return applied if position is None else position

    def _save_cursor(self) -> None:
        """Before the first command that isn't done with."""
        assert self._position is not None, "the log was looked at"
        now_s = self._ports.clock.monotonic_s()
        if now_s - self._saved_s < _SAVE_INTERVAL_S:
            return
        numbers = [each.sequence_number for each in self._missing.values() if each.sequence_number]
        numbers += [each.sequence_number for each in itertools.islice(self._noted, 1)]
        position = min([self._position, *(number - 1 for number in numbers)])
        if position != self._saved_position:
            self._ports.cursors.save(CURSOR_NAME, position)
            self._saved_position, self._saved_s = position, now_s

    def _take_noted(self) -> Iterator[int]:
        """Looks whether the blobs of commands have come, which had time to."""
        now_s = self._ports.clock.monotonic_s()
        while self._noted and self._noted[0].due_s <= now_s:
            if len(self._missing) >= MISSING_MAX:
                return
            blob_id = self._noted[0].blob_id
            if self._ports.members.is_kept_here(blob_id) and not self._is_here(blob_id):
                self._missing[blob_id] = self._noted[0]
            self._noted.popleft()
            yield _LOOK_COST_BYTES

    def _is_here(self, blob_id: BlobId) -> bool:
        """Whether there is a copy, or the fragment that should be here, or will be one again when
        its device is.
        """
        coding = coding_of(blob_id)
        try:
            if coding is not None:
                return self._is_fragment_here(blob_id, Profile(*coding))
            self._ports.own.open(blob_id).close()
        except (CorruptionError, FileNotFoundError):
            return False
        except DeviceError:
            pass
        return True

    def _is_fragment_here(self, blob_id: BlobId, profile: Profile) -> bool:
        """Any one will do while there are fewer nodes than fragments, until all is written anew: if
        nodes exchanged theirs, several would have the same meanwhile.
        """
        number = own_number(coder_for(profile), self._ports.own, blob_id)
        holders = self._ports.members.map.fragment_holders(blob_id, profile.fragment_count)
        return number is not None and ("" in holders or holders[number] == self._ports.members.own)

    def _is_named(self, blob_id: BlobId) -> bool:
        return any(True for _ in self._ports.named_blobs(blob_id))

    # --- what rows name

    def _compare(self) -> Iterator[int]:
        """Goes on comparing, as long as there is room for what is missing."""
        now_s = self._ports.clock.monotonic_s()
        if self._comparison is None:
            if now_s - self._compared_s < COMPARISON_INTERVAL_S:
                return
            self._comparison, self._compared_s = self._find_by_danger(), now_s
        while len(self._missing) < MISSING_MAX:
            try:
                blob_id = next(self._comparison)
            except StopIteration:
                self._comparison = None
                self._has_compared_all = True
                return
            except BaseException:
                self._comparison, self._compared_s = None, float("-inf")
                raise
            if blob_id is not None and blob_id not in self._missing and not self._is_here(blob_id):
                self._missing[blob_id] = _Wanted(blob_id)
            yield _LOOK_COST_BYTES

    def _find_by_danger(self) -> Iterator[BlobId | None]:
        """Missing blobs, first the ones whose replicas were on several absent nodes: there may be
        more than can be held in memory.
        """
        members = self._ports.members
        away = {member.name for member in members.others if member.is_away}
        if len(away) > 1:
            yield from self._find_unlisted(
                lambda blob_id: len(away.intersection(holders_of(members.full_map, blob_id))) > 1
            )
        yield from self._find_unlisted(lambda _: True)

    def _find_unlisted(self, is_looked_for: Callable[[BlobId], bool]) -> Iterator[BlobId | None]:
        """Referenced blobs that belong here and aren't listed, and all fragments, which may have
        the wrong number; None now and then, where there is nothing. Both lists are in order.
        """
        prefixes = (bytes([first]) for first in range(256))
        every = (BlobId(each) for prefix in prefixes for each in self._ports.named_blobs(prefix))
        is_kept_here = self._ports.members.is_kept_here
        named = (each for each in every if is_kept_here(each) and is_looked_for(each))
        wanted = next(named, None)
        after: BlobId | None = None
        while wanted is not None:
            listed = self._ports.own.list_ids(after, _IDS_PER_LIST)
            after = listed[-1][0] if listed else None
            here = {blob_id for blob_id, _ in listed}
            while wanted is not None and (after is None or wanted <= after):
                if wanted not in here or coding_of(wanted) is not None:
                    yield wanted
                wanted = next(named, None)
            yield None

    # --- getting it

    def _fetch_missing(self) -> Iterator[int]:
        """Tries each once, those first that fewest others have. Where there is no room to know of
        more, and none can be got now, others have their turn: a comparison finds these again.
        """
        missing_count = len(self._missing)
        all_missing = list(self._missing.values())
        for start in range(0, len(all_missing), IDS_PER_REQUEST_MAX):
            some = all_missing[start : start + IDS_PER_REQUEST_MAX]
            holders, is_sure = self._find_holders(some)
            self._tell()
            spare = {each.blob_id: _spare_count(each.blob_id, holders) for each in some}
            some.sort(key=lambda each: (spare[each.blob_id], not _is_small(each, holders)))
            together: list[_Wanted] = []
            for wanted in some:
                if not self._is_to_be_fetched(wanted.blob_id, spare[wanted.blob_id]):
                    continue
                is_small = _is_small(wanted, holders)
                if together and not (is_small and len(together) < TOGETHER_MAX):
                    yield from self._fetch_together(together, holders)
                    together = []
                if is_small:
                    together.append(wanted)
                elif (yield from self._fetch_from_any(holders[wanted.blob_id], wanted)) or (
                    is_sure and spare[wanted.blob_id] < 0 and self._is_lost(wanted)
                ):
                    del self._missing[wanted.blob_id]
            yield from self._fetch_together(together, holders)
        if MISSING_MAX <= missing_count == len(self._missing):
            self._missing.clear()
            self._compared_s = min(
                self._compared_s, self._ports.clock.monotonic_s() - COMPARISON_INTERVAL_S + RETRY_S
            )

    def _is_to_be_fetched(self, blob_id: BlobId, spare_count: int) -> bool:
        """Whether it is now. What needn't be here is forgotten."""
        members = self._ports.members
        if not members.is_moving and spare_count >= full_spare(
            blob_id, members.map.policy.copy_count
        ):
            return False
        if self._is_named(blob_id) and members.is_kept_here(blob_id) and not self._is_here(blob_id):
            return True
        del self._missing[blob_id]
        return False

    def _find_holders(self, some: Sequence[_Wanted]) -> tuple[dict[BlobId, list[Member]], bool]:
        """The nodes that have each blob, and whether all were asked."""
        holders: dict[BlobId, list[Member]] = {each.blob_id: [] for each in some}
        is_sure = True
        for member in self._ports.members.others:
            try:
                sizes = member.sizes(list(holders))
            except DeviceError:
                is_sure = False
                continue
            for wanted, size_bytes in zip(some, sizes, strict=True):
                if size_bytes is not None:
                    holders[wanted.blob_id].append(member)
                    wanted.size_bytes = size_bytes
        return holders, is_sure

    def _is_lost(self, wanted: _Wanted) -> bool:
        """Whether no node has had a blob for so long that none ever will."""
        now_s = self._ports.clock.monotonic_s()
        if wanted.lacked_since_s is None:
            wanted.lacked_since_s = now_s
        if now_s - wanted.lacked_since_s < LOST_AFTER_S:
            return False
        self._ports.observer.lost()
        _logger.error("blob %s is LOST: no node of the cluster has a replica", wanted.blob_id.hex())
        return True

    def _fetch_from_any(
        self, holders: Sequence[Member], wanted: _Wanted
    ) -> Generator[int, None, bool]:
        coding = coding_of(wanted.blob_id)
        if coding is not None:
            return (yield from self._rebuild(holders, wanted, Profile(*coding)))
        for member in holders:
            if (yield from self._fetch(member, wanted)):
                return True
        return False

    def _rebuild(
        self, holders: Sequence[Member], wanted: _Wanted, profile: Profile
    ) -> Generator[int, None, bool]:
        """Makes the fragment that should be here of others; False where there are too few now. One
        that is here already, and should be elsewhere, stays as long as it is needed. Where there
        are fewer nodes than fragments, that is for good, and a node that lacks one makes one that
        no other has.
        """
        blob_id, coder, own_name = wanted.blob_id, coder_for(profile), self._ports.members.own
        names = holders_of(self._ports.members.map, blob_id)
        number = names.index(own_name) if own_name in names else -1  # should be here
        try:
            taken = self._taken_numbers(holders, wanted, profile)
        except DeviceError:
            return False
        own = own_number(coder, self._ports.own, blob_id)
        is_needed = own is not None and own not in taken
        if number < 0 or len(holders) - profile.data_count < is_needed:
            return is_needed and bool(taken)
        if number in taken and not is_needed:
            number = min(set(range(profile.fragment_count)) - taken)
        fragments = Fragments(blob_id, coder, None, wanted.size_bytes, holders)
        writer = self._ports.own.take_copy(blob_id, wanted.size_bytes)
        try:
            for stripe in range(fragments.stripe_count):
                try:
                    pieces = fragments.pieces(stripe)
                except (CorruptionError, DeviceError) as error:
                    _logger.info(
                        "blob %s: no fragment can be rebuilt now: %s", blob_id.hex(), error
                    )
                    writer.abort()
                    return False
                writer.write(coder.rebuild(pieces, number))
                yield sum(map(len, pieces)) + _LOOK_COST_BYTES
            writer.finish()
        except BaseException:
            writer.abort()
            raise
        self._keep_if_named(wanted)
        return True

    def _taken_numbers(
        self, holders: Sequence[Member], wanted: _Wanted, profile: Profile
    ) -> set[int]:
        """The fragments that others have, where there are fewer nodes than fragments.

        Raises:
            DeviceError: one of them doesn't answer.
        """
        blob_id, coder = wanted.blob_id, coder_for(profile)
        found: set[int] = set()
        if "" in self._ports.members.map.fragment_holders(blob_id, profile.fragment_count):
            for member in holders:
                with suppress(CorruptionError, FileNotFoundError):
                    found.add(coder.look_at(member.read(blob_id, 0, HEADER_SIZE_BYTES)).number)
        return found

    def _fetch_together(
        self, some: Sequence[_Wanted], holders: Mapping[BlobId, Sequence[Member]]
    ) -> Iterator[int]:
        """Copies small blobs: all are asked for at once, of several nodes, and synced together.
        Those that don't come are fetched one by one.
        """
        asked = []
        for number, wanted in enumerate(some):
            members = holders[wanted.blob_id]
            member = members[number % len(members)]
            asked.append(member.read_soon(wanted.blob_id, 0, wanted.size_bytes))
        copies: list[tuple[BlobId, bytes]] = []
        left: list[_Wanted] = []
        for wanted, reading in zip(some, asked, strict=True):
            data = None
            try:
                while data is None:
                    data = reading.wait(_PATIENCE_S)
            except (DeviceError, FileNotFoundError):
                left.append(wanted)
            else:
                copies.append((wanted.blob_id, data))
        if copies:
            self._ports.own.take_copies(copies)
            yield sum(len(data) + _LOOK_COST_BYTES for _, data in copies)
        for wanted in some:
            if wanted not in left:
                self._keep_if_named(wanted)
                del self._missing[wanted.blob_id]
        for wanted in left:
            if (yield from self._fetch_from_any(holders[wanted.blob_id], wanted)):
                del self._missing[wanted.blob_id]

    def _fetch(self, member: Member, wanted: _Wanted) -> Generator[int, None, bool]:
        """Copies a blob; False if the node fails meanwhile."""
        blob_id, size_bytes = wanted.blob_id, wanted.size_bytes
        writer = self._ports.own.take_copy(blob_id, size_bytes)
        try:
            for offset in range(0, size_bytes, PIECE_SIZE_BYTES):
                piece_size_bytes = min(PIECE_SIZE_BYTES, size_bytes - offset)
                try:
                    piece = member.read(blob_id, offset, piece_size_bytes)
                except (DeviceError, FileNotFoundError) as error:
                    _logger.info("blob %s: no replica can be fetched now: %s", blob_id.hex(), error)
                    writer.abort()
                    return False
                writer.write(piece)
                yield piece_size_bytes + _LOOK_COST_BYTES
            writer.finish()
        except BaseException:
            writer.abort()
            raise
        self._keep_if_named(wanted)
        return True

    def _keep_if_named(self, wanted: _Wanted) -> None:
        """Removes what was deleted meanwhile, maybe before the copy had its name."""
        if self._is_named(wanted.blob_id):
            self._ports.observer.fetched(wanted.size_bytes)
        else:
            self._ports.own.delete(wanted.blob_id)


def _is_small(wanted: _Wanted, holders: Mapping[BlobId, Sequence[Member]]) -> bool:
    """Whether a node has a copy that one question brings."""
    is_copied = coding_of(wanted.blob_id) is None and bool(holders[wanted.blob_id])
    return is_copied and 0 < wanted.size_bytes <= PIECE_SIZE_BYTES


def _spare_count(blob_id: BlobId, holders: Mapping[BlobId, Sequence[Member]]) -> int:
    """How many others may be lost before a blob is; below 0: it is."""
    coding = coding_of(blob_id)
    return len(holders[blob_id]) - (1 if coding is None else coding[0])


def _named_by(entry: LogEntry, due_s: float) -> Iterator[_Wanted]:
    """The blobs that a command was the first to name."""
    command = decode_command(entry.payload)
    extents: Sequence[Extent] = ()
    match command:
        case (
            PutObject(shares_blobs=False)
            | PutPart(shares_blobs=False)
            | MoveContent()
            | MergeVersion(upload_id=b"")
        ):
            extents = command.content.extents
        case MoveExtent(shares_blobs=False):
            extents = (command.moved,)
        case _:
            pass
    for extent in extents:
        blob_id = BlobId(extent.blob_id)
        yield _Wanted(blob_id, entry.sequence_number, due_s, extent.size_bytes)


def full_spare(blob_id: BlobId, copy_count: int) -> int:
    """That of a blob of which others have all that there should be."""
    coding = coding_of(blob_id)
    return copy_count - 1 if coding is None else coding[1]
