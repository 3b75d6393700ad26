"""Parses the byte ranges in ``Range`` and ``x-amz-copy-source-range``.

::

    bytes=0-9    the first ten        bytes=-5   the last five
    bytes=10-    from the eleventh    0-9, bytes=9-0, bytes=0-1,4-5, lines=1-2   not a range

S3 serves only a single range. An invalid ``Range`` header, including a list of ranges, is ignored
and the whole object is sent. A copy rejects an invalid range instead. Source: RFC 9110 §14, and S3
API Reference, "GetObject" and "UploadPartCopy".
"""

from __future__ import annotations

from dataclasses import dataclass

from rucket.model.errors import InvalidArgument, InvalidRange, InvalidRequest

_PREFIX = "bytes="
_DIGITS_MAX = 19


@dataclass(frozen=True, slots=True)
class ByteRange:
    """A zero-based byte range that includes both ``first`` and ``last``."""

    first: int
    last: int

    @property
    def size_bytes(self) -> int:
        """The length of the range, which is at least 1."""
        return self.last - self.first + 1

    def content_range(self, size_bytes: int) -> str:
        """Formats the ``Content-Range`` header for an object of ``size_bytes``."""
        return f"bytes {self.first}-{self.last}/{size_bytes}"


def resolve_range(header: str | None, size_bytes: int) -> ByteRange | None:
    """Resolves a ``Range`` header against an object of ``size_bytes``.

    Returns:
        The range clipped to the object, or None if the whole object should be sent.

    Raises:
        InvalidRange: the range does not overlap the object.
    """
    if header is None:
        return None
    bounds = _bounds(header)
    if bounds is None:
        return None
    first, last = bounds
    if first is None:
        assert last is not None
        first = max(size_bytes - last, 0)
        is_satisfiable = last > 0 and size_bytes > 0
        last = size_bytes - 1
    else:
        is_satisfiable = first < size_bytes
        last = size_bytes - 1 if last is None else min(last, size_bytes - 1)
    if not is_satisfiable:
        raise InvalidRange(RangeRequested=header, ActualObjectSize=str(size_bytes))
    return ByteRange(first, last)


def parse_copy_source_range(header: str | None) -> ByteRange | None:
    """Parses ``x-amz-copy-source-range``, which must specify both ends.

    Raises:
        InvalidArgument: the value is not ``bytes=first-last``.
    """
    if header is None:
        return None
    bounds = _bounds(header)
    if bounds is None or bounds[0] is None or bounds[1] is None:
        raise InvalidArgument(
            "The x-amz-copy-source-range value must be of the form bytes=first-last. Both "
            "offsets are zero-based and inclusive.",
            ArgumentName="x-amz-copy-source-range",
            ArgumentValue=header,
        )
    return ByteRange(bounds[0], bounds[1])


def check_copy_source_range(byte_range: ByteRange, size_bytes: int) -> None:
    """Checks that a copy range is within its source.

    Raises:
        InvalidRequest: the range starts beyond ``size_bytes``.
        InvalidArgument: the range ends beyond ``size_bytes``.
    """
    if byte_range.first >= size_bytes:
        raise InvalidRequest("The specified copy range is invalid for the source object size")
    if byte_range.last >= size_bytes:
        raise InvalidArgument(
            f"Range specified is not valid for source object of size: {size_bytes}",
            ArgumentName="x-amz-copy-source-range",
            ArgumentValue=f"{_PREFIX}{byte_range.first}-{byte_range.last}",
        )


def _bounds(header: str) -> tuple[int | None, int | None] | None:
    """Returns the first and last position of a range, using None for an omitted position. Returns
    None if the header is not a single valid range.
    """
    text = header.strip(" \t")
    if text[: len(_PREFIX)].lower() != _PREFIX:
        return None
    before, dash, after = text[len(_PREFIX) :].strip(" \t").partition("-")
    if not dash or not (before or after):
        return None
    if not (_is_number(before) and _is_number(after)):
        return None
    first = int(before) if before else None
    last = int(after) if after else None
    if first is not None and last is not None and last < first:
        return None
    return first, last


def _is_number(text: str) -> bool:
    """Whether `text` is empty or a decimal number that is short enough to be an offset."""
    return not text or (text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX)
