"""The audit file under rotation, concurrent writers, crashes and a full disk."""

from __future__ import annotations

import errno
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from rucket.disk.audit_file import AuditFile
from rucket.model.errors import DeliveryFailedError
from rucket.store.space_budget import allows_request_records


def test_concurrent_writers_lose_no_line_while_the_file_rotates(tmp_path):
    lines = [b"%04d\n" % number for number in range(100)]

    def write(line):
        AuditFile(
            tmp_path / "audit", size_bytes_max=50, allows_requests=allows_request_records
        ).write([line], are_changes=False)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(write, lines))

    contents = [path.read_bytes() for path in tmp_path.iterdir()]
    assert sorted(b"".join(contents).splitlines(keepends=True)) == lines
    assert max(map(len, contents)) == 50


def test_only_the_newest_rotated_files_are_kept(tmp_path):
    (tmp_path / "audit.1").write_bytes(b"from logrotate")
    file = AuditFile(
        tmp_path / "audit",
        size_bytes_max=1,
        retained_count=2,
        allows_requests=allows_request_records,
    )
    for number in range(5):
        file.write([b"%d\n" % number], are_changes=False)

    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {
        "audit.1": b"from logrotate",
        "audit.00000003": b"2\n",
        "audit.00000004": b"3\n",
        "audit": b"4\n",
    }


def test_a_renamed_file_is_replaced_and_a_partial_line_is_ended(tmp_path):
    path = tmp_path / "audit"
    path.write_bytes(b'{"cut')
    file = AuditFile(path, allows_requests=allows_request_records)
    file.write([b"1\n"], are_changes=True)
    old = path.rename(tmp_path / "old")
    file.write([b"2\n"], are_changes=True)

    assert (old.read_bytes(), path.read_bytes()) == (b'{"cut\n1\n', b"2\n")
    assert path.stat().st_mode & 0o777 == 0o600


def test_the_last_free_space_is_for_changes(tmp_path, monkeypatch):
    almost_full = os.statvfs_result((4096, 4096, 1 << 20, 4096, 4096, 0, 0, 0, 0, 255))
    monkeypatch.setattr(os, "fstatvfs", lambda _: almost_full)
    file = AuditFile(tmp_path / "audit", allows_requests=allows_request_records)
    with pytest.raises(DeliveryFailedError, match="reserved"):
        file.write([b"request\n"], are_changes=False)
    file.write([b"change\n"], are_changes=True)

    assert (tmp_path / "audit").read_bytes() == b"change\n"


def test_a_write_that_fills_the_disk_leaves_no_partial_line(tmp_path, monkeypatch):
    file, write = AuditFile(tmp_path / "audit", allows_requests=allows_request_records), os.write
    file.write([b"first\n"], are_changes=True)

    def write_some(descriptor, data):
        write(descriptor, data[:3])
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, "write", write_some)
        with pytest.raises(DeliveryFailedError, match="No space"):
            file.write([b"second\n"], are_changes=True)

    assert (tmp_path / "audit").read_bytes() == b"first\n"
