"""The operations on bucket policies. Source: S3 API Reference, "GetBucketPolicy",
"PutBucketPolicy", "GetBucketPolicyStatus".
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import (
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    find_configuration,
)
from rucket.model.errors import (
    AccessDenied,
    MalformedPolicy,
    MaxMessageLengthExceeded,
    NoSuchBucketPolicy,
)
from rucket.policy.bucket_policy import (
    POLICY_SIZE_BYTES_MAX,
    check_policy,
)
from rucket.service.authorization.acl_modes import is_public
from rucket.service.identity.policy_principals import bind_bucket_policy, require_principals
from rucket.service.minio.bucket_policy_translation import (
    is_translated,
    normalize_bucket_policy,
    source_or_translation,
)
from rucket.service.s3 import buckets
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.state.iam.bindings import shown_policy
from rucket.wire.s3.objects import mc_anonymous
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.writer import boolean_element, document

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_NO_CONTENT = 204


async def get_bucket_policy(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the policy as it was uploaded, unless a user or role has lost its name."""
    bucket = bucket_of(context, request, "GetBucketPolicy")
    document = bucket.configurations.get(POLICY)
    if document is not None:
        with context.index.snapshot() as snapshot:
            document = shown_policy(snapshot, document)
        if is_translated(document):
            shows_source = context.settings.api.minio_documents
            show = partial(source_or_translation, document, bucket.name, shows_source=shows_source)
            document = await context.tasks.run_blocking(show)
    elif await mc_anonymous.misses_public_access(request, context, bucket):
        document = mc_anonymous.PUBLIC_ACL_NOTICE
    if document is None:
        raise NoSuchBucketPolicy(BucketName=request.bucket or "")
    return S3Response(headers=[("content-type", "application/json")], body=document)


async def put_bucket_policy(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the policy. The new policy takes effect with the next request."""
    bucket = bucket_of(context, request, "PutBucketPolicy")
    try:
        document = await read_small_body(request.body, POLICY_SIZE_BYTES_MAX)
    except MaxMessageLengthExceeded as error:
        raise MalformedPolicy("Policies must be smaller than 20 KB.") from error
    if context.settings.api.minio_documents:
        current = bucket.configurations.get(POLICY)
        if current is not None:
            current = context.index.read(partial(shown_policy, stored=current))
        document = await context.tasks.run_blocking(
            normalize_bucket_policy, document, bucket.name, current
        )
    policy = check_policy(document, bucket.name)

    async def store() -> None:
        bucket = bucket_of(context, request, "PutBucketPolicy")
        block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
        if policy.is_public and block is not None and block.block_public_policy:
            raise AccessDenied(
                "Public policies are not allowed, because BlockPublicPolicy is enabled on this "
                "bucket."
            )
        with context.index.snapshot() as snapshot:
            replaced = bucket.configurations.get(POLICY)
            require_principals(context.settings, snapshot, document, replaced)
            stored = bind_bucket_policy(context.settings, snapshot, document, replaced)
        await buckets.put_configuration(context, bucket, POLICY, stored)

    await retry_if_overtaken(store)
    return S3Response(_NO_CONTENT)


async def delete_bucket_policy(request: S3Request, context: ServiceContext) -> S3Response:
    """Deletes the policy. Deleting a missing policy succeeds."""
    bucket = bucket_of(context, request, "DeleteBucketPolicy")
    await retry_if_overtaken(
        lambda: buckets.delete_configuration(
            context, bucket_of(context, request, "DeleteBucketPolicy"), POLICY
        )
    )
    if await mc_anonymous.misses_public_access(request, context, bucket):
        await mc_anonymous.ignore_public_acls(request, context)
    return S3Response(_NO_CONTENT)


async def get_bucket_policy_status(request: S3Request, context: ServiceContext) -> S3Response:
    """Reports whether a bucket that has a policy is public through that policy or its ACL."""
    bucket = bucket_of(context, request, "GetBucketPolicyStatus")
    if POLICY not in bucket.configurations:
        raise NoSuchBucketPolicy(BucketName=request.bucket or "")
    return xml_response(document("PolicyStatus", boolean_element("IsPublic", is_public(bucket))))
