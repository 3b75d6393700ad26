"""A short simulated run for each background job, which waits for an effect of that job."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any

from rucket.backup.cluster_backup import choose_backup, restore_cluster
from rucket.daemon.wiring.build import build_bucket_logs
from rucket.datadir.run_files import absent_replicas_file
from rucket.model.errors import MessageRejectedError
from rucket.model.records import PlacementChoice
from rucket.observe.metrics.device_metrics import DeviceState
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.admin.master_keys import confirmed_state
from rucket.service.geo.comparison.reports import request_comparison, view_comparison
from rucket.state.keys.master_keys import KeyState
from rucket.state.rules.stream_rules import stream_positions
from rucket.store.backups.creation import complete_backups
from tests.simulation.cluster import convergence, operations
from tests.simulation.cluster.plan import Plan
from tests.simulation.cluster.run import cluster_limits
from tests.simulation.cluster.scenarios import DirectedRun, Scenario
from tests.simulation.job_coverage.server import Server, wait_for
from tests.simulation.outside import check_order_per_key
from tests.simulation.product.stories.scenario import run_scenario
from tests.simulation.product.world.servers import CONFLICT_MS
from tests.simulation.remote_store import RemoteStore
from tests.simulation.workload import KEYS
from tests.simulation.world import CREDENTIALS, DEVICES
from tests.simulator.trace import Trace
from tests.unit.cluster.loopback_cluster import write

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.product.stories.scenario import QuietRegions

EXERCISES: dict[JobName, Callable[[], None]] = {}

_BODY = bytes(range(250)) * 20
_DAY_MS = 24 * 60 * 60 * 1000
_OLD_KEY, _NEW_KEY = "01" * 32, "02" * 32
_VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


# --- single servers


def _on_server(name: JobName, **config: Any) -> Callable[..., None]:
    """Registers steps for a server that stores ``/bucket/key``."""

    def run(steps: Any) -> None:
        server = Server(name, config)
        with closing(server.scheduler):
            server.run(server.do("PUT /bucket"))
            server.run(server.do("PUT /bucket/key", _BODY))
            server.run(steps(server))

    return lambda steps: EXERCISES.update({name: partial(run, steps)})


@_on_server(JobName.GARBAGE)
async def _deleted_blob_is_removed(server: Server) -> None:
    await server.do("DELETE /bucket/key")
    await server.until(lambda: not server.files("/files/"))


@_on_server(JobName.ORPHANS)
async def _uncommitted_blob_is_removed(server: Server) -> None:
    needed = server.files("/files/")
    with server.onlooker() as context:
        await context.tasks.run_blocking(write, context.blobs, _BODY)
    server.machine.clock.leap(_DAY_MS)
    server.kill_all()
    await server.until(lambda: server.files("/files/") == needed)


@_on_server(JobName.COMPACTION, storage={"packed": {"blob_size_bytes_max": 16 * 1024}})
async def _empty_segment_is_removed(server: Server) -> None:
    segments = server.files(".seg") & server.files("/packed/")
    await server.do("DELETE /bucket/key")
    server.machine.clock.leap(_DAY_MS)
    server.kill_all()
    await server.until(lambda: not segments & server.files(".seg"))


@_on_server(JobName.DRAIN)
async def _drained_device_is_not_needed(server: Server) -> None:
    while not server.files(f"{DEVICES[1]}/files/"):
        await server.do("PUT /bucket/key", _BODY)
    server.start_drain(DEVICES[1])
    await server.until(lambda: server.device_states()[DEVICES[1]] == DeviceState.DRAINED)
    server.destroy_device(DEVICES[1])
    assert await server.do("GET /bucket/key") == _BODY


@_on_server(JobName.CHECKPOINTS)
async def _checkpoint_follows_log_growth(server: Server) -> None:
    await server.client_tasks.sleep(5.0)
    assert not server.files("/checkpoints/")
    for _ in range(server.settings.log_segment_size_bytes // 2000):
        await server.do("PUT /bucket/key", _BODY[:2000])
    await server.until(lambda: server.files("/checkpoints/"))


@_on_server(JobName.SCRUB, storage={"scrub": {"enabled": True}})
async def _damaged_blob_is_quarantined(server: Server) -> None:
    (path,) = server.files("/files/")
    server.machine.device.names.find(path).contents.write(len(_BODY) - 10, b"damage")
    await server.until(lambda: server.files("/quarantine/"))


@_on_server(JobName.LIFECYCLE, storage={"lifecycle": {"day_s": 2, "interval_s": 1}})
async def _object_expires(server: Server) -> None:
    await server.do(
        "PUT /bucket?lifecycle=",
        b"<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>"
        b"<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>",
    )
    await server.until_status("HEAD /bucket/key", 404)


@_on_server(JobName.KEY_ROTATION, storage={"encryption": {"enabled": True, "master_key": _OLD_KEY}})
async def _old_master_key_is_not_needed(server: Server) -> None:
    old_id = server.config.storage.encryption.key_ring().active.key_id
    server.configure(
        {"storage": {"encryption": {"master_key": _NEW_KEY, "previous_keys": [_OLD_KEY]}}}
    )
    server.kill_all()
    await server.do("HEAD /bucket/key")
    with server.onlooker() as context:

        async def is_unused():
            return await confirmed_state(context, old_id) is KeyState.UNUSED

        await server.until(is_unused)
    server.configure({"storage": {"encryption": {"previous_keys": []}}})
    server.cut_power()
    assert await server.do("GET /bucket/key") == _BODY


@_on_server(JobName.BACKUP)
async def _backup_restores_a_lost_disk(server: Server) -> None:
    target, run = server.outside.backups, server.client_tasks.run_blocking
    server.configure({"backup": {"target": "/backups"}})
    server.kill_all()
    await server.until(lambda: run(complete_backups, target))
    server.replace_disk()
    await server.until_status("HEAD /bucket", 404)
    backup, process = await run(choose_backup, target, ""), server.clients
    process.loop_paths = ("/data/run",)
    with server.onlooker() as context:
        await restore_cluster(
            server.config, context, target, backup, lambda *_: None, server.host(process)
        )
    assert await server.do("GET /bucket/key") == _BODY


@_on_server(JobName.EVENTS)
async def _events_arrive(server: Server) -> None:
    await server.until(lambda: server.witness.is_all_told)


@_on_server(
    JobName.NOTIFICATIONS, notifications={"webhook": [{"name": "hook", "url": "https://hook.test"}]}
)
async def _notification_arrives(server: Server) -> None:
    server.outside.failure_rate = 0.5
    await server.do(
        "PUT /bucket?notification=",
        b"<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>"
        b"<Queue>arn:minio:sqs::hook:webhook</Queue></QueueConfiguration>"
        b"</NotificationConfiguration>",
    )
    server.outside.bad_keys = {"bucket/bad": MessageRejectedError}
    await server.do("PUT /bucket/bad")
    await server.do("PUT /bucket/bad")
    await server.do("PUT /bucket/new")
    server.cut_power()
    messages = server.outside.notifications["hook:webhook"]
    await server.until(lambda: any(each.key == "bucket/new" for each in messages))
    server.cut_power()
    server.outside.bad_keys, server.outside.failure_rate = {}, 0.0
    await server.until(lambda: len({each for each in messages if each.key == "bucket/bad"}) == 2)
    check_order_per_key(messages)


@_on_server(JobName.AUDIT, audit={"file": "/audit/audit.log"})
async def _audit_record_arrives(server: Server) -> None:
    server.outside.failure_rate = 0.5
    await server.do("PUT /bucket?versioning=", _VERSIONING)
    server.cut_power()
    await server.until(lambda: b"PutBucketVersioning" in b"".join(server.outside.audit_lines))


@_on_server(JobName.ACCESS_LOGS)
async def _access_log_is_delivered(server: Server) -> None:
    await server.do("PUT /logs")
    await server.do(
        "PUT /logs?policy=",
        b'{"Statement": [{"Effect": "Allow", "Principal": {"Service": "logging.s3.amazonaws.com"},'
        b'"Action": "s3:PutObject", "Resource": "arn:aws:s3:::logs/*"}]}',
    )
    await server.do(
        "PUT /bucket?logging=",
        b"<BucketLoggingStatus><LoggingEnabled><TargetBucket>logs</TargetBucket>"
        b"<TargetPrefix>access/</TargetPrefix></LoggingEnabled></BucketLoggingStatus>",
    )
    await server.do("GET /bucket/key")
    with server.onlooker() as context:
        logs = build_bucket_logs(server.config, context, server.host(server.clients))
        logs.record(server.reports)
        await context.tasks.run_blocking(logs.close)

    async def has_log_object() -> bool:
        return b"<Key>access/" in await server.do("GET /logs")

    await server.until(has_log_object)


async def _replicate_to(remote: Server, server: Server) -> None:
    remote.run(remote.do("PUT /copy"))
    remote.run(remote.do("PUT /copy?versioning=", _VERSIONING))
    server.outside.stores["remote"] = RemoteStore(remote)
    target = {
        "name": "remote",
        "url": "https://remote.test",
        "access_key": CREDENTIALS.access_key_id,
        "secret_key": CREDENTIALS.secret_access_key,
    }
    server.configure({"replication": {"targets": [target]}})
    server.kill_all()
    await server.do("PUT /bucket?versioning=", _VERSIONING)
    await server.do(
        "PUT /bucket?replication=",
        b"<ReplicationConfiguration><Role/><Rule><Status>Enabled</Status><Prefix/><Destination>"
        b"<Bucket>arn:aws:s3:remote::copy</Bucket></Destination></Rule></ReplicationConfiguration>",
    )
    await server.do("PUT /bucket/new", _BODY)
    server.cut_power()
    await server.until(lambda: remote.run(remote.send("GET /copy/new")).body == _BODY)


@_on_server(JobName.BUCKET_REPLICATION)
async def _object_reaches_another_store(server: Server) -> None:
    remote = Server("remote", {})
    with closing(remote.scheduler):
        await _replicate_to(remote, server)


@_on_server(JobName.REPLICATION_TARGETS)
async def _stream_of_removed_target_ends(server: Server) -> None:
    remote = Server("remote", {})
    with closing(remote.scheduler):
        await _replicate_to(remote, server)
    server.configure({"replication": {"targets": []}})
    server.kill_all()
    index = server.machine.index_file.open(server.clients)
    await server.do("HEAD /bucket")
    await server.until(lambda: not any("remote" in name for name in index.read(stream_positions)))


# --- clusters


class _ClusterRun(DirectedRun):
    async def live(self) -> None:
        await self.prepare()
        await self._steps(self)


def _in_cluster(name: JobName, plan: Plan) -> Callable[..., None]:
    """Registers steps for a cluster that stores some objects."""

    def run(steps: Any) -> None:
        with cluster_limits(plan):
            _ClusterRun(0, Trace(None), Scenario(plan, steps)).execute()

    return lambda steps: EXERCISES.update({name: partial(run, steps)})


@_in_cluster(JobName.REPAIR, Plan(3))
async def _lost_replicas_return(cluster: Cluster) -> None:
    cluster.nodes["c"].replace_disk()
    await wait_for(
        cluster.sleep, lambda: not convergence.missing_redundancy(cluster.checker, cluster.nodes)
    )


@_in_cluster(JobName.SURPLUS, Plan(3))
async def _surplus_replicas_are_removed(cluster: Cluster) -> None:
    checker = cluster.checker
    await cluster.until_repaired()
    await operations.change_placement(cluster, PlacementChoice(cluster.placement.rule, 2))
    await wait_for(cluster.sleep, lambda: max(map(checker.count, checker.live)) == 2)


@_in_cluster(JobName.RE_ENCODING, Plan(4))
async def _blobs_are_reencoded_without_a_node(cluster: Cluster) -> None:
    before = set(cluster.checker.live)
    await operations.begin_removal(cluster, "d")
    await wait_for(cluster.sleep, lambda: cluster.checker.live != before)


@_in_cluster(JobName.ABSENT_REPLICAS, Plan(3))
async def _replicas_of_a_dead_node_are_counted(cluster: Cluster) -> None:
    node = cluster.nodes["a"]
    cluster.nodes["c"].halt()
    file = absent_replicas_file(node.directory(node.clients))

    async def are_counted() -> bool:
        return await cluster.client_tasks.run_blocking(file.read) == {
            "c": len(cluster.checker.live)
        }

    await wait_for(cluster.sleep, are_counted)


@_in_cluster(JobName.MISSED_DELETIONS, Plan(3))
async def _unreachable_node_deletes_garbage(cluster: Cluster) -> None:
    await cluster.until_repaired()
    checker, stored = cluster.checker, set(cluster.checker.live)
    name = next(name for name, node in cluster.nodes.items() if node is not cluster.leader)
    cluster.blocked_blob_ports.update((other, name) for other in cluster.nodes)
    await cluster.delete_all(KEYS[:2])
    await wait_for(
        cluster.sleep, lambda: not convergence.uncollected(checker, stored - checker.live, [name])
    )


# --- regions


def _in_regions(name: JobName) -> Callable[..., None]:
    return lambda steps: EXERCISES.update({name: partial(run_scenario, steps)})


@_in_regions(JobName.REGION_REPLICATION)
async def _object_reaches_another_region(regions: QuietRegions) -> None:
    await regions.do("eu", "PUT /bucket", "PUT /bucket/key")
    await wait_for(regions.sleep, lambda: _rows(regions, "us", Table.OBJECTS))


@_in_regions(JobName.REGION_COMPARISON)
async def _regions_are_found_equal(regions: QuietRegions) -> None:
    await regions.do("eu", "PUT /bucket", "PUT /bucket/key")
    await regions.agree()
    with regions.regions["eu"].onlooker() as context:
        token = await request_comparison(context)
        await wait_for(regions.sleep, lambda: view_comparison(context, token).result == "equal")


@_in_regions(JobName.REGION_REFETCH)
async def _lost_blob_is_fetched_from_another_region(regions: QuietRegions) -> None:
    await regions.do("eu", "PUT /bucket")
    await regions.request("eu", "PUT /bucket/key", "data" * 5000)
    await regions.agree()
    lost = _rows(regions, "us", Table.BLOB_REFERENCES)[0]
    with regions.regions["us"].onlooker() as context:
        await context.tasks.run_blocking(context.blobs.delete, lost)
        await request_comparison(context)
    await wait_for(regions.sleep, lambda: lost not in _rows(regions, "us", Table.BLOB_REFERENCES))
    assert (await regions.request("us", "GET /bucket/key")).body == b"data" * 5000


@_in_regions(JobName.HISTORY)
async def _old_conflict_expires(regions: QuietRegions) -> None:
    await regions.do("eu", "PUT /bucket")
    await regions.agree()
    regions.part()
    await regions.do("eu", "PUT /bucket/key")
    await regions.request("us", "PUT /bucket/key", "another value")
    await regions.agree()
    # A comparison that overlaps the expiry can deliver the losing version again, for a new period.
    for _ in range(2):
        for region in regions.regions.values():
            region.clock.leap(2 * CONFLICT_MS)
        await regions.sleep(10)
    await wait_for(
        regions.sleep, lambda: not any(_rows(regions, it, Table.CONFLICTS) for it in ("eu", "us"))
    )


def _rows(regions: QuietRegions, name: str, table: Table) -> list[bytes]:
    return regions.regions[name].machine.index_file.tables[table].keys
