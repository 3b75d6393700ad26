"""Finds out whether the engine is updating the stack or only removing its resources.

The provider protocol sends the same `Delete` request in both cases. However, an update checks what
the program declares before it deletes anything, and a destroy checks nothing. If the program has
lost its whole deployment, `DeletionGuard` recognizes the update. A state from an earlier release or
from a failed first `up` lacks that resource, so `rucketctl` also names its operation.
"""

from __future__ import annotations

import os
from contextlib import contextmanager
from enum import StrEnum
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

_OPERATION: Final = "RUCKET_OPERATION"


class Operation(StrEnum):
    """What `rucketctl` has started the engine for."""

    UPDATE = "update"
    DESTROY = "destroy"


class _Run:
    is_destroying = False


def start_run() -> None:
    """Record that the engine has started the provider, and has checked nothing yet."""
    _Run.is_destroying = os.environ.get(_OPERATION) != Operation.UPDATE


@contextmanager
def announced(operation: Operation) -> Iterator[None]:
    """Name the operation of the engines that start meanwhile."""
    os.environ[_OPERATION] = operation
    try:
        yield
    finally:
        del os.environ[_OPERATION]


def note_update() -> None:
    """Record that the engine has done something that a destroy never does."""
    _Run.is_destroying = False


def is_destroying() -> bool:
    """Whether the run declares nothing of Rucket's, as in `pulumi destroy`."""
    return _Run.is_destroying


def is_announced_destroy() -> bool:
    """Whether the run is `rucketctl down`, and therefore cannot be an update by mistake."""
    return os.environ.get(_OPERATION) == Operation.DESTROY
