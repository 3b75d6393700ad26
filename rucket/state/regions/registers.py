"""Last-writer-wins registers for buckets, configuration documents, users and access keys. No I/O.

A register holds the timestamp of the last update or deletion, so that changes can be merged in any
order. Registers are kept only in multi-region deployments. A missing register means that the item
has not changed since the region started keeping registers.

::

    REGISTERS   ordered(kind), ordered(name)               bucket, versioning, user …
                ordered(kind), ordered(bucket), name       document
                ordered(kind), ordered(bucket), owner id   removal
                ordered(kind), ordered(user), canonical id removal of a user
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

from rucket.model.records import Register
from rucket.ports.index import Table
from rucket.state.rows import REGISTER, ordered, prefix_end

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction


@enum.unique
class RegisterKind(enum.StrEnum):
    """The register types. The values are stored on disk."""

    BUCKET = "bucket"
    VERSIONING = "versioning"
    DOCUMENT = "document"
    USER = "user"
    ACCESS_KEY = "access-key"
    REMOVAL = "removal"
    """Records when each owner's bucket was deleted. Retained even if the name is reused."""

    USER_REMOVAL = "user-removal"
    """Records when a user was deleted, by canonical ID. Retained even if the name is reused."""

    PROTECTION = "protection"
    """Records when this region itself last enabled versioning or Object Lock. Never replicated."""

    USER_CLASH = "user-clash"
    """A user name conflict. Records the new name of the user that was created later."""

    CLASH = "clash"
    """A bucket name conflict between two regions. Records the new name of the losing bucket."""

    INCARNATIONS = "incarnations"
    """The creations of a bucket name (`rucket.state.buckets.incarnations`)."""


_CHANGES_MAX: Final = 1000
_ROWS_PER_SCAN: Final = 1000


def _row_key(kind: RegisterKind, name: str, document: str = "") -> bytes:
    return ordered(kind) + ordered(name) + document.encode()


def find_register(
    snapshot: Snapshot, kind: RegisterKind, name: str, document: str = ""
) -> Register | None:
    """Returns the register of an item, or None if no change was ever recorded."""
    value = snapshot.get(Table.REGISTERS, _row_key(kind, name, document))
    return None if value is None else REGISTER.decode(value)


def put_register(
    transaction: Transaction, kind: RegisterKind, name: str, register: Register, document: str = ""
) -> None:
    """Writes a register."""
    transaction.put(Table.REGISTERS, _row_key(kind, name, document), REGISTER.encode(register))


def delete_register(transaction: Transaction, kind: RegisterKind, name: str) -> None:
    """Removes a register."""
    transaction.delete(Table.REGISTERS, _row_key(kind, name))


def record_change(
    transaction: Transaction,
    region: str,
    hlc: int,
    register: tuple[RegisterKind, str] | tuple[RegisterKind, str, str],
    *,
    is_removed: bool = False,
) -> None:
    """Records the timestamp of a local change. Does nothing if there are no other regions."""
    if region:
        kind, name, *document = register
        put_register(transaction, kind, name, Register(hlc, is_removed), *document)


def recorded_changes(snapshot: Snapshot, kind: RegisterKind, name: str) -> dict[str, int]:
    """Returns the timestamps of all registers under a name.

    Depending on `kind`, the keys are document names, bucket owners or canonical user IDs.
    """
    prefix = _row_key(kind, name)
    rows = snapshot.scan(Table.REGISTERS, prefix, prefix_end(prefix), _CHANGES_MAX)
    return {key[len(prefix) :].decode(): REGISTER.decode(value).hlc for key, value in rows}


def delete_bucket_registers(transaction: Transaction, bucket_name: str) -> None:
    """Removes the registers for the settings of a deleted bucket."""
    transaction.delete(Table.REGISTERS, _row_key(RegisterKind.VERSIONING, bucket_name))
    prefix = _row_key(RegisterKind.DOCUMENT, bucket_name)
    stop = prefix_end(prefix)
    assert stop is not None, "the prefix ends in zero bytes, so it has an upper bound"
    transaction.delete_range(Table.REGISTERS, prefix, stop)


def delete_user_register(transaction: Transaction, name: str) -> None:
    """Removes the register of a renamed user."""
    transaction.delete(Table.REGISTERS, _row_key(RegisterKind.USER, name))


def registers_of(
    snapshot: Snapshot, kind: RegisterKind, after: str = ""
) -> list[tuple[str, Register]]:
    """Returns the next batch of registers with the given kind, sorted by name.

    The batch starts after the given name.
    """
    prefix = ordered(kind)
    start = prefix + ordered(after) + b"\xff" if after else prefix
    found = []
    for key, value in snapshot.scan(Table.REGISTERS, start, prefix_end(prefix), _ROWS_PER_SCAN):
        name = key[len(prefix) :].removesuffix(b"\0\0").replace(b"\0\xff", b"\0").decode()
        found.append((name, REGISTER.decode(value)))
    return found
