"""Cached data is read in the same way, whether or not the Python build has ``RWF_NOWAIT``."""

import os

import pytest

from rucket.disk.page_cache import read_if_cached


@pytest.fixture(params=["this build", "libc"])
def descriptor(request, monkeypatch, tmp_path):
    if request.param == "libc":
        monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    (file := tmp_path / "file").write_bytes(b"0123456789")
    with file.open("rb") as opened:
        yield opened.fileno()


def test_cached_data_fills_exactly_the_buffer(descriptor):
    buffer = bytearray(b"......")

    assert read_if_cached(descriptor, memoryview(buffer)[1:5], 3)
    assert buffer == b".3456."


def test_a_short_or_failed_read_is_left_to_a_blocking_read(descriptor):
    assert not read_if_cached(descriptor, bytearray(4), 8)
    assert not read_if_cached(-1, bytearray(4), 0)
