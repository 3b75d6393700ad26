"""Makes ``mc anonymous`` account for a public bucket ACL.

``mc`` reads and writes only the policy, and calls every bucket without a policy private. Other
clients expect S3's behavior, so ``mc`` is recognized by its User-Agent.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.configurations import (
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    encode_configuration,
    find_configuration,
)
from rucket.model.errors import AccessDenied
from rucket.service.authorization.acl_modes import has_public_acl
from rucket.service.s3.buckets import put_configuration
from rucket.wire.s3.objects.object_request import bucket_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

PUBLIC_ACL_NOTICE: Final = (
    b'{"Version":"2012-10-17","Id":"The bucket is public through its ACL","Statement":[]}'
)
"""``mc`` reports this policy as ``custom``. It grants nothing, because ``mc`` may extend it."""

_MC: Final = re.compile(r" minio-go/\S+ (mc|mcli|minio-client)(\.exe)?/")


def misses_public_acl(request: S3Request, bucket: BucketInfo) -> bool:
    """Returns whether the client is ``mc`` and the bucket is public through its ACL."""
    return has_public_acl(bucket) and _MC.search(request.headers.get("user-agent", "")) is not None


async def ignore_public_acls(request: S3Request, context: ServiceContext) -> None:
    """Sets ``IgnorePublicAcls``, which also covers the ACLs of objects and can be undone.

    Raises:
        AccessDenied: The requester may not change the public access block.
    """
    try:
        bucket = bucket_of(context, request, "PutPublicAccessBlock")
    except AccessDenied as error:
        raise AccessDenied(
            f"The bucket {request.bucket} now has no policy, but is still public through its ACL. "
            "Repeat the command as a user who has s3:PutBucketPublicAccessBlock."
        ) from error
    found = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    block = msgspec.structs.replace(found or PublicAccessBlock(), ignore_public_acls=True)
    await put_configuration(context, bucket, PUBLIC_ACCESS_BLOCK, encode_configuration(block))
