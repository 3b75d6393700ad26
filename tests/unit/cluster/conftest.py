"""Fixtures for the unit tests of the cluster."""

import shutil
import tempfile
from pathlib import Path

import pytest

_MEMORY = Path("/dev/shm")
_FREE_BYTES_MIN = 2 << 30


@pytest.fixture
def tmp_path(tmp_path):
    """Returns a directory in memory if there is enough space.

    These tests prepare many devices with hundreds of directories each, which is slow on a disk.
    The tests of `rucket.disk` and `rucket.store`, and all real servers, still use the disk.
    """
    if not _MEMORY.is_dir() or shutil.disk_usage(_MEMORY).free < _FREE_BYTES_MIN:
        yield tmp_path
        return
    with tempfile.TemporaryDirectory(prefix="rucket-test-", dir=_MEMORY) as directory:
        yield Path(directory)
