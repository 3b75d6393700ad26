"""The configurations of a bucket, as values: `BucketInfo.configurations` has them by name.

Each value has the shape and the names of S3's XML (`rucket.wire.xml.configurations` reads and
writes it): a field is an element, a tuple elements that repeat. Stored are one byte of
format_version and MessagePack with those names, so that fields can be added anywhere. Two
configurations are documents as the client sent them: the policy (JSON, which S3 returns to the
byte) and ``encryption`` (XML). Parsed ones are remembered by their bytes. Source: S3 API Reference,
the data types of these names.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Annotated, Literal, TypeVar

import msgspec

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.records import UNDECODABLE, BucketInfo

ACL = "acl"
CORS = "cors"
LIFECYCLE = "lifecycle"
LOGGING = "logging"
OBJECT_LOCK = "object-lock"
OWNERSHIP = "ownership"
PLACEMENT = "placement"
POLICY = "policy"
PUBLIC_ACCESS_BLOCK = "public-access-block"
TAGGING = "tagging"
WEBSITE = "website"

CONFIGURATION_FORMAT_VERSION = 1
_PREFIX = bytes([CONFIGURATION_FORMAT_VERSION])
_REMEMBERED_MAX = 1024

_encoder = msgspec.msgpack.Encoder()

Number = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
"""A number that can be stored."""


class Configuration(msgspec.Struct, frozen=True, omit_defaults=True, rename="pascal"):
    """Base of all values with a form in XML."""

    @property
    def xml_attributes(self) -> str:
        """The attributes of its element."""
        return ""


T = TypeVar("T", bound=Configuration)


class PublicAccessBlock(Configuration, frozen=True):
    """The switches that keep a bucket from being public."""

    block_public_acls: bool = False
    ignore_public_acls: bool = False
    block_public_policy: bool = False
    restrict_public_buckets: bool = False


class OwnershipRule(Configuration, frozen=True):
    """The ownership of a bucket's new objects; under ``BucketOwnerEnforced`` there are no ACLs."""

    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]


class OwnershipControls(Configuration, frozen=True):
    """S3 takes one rule."""

    rule: tuple[OwnershipRule, ...]


class Tag(Configuration, frozen=True):
    """A tag of a bucket or an object."""

    key: str
    value: str = ""


class TagSet(Configuration, frozen=True):
    """Tags, in order."""

    tag: tuple[Tag, ...] = ()


class Tagging(Configuration, frozen=True):
    """The tags of a bucket or an object; no set is an empty one."""

    tag_set: TagSet = TagSet()


class CorsRule(Configuration, frozen=True):
    """Which pages of other origins may send which requests."""

    id: str | None = msgspec.field(default=None, name="ID")
    allowed_header: tuple[str, ...] = ()
    allowed_method: tuple[str, ...] = ()
    allowed_origin: tuple[str, ...] = ()
    expose_header: tuple[str, ...] = ()
    max_age_seconds: Number | None = None


class CorsConfiguration(Configuration, frozen=True):
    """The first rule that fits a request counts."""

    cors_rule: tuple[CorsRule, ...] = msgspec.field(default=(), name="CORSRule")


class DefaultRetention(Configuration, frozen=True):
    """How long new versions are locked; in days or in years."""

    mode: Literal["GOVERNANCE", "COMPLIANCE"]
    days: Number | None = None
    years: Number | None = None


class ObjectLockRule(Configuration, frozen=True):
    """The default retention of new versions."""

    default_retention: DefaultRetention | None = None


class ObjectLockConfiguration(Configuration, frozen=True):
    """Says that the versions of a bucket can be locked."""

    object_lock_enabled: Literal["Enabled"] = "Enabled"
    rule: ObjectLockRule | None = None


class RequestedObjectLock(ObjectLockConfiguration, frozen=True, kw_only=True):
    """The same as a request has it: nobody locks a bucket, or takes its default retention away,
    without saying what they are about.
    """

    object_lock_enabled: Literal["Enabled"]


class LifecycleExpiration(Configuration, frozen=True):
    """When current versions go: after days, at a date, or markers with nothing behind them."""

    date: str | None = None
    days: Number | None = None
    expired_object_delete_marker: bool | None = None


class LifecycleAnd(Configuration, frozen=True):
    """All of these."""

    prefix: str | None = None
    tag: tuple[Tag, ...] = ()
    object_size_greater_than: Number | None = None
    object_size_less_than: Number | None = None


class LifecycleFilter(Configuration, frozen=True):
    """Which objects a rule is about: all of these have to hold. S3 documents one, or several in
    ``And``; clients for other servers send several without.
    """

    prefix: str | None = None
    tag: Tag | None = None
    object_size_greater_than: Number | None = None
    object_size_less_than: Number | None = None
    and_: LifecycleAnd | None = msgspec.field(default=None, name="And")


class Transition(Configuration, frozen=True, kw_only=True):
    """When current versions change their storage class."""

    date: str | None = None
    days: Number | None = None
    storage_class: str


class NoncurrentVersionTransition(Configuration, frozen=True, kw_only=True):
    """When noncurrent versions change their storage class."""

    noncurrent_days: Number | None = None
    storage_class: str
    newer_noncurrent_versions: Number | None = None


class NoncurrentVersionExpiration(Configuration, frozen=True):
    """When noncurrent versions go; so many newer ones stay."""

    noncurrent_days: Number | None = None
    newer_noncurrent_versions: Number | None = None


class AbortIncompleteMultipartUpload(Configuration, frozen=True):
    """When uploads that nobody has completed go."""

    days_after_initiation: Number


class LifecycleRule(Configuration, frozen=True, kw_only=True):
    """The actions on some objects. `prefix` is the form of before there were filters."""

    expiration: LifecycleExpiration | None = None
    id: str | None = msgspec.field(default=None, name="ID")
    prefix: str | None = None
    filter: LifecycleFilter | None = None
    status: Literal["Enabled", "Disabled"]
    transition: tuple[Transition, ...] = ()
    noncurrent_version_transition: tuple[NoncurrentVersionTransition, ...] = ()
    noncurrent_version_expiration: NoncurrentVersionExpiration | None = None
    abort_incomplete_multipart_upload: AbortIncompleteMultipartUpload | None = None


class LifecycleConfiguration(Configuration, frozen=True):
    """All rules count, each for itself."""

    rule: tuple[LifecycleRule, ...]


class StoredLifecycle(LifecycleConfiguration, frozen=True):
    """The same as it is stored, with what requests and answers say of it in a header: from which
    size on an object changes its class by a rule that names no size. Where earlier releases stored
    none, all do.
    """

    transition_default_minimum_object_size: (
        Literal["all_storage_classes_128K", "varies_by_storage_class"] | None
    ) = None


class IndexDocument(Configuration, frozen=True):
    """The page for the address of a folder."""

    suffix: str


class ErrorDocument(Configuration, frozen=True):
    """The page for a missing key."""

    key: str


class RedirectAllRequestsTo(Configuration, frozen=True):
    """Another website for every request."""

    host_name: str
    protocol: str | None = None


class RoutingCondition(Configuration, frozen=True):
    """When a rule counts: both, where both are there."""

    http_error_code_returned_equals: Number | None = None
    key_prefix_equals: str | None = None


class Redirect(Configuration, frozen=True):
    """Where a request goes instead; what isn't said stays as it is."""

    host_name: str | None = None
    http_redirect_code: Number | None = None
    protocol: str | None = None
    replace_key_prefix_with: str | None = None
    replace_key_with: str | None = None


class RoutingRule(Configuration, frozen=True, kw_only=True):
    """A redirect, and when."""

    condition: RoutingCondition | None = None
    redirect: Redirect


class RoutingRules(Configuration, frozen=True):
    """The first that fits counts."""

    routing_rule: tuple[RoutingRule, ...] = ()


class WebsiteConfiguration(Configuration, frozen=True):
    """How a bucket is shown to browsers."""

    error_document: ErrorDocument | None = None
    index_document: IndexDocument | None = None
    redirect_all_requests_to: RedirectAllRequestsTo | None = None
    routing_rules: RoutingRules | None = None


class SimplePrefix(Configuration, frozen=True):
    """Names of logs: the prefix, then the time."""


class PartitionedPrefix(Configuration, frozen=True):
    """Names of logs: the prefix, then account, region, bucket and day as folders."""

    partition_date_source: Literal["EventTime", "DeliveryTime"] | None = None


class TargetObjectKeyFormat(Configuration, frozen=True):
    """One of the two."""

    simple_prefix: SimplePrefix | None = None
    partitioned_prefix: PartitionedPrefix | None = None


class Grantee(Configuration, frozen=True):
    """A user, or a group."""

    id: str | None = msgspec.field(default=None, name="ID")
    display_name: str | None = None
    email_address: str | None = None
    uri: str | None = msgspec.field(default=None, name="URI")

    @property
    def xml_attributes(self) -> str:
        """See `Configuration.xml_attributes`."""
        kind = "CanonicalUser" if self.uri is None else "Group"
        return f' xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{kind}"'


class TargetGrant(Configuration, frozen=True):
    """A permission on the logs."""

    grantee: Grantee
    permission: Literal["FULL_CONTROL", "READ", "WRITE"]


class TargetGrants(Configuration, frozen=True):
    """The permissions of others on the logs."""

    grant: tuple[TargetGrant, ...] = ()


class LoggingEnabled(Configuration, frozen=True):
    """Where the access log of a bucket goes."""

    target_bucket: str
    target_prefix: str = ""
    target_object_key_format: TargetObjectKeyFormat | None = None
    target_grants: TargetGrants | None = None


class BucketLoggingStatus(Configuration, frozen=True):
    """Empty for no log."""

    logging_enabled: LoggingEnabled | None = None


class BucketPlacement(Configuration, frozen=True):
    """How a bucket is to be read and written where several regions hold the same.

    Attributes:
        home_region: where it is at home; empty for where it was made.
        consistency: ``Local``: reads take what a node knows. ``Regional``: reads show all that was
            answered in the region before. ``Global``: writes are answered once a majority of the
            regions has them, too.
        reads: ``Nearest``: by the region that is asked. ``LocalFirst``: what it lacks, by the home
            region. ``Any``: what it lacks, by whichever has it. ``HomeRegion``: always by that one.
    """

    home_region: str = ""
    consistency: Literal["Local", "Regional", "Global"] = "Regional"
    reads: Literal["Nearest", "LocalFirst", "Any", "HomeRegion"] = "Nearest"


def encode_configuration(configuration: Configuration) -> bytes:
    """The value as it is stored."""
    return _PREFIX + _encoder.encode(configuration)


def decode_configuration(kind: type[T], stored: bytes) -> T:
    """The inverse of `encode_configuration`.

    Raises:
        UnknownFormatError: a newer Rucket wrote it.
        CorruptionError: it isn't what was written.
    """
    found: T = _decode(kind, stored)
    return found


@lru_cache(maxsize=_REMEMBERED_MAX)
def _decode(kind: type[T], stored: bytes) -> T:
    if stored[:1] != _PREFIX:
        found = stored[0] if stored else 0
        raise UnknownFormatError(f"a {kind.__name__}", found, CONFIGURATION_FORMAT_VERSION)
    try:
        return msgspec.msgpack.decode(stored[1:], type=kind)
    except UNDECODABLE as error:
        raise CorruptionError(f"a {kind.__name__}", str(error)) from error


def find_configuration(bucket: BucketInfo, name: str, kind: type[T]) -> T | None:
    """A bucket's configuration of this name; None if it has none."""
    stored = bucket.configurations.get(name)
    return None if stored is None else decode_configuration(kind, stored)
