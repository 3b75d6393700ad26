"""Runs the fault proxy between `mc`, which signs each chunk of an upload, and MinIO."""

import os

import pytest

from rucket_platform.proxy.background import running_proxy
from rucket_platform.proxy.upstream import UpstreamSettings


@pytest.mark.parametrize("mode", ["verbatim", "resigned"])
def test_mc_works_through_the_proxy(minio, mc, tmp_path, mode):
    secret_key = minio.secret_key if mode == "resigned" else None
    large, path = os.urandom(20 * 2**20), f"proxy/{mode}/é +%&=~"
    (tmp_path / "large").write_bytes(large)
    (tmp_path / "small").write_text("small")
    (tmp_path / "empty").touch()
    with running_proxy(UpstreamSettings(minio.endpoint, secret_key=secret_key)) as faults:
        mc.alias("proxy", faults.endpoint, minio.access_key, minio.secret_key)
        mc("mb", f"proxy/{mode}")
        mc("cp", "empty", path)
        mc("cp", "--checksum", "crc32c", "small", path)
        lost = faults.lose_response(operation="UploadPart", count=1)
        mc("cp", "large", path)
        mc("cp", path, "copy")

        assert (tmp_path / "copy").read_bytes() == large
        assert lost.fired == 1
        assert "x-amz-decoded-content-length" in faults.requests("UploadPart")[0].headers
        assert "x-amz-trailer" in faults.requests("PutObject")[-1].headers
        faults.stale_read()
        assert mc("cat", path) == "small"
