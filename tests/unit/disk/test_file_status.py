"""An unreadable file must not pass for a missing file."""

import errno

import pytest

from rucket.disk import file_status

_CHECKS = (file_status.exists, file_status.is_file, file_status.is_dir)


def test_files_directories_and_missing_paths_are_told_apart(tmp_path):
    (file := tmp_path / "file").touch()
    paths = file, tmp_path, tmp_path / "missing", file / "below"

    assert [[check(path) for check in _CHECKS] for path in paths] == [
        [True, True, False],
        [True, False, True],
        [False] * 3,
        [False] * 3,
    ]


@pytest.mark.parametrize("check", _CHECKS)
def test_other_errors_are_raised(tmp_path, check):
    (loop := tmp_path / "loop").symlink_to(loop)

    with pytest.raises(OSError, check=lambda error: error.errno == errno.ELOOP):
        check(loop)
