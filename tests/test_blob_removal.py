"""Only `rucket/blob_deletion.py` and `rucket/cluster/blobs/surplus_deletion.py` delete blob bytes.

The check is syntactic. It finds every use of a method that can delete or replace a blob, a segment
or a file, whether the method is called or passed on, and compares it with the lists below. If it
fails on your change, call a function of the removal module, or add one that says why it is safe.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.syntax_trees import modules_mentioning

if TYPE_CHECKING:
    from collections.abc import Iterator

_ROOT = Path(__file__).parents[1]
_REMOVAL = "blob_deletion.py"

_BLOB_METHODS = frozenset(
    {
        "delete",
        "delete_fragment",
        "delete_local",
        "queue_delete",
        "delete_from_other_devices",
        "write_tombstone",
        "punch_hole",
        "Permit",
    }
)
_FILE_METHODS = frozenset({"remove", "rename", "replace", "truncate", "renames", "move"})
_PATH_METHODS = frozenset({"unlink", "rmtree", "ftruncate"})
_FILE_SYSTEM = re.compile(r"(disk(\(\))?|file|^os|^shutil|path\(.*\))$", re.IGNORECASE)
_INDEX = re.compile(r"transaction$")

_IMPLEMENTATIONS = {
    "cluster/blobs/replicated_blobs.py": {"delete", "delete_local"},
    "disk/os_disk.py": {"remove", "rename"},
    "ports/blobs.py": {"delete_local"},
    "store/blobs/device_blobs.py": {"delete"},
    "store/blobs/files/file_blobs.py": {"delete"},
    "store/blobs/node_blobs.py": {"delete", "_delete_file", "delete_from_other_devices"},
    "store/blobs/packed/packed_blobs.py": {"delete"},
}
"""The functions that implement the guarded methods."""

_EXCEPTIONS = {
    # A writer removes the file that it has just created, or replaces a damaged file atomically.
    "store/blobs/files/file_blobs.py": {"abort", "_link_unless_intact"},
    # The only deletion of a live blob's bytes. It needs a census, which is in a higher layer.
    "cluster/blobs/surplus_deletion.py": {"_delete"},
    # The file is renamed into the quarantine and keeps its bytes.
    "store/blobs/quarantine.py": {"_move_file", "_remove_target", "_store"},
    # Removes the list of awaited nodes.
    "cluster/log/replicated_log.py": {"_await_nodes"},
    # Punches holes only into the index file.
    "store/index/free_pages.py": {"_punch"},
    # Probes the file system with an empty file that has no name yet.
    "store/blobs/mirrors/open_mirrors.py": {"_supports_mirrors"},
    "disk/file_system_probe.py": {"_missing_optional_features", "_discard"},
    # These delete only files that were never linked, and never replace an existing file.
    "disk/temporary_files.py": {"list_and_clean", "link", "close", "_create_locked"},
    # Relocation maps are replaced atomically.
    "store/blobs/packed/relocation_maps.py": {"save"},
    # A summary holds no blob bytes.
    "store/blobs/summaries/summary_files.py": {"discard"},
    # These delete from a backup, never from a node's devices.
    "backup/node_backup.py": {"copy_blob", "_remove_others"},
    "store/backups/directory_target.py": {"remove"},
}

_WITHOUT_BLOB_FILES = (
    "cluster/log/awaited_nodes.py",
    "cluster/log/consensus_state.py",
    "cluster/log/snapshot_install.py",
    "cluster/log/raft_log_storage.py",
    "backup/node_files.py",
    "backup/scratch.py",
    "datadir/damaged_metadata.py",
    "daemon/repair/index_repair.py",
    "daemon/machine/metadata_move.py",
    "datadir/data_directory.py",
    "datadir/disk_adoption.py",
    "recovery/accept_index.py",
    "recovery/database/move_out.py",
    "recovery/database/stopped_node.py",
    "recovery/leave_cluster.py",
    "recovery/log_repair.py",
    "datadir/access.py",
    "datadir/ownership.py",
    "backup/restored_devices.py",
    "datadir/local_servers.py",
    "datadir/root_secret.py",
    "datadir/run_files.py",
    "disk/audit_file.py",
    "disk/copy_on_write.py",
    "net/sockets/unix_sockets.py",
    "observe/metrics/metric_directory.py",
    "store/access_log_spool.py",
    "store/blobs/devices/device_flags.py",
    "store/blobs/devices/device_preparation.py",
    "store/checkpoints/",
    "store/time_series/",
    "store/index/",
    "store/watermark_files.py",
    "store/log_cursors.py",
    "store/reserve.py",
    "store/small_documents.py",
    "store/wal/",
)
"""Modules that delete or rename other files than blobs and segments."""

_UNPUBLISHED_CALLERS = {
    "cluster/blobs/fragment_writers.py",
    "cluster/blobs/replicated_blobs.py",
    "cluster/blobs/write_quorum.py",
    "service/data/blob_batching.py",
    "service/s3/compressing.py",
    "service/s3/content_moving.py",
    "service/geo/refetch/fetching.py",
    "service/s3/ingest.py",
}
"""The writers of blobs. Only they can know that an id was never returned."""


def _attributes(node: ast.AST, function: str = "") -> Iterator[tuple[str, ast.Attribute]]:
    """Each attribute access outside annotations, with the name of its enclosing function."""
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        for statement in node.body:
            yield from _attributes(statement, node.name)
        return
    if isinstance(node, ast.Attribute):
        yield function, node
    for child in ast.iter_child_nodes(node):
        if child is not getattr(node, "annotation", None):
            yield from _attributes(child, function)


def _deletions(name: str, module: ast.Module) -> Iterator[tuple[str, str]]:
    """The function and the text of each use that may delete or replace blob bytes."""
    has_blob_files = not name.startswith(_WITHOUT_BLOB_FILES)
    for function, node in _attributes(module):
        if node.attr in _BLOB_METHODS:
            is_found = not _INDEX.search(ast.unparse(node.value))
        elif node.attr in _FILE_METHODS:
            is_found = has_blob_files and bool(_FILE_SYSTEM.search(ast.unparse(node.value)))
        else:
            is_found = has_blob_files and node.attr in _PATH_METHODS
        if is_found:
            yield function, ast.unparse(node)
    for node in ast.walk(module):
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") in {
            "Permit",
            *_PATH_METHODS,
        }:
            yield "", ast.unparse(node.func)


def test_no_other_module_deletes_blob_bytes() -> None:
    """Every other use is listed above with its reason."""
    methods = "|".join(_BLOB_METHODS | _FILE_METHODS | _PATH_METHODS)
    found = [
        f"rucket/{name}: {function}() uses {text}"
        for name, module in modules_mentioning(rf"\b({methods})\b")
        if name != _REMOVAL
        for function, text in _deletions(name, module)
        if function not in _IMPLEMENTATIONS.get(name, set()) | _EXCEPTIONS.get(name, set())
    ]

    assert found == []


@pytest.mark.parametrize(
    "line",
    [
        "gateway.blobs.delete(blob_id)",
        "tasks.run_blocking(own.delete, blob_id)",
        "member.queue_delete([blob_id])",
        "self._disk.remove(path)",
        "mirror.punch_hole(start, end)",
        "OsDisk().rename(new, path)",
        "os.replace(new, path)",
        "Path(name).unlink()",
        "shutil.rmtree(directory)",
        "removal.Permit(ids, True)",
        "Permit(ids, True)",
    ],
)
def test_the_check_finds_a_new_deletion(line: str) -> None:
    """The check above can fail."""
    assert list(_deletions("jobs/new.py", ast.parse(line)))


def test_only_writers_remove_unpublished_blobs() -> None:
    """These removals rest on who calls them, because the index cannot confirm them."""
    callers = {
        name
        for name, module in modules_mentioning("_unpublished")
        for node in ast.walk(module)
        if getattr(node, "attr", getattr(node, "id", "")).endswith("_unpublished")
    }

    assert callers <= _UNPUBLISHED_CALLERS


def test_the_architecture_page_lists_every_reason() -> None:
    """A new function of the removal module needs a row in the table."""
    page = (_ROOT / "docs/internals/architecture.md").read_text()
    module = ast.parse((_ROOT / "rucket" / _REMOVAL).read_text())
    names = [each.name for each in module.body if isinstance(each, ast.FunctionDef)]

    assert [
        name for name in names if "_" in name.removeprefix("is_") and f"`{name}`" not in page
    ] == []


def test_every_guarded_name_is_defined():
    """A renamed method would otherwise escape the check without failing it."""
    defined = {
        node.name
        for _, module in modules_mentioning(rf"(def|class) ({'|'.join(_BLOB_METHODS)})\b")
        for node in ast.walk(module)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)
    }

    assert _BLOB_METHODS - defined == set()
