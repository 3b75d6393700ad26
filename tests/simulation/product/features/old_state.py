"""Regions that return with old state, and removed regions that keep running."""

from __future__ import annotations

import copy
from functools import partial

from tests.simulation.product.features import liveness, procedures, timed_faults
from tests.simulation.product.features.model import Rules
from tests.simulation.product.features.plan import PLAIN
from tests.simulation.product.features.region import Region
from tests.simulator.machine import SimulatedMachine

_PURGE_WAIT_S = 20.0


class DiskSnapshot:
    """A crash-consistent copy of a single server's disks and settings."""

    def __init__(self, deployment, region):
        (server,) = region.nodes
        self._deployment = deployment
        self._machine = SimulatedMachine(deployment.scheduler, f"{server.prefix}snapshot")
        server.machine.copy_onto(self._machine)
        self._settings, self._keys = server.changed_settings, list(region.keys)
        self._witness = copy.deepcopy(server.witness)
        self._lost_blobs = set(region.lost_blobs)

    async def restore(self, destroyed):
        """Returns a region that has started from the snapshot."""
        region = Region(self._deployment, destroyed.name, destroyed.others, 1, keys=self._keys)
        (server,) = region.nodes
        self._machine.copy_onto(server.machine)
        server.configure(self._settings)
        server.witness = self._witness
        server.window.may_be_lost = region.lost_blobs = self._lost_blobs
        region.contents.inherit(server.machine.index_file)

        def inherit_log(last_sequence_number):
            """The snapshot's log may end with records that its index has not applied."""
            del server.witness.log_was_opened
            server.witness.log_was_opened(last_sequence_number)
            region.contents.inherited_position = last_sequence_number

        server.witness.log_was_opened = inherit_log
        region.start(has_data=True)
        return region


class Backup:
    """A scheduled backup of a region.

    Args:
        use: replaces the random clients of the restored region before it rejoins.
    """

    def __init__(self, deployment, backup, use=None):
        self._use = use
        self._deployment = deployment
        self._backup = backup

    async def restore(self, destroyed):
        """Returns a region that was restored and used without ``[geo]``, and now has peers."""
        deployment, name = self._deployment, destroyed.name
        region = Region(deployment, name, (), destroyed.restored_node_count, keys=destroyed.keys)
        region.contents.is_restored = True
        region.start()
        await procedures.restore(deployment, region, destroyed.outside.backups, self._backup)
        region.contents.inherit(region.index_file)
        if self._use:
            await self._use(region)
        elif deployment.random.random() < 0.5:
            await deployment.gather(deployment.workload.clients(1.0, region))
        region.others, region.has_geo = destroyed.others, True
        await region.reconfigure({})
        return region


async def take_snapshot(deployment, region):
    """Returns a `DiskSnapshot`, or a `Backup` for a cluster."""
    if region.cluster:
        return await take_backup(deployment, region)
    return DiskSnapshot(deployment, region)


async def take_backup(deployment, region, use=None):
    """Returns a `Backup`."""
    return Backup(deployment, await procedures.scheduled_backup(deployment, region, 1), use)


async def replace_region(deployment, region, old_state):
    """Destroys a region, and returns its replacement, which has the old state."""
    procedures.destroy(deployment, region)
    deployment.has_old_state = True
    missed = {peer.contents: peer.contents.deletions for peer in deployment.peers_of(region)}
    returned = await old_state.restore(region)
    returned.contents.missed_deletions = missed
    deployment.add(returned)
    deployment.log(f"{region.name} returns with {sorted(returned.contents.inherited)}")
    return returned


async def until_purged(deployment, region):
    """Returns whether the peers of a region purge all of their present tombstones in time."""
    await deployment.sleep(1.0)
    tombstones = {peer: peer.contents.tombstones() for peer in deployment.peers_of(region)}
    await liveness.verify(deployment, region)
    return await deployment.holds_within(
        lambda: (
            not any(
                rows & peer.contents.tombstones()
                for peer, rows in tombstones.items()
                if not peer.is_destroyed
            )
        ),
        _PURGE_WAIT_S,
    )


async def make_mistakes(deployment, region):
    """Deletes one object and overwrites another, in a new bucket whose home is the region.

    Returns a function with which an operator undoes both mistakes in any region. The operator then
    lets noncurrent versions expire, which must not affect the recovered objects.
    """
    workload, bucket = deployment.workload, f"recovered-{region.name}"
    await workload.create_versioned_bucket(region, bucket)
    deleted, overwritten = f"/{bucket}/deleted", f"/{bucket}/overwritten"
    for path in (deleted, overwritten):
        await workload.put(region, path, 100)
    originals = {each for each in region.contents.versions if each.bucket == bucket}
    await workload.delete(region, deleted)
    await workload.put(region, overwritten, 100)
    mistakes = sorted(it for it in region.contents.versions - originals if it.bucket == bucket)

    async def undo(through):
        for version in mistakes:
            await workload.delete(through, version.path, version.version_id)
        await workload.set_rules(through, bucket, Rules(noncurrent_days=1))

    return undo


async def _return_with(take, deployment, region):
    workload, source = deployment.workload, deployment.random
    bucket = f"retired-{region.name}"
    await region.require("PUT", f"/{bucket}")
    await workload.put(region, f"/{bucket}/key", 100)
    undo = await make_mistakes(deployment, region)
    old_state = await take(deployment, region)
    await deployment.sleep(source.uniform(0.5, 3.0))
    await undo(region)
    await workload.delete(region, f"/{bucket}/key")
    await region.send("DELETE", f"/{bucket}")
    if source.random() < 0.6:
        await until_purged(deployment, region)
    returned = await replace_region(deployment, region, old_state)
    if source.random() < 0.5:  # Clients use the region before it has caught up.
        deployment.patience_s = 0.0
    partitions = [timed_faults.partition(deployment, returned)] if source.random() < 0.5 else []
    await deployment.gather([*partitions, *workload.clients(2.0, returned)])


return_from_snapshot = partial(_return_with, take_snapshot)
return_from_backup = partial(_return_with, take_backup)


async def run_removed_region(deployment, region):
    """Removes a region as the manual describes. Its owner then starts it again to erase it.

    The model does not learn about the owner's requests, so it objects if they have any effect.
    """
    await procedures.until_removable(deployment, region)
    deployment.log(f"{region.name} is removed")
    region.contents.detach()
    region.is_destroyed = True
    for task in region.procedures:
        task.cancel()
    for node in region.nodes:
        node.halt()
    await procedures.unlist(deployment, region)
    for node in region.nodes:
        node.resume()
    await deployment.sleep(1.0)
    await deployment.gather(
        region.send("DELETE", f"{version.path}?versionId={version.version_id}")
        for version in sorted(region.contents.versions)
    )
    await region.send("PUT", f"/{PLAIN}/from-a-removed-region", b"data")
    await deployment.sleep(3.0)
    region.destroy()
