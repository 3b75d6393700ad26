"""Backups: consistent, incremental, verified, and never a half one taken for a whole one."""

from __future__ import annotations

import asyncio
import json
import shutil
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import pytest

from rucket.backup import node_backup
from rucket.backup import restore as restoring
from rucket.backup.key_wrapping import NO_SECRETS, OperatorSecrets
from rucket.backup.node_files import write_small_files
from rucket.backup.restore import is_backup, verify_backup
from rucket.config.tables.storage import DeviceSettings, StorageSettings
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.gc_lock import GcLock
from rucket.devices.node_devices import prepare_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.jobs.delivery.event_delivery import STREAM
from rucket.model.errors import (
    BackupTargetError,
    ConfigurationError,
    CorruptionError,
    DataDirectoryError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.records import Content, ObjectMetadata, StreamPosition
from rucket.ports.index import Table
from rucket.recovery.verify import no_progress, verify_data_directory
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.commands import DeleteObject, NoteStream, PutObject
from rucket.state.rules.stream_rules import stream_position
from rucket.store.backup_manifest import BACKUP_MANIFEST
from rucket.store.index.sqlite_index import SqliteIndexReader
from tests.storage.bitrot.image import Image, RowKey, Stored, flipped, make_image, opened, rows_of

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.model.records import Record

_SECRETS = OperatorSecrets(("a root secret",), (b"m" * 32,))
back_up = partial(node_backup.back_up, secrets=_SECRETS)
restore = partial(restoring.restore, secrets=_SECRETS)


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Image:
    """A data directory in memory."""
    return make_image(tmp_path_factory.mktemp("image") / "data")


@pytest.fixture
def data_dir(image: Image, tmp_path: Path) -> Path:
    """A data directory."""
    image.write(tmp_path / "data")
    return tmp_path / "data"


@pytest.fixture
def target(tmp_path: Path) -> Path:
    """Where a backup goes."""
    return tmp_path / "backup"


def _rows(data_dir: Path) -> dict[RowKey, Stored]:
    reader = SqliteIndexReader(str(data_dir / "index/index.db"))
    try:
        return rows_of(reader)
    finally:
        reader.close()


def _started(data_dir: Path, *commands: Record) -> dict[RowKey, Stored]:
    async def scenario() -> dict[RowKey, Stored]:
        async with opened(data_dir) as (store, index):
            for command in commands:
                await store.commit(command)
            return rows_of(index)

    return asyncio.run(scenario())


def _put(number: int) -> PutObject:
    metadata = ObjectMetadata(b"", 0, 1, "etag", "a" * 64)
    return PutObject(number.to_bytes(16, "big"), 1, f"new-{number}", metadata, Content(b"x"))


def _blob_files(directory: Path) -> dict[str, int]:
    """The blobs of a backup, each with its inode."""
    return {
        path.name: path.stat().st_ino for path in (directory / "blobs").rglob("*") if path.is_file()
    }


def test_a_restored_backup_is_what_was_there(image: Image, data_dir: Path, target: Path) -> None:
    """Every row, every blob, identity and keys; and the server goes on behind it."""
    report = back_up(data_dir, target, no_progress)
    restored = target.parent / "restored"
    restore(target, restored, no_progress)

    assert (report.manifest.position, report.problems) == (71, [])
    assert verify_backup(target, no_progress).problems == []
    assert _rows(restored) == image.rows
    verified = verify_data_directory(restored, None)
    assert verified.problems == []
    assert verified.figures["blobs"]["blobs"] == report.manifest.blob_count == report.copied_count
    for name in ("rucket.json", "keys/sealing.key"):
        assert (restored / name).read_bytes() == image.files[name]
    assert _started(restored, _put(1)).keys() >= image.rows.keys()
    assert verify_data_directory(restored, None).figures["index"]["position"] == 72


def _contains(directory: Path, key: bytes) -> bool:
    contents = [path.read_bytes() for path in directory.rglob("*") if path.is_file()]
    return any(key in content or key.hex().encode() in content for content in contents)


@pytest.mark.parametrize("secrets", [_SECRETS, NO_SECRETS, OperatorSecrets(sealing_key=b"s" * 32)])
def test_a_backup_leaves_no_plain_sealing_key_in_its_directory(
    image: Image, data_dir: Path, target: Path, secrets: OperatorSecrets
) -> None:
    key, other_key = image.files["keys/sealing.key"], b"o" * 32
    (data_dir / "keys/rotation.json").write_text(other_key.hex())
    back_up(data_dir, target, no_progress, secrets=replace(_SECRETS, allows_plain_key=True))
    assert _contains(target, key)
    assert "unencrypted sealing key" in verify_backup(target, no_progress).notes[0]

    back_up(data_dir, target, no_progress, secrets=secrets)

    assert not _contains(target, key)
    assert not _contains(target, other_key)


@pytest.mark.parametrize(
    "secrets",
    [
        OperatorSecrets(root_secrets=("another secret", *_SECRETS.root_secrets)),
        OperatorSecrets(master_keys=(b"n" * 32, *_SECRETS.master_keys)),
    ],
)
def test_either_secret_restores_the_sealing_key(
    image: Image, data_dir: Path, target: Path, secrets: OperatorSecrets
) -> None:
    back_up(data_dir, target, no_progress)

    result = restore(target, target.parent / "restored", no_progress, secrets=secrets)

    assert not result.skipped_key_count
    key_file = target.parent / "restored/keys/sealing.key"
    assert key_file.read_bytes() == image.files["keys/sealing.key"]


def test_a_restore_without_the_secret_needs_consent_to_lose_the_access_keys(
    image: Image, data_dir: Path, target: Path
) -> None:
    back_up(data_dir, target, no_progress)
    restored = target.parent / "restored"

    wrong = OperatorSecrets(("wrong secret",))
    with pytest.raises(ConfigurationError, match=r"RUCKET__AUTH__SECRET_KEY.*--skip-sealed-keys"):
        restore(target, restored, no_progress, secrets=wrong)
    assert not restored.exists()

    result = restore(target, restored, no_progress, secrets=wrong, skip_sealed_keys=True)

    rows = _rows(restored)
    lost = [table for table, _ in image.rows.keys() - rows.keys()]
    assert result.skipped_key_count == lost.count(Table.ACCESS_KEYS) > 0
    assert set(lost) == {Table.ACCESS_KEYS, Table.USER_ATTRIBUTES}
    assert rows.items() <= image.rows.items()
    assert verify_data_directory(restored, None).problems == []


def test_a_configured_sealing_key_is_needed_or_waived(
    image: Image, data_dir: Path, target: Path
) -> None:
    secrets = replace(_SECRETS, sealing_key=image.files["keys/sealing.key"])
    back_up(data_dir, target, no_progress, secrets=secrets)

    with pytest.raises(ConfigurationError, match="pass --skip-sealed-keys"):
        restore(target, target.parent / "waived", no_progress)
    waived = restore(target, target.parent / "waived", no_progress, skip_sealed_keys=True)
    restore(target, target.parent / "complete", no_progress, secrets=secrets)

    assert waived.skipped_key_count
    assert _rows(target.parent / "complete") == image.rows


def test_a_restored_server_tells_only_events_of_its_own(data_dir: Path, target: Path) -> None:
    """The log that the others were to be told from isn't there: none of them counts as lost."""
    notes = [
        NoteStream(bytes([number]) * 16, name, StreamPosition(60, 0))
        for number, name in enumerate((STREAM, "replication/there"))
    ]
    _started(data_dir, *notes)
    back_up(data_dir, target, no_progress)
    restored = target.parent / "restored"
    restore(target, restored, no_progress)

    index = SqliteIndexReader(str(restored / "index/index.db"))
    with index.snapshot() as snapshot:
        assert stream_position(snapshot, STREAM) is None
        assert stream_position(snapshot, "replication/there") is not None
    index.close()


def test_a_second_backup_copies_only_what_is_new(data_dir: Path, target: Path) -> None:
    """And lets go of what is no longer named."""
    back_up(data_dir, target, no_progress)
    before = _blob_files(target)
    _started(data_dir, _put(1), DeleteObject(b"d" * 16, 1, "large-1"))

    report = back_up(data_dir, target, no_progress)

    after = _blob_files(target)
    assert report.copied_count == 0
    assert after.items() < before.items()
    assert len(list((target / "checkpoints").iterdir())) == 1
    assert report.manifest.position == 73
    assert verify_backup(target, no_progress).problems == []


def test_a_backup_that_is_interrupted_leaves_the_one_before(
    image: Image, data_dir: Path, target: Path
) -> None:
    """And none, if there was none."""

    def full(stage: str, done: int, total: int | None) -> None:
        del stage, total
        if done == 2:
            raise StorageFullError("no room left")

    with pytest.raises(StorageFullError):
        back_up(data_dir, target, full)
    assert not is_backup(target)
    with pytest.raises(ConfigurationError, match="never completed"):
        restore(target, target.parent / "restored", no_progress)
    back_up(data_dir, target, no_progress)
    _started(data_dir, _put(1))
    with pytest.raises(StorageFullError):
        back_up(data_dir, target, full)

    restore(target, target.parent / "restored", no_progress)

    assert _rows(target.parent / "restored") == image.rows


def test_a_backup_keeps_the_keys_of_before_its_rows(data_dir: Path, target: Path) -> None:
    """A rotation that ends while blobs are copied takes a key off the list that rows still need."""
    register = data_dir / "keys" / "encryption.json"
    register.write_bytes(b"with the old key")

    def rotate(stage: str, done: int, total: int | None) -> None:
        del stage, done, total
        register.write_bytes(b"without it")

    back_up(data_dir, target, rotate)

    assert register.read_bytes() == b"without it"
    assert (target / "files" / "keys" / "encryption.json").read_bytes() == b"with the old key"


def test_an_interrupted_restore_is_no_data_directory(data_dir: Path, target: Path) -> None:
    """No server starts on it, and it isn't restored over."""
    back_up(data_dir, target, no_progress)
    restored = target.parent / "restored"

    def full(stage: str, done: int, total: int | None) -> None:
        raise StorageFullError(f"no room left: {stage} {done} {total}")

    with pytest.raises(StorageFullError):
        restore(target, restored, full)

    with pytest.raises(DataDirectoryError, match=r"no rucket\.json"):
        DataDirectory(str(restored), OsDisk()).prepare(SystemClock(), SystemRandom())
    with pytest.raises(ConfigurationError, match="isn't empty"):
        restore(target, restored, no_progress)


@pytest.mark.thorough
def test_a_restore_onto_devices_is_begun_again_in_an_empty_data_directory(
    data_dir: Path, target: Path, tmp_path: Path
) -> None:
    """What the interrupted one has left on the devices is no obstacle; what others have is, and is
    found before anything is made.
    """
    devices = [DeviceSettings(path=tmp_path / name) for name in ("one", "two")]
    prepare_node_devices(StorageSettings(data_dir=data_dir, devices=tuple(devices)))
    back_up(data_dir, target, no_progress)
    restored, paths = tmp_path / "restored", [str(device.path) for device in devices]
    shutil.rmtree(paths[0])

    with pytest.raises(ConfigurationError, match=r"two isn't empty.*a different data directory"):
        restore(target, restored, no_progress, paths)
    assert not restored.exists()
    assert not (tmp_path / "one").exists()
    shutil.rmtree(paths[1])

    def full(stage: str, done: int, total: int | None) -> None:
        raise StorageFullError(f"no room left: {stage} {done} {total}")

    with pytest.raises(StorageFullError):
        restore(target, restored, full, paths)
    shutil.rmtree(restored)
    restore(target, restored, no_progress, paths)

    prepare_node_devices(StorageSettings(data_dir=restored, devices=tuple(devices)))
    assert verify_data_directory(restored, None).problems == []
    assert not list(tmp_path.glob("*/restoring"))


@pytest.mark.parametrize("is_newer", [False, True])
def test_a_restored_node_leaves_the_devices_of_the_old_one_alone(
    data_dir: Path, target: Path, tmp_path: Path, *, is_newer: bool
) -> None:
    """What came to them after the backup would be garbage to it; nor does it take a device that the
    backup doesn't know yet.
    """
    storage = StorageSettings(data_dir=data_dir, devices=(DeviceSettings(path=tmp_path / "one"),))
    if is_newer:
        prepare_node_devices(StorageSettings(data_dir=data_dir))
        back_up(data_dir, target, no_progress)
        prepare_node_devices(storage)
    else:
        prepare_node_devices(storage)
        back_up(data_dir, target, no_progress)
    restored = tmp_path / "restored"
    restore(target, restored, no_progress)

    with pytest.raises(DataDirectoryError, match=r"one\. The data directory .* after that backup"):
        prepare_node_devices(storage.model_copy(update={"data_dir": restored}))

    prepare_node_devices(StorageSettings(data_dir=restored))
    prepare_node_devices(storage)


def test_damage_of_the_node_is_not_backed_up_unsaid(
    image: Image, data_dir: Path, target: Path
) -> None:
    """No backup; or one that says what it lacks."""
    blob_id = image.blob_ids[0].hex()
    path = next(data_dir.rglob(blob_id))
    path.write_bytes(flipped(path.read_bytes(), 100, 1))

    with pytest.raises(CorruptionError, match=blob_id):
        back_up(data_dir, target, no_progress)
    assert not is_backup(target)
    report = back_up(data_dir, target, no_progress, skip_damaged=True)

    assert report.manifest.missing_blobs == [blob_id]
    assert verify_backup(target, no_progress).notes
    restore(target, target.parent / "restored", no_progress)
    problems = verify_data_directory(target.parent / "restored", None).problems
    assert [problem.what for problem in problems] == [f"blob {blob_id}"]


def test_damage_of_a_backup_is_found(data_dir: Path, target: Path, tmp_path: Path) -> None:
    """Whatever file it is in, by verify and by restore."""
    back_up(data_dir, target, no_progress)
    files = [path for path in target.rglob("*") if path.is_file() and path.name != "LOCK"]
    for number, path in enumerate(files):
        data = path.read_bytes()
        path.write_bytes(flipped(data, len(data) // 2, 1))
        assert verify_backup(target, no_progress).problems, path
        with pytest.raises((CorruptionError, UnknownFormatError)):
            restore(target, tmp_path / f"damaged-{number}", no_progress)
        path.unlink()
        if path.name != "manifest.json":
            assert verify_backup(target, no_progress).problems, path
        path.write_bytes(data)
    assert verify_backup(target, no_progress).problems == []
    assert len(files) > 4


def test_wrong_directories_are_refused(data_dir: Path, target: Path, tmp_path: Path) -> None:
    """Each with what to do."""
    with pytest.raises(ConfigurationError, match="no data directory"):
        back_up(tmp_path / "nothing", target, no_progress)
    with pytest.raises(ConfigurationError, match="choose a backup directory outside it"):
        back_up(data_dir, data_dir / "backup", no_progress)
    (tmp_path / "other").mkdir()
    (tmp_path / "other/file").write_bytes(b"mine")
    with pytest.raises(ConfigurationError, match="not part of a backup"):
        back_up(data_dir, tmp_path / "other", no_progress)
    back_up(data_dir, target, no_progress)
    with pytest.raises(ConfigurationError, match="isn't empty"):
        restore(target, data_dir, no_progress)
    shutil.rmtree(data_dir)
    data_dir.mkdir()
    DataDirectory(str(data_dir), OsDisk()).prepare(SystemClock(), SystemRandom())
    with pytest.raises(ConfigurationError, match="another node"):
        back_up(data_dir, target, no_progress)


def test_garbage_waits_for_backups(tmp_path: Path) -> None:
    """For all of them; and only for those that live."""
    gate = GcLock(str(tmp_path / "state/garbage.lock"))
    seen = []
    with gate.try_lock_for_gc() as is_open:
        seen.append(is_open)
    with gate.suspend_gc(), gate.suspend_gc(), gate.try_lock_for_gc() as is_open:
        seen.append(is_open)
    with gate.try_lock_for_gc() as is_open:
        seen.append(is_open)

    assert seen == [True, False, True]


def test_a_newer_manifest_is_refused(data_dir: Path, target: Path) -> None:
    """And not guessed."""
    back_up(data_dir, target, no_progress)
    document = json.loads((target / "manifest.json").read_bytes())
    document["format_version"] = 2

    with pytest.raises(UnknownFormatError):
        BACKUP_MANIFEST.decode(json.dumps(document).encode(), "manifest")


def test_an_interrupted_backup_leaves_the_small_files_of_the_one_before(
    data_dir: Path, target: Path
) -> None:
    """A list of keys that has changed since stays what the old manifest speaks of."""
    (data_dir / "keys").mkdir(exist_ok=True)
    listed = data_dir / "keys/listed"
    listed.write_bytes(b"old")
    back_up(data_dir, target, no_progress)
    listed.write_bytes(b"new")

    write_small_files(OsDisk(), str(target), {"keys/listed": b"new"})

    assert verify_backup(target, no_progress).problems == []
    back_up(data_dir, target, no_progress)
    assert (target / "files/keys/listed").read_bytes() == b"new"
    assert [path.name for path in (target / "files/keys").glob("listed*")] == ["listed"]
    assert verify_backup(target, no_progress).problems == []


def test_a_backup_fails_if_a_copied_blob_disappears(data_dir: Path, target: Path) -> None:
    """No manifest is written, and the next backup copies the blob again."""
    removed: list[Path] = []

    def remove_one(*_: object) -> None:
        if not removed:
            removed.append(next(path for path in target.glob("blobs/**/*") if path.is_file()))
            removed[0].unlink()

    with pytest.raises(BackupTargetError, match="missing or damaged"):
        back_up(data_dir, target, remove_one)
    assert not (target / "manifest.json").exists()
    assert back_up(data_dir, target, no_progress).copied_count == 1
    assert not verify_backup(target, no_progress).problems
