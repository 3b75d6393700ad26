"""Parses the query parameters of paginated admin routes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import InvalidArgument
from rucket.wire.http.headers import parse_number

if TYPE_CHECKING:
    from starlette.requests import Request

_DEFAULT_LIMIT: Final = 100
_LIMIT_MAX: Final = 500


class PageQuery(NamedTuple):
    """Selects up to `limit` names that contain `search` and sort after `after`."""

    search: str
    after: str
    limit: int


def page_query(request: Request) -> PageQuery:
    """Returns the requested page. The search text is converted to lowercase.

    Raises:
        InvalidArgument: The limit is out of range.
    """
    query = request.query_params
    limit = parse_number(query.get("limit", str(_DEFAULT_LIMIT)))
    if limit is None or not 1 <= limit <= _LIMIT_MAX:
        raise InvalidArgument(f"The parameter `limit` must be a number from 1 to {_LIMIT_MAX}.")
    return PageQuery(query.get("search", "").lower(), query.get("after", ""), limit)
