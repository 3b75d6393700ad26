"""Computes the ledger before and after an `up` changes a region's contents. No I/O."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket_platform.provider.plan.ledger import (
    USERS,
    Entry,
    Kind,
    OnRemoval,
    combined,
)
from rucket_platform.provider.plan.planning import foreign_keys

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rucket_platform.provider.plan.ledger import Ledger
    from rucket_platform.provider.plan.situation import Situation

REVOKED_USERS_MAX: Final = 200
"""How many deletions of keys each region remembers, and how many removals of other grants."""

_GRANTING_KINDS: Final = (Kind.GROUP, Kind.ROLE, Kind.OIDC_PROVIDER)
_RISKY_SETTINGS: Final = ("acl", "lifecycle", "policy")


def with_replicas(situation: Situation) -> Ledger:
    """Record what the regions share now, because the `up` may end their replication.

    Regions that an earlier `up` has removed are dropped.
    """
    ledger = {
        name: part
        for name, part in situation.ledger.items()
        if name in situation.declared or part.generation == situation.generation
    }
    for name in filter(situation.is_joined, situation.declared):
        entries, revoked = situation.recorded(name).values(), situation.revoked(name)
        ledger[name] = situation.next_part(name, situation.generation, entries, revoked)
    return ledger


def with_intent(situation: Situation, region: str) -> Ledger:
    """Record the things and keys that an `up` is about to create in a region that responds.

    If that `up` fails and the edit is reverted, the next `up` can then remove them. The same holds
    for new settings. Only a finished `up` records the permission to delete what already existed, or
    to erase objects.
    """
    found, recorded = situation.contents[region].found, situation.recorded(region)
    for declared in situation.declared[region]:
        entry, existing = recorded.get(declared.thing), found.get(declared.thing)
        if entry is None and (existing is None or declared.kind is Kind.BUCKET):
            is_kept = existing is not None or declared.on_removal is OnRemoval.KEEP
            entry = replace(
                declared,
                settings=(),
                on_removal=OnRemoval.KEEP if is_kept else OnRemoval.DELETE,
                is_new=True,
                is_shared=situation.is_joined(region),
            )
        if entry is None:
            continue
        key_ids = () if existing is None else existing.key_ids
        foreign = foreign_keys(entry, key_ids)
        if entry.kind in USERS and len(key_ids) - len(foreign) < declared.key_count:
            entry = replace(entry, foreign_key_ids=foreign)
        absent = declared.settings if existing is None else existing.absent_settings
        settings = {*entry.settings, *(name for name in declared.settings if name in absent)}
        # A withdrawn permission to erase must last even if this `up` does not finish.
        on_removal = min(entry.on_removal, declared.on_removal, key=list(OnRemoval).index)
        recorded[entry.thing] = replace(
            entry, settings=tuple(sorted(settings)), on_removal=on_removal
        )
    part = situation.next_part(
        region, situation.generation, recorded.values(), situation.revoked(region)
    )
    return {**situation.ledger, region: part}


def finished(situation: Situation, key_ids: Mapping[str, Mapping[str, Sequence[str]]]) -> Ledger:
    """Return the ledger after an `up` has carried out its plan.

    Args:
        key_ids: The keys that the stack reports, by region and user.
    """
    parts = {}
    for region in situation.declared:
        entries = combined(_managed(situation, region, key_ids))
        kept = {key for entry in entries.values() for key in entry.key_ids}
        revoked = dict.fromkeys((*situation.revoked(region), *_revoked(situation, region, kept)))
        keys = [entry for entry in revoked if entry.kind in USERS]
        grants = [entry for entry in revoked if entry.kind not in USERS]
        parts[region] = situation.next_part(
            region,
            situation.generation + 1,
            (entry for _, entry in sorted(entries.items())),
            (*keys[-REVOKED_USERS_MAX:], *grants[-REVOKED_USERS_MAX:]),
        )
    return parts


def is_recorded(ledger: Ledger, copies: Sequence[Ledger]) -> bool:
    """Whether the copies agree, and differ from `ledger` only in their generation."""
    return all(copy == copies[0] for copy in copies) and all(
        {name: replace(part, generation=0) for name, part in copy.items()}
        == {name: replace(part, generation=0) for name, part in ledger.items()}
        for copy in copies[:1]
    )


def _managed(
    situation: Situation, region: str, key_ids: Mapping[str, Mapping[str, Sequence[str]]]
) -> Iterator[Entry]:
    # A region that cannot be asked receives the contents of the others before it serves clients.
    is_shared = situation.replicates and (
        situation.is_joined(region) or region not in situation.contents
    )
    for name, declarations in situation.declared.items():
        is_independent = name in situation.contents and not situation.is_joined(name)
        if name == region or (is_shared and not is_independent):
            for entry in declarations:
                keys = key_ids.get(name, {}).get(entry.name, ()) if entry.kind in USERS else ()
                yield replace(entry, key_ids=tuple(keys), is_shared=is_shared)
    if situation.replicates:
        return
    # After replication has ended, an identity must still be removed from its former replicas.
    for entry in situation.recorded(region).values():
        declaration = situation.declaration(region, entry)
        is_own = entry.thing in situation.declared_in[region]
        if declaration is not None and not is_own and entry.kind is not Kind.BUCKET:
            kept = tuple(key for key in entry.key_ids if key not in _surplus(entry, declaration))
            yield replace(declaration, key_ids=kept, is_shared=True)


def _revoked(situation: Situation, region: str, kept: set[str]) -> Iterator[Entry]:
    for entry in situation.recorded(region).values():
        declaration = situation.declaration(region, entry)
        if declaration is None and situation.guard(region, entry) is not None:
            continue
        staying = kept.union(_spared(situation, region, entry, declaration))
        if key_ids := tuple(key for key in _surplus(entry, declaration) if key not in staying):
            yield Entry(entry.kind, entry.name, key_ids=key_ids)
        elif entry.kind in _GRANTING_KINDS and declaration is None:
            yield Entry(entry.kind, entry.name)
        elif entry.kind is Kind.BUCKET and (declaration or entry.on_removal is not OnRemoval.KEEP):
            dropped = {*entry.settings} - {*(declaration.settings if declaration else ())}
            if settings := tuple(name for name in _RISKY_SETTINGS if name in dropped):
                yield Entry(entry.kind, entry.name, settings=settings)


def _spared(situation: Situation, region: str, user: Entry, declaration: Entry | None) -> list[str]:
    """Return the keys that the plan leaves on the server, even if the stack has lost them."""
    contents = situation.contents.get(region)
    if declaration is None or contents is None or user.thing not in contents.found:
        return []
    own = [key for key in user.key_ids if key in contents.found[user.thing].key_ids]
    return own[max(0, len(own) - declaration.key_count) :]


def _surplus(user: Entry, declaration: Entry | None) -> tuple[str, ...]:
    count = 0 if declaration is None else declaration.key_count
    return user.key_ids[: max(0, len(user.key_ids) - count)]
