"""The results of an import."""

from __future__ import annotations

import enum
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.importer.destination import RefusedError
from rucket.model.errors import S3Error

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


@enum.unique
class Status(enum.StrEnum):
    """What happened to an item, or what would happen without ``--dry-run``."""

    CREATED = "created"
    UNCHANGED = "unchanged"
    SKIPPED = "skipped"
    """The item has no equivalent in Rucket, or had no effect even in MinIO."""

    CONFLICT = "conflict"
    """A different item with the same name already exists and was left unchanged."""

    FAILED = "failed"
    SURPLUS = "surplus"
    """Rucket has the item, but the export does not. Only a comparison reports this status."""


@dataclass
class Item:
    """A policy, group, user, key, bucket or bucket setting.

    Attributes:
        notes: The reason for the status, and any differences from the behavior on MinIO.
    """

    kind: str
    name: str
    status: Status = Status.CREATED
    notes: list[str] = field(default_factory=list)

    @property
    def is_imported(self) -> bool:
        """Whether the item exists at the destination. If so, dependent items can be imported."""
        return self.status in (Status.CREATED, Status.UNCHANGED)


class NotImportedError(Exception):
    """Ends the import of one item with a status and an explanation."""

    def __init__(self, status: Status, reason: str) -> None:
        super().__init__(reason)
        self.status = status


def conflict(difference: str) -> NotImportedError:
    """Returns the error for an existing item that differs from the export."""
    return NotImportedError(
        Status.CONFLICT,
        f"This item was not imported, because it already exists with {difference}. Delete the "
        "existing item or update it to match the export, and run the import again.",
    )


class Report:
    """Collects the results, and passes each result to `on_result` as soon as it is known."""

    def __init__(self, on_result: Callable[[Item], None]) -> None:
        self.items: list[Item] = []
        self._on_result = on_result

    @contextmanager
    def item(self, kind: str, name: str) -> Iterator[Item]:
        """Records the result of importing an item. Import errors are reported, not raised."""
        item = Item(kind, name)
        try:
            yield item
        except NotImportedError as error:
            item.status = error.status
            item.notes.append(str(error))
        except RefusedError as error:
            item.status = Status.FAILED
            item.notes.append(f"The server refused this item: {error}")
        except S3Error as error:
            item.status = Status.FAILED
            item.notes.append(f"Rucket does not accept this item: {error}")
        self.add(item)

    def skip(self, kind: str, name: str, reason: str) -> None:
        """Records an item that has no equivalent in Rucket."""
        self.add(Item(kind, name, Status.SKIPPED, [reason]))

    def add(self, item: Item) -> None:
        """Records a finished item."""
        self.items.append(item)
        self._on_result(item)
