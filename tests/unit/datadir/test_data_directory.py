"""The small files of a data directory."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from rucket.datadir.data_directory import (
    DATA_DIRECTORY_FORMAT_VERSION,
    DataDirectory,
    NodeIdentity,
)
from rucket.disk.os_disk import OsDisk
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import (
    CorruptionError,
    DataDirectoryError,
    DeviceError,
    UnknownFormatError,
)
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.cluster_version import (
    NEWEST_CLUSTER_VERSION,
    OLDEST_CLUSTER_VERSION,
    PREVIOUS_CLUSTER_VERSION,
)

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def directory(tmp_path: Path) -> DataDirectory:
    """An empty one."""
    return DataDirectory(str(tmp_path), OsDisk())


def _write_identity(root: Path, format_version: int) -> None:
    text = {"format_version": format_version, "node_id": "0123456789abcdef", "created_ms": 5}
    check = crc32c(json.dumps(text, sort_keys=True).encode())
    (root / "rucket.json").write_text(json.dumps({**text, "check": check}))


def test_an_identity_is_made_once(directory: DataDirectory) -> None:
    """And read back at every start."""
    made = directory.prepare(SystemClock(), SystemRandom())

    assert directory.prepare(SystemClock(), SystemRandom()) == made
    assert directory.read_identity() == made


def test_a_directory_of_an_earlier_release_is_brought_up_to_date(
    tmp_path: Path, directory: DataDirectory, caplog: pytest.LogCaptureFixture
) -> None:
    """So that the earlier one refuses it from then on; it stays whose it was. The log says so once,
    and names the way back.
    """
    _write_identity(tmp_path, 1)

    prepared = directory.prepare(SystemClock(), SystemRandom())

    assert prepared == NodeIdentity(DATA_DIRECTORY_FORMAT_VERSION, "0123456789abcdef", 5)
    directory.prepare(SystemClock(), SystemRandom())
    (said,) = caplog.messages
    assert f"from format 1 to {DATA_DIRECTORY_FORMAT_VERSION}" in said
    assert "rucket restore" in said
    assert directory.read_identity() == prepared


def test_a_directory_keeps_its_format_until_the_upgrade_is_finished(
    tmp_path: Path, directory: DataDirectory
) -> None:
    """Its node announces the previous release's version, which holds the other nodes back."""
    _write_identity(tmp_path, OLDEST_CLUSTER_VERSION)

    held = directory.prepare(SystemClock(), SystemRandom(), finalizes_upgrades=False)

    assert (held.format_version, held.announced_version) == (
        OLDEST_CLUSTER_VERSION,
        PREVIOUS_CLUSTER_VERSION,
    )
    assert (
        directory.upgrade_format(NEWEST_CLUSTER_VERSION).announced_version == NEWEST_CLUSTER_VERSION
    )
    assert directory.upgrade_format(OLDEST_CLUSTER_VERSION).format_version == NEWEST_CLUSTER_VERSION


def test_a_new_directory_holds_no_upgrade_back(
    directory: DataDirectory, caplog: pytest.LogCaptureFixture
) -> None:
    """But the release before can open it: its node may join a cluster that goes back."""
    for _ in range(2):
        made = directory.prepare(SystemClock(), SystemRandom(), finalizes_upgrades=False)
        assert (made.format_version, made.announced_version) == (
            PREVIOUS_CLUSTER_VERSION,
            NEWEST_CLUSTER_VERSION,
        )

    assert directory.upgrade_format(NEWEST_CLUSTER_VERSION).made_for == 0
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", CorruptionError),
        ("[]", CorruptionError),
        ('{"format_version": 1, "node_id": "00"}', CorruptionError),
        ('{"format_version": 1, "node_id": "00", "created_ms": 5, "check": 5}', CorruptionError),
        ('{"format_version": 99}', UnknownFormatError),
    ],
)
def test_what_is_no_identity_is_refused(
    tmp_path: Path, directory: DataDirectory, text: str, error: type[Exception]
) -> None:
    """Never guessed."""
    (tmp_path / "rucket.json").write_text(text)

    with pytest.raises(error):
        directory.read_identity()


def test_data_without_an_identity_is_not_taken_over(
    tmp_path: Path, directory: DataDirectory
) -> None:
    """It may be somebody else's."""
    (tmp_path / "blobs").mkdir()

    with pytest.raises(DataDirectoryError, match=r"no rucket\.json"):
        directory.prepare(SystemClock(), SystemRandom())


def test_a_sealing_key_of_another_size_is_refused(tmp_path: Path, directory: DataDirectory) -> None:
    """A new one would make every secret unreadable."""
    directory.prepare(SystemClock(), SystemRandom())
    (tmp_path / "keys/sealing.key").write_bytes(b"short")

    with pytest.raises(CorruptionError):
        directory.ensure_sealing_key(SystemRandom())


def test_a_log_whose_disk_is_gone_cannot_be_written(
    tmp_path: Path, directory: DataDirectory
) -> None:
    """One that is there can, and nothing is left of the attempt."""
    with pytest.raises(DeviceError, match="is its disk mounted"):
        directory.check_writable()
    (tmp_path / "wal").mkdir()

    directory.check_writable()

    assert list((tmp_path / "wal").iterdir()) == []
