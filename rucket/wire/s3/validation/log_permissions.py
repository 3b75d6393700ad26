"""Keeps a requester from writing to another bucket by making it the target of an access log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import AccessDenied
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.requester import LOG_DELIVERY_SERVICE
from rucket.service.authorization.decision import decide
from rucket.service.authorization.prefix_samples import prefix_samples
from rucket.service.identity.users import account_id_of
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.validation.log_targets import find_target

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import BucketLoggingStatus
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_ANOTHER_BUCKET: Final = f"{BUCKET_ARN_PREFIX}_"


async def authorize_logging(
    request: S3Request, context: ServiceContext, source: BucketInfo, status: BucketLoggingStatus
) -> None:
    """Checks that the requester may write the log objects, or that the target names the source.

    Raises:
        AccessDenied: A permission on the target is missing.
    """
    requester, enabled = request.requester, status.logging_enabled
    if enabled is None or (requester.is_unrestricted and requester.canonical_id == source.owner_id):
        return
    with context.index.snapshot() as snapshot:
        target = find_target(snapshot, source, enabled)
        account_id = account_id_of(context.settings, snapshot, source.owner_id)
    arn, prefix = BUCKET_ARN_PREFIX + target.name, enabled.target_prefix
    request = msgspec.structs.replace(request, owner_accounts={target.owner_id: account_id})

    async def allows(writing: S3Request, action: str) -> bool:
        for sample in prefix_samples(access_of(writing, action), arn, target, prefix):
            if not decide(sample, target).is_allowed:
                return False
            await context.tasks.sleep(0)
        return True

    async def accepts_logs_of(source_arn: str) -> bool:
        delivery = msgspec.structs.replace(
            request,
            requester=LOG_DELIVERY_SERVICE,
            headers={"x-amz-acl": "bucket-owner-full-control"},
            scheme="https",
            tls_version="TLSv1.3",
            source_arn=source_arn,
            source_account_id=account_id,
        )
        return await allows(delivery, "s3:PutObject")

    is_accepted = await accepts_logs_of(BUCKET_ARN_PREFIX + source.name)
    actions = [] if is_accepted and not await accepts_logs_of(_ANOTHER_BUCKET) else ["s3:PutObject"]
    if enabled.target_grants is not None and enabled.target_grants.grant:
        actions.append("s3:PutObjectAcl")
    for action in actions:
        if not await allows(request, action):
            raise AccessDenied(
                f"You are not authorized to perform {action} on {arn}/{prefix}*, where the access "
                "logs would be stored. Ask the bucket's owner to grant this permission."
            )
