"""One function deletes backup data, and it checks that each removal is safe."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

import rucket
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import BackupTargetError
from rucket.model.names import BlobId
from rucket.store.backups.blob_table import BlobTable
from rucket.store.backups.deletion import References, remove_from_target
from rucket.store.backups.directory_target import DirectoryTarget

_ROOT = Path(rucket.__file__).parent
_TARGET_NAMES = ("backup_target", "directory_target", "open_target", "backup_blob_store")
_REMOVING = frozenset({"remove", "delete", "unlink", "rmtree", "rmdir", "remove_directory"})
_ALLOWED = {
    "store/backups/deletion.py:remove_from_target": "the function that checks every removal",
    "store/backups/directory_target.py:remove": "implements the port",
    "store/backups/read_only_target.py:__init__": "refuses every removal",
    "wire/s3_client/backup_target.py:remove": "implements the port",
    "wire/s3_client/backup_lock.py:_release": "deletes only the lock and the claim",
    "backup/node_backup.py:copy_blob": "replaces a copy that cannot be opened",
    "backup/scratch.py:_clear_directory": "empties a local scratch directory",
    "backup/restored_devices.py:register": "removes the restore marker from a device",
}


def _removes(node: ast.AST) -> bool:
    if isinstance(node, ast.Constant):
        return node.value == "DELETE"
    return isinstance(node, ast.Attribute) and node.attr in _REMOVING


def test_only_one_function_deletes_from_a_backup_target() -> None:
    """This covers every module that handles backups or can reach a target."""
    found = set()
    for path in _ROOT.rglob("*.py"):
        name, source = str(path.relative_to(_ROOT)), path.read_text()
        if "backup" not in name and not any(each in source for each in _TARGET_NAMES):
            continue
        for statement in ast.parse(source).body:
            for scope in statement.body if isinstance(statement, ast.ClassDef) else [statement]:
                if any(map(_removes, ast.walk(scope))):
                    found.add(f"{name}:{getattr(scope, 'name', '')}")
    assert found == set(_ALLOWED)


_BLOB = BlobId(b"\x81" * 16)
_PIECE = f"blobs/00/{_BLOB.hex()}.1"


def _references(*files: str, has_blob: bool = False) -> References:
    references = References(set(files))
    if has_blob:
        references.blobs.add(_BLOB)
    return references


@pytest.mark.parametrize(
    ("name", "retained", "retired", "reason"),
    [
        ("rows/a", _references(), _references("rows/a"), "no backup would remain"),
        ("rows/a", _references("rows/a"), _references("rows/a"), "retained backup references"),
        ("rows/a", _references("rows/b"), _references("rows/c"), "not known to belong"),
        (_PIECE, _references("rows/a", has_blob=True), _references(has_blob=True), "references"),
        (_PIECE, _references("rows/a"), _references(), "not known to belong"),
    ],
)
def test_an_unsafe_removal_is_refused(
    tmp_path: Path, name: str, retained: References, retired: References, reason: str
) -> None:
    """The file stays, and the error states the reason."""
    target = DirectoryTarget(OsDisk(), str(tmp_path))
    target.write(name, b"data")
    with pytest.raises(BackupTargetError, match=reason):
        remove_from_target(target, name, retained=retained, retired=retired)
    assert target.read(name) == b"data"


def test_a_table_of_blobs_finds_exactly_what_was_added() -> None:
    """Ids of mostly zeros also match across the boundaries of entries."""
    table = BlobTable()
    ids = [BlobId(number.to_bytes(16, "big")) for number in range(40_000)]
    for number, blob_id in enumerate(ids):
        if number % 2:
            table.add(blob_id, -number)
    assert [table.get(each) for each in ids] == [-n if n % 2 else None for n in range(len(ids))]
