"""Pagination for short IAM lists, which are read in full for every page."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.identity.iam_validation import PATH_PREFIX, validate_parameter
from rucket.wire.iam.call import pagination_elements

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.iam.call import Call, Value


def page_of(call: Call, name: str, items: Mapping[str, Value]) -> dict[str, Value]:
    """Sorts the items by key and returns the requested page. `name` is the name of the list element
    in the response.
    """
    marker, limit = call.page()
    keys = sorted(key for key in items if key > marker)
    next_marker = keys[limit - 1] if len(keys) > limit else None
    return {name: [items[key] for key in keys[:limit]], **pagination_elements(next_marker)}


def path_prefix_of(call: Call) -> str:
    """Returns the PathPrefix parameter."""
    return validate_parameter("PathPrefix", call.text("PathPrefix", "/"), PATH_PREFIX)
