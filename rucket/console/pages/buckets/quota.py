"""The form for a bucket's quota."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final

from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import (
    if_allowed,
    redirect_after_save,
    render_setting,
    validate_whole_number,
)
from rucket.console.revisions import require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_UNITS: Final = {
    unit: 1024**power for power, unit in enumerate(("bytes", "KiB", "MiB", "GiB", "TiB", "PiB"))
}
_AMOUNT: Final = re.compile(r"[0-9]{1,19}(\.[0-9]{1,6})?")


def _path(page: Page) -> str:
    return f"/_admin/v1/buckets/{page.params['bucket']}/quota"


def _limits_text(quota: dict[str, Any]) -> str:
    return f"{quota['max_bytes']} {quota['max_objects']}"


async def show_quota(page: Page) -> Response:
    """Shows the limits and the usage. Only administrators get the form."""
    quota = await if_allowed(page.api.admin("GET", _path(page)))
    may_edit = quota is not None
    if quota is None:
        path = f"/_admin/v1/account/buckets/{page.params['bucket']}"
        quota = (await page.api.admin("GET", path))["quota"]
    size, unit = "", "GiB"
    if quota is not None and (limit := quota["max_bytes"]) is not None:
        # The form shows the exact limit, so that saving it again does not round it.
        unit = [name for name, factor in _UNITS.items() if limit % factor == 0][-1 if limit else 0]
        size = str(limit // _UNITS[unit])
    return render_setting(
        page,
        "quota",
        "quota",
        quota=quota,
        may_edit=may_edit,
        revision=quota and revision_of(_limits_text(quota)),
        size=size,
        unit=unit,
        units=[(name, name) for name in _UNITS],
    )


async def save_quota(page: Page) -> Response:
    """Sets the size limit and the object limit. An empty field means no limit."""
    form = await page.form()
    size, unit = form.get("size", "").strip(), form.get("unit", "")
    if size and not (_AMOUNT.fullmatch(size) and unit in _UNITS):
        raise FormError("The size limit must be a number such as 500 or 1.5.", "size")
    objects = validate_whole_number(form.get("objects", ""), "The object limit", field="objects")
    limits = {
        "max_bytes": int(Decimal(size) * _UNITS[unit]) if size else None,
        "max_objects": int(objects) if objects else None,
    }
    stored = await page.api.admin("GET", _path(page))
    require_revision(_limits_text(stored), form.get("revision", ""))
    await page.api.admin("PUT", _path(page), json=limits)
    return redirect_after_save(
        page, "quota", "Saved the quota." if size or objects else "Removed the quota."
    )
