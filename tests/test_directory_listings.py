"""Every listing of Rucket's directories selects its entries with a `Layout`.

The check is syntactic. If it fails on your change, pass a layout from `rucket/model/layout.py`.
"""

from __future__ import annotations

import ast

import pytest

from rucket.model import layout
from rucket.model.layout import EntryKind
from rucket.ports.monitoring import RANGES
from tests.support.litter import variants_of
from tests.support.syntax_trees import modules_mentioning

_UNFILTERED = frozenset({"listdir", "scandir", "iterdir", "glob", "iglob", "rglob", "rmtree"})
_ALLOWED = {
    # These apply a layout themselves.
    "disk/temporary_files.py",
    "datadir/ownership.py",
    "observe/metrics/metric_directory.py",
    # These look for unrelated entries, and never open or delete them.
    "store/empty_directories.py",
    "config/from_minio/minio.py",
    # This copies every entry.
    "daemon/machine/metadata_move.py",
    # These list other directories than Rucket's.
    "console/assets.py",
    "daemon/children/process_control.py",
    "daemon/children/stuck_readers.py",
    "datadir/declared_mounts.py",
    "disk/audit_file.py",
    "disk/physical_disks.py",
    "runtime/cpu_demand.py",
    "runtime/thread_states.py",
}


def _is_unfiltered(call: ast.Call) -> bool:
    function = ast.unparse(call.func)
    name = function.rpartition(".")[2]
    if name == "list_directory":
        return len(call.args) + len(call.keywords) < 2
    return name in _UNFILTERED or function in ("os.walk", "os.fwalk")


def test_only_the_listed_modules_see_unrelated_entries() -> None:
    found = {
        name
        for name, module in modules_mentioning("|".join([*_UNFILTERED, "list_directory", "walk"]))
        for node in ast.walk(module)
        if isinstance(node, ast.Call) and _is_unfiltered(node)
    }

    assert found == _ALLOWED


@pytest.mark.parametrize(
    ("names", "name"),
    [
        (layout.LOG, "0000000001.wal"),
        (layout.LOG, "spare-1.new"),
        (layout.CHECKPOINT_DIRECTORY, f"{7:020}.ckpt.new"),
        (layout.INDEX, "index.db-wal"),
        (layout.LOG_CURSORS, "copies.json"),
        (layout.WATERMARKS, "gateway-0123456789abcdef"),
        (layout.ACCESS_LOGS, f"{7:015}-0123456789abcdef"),
        (layout.METRICS, "counter_12.db"),
        (layout.BLOB_FILES, "ab" * 16),
        (layout.SEGMENTS, "0123456789ab.seg"),
        (layout.BACKUP_SMALL_FILES, "sealing.key-0123abcd"),
        (layout.TEMPORARY_FILES, ".rucket-tmp-" + "ab" * 12),
    ],
)
def test_a_layout_matches_a_file_but_not_its_lookalikes(names: layout.Layout, name: str) -> None:
    assert names.owns(name, EntryKind.FILE)
    assert not names.owns(name, EntryKind.DIRECTORY)
    assert not [each for each in variants_of(name) if names.has_file(each)]


def test_the_layout_has_the_history_file_of_every_time_range() -> None:
    state = layout.DATA_DIRECTORY.subdirectory("state")
    history = state and state.subdirectory("history")

    assert history
    assert all(history.has_file(f"{name}.v1") for name in RANGES)
