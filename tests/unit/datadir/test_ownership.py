"""The check at startup looks only at Rucket's files, and is limited in a large store."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from rucket.datadir import ownership
from rucket.datadir.ownership import ROOT_MARKER, check_ownership
from rucket.model.errors import DataDirectoryError
from tests.support.litter import Litter

if TYPE_CHECKING:
    from pathlib import Path

_BLOBS = [f"blobs/files/00/{number:032x}" for number in range(50)]


class _Access:
    """Replaces `os.access`, which grants root everything."""

    def __init__(self) -> None:
        self.checked: set[str] = set()
        self.denied = ""

    def __call__(self, path: str, _mode: int, **_: bool) -> bool:
        self.checked.add(path)
        return path != self.denied


@pytest.fixture
def access(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> _Access:
    for name in ("state/clock.json", "blobs/device.json", f"blobs/{ROOT_MARKER}", *_BLOBS):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.setattr(os, "access", found := _Access())
    return found


@pytest.mark.parametrize("name", ["state/clock.json", "blobs/files/00", _BLOBS[-1]])
def test_a_forbidden_entry_is_named(tmp_path: Path, access: _Access, name: str) -> None:
    access.denied = str(tmp_path / name)

    with pytest.raises(DataDirectoryError, match=f"{name}. Use `chown -R`"):
        check_ownership(tmp_path)


def test_unrelated_entries_are_not_checked(tmp_path: Path, access: _Access) -> None:
    own = {str(path) for path in (tmp_path, *tmp_path.rglob("*"))}
    Litter().add_everywhere(tmp_path)

    check_ownership(tmp_path)

    assert access.checked == own


def test_the_mount_point_of_a_missing_disk_is_not_checked(tmp_path: Path, access: _Access) -> None:
    (tmp_path / "mount").mkdir()

    check_ownership(tmp_path, [str(tmp_path / "mount")])

    assert str(tmp_path / "mount") not in access.checked


def test_a_limited_check_still_finds_the_marker_of_root(
    tmp_path: Path, access: _Access, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ownership, "ENTRY_COUNT_MIN", 10)
    monkeypatch.setattr(ownership, "DURATION_S_MAX", -1)

    check_ownership(tmp_path)

    assert len(access.checked) <= 20
    assert str(tmp_path / "blobs" / ROOT_MARKER) in access.checked
