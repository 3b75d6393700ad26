"""Bucket notification rules, the targets that they refer to, and the origin of events.

The configuration types mirror the XML of PutBucketNotificationConfiguration. Source: S3 API
Reference, "NotificationConfiguration", and S3 User Guide, "Event notification types and
destinations".
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from rucket.model.buckets.configurations import Configuration
from rucket.model.records import Record

NOTIFICATION: Final = "notification"
"""The key of a bucket's `StoredNotifications` in `BucketInfo.configurations`."""


EVENT_NAMES: Final = (
    "s3:ObjectCreated:*",
    "s3:ObjectCreated:Put",
    "s3:ObjectCreated:Post",
    "s3:ObjectCreated:Copy",
    "s3:ObjectCreated:CompleteMultipartUpload",
    "s3:ObjectRemoved:*",
    "s3:ObjectRemoved:Delete",
    "s3:ObjectRemoved:DeleteMarkerCreated",
    "s3:LifecycleExpiration:*",
    "s3:LifecycleExpiration:Delete",
    "s3:LifecycleExpiration:DeleteMarkerCreated",
    "s3:ObjectTagging:*",
    "s3:ObjectTagging:Put",
    "s3:ObjectTagging:Delete",
    "s3:ObjectAcl:Put",
    "s3:ObjectRestore:*",
    "s3:ObjectRestore:Post",
)
"""The event names and wildcards for which Rucket delivers notifications."""

MINIO_EVENT_NAMES: Final = (
    "s3:ObjectCreated:PutTagging",
    "s3:ObjectCreated:DeleteTagging",
    "s3:ObjectCreated:PutRetention",
    "s3:ObjectCreated:PutLegalHold",
)
"""MinIO's names for in-place changes, which rules may also use."""


def is_delivered(event_name: str) -> bool:
    """Returns whether a rule with this event name can produce messages."""
    return event_name in EVENT_NAMES or event_name in MINIO_EVENT_NAMES


def matches_event(pattern: str, event_name: str) -> bool:
    """Returns whether a rule's event name, which may end in ``*``, includes `event_name`."""
    return event_name.startswith(pattern[:-1]) if pattern.endswith("*") else pattern == event_name


class FilterRule(Configuration, frozen=True):
    """A prefix or a suffix that keys must have."""

    name: str
    value: str = ""


class KeyFilter(Configuration, frozen=True):
    """The conditions on a key, all of which must match."""

    filter_rule: tuple[FilterRule, ...] = ()


class NotificationFilter(Configuration, frozen=True):
    """Selects the objects that a notification rule applies to."""

    s3_key: KeyFilter | None = None


class RequestedRule(Configuration, frozen=True, kw_only=True):
    """The fields common to all notification rules."""

    id: str | None = None
    event: tuple[str, ...] = ()
    filter: NotificationFilter | None = None


class TopicConfiguration(RequestedRule, frozen=True, kw_only=True):
    """A rule whose target is given as the ARN of a topic."""

    topic: str


class QueueConfiguration(RequestedRule, frozen=True, kw_only=True):
    """A rule whose target is given as the ARN of a queue."""

    queue: str


class CloudFunctionConfiguration(RequestedRule, frozen=True, kw_only=True):
    """A rule whose target is given as the ARN of a function."""

    cloud_function: str


class NotificationConfiguration(Configuration, frozen=True):
    """A bucket's notification rules, as clients send and receive them."""

    topic_configuration: tuple[TopicConfiguration, ...] = ()
    queue_configuration: tuple[QueueConfiguration, ...] = ()
    cloud_function_configuration: tuple[CloudFunctionConfiguration, ...] = ()


class NotificationRule(Configuration, frozen=True):
    """A validated rule.

    Attributes:
        target: The `NotificationTarget.id` that the rule's ARN referred to when it was stored.
        prefix, suffix: The filters, without URL encoding.
    """

    id: str
    target: str
    events: tuple[str, ...]
    prefix: str = ""
    suffix: str = ""

    def matches(self, event_name: str, key: str) -> bool:
        """Returns whether the rule selects an event, given its name with the ``s3:`` prefix."""
        return (
            key.startswith(self.prefix)
            and key.endswith(self.suffix)
            and any(matches_event(pattern, event_name) for pattern in self.events)
        )


class StoredNotifications(Configuration, frozen=True):
    """The notification configuration as returned to clients, and the rules derived from it."""

    configuration: NotificationConfiguration
    rules: tuple[NotificationRule, ...]


@dataclass(frozen=True, slots=True)
class NotificationTarget:
    """A notification target defined in the server's settings.

    Attributes:
        type: The name of the table in the settings, such as ``webhook``.
        users: The accounts whose buckets may use the target, in addition to the root account.
    """

    name: str
    type: str
    users: frozenset[str] = frozenset()

    @property
    def id(self) -> str:
        """Identifies the target in stored rules, metrics and logs."""
        return f"{self.name}:{self.type}"

    @property
    def arn(self) -> str:
        """The ARN by which rules refer to the target."""
        return f"arn:minio:sqs::{self.id}"


FORM_UPLOAD: Final = "PostObject"
LIFECYCLE_EXPIRATION: Final = "LifecycleExpiration"


class EventOrigin(Record, frozen=True):
    """The request or job that caused a change to an object.

    Attributes:
        operation: The name of the S3 operation, or `LIFECYCLE_EXPIRATION`.
        principal: The requester as named in access logs. Empty for anonymous requests.
        user_name: The name of the user or role.
        address: The client's IP address.
        user_agent: The start of the client's User-Agent header.
    """

    operation: str
    principal: str = ""
    user_name: str = ""
    address: str = ""
    request_id: str = ""
    user_agent: str = ""
