"""The file that binds a data directory to a database, and records the newest mark seen there."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.database.completeness import require_all_rows
from rucket.database.rollback_detection import require_active
from rucket.model.errors import ConfigurationError
from rucket.model.rotating_key import accepted_keys
from rucket.ports.database import DATABASE_FORMAT_VERSION, Mark, Status
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from rucket.ports.database import Database, Head
    from rucket.ports.disk import Disk
    from rucket.ports.random import Random

ID_SIZE_BYTES: Final = 16

CANCEL_ADVICE: Final = (
    "If you were moving the metadata into the database, it is still in `embedded-*` in the data "
    "directory. Run `rucket database move-out` on each node to cancel the move"
)

_FORMAT: Final = DocumentFormat[Mark](
    DATABASE_FORMAT_VERSION,
    "database",
    lambda mark: (
        mark._asdict() | {"cluster_id": mark.cluster_id.hex(), "term_id": mark.term_id.hex()}
    ),
    lambda content: Mark(
        bytes.fromhex(content["cluster_id"]),
        int(content["term"]),
        bytes.fromhex(content["term_id"]),
        int(content["position"]),
    ),
)


def read_binding(disk: Disk, path: str) -> Mark | None:
    """Returns the recorded mark, or None if the directory is not bound to a database.

    Raises:
        CorruptionError, UnknownFormatError: The file is corrupt or has an unknown format.
    """
    try:
        return _FORMAT.read(disk, path)
    except FileNotFoundError:
        return None


def write_binding(disk: Disk, path: str, mark: Mark) -> None:
    """Atomically records a mark. The file is durable on return."""
    _FORMAT.write(disk, path, mark)


def check_database(database: Database, owner: bytes, bound: Mark | None) -> Head | None:
    """Checks that a node may use a database, without writing. Returns None if it has no tables.

    Raises:
        ConfigurationError, RolledBackError: The node must not start.
    """
    head = database.check()
    if head is not None:
        require_owner(head, owner)
        require_active(head, (bound or head.mark).cluster_id)
        require_all_rows(database)
    elif bound is not None:
        raise ConfigurationError(
            "the database at database.url has no Rucket tables, but this data directory belongs "
            "to an existing cluster. Correct the URL, or restore the database"
            + ("" if bound.term else f". {CANCEL_ADVICE}")
        )
    return head


def join_database(database: Database, owner: bytes, random: Random, *, has_blobs: bool) -> Mark:
    """Creates the tables if necessary, and returns the mark for an unbound directory.

    Raises:
        ConfigurationError, RolledBackError: The node must not start.
    """
    head = check_database(database, owner, None)
    if has_blobs and (head is None or not head.mark.position):
        raise ConfigurationError(
            "this node stores blobs, but the database at database.url has no metadata, so the "
            "blobs would be deleted. Correct the URL, or use empty devices"
        )
    head = head or database.create(random.token_bytes(ID_SIZE_BYTES), owner, Status.ACTIVE)
    require_owner(head, owner)
    require_active(head, head.mark.cluster_id)
    return database.confirm() if head.mark.term else head.mark


def require_owner(head: Head, owner: bytes) -> None:
    """Raises ConfigurationError if a cluster with another secret created the tables."""
    if head.owner not in accepted_keys(owner):
        raise ConfigurationError(
            "the tables at database.url belong to another cluster, which has a different "
            "cluster.secret. Give each cluster its own database or schema. If that cluster has "
            "been deleted, drop its tables. If you are changing the secret, list both secrets in "
            "cluster.active_secrets"
        )
