"""The record of what a stack manages in each region. It holds no secrets. No I/O.

Every node has a copy of the whole ledger, so the ledger outlives the Pulumi state.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import ResourceRefused

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

FORMAT_VERSION: Final = 1


class Kind(StrEnum):
    """The type of a managed thing. The values are stored, and appear in messages."""

    BUCKET = "bucket"
    COPY_KEY = "key for copy"
    GROUP = "IAM group"
    ROLE = "IAM role"
    USER = "IAM user"
    ACCOUNT = "user"
    POLICY = "IAM policy"
    OIDC_PROVIDER = "OIDC provider"


USERS: Final = (Kind.USER, Kind.ACCOUNT)
_CASE_SENSITIVE: Final = (Kind.BUCKET, Kind.COPY_KEY, Kind.ACCOUNT)

Thing = tuple[Kind, str]
"""Identifies an entry within its region."""


class OnRemoval(StrEnum):
    """What happens to a thing that is no longer declared."""

    KEEP = "keep"
    DELETE = "delete"
    ERASE = "erase"
    """A bucket is deleted together with its objects."""


def thing(kind: Kind, name: str) -> Thing:
    """Return the identity of a thing. IAM ignores the case of names, and the scheme of a URL."""
    if kind is Kind.OIDC_PROVIDER:
        name = name.partition("://")[2]
    return kind, name if kind in _CASE_SENSITIVE else name.lower()


@dataclass(frozen=True, slots=True)
class Entry:
    """A declared or recorded bucket, identity or key.

    Attributes:
        origins: The regions whose sections declare the thing. Empty if it is declared at the top
            level, or if Rucket has added it for the canary, a backup or a copy.
        settings: The names of the managed settings.
        key_count: The declared number of access keys.
        key_ids: The access keys that the stack has created, oldest first.
        foreign_key_ids: Set while an unfinished `up` may have created keys. Those are the keys
            that are not listed here.
        is_new: Whether an unfinished `up` may have created the thing.
        is_shared: Whether the thing has replicated between the regions.
        inherits_erasure: Whether this is a copy that inherits `force_destroy` or `lifecycle`.
    """

    kind: Kind
    name: str
    origins: tuple[str, ...] = ()
    on_removal: OnRemoval = OnRemoval.DELETE
    settings: tuple[str, ...] = ()
    key_count: int = 0
    key_ids: tuple[str, ...] = ()
    foreign_key_ids: tuple[str, ...] | None = None
    is_new: bool = False
    is_shared: bool = False
    inherits_erasure: bool = False

    @property
    def thing(self) -> Thing:
        """The identity of the entry."""
        return thing(self.kind, self.name)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class RegionLedger:
    """What the stack manages in one region.

    Attributes:
        generation: Rises each time that a finished `up` saves the ledger.
        revoked: The users with the keys that the stack has deleted, and the other grants that it
            has removed, oldest first. A restore can bring them back.
        guards: The option `protect` or `retainOnDelete` that an item had as a resource of an
            earlier release, by title. No program can set these options again after a destroy.
    """

    generation: int = 0
    entries: tuple[Entry, ...] = ()
    revoked: tuple[Entry, ...] = ()
    guards: Mapping[str, str] = field(default_factory=dict)


Ledger = dict[str, RegionLedger]


def combined(entries: Iterable[Entry]) -> dict[Thing, Entry]:
    """Combine the entries that describe the same thing. The most careful removal applies."""
    found: dict[Thing, Entry] = {}
    for entry in entries:
        known = found.setdefault(entry.thing, entry)
        found[entry.thing] = replace(
            known,
            origins=tuple(sorted({*known.origins, *entry.origins})),
            on_removal=min(known.on_removal, entry.on_removal, key=list(OnRemoval).index),
            settings=tuple(sorted({*known.settings, *entry.settings})),
            key_count=max(known.key_count, entry.key_count),
            key_ids=tuple(dict.fromkeys((*known.key_ids, *entry.key_ids))),
            foreign_key_ids=(
                entry.foreign_key_ids if known.foreign_key_ids is None else known.foreign_key_ids
            ),
            is_new=known.is_new and entry.is_new,
            is_shared=known.is_shared or entry.is_shared,
        )
    return found


def merged(copies: Iterable[Ledger]) -> Ledger:
    """Return the newest generation of each region. Within a generation, entries only accumulate."""
    result: Ledger = {}
    for copy in copies:
        for name, part in copy.items():
            known = result.get(name)
            if known is None or part.generation > known.generation:
                result[name] = part
            elif part.generation == known.generation and part != known:
                entries = combined((*known.entries, *part.entries))
                guards = {**part.guards, **known.guards}
                result[name] = replace(known, entries=tuple(entries.values()), guards=guards)
    return result


def encode_entry(entry: Entry) -> dict[str, Any]:
    """Return an entry as JSON values, without the fields that have their defaults."""
    defaults = asdict(Entry(entry.kind, entry.name))
    fields = {key: value for key, value in asdict(entry).items() if value != defaults[key]}
    fields |= {"kind": entry.kind, "name": entry.name}
    return {key: _plain(value) for key, value in fields.items()}


def _plain(value: Any) -> Any:
    if isinstance(value, StrEnum):
        return value.value
    return list(value) if isinstance(value, tuple) else value


def decode_entry(document: Mapping[str, Any]) -> Entry:
    """Invert `encode_entry`."""
    fields: dict[str, Any] = {
        key: tuple(value) if isinstance(value, list) else value for key, value in document.items()
    }
    fields["kind"] = Kind(fields["kind"])
    fields["on_removal"] = OnRemoval(fields.get("on_removal", OnRemoval.DELETE))
    return Entry(**fields)


def encode(ledger: Ledger) -> dict[str, Any]:
    """Return the stored form of a ledger."""
    regions = {
        name: {
            "generation": part.generation,
            "entries": [encode_entry(entry) for entry in part.entries],
            "revoked": [encode_entry(entry) for entry in part.revoked],
            **({"guards": dict(part.guards)} if part.guards else {}),
        }
        for name, part in ledger.items()
    }
    return {"format_version": FORMAT_VERSION, "regions": regions}


def decode(document: Mapping[str, Any]) -> Ledger:
    """Parse a stored ledger. A missing or damaged copy is empty, because there are other copies.

    Raises:
        ResourceRefused: A later release has written the ledger.
    """
    version = document.get("format_version")
    if isinstance(version, int) and version > FORMAT_VERSION:
        raise ResourceRefused(
            f"The ledger on the nodes has format {version}, but this release reads only format "
            f"{FORMAT_VERSION}. Install the release that last ran `up`. Nothing was changed."
        )
    try:
        return {
            name: RegionLedger(
                int(part["generation"]),
                tuple(map(decode_entry, part["entries"])),
                tuple(map(decode_entry, part["revoked"])),
                dict(part.get("guards", {})),
            )
            for name, part in document["regions"].items()
        }
    except KeyError, TypeError, ValueError, AttributeError:
        return {}
