"""Jobs change the files of a live blob only while they own it (`rucket.store.blobs.ownership`)."""

import ast
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[1] / "rucket"
_JOBS = (
    "cluster/blobs/blob_fetching.py",
    "cluster/blobs/repair_transfers.py",
    "cluster/blobs/replica_repair.py",
    "cluster/blobs/slot_building.py",
    "cluster/blobs/surplus_deletion.py",
    "cluster/blobs/surplus_replicas.py",
    "store/blobs/evacuation/draining.py",
    "store/blobs/evacuation/old_device_copy.py",
    "store/blobs/quarantine.py",
    "store/blobs/evacuation/rescue.py",
)
_CHANGES = {
    "_delete",
    "_reinstate_file",
    "finish",
    "isolate",
    "remove_device_copies",
    "remove_drained_file",
    "remove_duplicate",
    "retire_damaged",
    "store_replicas",
}
_EXCEPTIONS = {
    # `BlobFetcher._finish` calls these two functions while it owns the blob.
    ("cluster/blobs/slot_building.py", "remove_duplicate"),
    ("cluster/blobs/surplus_deletion.py", "_delete"),
    # This removes the copy of a blob that no object needs any more.
    ("store/blobs/evacuation/rescue.py", "remove_device_copies"),
}


def unowned_changes(node):
    if isinstance(node, ast.With) and "own(" in ast.unparse(node.items[0]):
        return
    if isinstance(node, ast.Attribute) and node.attr in _CHANGES:
        yield node.attr
    for child in ast.iter_child_nodes(node):
        yield from unowned_changes(child)


@pytest.mark.parametrize("name", _JOBS)
def test_a_job_changes_files_only_as_their_owner(name):
    found = list(unowned_changes(ast.parse((_ROOT / name).read_text())))

    assert found == [change for module, change in _EXCEPTIONS if module == name]
