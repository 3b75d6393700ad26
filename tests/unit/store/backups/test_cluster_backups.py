"""Backups of a cluster: what they share, and what an interruption leaves."""

from __future__ import annotations

import asyncio
import random
from contextlib import nullcontext
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import BackupTargetError, CorruptionError, StorageFullError
from rucket.model.names import BlobId
from rucket.ports.backup_target import BackupTarget, ListedFile
from rucket.ports.index import Table
from rucket.ports.transfer_window import TransferWindow
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock
from rucket.store.backups.blob_pieces import PIECE_SIZE_BYTES, BackedUpBlobs
from rucket.store.backups.creation import BackupPorts, complete_backups, create_cluster_backup
from rucket.store.backups.expiry import Expiry, expire_backups
from rucket.store.backups.manifest import ClusterBackup, backup_name_at, backup_time_ms, read_backup
from rucket.store.backups.verification import find_backup_damage

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from contextlib import AbstractContextManager

    from rucket.ports.disk import Buffer
    from rucket.store.checkpoints.checkpoint_format import TableRow


class _Target(BackupTarget):
    """A target in memory.

    Attributes:
        room: how many more writes succeed.
        drops, hides, protects: select the files whose writes are silently lost, that listings
            silently omit, and that cannot be removed.
    """

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.room: float = float("inf")
        self.written: list[str] = []
        self.drops: Callable[[str], bool] = lambda _: False
        self.hides: Callable[[str], bool] = lambda _: False
        self.protects: Callable[[str], bool] = lambda _: False
        self.lists_sizes = True
        self.has_lock = True

    def lock(self) -> AbstractContextManager[None]:
        return nullcontext()

    def check_lock(self) -> None:
        if not self.has_lock:
            raise BackupTargetError("the lock is lost")

    def write(self, name: str, data: Buffer) -> None:
        if not self.room:
            raise StorageFullError("full")
        self.room -= 1
        self.written.append(name)
        if not self.drops(name):
            self.files[name] = bytes(data)

    def read(self, name: str, size_bytes_max: int | None = None) -> bytes:
        if name not in self.files:
            raise FileNotFoundError(name)
        return self.files[name][:size_bytes_max]

    def list_names(self, folder: str) -> list[str]:
        prefix = f"{folder}/"
        names = (name for name in self.files if name.startswith(prefix) and not self.hides(name))
        return sorted(name.removeprefix(prefix) for name in names)

    def list_blob_files(self) -> Iterator[ListedFile]:
        for name in self.list_names("blobs"):
            size_bytes = len(self.files[f"blobs/{name}"])
            yield ListedFile(f"blobs/{name}", size_bytes if self.lists_sizes else None)

    def for_each(self, items, work, _concurrency):
        for item in items:
            work(item)

    def remove(self, name: str) -> None:
        if self.protects(name):
            raise BackupTargetError("AccessDenied")
        self.files.pop(name, None)


class _Blob:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self.size_bytes = len(data)

    def read(self, offset: int, size_bytes: int) -> bytes:
        return self._data[offset : offset + size_bytes]

    def read_cached(self, offset: int, size_bytes: int) -> bytes:
        return self.read(offset, size_bytes)

    def close(self) -> None:
        pass


class _Store:
    """Blobs by id, and the rows that name them."""

    def __init__(self, count: int) -> None:
        self.random = random.Random(1)
        self.blobs = {BlobId(self.random.randbytes(16)): self._bytes() for _ in range(count)}
        self.backup_count = 0

    def _bytes(self) -> bytes:
        return self.random.randbytes(self.random.randrange(100))

    def replace_one(self) -> None:
        """Deletes the oldest blob and adds a new one."""
        del self.blobs[next(iter(self.blobs))]
        self.blobs[BlobId(self.random.randbytes(16))] = self._bytes()

    def open(self, blob_id: BlobId) -> _Blob:
        return _Blob(self.blobs[blob_id])

    def rows(self) -> list[TableRow]:
        return [(Table.BLOB_REFERENCES, key, b"1", b"") for key in sorted(self.blobs)]

    def back_up(
        self, target: _Target, *, store: str = "ours", trusts: bool = True
    ) -> ClusterBackup:
        """Makes a backup."""
        self.backup_count += 1
        made_ms = 1_790_000_000_000 + self.backup_count
        begun = ClusterBackup(backup_name_at(made_ms), made_ms, store, 1, ())

        async def run() -> ClusterBackup:
            tasks = AsyncioTasks(4)
            try:
                window = TransferWindow(tasks, SystemClock())
                ports = BackupPorts(target, tasks, self, lambda _: 0.0, window)
                made = await create_cluster_backup(
                    ports, begun, lambda: [self.rows()], trusts_target=trusts
                )
                return made[0]
            finally:
                tasks.close()

        return asyncio.run(run())


def _damages(target: _Target, backup: ClusterBackup) -> list[tuple[str, str]]:
    return list(find_backup_damage(target, backup, lambda *_: None))


def _expire(target: _Target, keep: int) -> Expiry:
    newest = max(name for name in target.files if name.startswith("backups/"))
    return expire_backups(target, keep, [newest.removeprefix("backups/")])


def _history(count: int) -> tuple[_Store, _Target, list[ClusterBackup]]:
    store, target, backups = _Store(3), _Target(), []
    for _ in range(count):
        store.replace_one()
        backups.append(store.back_up(target))
    return store, target, backups


def test_a_backup_copies_what_is_new_and_the_last_one_takes_it_along() -> None:
    """Blobs that a kept backup needs stay; all others go, with the rows that named them."""
    store, target = _Store(50), _Target()
    first = store.back_up(target)
    assert first.blob_count == 50
    gone = next(iter(store.blobs))
    del store.blobs[gone]
    store.blobs[BlobId(b"\x80" * 16)] = b"new"
    second = store.back_up(target)
    assert second.blob_count == 1
    assert _expire(target, 2) == Expiry()
    assert not _damages(target, first)
    assert _expire(target, 1) == Expiry([first.name])
    assert not _damages(target, second)
    assert not any(gone.hex() in name for name in target.files)
    assert len(target.list_names("rows")) == len(second.chunks)
    assert target.list_names("unfinished") == []


def test_a_full_target_keeps_earlier_backups_and_what_was_copied() -> None:
    """Once there is room, the next backup copies the rest."""
    store, target = _Store(20), _Target()
    first = store.back_up(target)
    for _ in range(40):
        store.blobs[BlobId(store.random.randbytes(16))] = b"more"
    target.room = 25
    with pytest.raises(StorageFullError):
        store.back_up(target)
    assert complete_backups(target) == [first.name]
    assert not _damages(target, first)
    target.room = float("inf")
    second = store.back_up(target)
    assert 0 < second.blob_count < 40
    _expire(target, 1)
    assert not _damages(target, second)


def test_what_an_interrupted_backup_alone_needed_goes_with_the_next() -> None:
    """Though no complete backup ever named it."""
    store, target = _Store(20), _Target()
    target.room = 15
    with pytest.raises(StorageFullError):
        store.back_up(target)
    target.room = float("inf")
    store.blobs.clear()
    store.blobs[BlobId(b"\x80" * 16)] = b"left"
    store.back_up(target)
    _expire(target, 1)
    assert len([name for name in target.files if name.startswith("blobs/")]) == 1


def test_rows_that_stay_are_in_files_that_stay() -> None:
    """A change in the middle of many rows writes few of them again."""
    store, target = _Store(0), _Target()
    rows: list[TableRow] = [
        (Table.OBJECTS, f"{number:08}".encode(), store.random.randbytes(500), b"")
        for number in range(40_000)
    ]
    store.rows = lambda: rows  # type: ignore[method-assign]
    first = store.back_up(target)
    assert len(first.chunks) > 10
    rows.insert(20_000, (Table.OBJECTS, b"00019999-new", b"value", b""))
    target.written.clear()
    store.back_up(target)
    assert 1 <= len([name for name in target.written if name.startswith("rows/")]) <= 3


@pytest.mark.parametrize("how", ["sizes", "names", "recheck"])
@pytest.mark.parametrize("suffix", ["", ".1", ".2"])
def test_a_missing_piece_is_copied_again(suffix: str, how: str) -> None:
    """The next backup does not rely on an earlier manifest, or on the first piece alone."""
    store, target = _Store(5), _Target()
    target.lists_sizes = how == "sizes"
    large = BlobId(b"\x81" * 16)
    store.blobs[large] = bytes(2 * PIECE_SIZE_BYTES + 7)
    backup = store.back_up(target)
    assert store.back_up(target, trusts=how != "recheck").blob_count == 0
    del target.files[next(name for name in target.files if name.endswith(large.hex() + suffix))]
    assert len(_damages(target, backup)) == 1
    assert store.back_up(target, trusts=how != "recheck").blob_count == 1
    assert not _damages(target, backup)


def test_a_target_that_has_only_manifests_is_healed() -> None:
    """The unusable backups are reported, and expire by age."""
    store, target, hollow = _history(2)
    target.files = {name: data for name, data in target.files.items() if name.startswith("backups")}
    store.replace_one()
    healed = store.back_up(target)
    assert not _damages(target, healed)
    assert _expire(target, 3).damaged == [each.name for each in hollow]
    assert hollow[1].name in _expire(target, 2).problem
    assert _expire(target, 1) == Expiry([each.name for each in hollow])
    assert not _damages(target, healed)
    assert target.list_names("unfinished") == []


def test_damaged_rows_are_written_again() -> None:
    """A new backup does not inherit a damaged chunk."""
    store, target, (first,) = _history(1)
    target.files[f"rows/{first.chunks[0].digest}"] = b"damaged"
    assert not _damages(target, store.back_up(target))


@pytest.mark.parametrize("lost", ["rows/", "blobs/", "backups/", ".1"])
def test_a_backup_fails_if_the_target_loses_a_write(lost: str) -> None:
    """It is not published, and the next backup is complete."""
    store, target, (first,) = _history(1)
    store.blobs[BlobId(b"\x81" * 16)] = bytes(PIECE_SIZE_BYTES + 1)
    target.drops = lambda name: name.startswith(lost) or name.endswith(lost)
    with pytest.raises(BackupTargetError, match="missing or damaged"):
        store.back_up(target)
    assert complete_backups(target) == [first.name]
    target.drops = lambda _: False
    assert not _damages(target, store.back_up(target))


def test_nothing_is_published_or_removed_without_the_lock() -> None:
    """Another backup may have removed files since they were confirmed."""
    store, target, _ = _history(2)
    target.has_lock = False
    with pytest.raises(BackupTargetError, match="lock is lost"):
        store.back_up(target)
    assert "lock is lost" in _expire(target, 1).problem
    assert len(complete_backups(target)) == 2


@pytest.mark.parametrize("hidden", range(1, 16))
def test_a_listing_that_silently_omits_backups_damages_none_of_the_newest(hidden: int) -> None:
    """Each bit of `hidden` omits one of four backups. An interrupted backup is present too."""
    store, target, backups = _history(3)
    target.drops = lambda name: name.startswith("backups/")
    with pytest.raises(BackupTargetError):
        store.back_up(target)
    target.drops = lambda _: False
    store.replace_one()
    backups.append(store.back_up(target))
    omitted = {each.name for bit, each in enumerate(backups) if hidden >> bit & 1}
    target.hides = lambda name: name.partition("/")[2] in omitted
    expiry = _expire(target, 2)
    assert bool(expiry.problem) == (backups[-1].name in omitted)
    for backup in backups[-2:]:
        assert not _damages(target, read_backup(target, backup.name))


@pytest.mark.parametrize("number", [0, 1, 2])
def test_an_unreadable_manifest_stops_expiry_but_not_backups(number: int) -> None:
    """The files that it references are unknown."""
    store, target, backups = _history(3)
    target.files[f"backups/{backups[number].name}"] = b"{"
    store.back_up(target)
    before = dict(target.files)
    assert backups[number].name in _expire(target, 2).problem
    assert target.files == before


def test_a_backup_without_rows_does_not_displace_a_usable_one() -> None:
    """`keep` counts backups that can be restored."""
    _, target, (first, second, _) = _history(3)
    del target.files[f"rows/{second.chunks[0].digest}"]
    assert _expire(target, 2) == Expiry(damaged=[second.name])
    assert not _damages(target, first)


@pytest.mark.parametrize("protected", ["", "backups/", "blobs/", "rows/", "unfinished/", "002Z"])
def test_refused_removals_damage_nothing_and_are_completed_later(protected: str) -> None:
    """Every backup that is still listed can be restored."""
    _, target, backups = _history(4)
    target.protects = lambda name: protected in name
    assert "AccessDenied" in _expire(target, 1).problem
    for name in complete_backups(target):
        assert not _damages(target, read_backup(target, name))
    target.protects = lambda _: False
    assert not _expire(target, 1).problem
    assert not _damages(target, backups[-1])
    assert len(target.files) == 5  # a manifest, a chunk and three blobs


def test_a_manifest_that_survives_its_removal_keeps_its_files() -> None:
    """Some stores acknowledge a delete that they do not perform."""
    _, target, (first, _) = _history(2)
    remove = target.remove
    target.remove = lambda name: None if name.startswith("backups/") else remove(name)
    assert "still exists" in _expire(target, 1).problem
    assert not _damages(target, first)


def test_a_file_in_the_place_of_another_is_found_out() -> None:
    """Its check covers its name."""
    store, target = _Store(2), _Target()
    backup = store.back_up(target)
    one, other = (name for name in target.files if name.startswith("blobs/"))
    target.files[one] = target.files[other]
    assert len(_damages(target, backup)) == 1


def test_large_blobs_are_read_across_their_pieces() -> None:
    """Any range, and nothing beyond the end."""
    store, target = _Store(0), _Target()
    blob_id, data = BlobId(b"\x81" * 16), store.random.randbytes(2 * PIECE_SIZE_BYTES + 7)
    store.blobs[blob_id] = data
    store.back_up(target)
    blob = BackedUpBlobs(target).open(blob_id)
    for offset, size_bytes in ((0, 10), (PIECE_SIZE_BYTES - 3, 6), (5, len(data) - 5)):
        assert blob.read(offset, size_bytes) == data[offset : offset + size_bytes]
    with pytest.raises(CorruptionError):
        blob.read(len(data) - 1, 2)


def test_backups_of_another_store_are_left_alone() -> None:
    """They would be driven out."""
    store, target = _Store(1), _Target()
    store.back_up(target)
    with pytest.raises(BackupTargetError, match="already contains backups of a different"):
        store.back_up(target, store="theirs")


def test_a_name_says_the_time() -> None:
    """To the millisecond; others say none."""
    assert backup_time_ms(backup_name_at(1_790_000_000_123)) == 1_790_000_000_123
    assert backup_time_ms("something") == 0


def test_a_manifest_under_another_name_is_refused() -> None:
    """It would speak of another moment."""
    store, target = _Store(1), _Target()
    backup = store.back_up(target)
    target.files["backups/later"] = target.files[f"backups/{backup.name}"]
    with pytest.raises(CorruptionError, match=backup.name):
        read_backup(target, "later")


def test_the_first_piece_of_a_blob_is_written_last():
    store, target = _Store(0), _Target()
    large = BlobId(b"\x81" * 16)
    store.blobs[large] = bytes(5 * PIECE_SIZE_BYTES)

    store.back_up(target)

    suffixes = [name.partition(large.hex())[2] for name in target.written if large.hex() in name]
    assert sorted(suffixes[:-1]) == [".1", ".2", ".3", ".4"]
    assert suffixes[-1] == ""
