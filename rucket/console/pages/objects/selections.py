"""Counts, copies, moves and deletes selected objects and folders, one step per request."""

from __future__ import annotations

import asyncio
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal
from urllib.parse import quote

import msgspec

from rucket.console.api import ApiError, optional
from rucket.console.confirmation import Confirmation, require_confirmation
from rucket.console.inputs import as_folder, parse_bucket, parse_name, parse_path
from rucket.console.page import FormError
from rucket.console.pages.objects.deleting import delete_current
from rucket.console.pages.objects.listings import list_objects, list_versions
from rucket.console.pages.objects.locations import ObjectLocation, folder_of
from rucket.console.pages.objects.paging import PAGE_SIZE
from rucket.console.pages.objects.versions import remove_delete_markers, undo_deletion

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from starlette.responses import Response

    from rucket.console.page import Page

_REQUESTS_IN_FLIGHT_MAX: Final = 10
_PUBLISHING: Final = Confirmation(
    "Make objects public?",
    "Anyone can read the destination without signing in, so private objects would become public.",
    "Make public",
)
_Key = Annotated[str, msgspec.Meta(min_length=1)]
_Folder = Annotated[str, msgspec.Meta(pattern=r"/\Z")]


class Selection(msgspec.Struct, forbid_unknown_fields=True):
    """The selected items, and the action to apply to them.

    Attributes:
        bucket, destination: The bucket and folder that receive a copy or a move.
        name: The new name, if a single item is selected.
        empty_token: The token from the count, which protects later writes from a deletion.
        is_preview: Whether to report what a copy or move would do, without changing anything.
        is_previewed: Whether the user has accepted the preview. Otherwise, each step asks before it
            makes an object public.
        undo_time, deleted_until, markers: What the steps of the deletion to undo have returned.
    """

    action: Literal[
        "count", "copy", "move", "rename", "delete", "undo", "count-deleted", "undelete"
    ]
    keys: tuple[_Key, ...] = ()
    folders: tuple[_Folder, ...] = ()
    bucket: str = ""
    destination: str = ""
    name: str | None = None
    empty_token: str = ""
    is_preview: bool = False
    is_previewed: bool = False
    undo_time: str = ""
    deleted_until: str = ""
    markers: dict[str, str] = {}


async def selection_step(page: Page) -> Response:
    """Handles the next batch of one folder. The last step handles the selected objects."""
    selection = await page.json(Selection)
    folders = selection.folders
    if not 1 <= len(folders) + len(selection.keys) <= PAGE_SIZE:
        raise FormError(f"Select 1 to {PAGE_SIZE} objects or folders.")
    position, _, token = page.query.get("token", "0").partition(":")
    if position not in map(str, range(len(folders) + 1)):
        raise FormError("The position in the selection is not valid. Reload the page.")
    if selection.is_preview and selection.action in _STEPS:
        raise FormError("This action has no preview. Count the objects instead.")
    index = int(position)
    run = _STEPS.get(selection.action, _transfer)
    step = await run(page, selection, folders[index] if index < len(folders) else "", token or None)
    if step.get("next_token"):
        step["next_token"] = f"{index}:{step['next_token']}"
    else:
        step["next_token"] = str(index + 1) if index < len(folders) else None
    return page.json_response(step)


async def _count(
    page: Page, selection: Selection, folder: str, token: str | None
) -> dict[str, Any]:
    if not folder:
        return {"object_count": len(selection.keys)}
    query = {"x-rucket-usage": "", "prefix": folder, "token": token}
    return dict((await page.api.s3("GET", page.params["bucket"], query=query)).json)


async def _delete(
    page: Page, selection: Selection, folder: str, token: str | None
) -> dict[str, Any]:
    if not folder:
        markers: dict[str, str] = {}

        async def delete(key: str) -> None:
            markers[key] = await delete_current(page, key)

        return {**await _for_each(list(selection.keys), delete), "markers": markers}
    if not selection.empty_token:
        raise FormError("The folders must be counted before they can be deleted. Reload the page.")
    query = {"x-rucket-empty": "", "prefix": folder, "token": token or selection.empty_token}
    step = (await page.api.s3("POST", page.params["bucket"], query=query)).json
    return {**step, "done_count": step["deleted_count"]}


async def _undo(page: Page, selection: Selection, folder: str, token: str | None) -> dict[str, Any]:
    """Undoes exactly one deletion. An object that has changed since then is kept as it is."""
    if not folder:
        kept: list[str] = []

        async def undo(key: str) -> None:
            if not await undo_deletion(page, key, selection.markers[key]):
                kept.append(key)

        step = await _for_each([key for key in selection.keys if key in selection.markers], undo)
        return {**step, "done_count": step["done_count"] - len(kept)}
    bucket = page.params["bucket"]
    query = {
        "x-rucket-restore": "",
        "prefix": folder,
        "time": selection.undo_time,
        "deleted-until": selection.deleted_until,
    }
    token = token or (await page.api.s3("GET", bucket, query=query)).json["restore_token"]
    step = (await page.api.s3("POST", bucket, query={**query, "token": token})).json
    return {
        "done_count": step["undeleted_count"],
        "failed_count": len(step["failures"]),
        "failures": step["failures"],
        "next_token": step["next_token"],
    }


async def _undelete(
    page: Page, selection: Selection, folder: str, token: str | None
) -> dict[str, Any]:
    """Counts or undeletes the next deleted objects in a folder."""
    keys, next_token = list(selection.keys), None
    if folder:
        listing = await list_versions(page, folder, PAGE_SIZE, after=token, latest_only=True)
        keys = [entry.key for entry in listing.entries if entry.is_delete_marker]
        next_token = listing.next_query.get("after")
    if selection.action == "count-deleted":
        return {"object_count": len(keys), "next_token": next_token}
    return {**await _for_each(keys, partial(remove_delete_markers, page)), "next_token": next_token}


_STEPS: Final = {
    "count": _count,
    "delete": _delete,
    "undo": _undo,
    "count-deleted": _undelete,
    "undelete": _undelete,
}


async def _transfer(
    page: Page, selection: Selection, folder: str, token: str | None
) -> dict[str, Any]:
    source_bucket = page.params["bucket"]
    bucket, targets = _targets(page, selection)
    sources = selection.folders if bucket == source_bucket else ()
    if bucket == source_bucket and any(path == target for path, target in targets.items()):
        raise FormError("The destination is the same as the source. Choose another name or folder.")
    if any(target.startswith(sources) for target in targets.values()):
        raise FormError("A folder cannot be copied or moved into itself. Choose another folder.")
    query = {"x-rucket-clone" if selection.action == "copy" else "x-rucket-move": ""}

    published: list[str] = []
    folder_markers: dict[str, str] = {}

    async def send(method: str, key: str) -> None:
        target = targets[folder] + key[len(folder) :] if folder else targets[key]
        if target.startswith(sources):  # A later step would transfer the object again.
            raise ApiError(
                HTTPStatus.CONFLICT, "InvalidRequest", "The new key is inside a selected folder."
            )
        headers = {"x-amz-copy-source": quote(f"/{source_bucket}/{key}")}
        try:
            response = await page.api.s3(method, bucket, target, query=query, headers=headers)
        except ApiError as error:
            if key in folder_markers and error.code == "PreconditionFailed":
                if method == "POST" and selection.action != "copy":
                    await _remove_folder_marker(page, key, folder_markers[key])
            elif not (
                method == "POST"
                and "retry" in page.query
                and error.code in {"NoSuchKey", "PreconditionFailed"}
                and await _is_transferred(page, selection, key, (bucket, target))
            ):
                raise
            return
        if response.json.get("becomes_public"):
            published.append(key)

    keys, next_token = list(selection.keys), None
    if folder:
        listing = await list_objects(page, folder, PAGE_SIZE, after=token)
        keys, next_token = [entry.key for entry in listing.entries], listing.next_query.get("after")
        folder_markers |= {
            it.key: it.etag for it in listing.entries if it.key.endswith("/") and not it.size_bytes
        }
    if selection.is_preview or not selection.is_previewed:
        preview = await _for_each(keys, partial(send, "GET"))
        if selection.is_preview:
            return {**preview, "public_count": len(published), "next_token": next_token}
        require_confirmation(page, _PUBLISHING if published else None)
    transfer = partial(send, "POST")
    parent = _parent_of(next(iter(targets.values())))
    url = page.url(f"/buckets/{bucket}/objects", prefix=parent)
    return {**await _for_each(keys, transfer), "next_token": next_token, "destination_url": url}


async def _remove_folder_marker(page: Page, key: str, etag: str) -> None:
    """Finishes the move of a folder whose destination already has a marker."""
    headers = {"if-match": etag, "x-rucket-keep-versions": "true"}
    await optional(page.api.s3("DELETE", page.params["bucket"], key, headers=headers), "NoSuchKey")


async def _is_transferred(
    page: Page, selection: Selection, key: str, target: tuple[str, str]
) -> bool:
    """Returns whether an attempt whose response was lost has already copied or moved an object."""
    source, copy = [
        await optional(page.api.s3("HEAD", *place), "NotFound")
        for place in ((page.params["bucket"], key), target)
    ]
    if source is None or copy is None:
        return copy is not None
    return selection.action == "copy" and source.headers["etag"] == copy.headers["etag"]


def _targets(page: Page, selection: Selection) -> tuple[str, dict[str, str]]:
    """Returns the destination bucket, and the new path of each selected item."""
    paths = [*selection.folders, *selection.keys]
    bucket, destination = page.params["bucket"], _parent_of(paths[0])
    if selection.action != "rename":
        if not selection.bucket.strip():
            raise FormError("Enter the name of the destination bucket.", "bucket")
        bucket = parse_bucket(selection.bucket, "bucket")
        if selection.destination != destination:
            typed = parse_path(selection.destination, "destination", bucket, page.s3_url)
            destination = as_folder(typed, "destination")
    if selection.name is None:
        return bucket, {path: destination + path[len(_parent_of(path)) :] for path in paths}
    if len(paths) > 1:
        raise FormError("Select a single object or folder to give it a new name.")
    name = parse_name(selection.name, "new_name")
    return bucket, {paths[0]: destination + name + ("/" if selection.folders else "")}


def _parent_of(path: str) -> str:
    return folder_of(path.removesuffix("/"))


async def _for_each(keys: list[str], act: Callable[[str], Awaitable[None]]) -> dict[str, Any]:
    """Applies an action to each key, and reports the keys for which it was refused."""
    failures = []
    for start in range(0, len(keys), _REQUESTS_IN_FLIGHT_MAX):
        batch = keys[start : start + _REQUESTS_IN_FLIGHT_MAX]
        errors = await asyncio.gather(*map(act, batch), return_exceptions=True)
        for key, error in zip(batch, errors, strict=True):
            if error is None:
                continue
            if isinstance(error, FormError):
                message = str(error)
            elif isinstance(error, ApiError) and not _affects_every_key(error):
                message = error.explanation or error.message
            else:
                raise error
            failures.append({"key": ObjectLocation.label(key), "message": message})
    return {
        "done_count": len(keys) - len(failures),
        "failed_count": len(failures),
        "failures": failures,
    }


def _affects_every_key(error: ApiError) -> bool:
    return (
        error.is_session_ended
        or error.status == HTTPStatus.SERVICE_UNAVAILABLE
        or error.code in {"NoSuchBucket", "InvalidBucketName"}
    )
