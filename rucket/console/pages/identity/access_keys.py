"""Manages the access keys of IAM users."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.console.pages.identity.kinds import USER, all_records, attempt, entity_name

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.identity.kinds import Record


async def keys_of(page: Page, name: str) -> list[Record]:
    """Returns a user's access keys. A key has ``LastUsed`` only if the requester may read it."""
    keys = await all_records(page, "ListAccessKeys", "AccessKeyMetadata", UserName=name)
    for key in keys:
        last_used, _ = await attempt(
            page.api.iam("GetAccessKeyLastUsed", AccessKeyId=key["AccessKeyId"])
        )
        if last_used is not None:
            key["LastUsed"] = last_used.findtext(".//LastUsedDate", "")
    return keys


def render_secret(page: Page, key_id: str, secret: str, done_url: str) -> Response:
    """Shows a new secret in the response to the request that created it, and nowhere else."""
    return page.render("identity/secret.html", key_id=key_id, secret=secret, done_url=done_url)


def show_secret(page: Page, created: Element, name: str) -> Response:
    """Shows the result of CreateAccessKey."""
    key_id, secret = (
        created.findtext(f".//{tag}", "") for tag in ("AccessKeyId", "SecretAccessKey")
    )
    return render_secret(page, key_id, secret, USER.url(page, name))


async def create_key(page: Page) -> Response:
    """Creates an access key."""
    name = entity_name(page)
    return show_secret(page, await page.api.iam("CreateAccessKey", UserName=name), name)


async def set_key_status(page: Page) -> Response:
    """Activates or deactivates an access key."""
    name, status = entity_name(page), page.query.get("status", "")
    key_id = page.query.get("key", "")
    await page.api.iam("UpdateAccessKey", UserName=name, AccessKeyId=key_id, Status=status)
    return page.redirect(USER.url(page, name), toast=f"The access key is now {status.lower()}.")


async def delete_key(page: Page) -> Response:
    """Deletes an access key."""
    name = entity_name(page)
    await page.api.iam("DeleteAccessKey", UserName=name, AccessKeyId=page.query.get("key", ""))
    return page.redirect(USER.url(page, name), toast="Deleted the access key.")
