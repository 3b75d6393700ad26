"""Finds out whether the engine is updating the stack or only removing its resources.

The provider protocol sends the same `Delete` request in both cases. However, an update checks the
resources that the program declares before it deletes any others, and a destroy checks nothing.
"""

from __future__ import annotations

import os
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

_UPDATING: Final = "RUCKET_IS_UPDATING"


class _Run:
    is_destroying = False


def start_run() -> None:
    """Record that the engine has started the provider, and has checked nothing yet."""
    _Run.is_destroying = _UPDATING not in os.environ


@contextmanager
def as_update() -> Iterator[None]:
    """Mark the engines that start meanwhile, whose program may have lost its whole deployment."""
    os.environ[_UPDATING] = "yes"
    try:
        yield
    finally:
        del os.environ[_UPDATING]


def note_declaration() -> None:
    """Record that the engine has checked a resource which the program declares."""
    _Run.is_destroying = False


def is_destroying() -> bool:
    """Whether the run declares nothing of Rucket's, as in `pulumi destroy`."""
    return _Run.is_destroying
