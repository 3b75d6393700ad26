"""Faults that destroy bytes on a single server, which must fetch them from another region."""

from __future__ import annotations

import json

from rucket.store.blobs.devices.device_preparation import read_registry, record_forgotten
from tests.simulation.product import faults
from tests.simulation.product.features import claims
from tests.simulation.product.features.disks import stored_blobs
from tests.simulation.product.features.plan import LOCK_BUCKETS, Feature
from tests.simulation.product.features.region import SPARE_DEVICE

_PATIENCE_S = 15.0


def _spares_locked_versions(deployment, region, blob_ids):
    """Whether a safe region has each affected version that the operator could not delete."""
    return all(
        version in deployment.keeper.contents.versions
        for version, needed in region.contents.blob_ids().items()
        if version.bucket in LOCK_BUCKETS and needed & blob_ids
    )


def _record_loss(deployment, region, blob_ids):
    deployment.log(f"{region.name} loses the blobs {sorted(each.hex() for each in blob_ids)}")
    region.lost_blobs |= blob_ids
    region.nodes[0].window.may_be_lost |= blob_ids


async def lose_device(deployment, region):
    """Destroys a device, and then runs `device forget` and `geo verify`."""
    (server,) = region.nodes

    def affected():
        blobs = stored_blobs(server).items()
        return {it for it, paths in blobs if all(each.startswith(SPARE_DEVICE) for each in paths)}

    def is_ready():
        is_mounted = SPARE_DEVICE not in server.device_faults
        return is_mounted and _spares_locked_versions(deployment, region, affected())

    if not await deployment.holds_within(is_ready, _PATIENCE_S):
        return
    lost = affected()
    _record_loss(deployment, region, lost)
    faults.unmount(server, SPARE_DEVICE)
    server.lost_devices.add(SPARE_DEVICE)
    await deployment.sleep(deployment.random.uniform(0.5, 2.0))
    await deployment.until(
        lambda: server.running_gateways() and server.device_states()[SPARE_DEVICE] == "lost",
        f"the lost device of {region.name}",
    )
    _forget_device(deployment, server)
    region.known_losses |= lost
    server.destroy_device(SPARE_DEVICE)
    await claims.is_verified(deployment, region)


def _forget_device(deployment, server):
    """Performs the step of `DeviceAdministration.forget`, which works only on a real disk."""
    directory = server.directory(server.clients)
    server.machine.forget_crash()
    with deployment.scheduler.blocking_allowed():
        registry = read_registry(directory.disk, directory.devices)
        number = next(each.number for each in registry if each.path == SPARE_DEVICE)
        record_forgotten(directory.disk, directory.devices, number)


async def corrupt_blob(deployment, region):
    """Damages a blob file. Runs `geo verify` at once with ``--data``, or after the scrubber."""
    (server,) = region.nodes
    names = server.machine.device.names

    def candidates():
        referenced = set().union(*region.contents.blob_ids().values())
        return sorted(
            (blob_id, paths[0])
            for blob_id, paths in stored_blobs(server).items()
            if blob_id in referenced
            and "/files/" in paths[0]
            and _spares_locked_versions(deployment, region, {blob_id})
        )

    if not await deployment.holds_within(candidates, _PATIENCE_S / 3):
        return
    blob_id, path = deployment.random.choice(candidates())
    inode = names.find(path)
    inode.contents.write(inode.contents.size_bytes // 2, b"damage")
    inode.contents.sync()
    _record_loss(deployment, region, {blob_id})
    if Feature.SCRUBBING not in deployment.plan.features:
        await claims.compare(deployment, region, reads_data=True)
        return

    def is_found():
        is_quarantined = any("/quarantine/" in it and blob_id.hex() in it for it in names.all())
        return is_quarantined or blob_id not in region.contents.referenced_blobs()

    await deployment.until(is_found, f"the scrubber of {region.name}")
    await deployment.sleep(1.0)  # The scrubber records a finding after it has moved the file.
    region.known_losses.add(blob_id)
    await claims.is_verified(deployment, region)


async def delete_unrecoverable(deployment):
    """Runs forever. Removes the versions whose bytes no region has, as the manual advises."""
    suspects = set()
    while True:
        await deployment.sleep(4.0)
        earlier, suspects = suspects, set()
        for region in [each for each in deployment.regions.values() if not each.is_destroyed]:
            for version in sorted(region.unreadable_versions(region.lost_blobs)):
                if any(_has_data(peer, version) for peer in deployment.peers_of(region)):
                    continue
                suspects.add(version)
                if version in earlier:
                    await deployment.workload.delete(region, version.path, version.version_id)
            for version in sorted(region.unreadable_versions(region.lost_blobs, is_hidden=True)):
                peers = deployment.peers_of(region)
                if any(_has_data(it, version) or _has_hidden_data(it, version) for it in peers):
                    continue
                suspects.add(version)
                if version in earlier:
                    request = json.dumps({"bucket": version.bucket, "key": version.key})
                    await region.send("POST", "/_geo/conflicts/erase", request.encode())


def _has_data(region, version):
    is_listed = version in region.contents.versions
    return is_listed and version not in region.unreadable_versions(region.lost_blobs)


def _has_hidden_data(region, version):
    unreadable = region.unreadable_versions(region.lost_blobs, is_hidden=True)
    return version in region.contents.hidden - unreadable
