"""Builds the names and URLs of a bucket's folders and objects.

Keys appear only in query strings, because browsers and proxies normalize `..` and `//` in paths.
"""

from __future__ import annotations

import mimetypes
import re
from typing import TYPE_CHECKING, Final

from rucket.console.formatting import format_key
from rucket.console.page import FormError

if TYPE_CHECKING:
    from rucket.console.page import Page

_GENERIC_TYPES: Final = frozenset({"", "binary/octet-stream", "application/octet-stream"})
_TEXT_TYPES: Final = re.compile(
    r"text/.*|application/(.*[+-])?(json|xml|yaml|javascript|sh|toml|sql)"
)
_TEXT_SUFFIXES: Final = (".log", ".md", ".yaml", ".yml", ".toml", ".ini", ".conf", ".jsonl")
_ICONS: Final = {
    "image": "file-image",
    "video": "file-video",
    "audio": "file-audio",
    "text": "file-text",
}


class ObjectLocation:
    """The bucket, prefix, key and version that a request refers to."""

    def __init__(self, page: Page) -> None:
        self._page = page
        self.bucket: str = page.params["bucket"]
        self.prefix = page.query.get("prefix", "")
        self.version = page.query.get("version") or None

    @property
    def key(self) -> str:
        """The object's key. An empty key is refused, because it would address the bucket."""
        key = self._page.query.get("key", "")
        if not key:
            raise FormError(
                "The URL does not contain an object key. Open the object from its folder."
            )
        return key

    def url(self, action: str = "", /, **query: object) -> str:
        """Returns the URL of a page or action for this bucket."""
        return self._page.url(f"/buckets/{self.bucket}/objects/{action}".rstrip("/"), **query)

    def object_url(self, action: str = "details", /, **query: str | None) -> str:
        """Returns the URL of a page or action for this object and version."""
        return self.url(action, **{"key": self.key, "version": self.version, **query})

    def listing_url(self) -> str:
        """Returns the URL of the page of a listing from which an action was started."""
        names = "prefix", "deleted", "sort", "page", "after", "back"
        return self.url(**{name: self._page.query.getlist(name) for name in names})

    def crumbs(self, path: str) -> list[tuple[str, str]]:
        """Returns the label and URL of the bucket and of each folder in a path."""
        crumbs, prefix = [(self.bucket, self.url())], ""
        for segment in path.split("/")[:-1]:
            prefix += f"{segment}/"
            crumbs.append((self.label(segment), self.url(prefix=prefix)))
        return crumbs

    @staticmethod
    def label(name: str) -> str:
        """Makes control characters and empty names visible."""
        return format_key(name)

    @staticmethod
    def icon(key: str) -> str:
        """Returns the name of the icon for an object."""
        return _ICONS.get(kind_of(media_type(key)), "file")


def folder_of(key: str) -> str:
    """Returns the prefix of the folder that contains a key."""
    return key[: key.rfind("/") + 1]


def name_of(path: str) -> str:
    """Returns the last segment of a key or folder."""
    return path.removesuffix("/").rpartition("/")[2]


def media_type(key: str, stored: str = "") -> str:
    """Returns an object's media type.

    If the stored type is generic, the type is inferred from the key's file extension.
    """
    stored = stored.partition(";")[0].strip().lower()
    if stored not in _GENERIC_TYPES:
        return stored
    suffix = "." + key.rpartition(".")[2].lower()
    if suffix in _TEXT_SUFFIXES:
        return "text/plain"
    if suffix == ".webp":  # Python knows this type only from version 3.13.
        return "image/webp"
    return mimetypes.types_map.get(suffix, "application/octet-stream")


def kind_of(media: str) -> str:
    """Returns the kind of preview for a media type, or an empty string if there is none."""
    if _TEXT_TYPES.fullmatch(media):
        return "text"
    family = media.partition("/")[0]
    return family if family in _ICONS else ""
