"""What a released version stored opens whole: every object as clients saw it then."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from rucket.datadir.data_directory import DATA_DIRECTORY_FORMAT_VERSION
from tests.golden.released_data import CAROL, RELEASED, SETTINGS, client, seen, unpack
from tests.support.forked_rucket import run_rucket
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path

_RELEASES = sorted(path.parent.name for path in RELEASED.glob("*/data.tar.xz"))


def _rucket(*arguments: str) -> None:
    ended = run_rucket(*arguments)
    assert ended.returncode == 0, ended.stdout + ended.stderr


def _check(server: RucketProcess, expected: dict[str, Any]) -> None:
    """Answers may say more than they did."""
    for user in (ALICE, CAROL):
        found = seen(client(server, user))
        assert found.keys() == expected[user.user_name].keys()
        for name, then in expected[user.user_name].items():
            now = found[name]
            if isinstance(then, dict):
                now = {field: now.get(field) for field in then}
            assert now == then, name


@pytest.mark.thorough
@pytest.mark.parametrize("release", _RELEASES)
def test_a_data_directory_of_a_release_opens_whole(tmp_path: Path, release: str) -> None:
    """Its server was killed; this one answers the same, takes writes, and finds nothing wrong."""
    expected = unpack(release, tmp_path)
    _rucket("verify", "-d", str(tmp_path / "data"))

    with RucketProcess(tmp_path, SETTINGS) as server:
        _check(server, expected)
        s3 = client(server)
        s3.put_object(Bucket="plain", Key="new", Body=b"new")
        assert s3.get_object(Bucket="plain", Key="new")["Body"].read() == b"new"
        s3.delete_object(Bucket="plain", Key="in parts")

    _rucket("verify", "-d", str(tmp_path / "data"))
    identity = json.loads((tmp_path / "data/rucket.json").read_text())
    assert identity["format_version"] == DATA_DIRECTORY_FORMAT_VERSION


@pytest.mark.thorough
@pytest.mark.parametrize("release", _RELEASES)
def test_a_backup_of_a_release_is_restored(tmp_path: Path, release: str) -> None:
    """And serves what it shows."""
    expected = unpack(release, tmp_path)
    _rucket("verify", "-d", str(tmp_path / "backup"))
    server = RucketProcess(tmp_path / "restored", SETTINGS)

    _rucket("restore", str(tmp_path / "backup"), "-d", str(server.data_dir))

    with server:
        _check(server, expected)


@pytest.mark.thorough
@pytest.mark.parametrize("release", _RELEASES)
def test_an_index_of_a_release_is_built_again(tmp_path: Path, release: str) -> None:
    """From its checkpoint and its log."""
    expected = unpack(release, tmp_path)
    for path in (tmp_path / "data/index").iterdir():
        path.unlink()

    _rucket("rebuild-index", "-d", str(tmp_path / "data"))

    with RucketProcess(tmp_path, SETTINGS) as server:
        _check(server, expected)
