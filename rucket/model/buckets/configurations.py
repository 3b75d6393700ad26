"""Typed bucket configurations, which `BucketInfo.configurations` stores by name.

Each type mirrors the structure and names of the S3 XML (see `rucket.wire.xml.configurations`). A
field is an element, and a tuple is a repeated element. The stored form is a format_version byte
followed by MessagePack with field names, so fields can be added in any position.

Two configurations are stored exactly as the client sent them: the policy (JSON, which S3 returns
byte for byte) and ``encryption`` (XML). Decoded configurations are cached by their stored bytes.
Source: the data types of the same names in the S3 API Reference.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Annotated, Any, Literal

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.records import UNDECODABLE, BucketInfo

ABAC = "abac"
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
_CACHED_MAX = 1024

_encoder = msgspec.msgpack.Encoder()

Number = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
"""An integer that fits in a signed 64-bit field."""


class Configuration(msgspec.Struct, frozen=True, omit_defaults=True, rename="pascal"):
    """Base class of all values that have an XML representation."""

    @property
    def xml_attributes(self) -> str:
        """The attributes of this value's XML element."""
        return ""


class PublicAccessBlock(Configuration, frozen=True):
    """The settings that block public access to a bucket."""

    block_public_acls: bool = False
    ignore_public_acls: bool = False
    block_public_policy: bool = False
    restrict_public_buckets: bool = False


class OwnershipRule(Configuration, frozen=True):
    """Sets the owner of new objects in a bucket. ``BucketOwnerEnforced`` disables ACLs."""

    object_ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]


class OwnershipControls(Configuration, frozen=True):
    """A bucket's ownership controls. S3 accepts exactly one rule."""

    rule: tuple[OwnershipRule, ...]


class StoredOwnership(OwnershipControls, frozen=True):
    """Ownership controls with a field that the S3 API neither shows nor accepts.

    Attributes:
        ignores_acls: With ``BucketOwnerEnforced``, requests with an ACL succeed instead of failing.
    """

    ignores_acls: bool = False


class Tag(Configuration, frozen=True):
    """A tag on a bucket or an object."""

    key: str
    value: str = ""


class TagSet(Configuration, frozen=True):
    """An ordered list of tags."""

    tag: tuple[Tag, ...] = ()


class Tagging(Configuration, frozen=True):
    """The tags of a bucket or an object. A missing tag set is treated as empty."""

    tag_set: TagSet = TagSet()


class AbacStatus(Configuration, frozen=True):
    """Whether attribute-based access control lets policies see a bucket's tags."""

    status: Literal["Enabled", "Disabled"]


def bucket_tagging(bucket: BucketInfo) -> Tagging:
    """Returns a bucket's tags."""
    return find_configuration(bucket, TAGGING, Tagging) or Tagging()


def abac_status(bucket: BucketInfo) -> Literal["", "Enabled", "Disabled"]:
    """Returns the status that PutBucketAbac has set. Without a status, policies see the tags."""
    found = find_configuration(bucket, ABAC, AbacStatus)
    return "" if found is None else found.status


class CorsRule(Configuration, frozen=True):
    """Specifies the cross-origin requests that are allowed from a set of origins."""

    id: str | None = msgspec.field(default=None, name="ID")
    allowed_header: tuple[str, ...] = ()
    allowed_method: tuple[str, ...] = ()
    allowed_origin: tuple[str, ...] = ()
    expose_header: tuple[str, ...] = ()
    max_age_seconds: Number | None = None


class CorsConfiguration(Configuration, frozen=True):
    """A bucket's CORS rules. The first rule that matches a request applies."""

    cors_rule: tuple[CorsRule, ...] = msgspec.field(default=(), name="CORSRule")


class DefaultRetention(Configuration, frozen=True):
    """The default retention period for new versions, in either days or years."""

    mode: Literal["GOVERNANCE", "COMPLIANCE"]
    days: Number | None = None
    years: Number | None = None


class ObjectLockRule(Configuration, frozen=True):
    """The default retention settings for new versions."""

    default_retention: DefaultRetention | None = None


class ObjectLockConfiguration(Configuration, frozen=True):
    """Enables Object Lock on a bucket."""

    object_lock_enabled: Literal["Enabled"] = "Enabled"
    rule: ObjectLockRule | None = None


class RequestedObjectLock(ObjectLockConfiguration, frozen=True, kw_only=True):
    """An Object Lock configuration as sent in a request.

    `object_lock_enabled` is required here, so that an empty document cannot enable Object Lock or
    remove the default retention by accident.
    """

    object_lock_enabled: Literal["Enabled"]


class LifecycleExpiration(Configuration, frozen=True):
    """Expires current versions by age or date, or removes delete markers with no older versions."""

    date: str | None = None
    days: Number | None = None
    expired_object_delete_marker: bool | None = None


class LifecycleAnd(Configuration, frozen=True):
    """A set of filter conditions that must all match."""

    prefix: str | None = None
    tag: tuple[Tag, ...] = ()
    object_size_greater_than: Number | None = None
    object_size_less_than: Number | None = None


class LifecycleFilter(Configuration, frozen=True):
    """Selects the objects that a lifecycle rule applies to. All conditions must match.

    The S3 documentation allows a single condition, or several inside ``And``. Clients written for
    other servers send several conditions without ``And``.
    """

    prefix: str | None = None
    tag: Tag | None = None
    object_size_greater_than: Number | None = None
    object_size_less_than: Number | None = None
    and_: LifecycleAnd | None = msgspec.field(default=None, name="And")


class Transition(Configuration, frozen=True, kw_only=True):
    """Specifies when current versions move to another storage class."""

    date: str | None = None
    days: Number | None = None
    storage_class: str


class NoncurrentVersionTransition(Configuration, frozen=True, kw_only=True):
    """Specifies when noncurrent versions move to another storage class."""

    noncurrent_days: Number | None = None
    storage_class: str
    newer_noncurrent_versions: Number | None = None


class NoncurrentVersionExpiration(Configuration, frozen=True):
    """Specifies when noncurrent versions expire, and how many of the newest are retained."""

    noncurrent_days: Number | None = None
    newer_noncurrent_versions: Number | None = None


class AbortIncompleteMultipartUpload(Configuration, frozen=True):
    """Specifies when incomplete multipart uploads are aborted."""

    days_after_initiation: Number


class LifecycleRule(Configuration, frozen=True, kw_only=True):
    """Lifecycle actions for a set of objects. `prefix` is the legacy alternative to `filter`."""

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
    """A bucket's lifecycle rules. Each rule applies independently."""

    rule: tuple[LifecycleRule, ...]


class StoredLifecycle(LifecycleConfiguration, frozen=True):
    """A lifecycle configuration as stored, with the default minimum object size for transitions.

    Requests and responses carry the minimum size in a header. It applies to rules without a size
    filter. Configurations stored by earlier releases have no minimum, so objects of any size
    transition.
    """

    transition_default_minimum_object_size: (
        Literal["all_storage_classes_128K", "varies_by_storage_class"] | None
    ) = None


class IndexDocument(Configuration, frozen=True):
    """The page that is served for a directory URL."""

    suffix: str


class ErrorDocument(Configuration, frozen=True):
    """The page that is served for a missing key."""

    key: str


class RedirectAllRequestsTo(Configuration, frozen=True):
    """Redirects every request to another host."""

    host_name: str
    protocol: str | None = None


class RoutingCondition(Configuration, frozen=True):
    """The condition of a routing rule. If both fields are set, both must match."""

    http_error_code_returned_equals: Number | None = None
    key_prefix_equals: str | None = None


class Redirect(Configuration, frozen=True):
    """The target of a redirect. Unset fields keep the values of the original request."""

    host_name: str | None = None
    http_redirect_code: Number | None = None
    protocol: str | None = None
    replace_key_prefix_with: str | None = None
    replace_key_with: str | None = None


class RoutingRule(Configuration, frozen=True, kw_only=True):
    """A redirect and the condition under which it applies."""

    condition: RoutingCondition | None = None
    redirect: Redirect


class RoutingRules(Configuration, frozen=True):
    """A website's routing rules. The first matching rule applies."""

    routing_rule: tuple[RoutingRule, ...] = ()


class WebsiteConfiguration(Configuration, frozen=True):
    """A bucket's static website hosting configuration."""

    error_document: ErrorDocument | None = None
    index_document: IndexDocument | None = None
    redirect_all_requests_to: RedirectAllRequestsTo | None = None
    routing_rules: RoutingRules | None = None


class SimplePrefix(Configuration, frozen=True):
    """The simple key format for access logs: the prefix followed by the time."""


class PartitionedPrefix(Configuration, frozen=True):
    """The access log key format with folders for the account, region, bucket and day."""

    partition_date_source: Literal["EventTime", "DeliveryTime"] | None = None


class TargetObjectKeyFormat(Configuration, frozen=True):
    """The key format of access log objects: either simple or partitioned."""

    simple_prefix: SimplePrefix | None = None
    partitioned_prefix: PartitionedPrefix | None = None


class Grantee(Configuration, frozen=True):
    """The user or group that receives a grant."""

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
    """A permission on access log objects."""

    grantee: Grantee
    permission: Literal["FULL_CONTROL", "READ", "WRITE"]


class TargetGrants(Configuration, frozen=True):
    """The permissions that other users have on access log objects."""

    grant: tuple[TargetGrant, ...] = ()


class LoggingEnabled(Configuration, frozen=True):
    """The destination of a bucket's access log."""

    target_bucket: str
    target_prefix: str = ""
    target_object_key_format: TargetObjectKeyFormat | None = None
    target_grants: TargetGrants | None = None


class BucketLoggingStatus(Configuration, frozen=True):
    """A bucket's access logging configuration. Empty if logging is disabled."""

    logging_enabled: LoggingEnabled | None = None


class BucketPlacement(Configuration, frozen=True):
    """Controls how a bucket is read and written under multi-region replication.

    Attributes:
        home_region: the bucket's home region. Empty means the region that created the bucket.
        consistency: with ``Local``, reads use the node's local state. With ``Regional``, reads see
            every write previously acknowledged in the region. ``Global`` additionally delays the
            acknowledgement of a write until a majority of regions has stored it.
        reads: with ``Nearest``, the region that receives a request serves it. If that region lacks
            the object, ``LocalFirst`` forwards to the home region and ``Any`` forwards to any
            region that has it. With ``HomeRegion``, the home region serves all reads.
        conditional_writes: with ``Home``, the home region decides all conditional writes. With
            ``PerRegion``, each region decides alone, so each region can have its own winner.
    """

    home_region: str = ""
    consistency: Literal["Local", "Regional", "Global"] = "Regional"
    reads: Literal["Nearest", "LocalFirst", "Any", "HomeRegion"] = "Nearest"
    conditional_writes: Literal["Home", "PerRegion"] = "Home"


def encode_configuration(configuration: Configuration) -> bytes:
    """Encodes a configuration for storage."""
    return _PREFIX + _encoder.encode(configuration)


def decode_configuration[T: Configuration](kind: type[T], stored: bytes) -> T:
    """Decodes the output of `encode_configuration`.

    Raises:
        UnknownFormatError: a newer release wrote the value.
        CorruptionError: the value is corrupt.
    """
    found: T = _decode(kind, stored)
    return found


def plain_configuration(stored: bytes) -> dict[str, Any]:
    """Like `decode_configuration`, but returns the fields that are set, under their XML names."""
    fields: dict[str, Any] = _decode.__wrapped__(dict, stored)  # The caller may change the result.
    return fields


@lru_cache(maxsize=_CACHED_MAX)
def _decode[T](kind: type[T], stored: bytes) -> T:
    if stored[:1] != _PREFIX:
        found = stored[0] if stored else 0
        raise UnknownFormatError(f"a {kind.__name__}", found, CONFIGURATION_FORMAT_VERSION)
    try:
        return msgpack_decoder(kind).decode(stored[1:])
    except UNDECODABLE as error:
        raise CorruptionError(f"a {kind.__name__}", str(error)) from error


def find_configuration[T: Configuration](bucket: BucketInfo, name: str, kind: type[T]) -> T | None:
    """Returns the bucket's configuration with this name, or None if it is not set."""
    stored = bucket.configurations.get(name)
    return None if stored is None else decode_configuration(kind, stored)
