"""Charts of the recorded history: requests, latency, capacity and the size of a bucket."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.page import FormError
from rucket.ports.monitoring import RANGES

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_YOUNG_BUCKET_POINTS: Final = 12


async def show_metrics(page: Page) -> Response:
    """Renders the layout of the metrics page. The charts are loaded separately."""
    return page.render(
        "operations/metrics.html", range=_range_of(page, "1h"), node=page.query.get("node", "")
    )


async def show_charts(page: Page) -> Response:
    """Renders the charts for all nodes or for one node.

    The ``brief`` query parameter omits the less important charts.
    """
    node = page.query.get("node", "")
    query = {"range": _range_of(page, "1h"), "node": node}
    history = await page.api.admin("GET", "/_admin/v1/history", query=query)
    return page.render(
        "operations/charts.html", history=history, node=node, is_brief="brief" in page.query
    )


async def show_bucket_size(page: Page) -> Response:
    """Renders the chart of a bucket's size.

    The default time range is shorter for a new bucket that has little history.
    """
    path = f"/_admin/v1/account/buckets/{page.params['bucket']}/history"
    history = None
    for range_name in [_range_of(page, "")] if "range" in page.query else ["7d", "24h", "1h"]:
        history = await page.api.admin("GET", path, query={"range": range_name})
        if sum(map(bool, history["series"]["size_bytes"])) > _YOUNG_BUCKET_POINTS:
            break
    return page.render("operations/bucket_size.html", history=history)


def _range_of(page: Page, default: str) -> str:
    name = page.query.get("range", default)
    if name not in RANGES:
        raise FormError(f"The time range must be one of {', '.join(RANGES)}.")
    return name
