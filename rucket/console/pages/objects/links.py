"""Lists and withdraws the share links that the signed-in user has created."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.formatting import format_key

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

PATH: Final = "/share-links"


async def list_links(page: Page) -> Response:
    """Shows a page of links."""
    after = page.query.get("after")
    listing = (await page.api.s3("GET", query={"x-rucket-share": "", "after": after})).json
    return page.render(
        "objects/links.html",
        links=listing["links"],
        label=format_key,
        next_url=listing["next"] and page.url(PATH, after=listing["next"]),
        first_url=after and page.url(PATH),
    )


async def withdraw_link(page: Page) -> Response:
    """Ends a link."""
    await page.api.s3("DELETE", query={"x-rucket-share": "", "id": page.query.get("id", "")})
    return page.redirect(page.url(PATH), toast="The link was withdrawn.")
