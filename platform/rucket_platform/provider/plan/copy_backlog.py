"""Finds out whether a copy that is about to stop still lacks objects. Changes nothing."""

from __future__ import annotations

import time
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.clients.boto_transport import send_through
from rucket_platform.clients.listings import pages_of
from rucket_platform.clients.s3 import s3_client

if TYPE_CHECKING:
    from collections.abc import Iterator

    from mypy_boto3_s3.client import S3Client

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.topology.copies import CopyLink

_RECENT_S: Final = 5.0
"""Younger writes are no backlog, or a bucket in use could never stop being copied."""


def copy_backlog(source: AdminClient, destination: AdminClient, link: CopyLink) -> str:
    """Describe what the destination lacks. Empty if it has everything.

    Raises:
        PlatformError: The source does not report the progress of the copy.
    """
    targets = source.bucket_replication(link.bucket)["targets"]
    progress = next((each for each in targets if each["target"] == link.target), None)
    if progress is None:
        return ""
    if progress["failures"]:
        return "the destination has rejected some versions"
    if progress["is_comparing"]:
        return "existing versions are still being sent"
    sent_s, due_s = progress["done_until_ms"] / 1000, time.time() - _RECENT_S
    if sent_s >= due_s:
        return ""
    # The progress of an idle source stands still, so only its versions can reveal a backlog.
    with closing(_client(source)) as sender, closing(_client(destination)) as receiver:
        try:
            for version in _versions(sender, link.bucket, ""):
                is_due = sent_s < version["LastModified"].timestamp() < due_s
                if is_due and not _has(receiver, link.bucket, version):
                    return f"object {version['Key']!r} has not arrived"
        except (BotoCoreError, ClientError) as error:
            return f"the versions cannot be listed ({error})"
    return ""


def _client(admin: AdminClient) -> S3Client:
    client = s3_client(admin.connection)
    send_through(client, admin.transport)
    return client


def _versions(client: S3Client, bucket: str, prefix: str) -> Iterator[Any]:
    for page in pages_of(client, "list_object_versions", Bucket=bucket, Prefix=prefix):
        yield from page.get("Versions", ())


def _has(client: S3Client, bucket: str, version: Any) -> bool:
    """A version can be newer than the progress because it is itself a copy."""
    for other in _versions(client, bucket, version["Key"]):
        if other["Key"] != version["Key"]:
            break
        if other["ETag"] == version["ETag"]:
            return True
    return False
