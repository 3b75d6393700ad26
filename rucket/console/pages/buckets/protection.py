"""The forms for versioning and Object Lock."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import (
    if_allowed,
    redirect_after_save,
    render_setting,
    validate_whole_number,
)
from rucket.console.pages.buckets.stored import OBJECT_LOCK, VERSIONING, StoredConfiguration
from rucket.console.pages.buckets.xml_text import leaf, node, serialize
from rucket.validation.configurations import RETENTION_DAYS_MAX, RETENTION_YEARS_MAX

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


def versioning_document(status: str) -> str:
    """Returns the document that enables or suspends versioning."""
    return serialize(node(VERSIONING.root, leaf("Status", status)))


async def show_versioning(page: Page) -> Response:
    """Shows the versioning state."""
    state = (await VERSIONING.load(page)).xml.findtext("Status", "")
    lock = await if_allowed(OBJECT_LOCK.load(page))
    is_locked = lock is not None and lock.reply is not None
    return render_setting(page, "versioning", "versioning", state=state, is_locked=is_locked)


async def save_versioning(page: Page) -> Response:
    """Enables or suspends versioning."""
    status = (await page.form()).get("status", "")
    if status not in ("Enabled", "Suspended"):
        raise FormError("Choose whether to enable or suspend versioning.")
    await StoredConfiguration(VERSIONING, None).replace(page, versioning_document(status))
    return redirect_after_save(page, "versioning", f"Versioning is {status.lower()}.")


async def show_lock(page: Page) -> Response:
    """Shows the Object Lock configuration."""
    stored = await OBJECT_LOCK.load(page)
    versioning = await if_allowed(VERSIONING.load(page))
    years = stored.xml.findtext("Rule/DefaultRetention/Years")
    return render_setting(
        page,
        "lock",
        "lock",
        revision=stored.revision,
        is_enabled=stored.reply is not None,
        needs_versioning=versioning is not None and versioning.xml.findtext("Status") != "Enabled",
        mode=stored.xml.findtext("Rule/DefaultRetention/Mode", ""),
        period=years or stored.xml.findtext("Rule/DefaultRetention/Days", ""),
        unit="Years" if years else "Days",
    )


async def save_lock(page: Page) -> Response:
    """Enables Object Lock and sets the default retention."""
    form = await page.form()
    stored = await OBJECT_LOCK.load_unchanged(page, form.get("revision", ""))
    rule = None
    if mode := form.get("mode", ""):
        unit = "Years" if form.get("unit") == "Years" else "Days"
        period = validate_whole_number(
            form.get("period", ""),
            f"The retention period in {unit.lower()}",
            minimum=1,
            maximum=RETENTION_YEARS_MAX if unit == "Years" else RETENTION_DAYS_MAX,
            field="period",
        )
        if not period:
            raise FormError("Enter the retention period.", "period")
        rule = node("Rule", node("DefaultRetention", leaf("Mode", mode), leaf(unit, period)))
    document = node(OBJECT_LOCK.root, leaf("ObjectLockEnabled", "Enabled"), rule)
    await stored.replace(page, serialize(document))
    return redirect_after_save(page, "lock", "Saved the Object Lock settings.")
