"""How an area of the console declares its routes and its navigation entries."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.console.navigation import NavItem

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from starlette.responses import Response

    from rucket.console.page import Page

    Handler = Callable[[Page], Awaitable[Response]]

__all__ = ["NavItem", "PageRoute", "Section", "delete", "get", "post", "put"]


@dataclass(frozen=True, slots=True)
class PageRoute:
    """A console route.

    Attributes:
        path: a Starlette path template.
        is_public: whether the route works without a session.
        actions: the `Section.actions` of the route's section.
    """

    method: str
    path: str
    handler: Handler
    is_public: bool = False
    actions: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Section:
    """The routes and navigation entries for one area of the console.

    Attributes:
        actions: The actions that the area's pages check with `Page.may` before they offer them.
    """

    routes: Sequence[PageRoute]
    navigation: Sequence[NavItem] = ()
    actions: Sequence[str] = ()


def get(path: str, handler: Handler) -> PageRoute:
    """Declares a GET route, whose handler must not change any state."""
    return PageRoute("GET", path, handler)


def post(path: str, handler: Handler) -> PageRoute:
    """Declares a POST route, which requires the CSRF token."""
    return PageRoute("POST", path, handler)


def put(path: str, handler: Handler) -> PageRoute:
    """Declares a PUT route, which requires the CSRF token."""
    return PageRoute("PUT", path, handler)


def delete(path: str, handler: Handler) -> PageRoute:
    """Declares a DELETE route, which requires the CSRF token."""
    return PageRoute("DELETE", path, handler)
