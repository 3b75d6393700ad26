"""What all kinds of declared access have in common."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.state.declarations import DeclaredValue


class Item(ABC):
    """A part of the stored access that a declaration replaces as a whole. Values are encoded.

    Attributes:
        name: The name of the bucket, policy, group or user.
    """

    def __init__(self, context: ServiceContext, root: Requester, name: str) -> None:
        self.context = context
        self.root = root
        self.name = name

    @property
    @abstractmethod
    def title(self) -> str:
        """Names the item in messages, such as ``the policy of the bucket photos``."""

    @abstractmethod
    def stored(self) -> bytes | None:
        """Returns the stored value, or None if the bucket or identity does not exist."""

    @abstractmethod
    def inferred_base(self, declared: bytes) -> bytes | None:
        """Returns what was declared before any record existed, or None if that is unknown.

        The result is `declared` if nothing suggests that the declaration has changed.
        """

    @abstractmethod
    def withdrawn(self, value: bytes) -> bytes:
        """Returns what remains of a value once it is removed from the settings."""

    @abstractmethod
    async def enforce(self, record: DeclaredValue, *, may_widen: bool) -> None:
        """Stores the declared value, or restricts requests to it.

        Raises:
            S3Error: A change was refused.
        """

    @abstractmethod
    async def set_limit(self, *values: bytes) -> None:
        """Makes requests pass these values in addition to the stored one, and no others."""

    def is_same(self, first: bytes | None, second: bytes | None) -> bool:
        """Returns whether two values mean the same."""
        return first == second

    def is_in_force(self, value: bytes) -> bool:
        """Returns whether the store has a value."""
        return self.is_same(self.stored(), value)


class ReplaceableItem(Item):
    """An item that is either written as declared, or limited to the declared value."""

    @abstractmethod
    def is_narrower(self, value: bytes, stored: bytes) -> bool:
        """Returns whether a value certainly allows nothing that the stored value refuses."""

    @abstractmethod
    async def write(self, value: bytes) -> bool:
        """Stores a value. Returns False if another setting forbids it."""

    async def enforce(self, record: DeclaredValue, *, may_widen: bool) -> None:
        """See `Item.enforce`."""
        stored = self.stored()
        if record.kept:
            await self.set_limit(record.value, *record.kept)
        if stored is None or self.is_same(stored, record.value):
            return
        is_untouched = record.is_forced or self.is_same(stored, record.base)
        is_allowed = may_widen or self.is_narrower(record.value, stored)
        if not (is_untouched and is_allowed and await self.write(record.value)):
            await self.set_limit(record.value, *record.kept)
