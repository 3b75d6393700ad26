"""The Jinja environment. All values are escaped, and an undefined name is an error."""

from __future__ import annotations

import json
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final

import jinja2
from markupsafe import Markup

from rucket.console import formatting

_DIRECTORY: Final = Path(__file__).parent
_PAGE: Final[ContextVar[Any]] = ContextVar("page")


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
