"""Fills a bucket with awkward objects, and describes a bucket as its clients see it."""

import gzip
import random
from datetime import UTC, datetime

MIB = 2**20
_KEYS = ["a b", "a+b", "a%2Fb", "a&<b>?#", "é/\U0001f600", "é/\uff5e", "d/x", "d.x", "d-x/y", "d0"]
_FIELDS = """
    CacheControl ContentEncoding ContentType ETag Metadata StorageClass ChecksumCRC32 ChecksumSHA256
    ObjectLockMode ObjectLockRetainUntilDate
""".split()


def upload_parts(s3, bucket, key, sizes, **options):
    """Uploads random parts. `sizes` maps their numbers to their sizes."""
    name = {"Bucket": bucket, "Key": key}
    name["UploadId"] = s3.create_multipart_upload(**name, **options)["UploadId"]
    parts = []
    for number, size in sizes.items():
        part = s3.upload_part(**name, PartNumber=number, Body=random.randbytes(size), **options)
        kept = {field: part[field] for field in ("ETag", "ChecksumSHA256") if field in part}
        parts.append({"PartNumber": number, **kept})
    s3.complete_multipart_upload(**name, MultipartUpload={"Parts": parts})


def fill(s3, bucket, *, is_versioned):
    """Creates the bucket. A versioned bucket also gets tags and locks."""
    s3.create_bucket(
        Bucket=bucket, **({"ObjectLockEnabledForBucket": True} if is_versioned else {})
    )
    for key in _KEYS:
        for body in (b"first", b""):
            s3.put_object(Bucket=bucket, Key=key, Body=body)
            s3.delete_object(Bucket=bucket, Key=key)
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    s3.delete_object(Bucket=bucket, Key="d0")
    s3.put_object(Bucket=bucket, Key="folder/", Body=b"")
    s3.put_object(Bucket=bucket, Key="medium", Body=random.randbytes(9 * MIB))
    s3.put_object(
        Bucket=bucket,
        Key="compressed",
        Body=gzip.compress(b"text" * 1000),
        ContentEncoding="gzip",
        ContentType="text/plain",
        CacheControl="max-age=5",
        Metadata={"author": "alice"},
        ChecksumAlgorithm="CRC32",
    )
    upload_parts(s3, bucket, "one-part", {1: 10})
    upload_parts(s3, bucket, "parts", {1: 5 * MIB + 1, 2: 7})
    upload_parts(s3, bucket, "large", {1: 20 * MIB, 2: 13 * MIB, 3: 1}, ChecksumAlgorithm="SHA256")
    if is_versioned:
        s3.put_object(
            Bucket=bucket,
            Key="locked",
            Body=b"locked",
            ContentType="application/octet-stream",  # SeaweedFS resets it when a lock changes.
            Tagging="a=b%20c",
            ChecksumAlgorithm="SHA256",
            ObjectLockMode="COMPLIANCE",
            ObjectLockRetainUntilDate=datetime(2100, 1, 1, tzinfo=UTC),
            ObjectLockLegalHoldStatus="ON",
        )


def history(s3, bucket, *, is_versioned=True):
    """Returns each key's versions and delete markers in order, with their data and properties."""
    found = {}
    operation = "list_object_versions" if is_versioned else "list_objects_v2"
    for page in s3.get_paginator(operation).paginate(Bucket=bucket):
        for kind in ("Versions", "DeleteMarkers", "Contents"):
            for entry in page.get(kind, []):
                name = {field: entry[field] for field in ("Key", "VersionId") if field in entry}
                row = name | {"latest": entry.get("IsLatest")}
                row["date"] = int(entry["LastModified"].timestamp())
                if kind != "DeleteMarkers":
                    row |= _properties(s3, {"Bucket": bucket, **name})
                found.setdefault((entry["Key"], kind), []).append(row)
    return found


def _properties(s3, name):
    response = s3.get_object(**name, ChecksumMode="ENABLED")
    row = {field: response[field] for field in _FIELDS if field in response}
    # Garage omits the part count from a composite checksum, so boto3 would reject the data.
    row["data"] = hash(response["Body"]._raw_stream.read())
    row["ChecksumSHA256"] = row.get("ChecksumSHA256", "").partition("-")[0]
    row["Metadata"] = {key.lower(): value for key, value in row["Metadata"].items()}
    row["is_held"] = response.get("ObjectLockLegalHoldStatus") == "ON"
    row.setdefault("ContentType", "binary/octet-stream")
    if "VersionId" in name:
        row["tags"] = s3.get_object_tagging(**name)["TagSet"]
    if "-" in row.get("ETag", ""):
        row["first part"] = len(s3.get_object(**name, PartNumber=1)["Body"]._raw_stream.read())
    return row
