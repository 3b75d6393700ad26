"""Finds out whether the sites of any store have caught up with each other.

Most stores have no API for this, and a store in production never reports an empty backlog. Each
site therefore writes and deletes a marker, and the others list it. A store may replicate changes
in any order, so the markers are only a hint. `examination` waits longer before it reports a breach.
"""

from __future__ import annotations

import json
from http import HTTPStatus
from itertools import count
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.histories.regions.workload.documents import admin, element, elements, s3

if TYPE_CHECKING:
    from rucket_platform.histories.regions.workload.sites import Response
    from rucket_platform.verify.guarantees.sites import RealSites

_POLL_S: Final = 0.15


class NotCaughtUp(Exception):
    """The links between the sites are not healthy. The message is a clause that says why."""


class Markers:
    """The markers in one bucket.

    Args:
        timeout_s: The running time that a change may take to reach every site.
    """

    def __init__(self, sites: RealSites, bucket: str, timeout_s: float) -> None:
        self._sites = sites
        self._bucket = bucket
        self._timeout_s = timeout_s
        self._numbers = count()

    async def await_bucket(self) -> None:
        """Wait until every site has the bucket.

        Raises:
            NotCaughtUp: The time has run out.
        """
        await self._await_keys("markers/", set(), "a new bucket")

    async def exchange(self) -> None:
        """Wait until a write and a deletion from each site have reached all sites.

        Raises:
            NotCaughtUp: The time has run out.
        """
        sites, prefix = self._sites, f"markers/{next(self._numbers)}/"
        keys = {region: f"{prefix}{number}" for number, region in enumerate(sites.regions)}
        await sites.gather([self._change(region, "PUT", key) for region, key in keys.items()])
        await self._await_keys(prefix, set(keys.values()), "a new object")
        await sites.gather([self._change(region, "DELETE", key) for region, key in keys.items()])
        await self._await_keys(prefix, set(), "a deletion")

    async def _change(self, region: str, method: str, key: str) -> None:
        request = s3(method, f"/{self._bucket}/{key}", "marker" * (method == "PUT"))
        response = await self._sites.send(region, request, self._sites.root)
        if response is None or response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise NotCaughtUp(f"a {method} request to {region} got {describe(response)}")

    async def _await_keys(self, prefix: str, keys: set[str], change: str) -> None:
        sites = self._sites
        deadline_s = sites.running_s() + self._timeout_s
        # A GET could be forwarded to another site, but a listing is local.
        request = s3("GET", f"/{self._bucket}?list-type=2&prefix={prefix.replace('/', '%2F')}")
        for region in sites.regions:
            while True:
                is_last = sites.running_s() >= deadline_s
                response = await sites.send(region, request, sites.root)
                if response is not None and response.status == HTTPStatus.OK:
                    if set(elements(response.body.decode(), "Key")) == keys:
                        break
                    detail = ""
                else:
                    detail = f" (its listing got {describe(response)})"
                if is_last:
                    raise NotCaughtUp(
                        f"{change} did not reach {region} within {self._timeout_s:.0f} s{detail}"
                    )
                await sites.sleep(_POLL_S)


def describe(response: Response | None) -> str:
    """Return the status and the error code of a response."""
    if response is None:
        return "no response"
    return f"{response.status} {element(response.body.decode(errors='replace'), 'Code')}".strip()


async def rucket_statuses(sites: RealSites) -> dict[str, dict[str, Any]]:
    """Return the replication status of each site that is a Rucket region and reveals it."""
    statuses = {}
    for region in sites.regions:
        response = await sites.send(region, admin("GET", "/_geo/status"), sites.root)
        if response is not None and response.status == HTTPStatus.OK and b"lag_s" in response.body:
            statuses[region] = json.loads(response.body)
    return statuses


def link_problem(statuses: dict[str, dict[str, Any]], lag_s_max: float) -> str:
    """Return why a link of Rucket is unhealthy or behind, or an empty string."""
    for region, status in statuses.items():
        for peer in status["regions"]:
            if peer["state"] != "following" or peer["lag_s"] > lag_s_max:
                return (
                    f"{region} reports the state {peer['state']} and a lag of "
                    f"{peer['lag_s']:.0f} s for {peer['name']}"
                )
    return ""
