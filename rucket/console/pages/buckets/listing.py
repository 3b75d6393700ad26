"""Lists, creates and deletes buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.console.access import load_access
from rucket.console.api import ApiError
from rucket.console.inputs import as_folder, parse_bucket, parse_place
from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import if_allowed, render_setting
from rucket.console.pages.buckets.protection import versioning_document

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_PAGE_SIZE: Final = 50
_UNKNOWN: Final = dict.fromkeys(
    (
        "object_count",
        "size_bytes",
        "noncurrent_size_bytes",
        "upload_count",
        "versioning",
        "object_lock",
        "public",
        "importing",
    )
)


async def list_buckets(page: Page) -> Response:
    """Shows a page of the buckets that the user can see."""
    search = page.query.get("search", "").strip()
    query = {"search": search, "after": page.query.get("after"), "limit": _PAGE_SIZE}
    listing = None
    if "token" not in page.query:
        listing = await if_allowed(page.api.admin("GET", "/_admin/v1/account/buckets", query=query))
    error = None
    if listing is None:
        try:
            listing = await _list_through_s3(page, search)
        except ApiError as denial:
            if denial.code != "AccessDenied":
                raise
            listing, error = {"buckets": []}, denial
    marker = {"after": listing.get("next"), "token": listing.get("token")}
    access = await load_access(page.api, all_buckets=True)
    # These also include the buckets of other accounts, if the list of own buckets is complete.
    is_complete = not any(marker.values()) and not page.query.keys() & marker
    listed = {bucket["name"] for bucket in listing["buckets"]}
    folders = [
        each
        for each in access.locations
        if (each.is_restricted or (is_complete and each.bucket not in listed))
        and search.lower() in f"{each.bucket}/{each.prefix}".lower()
    ]
    return page.render(
        "buckets/results.html" if page.is_htmx else "buckets/list.html",
        buckets=listing["buckets"],
        folders=folders,
        may_create="s3:CreateBucket" not in access.denied,
        search=search,
        error=error,
        next_url=page.url("/buckets", search=search, **marker) if any(marker.values()) else "",
        first_url=page.url("/buckets", search=search) if page.query.keys() & marker else "",
    )


async def _list_through_s3(page: Page, prefix: str) -> dict[str, Any]:
    """Lists buckets through the S3 API, which does not report their sizes.

    This is the fallback for clients that cannot use the admin API because they are outside
    ``server.admin_networks``.
    """
    query = {
        "prefix": prefix or None,
        "continuation-token": page.query.get("token"),
        "max-buckets": _PAGE_SIZE,
    }
    listing = (await page.api.s3("GET", query=query)).xml
    buckets = [
        {**_UNKNOWN, "name": each.findtext("Name"), "created": each.findtext("CreationDate")}
        for each in listing.iterfind("Buckets/Bucket")
    ]
    return {"buckets": buckets, "token": listing.findtext("ContinuationToken")}


async def open_bucket(page: Page) -> Response:
    """Opens a bucket or a folder by name, for example in a bucket that another account shares."""
    bucket, path = parse_place((await page.form()).get("name", ""), "name", page.s3_url)
    return page.redirect(page.url(f"/buckets/{bucket}/objects", prefix=as_folder(path, "name")))


async def create_bucket(page: Page) -> Response:
    """Creates a bucket, optionally with versioning and Object Lock."""
    form = await page.form()
    name = parse_bucket(form.get("name", ""), "name")
    # In us-east-1, S3 reports success if the bucket already exists in the same account.
    if await _is_listable(page, name):
        raise FormError(f"A bucket named {name} already exists. Choose another name.", "name")
    headers = {"x-amz-bucket-object-lock-enabled": "true"} if form.get("lock") else {}
    await page.api.s3("PUT", name, headers=headers)
    toast = f"Created the bucket {name}."
    if form.get("versioning") and not form.get("lock"):
        document = versioning_document("Enabled").encode()
        try:
            await page.api.s3("PUT", name, query={"versioning": ""}, body=document)
        except ApiError as error:
            toast = f"Created the bucket {name}, but versioning is not enabled. {error.message}"
    return page.redirect(page.url(f"/buckets/{name}/objects"), toast=toast)


async def _is_listable(page: Page, name: str) -> bool:
    try:
        await page.api.s3("GET", name, query={"list-type": 2, "max-keys": 0})
    except ApiError as error:
        if error.code not in ("NoSuchBucket", "AccessDenied"):
            raise
        return False
    return True


async def summary_of(page: Page, *, with_senders: bool = False) -> dict[str, Any] | None:
    """Returns the current bucket's size and state, or None if the user may not see them."""
    path = f"/_admin/v1/account/buckets/{page.params['bucket']}"
    request = page.api.admin("GET", path, query={"senders": with_senders})
    summary: dict[str, Any] | None = await if_allowed(request)
    return summary


async def show_deletion(page: Page) -> Response:
    """Shows what prevents the deletion of a bucket, and what the deletion would interrupt."""
    summary = await summary_of(page, with_senders=True)
    return render_setting(page, "delete", "delete", summary=summary)


async def delete_bucket(page: Page) -> Response:
    """Deletes an empty bucket."""
    name = page.params["bucket"]
    try:
        await page.api.s3("DELETE", name)
    except ApiError as error:
        if error.code != "BucketNotEmpty":
            raise
        raise FormError(
            f"The bucket {name} still contains objects, versions or uploads. Empty it first."
        ) from error
    return page.redirect(page.url("/buckets"), toast=f"Deleted the bucket {name}.")
