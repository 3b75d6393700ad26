"""`mc cp` for the image's `mc`. It copies one file at a time, each in a single request."""

from __future__ import annotations

import mimetypes
import os
import shutil
from contextlib import contextmanager
from pathlib import Path
from typing import IO, TYPE_CHECKING
from urllib.parse import unquote_plus

from mc_client import McError, Remote, find_alias, open_remote, texts_of

if TYPE_CHECKING:
    from argparse import Namespace
    from collections.abc import Iterator

_SIZE_BYTES_MAX = 5 * 1024**3
_CONTENT_HEADERS = (
    *("cache-control", "content-disposition", "content-encoding"),
    *("content-language", "content-type", "expires"),
)
_NEWER_TYPES = {".webp": "image/webp", ".woff": "font/woff", ".woff2": "font/woff2"}


def copy(sources: list[str], target: str, options: Namespace) -> Iterator[str]:
    """Copies files or objects, and yields the path of each copy."""
    destination, extra_headers = _parse(target, options), _requested_headers(options)
    is_folder = options.recursive or sources[1:] or target.endswith("/") or _is_folder(destination)
    for text in sources:
        source = _parse(text, options)
        if isinstance(source, Path) and isinstance(destination, Path):
            raise McError(
                f"neither {text} nor {target} starts with an alias. Run `mc alias set` first"
            )
        for item, name in _expand(source, text, is_recursive=options.recursive):
            place = _child(destination, name) if is_folder else destination
            with _read(item) as (stream, headers):
                _write(place, stream, headers | extra_headers)
            yield f"{target.removesuffix('/')}/{name}" if is_folder else target


def _parse(path: str, options: Namespace) -> Path | Remote:
    if find_alias(path.partition("/")[0]) is None:
        return Path(path)
    return open_remote(path, is_insecure=options.insecure)


def _requested_headers(options: Namespace) -> dict[str, str]:
    headers = {"x-amz-tagging": options.tags, "x-amz-storage-class": options.storage_class}
    for pair in filter(None, (options.attr or "").split(";")):
        name, equals, value = pair.partition("=")
        if not equals:
            raise McError("--attr must have the form name=value;name=value")
        name = name.strip().lower()
        is_header = name in _CONTENT_HEADERS or name.startswith("x-amz-")
        headers[name if is_header else f"x-amz-meta-{name}"] = value.strip()
    return {name: value for name, value in headers.items() if value}


def _is_folder(place: Path | Remote) -> bool:
    if isinstance(place, Path):
        return place.is_dir()
    try:
        return not place.key or any(_keys(place, f"{place.key}/"))
    except McError as error:
        if error.code != "AccessDenied":
            raise
        return False


def _keys(remote: Remote, prefix: str) -> Iterator[str]:
    query = {"list-type": "2", "prefix": prefix, "encoding-type": "url"}
    while True:
        page = remote.client.send("GET", remote.bucket, query)
        yield from map(unquote_plus, texts_of("Key", page))
        if not (tokens := texts_of("NextContinuationToken", page)):
            return
        query["continuation-token"] = tokens[0]


def _expand(
    source: Path | Remote, text: str, *, is_recursive: bool
) -> Iterator[tuple[Path | Remote, str]]:
    """Yields each item with its relative name. With a final slash, a folder's name is left out."""
    name = text.rpartition("/")[2]
    if isinstance(source, Remote) and is_recursive:
        start = len(f"{source.bucket}/{source.key}".removesuffix("/" if name else "")) - len(name)
        # The listing ends first, because the copies may be written under the same prefix.
        keys = list(_keys(source, source.key))
        if source.key and not keys:
            raise McError(f"{text} does not exist")
        for key in keys:
            if not key.endswith("/"):
                yield source._replace(key=key), f"{source.bucket}/{key}"[start:]
    elif not (source.is_dir() if isinstance(source, Path) else not (name and source.key)):
        yield source, name
    elif isinstance(source, Path) and is_recursive:
        name = source.resolve().name if name in (".", "..") else name
        yield from _files(source, name and f"{name}/")
    else:
        raise McError(f"{text} is a folder. Pass --recursive to copy it")


def _files(directory: Path, prefix: str) -> Iterator[tuple[Path, str]]:
    for path in sorted(directory.iterdir()):
        if path.is_file():
            yield path, prefix + path.name
        elif path.is_dir() and not path.is_symlink():
            yield from _files(path, f"{prefix}{path.name}/")


def _child(folder: Path | Remote, name: str) -> Path | Remote:
    if isinstance(folder, Remote):
        return folder._replace(key=f"{folder.key.removesuffix('/')}/{name}" if folder.key else name)
    if name.startswith("/") or ".." in name.split("/"):
        raise McError(f"the object {name} would be written outside {folder}. Copy it by name")
    return folder / name


@contextmanager
def _read(item: Path | Remote) -> Iterator[tuple[IO[bytes], dict[str, str]]]:
    if isinstance(item, Remote):
        with item.client.open("GET", f"{item.bucket}/{item.key}") as response:
            headers = {
                name.lower(): value.encode("latin-1").decode(errors="replace")
                for name, value in response.getheaders()
                if name.lower().startswith((*_CONTENT_HEADERS, "content-length", "x-amz-meta-"))
            }
            # With this header, the copy would be extracted over the target's objects.
            headers.pop("x-amz-meta-snowball-auto-extract", None)
            yield response, headers
        return
    if not item.is_file():
        raise McError(f"{item} does not exist or is not a regular file")
    kind = (_NEWER_TYPES | mimetypes.types_map).get(item.suffix.lower(), "application/octet-stream")
    with item.open("rb") as file:
        yield file, {"content-length": str(item.stat().st_size), "content-type": kind}


def _write(place: Path | Remote, stream: IO[bytes], headers: dict[str, str]) -> None:
    size_bytes = int(headers["content-length"])
    if isinstance(place, Remote):
        if size_bytes > _SIZE_BYTES_MAX:
            raise McError(f"{place.key} is larger than 5 GiB. Copy it with the real mc")
        place.client.send("PUT", f"{place.bucket}/{place.key}", headers=headers, body=stream)
        return
    if place.exists() and not place.is_file():
        raise McError(f"{place} exists and is not a regular file. Choose another target")
    place.parent.mkdir(parents=True, exist_ok=True)
    temporary = place.with_name(f".mc-{os.getpid()}.part")
    try:
        with temporary.open("wb") as file:
            shutil.copyfileobj(stream, file)
        if temporary.stat().st_size != size_bytes:
            raise McError(f"the download of {place} was interrupted. Try again")
        temporary.replace(place)
    finally:
        temporary.unlink(missing_ok=True)
