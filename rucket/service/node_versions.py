"""Rejects requests that need a newer cluster version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidRequest
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_STARTUP_MS: Final = 60_000
_POLL_INTERVAL_S: Final = 0.1
_POLL_COUNT_MAX: Final = 30


async def await_startup_version(context: ServiceContext) -> None:
    """Waits up to 3 s for the cluster to reach the newest version, if this node has just started.

    This applies during the first minute after startup. A new cluster is ready about a second before
    its leader raises the version. A script that sets up identities as soon as the cluster is ready
    would otherwise be told to finish an upgrade.
    """
    if context.cluster is None:
        return
    if not 0 <= context.clock.wall_ms() - context.settings.started_at_ms < _STARTUP_MS:
        return
    for _ in range(_POLL_COUNT_MAX):
        if context.index.read(cluster_version) >= NEWEST_CLUSTER_VERSION:
            return
        await context.tasks.sleep(_POLL_INTERVAL_S)


def require_version(snapshot: Snapshot, version: int) -> None:
    """Checks that the active cluster version is at least `version`.

    Raises:
        InvalidRequest: The upgrade to that version has not been finalized.
    """
    if cluster_version(snapshot) < version:
        raise InvalidRequest(
            "This operation is unavailable until the upgrade is finalized. Upgrade all nodes to "
            "this release. If storage.finish_upgrades is set to manual, also run `rucket "
            "cluster finish-upgrade`."
        )
