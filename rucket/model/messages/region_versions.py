"""Refuses the regions whose cluster version is too old for this release.

Every request between regions passes `require_supported_region`. The client checks the peer's
handshake before it sends anything else (`rucket.net.regions.region_client`). A request does not
carry its sender's version, so the server checks the version that the replication stream has
recorded (`rucket.service.geo.receiving.acceptance`). All other code can therefore assume that a
peer has at least `OLDEST_REGION_VERSION`.
"""

from __future__ import annotations

from typing import Final

from rucket.model.errors import RegionOutdatedError

OLDEST_REGION_VERSION: Final = 9
"""The cluster version of the previous release, once its upgrade has been finalized."""


def require_supported_region(name: str, cluster_version: int) -> None:
    """Checks that this release can replicate with a region.

    Raises:
        RegionOutdatedError: The region's cluster version is too old.
    """
    if cluster_version < OLDEST_REGION_VERSION:
        raise RegionOutdatedError(
            f"region {name} has a cluster version below {OLDEST_REGION_VERSION}, so upgraded "
            f"regions do not replicate with it. Stop all nodes of region {name}, and start them "
            "with the release that the upgraded regions run. The unsent changes of all regions "
            "are kept, and will then arrive",
            cluster_version,
        )
