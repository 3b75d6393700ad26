"""Evaluates the preconditions of a GET, HEAD or copy.

::

    If-Match given      no match ──> FAILED
    else If-Unmodified-Since, changed since ──> FAILED
    If-None-Match given    match ──> NOT_MODIFIED (a copy: FAILED)
    else If-Modified-Since, unchanged since ──> NOT_MODIFIED (a copy: FAILED)
    otherwise ──> PROCEED

Times are compared in whole seconds, like ``Last-Modified``. An unparsable date is ignored. A future
If-Modified-Since date is also ignored, because the client's clock must be wrong. Unquoted ETags are
accepted, because S3 clients send them.

The conditions of a PUT are only parsed here. ``rucket.state`` evaluates them in log order. Source:
RFC 9110 §13, and S3 API Reference, "GetObject" and "CopyObject".
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING

from rucket.wire.http.timestamps import parse_http_date

if TYPE_CHECKING:
    from collections.abc import Mapping

_SECOND_MS = 1000
COPY_SOURCE = "x-amz-copy-source-"
RENAME_SOURCE = "x-amz-rename-source-"
_NAMES = ("if-match", "if-none-match", "if-modified-since", "if-unmodified-since")
_CONDITIONS = {
    prefix: frozenset(f"{prefix}{name}" for name in _NAMES)
    for prefix in ("", COPY_SOURCE, RENAME_SOURCE)
}


class Verdict(Enum):
    """The result of evaluating a request's preconditions."""

    PROCEED = "proceed"
    NOT_MODIFIED = "not modified"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class EntityTagList:
    """The value of ``If-Match`` or ``If-None-Match``.

    Args:
        is_any: whether the value is ``*``, which matches any existing object.
        strong: the strong ETags, without quotes.
        weak: the weak ETags (``W/"…"``), which only ``If-None-Match`` uses.
    """

    is_any: bool
    strong: frozenset[str]
    weak: frozenset[str] = frozenset()

    def matches_strongly(self, etag: str) -> bool:
        """Whether an existing object's unquoted ``etag`` matches a strong ETag or ``*``."""
        return self.is_any or etag in self.strong

    def matches_weakly(self, etag: str) -> bool:
        """Whether an existing object's unquoted ``etag`` matches any listed ETag or ``*``."""
        return self.is_any or etag in self.strong or etag in self.weak


@dataclass(frozen=True, slots=True)
class Preconditions:
    """The preconditions of a request. Absent conditions are None, and times are in milliseconds."""

    if_match: EntityTagList | None = None
    if_none_match: EntityTagList | None = None
    if_modified_since_ms: int | None = None
    if_unmodified_since_ms: int | None = None

    def evaluate(self, etag: str, last_modified_ms: int) -> Verdict:
        """Evaluates the conditions for a GET or HEAD of an existing object."""
        if not self._passes_match_conditions(etag, last_modified_ms):
            return Verdict.FAILED
        return (
            Verdict.PROCEED
            if self._passes_none_match_conditions(etag, last_modified_ms)
            else Verdict.NOT_MODIFIED
        )

    def evaluate_copy(self, etag: str, last_modified_ms: int) -> Verdict:
        """Evaluates the conditions for a copy source. The result is PROCEED or FAILED."""
        verdict = self.evaluate(etag, last_modified_ms)
        return Verdict.FAILED if verdict is Verdict.NOT_MODIFIED else verdict

    def failed_condition(self, etag: str, last_modified_ms: int) -> str:
        """Returns the name of the failed condition for an error document.

        Call this only after a condition has failed.
        """
        if not self._passes_match_conditions(etag, last_modified_ms):
            return "If-Match" if self.if_match is not None else "If-Unmodified-Since"
        return "If-None-Match" if self.if_none_match is not None else "If-Modified-Since"

    def _passes_match_conditions(self, etag: str, last_modified_ms: int) -> bool:
        """Evaluates If-Match or If-Unmodified-Since."""
        if self.if_match is not None:
            return self.if_match.matches_strongly(etag)
        since_ms = self.if_unmodified_since_ms
        return since_ms is None or last_modified_ms // _SECOND_MS <= since_ms // _SECOND_MS

    def _passes_none_match_conditions(self, etag: str, last_modified_ms: int) -> bool:
        """Evaluates If-None-Match or If-Modified-Since."""
        if self.if_none_match is not None:
            return not self.if_none_match.matches_weakly(etag)
        since_ms = self.if_modified_since_ms
        return since_ms is None or last_modified_ms // _SECOND_MS > since_ms // _SECOND_MS


UNCONDITIONAL = Preconditions()


def parse_preconditions(headers: Mapping[str, str], now_ms: int, prefix: str = "") -> Preconditions:
    """Parses the conditions on the request's object or, with `prefix`, on its source object.
    Returns ``UNCONDITIONAL`` if there are no conditions.
    """
    if _CONDITIONS[prefix].isdisjoint(headers):
        return UNCONDITIONAL
    match = headers.get(f"{prefix}if-match")
    none_match = headers.get(f"{prefix}if-none-match")
    modified_since_ms = parse_http_date(headers.get(f"{prefix}if-modified-since", ""))
    if modified_since_ms is not None and modified_since_ms > now_ms:
        modified_since_ms = None
    unmodified_since = headers.get(f"{prefix}if-unmodified-since")
    return Preconditions(
        if_match=None if match is None else parse_entity_tags(match),
        if_none_match=None if none_match is None else parse_entity_tags(none_match),
        if_modified_since_ms=modified_since_ms,
        if_unmodified_since_ms=(
            None if unmodified_since is None else parse_http_date(unmodified_since)
        ),
    )


def parse_entity_tags(text: str) -> EntityTagList:
    """Parses a list of ETags leniently. An unquoted ETag ends at a comma."""
    if text.strip(" \t") == "*":
        return EntityTagList(is_any=True, strong=frozenset())
    strong: list[str] = []
    weak: list[str] = []
    position, end = 0, len(text)
    while position < end:
        if text[position] in " \t,":
            position += 1
            continue
        is_weak = text.startswith("W/", position)
        if is_weak:
            position += 2
        tag, position = _entity_tag(text, position)
        (weak if is_weak else strong).append(tag)
    return EntityTagList(is_any=False, strong=frozenset(strong), weak=frozenset(weak))


def _entity_tag(text: str, position: int) -> tuple[str, int]:
    """Returns the unquoted ETag at ``position`` and the position after it."""
    if text.startswith('"', position):
        closing = text.find('"', position + 1)
        if closing >= 0:
            return text[position + 1 : closing], closing + 1
    comma = text.find(",", position)
    stop = len(text) if comma < 0 else comma
    return text[position:stop].strip(" \t"), stop
