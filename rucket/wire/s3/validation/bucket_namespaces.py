"""Checks the names of account-regional buckets, such as ``logs-111122223333-us-west-2-an``.

Source: S3 User Guide, "Namespaces for general purpose buckets".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidArgument, InvalidBucketNamespace
from rucket.service.identity.users import account_id_of, is_known_account

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_HEADER: Final = "x-amz-bucket-namespace"
_GLOBAL, _ACCOUNT_REGIONAL = "global", "account-regional"
_NAME: Final = re.compile(r".+-(?P<account>[0-9]{12})-(?P<region>[a-z0-9-]+)-an")


def check_namespace(context: ServiceContext, request: S3Request, location: str | None) -> None:
    """Checks that a new bucket's name fits its namespace, and is not reserved for another account.

    Raises:
        InvalidArgument: the namespace is unknown.
        InvalidBucketNamespace: the name does not fit.
    """
    namespace, settings = request.headers.get(_HEADER, _GLOBAL), context.settings
    if namespace not in (_GLOBAL, _ACCOUNT_REGIONAL):
        raise InvalidArgument(ArgumentName=_HEADER, ArgumentValue=namespace)
    found = _NAME.fullmatch(request.bucket or "")
    if found is None and namespace == _GLOBAL:
        return
    with context.index.snapshot() as snapshot:
        own = account_id_of(settings, snapshot, request.requester.canonical_id)
        is_reserved = found is not None and is_known_account(settings, snapshot, found["account"])
    region = location or settings.region
    is_own = found is not None and found["account"] == own
    if namespace == _GLOBAL and (is_own or not is_reserved):
        return
    if found is None or not is_own or not (found["region"] == region or settings.api.any_region):
        raise InvalidBucketNamespace(
            "The bucket name does not belong to your account's regional namespace. Use a name "
            f"that ends with -{own}-{region}-an.",
            BucketNamespace=request.bucket or "",
        )
