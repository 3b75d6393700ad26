"""The replicas and fragments on a simulated disk, kept up to date at every change of a file.

The inventory reads the bytes of the simulated device directly. It does not use the node's blob
store, passes no crash points and draws no random numbers, so it cannot influence a run.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple, Protocol

from rucket.cluster.erasure import HEADER_SIZE_BYTES, Profile, coder_for
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.identifiers.slot_ids import blob_of
from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import coding_of, packed_id_prefix
from rucket.store.blobs.files.file_blobs import FileBlobReader
from rucket.store.blobs.mirrors.mirror_format import ABANDONED
from rucket.store.blobs.mirrors.mirror_records import is_intact, read_record, walk_mirror
from rucket.store.blobs.mirrors.mirrored_blobs import locate
from rucket.store.blobs.packed.segment_walk import walk_segment

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.simulator.disk import Inode, SimulatedDevice

_BLOB_FILE = re.compile(r".*/(?:files|foreign/[0-9a-f]{4})/[0-9a-f]{2}/([0-9a-f]{32})")
_SEGMENT = re.compile(r".*/packed/.*/([0-9a-f]{12})\.seg")
_MIRROR = re.compile(r".*/packed/mirrors/([0-9a-f]{2})/([0-9a-f]{12})\.mirror")


class Copy(NamedTuple):
    """An intact replica or fragment. `number` is the fragment number, or 0 for a replica."""

    number: int


class Listener(Protocol):
    """Receives the changes of an inventory after they have been applied."""

    def stored(self, blob_id: BlobId) -> None:
        """A process stored a copy."""

    def removed(self, node: str, blob_id: BlobId, copy: Copy) -> None:
        """A process of the node removed a copy."""

    def overwritten(self, node: str, blob_id: BlobId, old: Copy, new: Copy | None) -> None:
        """A process of the node replaced or modified the file of an intact copy."""

    def destroyed(self, blob_id: BlobId) -> None:
        """An injected fault destroyed a copy."""

    def lost_in_power_cut(self, node: str, blob_id: BlobId) -> None:
        """A power cut destroyed a copy that the node had acknowledged to a peer."""


class _RawFile:
    """The read methods of the `File` port, without faults or tracing."""

    def __init__(self, inode: Inode) -> None:
        self._contents = inode.contents
        self.read_at = inode.contents.read
        self.data_ranges = inode.contents.data_ranges

    def size_bytes(self) -> int:
        """See `File.size_bytes`."""
        return self._contents.size_bytes


class Inventory:
    """The intact copies on the devices of one node.

    Attributes:
        copies: the copies of each blob, by path.
    """

    def __init__(self, node: str, device: SimulatedDevice, listener: Listener) -> None:
        self.copies: dict[BlobId, dict[str, Copy]] = {}
        self._node = node
        self._device = device
        self._listener = listener
        self._by_path: dict[str, dict[BlobId, Copy]] = {}
        self._lost_prefixes: tuple[str, ...] = ()
        self._destroyed_by_prefix: dict[str, set[BlobId]] = {}
        self._acknowledged: set[BlobId] = set()
        device.on_change = self._file_changed
        device.on_power_cut = self._power_was_cut

    def acknowledged(self, blob_ids: Iterable[BlobId]) -> None:
        """Records that the node has reported copies as durable."""
        self._acknowledged.update(each for each in map(blob_of, blob_ids) if each in self.copies)

    def _power_was_cut(self) -> None:
        acknowledged = set(self._acknowledged)
        self.rescan()
        for blob_id in sorted(acknowledged - self.copies.keys()):
            self._listener.lost_in_power_cut(self._node, blob_id)

    def discard(self, prefix: str) -> None:
        """Like `lose`, for files that Rucket has reported as unneeded. It counts as a removal."""
        self._lost_prefixes += (prefix,)
        for path in sorted(self._by_path):
            if path.startswith(prefix):
                self._file_changed(path)

    def lose(self, prefix: str) -> None:
        """Records that a fault has permanently destroyed all files whose paths have the prefix."""
        self._lost_prefixes += (prefix,)
        self.rescan()

    def lose_in_use(self, prefix: str) -> None:
        """Like `lose`, for a device whose open files still accept writes, which are lost too."""
        paths = (path for path in self._by_path if path.startswith(prefix))
        self._destroyed_by_prefix[prefix] = {each for path in paths for each in self._by_path[path]}
        self.lose(prefix)

    def use_again(self, prefix: str) -> None:
        """Records that an empty disk has replaced a lost device."""
        self._lost_prefixes = tuple(each for each in self._lost_prefixes if each != prefix)
        self._destroyed_by_prefix.pop(prefix, None)

    def rescan(self) -> None:
        """Reads all files again after a fault, and attributes every loss to that fault."""
        for path in sorted({*self._by_path, *self._device.names.all()}):
            before, after = self._update(path)
            for blob_id, copy in before.items():
                if after.get(blob_id) != copy:
                    self._listener.destroyed(blob_id)

    def _count_late_writes(self, path: str) -> None:
        for prefix, destroyed in self._destroyed_by_prefix.items():
            if path.startswith(prefix):
                for blob_id in self._read(path, self._device.names.find(path)).keys() - destroyed:
                    destroyed.add(blob_id)
                    self._listener.destroyed(blob_id)

    def _file_changed(self, path: str) -> None:
        self._count_late_writes(path)
        before, after = self._update(path)
        is_overwritten = bool(before and _BLOB_FILE.fullmatch(path) and self._find(path))
        for blob_id, copy in before.items():
            if is_overwritten:
                self._listener.overwritten(self._node, blob_id, copy, after.get(blob_id))
            elif blob_id in after:
                continue
            elif self._is_abandoned(path, blob_id):
                self._listener.destroyed(blob_id)
            else:
                self._listener.removed(self._node, blob_id, copy)
        for blob_id in after.keys() - before.keys():
            self._listener.stored(blob_id)

    def _is_abandoned(self, path: str, blob_id: BlobId) -> bool:
        """Whether a fault has made the write of a mirror record fail."""
        inode = self._find(path)
        if inode is None or not _MIRROR.fullmatch(path):
            return False
        record = read_record(_RawFile(inode), *locate(blob_id), path)
        return record is not None and record.state == ABANDONED

    def _update(self, path: str) -> tuple[dict[BlobId, Copy], dict[BlobId, Copy]]:
        """Reads one file. Returns the copies that it held before and the copies it holds now."""
        before, after = self._by_path.pop(path, {}), self._read(path, self._find(path))
        for blob_id in before:
            del self.copies[blob_id][path]
            if not self.copies[blob_id]:
                del self.copies[blob_id]
        for blob_id, copy in after.items():
            self.copies.setdefault(blob_id, {})[path] = copy
        if after:
            self._by_path[path] = after
        self._acknowledged.difference_update(each for each in before if each not in self.copies)
        return before, after

    def _find(self, path: str) -> Inode | None:
        return None if path.startswith(self._lost_prefixes) else self._device.names.find(path)

    def _read(self, path: str, inode: Inode | None) -> dict[BlobId, Copy]:
        if inode is None:
            return {}
        if match := _BLOB_FILE.fullmatch(path):
            return _read_blob_file(_RawFile(inode), path, BlobId(bytes.fromhex(match[1])))
        if match := _MIRROR.fullmatch(path):
            file = _RawFile(inode)
            prefix = packed_id_prefix(int(match[1], 16), bytes.fromhex(match[2]))
            return {
                BlobId(record.header.blob_id): Copy(0)
                for record in walk_mirror(file, prefix, path)
                if not record.is_deleted and is_intact(file, record)
            }
        if match := _SEGMENT.fullmatch(path):
            records = walk_segment(_RawFile(inode), bytes.fromhex(match[1]), path)
            return {
                BlobId(record.header.blob_id): Copy(0)
                for record in records
                if record.header is not None and not record.is_deleted
            }
        return {}


def _read_blob_file(file: _RawFile, path: str, blob_id: BlobId) -> dict[BlobId, Copy]:
    coding = coding_of(blob_id)
    try:
        reader = FileBlobReader(file, path, blob_id)
        data = reader.read(0, reader.size_bytes)
        number = 0
        if coding is not None:
            number = coder_for(Profile(*coding)).parse_header(data[:HEADER_SIZE_BYTES]).number
    except CorruptionError, UnknownFormatError:
        return {}
    return {blob_of(blob_id): Copy(number)}
