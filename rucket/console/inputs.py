"""Reads buckets, folders, tags and origins as people type or paste them.

Each function corrects input whose meaning is clear, and raises `FormError` for input that could
never match. The argument `field` names the form field beside which the error appears.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple
from urllib.parse import unquote

from rucket.console.page import FormError
from rucket.model.buckets.configurations import Tag
from rucket.model.errors import InvalidBucketName, InvalidTag
from rucket.model.names import BUCKET_ARN_PREFIX, check_bucket_name
from rucket.validation.configurations import check_tags

_SCHEME: Final = re.compile(f"s3a?://|{BUCKET_ARN_PREFIX}", re.IGNORECASE)
_URL: Final = re.compile(r"https?://[^/]*/?([^?#]*)", re.IGNORECASE)
_ORIGIN: Final = re.compile(r"[a-z*][a-z0-9+.*-]*://[a-z0-9._*:\[\]-]+|\*[a-z0-9._:-]*|null")
_DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}


class Place(NamedTuple):
    """A bucket and a path in it. The path is empty for the whole bucket."""

    bucket: str
    path: str


def parse_bucket(text: str, field: str) -> str:
    """Returns the name of a bucket, which may be given as a URI or an ARN."""
    bucket, path = parse_place(text, field)
    if path:
        raise FormError(f"Enter only the name of the bucket, without the path {path}.", field)
    return bucket


def parse_place(text: str, field: str, endpoint: str = "") -> Place:
    """Splits ``BUCKET/PATH``, an S3 URI, an ARN, or a URL below the S3 `endpoint`."""
    text = text.strip()
    if url := _URL.match(text):
        if not endpoint or not text.lower().startswith(f"{endpoint.lower().rstrip('/')}/"):
            raise FormError("Enter a name or an S3 URI such as s3://photos, not a URL.", field)
        text = unquote(url[1])
    elif scheme := _SCHEME.match(text):
        text = text[scheme.end() :]
    bucket, _, path = text.lstrip("/").partition("/")
    try:
        return Place(check_bucket_name(bucket), _without_wildcard(path))
    except InvalidBucketName as error:
        raise FormError(
            "This bucket name is invalid or reserved. Use 3 to 63 lowercase letters, digits, "
            "hyphens and dots, and start and end with a letter or a digit.",
            field,
        ) from error


def parse_path(text: str, field: str, bucket: str, endpoint: str = "") -> str:
    """Returns a key or a prefix in a known bucket. A URI or an ARN must name that bucket."""
    text = text.strip()
    if not (_SCHEME.match(text) or _URL.match(text)):
        return _without_wildcard(text.lstrip("/"))
    place = parse_place(text, field, endpoint)
    if place.bucket != bucket:
        raise FormError(
            f"This path is in the bucket {place.bucket}. Enter a path in {bucket}.", field
        )
    return place.path


def _without_wildcard(path: str) -> str:
    """Removes the asterisk from ``logs/*``, which people write for the contents of a folder."""
    return path[:-1] if path == "*" or path.endswith("/*") else path


def as_folder(path: str, field: str) -> str:
    """Ends a path with a slash, so that ``public`` does not match ``public-internal/``."""
    path = path.strip("/")
    if path and not {"", ".", ".."}.isdisjoint(path.split("/")):
        raise FormError('Enter the full path of the folder, without "//", "." or "..".', field)
    return path and f"{path}/"


def parse_prefix(text: str, field: str, bucket: str) -> str:
    """Returns the prefix of a rule. Unlike a folder, it may end within a name, as in ``log-``."""
    prefix = parse_path(text, field, bucket).removesuffix("*")
    if text.strip() and not prefix:
        raise FormError("To select all objects, leave the prefix empty.", field)
    if "*" in prefix:
        raise FormError(
            "A prefix cannot contain wildcards. Enter the start of the keys, such as logs/.", field
        )
    return prefix


def parse_suffix(text: str, field: str) -> str:
    """Returns the suffix of a rule, which may be given as ``*.jpg``."""
    suffix = text.strip().removeprefix("*")
    if "*" in suffix:
        raise FormError(
            "A suffix cannot contain wildcards. Enter the end of the keys, such as .jpg.", field
        )
    return suffix


def parse_name(text: str, field: str) -> str:
    """Returns the new name of an object or a folder."""
    name = text.strip()
    if name in {"", ".", ".."} or "/" in name:
        raise FormError('Enter a name without a slash. It cannot be empty, "." or "..".', field)
    return name


def parse_tag(key: str, value: str, field: str) -> tuple[str, str]:
    """Returns a tag without the spaces around its key and its value."""
    key, value = key.strip(), value.strip()
    if not key:
        raise FormError("Every tag needs a key.", field)
    try:
        check_tags([Tag(key=key, value=value)], 1)
    except InvalidTag as error:
        raise FormError(
            f'The tag "{key}" was rejected. A key can have 128 characters and a value 256. Both '
            "may contain letters, digits, spaces and the characters _ . : / = + - @. A key cannot "
            'start with "aws:".',
            field,
        ) from error
    return key, value


def parse_list(text: str) -> list[str]:
    """Splits values that cannot contain commas or whitespace, such as header names."""
    return text.replace(",", " ").split()


def parse_origin(text: str, field: str) -> str:
    """Returns an origin in the form in which browsers send it."""
    origin = text.lower()
    scheme, separator, host = origin.partition("://")
    if "/" in host:
        raise FormError(
            f"The origin {text} would never match, because browsers send no path. "
            "Remove everything after the host name and port.",
            field,
        )
    if not _ORIGIN.fullmatch(origin) or origin.count("*") > 1:
        example = "https://app.example.com" if separator else f"https://{origin.partition('/')[0]}"
        raise FormError(
            f"The origin {text} would never match. Enter a scheme and a host name with at most "
            f"one wildcard, such as {example}.",
            field,
        )
    return origin.removesuffix(_DEFAULT_PORTS.get(scheme, ""))
