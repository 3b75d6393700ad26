"""Quotas on real servers: concurrent writers in a cluster, commands, metrics and recovery."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from tests.support.clients import client_of
from tests.support.cluster import NAMES, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path
    from subprocess import CompletedProcess

_SIZE = 20_000


def _quota(server: RucketProcess, *words: str) -> CompletedProcess[str]:
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    return run_rucket("admin", "quota", *words, "-e", server.endpoint, environment=keys)


def test_concurrent_writers_on_three_nodes_fill_a_quota_exactly(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    with ExitStack() as stack:
        cluster.start(stack)
        clients = [cluster.client(name, attempts=10) for name in NAMES]
        clients[0].create_bucket(Bucket="bucket")
        limit = "set", "bucket", "--size", str(10 * _SIZE + 1)
        wait_until(lambda: _quota(cluster.servers["one"], *limit).returncode == 0, "it is set")

        def write(number: int) -> str | None:
            try:
                clients[number % 3].put_object(Bucket="bucket", Key=str(number), Body=bytes(_SIZE))
            except ClientError as error:
                assert error.response["Error"]["Code"] == "QuotaExceeded"  # noqa: PT017
                return None
            return str(number)

        with ThreadPoolExecutor(12) as pool:
            accepted = sorted(filter(None, pool.map(write, range(36))))

        assert len(accepted) == 10
        for client in clients:
            listed = client.list_objects_v2(Bucket="bucket")["Contents"]
            assert [entry["Key"] for entry in listed] == accepted
        for number in range(3):  # A delete on one node makes space on the next node at once.
            clients[number].delete_object(Bucket="bucket", Key=accepted[number])
            assert write(100 + number) is not None
        assert write(200) is None


@pytest.mark.slow
def test_a_quota_survives_a_crash_a_rebuilt_index_and_a_restore(tmp_path: Path) -> None:
    server = RucketProcess(tmp_path / "first", {"server": {"workers": 1}})
    with server:
        s3 = client_of(server)
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", Body=bytes(1000))
        upload = s3.create_multipart_upload(Bucket="bucket", Key="large")["UploadId"]
        s3.upload_part(Bucket="bucket", Key="large", UploadId=upload, PartNumber=1, Body=bytes(900))

        assert "1900 of 2048 (92%)" in _quota(server, "set", "bucket", "--size", "2KiB").stdout
        assert "2 of 5 (40%)" in _quota(server, "set", "bucket", "--objects", "5").stdout
        assert "such as 500GiB" in _quota(server, "set", "bucket", "--size", "large").stderr
        before = json.loads(_quota(server, "show", "bucket", "-f", "json").stdout)
        metrics = server.metrics()
        assert 'rucket_bucket_quota_used_bytes{bucket="bucket"} 1900.0' in metrics
        assert 'rucket_bucket_quota_limit_objects{bucket="bucket"} 5.0' in metrics
        server.kill()

    restored = RucketProcess(tmp_path / "second", {"server": {"workers": 1}})
    data, backup = str(server.data_dir), str(tmp_path / "backup")
    for command in (
        ("rebuild-index", "-d", data),
        ("verify", "-d", data),
        ("backup", backup, "-d", data),
        ("restore", backup, "-d", str(restored.data_dir)),
    ):
        result = run_rucket(*command)
        assert result.returncode == 0, result.stdout + result.stderr
    with restored:
        assert json.loads(_quota(restored, "list", "-f", "json").stdout) == {"quotas": [before]}
        s3 = client_of(restored)
        with pytest.raises(ClientError, match="QuotaExceeded"):
            s3.put_object(Bucket="bucket", Key="more", Body=bytes(149))
        assert _quota(restored, "clear", "bucket").returncode == 0
        s3.put_object(Bucket="bucket", Key="more", Body=bytes(149))
