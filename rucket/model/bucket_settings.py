"""The table of all documents that clients can store in `BucketInfo.configurations`.

`rucket.service.s3.buckets.put_configuration` stores only the documents that are listed here.
"""

from typing import Any, Final, NamedTuple

from rucket.model.access_effect import AccessEffect
from rucket.model.buckets import configurations as documents
from rucket.model.buckets.compatibility import COMPATIBILITY
from rucket.model.buckets.compression import COMPRESSION_SETTING
from rucket.model.buckets.declared_limits import DECLARED_LIMITS
from rucket.model.buckets.notifications import NOTIFICATION
from rucket.model.buckets.quotas import QUOTA_SETTING
from rucket.model.buckets.rate_limits import RATE_LIMITS_SETTING
from rucket.model.buckets.replication import REPLICATION
from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.model.objects.imports import IMPORT
lazy from rucket.model.buckets.admin_setting import AdminSetting


class BucketSetting(NamedTuple):
    """The rules for storing one kind of document.

    Attributes:
        since_version: The first cluster version in which every node obeys the document, or 0
            if every supported release obeys it.
        effect: Determines how the document is ordered between regions.
        checked_against: The documents that a request reads to decide whether, or what, it stores.
            The change is applied only if they have not changed since.
    """

    since_version: int
    effect: AccessEffect
    checked_against: tuple[str, ...] = ()


_ALWAYS: Final = 0

ADMIN_SETTINGS: Final[tuple[AdminSetting[Any], ...]] = (
    QUOTA_SETTING,
    RATE_LIMITS_SETTING,
    COMPRESSION_SETTING,
)
"""The settings from which routes, commands, declarations and stack fields are derived."""

BUCKET_SETTINGS: Final = {
    documents.POLICY: BucketSetting(
        _ALWAYS, AccessEffect.PERMISSION, (documents.PUBLIC_ACCESS_BLOCK,)
    ),
    documents.ACL: BucketSetting(
        _ALWAYS, AccessEffect.PERMISSION, (documents.PUBLIC_ACCESS_BLOCK, documents.OWNERSHIP)
    ),
    documents.PUBLIC_ACCESS_BLOCK: BucketSetting(_ALWAYS, AccessEffect.LIMIT),
    documents.OWNERSHIP: BucketSetting(_ALWAYS, AccessEffect.CONDITION, (documents.ACL,)),
    documents.TAGGING: BucketSetting(
        _ALWAYS, AccessEffect.CONDITION, (documents.ABAC, documents.TAGGING)
    ),
    documents.ABAC: BucketSetting(_ALWAYS, AccessEffect.CONDITION),
    documents.LIFECYCLE: BucketSetting(_ALWAYS, AccessEffect.EXPIRY),
    # Object Lock cannot be disabled, and its default spares old versions.
    documents.OBJECT_LOCK: BucketSetting(_ALWAYS, AccessEffect.NONE),
    documents.CORS: BucketSetting(_ALWAYS, AccessEffect.NONE),
    documents.LOGGING: BucketSetting(_ALWAYS, AccessEffect.NONE),
    documents.PLACEMENT: BucketSetting(_ALWAYS, AccessEffect.NONE),
    documents.WEBSITE: BucketSetting(_ALWAYS, AccessEffect.NONE),
    COMPATIBILITY: BucketSetting(_ALWAYS, AccessEffect.NONE),
    DECLARED_LIMITS: BucketSetting(DECLARED_ACCESS_VERSION, AccessEffect.LIMIT, (DECLARED_LIMITS,)),
    IMPORT: BucketSetting(_ALWAYS, AccessEffect.NONE),
    NOTIFICATION: BucketSetting(_ALWAYS, AccessEffect.NONE),
    REPLICATION: BucketSetting(_ALWAYS, AccessEffect.NONE),
    "encryption": BucketSetting(_ALWAYS, AccessEffect.NONE),
    # A change keeps the fields that it omits, so it depends on the stored document.
    **{it.name: BucketSetting(it.since_version, it.effect, (it.name,)) for it in ADMIN_SETTINGS},
}
