"""Sends conditional writes, and reads their results."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation.product.stories.coordinated import (
    CoordinatedRegions,
)

if TYPE_CHECKING:
    from tests.simulation.http_exchange import HttpResponse

CREATE = {"if-none-match": "*"}


async def read(regions: CoordinatedRegions, region: str, key: str) -> str | None:
    """Return the body of an object, or None if it is missing."""
    response = await regions.send(region, f"GET /state/{key}")
    return None if response.status == 404 else response.body.decode()


async def write(
    regions: CoordinatedRegions, region: str, kind: str, key: str, condition: dict[str, str]
) -> HttpResponse:
    """Write the name of the region to a key with a PUT, a copy or a multipart upload."""
    if kind == "put":
        return await regions.send(region, f"PUT /state/{key}", region, condition)
    if kind == "copy":
        source = {"x-amz-copy-source": f"state/source-{region}"}
        return await regions.send(region, f"PUT /state/{key}", "", condition | source)
    complete = await regions.begin_upload(region, f"/state/{key}", region)
    return await regions.send(region, *complete, condition)
