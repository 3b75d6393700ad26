"""Locates the cause of a validation error in a document.

API errors keep AWS's wording, which often does not identify the field. A validator therefore raises
its API error from an `InvalidField`, which is shown to the author of a settings file or stack file.
"""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

from rucket.model.errors import S3Error

if TYPE_CHECKING:
    from collections.abc import Iterator


class InvalidField(ValueError):
    """A field of a document is invalid.

    Attributes:
        path: The field in the AWS CLI's JSON format, such as ``Rules[0].Expiration``.
        item: The invalid entry, if the field can have several entries.
    """

    def __init__(self, path: str, reason: str, item: str | None = None) -> None:
        super().__init__(path, reason)
        self.path = path
        self.reason = reason
        self.item = item

    def __str__(self) -> str:
        return f"{self.path}: {self.reason}" if self.path else self.reason

    def below(self, parent: str) -> InvalidField:
        """Returns the same error with a path that begins at an enclosing field."""
        separator = "." if parent and self.path and not self.path.startswith("[") else ""
        return InvalidField(parent + separator + self.path, self.reason, self.item)


def invalid_field_of(error: S3Error) -> InvalidField:
    """Returns the field that caused an API error. The default is the whole document."""
    cause = error.__cause__
    return cause if isinstance(cause, InvalidField) else InvalidField("", str(error))


@contextmanager
def within(path: str) -> Iterator[None]:
    """Attributes the API errors of a block to the field at `path`."""
    try:
        yield
    except S3Error as error:
        raise error from invalid_field_of(error).below(path)
