"""Validates the bucket settings that ``[declare]`` and stack files have in common.

Documents have the JSON format of the AWS CLI. All functions raise `InvalidField`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, Literal

import msgspec
import msgspec.inspect

from rucket.model.buckets import configurations as kinds
from rucket.model.buckets.notifications import (
    EVENT_NAMES,
    FilterRule,
    KeyFilter,
    NotificationConfiguration,
    NotificationFilter,
    NotificationTarget,
    QueueConfiguration,
    StoredNotifications,
)
from rucket.model.buckets.replication import ReplicationConfiguration
from rucket.model.encoding.decoders import convert_to_type
from rucket.model.errors import InvalidBucketName, S3Error
from rucket.model.invalid_field import InvalidField, invalid_field_of
from rucket.model.names import check_bucket_name
from rucket.model.objects.storage_classes import STORAGE_CLASSES
from rucket.policy.access_control_list import (
    GRANTS_MAX,
    GROUPS,
    AccessControlList,
    Grant,
    canned_acl,
)
from rucket.validation.access_logs import check_log_keys
from rucket.validation.configurations import (
    BUCKET_TAGS_MAX,
    check_cors_rules,
    check_default_retention,
    check_tags,
)
from rucket.validation.lifecycle import check_lifecycle_rules
from rucket.validation.notifications import check_rules
from rucket.validation.replication import check_replication_rules
from rucket.validation.website import check_website_rules

DEFAULT_EVENTS: Final = ("s3:ObjectCreated:*", "s3:ObjectRemoved:*")
_CANNED_ACLS: Final = ("private", "public-read", "public-read-write", "authenticated-read")


class _Grantee(kinds.Grantee, frozen=True, kw_only=True):
    type: str


class _Grant(kinds.Configuration, frozen=True):
    grantee: _Grantee
    permission: Literal["FULL_CONTROL", "READ", "READ_ACP", "WRITE", "WRITE_ACP"]


class _AccessControlPolicy(kinds.Configuration, frozen=True):
    grant: tuple[_Grant, ...]
    owner: kinds.Grantee | None = None


@contextmanager
def _field_errors() -> Iterator[None]:
    try:
        yield
    except S3Error as error:
        raise invalid_field_of(error) from None


def read_name(text: str) -> str:
    """Validates the name of a bucket."""
    try:
        return check_bucket_name(text)
    except InvalidBucketName:
        raise InvalidField(
            "",
            f"{text!r} is not a valid bucket name, or is reserved. Use 3 to 63 lowercase letters, "
            "digits, dots and hyphens, with a letter or digit at each end",
        ) from None


@_field_errors()
def read_tags(values: Mapping[str, str]) -> kinds.Tagging:
    """Validates a bucket's tags."""
    tags = tuple(kinds.Tag(key=key, value=value) for key, value in sorted(values.items()))
    check_tags(tags, BUCKET_TAGS_MAX)
    return kinds.Tagging(tag_set=kinds.TagSet(tag=tags))


@_field_errors()
def read_cors(document: Mapping[str, Any]) -> kinds.CorsConfiguration:
    """Validates CORS rules."""
    return check_cors_rules(_from_cli_format(document, kinds.CorsConfiguration))


@_field_errors()
def read_object_lock(document: Mapping[str, Any]) -> kinds.ObjectLockConfiguration:
    """Validates an Object Lock configuration."""
    return check_default_retention(_from_cli_format(document, kinds.RequestedObjectLock))


def read_public_access_block(document: Mapping[str, Any]) -> kinds.PublicAccessBlock:
    """Validates a public access block."""
    return _from_cli_format(document, kinds.PublicAccessBlock)


def storage_classes(archive_classes: Collection[str]) -> tuple[str, ...]:
    """Returns the storage classes of a server whose devices offer these archive classes."""
    return tuple(sorted({*STORAGE_CLASSES, *archive_classes}))


@_field_errors()
def read_lifecycle(
    document: Mapping[str, Any], classes: Collection[str]
) -> kinds.LifecycleConfiguration:
    """Validates lifecycle rules for a server with these storage classes."""
    lifecycle = _from_cli_format(document, kinds.LifecycleConfiguration)
    check_lifecycle_rules(classes.__contains__, lifecycle)
    return lifecycle


@_field_errors()
def read_website(document: Mapping[str, Any]) -> kinds.WebsiteConfiguration:
    """Validates a website configuration."""
    # Unlike the XML, the JSON format has no wrapper around the rules, and its codes are strings.
    rest = {key: value for key, value in document.items() if key != "RoutingRules"}
    website = _from_cli_format(rest, kinds.WebsiteConfiguration)
    if (rules := document.get("RoutingRules")) is not None:
        routing = _from_cli_format({"RoutingRules": rules}, kinds.RoutingRules, strict=False)
        website = msgspec.structs.replace(website, routing_rules=routing)
    return check_website_rules(website)


@_field_errors()
def read_replication(document: Mapping[str, Any]) -> ReplicationConfiguration:
    """Validates replication rules, but not whether their destinations exist."""
    replication = _from_cli_format(document, ReplicationConfiguration)
    check_replication_rules(replication)
    return replication


@_field_errors()
def read_logging(document: Mapping[str, Any]) -> kinds.LoggingEnabled:
    """Validates an access logging configuration, but not whether its target exists."""
    enabled = _from_cli_format(document, kinds.LoggingEnabled)
    check_log_keys(enabled)
    return enabled


def read_acl(value: object) -> AccessControlList:
    """Validates a canned ACL or a document. The result omits the owner's implicit full control."""
    if not isinstance(value, Mapping):
        if value not in _CANNED_ACLS:
            raise InvalidField(
                "", f"the value must be one of {', '.join(_CANNED_ACLS)}, not {value!r}"
            )
        return AccessControlList(
            tuple(each for each in canned_acl(str(value), "", "").grants if each.group)
        )
    requested = _from_cli_format(value, _AccessControlPolicy).grant
    if len(requested) >= GRANTS_MAX:
        raise InvalidField("Grants", f"S3 allows {GRANTS_MAX - 1} grants besides the owner's grant")
    return AccessControlList(
        tuple(_grant(each, f"Grants[{n}].Grantee") for n, each in enumerate(requested))
    )


def _grant(grant: _Grant, path: str) -> Grant:
    grantee = grant.grantee
    if grantee.type == "Group":
        if grantee.uri is None or grantee.uri not in GROUPS:
            raise InvalidField(
                f"{path}.URI", f"the value must be one of {', '.join(sorted(GROUPS))}"
            )
        return Grant(permission=grant.permission, group=grantee.uri)
    if grantee.type != "CanonicalUser":
        raise InvalidField(f"{path}.Type", "the value must be CanonicalUser or Group")
    if not grantee.id:
        raise InvalidField(f"{path}.ID", "this field is missing")
    return Grant(permission=grant.permission, grantee_id=grantee.id)


def check_access_conflicts(
    acl: AccessControlList | None,
    ownership: str | None,
    block: kinds.PublicAccessBlock,
    *,
    is_policy_public: bool,
) -> None:
    """Rejects access settings that contradict each other. The error's path names the setting."""
    if acl is not None and ownership == "BucketOwnerEnforced":
        raise InvalidField(
            "acl",
            f"ACLs are disabled because `ownership` is {ownership}. Remove `acl`, or change "
            "`ownership`.",
        )
    blocked = "grants public access, which the `public_access_block` setting does not allow"
    if block.block_public_acls and acl is not None and acl.is_public:
        raise InvalidField("acl", f"this ACL {blocked}")
    if block.block_public_policy and is_policy_public:
        raise InvalidField("policy", f"this policy {blocked}")


@_field_errors()
def read_notifications(
    rules: Sequence[Mapping[str, Any]], target_ids: Collection[str]
) -> StoredNotifications:
    """Validates rules with the keys ``target``, ``events``, ``prefix`` and ``suffix``.

    Args:
        target_ids: The server's notification targets, as ``NAME:TYPE``.
    """
    targets = [
        NotificationTarget(name, kind)
        for name, _, kind in (each.rpartition(":") for each in target_ids)
    ]
    queues = []
    for rule in rules:
        matches = [each for each in targets if rule["target"] in (each.name, each.id, each.arn)]
        if len(matches) != 1:
            raise InvalidField(
                "",
                f"the notification target {rule['target']!r} is "
                f"{'ambiguous' if matches else 'unknown'}. The targets in [notifications] are: "
                f"{', '.join(target_ids) or 'none'}",
            )
        events = tuple(rule.get("events", DEFAULT_EVENTS))
        if unknown := [name for name in events if name not in EVENT_NAMES]:
            raise InvalidField(
                "",
                f"Rucket does not send the event {unknown[0]!r}. Use one of these events: "
                f"{', '.join(EVENT_NAMES)}",
            )
        filters = tuple(
            FilterRule(name=name, value=rule[name])
            for name in ("prefix", "suffix")
            if rule.get(name)
        )
        key_filter = NotificationFilter(KeyFilter(filters)) if filters else None
        queues.append(QueueConfiguration(queue=matches[0].arn, event=events, filter=key_filter))
    return check_rules(NotificationConfiguration(queue_configuration=tuple(queues)), targets)


def _from_cli_format[T: kinds.Configuration](
    document: Mapping[str, Any], kind: type[T], *, strict: bool = True
) -> T:
    """Parses a document written in the AWS CLI's JSON format.

    The keys are the XML element names, with an ``s`` appended for repeated elements. Unless
    `strict` is set, numbers may be written as strings.

    Raises:
        InvalidField: A key is unknown, or a value has the wrong type.
    """
    values = _renamed(msgspec.to_builtins(document), msgspec.inspect.type_info(kind), "")
    try:
        return convert_to_type(values, kind, strict=strict)
    except msgspec.ValidationError as error:
        raise InvalidField("", str(error)) from None


def _renamed(value: Any, kind: msgspec.inspect.Type, path: str) -> Any:
    if isinstance(kind, msgspec.inspect.UnionType):
        kind = next(each for each in kind.types if not isinstance(each, msgspec.inspect.NoneType))
    if isinstance(kind, msgspec.inspect.VarTupleType) and isinstance(value, list | tuple):
        return [_renamed(item, kind.item_type, f"{path}[{n}]") for n, item in enumerate(value)]
    if not (isinstance(kind, msgspec.inspect.StructType) and isinstance(value, dict)):
        return value
    fields = {
        field.encode_name + "s" * isinstance(field.type, msgspec.inspect.VarTupleType): field
        for field in kind.fields
    }
    renamed = {}
    for key, child in value.items():
        key_path = f"{path}.{key}".removeprefix(".")
        if key not in fields:
            raise InvalidField("", f"the key {key_path} is unknown. Use one of {', '.join(fields)}")
        renamed[fields[key].encode_name] = _renamed(child, fields[key].type, key_path)
    for key, field in fields.items():
        if field.required and key not in value:
            raise InvalidField(key, "this field is missing").below(path)
    return renamed
