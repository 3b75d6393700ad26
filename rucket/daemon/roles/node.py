"""The node process, which owns the log and writes the index.

The process runs recovery and then accepts commands from the gateways. The store orders and applies
those commands. The process periodically syncs the index, so that a restart has little to replay and
the log stays short.
"""

from __future__ import annotations

import asyncio
import logging
import os
from contextlib import closing
from typing import TYPE_CHECKING, Final

from rucket.config.tables.cluster import add_node_command
from rucket.daemon.monitors.data_directory_watch import require_working, watch_data_directory
from rucket.daemon.repair.metadata_recovery import await_metadata_source
from rucket.daemon.sharing.siblings import SIBLINGS
from rucket.daemon.telemetry.node_metrics import measure_quorum, measure_upgrade
from rucket.daemon.wiring.build import NodeParts, build_node
from rucket.datadir.damaged_metadata import (
    DamagedMetadataError,
    classify_index_damage,
    classify_metadata_damage,
)
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OperatingError
from rucket.observe.metrics.device_metrics import DataDirectoryMetrics
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemRandom
from rucket.state.cluster_version import PREVIOUS_CLUSTER_VERSION, cluster_version
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.index_flushing import run_index_flusher, try_flush
from rucket.store.reserve import watch_reserve
from rucket.store.sync_strategy import SyncMode
from rucket.upgrade.user_conversion import finish_user_conversion
from rucket.upgrade.version_raising import (
    KnownVersions,
    raise_standalone_version,
    raise_version_in_cluster,
    report_wait,
)

if TYPE_CHECKING:
    from rucket.cluster.log.replicated_log import ReplicatedLog
    from rucket.config.settings import Settings
    from rucket.daemon.children.child import NotifyReady, StopSignal
    from rucket.store.index.row_versions import RowVersions

_TRANSFER_ATTEMPTS_MAX: Final = 20
_TRANSFER_INTERVAL_S: Final = 0.05

_logger = logging.getLogger(__name__)


async def main(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    """Serves the gateways until the stop signal is set."""
    os.umask(0o077)
    if not settings.cluster.is_enabled:
        await _main(settings, row_versions, stop, notify_ready)
        return
    # However this process ends after a disk failure, its successor stops the server here.
    require_working(settings.storage.directory)
    with closing(AsyncioTasks(1)) as tasks:
        watching = watch_data_directory(tasks, settings.storage.directory, stop.set)
        watch = tasks.spawn(watching, "data-directory")
        try:
            await _main(settings, row_versions, stop, notify_ready)
        except OSError:
            require_working(settings.storage.directory)  # An unmounted disk needs no traceback.
            raise
        finally:
            watch.cancel()


async def _main(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    if settings.database.is_enabled:
        from rucket.daemon.roles import database_node

        await database_node.main(settings, row_versions, stop, notify_ready)
        return
    try:
        await _serve(settings, row_versions, stop, notify_ready)
    except DamagedMetadataError as error:
        await await_metadata_source(settings, error, stop)
        if not stop.is_set():
            raise


async def _serve(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    node = build_node(settings, row_versions, SIBLINGS.machine)
    try:
        replayed = await node.tasks.run_blocking(_open, node, settings)
        _logger.info(
            "recovered: %d records, %d of them replayed",
            node.store.applied_sequence_number,
            replayed,
        )
        _warn_of_weak_durability(settings)
        run_task = asyncio.ensure_future(_run(node, settings))
        if node.member is None:
            await _raise_version(node, run_task)
        listener = await node.server.listen(node.directory.node_socket)
        notify_ready()
        stop_task = asyncio.ensure_future(stop.wait())
        await asyncio.wait({run_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
        stop_task.cancel()
        listener.close()
        if run_task.done():
            with classify_index_damage(node.directory.index, is_member=node.member is not None):
                await run_task
        if node.member is not None:
            await _transfer_leadership(node.member.log)
        run_task.cancel()
        await asyncio.gather(run_task, return_exceptions=True)
        await try_flush(node.store)
    finally:
        node.prefetch_tasks.close()
        node.tasks.close()
        node.index.close()
        if node.member is not None:
            node.member.log.close()
        node.log.close()


async def _raise_version(node: NodeParts, run_task: asyncio.Future[None]) -> None:
    """Raises the cluster version before the node starts serving.

    This release's rules then apply from the first request. If the disk is full, a store of the
    previous release is served as it is, and the node tries again the next time it starts.
    """
    version = node.directory.read_identity().announced_version
    raise_task = asyncio.ensure_future(
        raise_standalone_version(node.store, node.index, SystemRandom(), version)
    )
    await asyncio.wait({run_task, raise_task}, return_when=asyncio.FIRST_COMPLETED)
    if not raise_task.done():
        raise_task.cancel()
        return  # the node has failed, and the caller reports the error
    try:
        await raise_task
    except OperatingError as error:
        if node.index.read(cluster_version) < PREVIOUS_CLUSTER_VERSION:
            raise OperatingError(
                f"cannot upgrade the metadata in {node.directory.root}: {error}. Fix the cause, "
                "and start the server again"
            ) from error
        _logger.warning(
            "cannot raise the cluster version (will retry at the next start): %s", error
        )


async def _transfer_leadership(log: ReplicatedLog) -> None:
    """Transfers leadership before this node stops, which saves the cluster an election timeout.
    Gives up quickly, because the remaining nodes can still hold an election.
    """
    for _ in range(_TRANSFER_ATTEMPTS_MAX):
        if not log.is_leader:
            return
        log.transfer_leadership()
        await asyncio.sleep(_TRANSFER_INTERVAL_S)


def _warn_of_weak_durability(settings: Settings) -> None:
    sync = settings.storage.sync
    strategy = sync.strategy(sync.metadata)
    if not strategy.is_always:
        _logger.warning(
            "storage.sync.metadata is %s: a power failure may lose acknowledged writes. Amount "
            "at risk: %s",
            strategy.mode,
            strategy.loss_window(),
        )
    strategy = sync.strategy(sync.data)
    if not strategy.is_always:
        _logger.warning(
            "storage.sync.data is %s: a power failure may damage acknowledged objects. Reading a "
            "damaged object returns an error, never wrong data. Amount at risk for each gateway "
            "process on each device: %s",
            strategy.mode,
            strategy.loss_window()
            if strategy.mode is not SyncMode.NEVER
            else "all writes since the last sync",
        )


async def _run(node: NodeParts, settings: Settings) -> None:
    jobs = [
        node.store.run(),
        run_index_flusher(node.store, node.tasks, node.shrink_index_wal, node.reclaimer),
        watch_reserve(node.reserve, node.tasks, DataDirectoryMetrics().report),
        measure_upgrade(node.tasks, SqliteIndexReader(node.directory.index)),
        finish_user_conversion(
            node.tasks,
            node.store,
            SqliteIndexReader(node.directory.index),
            SystemRandom(),
            is_leader=lambda: node.member is None or node.member.log.is_leader,
        ),
    ]
    if node.member is not None:
        from rucket.cluster.log.outage_reports import report_outages
        from rucket.daemon.membership.cluster_nodes import follow_nodes

        member, index = node.member, SqliteIndexReader(node.directory.index)
        jobs.append(
            follow_nodes(
                node.tasks, index, settings.cluster, member.update, lambda: member.log.members
            )
        )
        jobs.append(report_outages(node.tasks, member.log))
        jobs.append(measure_quorum(node.tasks, member.log.view))
        version = node.directory.read_identity().announced_version
        name = settings.cluster.node_id
        known_versions = KnownVersions(name, member.log, member.versions, version)
        jobs.append(
            raise_version_in_cluster(node.tasks, node.store, index, SystemRandom(), known_versions)
        )
        join_command = add_node_command(name, str(settings.cluster.members[name]))
        jobs.append(report_wait(node.tasks, index, member.log, join_command))
    await asyncio.gather(*jobs)


def _open(node: NodeParts, settings: Settings) -> int:
    with classify_metadata_damage(is_member=node.member is not None):
        return _open_metadata(node, settings)


def _open_metadata(node: NodeParts, settings: Settings) -> int:
    node.install_snapshot()
    if settings.storage.wal.recovery == "full":
        from rucket.recovery.full_recovery import run_full_check

        key = settings.auth.sealing_key_bytes or node.directory.read_sealing_key()
        run_full_check(OsDisk(), node.directory, key)
    return node.open()
