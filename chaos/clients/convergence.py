"""Checks that all regions converge, and finds the writes that a lost region had not replicated."""

from __future__ import annotations

import hashlib
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from chaos.clients.bodies import write_id_of
from chaos.errors import ChaosError
from rucket_platform.clients.listings import pages_of
from rucket_platform.targets.cleanup import remove_bucket
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from mypy_boto3_s3.client import S3Client

    from rucket_platform.clients.connection import Connection
    from rucket_platform.tools.progress import Progress

    BucketView = Mapping[str, object]
    """A region's view of a bucket: the reported attributes of each entry, by name."""

    VersionName = tuple[str, str]
    """A key and a version ID."""

_BUCKET_TIMEOUT_S = 60.0
_PAUSE_S = 0.25
_READERS = 4
_REPORTED_LENGTH_MAX = 300
_ERRORS = (BotoCoreError, ClientError, OSError)
# `ReplicationStatus` is local to each region, so it is expected to differ.
_IGNORED_FIELDS = frozenset({"ResponseMetadata", "Body", "ReplicationStatus"})
"""Response fields that are excluded from the comparison."""


@dataclass(frozen=True, slots=True)
class Convergence:
    """The result of comparing the regions after all writes have stopped.

    Attributes:
        after_s: Time until the regions converged. This is an upper bound, because they are
            polled.
        entry_count: The number of entries compared.
        differences: The differences that remained at the timeout. Empty if the regions
            converged.
        writes: The write ID found in the body of each version.
    """

    after_s: float
    entry_count: int
    differences: tuple[str, ...] = ()
    writes: Mapping[VersionName, str | None] = field(default_factory=dict)


def await_bucket(clients: Sequence[S3Client], bucket: str, *, is_versioned: bool) -> None:
    """Wait until a new bucket and its versioning state have replicated to every region.

    Raises:
        ChaosError: The bucket did not replicate in time.
    """

    def is_replicated() -> bool:
        try:
            responses = [client.get_bucket_versioning(Bucket=bucket) for client in clients]
        except ClientError:
            return False
        return all((response.get("Status") == "Enabled") is is_versioned for response in responses)

    try:
        is_ready = poll(is_replicated, timeout_s=_BUCKET_TIMEOUT_S)
    except BotoCoreError as error:
        raise ChaosError(f"the regions are not ready for the test: {error}") from error
    if not is_ready:
        raise ChaosError(
            f"bucket {bucket} was not replicated to all regions within {_BUCKET_TIMEOUT_S:g} s. "
            "Run `rucket geo status` to check replication"
        )


def await_convergence(clients: Sequence[S3Client], bucket: str, timeout_s: float) -> Convergence:
    """Compare a bucket across regions until they agree or the timeout expires.

    The comparison covers the listings and the body, metadata and tags of every version.
    """
    started_s = time.monotonic()
    while True:
        after_s = time.monotonic() - started_s
        listings = [_read_listings(client, bucket) for client in clients]
        differences = _differences(clients, listings)
        if not differences:
            versions = sorted(versions_of(clients[0], bucket))
            contents = [_read_contents(client, bucket, versions) for client in clients]
            differences = _differences(clients, [content.view for content in contents])
            if not differences:
                return Convergence(after_s, len(listings[0]), (), contents[0].writes)
        if after_s > timeout_s:
            return Convergence(after_s, len(listings[0]), tuple(differences))
        time.sleep(_PAUSE_S)


def remove_replicated_bucket(
    connection: Connection, clients: Sequence[S3Client], bucket: str, progress: Progress
) -> None:
    """Delete a bucket once the regions agree, because a late write would bring it back."""

    def is_gone(client: S3Client) -> bool:
        try:
            client.head_bucket(Bucket=bucket)
        except _ERRORS as error:
            return isinstance(error, ClientError) and error.response["Error"]["Code"] == "404"
        return False

    poll(lambda: not count_differences(clients, bucket), timeout_s=_BUCKET_TIMEOUT_S)
    remove_bucket(connection, bucket, progress)
    if not poll(lambda: all(map(is_gone, clients)), timeout_s=_BUCKET_TIMEOUT_S):
        progress.log(f"the test bucket {bucket} may remain in some regions")


def count_differences(clients: Sequence[S3Client], bucket: str, prefix: str = "") -> int:
    """Count the listing entries that currently differ between regions."""
    listings = [_read_listings(client, bucket, prefix) for client in clients]
    return len(_differences(clients, listings))


def versions_of(client: S3Client, bucket: str) -> frozenset[VersionName]:
    """Return all versions in a region's listing, excluding delete markers."""
    return frozenset(
        (item["Key"], item["VersionId"])
        for page in pages_of(client, "list_object_versions", Bucket=bucket)
        for item in page.get("Versions", [])
    )


@dataclass(frozen=True, slots=True)
class _Contents:
    view: BucketView
    writes: Mapping[VersionName, str | None]


def _read_listings(client: S3Client, bucket: str, prefix: str = "") -> BucketView:
    """List the objects and their versions, recording each object's position in the listing."""
    view: dict[str, object] = {}
    try:
        for page in pages_of(client, "list_objects_v2", Bucket=bucket, Prefix=prefix):
            for item in page.get("Contents", []):
                view[item["Key"]] = (len(view), item)
        for versions in pages_of(client, "list_object_versions", Bucket=bucket, Prefix=prefix):
            for version in versions.get("Versions", []):
                view[f"{version['Key']}, version {version['VersionId']}"] = version
            for marker in versions.get("DeleteMarkers", []):
                view[f"{marker['Key']}, delete marker {marker['VersionId']}"] = marker
    except _ERRORS as error:
        return _error_view(client, error)
    return view


def _read_contents(client: S3Client, bucket: str, versions: Sequence[VersionName]) -> _Contents:
    """Read the body, metadata and tags of every version."""
    view: dict[str, object] = {}
    writes: dict[VersionName, str | None] = {}

    def read(version: VersionName) -> None:
        key, version_id = version
        name = f"{key}, version {version_id}"
        try:
            response = client.get_object(Bucket=bucket, Key=key, VersionId=version_id)
            body = response["Body"].read()
            tags = client.get_object_tagging(Bucket=bucket, Key=key, VersionId=version_id)
        except _ERRORS as error:
            view.update(_error_view(client, error, name))
            return
        fields = {field: value for field, value in response.items() if field not in _IGNORED_FIELDS}
        tag_set = sorted((tag["Key"], tag["Value"]) for tag in tags["TagSet"])
        view[name] = (hashlib.sha256(body).hexdigest(), tag_set, fields)
        writes[version] = write_id_of(body)

    with ThreadPoolExecutor(_READERS) as threads:
        list(threads.map(read, versions))
    return _Contents(view, writes)


def _error_view(client: S3Client, error: Exception, name: str = "the bucket") -> BucketView:
    """Represent a failed request as an entry that never equals another region's entry."""
    return {name: f"an error from {client.meta.endpoint_url}: {error}"}


def _differences(clients: Sequence[S3Client], views: Sequence[BucketView]) -> list[str]:
    """Return a line for each entry that differs between regions."""
    first, *other_views = views
    lines = []
    for client, other in zip(clients[1:], other_views, strict=True):
        for name in sorted(first.keys() | other.keys()):
            first_value, other_value = first.get(name, "nothing"), other.get(name, "nothing")
            if first_value != other_value:
                lines.append(
                    f"the regions have different values for {name}: endpoint "
                    f"{clients[0].meta.endpoint_url} returned {_truncate(first_value)}, but "
                    f"endpoint {client.meta.endpoint_url} returned {_truncate(other_value)}"
                )
    return lines


def _truncate(value: object) -> str:
    text = str(value)
    return text if len(text) <= _REPORTED_LENGTH_MAX else text[:_REPORTED_LENGTH_MAX] + "…"
