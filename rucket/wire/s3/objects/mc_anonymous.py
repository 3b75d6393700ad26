"""Makes ``mc anonymous`` account for public ACLs.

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
from rucket.policy.access_control_list import stored_acl
from rucket.ports.index import Table
from rucket.service.authorization.acl_modes import applies_public_acls, has_public_acl
from rucket.service.s3.buckets import put_configuration
from rucket.state.rows import OBJECT, bucket_prefix, prefix_end
from rucket.wire.s3.objects.object_request import bucket_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Row, Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

PUBLIC_ACL_NOTICE: Final = (
    b'{"Version":"2012-10-17","Id":"ACLs may make this bucket public","Statement":[]}'
)
"""``mc`` reports this policy as ``custom``. It grants nothing, because ``mc`` may extend it."""

_VERSIONS_EXAMINED_MAX: Final = 10_000
_PAGE_SIZE: Final = 250
_MC: Final = re.compile(r" minio-go/\S+ (mc|mcli|minio-client)(\.exe)?/")


def misses_public_acl(request: S3Request, bucket: BucketInfo) -> bool:
    """Returns whether the client is ``mc`` and the bucket is public through its ACL."""
    return has_public_acl(bucket) and _is_mc(request)


async def misses_public_access(
    request: S3Request, context: ServiceContext, bucket: BucketInfo
) -> bool:
    """Returns whether the client is ``mc`` and the ACL of the bucket or an object may be public.

    A bucket with too many versions to examine is not known to be private.
    """
    if misses_public_acl(request, bucket):
        return True
    if not _is_mc(request) or not applies_public_acls(bucket):
        return False
    prefix, count = bucket_prefix(bucket.bucket_id), 0
    for table in (Table.OBJECTS, Table.OBJECT_VERSIONS):
        start = prefix
        while rows := await context.index.query(_read_page, table, start, prefix):
            count += len(rows)
            versions = OBJECT.decode_all([value for _, value in rows])
            if count > _VERSIONS_EXAMINED_MAX or any(
                each.acl and stored_acl(each.acl, each.owner_id).is_public for each in versions
            ):
                return True
            start = rows[-1][0] + b"\0"
            await context.tasks.sleep(0)
    return False


def _read_page(snapshot: Snapshot, table: Table, start: bytes, prefix: bytes) -> Sequence[Row]:
    return snapshot.scan(table, start, prefix_end(prefix), _PAGE_SIZE)


def _is_mc(request: S3Request) -> bool:
    return _MC.search(request.headers.get("user-agent", "")) is not None


async def ignore_public_acls(request: S3Request, context: ServiceContext) -> None:
    """Sets ``IgnorePublicAcls``, which also covers the ACLs of objects and can be undone.

    Raises:
        AccessDenied: The requester may not change the public access block.
    """
    try:
        bucket = bucket_of(context, request, "PutPublicAccessBlock")
    except AccessDenied as error:
        raise AccessDenied(
            f"The bucket {request.bucket} now has no policy, but is still public if it or an "
            "object has a public ACL. Repeat the command as a user who has "
            "s3:PutBucketPublicAccessBlock."
        ) from error
    found = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    block = msgspec.structs.replace(found or PublicAccessBlock(), ignore_public_acls=True)
    await put_configuration(context, bucket, PUBLIC_ACCESS_BLOCK, encode_configuration(block))
