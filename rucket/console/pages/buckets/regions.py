"""The form for a bucket's multi-region settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.console.pages.buckets.frame import redirect_after_save, render_setting
from rucket.console.revisions import require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_FIELDS: Final = ("home_region", "consistency", "reads", "conditional_writes")


def _path(page: Page) -> str:
    return f"/_geo/buckets/{page.params['bucket']}"


def _settings_text(placement: dict[str, Any]) -> str:
    return " ".join(placement[name] for name in _FIELDS)


async def show_regions(page: Page) -> Response:
    """Shows the bucket's multi-region settings."""
    placement = await page.api.admin("GET", _path(page))
    revision = revision_of(_settings_text(placement))
    return render_setting(page, "regions", "regions", placement=placement, revision=revision)


async def save_regions(page: Page) -> Response:
    """Saves the bucket's multi-region settings."""
    form = await page.form()
    stored = await page.api.admin("GET", _path(page))
    require_revision(_settings_text(stored), form.get("revision", ""))
    await page.api.admin("PUT", _path(page), json={name: form.get(name, "") for name in _FIELDS})
    return redirect_after_save(page, "regions", "Saved the region settings.")
