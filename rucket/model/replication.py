"""The configuration of PutBucketReplication, as values (`rucket.model.configurations`).

::

    ReplicationConfiguration   as clients send it and get it back
    StoredReplication          as it is stored: each rule with the time in which it holds

A rule is about what is written while it holds; one that is edited goes on for what was written
before. Source: S3 API Reference, the data types of these names; S3 User Guide, "Replication
configuration file elements".
"""

from __future__ import annotations

import re
from typing import Annotated, Literal, NamedTuple

import msgspec

from rucket.model.configurations import Configuration, Number, Tag

REPLICATION = "replication"
"""The name of the configuration of a bucket."""

ENABLED = "Enabled"
_ARN = re.compile(r"arn:aws[a-z-]*:s3:([a-z0-9-]*)::([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])")

_Hlc = Annotated[int, msgspec.Meta(ge=0)]


class Place(NamedTuple):
    """Where replicas go.

    Attributes:
        target: a server of the configuration; empty for this one.
    """

    target: str
    bucket: str


class Switch(Configuration, frozen=True):
    """Whether something is done."""

    status: Literal["Enabled", "Disabled"]

    @property
    def is_on(self) -> bool:
        """Whether it is."""
        return self.status == ENABLED


class ReplicationAnd(Configuration, frozen=True):
    """All of these."""

    prefix: str | None = None
    tag: tuple[Tag, ...] = ()


class ReplicationFilter(Configuration, frozen=True):
    """Which objects a rule is about: what one of these says, or nothing for all."""

    prefix: str | None = None
    tag: Tag | None = None
    and_: ReplicationAnd | None = msgspec.field(default=None, name="And")

    @property
    def tags(self) -> tuple[Tag, ...]:
        """The tags that an object must have."""
        own = () if self.tag is None else (self.tag,)
        return own if self.and_ is None else own + self.and_.tag


class SourceSelectionCriteria(Configuration, frozen=True):
    """Which objects are replicated that usually aren't."""

    replica_modifications: Switch | None = None
    sse_kms_encrypted_objects: Switch | None = None


class Minutes(Configuration, frozen=True):
    """How long something may take."""

    minutes: Number


class ReplicationTime(Configuration, frozen=True, kw_only=True):
    """Whether there is a promise of how long it takes."""

    status: Literal["Enabled", "Disabled"]
    time: Minutes | None = None


class ReplicationMetrics(Configuration, frozen=True, kw_only=True):
    """Whether it is measured, which it always is."""

    status: Literal["Enabled", "Disabled"]
    event_threshold: Minutes | None = None


class AccessControlTranslation(Configuration, frozen=True):
    """Whose the replicas are."""

    owner: Literal["Destination"]


class ReplicationDestination(Configuration, frozen=True, kw_only=True):
    """Where replicas go, and what they are like there."""

    bucket: str
    account: str | None = None
    storage_class: str | None = None
    access_control_translation: AccessControlTranslation | None = None
    replication_time: ReplicationTime | None = None
    metrics: ReplicationMetrics | None = None

    @property
    def place(self) -> Place:
        """The bucket that the ARN names; it has been checked."""
        found = parse_bucket_arn(self.bucket)
        assert found is not None, "what is stored has been checked"
        return found


class ReplicationRule(Configuration, frozen=True, kw_only=True):
    """The objects to replicate, and their target. `prefix` is the form of before there were
    filters.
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
        """How the keys of its objects begin."""
        if self.filter is None:
            return self.prefix or ""
        both = self.filter.and_
        return self.filter.prefix or (both and both.prefix) or ""

    @property
    def required_tags(self) -> tuple[Tag, ...]:
        """The tags that its objects must have."""
        return () if self.filter is None else self.filter.tags

    @property
    def takes_existing(self) -> bool:
        """Whether it is about what was there before it, too."""
        switch = self.existing_object_replication
        return switch is not None and switch.is_on

    @property
    def takes_delete_markers(self) -> bool:
        """Whether it is about delete markers; rules without a filter always are."""
        if self.filter is None:
            return True
        return self.delete_marker_replication is not None and self.delete_marker_replication.is_on

    @property
    def takes_changes_of_replicas(self) -> bool:
        """Whether what changes of a replica is brought back to where it is from."""
        criteria = self.source_selection_criteria
        switch = None if criteria is None else criteria.replica_modifications
        return switch is not None and switch.is_on


class ReplicationConfiguration(Configuration, frozen=True):
    """All rules of a bucket. Rucket has no roles: what the element says is kept."""

    role: str
    rule: tuple[ReplicationRule, ...] = ()


class RuleSpan(Configuration, frozen=True):
    """A rule, and for which stamps of versions it holds: after `since_hlc`, up to `until_hlc`.

    Attributes:
        until_hlc: None for a rule of today.
    """

    rule: ReplicationRule
    since_hlc: _Hlc
    until_hlc: _Hlc | None = None


class StoredReplication(Configuration, frozen=True):
    """The configuration of a bucket, and what it was for what hasn't been replicated yet."""

    role: str
    span: tuple[RuleSpan, ...] = ()

    @property
    def configuration(self) -> ReplicationConfiguration:
        """As the client has sent it."""
        rules = tuple(span.rule for span in self.span if span.until_hlc is None)
        return ReplicationConfiguration(self.role, rules)


def parse_bucket_arn(text: str) -> Place | None:
    """The bucket that an ARN names: ``arn:aws:s3:::NAME`` on this server,
    ``arn:aws:s3:TARGET::NAME`` on another one; None if it names none.
    """
    found = _ARN.fullmatch(text)
    return None if found is None else Place(found[1], found[2])
