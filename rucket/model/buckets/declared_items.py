"""What the server restores at each start, in the form that requests are checked against."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping


class DeclaredGrants(NamedTuple):
    """The declared parts of a user or group.

    Attributes:
        policies: The names of declared policies and the ARNs of built-in policies.
    """

    policies: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    access_key_id: str = ""


@dataclass(frozen=True, slots=True)
class DeclaredItems:
    """The declared items by lowercase name, without their secrets.

    Attributes:
        buckets: The names of each bucket's declared configurations.
        policies: The document of each policy.
        limits: The entity kind of each declared limit, and the name of its account. The name of
            an IAM user follows a slash.
    """

    buckets: Mapping[str, frozenset[str]] = field(default_factory=dict)
    policies: Mapping[str, bytes] = field(default_factory=dict)
    groups: Mapping[str, DeclaredGrants] = field(default_factory=dict)
    users: Mapping[str, DeclaredGrants] = field(default_factory=dict)
    limits: frozenset[tuple[int, str]] = frozenset()


def declared_removal_message(item: str) -> str:
    """Returns the error message for a request that would remove a declared item."""
    return (
        f"{item} is declared in the server's settings and would be restored at the next start. "
        "Remove the declaration and restart the server first."
    )
