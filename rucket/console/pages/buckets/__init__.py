"""The bucket list, and the overview and settings of each bucket."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.access import SETTING_CHANGES
from rucket.console.pages.buckets import (
    cors,
    documents,
    lifecycle,
    limits,
    listing,
    notifications,
    overview,
    policy,
    protection,
    public_access,
    quota,
    regions,
    tags,
)
from rucket.console.pages.buckets.frame import with_settings_layout
from rucket.console.sections import NavItem, Section, get, post

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_SETTINGS: Final = "/buckets/{bucket}/settings"
_FORMS: Final = {
    "versioning": (protection.show_versioning, protection.save_versioning),
    "lock": (protection.show_lock, protection.save_lock),
    "tags": (tags.show_tags, tags.save_tags),
    "quota": (quota.show_quota, quota.save_quota),
    "rate-limits": (limits.show_rates, limits.save_rates),
    "compression": (limits.show_compression, limits.save_compression),
    "policy": (policy.show_policy, policy.save_policy),
    "public-access": (public_access.show_block, public_access.save_block),
    "regions": (regions.show_regions, regions.save_regions),
    "delete": (listing.show_deletion, listing.delete_bucket),
}


async def _show_first_setting(page: Page) -> Response:
    first = next(iter(page.access.settings), "versioning")
    if first != "versioning":
        return page.redirect(page.url(f"/buckets/{page.params['bucket']}/settings/{first}"))
    return await with_settings_layout(first, protection.show_versioning)(page)


SECTION: Final = Section(
    routes=[
        get("/buckets", listing.list_buckets),
        post("/buckets", listing.create_bucket),
        post("/open-bucket", listing.open_bucket),
        get("/buckets/{bucket}", overview.show_overview),
        get(_SETTINGS, _show_first_setting),
        *(
            get(f"{_SETTINGS}/{name}", with_settings_layout(name, show))
            for name, (show, _) in _FORMS.items()
        ),
        *(post(f"{_SETTINGS}/{name}", save) for name, (_, save) in _FORMS.items()),
        post(f"{_SETTINGS}/policy/delete", policy.remove_policy),
        post(f"{_SETTINGS}/policy/simulate", policy.simulate),
        *lifecycle.EDITOR.routes(),
        *cors.EDITOR.routes(),
        *notifications.EDITOR.routes(),
        *(route for editor in documents.EDITORS for route in editor.routes()),
    ],
    navigation=[NavItem("Buckets", "/buckets", icon="database", group="Storage", order=10)],
    actions=[*SETTING_CHANGES.values()],
)
