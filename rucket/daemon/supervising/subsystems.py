"""Lists the modules of the optional subsystems.

The code that builds a subsystem imports its modules, so a server loads only what it uses. The
supervisor imports the configured subsystems before it forks. Otherwise, each child would spend
time and memory on its own copy.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.config.settings import Settings

SUBSYSTEMS: Final = {
    "cluster": (
        "pyeclib.ec_iface",
        "cryptography.x509",
        "rucket.cluster.blobs.repair_backlog",
        "rucket.cluster.blobs.rewrite_space",
        "rucket.cluster.blobs.widening",
        "rucket.cluster.log.cluster_log_reader",
        "rucket.cluster.log.outage_reports",
        "rucket.cluster.log.replicated_log",
        "rucket.daemon.membership.cluster_nodes",
        "rucket.daemon.membership.failure_detection",
        "rucket.daemon.membership.machine_progress",
        "rucket.daemon.wiring.replicas",
        "rucket.jobs.reclaiming.missed_deletions",
        "rucket.jobs.redundancy.reencoding",
        "rucket.net.cluster.member_sockets",
    ),
    "database": (
        "rucket.daemon.roles.database_node",
        "rucket.database.log_reader",
        "rucket.database.reads.remote_reader",
        "rucket.database.reads.split_reader",
    ),
    "regions": (
        "cryptography.x509",
        "rucket.daemon.telemetry.region_backlogs",
        "rucket.daemon.wiring.refetch",
        "rucket.jobs.regions.expiry",
        "rucket.jobs.regions.comparison",
        "rucket.jobs.regions.replication",
        "rucket.jobs.regions.restrictions.lane",
        "rucket.net.clients.paced_client",
        "rucket.net.regions.region_client",
        "rucket.service.geo.absence",
        "rucket.wire.internode.region_server",
        "rucket.wire.s3.cross_region.merged_uploads",
    ),
    "backup": ("rucket.backup.scheduled_backups", "rucket.jobs.backups"),
    "issuers": ("jwt",),
}


def configured_modules(settings: Settings) -> list[str]:
    """Returns the modules of the subsystems that the settings enable."""
    is_configured = {
        "cluster": settings.cluster.is_enabled,
        "database": settings.database.is_enabled,
        "regions": settings.geo.is_enabled,
        "backup": bool(settings.backup.target),
        "issuers": bool(settings.auth.issuers),
    }
    return [each for name, modules in SUBSYSTEMS.items() if is_configured[name] for each in modules]
