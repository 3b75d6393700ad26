"""The items in a region's `Contents` and `Routing`, which have titles such as `bucket photos`."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from rucket_platform.provider.plan.ledger import Kind, Thing, thing

CONTENTS: Final = "rucket:platform:Contents"
ROUTING: Final = "rucket:platform:Routing"

CANONICAL_ID_OF: Final = "canonical_id_of"
"""The only key of a table that stands for a user's canonical ID in a bucket's settings."""


class Item(StrEnum):
    """The type of an item, in the order of creation. The values are stored in the state."""

    POLICY = Kind.POLICY.value
    OIDC_PROVIDER = Kind.OIDC_PROVIDER.value
    USER = Kind.USER.value
    ACCOUNT = Kind.ACCOUNT.value
    KEYS = "access keys of"
    GROUP = Kind.GROUP.value
    ROLE = Kind.ROLE.value
    BUCKET = Kind.BUCKET.value
    COPY_KEY = Kind.COPY_KEY.value
    ROUTING = "replication and routing of"

    def named(self, name: str) -> str:
        """Return the title of the item with this type and name."""
        return f"{self} {name}"


def split_title(title: str) -> tuple[Item, str]:
    """Invert `Item.named`."""
    item = next(each for each in Item if title.startswith(f"{each} "))
    return item, title.removeprefix(f"{item} ")


def thing_of(title: str) -> Thing | None:
    """Return the ledger's name for an item, or None if the item is a part of another item."""
    item, name = split_title(title)
    return thing(Kind(item.value), name) if item.value in Kind else None
