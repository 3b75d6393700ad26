"""Changes the tags, metadata and locks of an object."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.console.confirmation import Confirmation, require_confirmation
from rucket.console.formatting import format_plural, to_datetime
from rucket.console.inputs import parse_tag
from rucket.console.page import FormError
from rucket.console.pages.objects.locations import ObjectLocation
from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

CONTENT_HEADERS: Final = {
    "content-type": "Content type",
    "cache-control": "Cache control",
    "content-disposition": "Content disposition",
    "content-encoding": "Content encoding",
    "content-language": "Content language",
    "expires": "Expires",
    "x-amz-website-redirect-location": "Website redirect",
}
_DAYS_PER_YEAR: Final = 365.25
_INPUT_FIELD_TRANSLATION: Final = str.maketrans("\0", "\ufffd", "\r\n")
"""Mimics an HTML input field, which replaces null characters and drops line breaks."""


async def save_tags(page: Page) -> Response:
    """Replaces a version's tags, unless the object has changed since the form was shown."""
    location = ObjectLocation(page)
    await _require_unchanged(page, location, "the tags were")
    query = {"tagging": "", "versionId": location.version}
    stored = (await page.api.s3("GET", location.bucket, location.key, query=query)).xml
    unchanged = [(tag.findtext("Key"), tag.findtext("Value", "")) for tag in stored.iter("Tag")]
    pairs = [it if it in unchanged else parse_tag(*it, "") for it in (await _pairs(page)).items()]
    tags = "".join(
        f"<Tag><Key>{escape(name)}</Key><Value>{escape(value)}</Value></Tag>"
        for name, value in pairs
    )
    await _put(page, location, "tagging", f"<Tagging><TagSet>{tags}</TagSet></Tagging>")
    return page.redirect(location.object_url(), toast="The tags were saved.")


async def _require_unchanged(page: Page, location: ObjectLocation, subject: str) -> None:
    if (await _stored_metadata(page, location))["revision"] != (await page.form()).get("revision"):
        raise FormError(
            f"The object has changed since you opened this page, so {subject} not saved. "
            "Reload the page and repeat your change."
        )


async def save_metadata(page: Page) -> Response:
    """Replaces a version's metadata, unless the object has changed since the form was shown."""
    location, form = ObjectLocation(page), await page.form()
    stored = (await _stored_metadata(page, location))["user_metadata"]
    # A value that was not edited is taken from the object, because the field may have changed it.
    user_metadata = {
        name.strip(): stored[name]
        if name in stored and stored[name].translate(_INPUT_FIELD_TRANSLATION) == value
        else value
        for name, value in (await _pairs(page)).items()
    }
    document = {
        "revision": form.get("revision", ""),
        "content_headers": {name: form.get(name, "") for name in CONTENT_HEADERS},
        "user_metadata": user_metadata,
    }
    query, body = (
        {"x-rucket-metadata": "", "versionId": location.version},
        msgspec.json.encode(document),
    )
    await page.api.s3("PUT", location.bucket, location.key, query=query, body=body)
    return page.redirect(location.object_url(), toast="The metadata was saved.")


async def save_retention(page: Page) -> Response:
    """Sets or removes the retention of a version."""
    location, form = ObjectLocation(page), await page.form()
    content = ""
    if mode := form.get("mode", ""):
        try:
            until = datetime.fromisoformat(form.get("until", "")).replace(tzinfo=UTC)
        except ValueError:
            raise FormError(
                "Enter the date and time at which the retention ends.", "until"
            ) from None
        if mode.strip().upper() == "COMPLIANCE":
            require_confirmation(page, _compliance_question(page, until))
        date = until.isoformat().replace("+00:00", "Z")
        content = f"<Mode>{escape(mode)}</Mode><RetainUntilDate>{date}</RetainUntilDate>"
    await _require_unchanged(page, location, "the retention was")
    headers = {"x-amz-bypass-governance-retention": "true"} if form.get("bypass", "") else {}
    await _put(page, location, "retention", f"<Retention>{content}</Retention>", headers)
    return page.redirect(_origin(page, location), toast="The retention was saved.")


def _compliance_question(page: Page, until: datetime) -> Confirmation:
    """States the period as well as the date, so that a mistyped year stands out."""
    days = (until - to_datetime(page.now_ms)) / timedelta(days=1)
    if days <= 0:
        raise FormError("The retention must end in the future. Enter a later date.", "until")
    if days >= 2 * _DAYS_PER_YEAR:
        period = format_plural(round(days / _DAYS_PER_YEAR), "year")
    else:
        period = format_plural(round(days), "day") if days >= 1 else "less than a day"
    text = (
        f"This version cannot be deleted until {until:%Y-%m-%d %H:%M} UTC. Nobody can shorten or "
        "remove a compliance retention, not even the root user."
    )
    return Confirmation(f"Lock this version for {period}?", text, "Lock version")


async def save_legal_hold(page: Page) -> Response:
    """Places or releases a legal hold."""
    location, status = ObjectLocation(page), page.query.get("status", "")
    document = f"<LegalHold><Status>{escape(status)}</Status></LegalHold>"
    await _put(page, location, "legal-hold", document)
    verb = "placed" if status == "ON" else "released"
    return page.redirect(_origin(page, location), toast=f"The legal hold was {verb}.")


async def _stored_metadata(page: Page, location: ObjectLocation) -> Any:
    query = {"x-rucket-metadata": "", "versionId": location.version}
    return (await page.api.s3("GET", location.bucket, location.key, query=query)).json


def _origin(page: Page, location: ObjectLocation) -> str:
    """Returns the URL to redirect to after a change to an object's retention or legal hold.

    The submitted form always specifies a version. If the user was viewing the current version, the
    ``current`` query parameter is set, and the returned URL omits the version ID.
    """
    return location.object_url(version=None if page.query.get("current") else location.version)


async def _put(
    page: Page,
    location: ObjectLocation,
    subresource: str,
    document: str,
    headers: dict[str, str] | None = None,
) -> None:
    query = {subresource: "", "versionId": location.version}
    await page.api.s3(
        "PUT",
        location.bucket,
        location.key,
        query=query,
        headers=headers or {},
        body=document.encode(),
    )


async def _pairs(page: Page) -> dict[str, str]:
    form, pairs = await page.form(), {}
    for name, value in zip(form.getlist("name"), form.getlist("value"), strict=False):
        if not name and value:
            raise FormError(f'The value "{value}" has no name. Enter a name or remove the row.')
        if name in pairs:
            raise FormError(f'The name "{name}" is used twice. Remove one of the rows.')
        if name:
            pairs[name] = value
    return pairs
