"""A region in Kubernetes, while it leaves its deployment."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.helm_releases import HelmReleases, ReleasePlan
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.admin import GeoStatus


class LeavingPods:
    """A region by its release, which may have no address for this machine: a pod is asked."""

    def __init__(self, plan: ReleasePlan, releases: HelmReleases) -> None:
        self._plan, self._releases = plan, releases

    @property
    def name(self) -> str:
        """In the stack file."""
        return self._plan.name

    def geo_status(self) -> GeoStatus | None:
        """Ask one of its pods; None where it was never installed.

        Raises:
            SubstrateError: None answers.
        """
        try:
            return self._plan.pods.geo_status()
        except SubstrateError:
            if self._releases.status(self._plan) is NodeStatus.ABSENT:
                return None
            raise

    def refuse_clients(self) -> None:
        """Have its Service lead nowhere, and end the connections that there are."""
        self._releases.refuse_clients(self._plan)


def noted_release(name: str, noted: Mapping[str, Any]) -> ReleasePlan:
    """The release of a region by what the deployment has noted; its values stay as they are."""
    return ReleasePlan(
        name=name,
        namespace=str(noted["namespace"]),
        context=noted.get("context"),
        values={},
        timeout_s=float(noted["start_timeout_s"]),
    )
