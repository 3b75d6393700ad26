"""Bit rot under a running server, from outside: found by the scrubber, never served."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from tests.support.clients import s3_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path


WAIT_S = 30.0
CYCLE_DAYS = 1 / 86_400  # a second
BODY = bytes(range(256)) * 4096
HEADERS_SIZE_BYTES = 4096 + 52 + 8 * 4  # of the segment and its first record


def _metric(server: RucketProcess, name: str) -> float:
    lines = server.metrics().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


def _damage(path: Path, offset: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 0x10]))


def _verify(data_dir: Path) -> tuple[int, list[str]]:
    ran = run_rucket("verify", "-d", str(data_dir), "-f", "json")
    problems = [] if ran.returncode == 2 else json.loads(ran.stdout)["problems"]
    return ran.returncode, [problem["detail"] for problem in problems]


@pytest.mark.parametrize(
    ("blob_size_bytes_max", "files"), [(0, "files/*/*"), (len(BODY), "packed/?/*.seg")]
)
def test_a_damaged_blob_is_taken_out_of_reach_and_reported(
    tmp_path: Path, blob_size_bytes_max: int, files: str
) -> None:
    """Reads fail from the first moment on; the file, or what it would have been, and a report are
    in quarantine; other objects are served; `rucket verify` says what is lost.
    """
    scrub = {"cycle_days": CYCLE_DAYS, "max_bytes_per_s": 1 << 30}
    packed = {"blob_size_bytes_max": blob_size_bytes_max}
    with RucketProcess(tmp_path, {"storage": {"scrub": scrub, "packed": packed}}) as server:
        s3 = s3_client(server, ALICE)
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="damaged", Body=BODY)
        before = set(server.data_dir.glob(f"blobs/{files}"))
        s3.put_object(Bucket="bucket", Key="whole", Body=BODY)
        wait_until(
            lambda: _metric(server, "rucket_scrub_blobs_verified_total") >= 2, timeout_s=WAIT_S
        )
        assert _metric(server, "rucket_scrub_errors_total") == 0
        (path,) = before
        _damage(path, 500_000)

        with pytest.raises(ClientError, match="InternalError"):
            s3.get_object(Bucket="bucket", Key="damaged", Range="bytes=500000-500010")
        quarantine = server.data_dir / "quarantine"
        wait_until(
            lambda: _metric(server, 'rucket_scrub_errors_total{kind="blob_corrupt"}'),
            timeout_s=WAIT_S,
        )
        with pytest.raises(ClientError, match="InternalError"):
            s3.get_object(Bucket="bucket", Key="damaged", Range="bytes=0-10")
        assert s3.get_object(Bucket="bucket", Key="whole")["Body"].read() == BODY
        wait_until(lambda: _metric(server, "rucket_scrub_last_cycle_completed"), timeout_s=WAIT_S)
        assert _verify(server.data_dir) == (2, [])
    (kept,) = (found for found in quarantine.iterdir() if not found.suffix)
    report = json.loads(kept.with_suffix(".json").read_text())

    assert [user["key"] for user in report["used_by"]] == ["damaged"]
    assert "used by bucket/damaged" in server.log_tail(200)
    assert _verify(server.data_dir) == (1, ["the blob is missing"])
    _damage(kept, 500_000 - (0 if path.name == kept.name else HEADERS_SIZE_BYTES))
    kept.rename(server.data_dir / "blobs" / "files" / kept.name[4:6] / kept.name)
    assert _verify(server.data_dir) == (0, [])
