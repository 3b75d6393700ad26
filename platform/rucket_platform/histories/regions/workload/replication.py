"""Asks the regions whether they have caught up, and which conflicts they list."""

from __future__ import annotations

import json
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.histories.regions.calls import Call, Entry, Kind
from rucket_platform.histories.regions.workload.documents import admin, plain_etag, s3

if TYPE_CHECKING:
    from rucket_platform.histories.regions.workload.client import Client
    from rucket_platform.histories.regions.workload.sites import Request, Sites

_POLL_S: Final = 0.7
_CONFIRMATION_S: Final = 0.2
_TIMEOUT_S: Final = 120.0
_IN_FORCE: Final = {"in_force": True}
_CLEAN_SWEEPS: Final = 2
"""A region that was asked first can receive more work from a region that was asked later."""


async def settle(sites: Sites, marker_bucket: str = "") -> str:
    """Waits until all regions have caught up. Returns what is missing if they never do.

    Args:
        marker_bucket: Receives an object in each region. After a cut, a status can be outdated,
            but it is current once that object has been delivered.
    """
    deadline_s, clean_count, backlog = sites.now_s() + _TIMEOUT_S, 0, ""
    for region in sites.regions if marker_bucket else ():
        while not await _succeeds(sites, region, s3("PUT", f"/{marker_bucket}/{region}")):
            if sites.now_s() > deadline_s:
                return f"{region} does not serve clients"
            await sites.sleep(_POLL_S)
    while sites.now_s() < deadline_s:
        await sites.sleep(_CONFIRMATION_S if clean_count else _POLL_S)
        for region in sites.regions:
            if backlog := await _backlog(sites, region):
                break
        clean_count = 0 if backlog else clean_count + 1
        if clean_count == _CLEAN_SWEEPS:
            return ""
    return backlog or "the status keeps changing"


async def await_guarantees(sites: Sites) -> str:
    """Waits until new regions report that their guarantees are in force.

    Returns what is missing if they never do. A release without that report is taken as it is.
    """
    deadline_s = sites.now_s() + _TIMEOUT_S
    for region in sites.regions:
        while not (report := (await _status(sites, region)).get("guarantees", _IN_FORCE))[
            "in_force"
        ]:
            if sites.now_s() > deadline_s:
                return f"the guarantees are not in force in {region}: {report['reason']}"
            await sites.sleep(_CONFIRMATION_S)
    return ""


async def _succeeds(sites: Sites, region: str, request: Request) -> bool:
    response = await sites.send(region, request, sites.root)
    return response is not None and response.status == HTTPStatus.OK


async def _status(sites: Sites, region: str) -> dict[str, Any]:
    response = await sites.send(region, admin("GET", "/_geo/status"), sites.root)
    if response is None or response.status != HTTPStatus.OK:
        return {}
    return dict(json.loads(response.body))


async def _backlog(sites: Sites, region: str) -> str:
    if not (status := await _status(sites, region)):
        return f"{region} does not report its status"
    for peer in status["regions"]:
        permissions = (peer.get("permissions") or {}).get("state", "current")
        if peer["state"] != "following" or peer["waiting_records"] or permissions != "current":
            return (
                f"the stream from {region} to {peer['name']} is {peer['state']} with "
                f"{peer['waiting_records']} waiting changes, and its permissions are {permissions}"
            )
        if peer.get("away_since_ms") is not None:
            return f"{region} still regards {peer['name']} as away"
    if status.get("pending_grants"):
        return f"{region} has pending grants"
    return "" if await _succeeds(sites, region, s3("GET", "/")) else f"{region} is closed"


async def list_conflicts(client: Client, region: str) -> Call:
    """Reads all pages of a region's conflicts, and records them as one call."""
    call = Call(Kind.LIST_CONFLICTS, "ListConflicts", region)
    response = await client.send(call, admin("GET", "/_geo/conflicts"))
    page = json.loads(response.body) if call.is_done else {}
    call.entries = _entries(page)
    while page.get("next_after"):
        request = admin("GET", f"/_geo/conflicts?after={page['next_after']}")
        further = await client.sites.send(region, request, client.sites.root)
        call.status, call.ended_s = further.status if further else 0, client.sites.now_s()
        page = json.loads(further.body) if further and call.is_done else {}
        call.entries += _entries(page)
    return call


def _entries(page: dict[str, Any]) -> tuple[Entry, ...]:
    return (
        *(
            Entry(it["bucket"], it["key"], it["id"], plain_etag(it["etag"]))
            for it in page.get("versions", ())
            if it["is_hidden"]
        ),
        *(Entry(it["name"], it["setting"], reason=it["reason"]) for it in page.get("settings", ())),
    )
