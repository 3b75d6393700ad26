"""Lists the limits of all tenants, and edits the limits of users and accounts."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from rucket.console.api import ApiError
from rucket.console.limit_forms import QUOTA, RATES
from rucket.console.page import FormError

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from starlette.responses import Response

    from rucket.console.page import Page

PATH: Final = "/operations/limits"

_ROW_COUNT_MAX: Final = 500
_PAGE_COUNT_MAX: Final = 100


async def _if_allowed(request: Awaitable[dict[str, Any]]) -> dict[str, Any] | None:
    try:
        return await request
    except ApiError as error:
        if error.code != "AccessDenied":
            raise
        return None


async def _listing(page: Page, path: str, key: str) -> dict[str, Any]:
    rows: list[dict[str, Any]] = []
    after = ""
    for _ in range(_PAGE_COUNT_MAX):
        response = await page.api.admin("GET", f"/_admin/v1/{path}", query={"after": after})
        rows += response[key]
        if not (after := response["next"]) or len(rows) > _ROW_COUNT_MAX:
            break
    rows.sort(key=lambda row: (row.get("scope"), row.get("name"), row.get("account")))
    return {"rows": rows[:_ROW_COUNT_MAX], "is_cut": bool(after) or len(rows) > _ROW_COUNT_MAX}


async def show_limits(page: Page) -> Response:
    """Shows all rate limits and account quotas."""
    return page.render(
        "operations/limits.html",
        rates=await _listing(page, "rate-limits", "rate_limits"),
        quotas=await _if_allowed(_listing(page, "account-quotas", "quotas")),
    )


async def list_reached(page: Page) -> Response:
    """Shows who has recently been limited."""
    reached = await page.api.admin("GET", "/_admin/v1/reached-limits")
    return page.render("operations/reached_limits.html", reached=reached, labels=RATES.labels)


def _forms(name: str) -> dict[str, str]:
    """Returns the API path of each form for an account, or for an IAM user ``ACCOUNT/NAME``."""
    match name.split("/"):
        case [account] if account:
            return {
                "quota": f"/_admin/v1/accounts/{account}/quota",
                "account": f"/_admin/v1/accounts/{account}/rate-limits",
                "user": f"/_admin/v1/users/{account}/rate-limits",
            }
        case [account, user] if account and user:
            return {"user": f"/_admin/v1/accounts/{account}/users/{user}/rate-limits"}
        case _:
            raise FormError(
                "Enter the name of an account, or ACCOUNT/NAME for an IAM user.", "name"
            )


async def choose_tenant(page: Page) -> Response:
    """Opens the forms of an account, or else of an IAM user of the signed-in account."""
    name = (await page.form()).get("name", "").strip().strip("/")
    for candidate in [name] if "/" in name else [name, f"{page.user.account_id}/{name}"]:
        try:
            await _if_allowed(page.api.admin("GET", _forms(candidate)["user"]))
        except ApiError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
        else:
            return page.redirect(page.url(f"{PATH}/edit", name=candidate))
    raise FormError(f"There is no account or user named {name}. Check the spelling.", "name")


async def show_tenant(page: Page) -> Response:
    """Shows the forms of an account or an IAM user."""
    name = page.query.get("name", "").strip()
    forms = {
        key: await _if_allowed((QUOTA if key == "quota" else RATES).load(page, path))
        for key, path in _forms(name).items()
    }
    return page.render("operations/tenant_limits.html", name=name, forms=forms)


async def save_tenant(page: Page) -> Response:
    """Stores one form of an account or an IAM user."""
    name, key = page.query.get("name", ""), page.query.get("form", "")
    if (path := _forms(name).get(key)) is None:
        raise FormError("The URL is invalid. Return to the list of limits and try again.")
    await (QUOTA if key == "quota" else RATES).save(page, path)
    return page.redirect(page.url(f"{PATH}/edit", name=name), toast="Saved the limits.")
