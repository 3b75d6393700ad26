"""Checks that a request is refused and changes nothing, without a model of its operation."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.s3model.model.exchange import Exchange, Path
    from rucket_platform.s3model.model.state import Bucket

_VOLATILE_FIELDS = frozenset({"Headers", "Body"})


def other_operation(bucket: Bucket, exchange: Exchange) -> None:
    """Model only the authorization of an operation. A store may lack it, so any error is fine."""
    call = exchange.call
    setting = call.operation.partition("Bucket")[2].removesuffix("Configuration")
    if exchange.response.status >= HTTPStatus.MULTIPLE_CHOICES:
        if call.operation.startswith("PutBucket") and not call.flaw:
            bucket.settings.unavailable |= {setting}
    # MinIO has no websites, and confirms the deletion of a website to anyone.
    elif not (call.operation.startswith("Delete") and setting in bucket.settings.unavailable):
        exchange.succeeded()


@dataclass(slots=True)
class Witness:
    """Compares the responses to the same read before and after refused writes."""

    _before: Exchange | None = None
    _refused_operation: str = ""

    def note_write(self, exchange: Exchange) -> None:
        """Record a write. If the store has accepted it, the earlier read is out of date."""
        entries = exchange.given.get("Delete", {}).get("Objects", ())
        is_refused_batch = 0 < len(entries) == len(exchange.found("Errors") or ())
        if is_refused_batch or exchange.response.status >= HTTPStatus.MULTIPLE_CHOICES:
            self._refused_operation = exchange.call.operation
        else:
            self._before = None

    def compare(self, exchange: Exchange) -> float:
        """Record a difference in a read, and return when the older of the two reads was sent."""
        before, operation = self._before, self._refused_operation
        self._before, self._refused_operation = exchange, ""
        if not (before and operation and before.call == exchange.call):
            return exchange.response.sent_s
        paths: list[Path] = [("HTTPStatusCode",)]
        if exchange.response.status < HTTPStatus.MULTIPLE_CHOICES:
            paths += [*_leaves(before.response.fields), *_leaves(exchange.response.fields)]
        # MinIO lists uploads in a varying order. The rule list-uploads covers the order.
        if _uploads(before) == _uploads(exchange):
            paths = [path for path in paths if path[:1] != ("Uploads",)]
        for path in paths:
            if not exchange.expect("denied-write", path, before.found(*path), subject=operation):
                break
        return before.response.sent_s


def _uploads(exchange: Exchange) -> list[str]:
    return sorted(map(repr, exchange.found("Uploads") or ()))


def _leaves(value: Any, path: Path = ()) -> Iterator[Path]:
    """Yield the path of each value in a response that a script can compare."""
    if isinstance(value, dict) and value:
        for name in sorted(value.keys() - _VOLATILE_FIELDS):
            yield from _leaves(value[name], (*path, name))
    elif isinstance(value, list) and value and isinstance(value[0], dict):
        for index, entry in enumerate(value):
            yield from _leaves(entry, (*path, index))
    elif not isinstance(value, datetime):
        yield path
