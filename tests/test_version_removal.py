"""Only `revise_version` in `state/versions/version_removal.py` removes a version or weakens its
lock.

The check is syntactic. If it fails on your change, call `revise_version` and state your grounds.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

_PACKAGE = Path(__file__).parents[1] / "rucket"
_ROW_WRITERS = frozenset({"put", "delete", "delete_range"})
_VERSION_TABLE = re.compile(r"Table\.(OBJECTS|OBJECT_VERSIONS|NULL_VERSIONS)\b")
_ROWS = "state/versions/object_versions.py"

_CALLERS = {
    "remove_version": {"state/versions/version_removal.py:revise_version"},
    "overwrite_current": {"state/versions/version_removal.py:revise_version"},
    "rewrite_version": {
        "state/versions/version_removal.py:revise_version",
        f"{_ROWS}:replace_metadata",  # It asserts that the lock is unchanged.
    },
    "put_newest": {"state/versions/version_removal.py:write_newest", f"{_ROWS}:insert_version"},
    "_remove_noncurrent": {f"{_ROWS}:remove_version"},
}
"""The functions that remove or overwrite the row of a version, and their only callers."""

_WRITERS = {
    f"{_ROWS}:{name}"
    for name in (
        *("remove_version", "rewrite_version", "put_newest"),
        *("_remove_noncurrent", "_put_noncurrent", "_put_current"),
    )
} | {"state/rows.py:put_null_version"}

_WRITERS_OF_ANY_TABLE = {
    "state/batched_rows.py",  # It passes on the writes of its callers.
    "state/set_aside.py",  # A constant names its table.
    "state/rules/extent_rules.py",  # It changes only the content of a row.
}


def _violations(path, source):
    for statement in ast.parse(source).body:
        place = f"{path}:{getattr(statement, 'name', '')}"
        for node in ast.walk(statement):
            name = getattr(node, "attr", getattr(node, "id", ""))
            if isinstance(node, ast.alias) and node.asname:
                name = node.name
            if name in _CALLERS and place not in _CALLERS[name]:
                yield f"{place} uses {name}"
            if place not in _WRITERS and _may_write_version(path, node):
                yield f"{place} calls {ast.unparse(node)}"


def _may_write_version(path, node):
    if not isinstance(node, ast.Call) or getattr(node.func, "attr", "") not in _ROW_WRITERS:
        return False
    table = ast.unparse(node.args[0]) if node.args else ""
    if table.startswith("Table."):
        return bool(_VERSION_TABLE.match(table))
    return path.startswith("state/") and path not in _WRITERS_OF_ANY_TABLE


def test_no_other_code_removes_or_unlocks_a_version():
    words = re.compile("|".join([*_CALLERS, _VERSION_TABLE.pattern, "Transaction"]))
    sources = {
        path.relative_to(_PACKAGE).as_posix(): path.read_text() for path in _PACKAGE.rglob("*.py")
    }

    found = [
        violation
        for path, source in sorted(sources.items())
        if words.search(source)
        for violation in _violations(path, source)
    ]

    assert found == []


@pytest.mark.parametrize(
    "line",
    [
        "remove_version(transaction, bucket_id, key, found)",
        "object_versions.rewrite_version(transaction, bucket_id, key, changed, content)",
        "from rucket.state.versions.object_versions import remove_version as drop",
        "partial(put_newest, transaction)",
        "transaction.delete(Table.OBJECTS, row_key)",
        "rows.delete_range(Table.OBJECT_VERSIONS, start, stop)",
        "transaction.put(Table.OBJECTS, row_key, value)",
        "transaction.delete(table, row_key)",
    ],
)
def test_the_check_finds_a_new_removal(line):
    assert list(_violations("state/rules/new.py", line))


def test_every_guarded_name_is_defined():
    """A renamed function would otherwise escape the check without failing it."""
    module = ast.parse((_PACKAGE / _ROWS).read_text())

    assert set(_CALLERS) <= {each.name for each in module.body if isinstance(each, ast.FunctionDef)}
