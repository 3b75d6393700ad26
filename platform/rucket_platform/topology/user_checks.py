"""Validates the users declared in each region."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.value_checks import check_unique

if TYPE_CHECKING:
    from rucket_platform.topology.model import Region, Topology, User

_IAM_NAME = re.compile(r"[A-Za-z0-9_+=,.@-]{1,64}")
_IAM_KEYS_MAX = 2


def check_users(topology: Topology, region: Region, path: str) -> None:
    """Check the users of one region."""
    check_unique([user.name for user in region.users], f"{path}.users", "name")
    for position, user in enumerate(region.users):
        field_path = f"{path}.users[{position}]"
        if not user.name:
            raise TopologyError(f"{field_path}.name", "the value must not be empty")
        if user.access_keys < 0:
            raise TopologyError(f"{field_path}.access_keys", "the value must be 0 or more")
        if user.is_iam:
            _check_iam_user(user, field_path, _shared_users(topology, region))
            continue
        for key in ("policies", "boundary", "tags"):
            if getattr(user, key) is not None:
                raise TopologyError(
                    f"{field_path}.{key}", "this field is only for IAM users. Set `iam: true`."
                )


def _shared_users(topology: Topology, region: Region) -> list[User]:
    regions = topology.regions if topology.replicate else (region,)
    return [user for one in regions for user in one.users]


def _check_iam_user(user: User, path: str, users: list[User]) -> None:
    if not _IAM_NAME.fullmatch(user.name):
        raise TopologyError(
            f"{path}.name",
            f"{user.name!r} is not a valid name (use 1 to 64 letters, digits and _+=,.@-)",
        )
    for key in ("display_name", "email", "quota_bytes", "quota_objects"):
        if getattr(user, key) is not None:
            raise TopologyError(
                f"{path}.{key}",
                "this field cannot be set if the user has `policy` or `iam: true`. Remove this "
                "field.",
            )
    if user.access_keys > _IAM_KEYS_MAX:
        raise TopologyError(
            f"{path}.access_keys",
            f"the value must be at most {_IAM_KEYS_MAX} for an IAM user, not {user.access_keys}",
        )
    # IAM ignores case. Two declarations of one user would delete each other's access keys.
    if sum(other.name.lower() == user.name.lower() for other in users) > 1:
        raise TopologyError(
            f"{path}.name",
            f"{user.name!r} is declared twice. Declare an IAM user only once, because "
            "replication copies the user to the other regions.",
        )
