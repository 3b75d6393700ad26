"""The pages that show nodes and their disks, and check whether a node is safe to stop."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


async def show_nodes(page: Page) -> Response:
    """Renders the layout of the nodes page. The tables are loaded separately."""
    return page.render("operations/nodes.html")


async def list_nodes(page: Page) -> Response:
    """Renders the tables of all nodes and all disks."""
    overview = await page.api.admin("GET", "/_admin/v1/overview")
    return page.render("operations/node_list.html", overview=overview)


async def show_node(page: Page) -> Response:
    """Renders the page for one node."""
    overview = await page.api.admin("GET", "/_admin/v1/overview")
    name = page.params["name"]
    if all(node["name"] != name for node in overview["nodes"]):
        return page.render("operations/no_node.html", status=404, name=name)
    return page.render("operations/node.html", name=name, overview=overview)


async def show_status(page: Page) -> Response:
    """Renders the part of a node's page that refreshes itself."""
    overview = await page.api.admin("GET", "/_admin/v1/overview")
    return page.render("operations/node_status.html", name=page.params["name"], overview=overview)


async def check_stop(page: Page) -> Response:
    """Checks whether a node is safe to stop. The check examines every stored blob."""
    name = page.params["name"]
    verdict = await page.api.admin("GET", "/_cluster/ok-to-stop", query={"nodes": name})
    return page.render("operations/stop_check.html", name=name, verdict=verdict)
