"""Lists the objects that differ between a bucket and its copy, for `rucketctl compare`.

A restore returns a region to the time of its backup. Its copies still have the later writes and
deletions, so the differences show which objects the restore has lost or revived.
"""

from __future__ import annotations

import heapq
from dataclasses import dataclass
from itertools import groupby
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.clients.listings import pages_of
from rucket_platform.errors import StackError
from rucket_platform.stacks.declared_buckets import declared_buckets
from rucket_platform.topology.canary import BUCKET as CANARY_BUCKET

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from mypy_boto3_s3.client import S3Client


@dataclass(frozen=True, slots=True)
class _Latest:
    """The current version of a key in a region. `content` is None for a delete marker."""

    key: str
    region: str
    content: tuple[int, str] | None


def copied_pairs(resources: Sequence[Mapping[str, Any]]) -> list[tuple[str, str, str]]:
    """Return the name of each copied bucket with two of its regions, once for both directions."""
    links = (link for bucket in declared_buckets(resources) for link in bucket.links)
    pairs = {
        (link.bucket, min(link.source, link.destination), max(link.source, link.destination))
        for link in links
        if link.bucket != CANARY_BUCKET
    }
    return sorted(pairs)


def differences(bucket: str, clients: Mapping[str, S3Client]) -> Iterator[tuple[str, str]]:
    """Yield each key whose current version differs between two regions, with the difference.

    Raises:
        StackError: A listing failed, so the result is incomplete.
    """
    listings = (_latest_versions(bucket, region, client) for region, client in clients.items())
    merged = heapq.merge(*listings, key=lambda latest: latest.key)
    for key, group in groupby(merged, key=lambda latest: latest.key):
        found = {latest.region: latest.content for latest in group}
        contents = {found.get(region) for region in clients}
        if len(contents) == 1:
            continue
        if None not in contents:
            yield key, f"differs between {' and '.join(clients)}"
            continue
        present, absent = sorted(clients, key=lambda region: found.get(region) is None)
        yield key, f"exists in {present}, {'deleted' if absent in found else 'missing'} in {absent}"


def _latest_versions(bucket: str, region: str, client: S3Client) -> Iterator[_Latest]:
    try:
        for page in pages_of(client, "list_object_versions", Bucket=bucket):
            latest = [
                _Latest(one["Key"], region, (one["Size"], one["ETag"]) if "ETag" in one else None)
                for one in (*page.get("Versions", ()), *page.get("DeleteMarkers", ()))
                if one["IsLatest"]
            ]
            yield from sorted(latest, key=lambda one: one.key)
    except (BotoCoreError, ClientError) as error:
        raise StackError(
            f"the comparison is incomplete, because bucket {bucket} cannot be listed in region "
            f"{region}: {error}. Repeat the command when the region is available."
        ) from error
