"""What the signed-in user can use. This only selects what the pages offer, and enforces nothing."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote, unquote

from rucket.console.api import optional

if TYPE_CHECKING:
    from collections.abc import Iterable
    from xml.etree.ElementTree import Element

    from rucket.console.api import Api

_SETTING_ACTIONS: Final = {
    "versioning": "s3:GetBucketVersioning",
    "lock": "s3:GetBucketObjectLockConfiguration",
    "lifecycle": "s3:GetLifecycleConfiguration",
    "quota": "admin:GetBucketQuota",
    "rate-limits": "admin:GetBucketRateLimits",
    "compression": "admin:GetBucketCompression",
    "encryption": "s3:GetEncryptionConfiguration",
    "tags": "s3:GetBucketTagging",
    "policy": "s3:GetBucketPolicy",
    "cors": "s3:GetBucketCORS",
    "public-access": "s3:GetBucketPublicAccessBlock",
    "ownership": "s3:GetBucketOwnershipControls",
    "acl": "s3:GetBucketAcl",
    "notifications": "s3:GetBucketNotification",
    "replication": "s3:GetReplicationConfiguration",
    "website": "s3:GetBucketWebsite",
    "logging": "s3:GetBucketLogging",
    "regions": "admin:GetBucketPlacement",
    "delete": "s3:DeleteBucket",
}
"""The action that each of a bucket's settings pages needs."""

SETTING_CHANGES: Final = {
    name: action.replace("s3:Get", "s3:Put").replace("admin:Get", "admin:Set")
    for name, action in _SETTING_ACTIONS.items()
}
"""The action that saves each of those pages."""

OBJECT_CHANGES: Final = (
    *("s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion"),
    *("s3:PutObjectTagging", "s3:PutObjectVersionTagging"),
    *("s3:PutObjectRetention", "s3:PutObjectLegalHold"),
)
_BUCKET_ACTIONS: Final = (
    *_SETTING_ACTIONS.values(),
    *("s3:ListBucketVersions", "s3:ListBucketMultipartUploads"),
    *OBJECT_CHANGES,
)


class Location(NamedTuple):
    """A bucket or a prefix in which the user can work."""

    bucket: str
    prefix: str
    can_list: bool
    can_upload: bool

    @property
    def is_restricted(self) -> bool:
        """Whether this is less than a whole bucket that the user can browse."""
        return bool(self.prefix) or not self.can_list


@dataclass(frozen=True, slots=True)
class UserAccess:
    """The result of GetCallerAccess. The default value hides nothing.

    Attributes:
        denied: The actions that were checked and are not allowed.
        is_truncated: Whether more buckets may have locations.
        is_importing: Whether an import blocks writes to the current bucket.
    """

    denied: frozenset[str] = frozenset()
    locations: tuple[Location, ...] = ()
    is_truncated: bool = False
    is_importing: bool = False

    @property
    def has_whole_bucket(self) -> bool:
        """Whether the user can browse a whole bucket."""
        return any(not each.is_restricted for each in self.locations)

    @property
    def settings(self) -> list[str]:
        """The current bucket's settings pages that the user can open."""
        denied = self.denied
        if self.has_whole_bucket and "s3:ListBucketVersions" not in denied:
            denied -= {_SETTING_ACTIONS["quota"]}  # The bucket's summary includes the quota.
        return [name for name, action in _SETTING_ACTIONS.items() if action not in denied]


async def load_access(
    api: Api,
    actions: Iterable[str] = (),
    bucket: str = "",
    *,
    all_buckets: bool = False,
    folder: str | None = None,
) -> UserAccess:
    """Checks `actions`, and finds the user's locations in one bucket or in all buckets.

    Args:
        folder: Limits the check of object actions to this folder of the bucket.
    """
    checked = {*actions, *(_BUCKET_ACTIONS if bucket else ["s3:CreateBucket"])} - {""}
    result = await api.sts(
        "GetCallerAccess",
        ActionNames=sorted(checked),
        Bucket=bucket,
        Folder="" if folder is None else quote(f"/{folder}"),
        AllBuckets=all_buckets,
    )
    allowed = set(_allowed_actions(result))
    locations = tuple(
        Location(
            each.findtext("Bucket", ""),
            unquote(each.findtext("Prefix", "")),
            each.findtext("CanList") == "true",
            each.findtext("CanUpload") == "true",
        )
        for each in result.iterfind("Locations/member")
    )
    is_truncated = result.findtext("IsTruncated") == "true"
    is_importing = result.findtext("IsImporting") == "true"
    denied = checked - allowed | set(OBJECT_CHANGES if is_importing else ())
    return UserAccess(frozenset(denied), locations, is_truncated, is_importing)


async def denied_by_policy(api: Api, bucket: str, policy: str, actions: Iterable[str]) -> list[str]:
    """Returns the actions that the user would lose if a bucket had this policy."""
    request = partial(api.sts, "GetCallerAccess", ActionNames=list(actions), Bucket=bucket)
    # PutBucketPolicy explains the mistakes in an invalid policy.
    if (drafted := await optional(request(BucketPolicy=policy), "ValidationError")) is None:
        return []
    kept = _allowed_actions(drafted)
    return [action for action in _allowed_actions(await request()) if action not in kept]


def _allowed_actions(result: Element) -> list[str]:
    return [each.text or "" for each in result.iterfind("AllowedActions/member")]
