"""Compares a declared bucket with the stored bucket."""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.configurations import (
    OBJECT_LOCK,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    encode_configuration,
    find_configuration,
)
from rucket.model.errors import BucketAlreadyOwnedByYou
from rucket.model.names import check_bucket_name
from rucket.service.authorization.acl_modes import with_acls_ignored
from rucket.service.commits import committed, new_commit_id
from rucket.service.declarations.plan import Review, Step
from rucket.service.s3.buckets import put_configuration, put_versioning
from rucket.service.s3.new_objects import (
    CUSTOMER_KEYS_BLOCKED,
    NO_ACL,
    configurations_of_new_bucket,
)
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import CreateBucket
from rucket.state.object_versions import VERSIONING_ENABLED
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.authorization.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import DeclaredBucket

_ONLY_ACLS_BLOCKED: Final = PublicAccessBlock(block_public_acls=True, ignore_public_acls=True)


def review_bucket(context: ServiceContext, root: Requester, declared: DeclaredBucket) -> Review:
    """Compares a bucket with its declaration, and returns what is missing or different."""
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, declared.name))
    if bucket is None:
        return Review([Step("the bucket", partial(_create, context, root, declared))])
    if bucket.owner_id != root.canonical_id:
        return Review(differences=["The bucket belongs to another account."])
    review = Review()
    if declared.is_versioned and not bucket.versioning:
        enable = partial(put_versioning, context, bucket, VERSIONING_ENABLED)
        review.steps.append(Step("versioning", enable))
    elif declared.is_versioned and bucket.versioning != VERSIONING_ENABLED:
        review.differences.append("Versioning is suspended.")
    for name, document in declared.documents.items():
        stored = bucket.configurations.get(name)
        if stored not in (None, CUSTOMER_KEYS_BLOCKED):
            if not _are_equal(name, stored, document):
                review.differences.append(
                    f"The bucket's {name} configuration does not match the declaration."
                )
        elif reason := _blocking_reason(bucket, declared, name):
            review.differences.append(reason)
        else:
            put = partial(put_configuration, context, bucket, name, document)
            review.steps.append(Step(f"the {name} configuration", put))
    return review


def _are_equal(name: str, stored: bytes | None, declared: bytes) -> bool:
    if name == POLICY and stored is not None:
        return bool(json.loads(stored) == json.loads(declared))
    return stored == declared


def _blocking_reason(bucket: BucketInfo, declared: DeclaredBucket, name: str) -> str:
    """Returns why a missing configuration must not be added, or an empty string."""
    if name == OBJECT_LOCK and bucket.versioning not in ("", VERSIONING_ENABLED):
        return "Object Lock cannot be enabled while versioning is suspended."
    if name == POLICY and declared.is_public:
        block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
        if block is not None and block.block_public_policy:
            return "The bucket's public access block does not allow the declared public policy."
    return ""


async def _create(context: ServiceContext, root: Requester, declared: DeclaredBucket) -> None:
    """Creates the bucket and its configuration in one command, so that a crash cannot leave a
    bucket without its lock or policy.
    """
    uses_aws_defaults = context.settings.uses_aws_bucket_defaults
    defaults = configurations_of_new_bucket(
        root.canonical_id, NO_ACL, "", is_locked=False, uses_aws_defaults=uses_aws_defaults
    )
    if uses_aws_defaults and declared.is_public:
        defaults[PUBLIC_ACCESS_BLOCK] = encode_configuration(_ONLY_ACLS_BLOCKED)
    if context.settings.new_buckets_ignore_acls or (
        declared.accepts_anonymous_uploads and not uses_aws_defaults
    ):
        defaults = with_acls_ignored(defaults, context.index.read(cluster_version))
    command = CreateBucket(
        commit_id=new_commit_id(context),
        name=check_bucket_name(declared.name),
        owner_id=root.canonical_id,
        location="",
        home_region=context.settings.region,
        versioning=VERSIONING_ENABLED if declared.is_versioned else "",
        configurations={**defaults, **declared.documents},
    )
    if committed(await context.commits.commit(command)).existed:
        raise BucketAlreadyOwnedByYou(BucketName=declared.name)
