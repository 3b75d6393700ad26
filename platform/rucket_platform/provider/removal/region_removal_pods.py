"""Implements `RemovedRegion` for a region in Kubernetes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.helm_releases import HelmReleases, ReleasePlan
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.clients.admin import DataCheck, GeoStatus, PeerComparison


class RemovedKubernetesRegion:
    """Accesses a region from inside its pods, since the Service may be unreachable."""

    def __init__(self, plan: ReleasePlan, releases: HelmReleases) -> None:
        self._plan, self._releases = plan, releases

    @property
    def name(self) -> str:
        """The region's name in the stack file."""
        return self._plan.name

    def geo_status(self) -> GeoStatus | None:
        """Return the replication status, or None if the release is not installed.

        Raises:
            SubstrateError: None of the pods responded.
        """
        try:
            return self._plan.pods.geo_status()
        except SubstrateError:
            if self._releases.status(self._plan) is NodeStatus.ABSENT:
                return None
            raise

    def compare(
        self, stall_timeout_s: float, on_progress: Callable[[Sequence[DataCheck]], None]
    ) -> dict[str, PeerComparison]:
        """Compare the region with its peers, and return the results by S3 region name."""
        # The command in the pod has its own stall timeout, and prints only the final result.
        del stall_timeout_s, on_progress
        return self._plan.pods.compare_regions()

    def refuse_clients(self) -> None:
        """Detach the pods from the client Service and close the existing connections."""
        self._releases.refuse_clients(self._plan)


def recorded_release(name: str, location: Mapping[str, Any]) -> ReleasePlan:
    """Build a region's release plan from its recorded location, without any chart values."""
    return ReleasePlan(
        name=name,
        namespace=str(location["namespace"]),
        context=location.get("context"),
        values={},
        timeout_s=float(location["start_timeout_s"]),
    )
