"""Rejects requests that need a newer cluster version."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidRequest
from rucket.state.cluster_version import cluster_version

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot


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
