"""Damaged, oversized and unrelated archives are rejected before anything is imported."""

import zipfile
from pathlib import Path

import pytest

from rucket.importer import archives
from rucket.importer.archives import ArchiveError, read_exports
from tests.unit.importer.exports import SECRET, iam_files, write_zip

_USERS = {"alice": {"secretKey": SECRET, "status": "enabled"}}
_ENTITIES = '<!DOCTYPE Tagging [<!ENTITY a "b">]><Tagging>&a;</Tagging>'


@pytest.mark.parametrize(
    ("files", "problem"),
    [
        ({"iam-assets/users.json": _USERS}, "policies.json is missing"),
        (iam_files(users={"alice": {"secretKey": SECRET}}), "missing required field `status`"),
        (iam_files(users=f'{{"alice": {{"secretKey": "{SECRET}'), "users.json' is damaged"),
        (iam_files(policies='{"a": {"b": ' + "[" * 100_000), "policies.json' is damaged"),
        ({"photos/lifecycle.xml": "<LifecycleConfiguration>"}, "not a valid Lifecycle"),
        ({"photos/tagging.xml": _ENTITIES}, "not a valid Tagging"),
        ({"photos/quota.json": {"quota": "large"}}, "quota.json' is damaged"),
        ({"../photos/quota.json": {}}, "does not belong in an IAM or bucket export"),
        ({"holiday/beach.jpg": "x"}, "contains no bucket settings"),
    ],
)
def test_an_invalid_file_is_named_without_its_secrets(tmp_path: Path, files, problem) -> None:
    with pytest.raises(ArchiveError, match=problem) as raised:
        read_exports([write_zip(tmp_path / "export.zip", files)])

    assert SECRET not in str(raised.value)


def test_a_damaged_archive_is_rejected_or_reads_as_before(tmp_path: Path) -> None:
    path = write_zip(tmp_path / "export.zip", iam_files(users=_USERS))
    intact, expected = path.read_bytes(), read_exports([path])
    for position in range(0, len(intact), 3):
        flipped = intact[:position] + bytes([intact[position] ^ 0x41]) + intact[position + 1 :]
        for damaged in (flipped, intact[:position]):
            path.write_bytes(damaged)
            try:
                found = read_exports([path])
            except ArchiveError:
                continue
            assert found == expected


@pytest.mark.parametrize(("limit", "problem"), [(50, "file is larger"), (5000, "contents are")])
def test_an_oversized_archive_is_rejected(tmp_path: Path, monkeypatch, limit, problem) -> None:
    monkeypatch.setattr(archives, "SIZE_BYTES_MAX", limit)

    with pytest.raises(ArchiveError, match=problem):
        read_exports([write_zip(tmp_path / "export.zip", {"photos/quota.json": " " * 9000})])


def test_repeated_contents_are_rejected(tmp_path: Path) -> None:
    for files in (iam_files(), {"photos/quota.json": {}}):
        path = write_zip(tmp_path / "export.zip", files)
        with pytest.raises(ArchiveError, match="more than one"):
            read_exports([path, path])
    with zipfile.ZipFile(path, "a") as archive, pytest.warns(UserWarning, match="Duplicate"):
        archive.writestr("photos/quota.json", "{}")
    with pytest.raises(ArchiveError, match="twice"):
        read_exports([path])


def test_a_bucket_may_be_named_like_the_iam_directory(tmp_path: Path) -> None:
    path = write_zip(tmp_path / "export.zip", {"iam-assets/quota.json": {}})

    assert read_exports([path]) == (None, {"iam-assets": {"quota.json": b"{}"}})
