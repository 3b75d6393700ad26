"""Downloads are usable, and uploads neither waste time nor hide used space."""

import gzip
import io
import re
import zipfile
from functools import partial

import pytest

from rucket.console.downloads import stored_file_name
from tests.console.client import ConsoleClient, text_of
from tests.console.html_forms import address_of, press
from tests.console.people import allow, new_user
from tests.console.servers import client_of, console_url, running_server


@pytest.mark.parametrize("prefix", ["", "f/"])
def test_a_zip_offers_to_skip_unreadable_objects_before_it_starts(sign_in, iam, s3, bucket, prefix):
    for key in ("a", "secret/b", "z"):
        s3.put_object(Bucket=bucket, Key=prefix + key, Body=bytes(600_000))
    denial = {**allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*secret/*"), "Effect": "Deny"}
    user, path = sign_in(*new_user(iam, allow("s3:*"), denial)), f"/buckets/{bucket}/objects/zip"

    offer = user.get(f"{path}?prefix={prefix}")
    archive = zipfile.ZipFile(io.BytesIO(user.get(address_of(offer, "Download the rest")).content))

    assert "1 of 3 objects cannot be downloaded" in text_of(offer)
    assert archive.namelist() == ["a", "z", "SKIPPED-OBJECTS.txt"]
    assert b"secret/b" in archive.read("SKIPPED-OBJECTS.txt")
    assert user.get(f"{path}?prefix={prefix}secret/").status_code == 403


def test_an_encoded_object_is_named_after_its_encoding(console, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a.json", Body=gzip.compress(b"{}"), ContentEncoding="gzip")

    download = console.get(f"/buckets/{bucket}/objects/download?key=a.json")
    archive = zipfile.ZipFile(io.BytesIO(console.get(f"/buckets/{bucket}/objects/zip").content))

    assert download.headers["content-disposition"].endswith("a.json.gz")
    assert gzip.decompress(archive.read("a.json.gz")) == b"{}"
    assert stored_file_name("a.TGZ", {"content-encoding": "x-gzip"}) == "a.TGZ"
    assert stored_file_name("a", {"content-encoding": "GZIP, br"}) == "a.gz.br"


@pytest.mark.parametrize("action", ["s3:GetObject", "s3:ListBucket"])
def test_a_conflict_is_reported_before_any_part_is_sent(sign_in, iam, s3, bucket, action):
    s3.put_object(Bucket=bucket, Key="ab")
    user = sign_in(*new_user(iam, allow(["s3:PutObject", action])))

    statuses = [
        user.post(f"/buckets/{bucket}/objects/upload?key={query}").status_code
        for query in ("ab", "a", "ab&replace=1")
    ]

    assert statuses == [412, 200, 200]


def test_unfinished_uploads_are_listed_in_pages_and_aborted(console, s3, bucket):
    for key in ["a"] * 25 + ["z + <b>"]:
        upload = s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
    s3.upload_part(Bucket=bucket, Key=key, UploadId=upload, PartNumber=1, Body=bytes(2048))
    first = address_of(console.get(f"/buckets/{bucket}"), "26 unfinished uploads")
    second = address_of(console.get(first), "Next page")

    assert f"{key} 2 KiB" in text_of(console.get(second))
    press(console, second, f"Abort the upload of {key}")

    assert [each["Key"] for each in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]] == [
        "a"
    ] * 25


def test_sizes_include_previous_versions(console, console_server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for size in (2048, 1024):
        s3.put_object(Bucket=bucket, Key="a", Body=bytes(size))

    assert "3 KiB 1 KiB current" in text_of(console.get(f"/buckets?search={bucket}"))
    assert re.search(r"(?m)^rucket_storage_noncurrent_bytes [1-9]", console_server.metrics())


@pytest.mark.slow
def test_a_zip_can_skip_archived_and_customer_encrypted_objects(tmp_path):
    devices = [{"path": str(tmp_path / "disk"), "storage_classes": ["STANDARD", "GLACIER"]}]
    storage = {"devices": devices, "encryption": {"customer_keys_without_tls": True}}
    (tmp_path / "disk").mkdir()
    with (
        running_server(tmp_path, {"storage": storage}) as server,
        ConsoleClient(console_url(server)) as console,
    ):
        s3 = client_of(server, "s3")
        s3.create_bucket(Bucket="data")
        put = partial(s3.put_object, Bucket="data", Body=b"data")
        put(Key="a")
        put(Key="cold", StorageClass="GLACIER")
        put(Key="sealed", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)

        offer = console.sign_in().get("/buckets/data/objects/zip")
        rest = console.get(address_of(offer, "Download the rest"))

    assert re.search("cold It is archived.* sealed It is encrypted", text_of(offer))
    assert zipfile.ZipFile(io.BytesIO(rest.content)).namelist() == ["a", "SKIPPED-OBJECTS.txt"]
