"""The forms for a bucket's rate limits and compression."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.console.limit_forms import RATES
from rucket.console.pages.buckets.frame import if_allowed, redirect_after_save, render_setting
from rucket.console.pages.buckets.stored import ENCRYPTION
from rucket.console.revisions import require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


def _path(page: Page, setting: str) -> str:
    return f"/_admin/v1/buckets/{page.params['bucket']}/{setting}"


async def show_rates(page: Page) -> Response:
    """Shows the form for the rate limits."""
    rates = await RATES.load(page, _path(page, "rate-limits"))
    return render_setting(page, "rate-limits", "rate_limits", rates=rates)


async def save_rates(page: Page) -> Response:
    """Sets the rate limits."""
    await RATES.save(page, _path(page, "rate-limits"))
    return redirect_after_save(page, "rate-limits", "Saved the rate limits.")


def _choice_text(stored: dict[str, Any]) -> str:
    return f"{stored['algorithm']} {stored['compress_encrypted']}"


async def show_compression(page: Page) -> Response:
    """Shows the bucket's choice and the server's default."""
    stored = await page.api.admin("GET", _path(page, "compression"))
    revision = revision_of(_choice_text(stored))
    return render_setting(
        page,
        "compression",
        "compression",
        stored=stored,
        revision=revision,
        is_ineffective=await is_compression_ineffective(page),
    )


async def is_compression_ineffective(page: Page) -> bool:
    """Returns whether compression is on, but the default encryption exempts new objects from it."""
    stored = await if_allowed(page.api.admin("GET", _path(page, "compression")))
    if stored is None:
        return False
    choice = stored if stored["algorithm"] else stored["default"]
    if not (stored["algorithm"] == "zstd" or choice.get("enabled")):
        return False
    encryption = await if_allowed(ENCRYPTION.load(page))
    algorithm = "" if encryption is None else encryption.xml.findtext(".//SSEAlgorithm", "")
    if not algorithm:
        features = await page.api.admin("GET", "/_admin/v1/account/features")
        algorithm = "AES256" if features["encryption"]["on_by_default"] else ""
    return bool(algorithm) and not (algorithm == "AES256" and choice["compress_encrypted"])


async def save_compression(page: Page) -> Response:
    """Sets the bucket's choice, or makes the bucket follow the server's default."""
    form, path = await page.form(), _path(page, "compression")
    require_revision(_choice_text(await page.api.admin("GET", path)), form.get("revision", ""))
    algorithm = form.get("algorithm") or None
    is_requested = algorithm == "zstd" and bool(form.get("compress_encrypted"))
    choice = {"algorithm": algorithm, "compress_encrypted": is_requested}
    await page.api.admin("PUT", path, json=choice)
    return redirect_after_save(page, "compression", "Saved the compression.")
