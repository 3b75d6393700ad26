"""Manages the service keys of the signed-in user, or of the user named in the query."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from rucket.console.page import FormError
from rucket.console.pages.identity.access_keys import render_secret
from rucket.console.pages.identity.kinds import attempt
from rucket.console.pages.identity.listing import PAGE_SIZE
from rucket.console.policy_text import submitted_policy
from rucket.console.revisions import fields_text, require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

PATH: Final = "/identity/service-keys"
_API: Final = "/_admin/v1/service-keys"
_FIELDS: Final = ("name", "description", "policy", "expiration")
_DAYS: Final = re.compile("[1-9][0-9]{0,3}")
_DAY_S: Final = 24 * 60 * 60


def _list_url(page: Page) -> str:
    return page.url(PATH, user=page.query.get("user"))


def _key_path(page: Page) -> str:
    key_id = page.query.get("key", "")
    if not key_id or "/" in key_id:
        raise FormError(
            "The URL does not identify a service key. Return to the list and choose a key."
        )
    return f"{_API}/{key_id}"


def _policy_text(key: dict[str, Any]) -> str:
    return json.dumps(key["policy"], indent=2, ensure_ascii=False) if key["policy"] else ""


async def list_keys(page: Page) -> Response:
    """Shows a page of service keys."""
    user, after = page.query.get("user", ""), page.query.get("after")
    listing = error = None
    if user or not page.user.is_federated:
        query = {"user": user or None, "after": after, "limit": PAGE_SIZE}
        listing, error = await attempt(page.api.admin("GET", _API, query=query))
    return page.render(
        "identity/service_keys.html",
        user=user,
        keys=listing["service_keys"] if listing else [],
        error=error,
        next_url=listing and listing["next"] and page.url(PATH, user=user, after=listing["next"]),
        first_url=_list_url(page) if after else "",
    )


async def show_form(page: Page) -> Response:
    """Shows the form for a new key, or for the key named in the query."""
    key = await page.api.admin("GET", _key_path(page)) if "key" in page.query else None
    text = _policy_text(key) if key else ""
    return page.render(
        "identity/service_key_form.html",
        user=page.query.get("user", ""),
        key=key,
        text=text,
        revision=revision_of(fields_text(key or {}, _FIELDS)),
    )


async def save_key(page: Page) -> Response:
    """Creates a key and shows its secret, or changes a key."""
    form = await page.form()
    fields: dict[str, Any] = {
        "name": form.get("name", "").strip(),
        "description": form.get("description", "").replace("\r\n", "\n"),
        "policy": None,
    }
    if (text := form.get("policy", "")).strip():
        fields["policy"] = json.loads(submitted_policy(text))
    expiry = form.get("expiry", "")
    if _DAYS.fullmatch(expiry):
        expires_s = page.now_ms // 1000 + int(expiry) * _DAY_S
        fields["expiration"] = datetime.fromtimestamp(expires_s, UTC).isoformat()
    elif expiry == "never":
        fields["expiration"] = None
    elif expiry != "unchanged":
        raise FormError("Choose when the key expires.")
    if "key" in page.query:
        stored = await page.api.admin("GET", _key_path(page))
        require_revision(fields_text(stored, _FIELDS), form.get("revision", ""))
        await page.api.admin("PATCH", _key_path(page), json=fields)
        return page.redirect(_list_url(page), toast="Saved the service key.")
    key = await page.api.admin("POST", _API, json={**fields, "user": page.query.get("user", "")})
    return render_secret(page, key["access_key_id"], key["secret_access_key"], _list_url(page))


async def set_key_status(page: Page) -> Response:
    """Disables or enables a key."""
    is_disabled = page.query.get("disabled") == "true"
    await page.api.admin("PATCH", _key_path(page), json={"disabled": is_disabled})
    toast = f"{'Disabled' if is_disabled else 'Enabled'} the service key."
    return page.redirect(_list_url(page), toast=toast)


async def delete_key(page: Page) -> Response:
    """Deletes a key."""
    await page.api.admin("DELETE", _key_path(page))
    return page.redirect(_list_url(page), toast="Deleted the service key.")
