"""Requests that need another region, with two real servers, large bodies and different keys.

The matrix of operations and settings runs in the simulator (`tests/simulation/product/stories`).
"""

from __future__ import annotations

import http.client
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest

from tests.support.clients import code_of
from tests.support.regions import NAMES, Regions

if TYPE_CHECKING:
    from collections.abc import Iterator

MIB = 1024 * 1024
Pair = tuple[Regions, Any, Any]


@pytest.fixture(scope="module")
def regions(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Two regions that encrypt with different master keys, and a client of each."""
    settings = {
        name: {"storage": {"encryption": {"enabled": True, "master_key": key * 32}}}
        for name, key in zip(NAMES, ("5e", "a1"), strict=True)
    }
    pair = Regions(tmp_path_factory.mktemp("regions"), settings)
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        eu.create_bucket(Bucket="plain")
        eu.create_bucket(Bucket="global")
        eu.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        for bucket in ("plain", "global", "locked"):
            eu.put_object(Bucket=bucket, Key="ready", Body=b"")
            pair.await_same(bucket)
        pair.geo_command(NAMES[0], "bucket", "global", "--consistency", "Global")
        yield pair, eu, us


def test_parts_are_streamed_to_the_region_of_their_upload(regions: Pair) -> None:
    """This covers large, chunked and empty bodies, and a rejection before the body is sent."""
    _, eu, us = regions
    key = {"Bucket": "plain", "Key": "parts"}
    upload = {**key, "UploadId": eu.create_multipart_upload(**key)["UploadId"]}
    large = os.urandom(6 * MIB)
    etags = [us.upload_part(**upload, PartNumber=1, Body=large)["ETag"]]
    us.upload_part(**upload, PartNumber=3, Body=b"")
    url = urlsplit(us.generate_presigned_url("upload_part", {**upload, "PartNumber": 2}))
    with closing(http.client.HTTPConnection(url.netloc, timeout=60)) as connection:
        connection.request("PUT", f"{url.path}?{url.query}", iter([b"chun", b"ked"]))
        etags.append(connection.getresponse().headers["etag"])
    assert [part["Size"] for part in us.list_parts(**upload)["Parts"]] == [len(large), 7, 0]
    damaged = {"PartNumber": 4, "Body": large, "ChecksumCRC32": "AAAAAA=="}
    assert code_of(us.upload_part, **upload, **damaged) == "BadDigest"
    parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(etags, 1)]
    us.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert us.get_object(**key)["Body"].read() == large + b"chunked"
    assert code_of(us.upload_part, **upload, PartNumber=1, Body=large) == "NoSuchUpload"


@pytest.mark.parametrize("bucket", ["plain", "global"])
@pytest.mark.parametrize("size_bytes", [100, 100_000, 2 * MIB])
def test_a_conditional_write_has_one_winner_whose_data_is_readable(
    regions: Pair, bucket: str, size_bytes: int
) -> None:
    """The data is stored inline, in a small blob, or sent in pieces, depending on its size."""
    _, eu, us = regions
    key = {"Bucket": bucket, "Key": f"lock-{size_bytes}"}
    body = os.urandom(size_bytes)
    with ThreadPoolExecutor(2) as pool:
        codes = pool.map(
            lambda s3: code_of(s3.put_object, **key, Body=body, IfNoneMatch="*"), (eu, us)
        )
        assert sorted(codes) == ["PreconditionFailed", "ok"]
    etag = us.put_object(**key, Body=body[::-1], IfMatch=eu.head_object(**key)["ETag"])["ETag"]
    assert [s3.get_object(**key)["Body"].read() for s3 in (us, eu)] == [body[::-1]] * 2
    upload = {**key, "UploadId": us.create_multipart_upload(**key)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": us.upload_part(**upload, PartNumber=1, Body=body)["ETag"]}]
    eu.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, IfMatch=etag)
    copy = {"Bucket": bucket, "Key": f"copy-{size_bytes}"}
    us.copy_object(**copy, CopySource=key, IfNoneMatch="*")
    for name in (key, copy):
        assert [s3.get_object(**name)["Body"].read() for s3 in (us, eu)] == [body] * 2


def test_a_small_encrypted_multipart_object_is_readable_in_the_other_region(regions: Pair) -> None:
    """The replica is stored inline, but is encrypted with the stream ID of its part."""
    _, eu, us = regions
    key = {"Bucket": "global", "Key": "small-part"}
    upload = {**key, "UploadId": eu.create_multipart_upload(**key)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": eu.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
    eu.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert us.get_object(**key)["Body"].read() == b"x"


def test_a_large_version_is_deleted_outside_the_home_region(regions: Pair) -> None:
    """The delete arrives while the version is still being replicated."""
    _, eu, us = regions
    key = {"Bucket": "locked", "Key": "probe"}
    us.delete_object(**key, VersionId=us.put_object(**key, Body=os.urandom(4 * MIB))["VersionId"])
    for s3 in (us, eu):
        assert "Versions" not in s3.list_object_versions(Bucket="locked", Prefix="probe")
