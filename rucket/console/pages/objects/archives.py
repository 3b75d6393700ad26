"""Streams a folder, or selected items of a folder, as a ZIP archive.

The central directory is written last, so a failed download never looks like a valid archive. That
directory is held in memory, which is why the number of objects is limited and charged to the memory
budget.
"""

from __future__ import annotations

import asyncio
import re
import stat
import unicodedata
from datetime import UTC, datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import msgspec
from stream_zip import ZIP_AUTO, async_stream_zip

from rucket.console.api import ApiError
from rucket.console.downloads import stored_file_name, untrusted_response
from rucket.console.formatting import to_datetime
from rucket.console.page import FormError
from rucket.console.pages.objects.listings import list_objects
from rucket.console.pages.objects.locations import ObjectLocation, folder_of, name_of
from rucket.console.pages.objects.paging import PAGE_SIZE
from rucket.model.encoding.decoders import json_decoder

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from starlette.responses import Response
    from stream_zip import AsyncMemberFile

    from rucket.console.in_process import Stream
    from rucket.console.page import Page
    from rucket.console.pages.objects.listings import Entry

OBJECTS_MAX: Final = 100_000
_NAME_CHARACTERS_MAX: Final = 16 * 1024**2
_BYTES_PER_MEMBER: Final = 1024
"""The memory for a member's directory entry and for a name of ordinary length."""

_ORDINARY_NAME_LENGTH: Final = 100
_BYTES_PER_CHARACTER: Final = 4
_CHUNK_BYTES: Final = 256 * 1024
_READ_TIMEOUT_S: Final = 120
_DIRECTORY_SEARCH_BYTES: Final = 128 * 1024
_NOTICE: Final = b"\nThis archive is incomplete, because an object could not be read.\n"
_SKIPPED_LIST: Final = "SKIPPED-OBJECTS.txt"
_EXAMPLES_MAX: Final = 20
_REFUSALS: Final = {
    "AccessDenied": "You do not have permission to read it.",
    "InvalidObjectState": "It is archived and must be restored first.",
    "InvalidRequest": "It is encrypted with a key that only its client has (SSE-C).",
}

_FORBIDDEN: Final = re.compile(r'[\x00-\x1f\x7f\\:*?"<>|]|[. ](?=[. ]*\Z)')
_DEVICE: Final = re.compile(r"(con|prn|aux|nul|com\d|lpt\d) *(\.|\Z)", re.IGNORECASE)
_SEGMENT_BYTES_MAX: Final = 240

type _Selection = tuple[list[str], list[str]]


async def download_folder(page: Page) -> Response:
    """Sends all current objects under a prefix, or offers to skip those that cannot be read."""
    location, names = ObjectLocation(page), await _selected_names(page)
    selection = _selection(location, names)
    count, unreadable_count, examples = await _survey(page, location, selection)
    if unreadable_count == count or (unreadable_count and not _may_skip(page)):
        return page.render(
            "objects/zip_refusals.html",
            HTTPStatus.FORBIDDEN if unreadable_count == count else HTTPStatus.CONFLICT,
            place=location,
            count=count,
            unreadable_count=unreadable_count,
            examples=examples,
            names=names,
            skipped_list=_SKIPPED_LIST,
        )
    # A refusal can be shown only before the download starts, so the directory is charged now.
    page.memory.add(count * _BYTES_PER_MEMBER)
    ended = asyncio.Event()
    chunks = aiter(async_stream_zip(_members(page, location, selection, ended), _CHUNK_BYTES))
    first = await anext(chunks)  # A failure at the start can still be shown as an error page.
    filename = f"{name_of(location.prefix).strip('.') or location.bucket}.zip"
    return untrusted_response(
        _body(first, chunks, ended), filename=filename, content_type="application/zip"
    )


def _may_skip(page: Page) -> bool:
    return page.query.get("skip") == "1"


async def _selected_names(page: Page) -> list[str]:
    """Reads a JSON list, because browsers normalize line breaks in form values."""
    try:
        return json_decoder(list[str]).decode((await page.form()).get("names", "[]"))
    except msgspec.DecodeError as error:
        raise FormError("The selection is not valid. Reload the page.") from error


def _selection(location: ObjectLocation, names: list[str]) -> _Selection:
    """Returns the prefixes and the keys to download. Without names, that is the whole folder."""
    paths = [location.prefix + name for name in dict.fromkeys(names) if name]
    if len(paths) > PAGE_SIZE:
        raise FormError(f"Select 1 to {PAGE_SIZE} objects or folders.")
    keys = [path for path in paths if not path.endswith("/")]
    return [path for path in paths if path.endswith("/")] if paths else [location.prefix], keys


async def _entries(page: Page, selection: _Selection) -> AsyncIterator[Entry]:
    prefixes, keys = selection
    for prefix in prefixes:
        token = None
        while True:
            listing = await list_objects(page, prefix, 1000, after=token)
            for entry in listing.entries:
                yield entry
            if (token := listing.next_query.get("after")) is None:
                break
    for key in keys:
        for entry in (await list_objects(page, key, 1, delimiter="/")).entries:
            if entry.key == key:
                yield entry


async def _survey(
    page: Page, location: ObjectLocation, selection: _Selection
) -> tuple[int, int, list[tuple[str, str]]]:
    """Counts all objects and the unreadable objects, and gives the reasons for the first few.

    Once a download has started, the browser can no longer show why it fails.
    """
    count = unreadable_count = 0
    examples: list[tuple[str, str]] = []
    prefixes, keys = selection
    for prefix in prefixes:
        token = None
        while True:
            query = {"x-rucket-usage": "unreadable", "prefix": prefix, "token": token}
            step = (await page.api.s3("GET", location.bucket, query=query)).json
            count, token = count + step["object_count"], step["next_token"]
            unreadable_count += step["unreadable_count"]
            examples += [(it["key"], _REFUSALS[it["code"]]) for it in step["unreadable"]]
            if count + len(keys) > OBJECTS_MAX:
                raise _too_large()
            if token is None:
                break
    for key in keys:
        try:
            await (await page.api.open("GET", location.bucket, key)).close()
        except ApiError as error:
            if error.code == "NoSuchKey":
                continue
            if error.code not in _REFUSALS:
                raise
            unreadable_count += 1
            examples.append((key, _REFUSALS[error.code]))
        count += 1
    if not count:
        raise FormError("This folder has no objects, so there is nothing to download.")
    return count, unreadable_count, examples[:_EXAMPLES_MAX]


def _too_large() -> FormError:
    return FormError(
        f"This folder is too large for a ZIP download, which is limited to {OBJECTS_MAX:,} "
        "objects. Download its subfolders separately, or use an S3 client."
    )


async def _body(
    first: bytes, rest: AsyncIterator[bytes], ended: asyncio.Event
) -> AsyncIterator[bytes]:
    yield first
    try:
        async for chunk in rest:
            yield chunk
    except Exception:
        # Readers search the end of a file for the directory. Without this padding, they could find
        # the directory of a member that is itself an archive, and report no error.
        yield _NOTICE * (_DIRECTORY_SEARCH_BYTES // len(_NOTICE))
        raise
    finally:
        ended.set()


async def _members(
    page: Page, location: ObjectLocation, selection: _Selection, ended: asyncio.Event
) -> AsyncIterator[AsyncMemberFile]:
    names, count = ArchivePaths(), 0
    start = len(folder_of(location.prefix))
    skipped = bytearray()
    async for entry in _entries(page, selection):
        # The archive's thread outlives a cancelled download. Nothing would close a stream that
        # it opened afterwards.
        if ended.is_set():
            return
        count += 1
        if count > OBJECTS_MAX or names.size + len(skipped) > _NAME_CHARACTERS_MAX:
            raise _too_large()
        path = entry.key[start:]
        page.memory.add(_BYTES_PER_CHARACTER * max(len(path) - _ORDINARY_NAME_LENGTH, 0))
        modified = datetime.fromisoformat(entry.modified).astimezone(UTC)
        is_folder = entry.key.endswith("/")
        if is_folder and not entry.size_bytes:
            if path:
                mode = stat.S_IFDIR | 0o755
                yield names.name_of(path), modified, mode, ZIP_AUTO(0, 0), _data_of(None)
            continue
        stream = await _open(page, entry.key, skipped)
        if stream is not None:
            name = names.name_of(
                stored_file_name(f"{path}_" if is_folder else path, stream.headers)
            )
            method = ZIP_AUTO(int(stream.headers["content-length"]), level=0)
            yield name, modified, stat.S_IFREG | 0o644, method, _data_of(stream)
    if skipped:
        name, now = names.name_of(_SKIPPED_LIST), to_datetime(page.now_ms)
        yield name, now, stat.S_IFREG | 0o644, ZIP_AUTO(len(skipped), 0), _once(bytes(skipped))


async def _open(page: Page, key: str, skipped: bytearray) -> Stream | None:
    """Opens an object. Returns None if it was deleted, or if it was added to `skipped`."""
    try:
        return await page.api.open("GET", page.params["bucket"], key)
    except ApiError as error:
        if error.code in _REFUSALS and _may_skip(page):
            skipped += f"{ObjectLocation.label(key)}\t{_REFUSALS[error.code]}\n".encode()
        elif error.code != "NoSuchKey":
            raise
        return None


async def _once(data: bytes) -> AsyncIterator[bytes]:
    yield data


async def _data_of(stream: Stream | None) -> AsyncIterator[bytes]:
    """Yields an object's bytes.

    Each read has a timeout, so that a stalled read cannot block the archive's thread forever.
    """
    if stream is None:
        return
    chunks, remaining = aiter(stream), int(stream.headers["content-length"])
    try:
        while (chunk := await asyncio.wait_for(anext(chunks, None), _READ_TIMEOUT_S)) is not None:
            remaining -= len(chunk)
            yield bytes(chunk)
    finally:
        await stream.close()
    if remaining:
        raise EOFError(
            f"The ZIP download failed, because the last {remaining} bytes of an object were not "
            "received."
        )


class ArchivePaths:
    """Gives each key its own relative path, even on a file system that ignores case.

    Attributes:
        size: The number of characters that are held in memory.
    """

    def __init__(self) -> None:
        self.size = 0
        self._folders: dict[tuple[str, str], str] = {}
        self._uses: dict[str, int] = {}

    def name_of(self, path: str) -> str:
        """Returns the member name for a relative key. A folder's name ends with a slash."""
        *segments, last = path.split("/")
        parent = ""
        for segment in segments:
            if (parent, segment) not in self._folders:
                self._folders[parent, segment] = self._unique_name(parent, segment) + "/"
            parent = self._folders[parent, segment]
        return self._unique_name(parent, last) if last else parent

    def _unique_name(self, parent: str, segment: str) -> str:
        safe = segment.encode()[:_SEGMENT_BYTES_MAX].decode(errors="ignore")
        safe = _FORBIDDEN.sub("_", safe) or "_"
        if _DEVICE.match(safe):
            safe = f"_{safe}"
        stem, dot, suffix = safe.rpartition(".") if "." in safe[1:] else (safe, "", "")
        name = parent + safe
        first = _folded(name)
        while _folded(name) in self._uses:
            self._uses[first] += 1
            name = f"{parent}{stem} ({self._uses[first]}){dot}{suffix}"
        self._uses[_folded(name)] = 1
        self.size += len(name)
        return name


def _folded(name: str) -> str:
    return unicodedata.normalize("NFC", name).casefold()
