"""The form for a bucket's public access block."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.console.pages.buckets.effects import PUBLIC_ACCESS_OPTIONS, enabled_blocks
from rucket.console.pages.buckets.frame import redirect_after_save, render_setting
from rucket.console.pages.buckets.stored import PUBLIC_ACCESS
from rucket.console.pages.buckets.xml_text import leaf, node, serialize

if TYPE_CHECKING:
    from collections.abc import Collection

    from starlette.responses import Response

    from rucket.console.page import Page


async def show_block(page: Page) -> Response:
    """Shows the four options. A bucket without a block has none of them."""
    stored = await PUBLIC_ACCESS.load(page)
    return render_setting(
        page,
        "public-access",
        "public_access",
        revision=stored.revision,
        options=PUBLIC_ACCESS_OPTIONS,
        enabled=enabled_blocks(stored.xml),
    )


async def save_block(page: Page) -> Response:
    """Stores all four options."""
    form = await page.form()
    stored = await PUBLIC_ACCESS.load_unchanged(page, form.get("revision", ""))
    await stored.replace(page, block_document([it for it in PUBLIC_ACCESS_OPTIONS if form.get(it)]))
    return redirect_after_save(page, "public-access", "Saved the public access block.")


def block_document(enabled: Collection[str]) -> str:
    """Returns a public access block that turns on only the given options."""
    options = (leaf(name, str(name in enabled).lower()) for name in PUBLIC_ACCESS_OPTIONS)
    return serialize(node(PUBLIC_ACCESS.root, *options))
