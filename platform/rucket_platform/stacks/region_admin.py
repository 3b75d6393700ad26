"""Accesses the admin API of a stack's regions, either directly or from inside their pods.

Requests to a Kubernetes region go through its pods, because the region may not be directly
reachable from this machine.
"""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.health import first_ready_endpoint
from rucket_platform.errors import ServerUnreachable, SubstrateError
from rucket_platform.substrates.pods import SETTINGS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from typing import Any

    from rucket_platform.clients.admin import GeoStatus
    from rucket_platform.stacks.outputs import RegionOutputs
    from rucket_platform.substrates.pods import Pods

_FINISH: Final = ("rucket", "cluster", "finish-upgrade", *SETTINGS)
_JOB: Final = ("rucket", "admin", "job")
_UNSUPPORTED_OPTION_ERROR: Final = "No such option"


class PodAdmin:
    """A subset of `AdminClient` that runs the `rucket` command in a pod.

    Every method raises `ServerUnreachable` if the command fails.

    Args:
        pod: The pod as `pod/NAME`, or None for any ready pod.
    """

    def __init__(self, pods: Pods, pod: str | None = None) -> None:
        self._pods, self._pod = pods, pod

    def is_upgrade_finalized(self) -> bool:
        """Return whether the upgrade is finalized, or True if the pod does not report this."""
        return bool(self._upgrade_status().get("is_finished", True))

    def newest_version(self) -> int:
        """Return the newest cluster version that the pod supports, or 0 if it is not reported."""
        return int(self._upgrade_status().get("newest_version", 0))

    def finalize_upgrade(self) -> None:
        """Finalize the upgrade to enable new formats. Fails if nodes run different releases."""
        with _as_unreachable():
            self._pods.execute(self._pod, _FINISH)

    def geo_status(self) -> GeoStatus:
        """Return the region's replication status."""
        with _as_unreachable():
            return self._pods.geo_status()

    def change_absence(
        self, regions: Sequence[str], *, is_away: bool, is_planned: bool, is_forced: bool
    ) -> dict[str, Any]:
        """Declare regions away in all surviving regions, or cancel that declaration."""
        flags = {"--cancel": not is_away, "--yes": not is_planned, "--force": is_forced}
        options = [flag for flag, is_set in flags.items() if is_set]
        command = ("rucket", "geo", "away", *regions, *options, "-f", "json", *SETTINGS)
        with _as_unreachable():
            return self._pods.request(self._pod, command, reports_failure=True)

    def jobs(self) -> dict[str, Any]:
        """Return the background jobs of all `nodes`, and the jobs that are `paused`."""
        with _as_unreachable():
            return self._pods.request(self._pod, (*_JOB, "list", "-f", "json", *SETTINGS))

    def bucket_replication(self, bucket: str) -> dict[str, Any]:
        """Return the progress of a bucket's replication `targets`."""
        status = ("rucket", "admin", "replication", "status", bucket)
        with _as_unreachable():
            return self._pods.request(self._pod, (*status, "-f", "json", *SETTINGS))

    def start_job(self, name: str) -> None:
        """Run a background job without waiting for its schedule."""
        with _as_unreachable():
            self._pods.execute(self._pod, (*_JOB, "start", name, *SETTINGS))

    def _upgrade_status(self) -> dict[str, Any]:
        with _as_unreachable():
            try:
                return self._pods.request(self._pod, (*_FINISH, "--dry-run", "-f", "json"))
            except SubstrateError as error:
                if _UNSUPPORTED_OPTION_ERROR in str(error):
                    return {}
                raise


def admin_of(region: RegionOutputs, endpoint: str | None = None) -> AdminClient | PodAdmin:
    """Return an admin client for the region, using `endpoint` or else a ready node."""
    if region.pods is not None:
        return PodAdmin(region.pods)
    return AdminClient(connection_to(region, endpoint))


def connection_to(region: RegionOutputs, endpoint: str | None = None) -> Connection:
    """Return a connection with the root key, using `endpoint` or else a ready node."""
    return Connection(
        endpoint or first_ready_endpoint(region.endpoints),
        region.s3_region,
        region.access_key_id,
        region.secret_access_key,
        authority=region.authority,
    )


def node_admins(region: RegionOutputs) -> list[AdminClient | PodAdmin]:
    """Return an admin client for each node of the region.

    Raises:
        ServerUnreachable: The pods could not be listed.
    """
    if region.pods is None:
        return [admin_of(region, endpoint) for endpoint in region.endpoints]
    with _as_unreachable():
        names = [pod["metadata"]["name"] for pod in region.pods.all()]
    return [PodAdmin(region.pods, f"pod/{name}") for name in names]


@contextmanager
def _as_unreachable() -> Iterator[None]:
    try:
        yield
    except SubstrateError as error:
        raise ServerUnreachable(str(error)) from error
