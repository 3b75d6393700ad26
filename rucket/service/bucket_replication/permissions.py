"""Limits replication to the permissions of the user who configured it, or of the passed role.

Rules are checked for their whole prefix when they are stored, which also protects nodes and regions
that run an earlier release. Each version is checked again with the policies that are current when
it is sent. Rules without a `Delegation` use the permissions of the bucket's account.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.buckets.configurations import encode_configuration, find_configuration
from rucket.model.buckets.replication import REPLICATION, DestinationBucket, StoredReplication
from rucket.model.buckets.suspensions import is_suspended
from rucket.model.errors import AccessDenied, InvalidRequest
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.model.objects.encryption import SSE_C, SSE_KMS, decode_encryption_record
from rucket.policy.access_control_list import canned_acl, stored_acl
from rucket.policy.condition_keys import EXISTING_TAG
from rucket.service.authorization.acl_modes import acl_mode
from rucket.service.authorization.decision import authorize_account, decide, decide_action
from rucket.service.authorization.prefix_samples import prefix_samples
from rucket.service.authorization.trust_policy import trusts_service
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.bucket_replication.target_users import may_use_target
from rucket.service.bucket_replication.targets import ReplicaRefusedError
from rucket.service.identity.earlier_identities import in_earlier_states
from rucket.service.identity.principals import resolve_role
from rucket.service.s3.resource_account import resolve_owner_account
from rucket.service.sessions.delegations import (
    delegated_access,
    delegation_of_caller,
    delegation_of_role,
    is_delegator_revoked,
    without_session_details,
)
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_arn
from rucket.state.iam.trust import trust_policy_of
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.buckets.delegation import Delegation
    from rucket.model.buckets.replication import ReplicationConfiguration, ReplicationRule
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.service.authorization.decision import Access, Decision
    from rucket.service.bucket_replication.targets import SourceVersion
    from rucket.service.context import ServiceContext

_SERVICE: Final = "s3.amazonaws.com"
_DELEGATION_SIZE_BYTES_MAX: Final = 32 * 1024

_Need = tuple[str, ...]
"""Equivalent actions, any of which is sufficient. The first is the action that AWS requires."""

_READ_HISTORY: Final = ("s3:GetObjectVersionForReplication", "s3:GetObjectVersion")
_READ: Final[_Need] = (*_READ_HISTORY, "s3:GetObject")
_READ_TAGS: Final[_Need] = ("s3:GetObjectVersionTagging", "s3:GetObjectTagging")
_WRITE: Final = ("s3:ReplicateObject", "s3:PutObject")
_DELETE: Final = ("s3:ReplicateDelete", "s3:DeleteObject")
_BYPASS: Final = ("s3:BypassGovernanceRetention",)
_SET_ATTRIBUTE: Final = {
    "tags": ("s3:ReplicateTags", "s3:PutObjectTagging", "s3:PutObjectVersionTagging"),
    "acl": ("s3:ReplicateObject", "s3:PutObjectAcl", "s3:PutObjectVersionAcl"),
    "retention": ("s3:ReplicateObject", "s3:PutObjectRetention"),
    "legal_hold": ("s3:ReplicateObject", "s3:PutObjectLegalHold"),
}

_ENCRYPTION: Final = "s3:x-amz-server-side-encryption"
_AES256: Final = "AES256"
_REQUEST_TAG: Final = "s3:requestobjecttag/"
_CANNED_ACLS: Final = ("private", "public-read", "public-read-write", "authenticated-read")
_DAY_MS: Final = 24 * 60 * 60 * 1000

ENCRYPTED_UPLOADS: Final = ({_ENCRYPTION: _AES256}, {_ENCRYPTION: SSE_KMS})
"""The condition keys of uploads that request server-side encryption."""


class _Bucket(NamedTuple):
    """A source or destination, as seen by the identity that replicates.

    Attributes:
        local: None for a bucket on another server.
        is_usable: False for a missing bucket, and for a target that the account may not use.
    """

    delegation: Delegation
    arn: str
    local: BucketInfo | None
    is_usable: bool

    def allows(self, access: Access, need: _Need, metadata: ObjectMetadata | None = None) -> bool:
        """Returns whether one of the actions is allowed and none is explicitly denied."""
        if not self.is_usable:
            return False
        decisions = [self._decide(access, action, metadata) for action in need]
        if self.delegation.is_passed and decisions[0].is_allowed:
            return True  # A destination may deny ordinary writes and still accept replicas.
        is_denied = any(each.is_explicit_deny for each in decisions)
        return not is_denied and any(each.is_allowed for each in decisions)

    def refusal(self, need: _Need, key: str) -> str:
        """Describes a missing permission."""
        return (
            f"{self.delegation.arn} is not authorized to perform {' or '.join(need)} on "
            f"{self.arn}/{key}"
        )

    def _decide(self, access: Access, action: str, metadata: ObjectMetadata | None) -> Decision:
        access = msgspec.structs.replace(access, action=action)
        if self.local is None:
            return decide_action(access, f"{self.arn}/{access.key}")
        return decide(access, self.local, metadata)


def authorize_delegation(
    context: ServiceContext, passing: Access, bucket: BucketInfo, role_arn: str
) -> Delegation | None:
    """Returns the identity that new rules will use, or None for the bucket's account.

    Args:
        passing: The request's access for ``iam:PassRole``.

    Raises:
        AccessDenied: The requester may not pass the role.
        InvalidRequest: The policies of the session are too large to be stored.
    """
    requester = passing.requester
    if requester.is_unrestricted and requester.canonical_id == bucket.owner_id:
        return None
    passing = passing.with_values({"iam:PassedToService": _SERVICE})
    found = context.index.read(lambda snapshot: find_by_arn(snapshot, RecordType.ROLE, role_arn))
    role = None if found is None else resolve_role(context, found.record_id)
    if role is not None and role.canonical_id == requester.canonical_id == bucket.owner_id:
        delegation = delegation_of_role(role, "s3-replication")
        if _trusts_replication(context, delegation, bucket, role.account_id):
            tags = {
                f"{service}:ResourceTag/{key}": value
                for service in ("aws", "iam")
                for key, value in role.tags
            }
            # The stored ARN counts, because the request can spell the name in another case.
            authorize_account(passing.with_values(tags), role.arn)
            return delegation
    authorize_account(passing, role_arn)
    delegation = delegation_of_caller(context, passing)
    if len(encode_configuration(delegation)) > _DELEGATION_SIZE_BYTES_MAX:
        raise InvalidRequest(
            "The policies of your session are too large to be stored with the replication rules. "
            f"Set Role to the ARN of a role that trusts {_SERVICE}."
        )
    return delegation


async def authorize_rules(
    context: ServiceContext,
    caller: Access,
    delegation: Delegation,
    bucket: BucketInfo,
    configuration: ReplicationConfiguration,
) -> None:
    """Checks that the identity may replicate every object that the valid rules select.

    Raises:
        AccessDenied: A permission is missing.
    """
    for rule in configuration.rule:
        if rule.status != "Enabled":
            continue
        refusal = await _rule_refusal(context, delegation, bucket, rule)
        if refusal and delegation.is_passed:
            # Infrastructure tools may attach the role's policies after they store the rules.
            own = delegation_of_caller(context, caller)
            refusal = await _rule_refusal(context, own, bucket, rule) and refusal
        if refusal:
            raise AccessDenied(
                f"The replication rule {rule.id} was refused, because {refusal}. Grant this "
                f"permission, narrow the rule, or pass a role that has it and trusts {_SERVICE}."
            )


async def delegation_to_store(
    context: ServiceContext,
    delegation: Delegation,
    bucket: BucketInfo,
    configuration: ReplicationConfiguration,
) -> Delegation:
    """Keeps the stored identity if its caller repeats working rules in another session.

    The request then changes nothing, so it cannot undo the rules' removal in another region.
    """
    stored = find_configuration(bucket, REPLICATION, StoredReplication)
    if stored is None or stored.delegation is None or stored.configuration != configuration:
        return delegation
    previous = stored.delegation
    if without_session_details(previous) != without_session_details(delegation):
        return delegation
    if delegation.revocations and not previous.revocations:
        return delegation  # Most revocations would miss the rules from before the upgrade.
    for rule in configuration.rule:
        if rule.status == "Enabled" and await _rule_refusal(context, previous, bucket, rule):
            return delegation
    return previous


def authorize_version(
    context: ServiceContext, source: SourceVersion, destination: DestinationBucket
) -> SourceVersion:
    """Checks that a version, or a change to it, may be sent. Returns the version to send.

    Raises:
        ReplicaRefusedError: A permission is missing.
    """
    rules, metadata = rules_of(source.bucket), source.metadata
    if is_suspended(source.bucket, REPLICATION):
        raise ReplicaRefusedError(
            f"the replication rules are suspended, because bucket {source.bucket.name} has merged "
            "with another region's bucket that lacked them. Store the replication rules again"
        )
    if rules is None or (delegation := rules.delegation) is None:
        return source
    access = _access(context, delegation, source.bucket)
    if access is None:
        raise ReplicaRefusedError(
            f"{_ended(context, delegation)}. Store the replication rules again"
        )
    access = msgspec.structs.replace(access, key=source.key)
    origin = _bucket(context, delegation, access, DestinationBucket("", source.bucket.name))
    for need in (_READ, _READ_TAGS) if metadata.tags else (_READ,):
        if not metadata.is_delete_marker and not origin.allows(access, need, metadata):
            raise ReplicaRefusedError(origin.refusal(need, source.key))
    target = _bucket(context, delegation, access, destination)
    # The ACL is not sent to other servers.
    copies_acl = all(each and acl_mode(each) == "enabled" for each in (source.bucket, target.local))
    replica = msgspec.structs.replace(metadata, acl=metadata.acl if copies_acl else None)
    access = with_replica_conditions(access, replica, context.clock.wall_ms())
    for need in _destination_needs(source, copies_acl=copies_acl):
        if not target.allows(access, need):
            raise ReplicaRefusedError(target.refusal(need, source.key))
    return replace(source, may_bypass_governance=target.allows(access, _BYPASS))


def _destination_needs(source: SourceVersion, *, copies_acl: bool) -> list[_Need]:
    metadata = source.metadata
    if metadata.is_delete_marker:
        return [_DELETE]
    grants = stored_acl(metadata.acl, metadata.owner_id).grants
    present = {
        "tags": metadata.tags,
        "acl": any(grant.grantee_id != metadata.owner_id for grant in grants),
        "retention": metadata.retention,
        "legal_hold": metadata.legal_hold,
    }
    names = {*source.changed} or {name for name, value in present.items() if value}
    if not copies_acl:
        names.discard("acl")
    return [_WRITE, *(need for name, need in _SET_ATTRIBUTE.items() if name in names)]


async def _rule_refusal(
    context: ServiceContext, delegation: Delegation, bucket: BucketInfo, rule: ReplicationRule
) -> str:
    """Returns why the identity may not carry out a rule, or an empty string."""
    access = _access(context, delegation, bucket)
    if access is None:
        return _ended(context, delegation)
    reads: list[_Need] = [_READ, _READ_HISTORY] if rule.replicates_existing else [_READ]
    writes: list[_Need] = [_WRITE, _DELETE] if rule.replicates_delete_markers else [_WRITE]
    tags = {EXISTING_TAG + tag.key: tag.value for tag in rule.required_tags}
    uploads: list[dict[str, str]] = [{}]
    if not rule.destination.parsed_bucket.target:
        uploads += ENCRYPTED_UPLOADS  # A destination may refuse unencrypted objects.
    for location, needs, alternatives in (
        (DestinationBucket("", bucket.name), reads, [tags]),
        (rule.destination.parsed_bucket, writes, uploads),
    ):
        found = _bucket(context, delegation, access, location)
        for sample in prefix_samples(access, found.arn, found.local, rule.required_prefix):
            for need in needs:
                if not any(found.allows(sample.with_values(each), need) for each in alternatives):
                    return found.refusal(need, f"{rule.required_prefix}*")
            await context.tasks.sleep(0)
    return ""


def _access(context: ServiceContext, delegation: Delegation, bucket: BucketInfo) -> Access | None:
    access = delegated_access(context, delegation)
    if access is None or not delegation.is_passed:
        return access
    is_trusted = _trusts_replication(context, delegation, bucket, access.requester.account_id)
    return access if is_trusted and access.requester.canonical_id == bucket.owner_id else None


def _ended(context: ServiceContext, delegation: Delegation) -> str:
    if is_delegator_revoked(context, delegation):
        return (
            f"the session or the user behind {delegation.arn} has been deleted, disabled or revoked"
        )
    if delegation.is_passed:
        return f"{_SERVICE} can no longer assume the role {delegation.arn}"
    if delegation.service_key_id:
        return f"the service key {delegation.service_key_id} is no longer valid"
    return f"{delegation.arn} has been deleted or disabled"


def _trusts_replication(
    context: ServiceContext, role: Delegation, bucket: BucketInfo, account_id: str
) -> bool:
    source = {"aws:SourceArn": BUCKET_ARN_PREFIX + bucket.name, "aws:SourceAccount": account_id}

    def trusts(state: ServiceContext) -> bool:
        document = state.index.read(lambda snapshot: trust_policy_of(snapshot, role.principal_id))
        return document is not None and trusts_service(document, _SERVICE, source)

    try:
        with context.index.snapshot() as snapshot:
            earlier = in_earlier_states(context, snapshot, trusts)
    except AccessDenied:
        return False
    return all(is_trusted for is_trusted, _ in earlier) and trusts(context)


def _bucket(
    context: ServiceContext, delegation: Delegation, access: Access, location: DestinationBucket
) -> _Bucket:
    arn = f"arn:aws:s3:{location.target}::{location.bucket}"
    with context.index.snapshot() as snapshot:
        if location.target:
            account = access.requester.canonical_id
            is_usable = may_use_target(context.settings, snapshot, location.target, account)
            return _Bucket(delegation, arn, None, is_usable)
        local = find_bucket(snapshot, location.bucket)
        if local is not None:
            resolve_owner_account(snapshot, access, local)
        return _Bucket(delegation, arn, local, local is not None)


class _WithTags(NamedTuple):
    """Adds the keys for tags, whose names are case-sensitive."""

    known: ConditionContext
    tags: Mapping[str, str]

    def values(self, key: str) -> Sequence[str] | None:
        if not key.lower().startswith(_REQUEST_TAG):
            return self.known.values(key)
        value = self.tags.get(key[len(_REQUEST_TAG) :])
        return None if value is None else (value,)


def with_replica_conditions(access: Access, replica: ObjectMetadata, now_ms: int) -> Access:
    """Adds the condition keys for a replica's ACL, tags, locks and encryption."""
    values: dict[str, str | Sequence[str] | None] = {
        **_acl_values(replica),
        "s3:requestobjecttagkeys": tuple(replica.tags),
        "s3:object-lock-legal-hold": "ON" if replica.legal_hold else None,
    }
    if replica.retention is not None:
        until_ms = replica.retention.retain_until_ms
        values["s3:object-lock-mode"] = replica.retention.mode
        values["s3:object-lock-retain-until-date"] = str(until_ms // 1000)
        values["s3:object-lock-remaining-retention-days"] = str(-((now_ms - until_ms) // _DAY_MS))
    if replica.encryption is not None:
        record = decode_encryption_record(replica.encryption)
        if record.method == SSE_C:
            values[f"{_ENCRYPTION}-customer-algorithm"] = _AES256
        else:
            values[_ENCRYPTION] = record.method or _AES256
            values[f"{_ENCRYPTION}-aws-kms-key-id"] = (
                record.kms_key_arn or record.kms_key_id or None
            )
    known = _WithTags(access.with_values(values).known, replica.tags)
    return msgspec.structs.replace(access, known=known)


def _acl_values(replica: ObjectMetadata) -> dict[str, str]:
    if replica.acl is None:
        return {}
    owner_id = replica.owner_id
    acl = stored_acl(replica.acl, owner_id)
    for name in _CANNED_ACLS:
        if acl == canned_acl(name, owner_id, owner_id):
            return {"s3:x-amz-acl": name}
    grantees: dict[str, list[str]] = {}
    for grant in acl.grants:
        key = f"s3:x-amz-grant-{grant.permission.lower().replace('_', '-')}"
        grantee = f"uri={grant.group}" if grant.group else f"id={grant.grantee_id}"
        grantees.setdefault(key, []).append(grantee)
    return {key: ",".join(each) for key, each in grantees.items()}
