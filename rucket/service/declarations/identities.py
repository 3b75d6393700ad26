"""Compares declared policies, groups and users with the stored IAM records."""

from __future__ import annotations

import base64
import hashlib
import hmac
import itertools
import json
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, NoSuchEntity
from rucket.service.declarations.limits import review_limits
from rucket.service.declarations.plan import Review, Step
from rucket.service.identity import iam, iam_records
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.policy_versions import version_writes
from rucket.service.identity.principals import find_policy_id
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.user_administration import commit_access_key
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.iam import kinds, user_facts
from rucket.state.iam.kinds import PolicyVersion, RecordType, is_built_in
from rucket.state.iam.lookups import find_by_name
from rucket.state.regions.entities import find_entity
from rucket.state.rows import find_access_key

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.entities import EntityWrite
    from rucket.model.records import AccessKey, User
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import DeclaredGroup, DeclaredPolicy, DeclaredUser
    from rucket.service.identity.user_administration import NewAccessKey

_ID_SIZE_BYTES: Final = 10
_NONCE_LENGTH: Final = 8


def review_policy(context: ServiceContext, root: Requester, declared: DeclaredPolicy) -> Review:
    """Returns a step that creates a missing policy, or reports that the stored policy differs."""
    with context.index.snapshot() as snapshot:
        found = find_by_name(snapshot, root.account_id, RecordType.POLICY, declared.name)
        stored = None if found is None else kinds.DEFAULT_VERSION.get(snapshot, found.record_id)
    if found is not None:
        is_equal = stored and json.loads(stored.document) == json.loads(declared.document)
        return Review(
            differences=[] if is_equal else ["The policy's content does not match the declaration."]
        )
    nonce = first_nonce(declared.document)
    version = PolicyVersion(1, nonce, declared.document, context.clock.wall_ms())
    create = partial(
        iam_records.create_record,
        context,
        root,
        RecordType.POLICY,
        declared.name,
        facts=lambda policy_id: version_writes(policy_id, version, is_default=True),
        record_id=_shared_id(context, "ANPA", declared.name),
    )
    return Review([Step("the policy", create)])


def first_nonce(document: bytes) -> str:
    """Returns the nonce of a declared policy's first version, which is the same in all regions."""
    return hashlib.sha256(document).hexdigest()[:_NONCE_LENGTH]


def review_group(context: ServiceContext, root: Requester, declared: DeclaredGroup) -> Review:
    """Returns the step that creates a group or attaches its missing policies.

    Raises:
        NoSuchEntity: A policy does not exist.
    """
    with context.index.snapshot() as snapshot:
        policy_ids = _policy_ids(snapshot, root, declared.policies)
        found = find_by_name(snapshot, root.account_id, RecordType.GROUP, declared.name)

    def attachments(group_id: str) -> list[EntityWrite]:
        return [kinds.ATTACHMENT.write(group_id, value=True, name=each) for each in policy_ids]

    if found is not None:
        return Review(_add_missing(context, "policy attachments", attachments(found.record_id)))
    create = partial(
        iam_records.create_record,
        context,
        root,
        RecordType.GROUP,
        declared.name,
        facts=attachments,
        record_id=_shared_id(context, "AGPA", declared.name),
    )
    return Review([Step("the group", create)])


def review_user(context: ServiceContext, root: Requester, declared: DeclaredUser) -> Review:
    """Compares a user and the user's key with the declaration, and returns the differences.

    If the key is missing, the step that creates it comes last, so that the key cannot be used
    before the Deny statements in the user's policies are in effect.

    Raises:
        NoSuchEntity: A policy or group does not exist.
    """
    with context.index.snapshot() as snapshot:
        policy_ids = _policy_ids(snapshot, root, declared.policies)
        group_ids = [_group_id(snapshot, root, name) for name in declared.groups]

    def grants(user_id: str) -> list[EntityWrite]:
        writes = [user_facts.MEMBERSHIP.write(user_id, value=True, name=each) for each in group_ids]
        for each in policy_ids:
            kind = user_facts.ATTACHED_POLICY if is_built_in(each) else user_facts.USER_ATTACHMENT
            writes.append(kind.write(user_id, value=True, name=each))
        return writes

    user = iam.find_iam_user(context, root.account_id, declared.name)
    if user is None:
        user_id = _shared_id(context, "AIDA", declared.name)
        create = partial(iam.create_iam_user, context, root, declared.name, "/", grants, user_id)
        return Review([Step("the user", create)])
    subject = "policy attachments or group memberships"
    review = review_limits(context, user.canonical_id, declared.limits)
    review.steps[:0] = _add_missing(context, subject, grants(user.canonical_id))
    if declared.key is not None:
        _review_key(context, user, declared.key, review)
    return review


def _review_key(context: ServiceContext, user: User, key: NewAccessKey, review: Review) -> None:
    with context.index.snapshot() as snapshot:
        stored = find_access_key(snapshot, key.access_key_id)
        is_service_key = find_service_key(snapshot, key.access_key_id) is not None
    if is_service_key or (stored is not None and stored.user_name != user.name):
        review.differences.append(
            "The access key ID is already used by another user or by a service key."
        )
    elif stored is None:
        add = partial(commit_access_key, context, user.name, key, user.created_hlc)
        review.steps.append(Step("the access key", add))
    else:
        if not _has_secret(context, stored, key.secret_access_key):
            review.differences.append(
                "The access key already exists with a different secret, so the declared secret "
                "will not work."
            )
        if user.iam is not None and key.access_key_id in user.iam.inactive_access_key_ids:
            review.differences.append("The access key has been deactivated.")
    if user.is_disabled:
        review.differences.append("The user has been disabled.")


def _has_secret(context: ServiceContext, stored: AccessKey, secret: str) -> bool:
    try:
        stored_secret = sealer_of(context.settings.sealing_key).open(stored)
    except CorruptionError:
        return False  # One unreadable key must not keep the node from becoming ready.
    return hmac.compare_digest(stored_secret.encode(), secret.encode())


def _add_missing(context: ServiceContext, subject: str, writes: list[EntityWrite]) -> list[Step]:
    with context.index.snapshot() as snapshot:
        missing = [
            write
            for write in writes
            if (stored := find_entity(snapshot, write.key)) is None or stored.value is None
        ]
    return [Step(subject, partial(commit_writes, context, *missing))] if missing else []


def _policy_ids(snapshot: Snapshot, root: Requester, names: Iterable[str]) -> list[str]:
    found = []
    for name in names:
        policy_id = find_policy_id(snapshot, root.account_id, name)
        if policy_id is None:
            raise NoSuchEntity(f"The policy {name} does not exist.")
        found.append(policy_id)
    return list(dict.fromkeys(found))


def _group_id(snapshot: Snapshot, root: Requester, name: str) -> str:
    group = find_by_name(snapshot, root.account_id, RecordType.GROUP, name)
    if group is None:
        raise NoSuchEntity(f"The group {name} does not exist.")
    return group.record_id


def _shared_id(context: ServiceContext, prefix: str, name: str) -> str:
    """Returns an unused ID that is the same in all regions, or "" if there is only one region.

    With random IDs, regions that start together would each create the record, and all but one of
    the records would be renamed. Regions keep deletion markers, so no ID is used twice.
    """
    if not context.settings.other_regions:
        return ""
    with context.index.snapshot() as snapshot:
        candidates = (_derived_id(prefix, name, number) for number in itertools.count())
        return next(
            each
            for each in candidates
            if find_entity(snapshot, kinds.RECORD.key(each)) is None
            and find_entity(snapshot, kinds.DELETED.key(each)) is None
            and find_entity(snapshot, user_facts.BASELINE.key(each)) is None
            and find_entity(snapshot, user_facts.DELETION.key(each)) is None
        )


def _derived_id(prefix: str, name: str, number: int) -> str:
    digest = hashlib.sha256(f"rucket declared:{prefix}:{name.lower()}:{number}".encode()).digest()
    return prefix + base64.b32encode(digest[:_ID_SIZE_BYTES]).decode()
