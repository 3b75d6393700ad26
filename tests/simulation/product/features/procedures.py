"""The operator, who follows the manual and acts on each of Rucket's claims at once."""

from __future__ import annotations

from functools import partial

from rucket.backup.cluster_backup import choose_backup, restore_cluster
from rucket.model.errors import CommitUnknownError
from rucket.model.messages.serving_messages import ServingState
from rucket.ports.database import DatabaseUnavailableError
from rucket.service.geo.override import ServeRequest, serve_now
from rucket.state.grants.pending_grants import reported_progress
from rucket.store.backups.creation import complete_backups
from tests.simulation.product.features import claims, liveness, timed_faults
from tests.simulation.product.features.plan import PLAIN, Feature
from tests.simulation.product.features.region import SPARE_DEVICE, Region, key_settings
from tests.simulator.breakable_disk import Fault
from tests.simulator.process import Process


async def rotate_key(deployment, region):
    """Adds a new master key, and removes the old key as soon as it is reported as unused."""
    old, new = region.keys[0], deployment.random.randbytes(32)
    region.keys.insert(0, new)
    await region.reconfigure({"storage": {"encryption": key_settings([new, old])}})
    is_unused = partial(claims.is_key_unused, deployment, region, old)
    await deployment.until(is_unused, f"the key rotation in {region.name}")
    await region.reconfigure({"storage": {"encryption": key_settings([new])}})
    await claims.read_all(deployment, region)


async def drain_device(deployment, region):
    """Drains a healthy or read-only device, and destroys it as soon as it is reported drained."""
    node = deployment.random.choice(region.nodes)
    node.start_drain(SPARE_DEVICE)
    if deployment.random.random() < 0.3:
        node.device_faults.setdefault(SPARE_DEVICE, Fault.READ_ONLY)
    is_drained = False

    def has_ended():
        nonlocal is_drained
        is_drained = claims.is_drained(deployment, region, node, SPARE_DEVICE)
        return is_drained or _has_damaged_hidden_version(region, node)

    await deployment.until(has_ended, f"the drain in {region.name}")
    if not is_drained:
        return
    node.destroy_device(SPARE_DEVICE)
    if region.cluster:
        region.cluster.checker.inventories[node.name].lose(f"{SPARE_DEVICE}/")
    await claims.read_all(deployment, region)


def _has_damaged_hidden_version(region, node):
    """Whether the spare device has a damaged blob that is neither refetched nor deletable."""
    contents = region.contents
    if not (region.lost_blobs and contents.hidden_blob_ids()):
        return False
    listed = set().union(*contents.blob_ids().values())
    damaged = (region.lost_blobs & contents.referenced_blobs()) - listed
    paths = [it for it in node.machine.device.names.all() if it.startswith(f"{SPARE_DEVICE}/files")]
    return any(each.hex() in path for each in damaged for path in paths)


async def stop_node(deployment, region):
    """Stops a node once that is approved. The others must serve all reads and commit a change."""
    node = deployment.random.choice(region.nodes)
    async with region.exclusively():
        is_approved = partial(claims.is_dispensable, deployment, region, node, "ok-to-stop")
        await deployment.until(is_approved, f"ok-to-stop in {region.name}")
        node.halt()
        await claims.read_all(deployment, region)
        await region.require("DELETE", f"/{PLAIN}/absent")
        node.resume()


async def replace_nodes(deployment, region):
    """Replaces the disks of three nodes in turn, each as soon as that is approved."""
    for node in deployment.random.sample(region.nodes, 3):
        async with region.exclusively():
            is_safe = partial(claims.is_dispensable, deployment, region, node, "safe-to-destroy")
            await deployment.until(is_safe, f"the node replacement in {region.name}")
            node.replace_disk()
        await deployment.sleep(deployment.random.random())
    position = region.contents.position
    await deployment.until(
        lambda: all(node.applied_count >= position for node in region.nodes),
        f"the node replacement in {region.name}",
    )


async def scheduled_backup(deployment, region, count):
    """Schedules backups, waits for some new ones to finish, and returns the newest."""
    target, blocking = region.outside.backups, deployment.tasks.run_blocking
    count += len(await blocking(complete_backups, target))

    async def has_finished():
        return len(await blocking(complete_backups, target)) >= count

    await region.reconfigure({"backup": {"target": "/backups", "interval_s": 2, "keep": 99}})
    await deployment.until(has_finished, f"a backup of {region.name}")
    return await blocking(choose_backup, target, "")


async def back_up_and_restore(deployment, region):
    """Restores a new backup on a server or a database cluster with no access to the region."""
    position, target = region.contents.position, region.outside.backups
    backup = await scheduled_backup(deployment, region, deployment.random.randint(1, 2))
    expected = region.contents.versions_at(backup.position)
    model = deployment.model.fork(expected, region.contents)
    node_count = region.restored_node_count
    restored = Region(deployment, "restored", (), node_count, model=model, keys=region.keys)
    restored.start()
    try:
        with deployment.activity.during(Feature.RESTORE):
            await restore(deployment, restored, target, backup)
        missing = sorted(expected - restored.contents.added)
        objections = [f"the restore lacks {version}" for version in missing]
        if backup.position < position:
            objections.append(f"it ends at record {backup.position} instead of {position}")
        claims.judge(deployment, region, "backup finished", objections)
        await claims.read_all(deployment, restored)
    finally:
        restored.destroy()


async def restore(deployment, region, target, backup):
    """Runs `rucket restore` on an empty region, and again if a database fault interrupts it."""
    attempt = partial(_try_restore, deployment, region.nodes[0], target, backup)
    if region.database:
        await deployment.until(lambda: region.accepts_clients, f"the start of {region.name}")
        fault = deployment.tasks.spawn(timed_faults.disturb_database(deployment, region), "fault")
        region.procedures.append(fault)
    await deployment.until(attempt, f"the restore into {region.name}")
    await deployment.until(partial(_try_serve, region.nodes[0]), f"the opening of {region.name}")


async def _try_serve(server):
    """Runs `rucket geo serve --yes`, which the restored backup of a region needs."""
    if not server.running_gateways():
        return False
    with server.onlooker() as context:
        try:
            view = await context.tasks.spawn(serve_now(context, ServeRequest()), "serve")
        except DatabaseUnavailableError, CommitUnknownError:
            if not server.region.database:
                raise
            return False
    return view.state is ServingState.SERVING


async def _try_restore(deployment, server, target, backup):
    if not server.running_gateways():
        return False
    process = Process(deployment.scheduler, f"{server.prefix}restore-{deployment.now_s()}")
    with server.onlooker() as context:
        host = server.host(process)
        process.loop_paths = server.maintenance.process.loop_paths
        work = restore_cluster(server.config, context, target, backup, lambda *_: None, host)
        try:
            return await context.tasks.spawn(work, "restore")
        except (DatabaseUnavailableError, CommitUnknownError) as error:
            if not server.region.database:
                raise
            deployment.log(f"the restore is interrupted: {error}")
            return False


async def until_removable(deployment, region):
    """Moves clients away, and waits until a region reports that nothing is missing."""
    region.is_closed = True
    await deployment.until(lambda: not region.client_count, f"the clients of {region.name}")
    has_no_lag = partial(claims.has_no_lag, deployment, region)
    await deployment.until(has_no_lag, f"no lag in {region.name}")
    await liveness.until_equal(deployment, region)
    await deployment.until(has_no_lag, f"no lag in {region.name}")


async def remove_region(deployment, region):
    """Destroys a region as soon as it can be removed."""
    await until_removable(deployment, region)
    destroy(deployment, region)
    await unlist(deployment, region)


async def lose_region(deployment, region):
    """Destroys a region without warning, and then removes it from the settings of the others."""
    destroy(deployment, region)
    await deployment.sleep(deployment.random.random() * 2)
    snapshots = filter(None, (peer.contents.snapshot for peer in deployment.peers_of(region)))
    reports = filter(None, (reported_progress(each).get(region.name) for each in snapshots))
    if timestamps := [each.removals_hlc() for each in reports]:
        deployment.confirmed_removals[region.name] = min(timestamps)
    await unlist(deployment, region)


async def refill_region(deployment, region):
    """Destroys a region without warning, and starts it again with empty disks."""
    destroy(deployment, region)
    await deployment.sleep(deployment.random.random())
    empty = deployment.start_region(region.name, region.others, len(region.nodes))

    async def is_filled():
        peers = deployment.peers_of(empty)
        states = [(await peer.admin("/_geo/status")).get("regions", ()) for peer in peers]
        following = [it for each in states for it in each if it["state"] == "following"]
        count = sum(each["name"] == empty.name for each in following)
        return empty.contents.buckets and count == len(peers)

    await deployment.until(is_filled, f"the backfill of {region.name}")


def destroy(deployment, region):
    """Destroys the disks of a region, which the other regions still list."""
    deployment.log(f"{region.name} is destroyed")
    region.contents.is_lost = True
    region.destroy()


async def unlist(deployment, region):
    """Removes a region from the settings of the other regions."""
    del deployment.regions[region.name]
    for other in deployment.regions.values():
        other.others = tuple(name for name in other.others if name != region.name)
    await deployment.gather(each.reconfigure({}) for each in deployment.regions.values())
