"""Shows a folder one page at a time, creates folders and counts their contents."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.console.api import ApiError, optional
from rucket.console.page import FormError
from rucket.console.pages.objects.listings import list_objects, versioning_of
from rucket.console.pages.objects.locations import ObjectLocation, folder_of
from rucket.console.pages.objects.paging import SORTED_ENTRIES_MAX, read_page
from rucket.console.pages.objects.restricted import show_unlistable

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


async def browse(page: Page) -> Response:
    """Shows the contents of a folder. Text after the prefix's last slash filters the names."""
    location = ObjectLocation(page)
    prefix, location.prefix = location.prefix, folder_of(location.prefix)
    shows_deleted = page.query.get("deleted") == "1"
    try:
        shown = await read_page(page, prefix)
    except ApiError as error:
        if error.code != "AccessDenied":
            raise
        return show_unlistable(page, error)
    # An empty object that has the folder's own key only marks the folder.
    entries = [
        entry for entry in shown.listing.entries if entry.size_bytes or entry.key != location.prefix
    ]
    view = {"prefix": prefix, "deleted": "1" if shows_deleted else None}
    return page.render(
        "objects/browse.html",
        place=location,
        name_start=prefix[len(location.prefix) :],
        folders=shown.listing.folders,
        deleted_folders=await _deleted_folders(page, prefix, shown.listing.folders)
        if shows_deleted
        else set(),
        quota=await _quota(page),
        entries=entries,
        shows_deleted=shows_deleted,
        versioning=await versioning_of(page),
        shown=shown,
        view=view,
        sort_limit=SORTED_ENTRIES_MAX,
        links={name: location.url(**view, **query) for name, query in shown.links.items()},
    )


async def _deleted_folders(page: Page, prefix: str, folders: list[str]) -> set[str]:
    """Returns the folders that have no current object."""
    if not folders:
        return set()
    deleted, token, start = set(folders), None, min(folders)[:-1]
    while True:
        request = list_objects(page, prefix, 1000, delimiter="/", after=token, start_after=start)
        if (listing := await optional(request, "AccessDenied")) is None:
            return set()
        deleted -= set(listing.folders)
        last = max([*listing.folders, *(entry.key for entry in listing.entries)], default="")
        if (token := listing.next_query.get("after")) is None or last >= max(folders):
            return deleted


async def _quota(page: Page) -> Any:
    """Returns the bucket's quota and its use. The listing is shown even if they are unavailable."""
    try:
        path = f"/_admin/v1/account/buckets/{page.params['bucket']}"
        return (
            (await page.api.admin("GET", path))["quota"] if page.access.has_whole_bucket else None
        )
    except ApiError:
        return None


async def create_folder(page: Page) -> Response:
    """Stores the empty object that marks a folder, unless the folder already has one."""
    location, name = ObjectLocation(page), (await page.form()).get("name", "").strip().strip("/")
    if not {"", ".", ".."}.isdisjoint(name.split("/")):
        raise FormError('Enter a folder name. It cannot be empty, "." or "..".', "name")
    key = f"{location.prefix}{name}/"
    request = page.api.s3("PUT", location.bucket, key, headers={"if-none-match": "*"})
    if await optional(request, "PreconditionFailed") is None:
        raise FormError(f"The folder {name} already exists. Choose another name.", "name")
    return page.redirect(location.url(prefix=key), toast="The folder was created.")


async def usage_step(page: Page) -> Response:
    """Counts the next batch of objects under a prefix."""
    query = {"x-rucket-usage": "", **step_parameters(page)}
    return page.json_response((await page.api.s3("GET", page.params["bucket"], query=query)).json)


def step_parameters(page: Page) -> dict[str, str | None]:
    """Returns the parameters for one step of counting or deleting the objects under a prefix."""
    return {
        "prefix": page.query.get("prefix", ""),
        "all-versions": "true" if page.query.get("versions") == "1" else "false",
        "token": page.query.get("token"),
    }
