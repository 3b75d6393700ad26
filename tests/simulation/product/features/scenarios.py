"""Directed runs that reach rare combinations with almost any seed.

A scenario only chooses the requests and their order. It is judged by the checks of random runs.
"""

from __future__ import annotations

from functools import partial
from itertools import count
from types import SimpleNamespace

from rucket.jobs.runner import SWITCHES_POLL_S
from rucket.model.messages.region_messages import Batch, SentRemoval, decode_message
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.commits import new_commit_id
from rucket.service.geo.membership.absences import declare_away
from rucket.service.geo.sending import piece_sending
from rucket.state.job_controls import pause_job
from rucket.state.rules.bucket_merging import bucket_state
from tests.simulation.product import faults
from tests.simulation.product.features import (
    claims,
    damage,
    emptying,
    liveness,
    old_state,
    procedures,
    timed_faults,
)
from tests.simulation.product.features.final_state import until_converged
from tests.simulation.product.features.idling import idle_and_wake
from tests.simulation.product.features.lock_clients import LONG_S
from tests.simulation.product.features.lock_model import COMPLIANCE, GOVERNANCE
from tests.simulation.product.features.model import DAY_S, SKEW_S, Rules
from tests.simulation.product.features.plan import (
    ARCHIVE,
    LOCKABLE,
    LOCKED,
    PLAIN,
    VERSIONED,
    Feature,
    Plan,
)
from tests.simulation.product.features.region import SPARE_DEVICE
from tests.simulation.product.features.run import run_seed
from tests.simulation.product.features.slow_reads import read_slowly
from tests.simulation.product.features.workload import SLOW_SIZE_BYTES
from tests.simulation.product.world.peers import Way
from tests.simulator.breakable_disk import Fault

SCENARIOS = {
    "idle_server": (Plan((1,), idles=True), idle_and_wake),
    "idle_machine": (Plan((3,), idles=True), partial(idle_and_wake, is_machine=True)),
    "idle_cluster": (Plan((3,), idles=True), idle_and_wake),
    "idle_regions": (Plan((1, 1), idles=True), idle_and_wake),
    "idle_cluster_region": (Plan((3, 1), idles=True), idle_and_wake),
    "slow_read_on_a_server": (Plan((1,)), read_slowly),
    "slow_reads_in_a_cluster": (Plan((3,)), read_slowly),
    "slow_reads_with_a_database": (Plan((3,), frozenset({Feature.DATABASE})), read_slowly),
}
QUICK_SCENARIOS = (
    "idle_server",
    "slow_read_on_a_server",
    "renames_during_key_rotation",
    "rule_removed_while_home_is_down",
    "removed_region_is_erased",
    "governance_retention_after_a_compliance_retention",
    "lock_enabled_during_a_partition",
    "home_region_is_full",
    "comparison_after_a_device_loss",
    "old_snapshot_returns",
    "snapshot_from_before_a_recovery",
    "key_rotation_before_a_failover",
    "move_before_a_restored_region_rejoins",
    "expiration_after_a_database_restart",
    "database_failover_during_replication",
)
"""The scenarios that run before every merge."""


def _scenario(node_counts, *features):
    def register(course):
        SCENARIOS[course.__name__] = Plan(node_counts, frozenset(features)), course
        return course

    return register


def run_scenario(name, seed, listener=None):
    """Runs a scenario. The seed decides the delays and the order of concurrent steps."""
    return run_seed(seed, *SCENARIOS[name], listener)


async def _fill(workload, region, bucket, object_count, size_bytes=5000):
    paths = [f"/{bucket}/key-{number}" for number in range(object_count)]
    for path in paths:
        await workload.put(region, path, size_bytes)
    return paths


async def _return_before_catching_up(deployment, home, other):
    deployment.ways.cut.add((other.name, home.name))
    home.nodes[0].resume()
    await deployment.sleep(2)
    deployment.ways.cut.clear()


async def _pause(deployment, region, job_name, *, is_paused=True):
    with region.nodes[0].onlooker() as context:
        await context.commits.commit(
            pause_job(new_commit_id(context), job_name, is_paused=is_paused)
        )
    await deployment.sleep(2 * SWITCHES_POLL_S)


async def _hide_slow_objects(workload, region):
    for path in await _fill(workload, region, VERSIONED, 3, SLOW_SIZE_BYTES):
        await workload.delete(region, path)
    await workload.set_rules(region, VERSIONED, Rules(removes_markers=True))


@_scenario((1,), Feature.ENCRYPTION)
async def renames_during_key_rotation(deployment, workload):
    (region,) = deployment.regions.values()
    await _fill(workload, region, PLAIN, 20, 100)
    rotation = deployment.tasks.spawn(procedures.rotate_key(deployment, region), "rotation")
    numbers = count(9999, -1)
    while not rotation.done():
        last = max(region.contents.versions)
        await workload.rename(region, last.path, f"/{PLAIN}/a-{next(numbers)}")
        await deployment.sleep(0.05)
    await rotation


@_scenario((1, 1))
async def transition_during_backlog(deployment, workload):
    home, _ = deployment.regions.values()
    await workload.set_rules(home, PLAIN, Rules(transition_days=1))
    await _fill(workload, home, PLAIN, 3, 2 * SLOW_SIZE_BYTES)


@_scenario((1, 1))
async def unmounted_device_during_backlog(deployment, workload):
    home, other = deployment.regions.values()
    (server,) = home.nodes
    deployment.ways.cut.add((home.name, other.name))
    await _fill(workload, home, PLAIN, 8)
    server.kill_all()
    server.device_faults[SPARE_DEVICE] = Fault.GONE
    deployment.ways.cut.clear()
    await deployment.sleep(5)
    server.kill_all()
    server.device_faults.clear()


@_scenario((3,))
async def replacement_after_log_truncation(deployment, workload):
    (region,) = deployment.regions.values()
    while any(node.log.first_sequence_number() == 1 for node in region.nodes):
        await _fill(workload, region, PLAIN, 10, 100)
    await deployment.sleep(3)
    await procedures.replace_nodes(deployment, region)


@_scenario((1, 1))
async def rule_removed_while_home_is_down(deployment, workload):
    home, other = deployment.regions.values()
    await workload.set_rules(home, PLAIN, Rules(expiration_days=6))
    await _fill(workload, home, PLAIN, 3, 100)
    await until_converged(deployment)
    home.nodes[0].halt()
    await _stop_waiting(other)
    await workload.set_rules(other, PLAIN, Rules())
    await deployment.sleep(7 * DAY_S)
    await _return_before_catching_up(deployment, home, other)


@_scenario((1, 1), Feature.VERSIONING)
async def overwrite_while_home_is_down(deployment, workload):
    home, other = deployment.regions.values()
    await workload.set_rules(home, VERSIONED, Rules(expiration_days=6))
    await _fill(workload, home, VERSIONED, 3, 100)
    await until_converged(deployment)
    home.nodes[0].halt()
    await deployment.sleep(6 * DAY_S)
    await _fill(workload, other, VERSIONED, 3, 100)
    await _return_before_catching_up(deployment, home, other)


@_scenario((1, 1), Feature.VERSIONING)
async def marker_rule_during_backfill(deployment, workload):
    home, _ = deployment.regions.values()
    await _hide_slow_objects(workload, home)
    await until_converged(deployment)
    await procedures.refill_region(deployment, home)


@_scenario((1,), Feature.VERSIONING)
async def marker_rule_during_restore(deployment, workload):
    (region,) = deployment.regions.values()
    await _hide_slow_objects(workload, region)
    await procedures.back_up_and_restore(deployment, region)


@_scenario((1, 1, 1))
async def loss_of_a_partly_replicated_region(deployment, workload):
    lost, informed, uninformed = deployment.regions.values()
    await workload.put(lost, f"/{PLAIN}/deleted")
    await until_converged(deployment)
    deployment.ways.cut.add((lost.name, uninformed.name))
    await deployment.sleep(1)
    await workload.delete(lost, f"/{PLAIN}/deleted")
    await _fill(workload, lost, PLAIN, 3)
    await deployment.until(
        lambda: informed.contents.versions == lost.contents.versions, "the first replicas"
    )
    await procedures.lose_region(deployment, lost)


@_scenario((1, 1))
async def bucket_deletion_during_transfer(deployment, workload):
    home, _ = deployment.regions.values()
    # The transfers outlive their objects, because the data is not collected.
    await _pause(deployment, home, JobName.GARBAGE)
    for _ in range(6):
        await workload.use_temporary_bucket(home, 100_000)
        await deployment.sleep(0.5)
    await _pause(deployment, home, JobName.GARBAGE, is_paused=False)


async def _write_without_bucket_replication(deployment, workload):
    writer = deployment.regions["ap"]
    await _pause(deployment, writer, JobName.BUCKET_REPLICATION)
    await _fill(workload, writer, VERSIONED, 2, SLOW_SIZE_BYTES)
    await until_converged(deployment)
    return writer


@_scenario((1, 1), Feature.VERSIONING, Feature.BUCKET_REPLICATION)
async def refill_before_bucket_replication(deployment, workload):
    writer = await _write_without_bucket_replication(deployment, workload)
    await procedures.refill_region(deployment, writer)
    await until_converged(deployment)
    await claims.read_all(deployment, deployment.regions[writer.name])


@_scenario((1, 1, 1), Feature.VERSIONING, Feature.BUCKET_REPLICATION)
async def loss_before_bucket_replication(deployment, workload):
    writer = await _write_without_bucket_replication(deployment, workload)
    await procedures.lose_region(deployment, writer)
    await until_converged(deployment)
    await claims.read_all(deployment, deployment.regions["eu"])


@_scenario((1, 3))
async def transfer_ends_on_a_stale_node(deployment, workload):
    sender, receiver = deployment.regions.values()
    leader = receiver.cluster.leader
    stale = next(node for node in receiver.nodes if node is not leader)
    piece_count = 10

    def pick_gateway():
        """Fails over after the last piece, to a node that has applied only the first pieces."""
        stored_count = len(receiver.contents.snapshot.scan(Table.PARTS, b"", None, piece_count))
        if stored_count == piece_count // 2:
            stale.node.process.pause()
        if stored_count < piece_count:
            return leader.pick_gateway()
        deployment.scheduler.call_later(0.5, stale.node.process.resume)
        return stale.pick_gateway()

    deployment.ways.regions[receiver.name] = SimpleNamespace(pick_gateway=pick_gateway)
    await workload.put(sender, f"/{PLAIN}/large", piece_count * piece_sending.PIECE_SIZE_BYTES)


@_scenario((1, 1))
async def late_position_reaches_an_empty_region(deployment, workload):
    sender, wiped = deployment.regions.values()
    ways, positions = deployment.ways, []
    send = ways.request

    async def record_positions(source, target, request):
        is_batch = source == sender.name and request.raw_path.endswith(b"/changes")
        if is_batch and decode_message(request.body, Batch).told:
            positions.append(request)
        return await send(source, target, request)

    ways.request = record_positions
    await _fill(workload, sender, PLAIN, 3)
    await until_converged(deployment)
    sender.nodes[0].halt()
    wiped.destroy()
    empty = deployment.start_region(wiped.name, wiped.others, 1)
    await deployment.sleep(2)
    await send(sender.name, empty.name, positions[-1])
    sender.nodes[0].resume()


@_scenario((1, 1))
async def bucket_deletion_overtakes_the_tombstone(deployment, workload):
    home, other = deployment.regions.values()
    await _pause(deployment, home, JobName.GARBAGE)
    await home.require("PUT", "/temporary")
    deployment.ways.piece_delay_s = 0.2  # The transfer outlasts the bucket.
    await workload.put(home, "/temporary/large", 3 * SLOW_SIZE_BYTES)
    await deployment.sleep(1)
    await _pause(deployment, home, JobName.REGION_COMPARISON)
    send = deployment.ways.request

    async def delay_tombstones(source, target, request):
        if request.raw_path.endswith(b"/changes"):
            changes = decode_message(request.body, Batch).changes
            await deployment.sleep(15 * any(isinstance(each, SentRemoval) for each in changes))
        return await send(source, target, request)

    deployment.ways.request = delay_tombstones
    await workload.delete(home, "/temporary/large")
    await home.require("DELETE", "/temporary")
    # A full sync or a comparison sends the bucket's current state, regardless of the log's order.
    batch = Batch(home.name, (bucket_state(home.contents.snapshot, "temporary"),), ())
    await deployment.sleep(SKEW_S)
    await Way(deployment.ways, home.name, other.name).send_changes(batch)
    await until_converged(deployment)
    for job_name in (JobName.GARBAGE, JobName.REGION_COMPARISON):
        await _pause(deployment, home, job_name, is_paused=False)


@_scenario((1, 1, 1))
async def status_of_the_versions_of_a_lost_region(deployment, workload):
    informed = deployment.regions["eu"]
    await _pause(deployment, informed, JobName.REGION_COMPARISON)
    await loss_of_a_partly_replicated_region(deployment, workload)
    await deployment.sleep(2)
    await claims.read_all(deployment, informed)
    await _pause(deployment, informed, JobName.REGION_COMPARISON, is_paused=False)


@_scenario((1, 1, 1))
async def refill_while_a_third_region_is_behind(deployment, workload):
    writer, survivor, third = deployment.regions.values()
    deployment.ways.cut |= {(writer.name, third.name), (survivor.name, third.name)}
    await deployment.sleep(1)
    await _fill(workload, writer, PLAIN, 2, 200_000)
    await deployment.until(
        lambda: survivor.contents.versions == writer.contents.versions, "the first replicas"
    )
    writer.destroy()
    deployment.ways.cut.discard((writer.name, third.name))
    refilled = deployment.start_region(writer.name, writer.others, 1)
    await deployment.until(lambda: refilled.contents.versions, "the backfill")
    await claims.read_all(deployment, refilled)
    await deployment.until(
        lambda: third.contents.versions == survivor.contents.versions, "the repair"
    )
    deployment.ways.cut.clear()


# --- locks, losses, full disks and old regions


async def _put_version(workload, region, path):
    await workload.put(region, path, 5000)
    return max(each for each in region.contents.versions if each.path == path)


async def _stop_waiting(region):
    """Lets a region change settings without its peers, until its streams reach them again."""
    with region.nodes[0].onlooker() as context:
        for peer in region.others:
            await context.tasks.spawn(declare_away(context, peer, must_close=False), "declare")


def _cut_off(deployment, region):
    deployment.ways.cut |= {(region.name, other) for other in region.others}
    deployment.ways.cut |= {(other, region.name) for other in region.others}


@_scenario((1, 1))
async def removed_region_is_erased(deployment, workload):
    home, removed = deployment.regions.values()
    await _fill(workload, home, PLAIN, 3)
    await old_state.run_removed_region(deployment, removed)


@_scenario((1, 1), Feature.OBJECT_LOCK)
async def governance_retention_after_a_compliance_retention(deployment, workload):
    home, _ = regions = list(deployment.regions.values())
    versions = [await _put_version(workload, home, f"/{LOCKED}/{it.name}") for it in regions]
    for version in versions:
        assert await workload.locks.retain(home, version, COMPLIANCE, 2.0)
    await deployment.sleep(3)
    for region, version in zip(regions, versions, strict=True):
        assert await workload.locks.retain(region, version, GOVERNANCE, LONG_S)


async def _lock_two_versions(workload, region, versions):
    assert await workload.locks.hold(region, versions[0])
    assert await workload.locks.retain(region, versions[1], COMPLIANCE, LONG_S)


@_scenario((1, 1), Feature.OBJECT_LOCK)
async def lock_enabled_during_a_partition(deployment, workload):
    home, other = deployment.regions.values()
    versions = [await _put_version(workload, home, f"/{LOCKABLE}/{key}") for key in "ab"]
    await until_converged(deployment)
    _cut_off(deployment, other)
    await _stop_waiting(home)
    assert await workload.locks.enable(home)
    await _lock_two_versions(workload, home, versions)
    for version in versions:
        await workload.locks.delete(other, version)
    deployment.ways.cut.clear()


@_scenario((1, 1), Feature.OBJECT_LOCK)
async def home_region_returns_without_its_locks(deployment, workload):
    home, _ = deployment.regions.values()
    versions = [await _put_version(workload, home, f"/{LOCKED}/{key}") for key in "ab"]
    await until_converged(deployment)
    snapshot = await old_state.take_snapshot(deployment, home)
    await _lock_two_versions(workload, home, versions)
    await until_converged(deployment)
    _cut_off(deployment, home)
    returned = await old_state.replace_region(deployment, home, snapshot)
    await deployment.until(lambda: returned.accepts_clients, "the start of the old region")
    for version in versions:
        await workload.locks.delete(returned, version)
    deployment.ways.cut.clear()


@_scenario((1, 1), Feature.IMPORT)
async def import_after_clients_have_set_locks(deployment, workload):
    home, _ = deployment.regions.values()
    for _ in range(2):
        await workload.locks.import_twice(home)


@_scenario((1, 1), Feature.FULL_DISK)
async def home_region_is_full(deployment, _workload):
    await liveness.fill_disk(deployment, deployment.regions["ap"])


@_scenario((1, 1), Feature.FULL_DISK)
async def other_region_is_full(deployment, _workload):
    await liveness.fill_disk(deployment, deployment.regions["eu"])


@_scenario((1,))
async def full_metadata_disk_is_emptied(deployment, _workload):
    await emptying.fill_and_empty(deployment, deployment.regions["ap"])


async def _damage(deployment, workload, fault):
    damaged, other = deployment.regions.values()
    await _fill(workload, other, PLAIN, 8)
    await until_converged(deployment)
    await fault(deployment, damaged)
    assert damaged.lost_blobs


@_scenario((1, 1))
async def comparison_after_a_device_loss(deployment, workload):
    await _damage(deployment, workload, damage.lose_device)


@_scenario((1, 1), Feature.SCRUBBING)
async def comparison_after_a_quarantine(deployment, workload):
    await _damage(deployment, workload, damage.corrupt_blob)


@_scenario((1, 1))
async def data_check_after_silent_corruption(deployment, workload):
    await _damage(deployment, workload, damage.corrupt_blob)


@_scenario((1, 1), Feature.CORRUPTION)
async def only_copy_of_a_hidden_version_is_damaged(deployment, workload):
    damaged, other = deployment.regions.values()
    _cut_off(deployment, damaged)
    loser = await _put_version(workload, damaged, f"/{PLAIN}/key")
    await deployment.sleep(1.0)
    await workload.put(other, loser.path, 5000)
    corruption = deployment.tasks.spawn(damage.corrupt_blob(deployment, damaged), "corruption")
    await deployment.until(lambda: damaged.lost_blobs, "the corruption")
    deployment.ways.cut.clear()
    await deployment.until(lambda: loser in damaged.contents.hidden, "the conflict")
    await corruption


async def _return_after_the_purge(deployment, workload, take):
    home, old = deployment.regions.values()
    await home.require("PUT", "/retired")
    paths = await _fill(workload, home, PLAIN, 2) + await _fill(workload, home, "retired", 2)
    await until_converged(deployment)
    state = await take(deployment, old)
    for path in paths:
        await workload.delete(home, path)
    await home.require("DELETE", "/retired")
    for user in workload.access.users:
        await workload.access.change(home, user, allows=False)
    await until_converged(deployment)
    assert await old_state.until_purged(deployment, old)
    await old_state.replace_region(deployment, old, state)


@_scenario((1, 1), Feature.IAM)
async def old_snapshot_returns(deployment, workload):
    await _return_after_the_purge(deployment, workload, old_state.take_snapshot)


@_scenario((1, 1), Feature.IAM)
async def old_backup_returns(deployment, workload):
    await _return_after_the_purge(deployment, workload, old_state.take_backup)


async def _return_after_a_recovery(deployment, take):
    *_, healthy, home = deployment.regions.values()
    undo = await old_state.make_mistakes(deployment, home)
    await until_converged(deployment)
    state = await take(deployment, home)
    await undo(healthy)
    await until_converged(deployment)
    assert await old_state.until_purged(deployment, home)
    await old_state.replace_region(deployment, home, state)
    await deployment.sleep(10 * DAY_S)  # The operator does not verify the region at once.


@_scenario((1, 1))
async def snapshot_from_before_a_recovery(deployment, _workload):
    await _return_after_a_recovery(deployment, old_state.take_snapshot)


@_scenario((1, 1, 1))
async def backup_from_before_a_recovery(deployment, _workload):
    await _return_after_a_recovery(deployment, old_state.take_backup)


@_scenario((1, 1), Feature.MOVES)
async def move_before_a_restored_region_rejoins(deployment, workload):
    home, old = deployment.regions.values()
    (path,) = await _fill(workload, home, PLAIN, 1)
    await until_converged(deployment)

    async def move(restored):
        assert await workload.move(restored, path, f"/{ARCHIVE}/moved")

    await old_state.replace_region(
        deployment, old, await old_state.take_backup(deployment, old, move)
    )


@_scenario((1, 1), Feature.OBJECT_LOCK)
async def kept_version_once_lost_a_conflict(deployment, workload):
    home, old = deployment.regions.values()
    _cut_off(deployment, old)
    versions = [await _put_version(workload, each, f"/{LOCKED}/key") for each in (home, old)]
    deployment.ways.cut.clear()
    await until_converged(deployment)
    snapshot = await old_state.take_snapshot(deployment, old)
    for version in versions:
        await workload.locks.delete(home, version)
    await until_converged(deployment)
    assert await old_state.until_purged(deployment, old)
    await old_state.replace_region(deployment, old, snapshot)


@_scenario((1, 1))
async def kept_version_is_hidden_in_the_other_region(deployment, workload):
    home, old = deployment.regions.values()
    _cut_off(deployment, old)
    loser = await _put_version(workload, old, f"/{PLAIN}/key")
    snapshot = await old_state.take_snapshot(deployment, old)
    await deployment.sleep(1.0)
    await workload.put(home, loser.path, 5000)
    deployment.ways.cut.clear()
    await until_converged(deployment)
    await workload.delete(home, loser.path)
    await until_converged(deployment)
    assert await old_state.until_purged(deployment, old)
    await old_state.replace_region(deployment, old, snapshot)
    await liveness.until_equal(deployment, home, keeps_all=True)
    assert loser in home.contents.versions


@_scenario((1, 1), Feature.MOVES)
async def move_over_a_slow_link(deployment, workload):
    home, _ = deployment.regions.values()
    paths = await _fill(workload, home, PLAIN, 3, 20_000)
    await until_converged(deployment)
    deployment.ways.uplink_bytes_per_s[home.name] = 15_000
    for path in paths:
        assert await workload.move(home, path, path.replace(PLAIN, ARCHIVE))


@_scenario((1, 1), Feature.IAM)
async def revocations_behind_a_backlog(deployment, workload):
    home, other = deployment.regions.values()
    users = workload.access.users
    for user in users:
        assert await workload.access.probe(other, user)
    deployment.ways.uplink_bytes_per_s[home.name] = 15_000
    await _fill(workload, home, PLAIN, 10, 20_000)
    for user in users:
        await workload.access.change(home, user, allows=False)
    await deployment.sleep(3)
    assert [await workload.access.probe(other, user) for user in users] == [False] * len(users)
    assert other.contents.versions != home.contents.versions


@_scenario((1, 1, 1), Feature.IAM)
async def key_rotation_before_a_failover(deployment, workload):
    home, *others = deployment.regions.values()
    application = workload.application
    assert [await application.probe(each) for each in others] == [0, 0]
    deployment.ways.uplink_bytes_per_s[home.name] = 15_000
    await _fill(workload, home, PLAIN, 10, 20_000)
    assert await application.rotate()
    await deployment.sleep(3)
    assert all(each.contents.versions != home.contents.versions for each in others)
    assert [await application.probe(each) for each in others] == [1, 1]
    await procedures.lose_region(deployment, home)
    await until_converged(deployment)
    assert [await application.probe(each) for each in others] == [1, 1]


@_scenario((1, 1), Feature.MOVES, Feature.GLOBAL_WRITES)
async def move_out_of_a_global_bucket(deployment, workload):
    await move_over_a_slow_link(deployment, workload)


@_scenario((1, 1))
async def deletion_of_a_rule_that_has_not_arrived(deployment, workload):
    home, other = deployment.regions.values()
    deployment.ways.cut |= {(home.name, other.name), (other.name, home.name)}
    for region in (home, other):
        await _stop_waiting(region)
    await workload.set_rules(home, PLAIN, Rules(expiration_days=2))
    await deployment.sleep(1)
    await workload.set_rules(other, PLAIN, Rules())
    await _fill(workload, other, PLAIN, 2)
    deployment.ways.cut.clear()
    await deployment.sleep(5)


@_scenario((1, 1))
async def boot_with_a_clock_in_the_future(deployment, workload):
    home, other = deployment.regions.values()
    await workload.set_rules(home, PLAIN, Rules(expiration_days=1000))
    await _fill(workload, home, PLAIN, 2)
    await timed_faults.boot_in_the_future(deployment, home)
    await deployment.until(lambda: home.accepts_clients, "the restart")
    await _fill(workload, home, PLAIN, 1)
    await _fill(workload, other, PLAIN, 1)


# --- metadata in a database


async def _despite(deployment, fault, region, work):
    """Causes a fault of the database up to three times while some work is done."""
    task = deployment.tasks.spawn(work, "work")
    for _ in range(3):
        if not task.done():
            await fault(deployment, region)
            await deployment.sleep(deployment.random.random())
    await task


@_scenario((3, 1), Feature.DATABASE, Feature.VERSIONING, Feature.NOTIFICATIONS)
async def database_failover_during_replication(deployment, workload):
    home, other = deployment.regions.values()
    _cut_off(deployment, other)
    await _fill(workload, home, PLAIN, 3)
    await _fill(workload, other, VERSIONED, 3)
    deployment.ways.cut.clear()
    await deployment.gather([faults.fail_over(deployment, home), *workload.clients(2.0)])


@_scenario((3,), Feature.DATABASE)
async def expiration_after_a_database_restart(deployment, workload):
    (region,) = deployment.regions.values()
    await _fill(workload, region, PLAIN, 3)
    absent = next(node for node in region.nodes if node is not region.cluster.leader)
    absent.halt()
    await faults.restart_database(deployment, region)
    rule = partial(workload.set_rules, region, PLAIN, Rules(expiration_days=1))
    await deployment.until(rule, "the expiration rule")
    await deployment.sleep(3 * DAY_S)
    assert len(region.contents.versions) == 3, "the absent node may know of a lost commit"
    absent.resume()


@_scenario((3,), Feature.DATABASE, Feature.ENCRYPTION)
async def database_outages_during_key_rotation(deployment, workload):
    (region,) = deployment.regions.values()
    await _fill(workload, region, PLAIN, 20, 100)
    await _despite(
        deployment, faults.cut_off_database, region, procedures.rotate_key(deployment, region)
    )


@_scenario((3,), Feature.DATABASE, Feature.DATABASE_RESTART, Feature.VERSIONING, Feature.ENCRYPTION)
async def database_restarts_during_backup_and_restore(deployment, workload):
    (region,) = deployment.regions.values()
    for path in await _fill(workload, region, VERSIONED, 6):
        await workload.delete(region, path)
    work = procedures.back_up_and_restore(deployment, region)
    await _despite(deployment, faults.restart_database, region, work)


@_scenario((3, 1), Feature.DATABASE, Feature.NOTIFICATIONS, Feature.SCRUBBING)
async def dropped_commits_during_replication(deployment, workload):
    home, _ = deployment.regions.values()
    deployment.ways.uplink_bytes_per_s[home.name] = 40_000
    for change in (workload.put, workload.delete) * 2:
        await deployment.until(partial(workload.put, home, f"/{PLAIN}/probe", 100), "a writer")
        *_, path = await _fill(workload, home, PLAIN, 4)
        await deployment.gather([faults.lose_standby(deployment, home), change(home, path)])
    await until_converged(deployment)
    foreign = [it for it, origin in deployment.model.origins.items() if origin is not home.contents]
    assert not foreign, f"the other region has received the dropped commit of {foreign}"
