"""Validates each region's IAM records and the references between them."""

from __future__ import annotations

import json
import re
from collections import Counter
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import TopologyError
from rucket_platform.topology.iam_model import IAM_PATH, OWNER_TAG

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rucket_platform.topology.iam_model import Group, OidcProvider, Role
    from rucket_platform.topology.model import Region, Topology

_NAME = re.compile(r"[A-Za-z0-9_+=,.@-]+")
_NAME_LENGTHS = {"policies": 128, "groups": 128, "roles": 64}
_POLICY_ARN = re.compile(r"arn:aws:iam::(aws|[0-9]{12}):policy/.+")
_ISSUER = re.compile(r"https?://[A-Za-z0-9._:\[\]-]+(/[!\"$->@-~]*)?")
_THUMBPRINT = re.compile(r"[0-9A-Fa-f]{40}")
_TAG = re.compile(r"[\w .:/=+@-]*")
# The server's quotas. Checking them here fails a preview instead of a half-finished `up`.
_ATTACHMENTS_MAX = _GROUPS_PER_USER_MAX = 10
_TAGS_MAX, _TAG_KEY_MAX, _TAG_VALUE_MAX = 50, 128, 256
_CLIENT_IDS_MAX, _THUMBPRINTS_MAX, _PROVIDER_TEXT_MAX = 100, 5, 255
_SESSION_S_MIN, _SESSION_S_MAX = 3600, 12 * 3600
_MANAGED_SIZE, _GROUP_SIZE, _ROLE_SIZE, _TRUST_SIZE = 6144, 5120, 10240, 4096


def check_iam(topology: Topology, region: Region, path: str) -> None:
    """Check the groups, roles, managed policies and OIDC providers of one region."""
    for field_path, provider in _with_paths(region, "oidc_providers", path):
        _check_provider(provider, field_path)
    _check_names(topology.regions if topology.replicate else (region,), region, path)
    for field_path, policy in _with_paths(region, "policies", path):
        _check_size(policy.document, _MANAGED_SIZE, f"{field_path}.document")
        _check_tags(policy.tags, f"{field_path}.tags")
    for field_path, group in _with_paths(region, "groups", path):
        _check_group(region, group, field_path)
    for field_path, role in _with_paths(region, "roles", path):
        _check_role(region, role, field_path)
    for key in ("users", "roles"):
        for field_path, holder in _with_paths(region, key, path):
            _check_attachments(region, holder.policies or (), f"{field_path}.policies")
            _check_tags(holder.tags or {}, f"{field_path}.tags")
            if holder.boundary is not None:
                _check_reference(region, holder.boundary, f"{field_path}.boundary")
    for user, count in Counter(name for one in region.groups for name in one.members).items():
        if count > _GROUPS_PER_USER_MAX:
            raise TopologyError(
                f"{path}.groups",
                f"{user!r} is a member of {count} groups, but the limit is {_GROUPS_PER_USER_MAX}",
            )


def _with_paths(region: Region, key: str, path: str) -> Iterator[tuple[str, Any]]:
    for position, record in enumerate(getattr(region, key)):
        yield f"{path}.{key}[{position}]", record


def _check_names(regions: Sequence[Region], region: Region, path: str) -> None:
    for key in (*_NAME_LENGTHS, "oidc_providers"):
        counts = Counter(record.name.lower() for one in regions for record in getattr(one, key))
        length = _NAME_LENGTHS.get(key)
        for field_path, record in _with_paths(region, key, path):
            if length and not (_NAME.fullmatch(record.name) and len(record.name) <= length):
                raise TopologyError(
                    f"{field_path}.name",
                    f"{record.name!r} is not a valid name (use 1 to {length} letters, digits and "
                    "_+=,.@-)",
                )
            if counts[record.name.lower()] > 1:
                raise TopologyError(
                    f"{field_path}.{'name' if length else 'url'}",
                    f"{record.name!r} is declared twice. Declare it only once. Names are "
                    "case-insensitive, and IAM resources are shared between replicated regions.",
                )


def _check_group(region: Region, group: Group, path: str) -> None:
    _check_size(group.policy, _GROUP_SIZE, f"{path}.policy")
    _check_attachments(region, group.policies, f"{path}.policies")
    _check_list(group.members, None, f"{path}.members")
    users = {user.name for user in region.users if user.is_iam}
    for position, name in enumerate(group.members):
        if name not in users:
            raise TopologyError(
                f"{path}.members[{position}]",
                f"{name!r} is not an IAM user of this region. Declare it in `users` with "
                "`iam: true`.",
            )


def _check_role(region: Region, role: Role, path: str) -> None:
    _check_size(role.policy, _ROLE_SIZE, f"{path}.policy")
    _check_size(role.trust_policy, _TRUST_SIZE, f"{path}.trust_policy")
    if not _SESSION_S_MIN <= role.max_session_s <= _SESSION_S_MAX:
        raise TopologyError(
            f"{path}.max_session_s",
            f"the value must be between {_SESSION_S_MIN} and {_SESSION_S_MAX}, not "
            f"{role.max_session_s}",
        )
    declared = {
        *(f"user/{user.name}" for user in region.users if user.is_iam),
        *(f"role/{other.name}" for other in region.roles),
        *(f"oidc-provider/{provider.name}" for provider in region.oidc_providers),
    }
    for name in role.principals:
        if name.startswith(("user/", "role/", "oidc-provider/")) and name not in declared:
            raise TopologyError(
                f"{path}.trust_policy",
                f"{name!r} is not an IAM user, role or OIDC provider of this region. Declare it, "
                "or specify its ARN.",
            )


def _check_provider(provider: OidcProvider, path: str) -> None:
    if not _ISSUER.fullmatch(provider.url) or len(provider.url) > _PROVIDER_TEXT_MAX:
        raise TopologyError(
            f"{path}.url",
            "the value must be a URL such as https://login.example.com, without a query",
        )
    _check_list(provider.client_ids, _CLIENT_IDS_MAX, f"{path}.client_ids")
    if not all(0 < len(each) <= _PROVIDER_TEXT_MAX for each in provider.client_ids):
        raise TopologyError(
            f"{path}.client_ids", f"each ID must have 1 to {_PROVIDER_TEXT_MAX} characters"
        )
    _check_list(provider.thumbprints, _THUMBPRINTS_MAX, f"{path}.thumbprints")
    if not all(map(_THUMBPRINT.fullmatch, provider.thumbprints)):
        raise TopologyError(
            f"{path}.thumbprints", "each thumbprint must have 40 hexadecimal digits"
        )
    if OWNER_TAG in provider.tags:
        raise TopologyError(
            f"{path}.tags.{OWNER_TAG}",
            "this is a reserved tag that the stack sets automatically. Remove it.",
        )
    _check_tags(provider.tags, f"{path}.tags", count_max=_TAGS_MAX - 1)


def _check_attachments(region: Region, references: Sequence[str], path: str) -> None:
    _check_list(references, _ATTACHMENTS_MAX, path)
    for position, reference in enumerate(references):
        _check_reference(region, reference, f"{path}[{position}]")


def _check_reference(region: Region, reference: str, path: str) -> None:
    if not _POLICY_ARN.fullmatch(reference):
        if reference not in {policy.name for policy in region.policies}:
            raise TopologyError(
                path,
                f"the policy {reference!r} is not declared in this region. Declare it in "
                "`policies`, or specify an ARN such as arn:aws:iam::aws:policy/RucketOperator.",
            )
    elif f":policy{IAM_PATH}" in reference:
        raise TopologyError(
            path,
            "this ARN refers to a policy that is declared in this stack. Use the policy's name "
            "instead.",
        )


def _check_list(items: Sequence[str], count_max: int | None, path: str) -> None:
    if count_max is not None and len(items) > count_max:
        raise TopologyError(
            path, f"the list has {len(items)} entries, but the limit is {count_max}"
        )
    for item, count in Counter(items).items():
        if count > 1:
            raise TopologyError(path, f"this field lists {item!r} twice. Remove the duplicate.")


def _check_tags(tags: Mapping[str, str], path: str, count_max: int = _TAGS_MAX) -> None:
    _check_list([key.lower() for key in tags], count_max, path)
    for key, value in tags.items():
        is_within_limits = 0 < len(key) <= _TAG_KEY_MAX and len(value) <= _TAG_VALUE_MAX
        if (
            not is_within_limits
            or not _TAG.fullmatch(key + value)
            or key.lower().startswith("aws:")
        ):
            raise TopologyError(
                f"{path}.{key}",
                f"this is not a valid tag. The key must have 1 to {_TAG_KEY_MAX} characters and "
                f"must not start with 'aws:'. The value can have up to {_TAG_VALUE_MAX} "
                "characters. Use only letters, digits, spaces and _.:/=+-@",
            )


def _check_size(document: Mapping[str, Any] | None, size_max: int, path: str) -> None:
    size = len("".join(json.dumps(document, default=str).split()))
    if size > size_max:
        raise TopologyError(
            path,
            f"this policy is too long: it has {size} characters (not counting whitespace), but "
            f"the limit is {size_max}",
        )
