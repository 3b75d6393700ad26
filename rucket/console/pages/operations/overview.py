"""The state of the region at a glance, and its current problems."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


async def show_overview(page: Page) -> Response:
    """Renders the layout of the overview page. The content is loaded separately."""
    return page.render("operations/overview.html")


async def show_status(page: Page) -> Response:
    """Renders the part of the overview that refreshes itself."""
    overview = await page.api.admin("GET", "/_admin/v1/overview")
    zones: dict[str, list[dict[str, Any]]] = {}
    for node in overview["nodes"]:
        zones.setdefault(node["zone"], []).append(node)
    return page.render("operations/status.html", overview=overview, zones=sorted(zones.items()))


async def show_problems(page: Page) -> Response:
    """Renders the layout of the problems page. The list is loaded separately."""
    return page.render("operations/problems.html")


async def list_problems(page: Page) -> Response:
    """Renders the current problems with their runbooks."""
    report = await page.api.admin("GET", "/_admin/v1/problems")
    return page.render("operations/problem_list.html", report=report)
