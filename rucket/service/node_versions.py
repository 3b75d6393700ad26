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
            "This waits until the upgrade is finished: until all nodes run this release, and, with "
            "storage.finish_upgrades set to manual, until rucket cluster finish-upgrade."
        )
