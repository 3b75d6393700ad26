import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import BackupTargetError
from rucket.store.backups.directory_target import DirectoryTarget
from rucket.store.backups.read_only_target import ReadOnlyTarget


def test_a_read_only_target_refuses_every_change(tmp_path):
    (tmp_path / "file").write_bytes(b"data")
    target = ReadOnlyTarget(DirectoryTarget(OsDisk(), str(tmp_path)))

    for change in (target.lock, lambda: target.write("file", b""), lambda: target.remove("file")):
        with pytest.raises(BackupTargetError, match="only for reading"):
            change()

    assert target.read("file") == b"data"
