"""A simulated node whose metadata is in the simulated database."""

from contextlib import nullcontext
from dataclasses import replace
from functools import partial

from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.log.cluster_log_reader import read_log_for_peers
from rucket.config.tables.database import DatabaseSettings
from rucket.daemon.membership.cluster_nodes import follow_nodes
from rucket.database.binding import join_database, read_binding, write_binding
from rucket.database.confirmation import PositionConfirmer
from rucket.database.local_copy import local_mark
from rucket.database.log_reader import DatabaseLogReader
from rucket.database.node_ports import NodePorts
from rucket.database.reads.remote_reader import RemoteIndexReader
from rucket.database.reads.split_reader import SplitIndexReader
from rucket.database.rollback_detection import CheckedReader, RolledBackError
from rucket.database.store import DatabaseStore
from rucket.database.trimming import LogTrimmer
from rucket.net.commits.commit_server import CommitServer
from rucket.ports.database import DatabaseUnavailableError
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.upgrade.version_raising import KnownVersions, raise_version_in_cluster
from tests.simulation.cluster.node import Node
from tests.simulation.consensus.cluster import MemberNetwork
from tests.simulation.database.server import Connection
from tests.simulation.world import LOG_DIRECTORY, NODE_ENDPOINT
from tests.simulator.index import SimulatedIndexFile
from tests.simulator.process import SimulatedRandom, SimulatedTasks
from tests.simulator.threads import SimulatedThreads

_SETTINGS = DatabaseSettings.model_construct(url="postgresql://simulated")
_STREAM_BACKLOG_BYTES_MAX = 1024**4
_SHORT_LOG_BYTES = 4000


class DatabaseNode(Node):
    """Its `log` attribute is the `DatabaseStore`."""

    has_detected_rollback = False

    def _config_values(self):
        return super()._config_values() | {"database": _SETTINGS}

    def _new_machine(self, name):
        machine = super()._new_machine(name)
        machine.index_file.on_commit = lambda: None  # The checker watches the database instead.
        return machine

    async def _run_node(self, process):
        try:
            await self._serve(process)
        except DatabaseUnavailableError:
            self.node.is_ready()  # A new node may fail any number of times during an outage.
            raise
        except RolledBackError:
            self.has_detected_rollback = True
            self.halt()
            process.check_alive()

    async def _serve(self, process):
        cluster, machine, tasks = self.cluster, self.machine, SimulatedTasks(process)
        random = SimulatedRandom(self.scheduler, f"{machine.name}{process.name}")
        await self._start_server(process)
        database, directory = self._connect(process), self.directory(process)
        save_mark = partial(write_binding, directory.disk, directory.database_binding)
        open_index = partial(machine.index_file.open, process)
        peers = set(self.config.cluster.members)

        def bind():
            directory.disk.make_directory(LOG_DIRECTORY)
            bound = read_binding(directory.disk, directory.database_binding)
            if bound is None:
                bound = join_database(database, b"owner", random, has_blobs=False)
                save_mark(bound)
            return bound

        def update(known):
            peers.clear()
            peers.update(node.name for node in known.nodes)
            store.set_nodes(known.nodes)

        ports = NodePorts(
            database,
            ChangeTrackingIndex(open_index(), self._row_stamps),
            open_index(),
            save_mark,
            MemberNetwork(cluster, self.name, process, peers.__contains__),
            tasks,
            SimulatedThreads(process),
            machine.clock,
            random,
        )
        store = DatabaseStore(self.name, sorted(peers), await tasks.run_blocking(bind), ports)
        await store.open()
        self.log = store
        process.at_end(self._has_no_log)
        plan = cluster.plan
        kept_bytes = _SHORT_LOG_BYTES if plan.has_short_journals else plan.checkpoint_log_bytes
        trimmer = LogTrimmer(database, open_index, kept_bytes, _STREAM_BACKLOG_BYTES_MAX, {})
        versions = KnownVersions(self.name, store, cluster.versions)
        for loop in (
            follow_nodes(tasks, ports.index, self.config.cluster, update),
            *store.loops(),
            trimmer.run(tasks, lambda: store.is_leader),
            self._flush_often(store, tasks),
            raise_version_in_cluster(tasks, store, ports.index, random, versions),
        ):
            tasks.spawn_essential(loop, loop.__qualname__)
        await CommitServer(store, self.network.attach(process), store.view).listen(NODE_ENDPOINT)
        self._node_is_ready()
        await process.failure

    async def forget_history(self):
        """Removes the binding and the local index of a halted node."""
        process = self.machine.start("operator")
        directory = self.directory(process)
        await self.cluster.client_tasks.run_blocking(
            directory.disk.remove, directory.database_binding
        )
        SimulatedIndexFile(self.scheduler).copy_onto(self.machine.index_file)
        self.machine.index_file.sync()

    def _connect(self, process):
        return Connection(self.cluster.server, self.name, process)

    def _reader(self, process):
        read_mark = partial(self.machine.index_file.open(process).read, local_mark)
        return CheckedReader(self._connect(process), read_mark)

    def _confirmer(self, process):
        """A simulated thread cannot sleep, so a job commits whenever its node is behind."""
        read_mark = partial(self.machine.index_file.open(process).read, local_mark)
        return PositionConfirmer(self._connect(process), read_mark, lambda _: None)

    def _open_log(self, process, *, outlines=False):
        return DatabaseLogReader(self._reader(process), outlines=outlines)

    def remote_index(self, process):
        return RemoteIndexReader(self._reader(process), self._confirmer(process).confirm)

    whole_index = remote_index

    def _make_gateway(self, process, devices=None):
        gateway = super()._make_gateway(process, devices)
        barrier = gateway.cluster.read_barrier
        return replace(
            gateway,
            index=SplitIndexReader(gateway.index, self._reader(process), gateway.tasks, barrier),
            offloading_index=self.remote_index(process),
            open_log=partial(self._open_log, process),
        )

    def _job_resources(self, process):
        resources = super()._job_resources(process)
        resources.open_index = partial(self.remote_index, process)
        resources.open_log = partial(self._open_log, process)
        resources.open_log_outline = partial(self._open_log, process, outlines=True)
        return resources

    def read_log(self, after):
        process, _ = self.serving_blobs()
        open_index = partial(self.machine.index_file.open, process)
        return read_log_for_peers(partial(self._open_log, process), open_index, after)

    def groups(self):
        process, own = self.serving_blobs()
        return GroupDigestVerifier(own, lambda: nullcontext(self.remote_index(process)))
