"""The navigation and error handling shared by all bucket settings pages."""

from __future__ import annotations

from functools import wraps
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from rucket.console.access import SETTING_CHANGES
from rucket.console.api import ApiError
from rucket.console.page import FormError

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.sections import Handler

GROUPS: Final = {
    "Data": {
        "versioning": "Versioning",
        "lock": "Object Lock",
        "lifecycle": "Lifecycle",
        "quota": "Quota",
        "rate-limits": "Rate limits",
        "compression": "Compression",
        "encryption": "Encryption",
        "tags": "Tags",
    },
    "Access": {
        "policy": "Policy",
        "cors": "CORS",
        "public-access": "Public access block",
        "ownership": "Object ownership",
        "acl": "ACL",
    },
    "Integrations": {
        "notifications": "Notifications",
        "replication": "Replication",
        "website": "Website",
        "logging": "Access logs",
    },
    "Bucket": {"regions": "Regions", "delete": "Delete bucket"},
}
"""The settings page titles, keyed by path segment and grouped as in the navigation."""

TITLES: Final = {name: title for group in GROUPS.values() for name, title in group.items()}
_DIGITS_MAX: Final = 18


def render_setting(
    page: Page, setting: str, template: str, status: int = 200, **context: Any
) -> Response:
    """Renders a bucket settings page, including the navigation menu."""
    bucket = page.params["bucket"]
    return page.render(
        f"buckets/{template}.html",
        status=status,
        bucket=bucket,
        setting=setting,
        title=TITLES[setting],
        groups=GROUPS,
        may_save=template == "denied" or page.may(SETTING_CHANGES[setting]),
        here=f"/buckets/{bucket}/settings/{setting}",
        **context,
    )


def with_settings_layout(setting: str, handler: Handler) -> Handler:
    """Keeps the navigation visible when the user is not allowed to read a setting."""

    @wraps(handler)
    async def show(page: Page) -> Response:
        try:
            return await handler(page)
        except ApiError as error:
            if error.code != "AccessDenied":
                raise
            return render_setting(page, setting, "denied", HTTPStatus.FORBIDDEN, error=error)

    return show


def redirect_after_save(page: Page, setting: str, toast: str) -> Response:
    """Redirects back to a settings page after a change has been saved."""
    path = f"/buckets/{page.params['bucket']}/settings/{setting}"
    return page.redirect(page.url(path), toast=toast)


async def if_allowed(request: Awaitable[Any]) -> Any:
    """Returns the result of an API call, or None if access is denied."""
    try:
        return await request
    except ApiError as error:
        if error.code != "AccessDenied":
            raise
        return None


def validate_whole_number(
    text: str, label: str, minimum: int = 0, maximum: int | None = None, field: str = ""
) -> str:
    """Validates a form field that is either empty or a whole number.

    Raises:
        FormError: The text is not a number, or is outside the range.
    """
    text = text.strip()
    is_number = text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX
    if text and not (is_number and int(text) >= minimum):
        raise FormError(f"{label} must be a whole number of at least {minimum}.", field)
    if text and maximum is not None and int(text) > maximum:
        raise FormError(f"{label} must be at most {maximum:,}.", field)
    return text
