"""Builds the task that completes a change of the cluster secret."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.daemon.wiring.database import register_secret
from rucket.datadir.monitoring_files import ClusterMonitoring, MonitoringFiles
from rucket.jobs.keys.secret_change import SecretChange

if TYPE_CHECKING:
    from rucket.cluster.members import Members
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import JobPorts


def build_secret_change(settings: Settings, ports: JobPorts, members: Members) -> SecretChange:
    """Builds the task for a node that accepts several secrets."""
    cluster, directory = settings.cluster, ports.resources.directory
    files = MonitoringFiles(directory, ports.context.clock)
    return SecretChange(
        ports.context,
        ClusterMonitoring(cluster.node_id, files, members),
        cluster.secret_ids,
        lambda: register_secret(settings) if settings.database.is_enabled else None,
        directory.release_other_sealing_keys,
    )
