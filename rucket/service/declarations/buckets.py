"""Compares a declared bucket with the stored bucket."""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Any

from rucket.model.buckets.compatibility import compatibility_documents
from rucket.model.buckets.configurations import (
    ACL,
    LIFECYCLE,
    OBJECT_LOCK,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    TAGGING,
    OwnershipControls,
    PublicAccessBlock,
    Tagging,
    decode_configuration,
    encode_configuration,
    find_configuration,
    plain_configuration,
)
from rucket.model.buckets.suspensions import is_suspended
from rucket.model.errors import (
    BucketAlreadyOwnedByYou,
    CorruptionError,
    InvalidArgument,
    UnknownFormatError,
)
from rucket.model.names import check_bucket_name
from rucket.policy.access_control_list import AccessControlList, Grant, stored_acl
from rucket.service.authorization.acl_modes import with_acls_ignored
from rucket.service.authorization.decision import OWNER_ENFORCED
from rucket.service.commits import committed, new_commit_id
from rucket.service.declarations.plan import Review, Step, generated_rule_id
from rucket.service.identity.policy_principals import bind_bucket_policy
from rucket.service.identity.users import is_user
from rucket.service.s3.buckets import put_configuration, put_versioning
from rucket.service.s3.new_objects import (
    CUSTOMER_KEYS_BLOCKED,
    NO_ACL,
    configurations_of_new_bucket,
)
from rucket.service.s3.setting_rules import require_support
from rucket.state.commands import CreateBucket
from rucket.state.iam.bindings import shown_policy
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import VERSIONING_ENABLED
from rucket.validation.equivalence import is_equivalent

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import DeclaredBucket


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
            if not _are_equal(context, name, stored, document):
                review.differences.append(
                    f"The bucket's {name} configuration does not match the declaration."
                )
        elif reason := _blocking_reason(bucket, declared, name):
            review.differences.append(reason)
        else:
            put = partial(_add_document, context, bucket, name, document)
            review.steps.append(Step(f"the {name} configuration", put))
    # A missing grant may have been revoked, so only a changed declaration changes the ACL.
    if declared.acl is not None and _stored_grants(bucket) != set(
        with_owner(declared.acl, bucket.owner_id).grants
    ):
        review.differences.append("The bucket's ACL does not match the declaration.")
    return review


async def _add_document(
    context: ServiceContext, reviewed: BucketInfo, name: str, document: bytes
) -> None:
    """Stores a document. If the bucket has changed, this fails, and the review is repeated."""
    await put_configuration(context, reviewed, name, _stored_form(context, name, document))


def _stored_form(context: ServiceContext, name: str, document: bytes) -> bytes:
    if name != POLICY:
        return document
    return context.index.read(
        lambda snapshot: bind_bucket_policy(context.settings, snapshot, document)
    )


def _are_equal(context: ServiceContext, name: str, stored: bytes | None, declared: bytes) -> bool:
    if name == POLICY and stored is not None:
        with context.index.snapshot() as snapshot:
            stored = shown_policy(snapshot, stored)
        return bool(json.loads(stored) == json.loads(declared))
    if stored is None or stored == declared or name == "encryption":  # That document is XML.
        return stored == declared
    try:
        wanted, found = (_plain(name, each) for each in (declared, stored))
    except CorruptionError, UnknownFormatError:
        return False
    return wanted == found if name == TAGGING else is_equivalent(wanted, found)


def _plain(name: str, document: bytes) -> dict[str, Any]:
    """Decodes a document, without the order of its tags or the IDs that were generated for it."""
    if name == TAGGING:
        return {tag.key: tag.value for tag in decode_configuration(Tagging, document).tag_set.tag}
    fields = plain_configuration(document)
    for number, rule in enumerate(fields.get("Rule", ()) if name == LIFECYCLE else (), start=1):
        if rule.get("ID") == generated_rule_id(number):
            del rule["ID"]
    return fields


def _blocking_reason(bucket: BucketInfo, declared: DeclaredBucket, name: str) -> str:
    """Returns why a missing configuration must not be added, or an empty string."""
    if is_suspended(bucket, name):
        return f"The bucket's {name} configuration is suspended. Run `rucket geo conflicts`."
    if name == OBJECT_LOCK and bucket.versioning not in ("", VERSIONING_ENABLED):
        return "Object Lock cannot be enabled while versioning is suspended."
    if name == OWNERSHIP and any(
        each.grantee_id != bucket.owner_id for each in _stored_grants(bucket)
    ):
        (rule,) = decode_configuration(OwnershipControls, declared.documents[name]).rule
        if rule.object_ownership == OWNER_ENFORCED:
            return "ACLs cannot be disabled while the bucket's ACL grants access to others."
    if name == POLICY and declared.is_public:
        block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
        if block is not None and block.block_public_policy:
            return "The bucket's public access block does not allow the declared public policy."
    return ""


async def _create(context: ServiceContext, root: Requester, declared: DeclaredBucket) -> None:
    """Creates the bucket and its configuration in one command, so that a crash cannot leave a
    bucket without its lock or policy.
    """
    require_support(context, declared.documents)
    uses_aws_defaults = context.settings.api.protects_new_buckets
    ownership = "ObjectWriter" if uses_aws_defaults and declared.has_grants else ""
    defaults = configurations_of_new_bucket(
        root.canonical_id, NO_ACL, ownership, is_locked=False, api=context.settings.api
    )
    if uses_aws_defaults:
        defaults[PUBLIC_ACCESS_BLOCK] = encode_configuration(_default_block(declared))
    if declared.acl is not None and declared.has_grants:
        check_grantees(context, declared.acl)
        defaults[ACL] = encode_configuration(with_owner(declared.acl, root.canonical_id))
    if not declared.chooses_acl_mode and (
        context.settings.api.ignore_acls
        or (declared.accepts_anonymous_uploads and not uses_aws_defaults)
    ):
        defaults = with_acls_ignored(defaults)
    defaults |= compatibility_documents(context.settings.api.new_bucket_compatibility)
    documents = {name: _stored_form(context, name, it) for name, it in declared.documents.items()}
    command = CreateBucket(
        commit_id=new_commit_id(context),
        name=check_bucket_name(declared.name),
        owner_id=root.canonical_id,
        location="",
        home_region=context.settings.region,
        versioning=VERSIONING_ENABLED if declared.is_versioned else "",
        configurations={**defaults, **documents},
    )
    if committed(await context.commits.commit(command)).existed:
        raise BucketAlreadyOwnedByYou(BucketName=declared.name)


def _default_block(declared: DeclaredBucket) -> PublicAccessBlock:
    """Blocks each kind of public access that the declaration does not ask for."""
    blocks_acls = declared.acl is None or not declared.acl.is_public
    return PublicAccessBlock(
        block_public_acls=blocks_acls,
        ignore_public_acls=blocks_acls,
        block_public_policy=not declared.is_public,
        restrict_public_buckets=not declared.is_public,
    )


def _stored_grants(bucket: BucketInfo) -> set[Grant]:
    return set(stored_acl(bucket.configurations.get(ACL), bucket.owner_id).grants)


def with_owner(acl: AccessControlList, owner_id: str) -> AccessControlList:
    """Adds the full control of the bucket's owner to a declared ACL."""
    return AccessControlList(
        tuple(dict.fromkeys((*acl.grants, *stored_acl(None, owner_id).grants)))
    )


def check_grantees(context: ServiceContext, acl: AccessControlList) -> None:
    """Raises InvalidArgument if an ACL names an account that does not exist."""
    with context.index.snapshot() as snapshot:
        for grant in acl.grants:
            if grant.grantee_id and not is_user(context.settings, snapshot, grant.grantee_id):
                raise InvalidArgument(
                    f"The ACL names {grant.grantee_id}, which is not an account's canonical ID."
                )
