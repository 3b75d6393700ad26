"""Lists the conflicts between settings, each with the command that resolves it."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

import msgspec

from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.buckets import configurations as documents
from rucket.model.buckets.declared_limits import DECLARED_LIMITS
from rucket.model.buckets.notifications import NOTIFICATION
from rucket.model.buckets.rate_limits import RATE_LIMITS
from rucket.model.buckets.replication import REPLICATION
from rucket.model.hlc import physical_ms_of
from rucket.state.access.suspended_settings import suspended_settings
from rucket.state.credentials.service_keys import DISABLED_BY, SERVICE_KEY_KINDS
from rucket.state.declarations import DECLARED_LIMIT
from rucket.state.entity_kinds import KINDS
from rucket.state.grants.setting_conflicts import setting_conflicts
from rucket.state.iam import kinds, user_facts
from rucket.state.iam.lookups import find_record
from rucket.state.regions.setting_requests import BUCKET_SETTING, VERSIONING, Setting
from rucket.state.users.user_view import find_user_by_id

if TYPE_CHECKING:
    from rucket.model.buckets.admin_setting import AdminSetting
    from rucket.ports.index import Snapshot
    from rucket.state.grants.setting_conflicts import LosingRequest

SETTINGS_LISTED_MAX: Final = 10_000

Reason = Literal["overwritten", "both-apply", "suspended"]


def _admin_command(setting: AdminSetting[Any]) -> str:
    first = setting.fields[0]
    value = filter(None, (first.option, "" if first.kind is bool else first.metavar))
    return f"rucket admin {setting.command} set {{}} {' '.join(value)}"


_BUCKET_COMMANDS: Final = {
    documents.POLICY: "aws s3api put-bucket-policy --bucket {} --policy file://policy.json",
    documents.ACL: "aws s3api put-bucket-acl --bucket {} --acl ACL",
    documents.PUBLIC_ACCESS_BLOCK: (
        "aws s3api put-public-access-block --bucket {} --cli-input-json file://block.json"
    ),
    documents.OBJECT_LOCK: (
        "aws s3api put-object-lock-configuration --bucket {} --cli-input-json file://lock.json"
    ),
    documents.PLACEMENT: "rucket geo bucket {} --consistency CONSISTENCY --reads READS",
    **{each.name: _admin_command(each) for each in ADMIN_SETTINGS},
    RATE_LIMITS: "rucket admin rate-limit set --bucket {} LIMITS",
    VERSIONING: (
        "aws s3api put-bucket-versioning --bucket {} --versioning-configuration Status=STATUS"
    ),
}
_OPERATIONS: Final = {
    documents.LIFECYCLE: "lifecycle-configuration",
    documents.OWNERSHIP: "ownership-controls",
    NOTIFICATION: "notification-configuration",
    **{name: name for name in (documents.ABAC, documents.CORS, documents.LOGGING, "encryption")},
    **{name: name for name in (documents.TAGGING, documents.WEBSITE, REPLICATION)},
}
"""The end of the name of the ``put-bucket`` command for each further document."""

_INLINE: Final = (
    "aws iam put-{type}-policy {holder} --policy-name {item} --policy-document file://policy.json"
)
_ATTACH: Final = "aws iam attach-{type}-policy|detach-{type}-policy {holder} --policy-arn {item}"
_TAG: Final = "aws iam tag-{type} {holder} --tags Key={item},Value=VALUE"
_BOUNDARY: Final = "aws iam put-{type}-permissions-boundary {holder} --permissions-boundary ARN"
_IDENTITY_COMMANDS: Final = {
    user_facts.INLINE_POLICY.number: _INLINE,
    kinds.INLINE_POLICY.number: _INLINE,
    user_facts.ATTACHED_POLICY.number: _ATTACH,
    user_facts.USER_ATTACHMENT.number: _ATTACH,
    kinds.ATTACHMENT.number: _ATTACH,
    user_facts.USER_TAG.number: _TAG,
    kinds.TAG.number: _TAG,
    user_facts.USER_BOUNDARY.number: _BOUNDARY,
    kinds.BOUNDARY.number: _BOUNDARY,
    user_facts.MEMBERSHIP.number: (
        "aws iam add-user-to-group|remove-user-from-group {holder} --group-name {item}"
    ),
    user_facts.INACTIVE_KEY.number: (
        "aws iam update-access-key {holder} --access-key-id {item} --status STATUS"
    ),
    user_facts.DISABLED.number: "mc admin user enable|disable ALIAS {name}",
    kinds.GROUP_DISABLED.number: "mc admin group enable|disable ALIAS {name}",
    kinds.TRUST_POLICY.number: (
        "aws iam update-assume-role-policy {holder} --policy-document file://policy.json"
    ),
    kinds.DEFAULT_VERSION.number: "aws iam set-default-policy-version {holder} --version-id ID",
}


class SettingConflictView(msgspec.Struct, frozen=True):
    """A request for a setting that the setting does not show.

    Attributes:
        kind: ``bucket``, ``user``, ``key``, or the type of an IAM record.
        reason: With ``overwritten``, a later change has won. With ``both-apply``, requests must
            pass both the setting and this request. With ``suspended``, the setting grants and
            expires nothing, because its bucket has merged with another bucket.
        region, changed_ms: Where and when the request was made. A suspension has no region.
        resolution: The command that stores the setting again. A bar separates alternatives.
    """

    kind: str
    name: str
    setting: str
    reason: Reason
    region: str
    changed_ms: int
    resolution: str


class _Subject(NamedTuple):
    kind: str
    name: str
    setting: str
    resolution: str


def list_setting_conflicts(snapshot: Snapshot, bucket: str = "") -> list[SettingConflictView]:
    """Returns the conflicts of one bucket's settings, or of all buckets and identities."""
    views = []
    for setting, conflict in setting_conflicts(snapshot, SETTINGS_LISTED_MAX).items():
        is_selected = not bucket or (setting.kind, setting.owner) == (BUCKET_SETTING, bucket)
        if not is_selected or (subject := _describe(snapshot, setting)) is None:
            continue
        losers: dict[Reason, tuple[LosingRequest, ...]]
        losers = {"both-apply": conflict.disputed, "overwritten": conflict.overwritten}
        for reason, requests in losers.items():
            views += [
                SettingConflictView(
                    *subject[:3], reason, each.region, physical_ms_of(each.hlc), subject.resolution
                )
                for each in requests
            ]
    for name, document, hlc in suspended_settings(snapshot, bucket, SETTINGS_LISTED_MAX):
        command = _bucket_command(Setting(BUCKET_SETTING, name, document))
        views.append(
            SettingConflictView(
                "bucket", name, document, "suspended", "", physical_ms_of(hlc), command
            )
        )
    return views


def _describe(snapshot: Snapshot, setting: Setting) -> _Subject | None:
    """Returns None if the identity has been deleted, or if clients cannot store the setting."""
    if setting.kind == DISABLED_BY.number:  # The status of the key has the same conflict.
        return None
    is_document = setting.kind == BUCKET_SETTING
    if setting.kind == DECLARED_LIMIT.number or (is_document and setting.name == DECLARED_LIMITS):
        return None
    if is_document:
        return _Subject("bucket", setting.owner, setting.name, _bucket_command(setting))
    title = KINDS[setting.kind].name.removeprefix("user-").removeprefix("iam-")
    if setting.kind in SERVICE_KEY_KINDS:
        command = f"rucket admin service-key update {shlex.quote(setting.owner)}"
        return _Subject("key", setting.owner, title.removeprefix("service-key-"), command)
    if (holder := _holder(snapshot, setting)) is None:
        return None
    (kind, name, option), item = holder, _item(snapshot, setting)
    template = _IDENTITY_COMMANDS.get(setting.kind, "aws iam update-{type} {holder}")
    if not option:
        is_status = setting.kind == user_facts.DISABLED.number
        template = f"rucket admin user {'enable|disable' if is_status else 'update'} {{name}}"
    command = template.format(
        type=kind, holder=option, name=shlex.quote(name), item=shlex.quote(item)
    )
    return _Subject(kind, name, f"{title} {item}".rstrip(), command)


def _bucket_command(setting: Setting) -> str:
    if (operation := _OPERATIONS.get(setting.name)) is not None:
        options = f"--bucket {setting.owner} --cli-input-json file://{setting.name}.json"
        return f"aws s3api put-bucket-{operation} {options}"
    return _BUCKET_COMMANDS.get(setting.name, "rucket admin bucket compatibility {}").format(
        setting.owner
    )


def _holder(snapshot: Snapshot, setting: Setting) -> tuple[str, str, str] | None:
    """Returns the type and the name of an identity, and the IAM option that selects it."""
    if setting.kind in user_facts.USER_KINDS:
        if (user := find_user_by_id(snapshot, setting.owner)) is None:
            return None
        if user.iam is None:
            return "user", user.name, ""
        return "user", user.iam.name, f"--user-name {shlex.quote(user.iam.name)}"
    if (record := find_record(snapshot, setting.owner)) is None:
        return None
    if record.type is kinds.RecordType.OIDC_PROVIDER:
        option = f"--open-id-connect-provider-arn {shlex.quote(record.arn)}"
    elif record.type is kinds.RecordType.POLICY:
        option = f"--policy-arn {shlex.quote(record.arn)}"
    else:
        option = f"--{record.type}-name {shlex.quote(record.name)}"
    return record.type.value, record.name, option


def _item(snapshot: Snapshot, setting: Setting) -> str:
    """Returns the name or ARN under which clients know the group or policy in a setting."""
    linking = user_facts.MEMBERSHIP, user_facts.USER_ATTACHMENT, kinds.ATTACHMENT
    record = find_record(snapshot, setting.name) if KINDS[setting.kind] in linking else None
    if record is None:
        return setting.name
    return record.name if record.type is kinds.RecordType.GROUP else record.arn
