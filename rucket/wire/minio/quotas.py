"""Implements ``mc quota``, which manages a bucket's size limit.

Any object count limit is left unchanged.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.service.admin.quotas import change_quota, get_quota
from rucket.wire.minio.call import Route

if TYPE_CHECKING:
    from rucket.wire.minio.call import AdminCall


class _Quota(msgspec.Struct):
    """A bucket quota in MinIO's format.

    Clients set `quota`, `size` or both, depending on their version. A value of 0 means no limit.
    """

    quota: int = 0
    size: int = 0
    rate: int = 0
    requests: int = 0
    quotatype: str = ""


def _bucket(call: AdminCall, action: str) -> str:
    call.audit_parameters["BucketName"] = bucket = call.parameter("bucket")
    call.authorize_admin(action, bucket)
    return bucket


async def _set(call: AdminCall) -> None:
    bucket, payload = _bucket(call, "admin:SetBucketQuota"), call.document(_Quota)
    if payload.rate or payload.requests or payload.quotatype not in ("", "hard"):
        raise InvalidArgument("Rucket supports only hard quotas on the size of a bucket.")
    await change_quota(call.context, bucket, {"max_bytes": payload.size or payload.quota or None})


async def _get(call: AdminCall) -> object:
    max_bytes = get_quota(call.context, _bucket(call, "admin:GetBucketQuota")).max_bytes
    return _Quota() if max_bytes is None else _Quota(max_bytes, max_bytes, quotatype="hard")


ROUTES: Final = {"PUT set-bucket-quota": Route(_set), "GET get-bucket-quota": Route(_get)}
