"""The inputs of a plan: the ledger, the declarations and the servers' contents. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from rucket_platform.provider.plan.items import thing_of
from rucket_platform.provider.plan.ledger import Kind, OnRemoval, RegionLedger, combined
from rucket_platform.provider.plan.protection import ALL, Guard

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket_platform.provider.plan.ledger import Entry, Ledger, Thing
    from rucket_platform.provider.plan.protection import Guards


@dataclass(frozen=True, slots=True)
class Found:
    """A thing that exists on a server.

    Attributes:
        has_versions: Whether a bucket has objects or delete markers.
        users: The buckets that an account owns, or the identities that use a policy.
        declaration: The fields that would declare the thing as it is.
        absent_settings: Those of the entry's settings that the thing is known to lack.
    """

    version_count: int = 0
    size_bytes: int = 0
    has_versions: bool = False
    key_ids: tuple[str, ...] = ()
    users: tuple[Thing, ...] = ()
    declaration: Mapping[str, Any] = field(default_factory=dict)
    absent_settings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Contents:
    """What a region that serves clients has of the things that the stack knows."""

    found: Mapping[Thing, Found]
    is_joined: bool = False


@dataclass(frozen=True)
class Situation:
    """Everything that a plan depends on.

    Attributes:
        declared: The declarations of each region that remains in the stack.
        contents: Omits each region that does not respond or has not caught up.
        lost, adopted: The regions that the operator has given up or is taking over.
        backlogs: What the source of each removed copy has not sent, by the name of the copy's key.
            Empty if the source has sent everything, and omitted if that is unknown.
        guards: What the options of the current resources keep. The ledger has earlier options.
        forgotten: The regions whose contents alone have been deleted from the state.
        accepted: The names of the revived things that the operator wants to leave in place.
        may_erase: Whether the operator has consented to erasing data.
    """

    ledger: Ledger
    declared: Mapping[str, Sequence[Entry]]
    replicates: bool
    contents: Mapping[str, Contents] = field(default_factory=dict)
    lost: frozenset[str] = frozenset()
    adopted: frozenset[str] = frozenset()
    backlogs: Mapping[str, str] = field(default_factory=dict)
    guards: Guards = field(default_factory=dict)
    forgotten: frozenset[str] = frozenset()
    accepted: frozenset[str] = frozenset()
    may_erase: bool = False

    @cached_property
    def generation(self) -> int:
        """The generation of the last finished `up`."""
        return max((part.generation for part in self.ledger.values()), default=0)

    @cached_property
    def declared_anywhere(self) -> dict[Thing, Entry]:
        """The combined declarations of all regions."""
        return combined(entry for entries in self.declared.values() for entry in entries)

    @cached_property
    def declared_in(self) -> dict[str, dict[Thing, Entry]]:
        """The declarations of each region by themselves."""
        return {region: combined(entries) for region, entries in self.declared.items()}

    @cached_property
    def item_guards(self) -> Guards:
        """The options that single items have kept from an earlier release."""
        return {region: dict(part.guards) for region, part in self.ledger.items()}

    def declaration(self, region: str, entry: Entry) -> Entry | None:
        """Return what keeps a recorded thing in a region, if anything does."""
        is_shared = self.replicates or entry.is_shared
        return (self.declared_anywhere if is_shared else self.declared_in[region]).get(entry.thing)

    def guard(self, region: str, entry: Entry) -> Guard | None:
        """Return the strictest option on a thing. A deletion reaches all regions that share it."""
        found = (
            Guard(guard)
            for guards in (self.guards, self.item_guards)
            for place, titles in guards.items()
            if place in (ALL, region) or (self.replicates and place in self.declared)
            for title, guard in titles.items()
            if title == ALL or thing_of(title) == entry.thing
        )
        return min(found, default=None)

    def is_joined(self, region: str) -> bool:
        """Whether a region is known to share its contents with the other regions."""
        return region in self.contents and self.contents[region].is_joined

    def recorded(self, region: str) -> dict[Thing, Entry]:
        """Return what the stack manages in a region, including what has replicated to it."""
        if not self.is_joined(region):
            return combined(self._entries(region))
        # A region that has left cannot be asked, but it has shared what it recorded as shared.
        entries = [
            entry
            for name in {region: None, **self.ledger}
            for entry in self._entries(name)
            if entry.is_shared or self.is_joined(name)
        ]
        return combined(replace(entry, is_shared=True) for entry in entries)

    def stopping_copies(self) -> list[Entry]:
        """Return the keys of the copies that stop, although their destinations keep the bucket."""
        return [
            entry
            for region, declared in self.declared_in.items()
            for entry in self.recorded(region).values()
            if entry.kind is Kind.COPY_KEY
            and entry.thing not in declared
            and (Kind.BUCKET, entry.name.partition("/")[0]) in declared
        ]

    def revoked(self, region: str) -> tuple[Entry, ...]:
        """Return the keys, identities and bucket settings that the stack has removed."""
        revoked = self.ledger.get(region, RegionLedger()).revoked
        return tuple(it for it in revoked if it.key_ids or it.name not in self.accepted)

    def next_part(
        self, region: str, generation: int, entries: Iterable[Entry], revoked: Iterable[Entry]
    ) -> RegionLedger:
        """Return a new record of a region, which keeps the options of its items."""
        guards = self.item_guards.get(region, {})
        return RegionLedger(generation, tuple(entries), tuple(revoked), guards)

    def _entries(self, region: str) -> Sequence[Entry]:
        part = self.ledger.get(region, RegionLedger())
        if part.generation == self.generation:
            return part.entries
        # The region is returning to the stack. Its records cannot justify the loss of objects.
        if self.replicates:
            return ()
        return [
            replace(entry, on_removal=OnRemoval.KEEP) if entry.kind is Kind.BUCKET else entry
            for entry in part.entries
        ]
