"""Manages the server's accounts, which the admin API calls users."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.page import FormError
from rucket.console.pages.identity.access_keys import render_secret
from rucket.console.pages.identity.kinds import EntityKind, attempt, entity_name
from rucket.console.pages.identity.listing import PAGE_SIZE
from rucket.console.revisions import fields_text, require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

ACCOUNT: Final = EntityKind(
    "Account", "Accounts", "building-2", "Separate tenants, each with its own buckets and users."
)
_API: Final = "/_admin/v1/users"
_FIELDS: Final = ("display_name", "email", "disabled")


def _segment(text: str) -> str:
    """Checks that a value from the query cannot select another admin route."""
    if not text or "/" in text:
        raise FormError("The URL is invalid. Return to the list of accounts and try again.")
    return text


def _path(page: Page) -> str:
    return f"{_API}/{_segment(entity_name(page))}"


async def list_accounts(page: Page) -> Response:
    """Shows a page of accounts."""
    search, after = page.query.get("search", "").strip(), page.query.get("after")
    query = {"search": search, "after": after, "limit": PAGE_SIZE}
    listing, error = await attempt(page.api.admin("GET", _API, query=query))
    marker = listing and listing["next"]
    return page.render(
        "identity/results.html" if page.is_htmx else "identity/list.html",
        kind=ACCOUNT,
        records=listing["users"] if listing else [],
        key="name",
        error=error,
        search=search,
        next_url=marker and page.url(ACCOUNT.path, search=search, after=marker),
        first_url=page.url(ACCOUNT.path, search=search) if after else "",
    )


async def create_account(page: Page) -> Response:
    """Creates an account and shows the secret of its first access key."""
    form = await page.form()
    fields = {name: form.get(name, "").strip() for name in ("name", "display_name", "email")}
    created = await page.api.admin("POST", _API, json=fields)
    done_url = ACCOUNT.url(page, created["name"])
    return render_secret(page, created["access_key_id"], created["secret_access_key"], done_url)


async def show_account(page: Page) -> Response:
    """Shows an account and its access keys."""
    account = await page.api.admin("GET", _path(page))
    return page.render(
        "identity/account.html",
        kind=ACCOUNT,
        name=account["name"],
        account=account,
        revision=revision_of(fields_text(account, _FIELDS)),
    )


async def save_account(page: Page) -> Response:
    """Saves an account's contact details, and enables or disables the account."""
    form = await page.form()
    fields = {name: form.get(name, "").strip() for name in ("display_name", "email")}
    stored = await page.api.admin("GET", _path(page))
    require_revision(fields_text(stored, _FIELDS), form.get("revision", ""))
    fields["display_name"] = fields["display_name"] or stored["name"]
    await page.api.admin(
        "PATCH", _path(page), json={**fields, "disabled": bool(form.get("disabled"))}
    )
    return page.redirect(ACCOUNT.url(page, entity_name(page)), toast="Saved the account.")


async def delete_account(page: Page) -> Response:
    """Deletes an account that owns no buckets."""
    await page.api.admin("DELETE", _path(page))
    return page.redirect(page.url(ACCOUNT.path), toast=f"Deleted the account {entity_name(page)}.")


async def create_key(page: Page) -> Response:
    """Creates an access key for an account's root user."""
    created = await page.api.admin("POST", f"{_path(page)}/access-keys", json={})
    done_url = ACCOUNT.url(page, entity_name(page))
    return render_secret(page, created["access_key_id"], created["secret_access_key"], done_url)


async def delete_key(page: Page) -> Response:
    """Deletes an access key that belongs to an account's root user."""
    key_id = _segment(page.query.get("key", ""))
    await page.api.admin("DELETE", f"{_path(page)}/access-keys/{key_id}")
    return page.redirect(ACCOUNT.url(page, entity_name(page)), toast="Deleted the access key.")
