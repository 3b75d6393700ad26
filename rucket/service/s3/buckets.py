"""Creates, deletes, configures, finds and lists buckets."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.compatibility import compatibility_documents
from rucket.model.buckets.configurations import (
    ACL,
    OBJECT_LOCK,
    OWNERSHIP,
    POLICY,
    TAGGING,
    Tag,
    Tagging,
    TagSet,
    encode_configuration,
)
from rucket.model.buckets.suspensions import is_suspended
from rucket.model.errors import (
    AccessDenied,
    BucketAlreadyOwnedByYou,
    IllegalLocationConstraintException,
    InvalidBucketOwnerAWSAccountID,
    NoSuchBucket,
    OperationAborted,
)
from rucket.model.names import check_bucket_name
from rucket.policy.access_control_list import stored_acl
from rucket.ports.index import Table
from rucket.service.authorization.acl_modes import with_acls_ignored
from rucket.service.authorization.decision import (
    authorize,
    object_ownership,
)
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.users import ACCOUNT_ID_LENGTH, account_id_of, is_user
from rucket.service.region_support import has_joined_peers
from rucket.service.repeated_requests import record_of_document
from rucket.service.s3.declared_buckets import (
    check_bucket_removal,
    check_configuration_removal,
)
from rucket.service.s3.new_objects import NO_ACL, configurations_of_new_bucket
from rucket.service.s3.resource_account import resolve_owner_account
from rucket.service.s3.setting_rules import require_support, seen_documents
from rucket.state.access.access_effects import may_replace_stricter
from rucket.state.commands import (
    CreateBucket,
    DeleteBucket,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutEntities,
)
from rucket.state.grants.lost_grants import document_timestamps, has_lost_grant
from rucket.state.outcomes import Conflicted
from rucket.state.regions.restore_notes import records_changes
from rucket.state.rows import BUCKET, find_bucket, owner_prefix, prefix_end
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.object_versions import VERSIONING_ENABLED

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.s3.new_objects import RequestedAcl

BUCKETS_PER_SLICE = 500
_DEFAULT_REGION = "us-east-1"


@dataclass(frozen=True, slots=True)
class BucketPage:
    """A page of a requester's buckets, ordered by name.

    Attributes:
        next_after: The marker for the next page, or None on the last page.
    """

    buckets: list[BucketInfo]
    next_after: str | None


def existing_bucket(snapshot: Snapshot, name: str) -> BucketInfo:
    """Looks up a bucket by name.

    Raises:
        NoSuchBucket: The bucket does not exist. Any client may learn this.
    """
    bucket = find_bucket(snapshot, name)
    if bucket is None:
        raise NoSuchBucket(BucketName=name)
    return bucket


def check_expected_owner(
    settings: ServiceSettings, snapshot: Snapshot, bucket: BucketInfo, expected: str | None
) -> None:
    """Checks that a bucket has the expected owner, given as an account ID or a canonical ID.

    The check is skipped if no owner is expected.

    Raises:
        InvalidBucketOwnerAWSAccountID: `expected` is neither an account ID nor a known user.
        AccessDenied: Another user owns the bucket.
    """
    if expected in (None, bucket.owner_id):
        return
    assert expected is not None
    is_account_id = len(expected) == ACCOUNT_ID_LENGTH and expected.isascii() and expected.isdigit()
    if not is_account_id and not is_user(settings, snapshot, expected):
        raise InvalidBucketOwnerAWSAccountID(
            "The value of the expected bucket owner parameter must be an AWS Account ID... "
            f"[{expected}]"
        )
    if expected != account_id_of(settings, snapshot, bucket.owner_id):
        raise AccessDenied


def authorized_bucket(snapshot: Snapshot, access: Access, name: str) -> BucketInfo:
    """Looks up a bucket and checks that the request may access it.

    Raises:
        NoSuchBucket: The bucket does not exist.
        AccessDenied: The request is not allowed.
    """
    bucket = existing_bucket(snapshot, name)
    resolve_owner_account(snapshot, access, bucket)
    authorize(access, bucket)
    return bucket


def head_bucket(context: ServiceContext, access: Access, name: str) -> BucketInfo:
    """Like `authorized_bucket`, but takes its own snapshot."""
    return context.index.read(lambda snapshot: authorized_bucket(snapshot, access, name))


async def create_bucket(
    context: ServiceContext,
    requester: Requester,
    name: str,
    location_constraint: str,
    acl: RequestedAcl = NO_ACL,
    *,
    object_ownership: str = "",
    is_locked: bool = False,
    tagging: Tagging | None = None,
) -> None:
    """Creates a bucket owned by `requester`. The caller has authorized the request.

    If the requester already owns the bucket, it is left unchanged and must match the request. A
    request with tags always fails if the bucket exists, because infrastructure tools rely on that
    failure to detect that the bucket belongs to another stack.

    Args:
        location_constraint: The requested region, or an empty string for any region.
        object_ownership: The Object Ownership setting. If empty, writers own their objects.
        is_locked: Whether to enable Object Lock, which also enables versioning.

    Raises:
        InvalidBucketName: The name violates S3's naming rules.
        IllegalLocationConstraintException: The requested region is unknown.
        BucketAlreadyExists: Another user owns the bucket.
        BucketAlreadyOwnedByYou: The requester owns the bucket, and the request differs or has tags.
    """
    checked_name = check_bucket_name(name)
    local_region = context.settings.region
    if location_constraint not in ("", local_region, *context.settings.other_regions):
        if not context.settings.api.any_region:
            raise IllegalLocationConstraintException(
                f"The {location_constraint} location constraint is incompatible for the region "
                "specific endpoint this request was sent to.",
                LocationConstraint=location_constraint,
            )
        location_constraint = ""
    configurations = configurations_of_new_bucket(
        requester.canonical_id,
        acl,
        object_ownership,
        is_locked=is_locked,
        api=context.settings.api,
    )
    if context.settings.api.ignore_acls:
        configurations = with_acls_ignored(configurations)
    configurations |= compatibility_documents(context.settings.api.new_bucket_compatibility)
    if tagging is not None:
        configurations[TAGGING] = encode_configuration(tagging)
    command = CreateBucket(
        commit_id=new_commit_id(context),
        name=checked_name,
        owner_id=requester.canonical_id,
        location=location_constraint,
        home_region=location_constraint or local_region,
        versioning=VERSIONING_ENABLED if is_locked else "",
        configurations=configurations,
    )
    outcome = committed(await context.commits.commit(command))
    if not outcome.existed:
        return
    requested = {
        ACL: bool(acl),
        OBJECT_LOCK: is_locked,
        OWNERSHIP: bool(object_ownership),
    }
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, checked_name)
    wanted = msgspec.structs.replace(bucket, configurations=configurations)
    if tagging is not None or any(
        requested[name] and not _same_configuration(bucket, wanted, name) for name in requested
    ):
        raise BucketAlreadyOwnedByYou(BucketName=checked_name)


def _same_configuration(bucket: BucketInfo, other: BucketInfo, name: str) -> bool:
    """Returns whether two buckets have the same effective value for a configuration."""
    found, wanted = bucket.configurations.get(name), other.configurations.get(name)
    if name == ACL:
        return stored_acl(found, bucket.owner_id) == stored_acl(wanted, other.owner_id)
    if name == OWNERSHIP:
        return object_ownership(bucket) == object_ownership(other)
    assert name == OBJECT_LOCK, name
    return found is not None  # The default retention is configured later.


async def delete_bucket(context: ServiceContext, access: Access, name: str) -> None:
    """Deletes an empty bucket and aborts its incomplete uploads.

    Raises:
        NoSuchBucket, AccessDenied, BucketNotEmpty: Under the same conditions as in S3.
    """
    bucket = head_bucket(context, access, name)
    check_bucket_removal(context.settings, bucket)
    command = DeleteBucket(
        commit_id=new_commit_id(context),
        bucket_id=bucket.bucket_id,
        name=bucket.name,
    )
    committed(await context.commits.commit(command))


async def put_configuration(
    context: ServiceContext, bucket: BucketInfo, configuration: str, document: bytes | None
) -> None:
    """Sets a configuration document, or deletes it if `document` is None.

    The change is durable when the function returns.

    Args:
        bucket: The bucket, for which the caller has authorized the request.
        configuration: The name of the document in `BucketInfo.configurations`.
        document: The document in the form that clients will read back.

    Raises:
        NoSuchBucket: The bucket has been deleted.
        InvalidBucketState: The configuration cannot be deleted, because it is declared.
        InvalidRequest: An upgrade has not been finalized.
        OperationAborted: A document that the request was checked against differs from the one in
            `bucket`. See `retry_if_overtaken`.
    """
    if document is None:
        check_configuration_removal(context.settings, bucket, configuration)
    else:
        require_support(context, [configuration])
    command = PutBucketConfiguration(
        commit_id=new_commit_id(context),
        bucket_id=bucket.bucket_id,
        bucket_name=bucket.name,
        configuration=configuration,
        document=document,
        seen=seen_documents(bucket, configuration),
    )
    chosen = context.index.read(lambda rows: _command_to_commit(context, rows, command))
    if chosen is None:
        return
    outcome = await context.commits.commit(chosen)
    if isinstance(outcome, Conflicted):
        raise OperationAborted
    committed(outcome)


async def delete_configuration(context: ServiceContext, bucket: BucketInfo, name: str) -> None:
    """Deletes a document. A missing document counts too, because another region may have it."""
    if (
        name in bucket.configurations
        or is_suspended(bucket, name)
        or context.index.read(
            lambda snapshot: records_changes(snapshot) or has_lost_grant(snapshot, bucket, name)
        )
    ):
        await put_configuration(context, bucket, name, None)


async def put_tags(context: ServiceContext, bucket: BucketInfo, tags: tuple[Tag, ...]) -> None:
    """Replaces a bucket's tags.

    Raises:
        NoSuchBucket, InvalidBucketState: See `put_configuration`.
    """
    if tags:
        document = encode_configuration(Tagging(tag_set=TagSet(tag=tags)))
        await put_configuration(context, bucket, TAGGING, document)
    else:
        await delete_configuration(context, bucket, TAGGING)


async def put_versioning(context: ServiceContext, bucket: BucketInfo, versioning: str) -> None:
    """Enables or suspends versioning on a bucket. Durable on return.

    Raises:
        NoSuchBucket: The bucket has been deleted.
        InvalidBucketState: The bucket has Object Lock, so versioning cannot be suspended.
    """
    command = PutBucketVersioning(
        commit_id=new_commit_id(context),
        bucket_id=bucket.bucket_id,
        bucket_name=bucket.name,
        versioning=versioning,
    )
    committed(await context.commits.commit(command))


def location_constraint_of(context: ServiceContext, bucket: BucketInfo) -> str:
    """Returns the location that GetBucketLocation reports.

    This is the location given at creation, or else the region. As in S3, us-east-1 is reported as
    an empty string.
    """
    region = region_of(context, bucket)
    return "" if region == _DEFAULT_REGION and not bucket.location else region


def region_of(context: ServiceContext, bucket: BucketInfo) -> str:
    """Returns the region that GetBucketLocation and ListBuckets report for a bucket."""
    home_region = bucket.home_region if context.settings.other_regions else ""
    return bucket.location or home_region or context.settings.region


async def list_buckets(
    context: ServiceContext,
    requester: Requester,
    *,
    prefix: str,
    region: str,
    after: str,
    limit: int,
    is_visible: Callable[[BucketInfo], bool] = lambda _: True,
) -> BucketPage:
    """Lists a page of the requester's buckets, filtered by region and name prefix.

    Only names greater than `after` are returned. An empty string disables the respective filter.
    The caller has authorized the request.
    """
    owned = owner_prefix(requester.canonical_id)
    stop = prefix_end(owned + prefix.encode())
    start = owned + max(prefix.encode(), after.encode() + b"\0" if after else b"")
    buckets: list[BucketInfo] = []
    while True:
        with context.index.snapshot() as snapshot:
            rows = snapshot.scan(Table.BUCKETS_BY_OWNER, start, stop, BUCKETS_PER_SLICE)
            names = [row_key[len(owned) :].decode() for row_key, _ in rows]
            found = [bucket for name in names if (bucket := find_bucket(snapshot, name))]
        in_region = (each for each in found if region in ("", region_of(context, each)))
        buckets += filter(is_visible, in_region)
        if len(buckets) > limit:
            return BucketPage(buckets[:limit], buckets[limit - 1].name)
        if len(rows) < BUCKETS_PER_SLICE:
            return BucketPage(buckets, None)
        start = rows[-1][0] + b"\0"
        await context.tasks.sleep(0)


async def iter_buckets(context: ServiceContext) -> AsyncIterator[BucketInfo]:
    """Yields all buckets, ordered by name."""
    start = b""
    while True:
        with context.index.snapshot() as snapshot:
            rows = snapshot.scan(Table.BUCKETS, start, None, BUCKETS_PER_SLICE)
        for _, value in rows:
            yield BUCKET.decode(value)
        if len(rows) < BUCKETS_PER_SLICE:
            return
        start = rows[-1][0] + b"\0"
        await context.tasks.sleep(0)


def _command_to_commit(
    context: ServiceContext, snapshot: Snapshot, command: PutBucketConfiguration
) -> PutBucketConfiguration | PutEntities | None:
    """Returns the command itself, or what replaces it if it asks for the current document."""
    bucket = find_bucket(snapshot, command.bucket_name)
    if bucket is not None and is_suspended(bucket, command.configuration):
        return command
    if not has_joined_peers(snapshot, context.settings.other_regions):
        return None if _is_repeated_grant(snapshot, command) else command
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return command
    asked = bucket, command.configuration, command.document
    record = record_of_document(context.settings, snapshot, *asked)
    return command if record is None else PutEntities(command.commit_id, (record,))


def _is_repeated_grant(snapshot: Snapshot, command: PutBucketConfiguration) -> bool:
    """Returns whether a command repeats an access setting that could replace a stricter one.

    This rule applies to a store that has not joined other regions, because it may join them later.
    Such a request is not committed, because its new timestamp would undo a revocation that has not
    yet arrived from another region. `without_repeated_grants` does the same for identities. A
    repetition is committed if it confirms a grant whose earlier changes were lost.
    """
    name, document = command.configuration, command.document
    bucket = find_bucket(snapshot, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return False
    if bucket.configurations.get(name) != document or has_lost_grant(snapshot, bucket, name):
        return False
    if name == POLICY and document is None:
        # An earlier deletion may have lifted a Deny. With a new timestamp, that grant would no
        # longer wait for the object changes before it.
        return any(document_timestamps(bucket_state(snapshot, bucket.name), [name]))
    return may_replace_stricter(bucket, name)
