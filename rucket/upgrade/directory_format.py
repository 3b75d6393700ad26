"""Upgrades the format of the data directory when the cluster version increases."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.state.cluster_version import (
    NEWEST_CLUSTER_VERSION,
    cluster_version,
    require_supported_version,
)

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.index import Snapshot


class FormatUpgrader:
    """Upgrades the directory's format before rows of a newer cluster version are committed.

    This ensures that earlier releases refuse to open a directory containing data they cannot read.
    """

    def __init__(self, directory: DataDirectory) -> None:
        self._directory = directory
        self._format_version = directory.read_identity().format_version

    def check(self, rows: Snapshot) -> None:
        """Checks the index before the log is replayed.

        Raises:
            UnknownFormatError: the index has a cluster version from a newer release.
        """
        require_supported_version(cluster_version(rows), self._directory.index)
        self.upgrade_if_needed(rows)

    def upgrade_if_needed(self, rows: Snapshot) -> None:
        """Upgrades the format if the uncommitted `rows` require it."""
        if self._format_version < NEWEST_CLUSTER_VERSION:
            version = cluster_version(rows)
            if version > self._format_version:
                self._format_version = self._directory.upgrade_format(version).format_version
