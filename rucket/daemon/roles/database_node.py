"""The node process of a cluster whose metadata is in a database (`rucket.database.store`)."""

from __future__ import annotations

import asyncio
import logging
from contextlib import ExitStack, closing
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rucket.config.tables.cluster import add_node_command
from rucket.daemon.membership.cluster_nodes import follow_nodes
from rucket.daemon.repair.metadata_recovery import SET_ASIDE_MAX
from rucket.daemon.telemetry.node_metrics import measure_database, measure_quorum, measure_upgrade
from rucket.daemon.wiring.build import backlog_overrides
from rucket.daemon.wiring.database import connect, connect_node, owner_of
from rucket.daemon.wiring.replicated_log import (
    MemberParts,
    addresses_of,
    connect_members,
    shared_sealing_key,
)
from rucket.database.binding import join_database, read_binding, write_binding
from rucket.database.first_row_count import start_row_count
from rucket.database.node_ports import NodePorts
from rucket.database.store import DatabaseStore
from rucket.database.trimming import LogTrimmer
from rucket.datadir.damaged_metadata import (
    DamagedMetadataError,
    classify_index_damage,
    classify_metadata_damage,
    list_set_aside,
    record_damage,
)
from rucket.devices.node_devices import open_node_devices
from rucket.net.commits.commit_server import CommitServer
from rucket.net.sockets.unix_sockets import UnixSockets
from rucket.observe.metrics.device_metrics import DataDirectoryMetrics
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.state.cluster_version import PREVIOUS_CLUSTER_VERSION
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from rucket.store.index_flushing import run_index_flusher, try_flush
from rucket.store.reserve import Reserve, watch_reserve
from rucket.upgrade.completion import is_upgraded
from rucket.upgrade.database_tables import migrate_tables
from rucket.upgrade.directory_format import FormatUpgrader
from rucket.upgrade.user_conversion import finish_user_conversion
from rucket.upgrade.version_raising import KnownVersions, raise_version_in_cluster, report_wait

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.children.child import NotifyReady, StopSignal
    from rucket.ports.database import Database, Mark
    from rucket.store.index.row_versions import RowVersions

_THREAD_COUNT: Final = 8

_logger = logging.getLogger(__name__)


async def main(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    """Serves the gateways until the stop signal is set."""
    directory = settings.storage.directory
    try:
        with ExitStack() as stack, classify_index_damage(directory.index, is_member=True):
            await _serve(settings, row_versions, stop, notify_ready, stack)
    except DamagedMetadataError as error:
        if len(list_set_aside(directory, directory.disk)) < SET_ASIDE_MAX:
            _logger.warning("%s. The local index will be copied from the database again", error)
            record_damage(directory, directory.disk, includes_log=False)
        raise


def _prepare_directory(settings: Settings, database: Database) -> Mark:
    """Creates the data directory and its binding as needed, and returns the bound mark."""
    storage, random = settings.storage, SystemRandom()
    directory = storage.directory
    directory.prepare(SystemClock(), random, finalizes_upgrades=storage.finalizes_upgrades)
    has_key = settings.auth.sealing_key is not None
    directory.ensure_sealing_key(random, None if has_key else shared_sealing_key(settings.cluster))
    directory.disk.make_directory(directory.log)  # Gateways test the disk there.
    bound = read_binding(directory.disk, directory.database_binding)
    if bound is None:
        directory.upgrade_format(PREVIOUS_CLUSTER_VERSION)  # Old releases would ignore the binding.
        blob_ids = open_node_devices(directory, has_peers=True).blobs.list_ids(None, 1)
        bound = join_database(database, owner_of(settings), random, has_blobs=bool(blob_ids))
        write_binding(directory.disk, directory.database_binding, bound)
    return bound


async def _serve(
    settings: Settings,
    row_versions: RowVersions,
    stop: StopSignal,
    notify_ready: NotifyReady,
    stack: ExitStack,
) -> None:
    cluster, directory, wal = settings.cluster, settings.storage.directory, settings.storage.wal
    disk, clock, random = directory.disk, SystemClock(), SystemRandom()
    reserve = Reserve(disk, directory.root)
    reserve.release_for_start()
    database = stack.enter_context(closing(connect_node(settings)))
    bound = _prepare_directory(settings, database)
    with classify_metadata_damage(is_member=True):
        index = stack.enter_context(closing(SqliteIndex(directory.index, disk)))
    open_index = partial(SqliteIndexReader, directory.index)
    writer_index = stack.enter_context(closing(open_index()))
    tasks = stack.enter_context(closing(AsyncioTasks(_THREAD_COUNT)))
    addresses = addresses_of(cluster)
    sockets = connect_members(cluster, addresses, clock, directory)
    ports = NodePorts(
        database=database,
        index=ChangeTrackingIndex(index, row_versions),
        writer_index=writer_index,
        save_mark=partial(write_binding, disk, directory.database_binding),
        transport=sockets,
        tasks=tasks,
        threads=SystemThreads(),
        clock=clock,
        random=random,
        check_rows=FormatUpgrader(directory).check,
        reserve=reserve,
    )
    store = DatabaseStore(cluster.node_id, cluster.members, bound, ports)
    await store.open()
    _logger.info("the metadata database is at record %d", store.applied_sequence_number)
    member = MemberParts(sockets.feature_levels, sockets.newest_versions, store, addresses)
    version = directory.read_identity().announced_version
    versions = KnownVersions(cluster.node_id, store, member.versions, version)
    retention = wal.checkpoint_log_bytes, wal.stream_backlog_bytes_max, backlog_overrides(settings)
    server = CommitServer(store, UnixSockets(), member.view)
    listener = await server.listen(directory.node_socket)
    join_command = add_node_command(cluster.node_id, str(cluster.members[cluster.node_id]))

    def may_count_rows() -> bool:
        return store.is_leader and index.read(is_upgraded)

    loops = [
        asyncio.ensure_future(loop)
        for loop in (
            follow_nodes(tasks, index, cluster, member.update),
            *store.loops(),
            LogTrimmer(database, open_index, *retention).run(tasks, lambda: store.is_leader),
            run_index_flusher(store, tasks, index.shrink_wal),
            watch_reserve(reserve, tasks, DataDirectoryMetrics().report),
            measure_quorum(tasks, store.view),
            measure_database(tasks, store.view),
            migrate_tables(database, index, tasks),
            start_row_count(connect(settings), tasks, may_count_rows),
            measure_upgrade(tasks, index),
            finish_user_conversion(tasks, store, index, random, lambda: store.is_leader),
            raise_version_in_cluster(tasks, store, index, random, versions),
            report_wait(tasks, index, store, join_command),
        )
    ]
    running: asyncio.Future[Any] = asyncio.gather(*loops)
    stopped = asyncio.ensure_future(stop.wait())
    notify_ready()
    try:
        await asyncio.wait([running, stopped], return_when=asyncio.FIRST_COMPLETED)
        listener.close()
        if running.done():
            await running
        await store.stop()
    finally:
        for task in (*loops, stopped):
            task.cancel()
        await asyncio.gather(running, *loops, return_exceptions=True)
    await try_flush(store)
