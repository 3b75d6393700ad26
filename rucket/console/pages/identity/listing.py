"""Lists and searches users, groups, roles and policies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.console.pages.identity.kinds import POLICY, USER, attempt, records_in

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.identity.kinds import EntityKind, Record

PAGE_SIZE: Final = 50
_REQUESTS_MAX: Final = 20
"""The number of pages that a search scans before it offers to continue.

Scanning is necessary because IAM cannot search by name.
"""


class SearchResult(NamedTuple):
    """A page of entities, and the query parameters of the next page if there is one."""

    records: list[Record]
    next_query: dict[str, str]


async def search(page: Page, kind: EntityKind) -> SearchResult:
    """Returns the page of entities selected by the query parameters."""
    text = page.query.get("search", "").strip().lower()
    if kind is USER and "marker" not in page.query:
        query = {"search": text, "after": page.query.get("after"), "limit": PAGE_SIZE}
        # This route is refused outside server.admin_networks, where IAM still works.
        listing, _ = await attempt(page.api.admin("GET", "/_admin/v1/account/users", query=query))
        if listing is not None:
            users = [
                {
                    "UserName": user["name"],
                    "Arn": user["arn"],
                    "CreateDate": user["created"],
                    "Disabled": "true" if user["disabled"] else "",
                }
                for user in listing["users"]
            ]
            return SearchResult(users, {"after": listing["next"]} if listing["next"] else {})
    records: list[Record] = []
    marker = page.query.get("marker")
    for _request in range(_REQUESTS_MAX):
        result = await page.api.iam(
            f"List{kind.plural}", Marker=marker, MaxItems=2 * PAGE_SIZE if text else PAGE_SIZE
        )
        listing = records_in(result, kind.plural)
        records += [each for each in listing if text in each[f"{kind.title}Name"].lower()]
        marker = result.findtext("Marker")
        if not marker or len(records) >= PAGE_SIZE:
            break
    records.sort(key=lambda each: each["Arn"].startswith("arn:aws:iam::aws:"))  # Built-ins last.
    return SearchResult(records, {"marker": marker} if marker else {})


async def show_list(kind: EntityKind, page: Page) -> Response:
    """Shows a page of entities, or updates only the results while the user types a search."""
    found, error = await attempt(search(page, kind))
    records, next_query = found or SearchResult([], {})
    text = page.query.get("search", "").strip()
    is_first = not page.query.keys() & {"after", "marker"}
    return page.render(
        "identity/results.html" if page.is_htmx else "identity/list.html",
        kind=kind,
        records=records,
        key="Arn" if kind is POLICY else f"{kind.title}Name",
        error=error,
        search=text,
        next_url=page.url(kind.path, search=text, **next_query) if next_query else "",
        first_url="" if is_first else page.url(kind.path, search=text),
    )


async def show_choices(kind: EntityKind, page: Page) -> Response:
    """Shows the entities that the user can choose from in a dialog."""
    found, error = await attempt(search(page, kind))
    records, next_query = found or SearchResult([], {})
    return page.render(
        "identity/choices.html",
        kind=kind,
        records=records,
        key="Arn" if kind is POLICY else f"{kind.title}Name",
        error=error,
        has_more=bool(next_query),
    )
