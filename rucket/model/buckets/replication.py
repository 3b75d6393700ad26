"""The configuration of PutBucketReplication (see `rucket.model.buckets.configurations`).

::

    ReplicationConfiguration   the form that clients send and receive
    StoredReplication          the stored form, which adds each rule's validity period

A rule applies to the objects written during its validity period. After a rule is edited, the old
rule still applies to objects written before the edit. Source: the data types of the same names in
the S3 API Reference, and S3 User Guide, "Replication configuration file elements".
"""

from __future__ import annotations

import re
from typing import Annotated, Literal, NamedTuple

import msgspec

from rucket.model.buckets.configurations import Configuration, Number, Tag
from rucket.model.buckets.delegation import Delegation  # noqa: TC001 - msgspec needs the type

REPLICATION = "replication"
"""The key of this configuration in `BucketInfo.configurations`."""

ENABLED = "Enabled"
_ARN = re.compile(r"arn:aws[a-z-]*:s3:([a-z0-9-]*)::([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])")

_Hlc = Annotated[int, msgspec.Meta(ge=0)]


class DestinationBucket(NamedTuple):
    """The destination of replicas.

    Attributes:
        target: the name of a configured remote server. Empty for the local server.
    """

    target: str
    bucket: str


class Switch(Configuration, frozen=True):
    """An option that is either enabled or disabled."""

    status: Literal["Enabled", "Disabled"]

    @property
    def is_enabled(self) -> bool:
        """Whether the option is enabled."""
        return self.status == ENABLED


class ReplicationAnd(Configuration, frozen=True):
    """A set of filter conditions that must all match."""

    prefix: str | None = None
    tag: tuple[Tag, ...] = ()


class ReplicationFilter(Configuration, frozen=True):
    """Selects the objects that a replication rule applies to.

    An empty filter matches all objects.
    """

    prefix: str | None = None
    tag: Tag | None = None
    and_: ReplicationAnd | None = msgspec.field(default=None, name="And")

    @property
    def tags(self) -> tuple[Tag, ...]:
        """The tags that an object must have."""
        direct_tags = () if self.tag is None else (self.tag,)
        return direct_tags if self.and_ is None else direct_tags + self.and_.tag


class SourceSelectionCriteria(Configuration, frozen=True):
    """Enables replication of objects that are not replicated by default."""

    replica_modifications: Switch | None = None
    sse_kms_encrypted_objects: Switch | None = None


class Minutes(Configuration, frozen=True):
    """A time limit in minutes."""

    minutes: Number


class ReplicationTime(Configuration, frozen=True, kw_only=True):
    """The S3 Replication Time Control setting."""

    status: Literal["Enabled", "Disabled"]
    time: Minutes | None = None


class ReplicationMetrics(Configuration, frozen=True, kw_only=True):
    """The replication metrics setting. Rucket always collects metrics, regardless of the value."""

    status: Literal["Enabled", "Disabled"]
    event_threshold: Minutes | None = None


class AccessControlTranslation(Configuration, frozen=True):
    """Overrides the owner of replicas."""

    owner: Literal["Destination"]


class ReplicationDestination(Configuration, frozen=True, kw_only=True):
    """The destination bucket, and the properties of the replicas in that bucket."""

    bucket: str
    account: str | None = None
    storage_class: str | None = None
    access_control_translation: AccessControlTranslation | None = None
    replication_time: ReplicationTime | None = None
    metrics: ReplicationMetrics | None = None

    @property
    def parsed_bucket(self) -> DestinationBucket:
        """The destination parsed from the ARN, which was validated before it was stored."""
        found = parse_bucket_arn(self.bucket)
        assert found is not None, "a stored ARN must be valid"
        return found


class ReplicationRule(Configuration, frozen=True, kw_only=True):
    """Specifies which objects to replicate and where to send them.

    `prefix` is the legacy form of `filter`.
    """

    id: str | None = msgspec.field(default=None, name="ID")
    priority: Number | None = None
    prefix: str | None = None
    filter: ReplicationFilter | None = None
    status: Literal["Enabled", "Disabled"]
    source_selection_criteria: SourceSelectionCriteria | None = None
    existing_object_replication: Switch | None = None
    destination: ReplicationDestination
    delete_marker_replication: Switch | None = None

    @property
    def required_prefix(self) -> str:
        """The key prefix that an object must have to match the rule."""
        if self.filter is None:
            return self.prefix or ""
        conjunction = self.filter.and_
        return self.filter.prefix or (conjunction and conjunction.prefix) or ""

    @property
    def required_tags(self) -> tuple[Tag, ...]:
        """The tags that an object must have to match the rule."""
        return () if self.filter is None else self.filter.tags

    @property
    def replicates_existing(self) -> bool:
        """Whether the rule also replicates objects that existed before it was created."""
        switch = self.existing_object_replication
        return switch is not None and switch.is_enabled

    @property
    def replicates_delete_markers(self) -> bool:
        """Whether the rule replicates delete markers. Rules without a filter always do."""
        if self.filter is None:
            return True
        return (
            self.delete_marker_replication is not None and self.delete_marker_replication.is_enabled
        )

    @property
    def replicates_replica_changes(self) -> bool:
        """Whether changes to a replica are replicated back to the source."""
        criteria = self.source_selection_criteria
        switch = None if criteria is None else criteria.replica_modifications
        return switch is not None and switch.is_enabled


class ReplicationConfiguration(Configuration, frozen=True):
    """A bucket's replication rules.

    The `role` is the ARN of an IAM role, or a placeholder.
    """

    role: str
    rule: tuple[ReplicationRule, ...] = ()


class RuleSpan(Configuration, frozen=True):
    """A rule and its validity period.

    The rule applies to versions whose timestamp is greater than `since_hlc` and at most
    `until_hlc`.

    Attributes:
        until_hlc: None for a rule that is currently in effect.
    """

    rule: ReplicationRule
    since_hlc: _Hlc
    until_hlc: _Hlc | None = None


class StoredReplication(Configuration, frozen=True):
    """A bucket's current rules, plus earlier rules that still apply to unreplicated objects.

    Attributes:
        delegation: The identity whose permissions limit the rules. None for the bucket's account.
    """

    role: str
    span: tuple[RuleSpan, ...] = ()
    delegation: Delegation | None = None

    @property
    def configuration(self) -> ReplicationConfiguration:
        """The current configuration, in the form that the client sent."""
        rules = tuple(span.rule for span in self.span if span.until_hlc is None)
        return ReplicationConfiguration(self.role, rules)


def parse_bucket_arn(text: str) -> DestinationBucket | None:
    """Parses a bucket ARN, or returns None if `text` is not a bucket ARN.

    ``arn:aws:s3:::NAME`` is a local bucket, and ``arn:aws:s3:TARGET::NAME`` is a remote bucket.
    """
    found = _ARN.fullmatch(text)
    return None if found is None else DestinationBucket(found[1], found[2])
