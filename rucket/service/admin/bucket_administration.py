"""All users' buckets, for the admin API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.configurations import OwnershipControls, OwnershipRule, encode_configuration
from rucket.model.errors import InvalidRequest
from rucket.model.records import BucketStatistics
from rucket.ports.index import Table
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.user_administration import get_user
from rucket.service.identity.users import user_name_of
from rucket.service.node_versions import require_version
from rucket.service.s3.buckets import existing_bucket
from rucket.state.commands import GiveBucket
from rucket.state.rows import BUCKET, find_statistics

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.gateway import Gateway

BUCKETS_PER_PAGE: Final = 500
KNOWS_GIFTS: Final = 3
"""The cluster version from which on buckets can be handed over."""


class BucketView(msgspec.Struct, frozen=True):
    """A bucket, as the admin API shows one.

    Attributes:
        owner: the name of the user; empty for one who is gone.
        object_count, size_bytes: of current versions.
        noncurrent_count, noncurrent_size_bytes: of versions that newer ones hide.
    """

    name: str
    owner: str
    owner_id: str
    object_count: int
    size_bytes: int
    noncurrent_count: int
    noncurrent_size_bytes: int
    versioning: str


def list_buckets(gateway: Gateway, after: str) -> tuple[list[BucketView], str]:
    """The next buckets by name, and the name behind which there may be more; empty for none."""
    start = after.encode() + b"\0" if after else b""
    with gateway.index.snapshot() as snapshot:
        rows = snapshot.scan(Table.BUCKETS, start, None, BUCKETS_PER_PAGE)
        found = [_view(gateway, snapshot, BUCKET.decode(value)) for _, value in rows]
    return found, found[-1].name if len(rows) == BUCKETS_PER_PAGE else ""


def _view(gateway: Gateway, snapshot: Snapshot, bucket: BucketInfo) -> BucketView:
    statistics = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
    return BucketView(
        bucket.name,
        user_name_of(gateway.settings, snapshot, bucket.owner_id),
        bucket.owner_id,
        statistics.object_count,
        statistics.size_bytes,
        statistics.noncurrent_count,
        statistics.noncurrent_size_bytes,
        bucket.versioning,
    )


async def give_bucket(gateway: Gateway, name: str, user_name: str) -> BucketView:
    """Hands a bucket over to another user, with all its objects.

    Raises:
        NoSuchBucket, NoSuchUser: there is none of that name.
        InvalidRequest: regions share the bucket, or nodes of the cluster don't know this yet.
    """
    if gateway.settings.other_regions:
        raise InvalidRequest(
            "Regions that hold the same objects know a bucket by its owner. Copy the objects into "
            "a bucket of the other user instead."
        )
    owner_id = get_user(gateway, user_name).canonical_id
    with gateway.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, name)
        require_version(snapshot, KNOWS_GIFTS)
    ownership = OwnershipControls(rule=(OwnershipRule(object_ownership="BucketOwnerEnforced"),))
    command = GiveBucket(
        new_commit_id(gateway),
        bucket.bucket_id,
        name,
        owner_id,
        encode_configuration(ownership),
    )
    committed(await gateway.commits.commit(command))
    with gateway.index.snapshot() as snapshot:
        return _view(gateway, snapshot, existing_bucket(snapshot, name))
