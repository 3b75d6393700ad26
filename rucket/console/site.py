"""The objects shared by all console requests."""

from __future__ import annotations

import json
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

import jinja2
from markupsafe import Markup

from rucket.console import formatting
from rucket.console.assets import Assets
from rucket.console.cookies import Cookies
from rucket.console.throttle import SignInThrottle

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.console.navigation import NavItem
    from rucket.console.options import ConsoleOptions


_DIRECTORY: Final = Path(__file__).parent
_PAGE: Final[ContextVar[Any]] = ContextVar("page")


class Site:
    """The shared state of a console process.

    Attributes:
        prefix: the path below which the console is served, or an empty string.
    """

    def __init__(self, options: ConsoleOptions, navigation: Sequence[NavItem]) -> None:
        self.options = options
        self.navigation = navigation
        self.prefix = urlsplit(options.public_url).path
        self.assets = Assets()
        self.templates = Templates()
        self.cookies = Cookies(options, self.prefix)
        self.throttle = SignInThrottle(options.clock)


class _CurrentPage:
    """A proxy for the page that is being rendered, so that imported macros can use it too."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(_PAGE.get(), name)


class Templates:
    """Renders the files in the ``templates`` directory."""

    def __init__(self) -> None:
        environment = self._environment = jinja2.Environment(
            loader=jinja2.FileSystemLoader(_DIRECTORY / "templates"),
            autoescape=True,
            undefined=jinja2.StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        environment.filters.update(
            bytes=formatting.format_bytes,
            number=formatting.format_number,
            duration=formatting.format_duration,
            plural=formatting.format_plural,
            datetime=formatting.to_datetime,
        )
        icons = json.loads((_DIRECTORY / "icons.json").read_bytes())
        environment.globals.update(
            icons={name: Markup(svg) for name, svg in icons.items()},  # noqa: S704 - our own file
            page=_CurrentPage(),
            url=lambda path, /, **query: _PAGE.get().url(path, **query),
            static=lambda name: _PAGE.get().static(name),
        )
        environment.globals["ui"] = environment.get_template("ui.html").module

    def render(self, page: object, name: str, context: dict[str, object]) -> str:
        """Renders a template, in which `page` is available as a global."""
        token = _PAGE.set(page)
        try:
            return self._environment.get_template(name).render(context)
        finally:
            _PAGE.reset(token)
