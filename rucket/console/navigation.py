"""The console's sidebar navigation."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

_GROUPS: Final = ("Storage", "Identity", "Operations")


@dataclass(frozen=True, slots=True)
class NavItem:
    """A sidebar entry.

    Attributes:
        order: the position within the group.
        for_operators: whether to hide the entry from users outside the root user's account.
        action: the permission without which the entry is hidden.
    """

    label: str
    path: str
    icon: str
    group: str
    order: int = 0
    for_operators: bool = False
    action: str = ""


def group_items(items: Sequence[NavItem], *, is_operator: bool) -> dict[str, list[NavItem]]:
    """Returns the entries that a user can see, grouped by heading."""
    groups: dict[str, list[NavItem]] = {}
    for item in sorted(items, key=lambda item: (_GROUPS.index(item.group), item.order)):
        if is_operator or not item.for_operators:
            groups.setdefault(item.group, []).append(item)
    return groups


def current_item(items: Sequence[NavItem], path: str) -> NavItem | None:
    """Returns the entry whose path is the longest prefix of `path`."""
    matching = [item for item in items if f"{path}/".startswith(f"{item.path}/")]
    return max(matching, key=lambda item: len(item.path), default=None)
