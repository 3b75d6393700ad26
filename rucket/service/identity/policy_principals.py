"""Checks and binds the users and roles to which a bucket policy or trust policy grants access."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from msgspec.structs import replace as replace_fields

from rucket.model.buckets.configurations import POLICY
from rucket.model.errors import MalformedPolicy, MalformedPolicyDocument
from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.policy.bucket_policy import POLICY_SIZE_BYTES_MAX, check_policy
from rucket.policy.principal_tags import allowed_principals
from rucket.service.identity.users import derived_account_id, is_known_account
from rucket.service.region_support import regions_behind
from rucket.state.iam.bindings import bind_policy, shown_policy
from rucket.state.iam.holders import find_holder
from rucket.state.iam.kinds import TRUST_POLICY
from rucket.state.iam.legacy_grants import legacy_until_hlc
from rucket.state.iam.trust import bind_principals, trust_policy_of
from rucket.state.rows import find_user

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.errors import S3Error
    from rucket.model.records import BucketInfo
    from rucket.policy.principal_tags import TaggedPrincipal
    from rucket.ports.index import Snapshot
    from rucket.service.context import ConfiguredUser, ServiceContext, ServiceSettings
    from rucket.state.iam.kinds import TrustPolicy


def bind_bucket_policy(
    settings: ServiceSettings,
    snapshot: Snapshot,
    document: bytes,
    replaced: bytes | None = None,
    *,
    keeps_holders: bool = False,
) -> bytes:
    """Returns the stored form of a valid bucket policy. See `bind_policy` for the arguments.

    Raises:
        MalformedPolicy: The result is too large for the previous release, which may still read it.
    """
    roots = _root_arns(settings, snapshot, document)
    stored = bind_policy(snapshot, document, replaced, roots, keeps_holders=keeps_holders)
    if len(stored) <= POLICY_SIZE_BYTES_MAX or not has_legacy_readers(settings, snapshot):
        return stored
    stored = json.dumps(json.loads(stored), separators=(",", ":"), ensure_ascii=False).encode()
    if len(stored) > POLICY_SIZE_BYTES_MAX:
        raise MalformedPolicy(
            "Normalized policy document exceeds the maximum allowed size of 20 KB. Shorten the "
            "policy, or finalize the upgrade in all regions."
        )
    return stored


def bind_trust_policy(
    settings: ServiceSettings, snapshot: Snapshot, document: bytes, role_id: str = ""
) -> TrustPolicy:
    """Returns the stored form of a valid trust policy. `role_id` is empty for a new role.

    Raises:
        MalformedPolicyDocument: The policy adds a grant to a missing user or role.
    """
    shown = trust_policy_of(snapshot, role_id) if role_id else None
    _require_holders(settings, snapshot, document, shown, MalformedPolicyDocument)
    replaced = TRUST_POLICY.get(snapshot, role_id) if role_id else None
    return bind_principals(snapshot, document, replaced, _root_arns(settings, snapshot, document))


def require_principals(
    settings: ServiceSettings, snapshot: Snapshot, document: bytes, replaced: bytes | None
) -> None:
    """Checks the principals of a valid bucket policy. `replaced` is in its stored form.

    Raises:
        MalformedPolicy: The policy adds or renews a grant to a missing user or role.
    """
    shown = None if replaced is None else shown_policy(snapshot, replaced)
    _require_holders(settings, snapshot, document, shown, MalformedPolicy)


def has_legacy_readers(settings: ServiceSettings, snapshot: Snapshot) -> bool:
    """Returns whether a node or region of the previous release may still evaluate policies."""
    return legacy_until_hlc(snapshot) is None or bool(
        regions_behind(snapshot, settings.other_regions, BOUND_GRANTS_VERSION)
    )


def is_root_user(
    users: Sequence[ConfiguredUser], snapshot: Snapshot, principal: TaggedPrincipal
) -> bool:
    """Returns whether a principal is an account's root user, whom the account ID identifies."""
    account_id, _, name = principal.name
    if principal.arn != f"arn:aws:iam::{account_id}:user/{name}":
        return False
    account_ids = [derived_account_id(each.canonical_id) for each in users if each.name == name]
    if (stored := find_user(snapshot, name)) is not None:
        account_ids.append(stored.account_id or derived_account_id(stored.canonical_id))
    return account_id in account_ids and find_holder(snapshot, principal.name) is None


def _root_arns(settings: ServiceSettings, snapshot: Snapshot, document: bytes) -> set[str]:
    principals = allowed_principals(document)
    return {each.arn for each in principals if is_root_user(settings.users, snapshot, each)}


def _require_holders(
    settings: ServiceSettings,
    snapshot: Snapshot,
    document: bytes,
    shown: bytes | None,
    error_type: type[S3Error],
) -> None:
    """Refuses a missing user or role of an existing account, unless clients already see its ARN."""
    kept = set() if shown is None else {each.arn for each in allowed_principals(shown)}
    for each in allowed_principals(document):
        if (
            each.arn not in kept
            and find_holder(snapshot, each.name) is None
            and is_known_account(settings, snapshot, each.name.account_id)
            and not is_root_user(settings.users, snapshot, each)
        ):
            raise error_type(
                f"Invalid principal in policy: {each.arn} does not exist. Correct the name, or "
                f"create the {each.name.type} before you store the policy."
            )


def with_draft_policy(context: ServiceContext, bucket: BucketInfo, text: str) -> BucketInfo:
    """Returns a bucket as it would be after storing a policy.

    Raises:
        MalformedPolicy: PutBucketPolicy would reject the policy.
    """
    check_policy(text.encode(), bucket.name)
    with context.index.snapshot() as snapshot:
        document = bind_bucket_policy(context.settings, snapshot, text.encode())
    return replace_fields(bucket, configurations={**bucket.configurations, POLICY: document})
