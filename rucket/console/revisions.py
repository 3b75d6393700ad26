"""Prevents a form from overwriting a change that was made after the form was shown.

The APIs have no conditional writes for settings, so two saves in the same instant can still race.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any

from rucket.console.page import FormError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping


def fields_text(stored: Mapping[str, Any], names: Iterable[str]) -> str:
    """Returns the text whose revision covers every stored field that a form replaces."""
    return ascii([stored.get(name) for name in names])


def revision_of(text: str) -> str:
    """Returns the digest of a stored value. A form sends the digest back in a hidden field."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def require_revision(text: str, revision: str) -> None:
    """Checks that a stored value is still the one that the form showed.

    Raises:
        FormError: The value has changed.
    """
    if revision_of(text) != revision:
        raise FormError(
            "This setting has changed since you opened the page, so nothing was saved. "
            "Copy your changes, reload the page, and apply them again."
        )
