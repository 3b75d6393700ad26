"""Admin API operations on the buckets of all users."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.compatibility import COMPATIBILITY, BucketCompatibility
from rucket.model.buckets.configurations import (
    OWNERSHIP,
    OwnershipControls,
    OwnershipRule,
    encode_configuration,
)
from rucket.model.errors import InvalidRequest
from rucket.model.records import BucketStatistics
from rucket.ports.index import Table
from rucket.service.authorization.acl_modes import (
    ACLS_IGNORED,
    AclMode,
    acl_mode,
    ignores_acls,
    is_public,
)
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.membership.rejoining import refuse_until_rejoined
from rucket.service.identity.user_administration import get_user
from rucket.service.identity.users import user_name_of
from rucket.service.s3.buckets import existing_bucket, put_configuration
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.state.commands import GiveBucket
from rucket.state.rows import BUCKET, find_statistics

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

BUCKETS_PER_PAGE: Final = 500


class BucketView(msgspec.Struct, frozen=True):
    """A bucket as reported by the admin API.

    Attributes:
        owner: The owner's user name. Empty if the user has been deleted.
        object_count, size_bytes: Number and total size of the current versions.
        noncurrent_count, noncurrent_size_bytes: Number and total size of the noncurrent versions.
        public: Whether the bucket's policy or ACL is public. Object ACLs are not examined.
    """

    name: str
    owner: str
    owner_id: str
    object_count: int
    size_bytes: int
    noncurrent_count: int
    noncurrent_size_bytes: int
    versioning: str
    acls: AclMode = "enabled"
    public: bool = False


def list_buckets(context: ServiceContext, after: str) -> tuple[list[BucketView], str]:
    """Returns a page of buckets in name order, and the marker for the next page.

    The marker is empty on the last page.
    """
    start = after.encode() + b"\0" if after else b""
    with context.index.snapshot() as snapshot:
        rows = snapshot.scan(Table.BUCKETS, start, None, BUCKETS_PER_PAGE)
        found = [_view(context, snapshot, BUCKET.decode(value)) for _, value in rows]
    return found, found[-1].name if len(rows) == BUCKETS_PER_PAGE else ""


def _view(context: ServiceContext, snapshot: Snapshot, bucket: BucketInfo) -> BucketView:
    statistics = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
    return BucketView(
        bucket.name,
        user_name_of(context.settings, snapshot, bucket.owner_id),
        bucket.owner_id,
        statistics.object_count,
        statistics.size_bytes,
        statistics.noncurrent_count,
        statistics.noncurrent_size_bytes,
        bucket.versioning,
        acl_mode(bucket),
        is_public(bucket),
    )


async def transfer_bucket(context: ServiceContext, name: str, user_name: str) -> BucketView:
    """Transfers a bucket and all its objects to another user.

    Raises:
        NoSuchBucket, NoSuchUser: The bucket or the user does not exist.
        InvalidRequest: Multi-region replication is enabled.
    """
    if context.settings.other_regions:
        raise InvalidRequest(
            "A bucket's owner cannot be changed in a multi-region deployment. Instead, copy the "
            "objects into a bucket that the new owner has created."
        )
    refuse_until_rejoined(context, "Changing the owner of a bucket")
    owner_id = get_user(context, user_name).canonical_id
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, name)
    ownership = OwnershipControls(rule=(OwnershipRule(object_ownership="BucketOwnerEnforced"),))
    command = GiveBucket(
        new_commit_id(context),
        bucket.bucket_id,
        name,
        owner_id,
        encode_configuration(ACLS_IGNORED if ignores_acls(bucket) else ownership),
    )
    committed(await context.commits.commit(command))
    with context.index.snapshot() as snapshot:
        return _view(context, snapshot, existing_bucket(snapshot, name))


async def ignore_acls(context: ServiceContext, name: str) -> BucketView:
    """Makes a bucket ignore all ACLs, and gives its owner all existing and future objects.

    The setting is written even if it is unchanged, so that it wins against an earlier change in
    another region.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """

    async def store() -> None:
        with context.index.snapshot() as snapshot:
            bucket = existing_bucket(snapshot, name)
        await put_configuration(context, bucket, OWNERSHIP, encode_configuration(ACLS_IGNORED))

    await retry_if_overtaken(store)
    with context.index.snapshot() as snapshot:
        return _view(context, snapshot, existing_bucket(snapshot, name))


async def set_compatibility(
    context: ServiceContext, bucket: BucketInfo, behaviors: BucketCompatibility
) -> None:
    """Changes a bucket's MinIO behaviors. Stored keys do not change.

    Raises:
        NoSuchBucket: The bucket has been deleted.
    """
    await put_configuration(context, bucket, COMPATIBILITY, encode_configuration(behaviors))
