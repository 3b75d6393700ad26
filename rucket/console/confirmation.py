"""Asks the user before a dangerous change is stored.

A handler describes the change that it has parsed. The browser shows that description, and repeats
the request with the description's digest. A confirmation therefore covers only the effect that the
user has read.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.console.revisions import revision_of

if TYPE_CHECKING:
    from rucket.console.page import Page


class Confirmation(NamedTuple):
    """The question, the effect of the change, and the label of the button that accepts it."""

    title: str
    text: str
    label: str

    @property
    def token(self) -> str:
        """The value of the ``X-Rucket-Confirmed`` header that accepts this change."""
        return revision_of(ascii(self))


class ConfirmationRequiredError(Exception):
    """The request has changed nothing, because the user must confirm it first."""

    def __init__(self, confirmation: Confirmation) -> None:
        super().__init__(confirmation.title)
        self.confirmation = confirmation


def require_confirmation(page: Page, confirmation: Confirmation | None) -> None:
    """Checks that the user has accepted a change. None stands for a harmless change.

    Raises:
        ConfirmationRequiredError: The user has not accepted exactly this change.
    """
    if confirmation and page.request.headers.get("x-rucket-confirmed") != confirmation.token:
        raise ConfirmationRequiredError(confirmation)
