"""One run of the whole product, in which clients, procedures and faults all act concurrently."""

from __future__ import annotations

from contextlib import suppress

from tests.simulation.product.features import (
    claims,
    damage,
    liveness,
    old_state,
    procedures,
    timed_faults,
)
from tests.simulation.product.features.deployment import ModelledDeployment
from tests.simulation.product.features.disks import counting_unmapped_copies
from tests.simulation.product.features.final_state import check_final_state, until_converged
from tests.simulation.product.features.limits import small_limits
from tests.simulation.product.features.plan import (
    CLUSTER_FEATURES,
    DAMAGE_FEATURES,
    DATABASE_FAULTS,
    Feature,
    Plan,
)
from tests.simulator.errors import Cancelled
from tests.simulator.trace import Trace

_LOCAL_ACTIONS = {
    Feature.KEY_ROTATION: procedures.rotate_key,
    Feature.DRAINING: procedures.drain_device,
    Feature.BACKUP: procedures.back_up_and_restore,
    Feature.NODE_STOP: procedures.stop_node,
    Feature.NODE_REPLACEMENT: procedures.replace_nodes,
    Feature.REGION_OUTAGE: timed_faults.power_off,
    Feature.PARTITION: timed_faults.partition,
    Feature.UNMOUNTED_DEVICE: timed_faults.unmount_device,
    Feature.CRASHES: timed_faults.crash_repeatedly,
    Feature.IMPORT: lambda deployment, region: deployment.workload.locks.import_twice(region),
    Feature.FULL_DISK: liveness.fill_disk,
    Feature.DEVICE_LOSS: damage.lose_device,
    Feature.CORRUPTION: damage.corrupt_blob,
    Feature.SLOW_LINK: timed_faults.slow_down_link,
    Feature.WRONG_CLOCK: timed_faults.shift_clock,
    Feature.CLOCK_JUMP: timed_faults.boot_in_the_future,
    **timed_faults.OF_DATABASES,
}
_DESTRUCTIONS = {
    Feature.REGION_LOSS: procedures.lose_region,
    Feature.REGION_REMOVAL: procedures.remove_region,
    Feature.REGION_REFILL: procedures.refill_region,
    Feature.REMOVED_REGION_RUNS: old_state.run_removed_region,
    Feature.OLD_SNAPSHOT: old_state.return_from_snapshot,
    Feature.OLD_BACKUP: old_state.return_from_backup,
}


async def random_course(deployment, workload):
    """Starts each action of the plan at a random time in a random region, while clients work."""
    features, source = deployment.plan.features, deployment.random
    victims = source.sample(list(deployment.regions.values()), len(deployment.regions))
    deployment.keeper = victims[0]
    await deployment.gather(
        [
            *workload.clients(deployment.plan.duration_s),
            *(_act_locally(deployment, it) for it in _LOCAL_ACTIONS if it in features),
            *(_destroy(deployment, it, victims.pop()) for it in _DESTRUCTIONS if it in features),
        ]
    )


async def _wait_for_random_time(deployment):
    window = (0.4, 0.65) if deployment.plan.is_concentrated else (0.15, 0.8)
    await deployment.sleep(deployment.plan.duration_s * deployment.random.uniform(*window))


async def _destroy(deployment, feature, region):
    await _wait_for_random_time(deployment)
    await _perform(deployment, feature, region)


async def _act_locally(deployment, feature):
    await _wait_for_random_time(deployment)
    regions = [
        region
        for region in deployment.regions.values()
        if not region.is_destroyed
        and region.contents.buckets
        and _is_possible(deployment, feature, region)
    ]
    if regions:
        region = deployment.random.choice(
            regions[:1] if deployment.plan.is_concentrated else regions
        )
        task = deployment.tasks.spawn(_perform(deployment, feature, region), feature)
        region.procedures.append(task)
        with suppress(Cancelled):
            await task


def _is_possible(deployment, feature, region):
    if feature in DAMAGE_FEATURES:
        return not region.cluster and region is not deployment.keeper
    if feature in DATABASE_FAULTS:
        return region.database is not None
    if feature is Feature.CLOCK_JUMP:
        return not region.cluster
    if feature is Feature.IMPORT:
        return region.name == min(deployment.regions)  # An import runs in the home region.
    return region.cluster or feature not in CLUSTER_FEATURES


async def _perform(deployment, feature, region):
    deployment.actions.append(f"{feature} in {region.name}")
    deployment.log(f"{feature} starts in {region.name}")
    with deployment.activity.during(feature):
        await (_LOCAL_ACTIONS | _DESTRUCTIONS)[feature](deployment, region)
    deployment.log(f"{feature} ends in {region.name}")


async def _watch_lag(deployment):
    while True:
        await deployment.sleep(deployment.random.random())
        region = deployment.random.choice(list(deployment.regions.values()))
        if region.others:
            await claims.has_no_lag(deployment, region)


async def _live(deployment, course):
    workload, regions = deployment.workload, list(deployment.regions.values())
    await deployment.until(lambda: all(it.accepts_clients for it in regions), "the first start")
    await workload.create_buckets(regions[0])
    if Feature.GLOBAL_WRITES in deployment.plan.features:
        await workload.enable_global_writes(regions[0])
    await until_converged(deployment)
    if not deployment.plan.idles:
        deployment.tasks.spawn(_watch_lag(deployment), "lag")
    if deployment.plan.features & DAMAGE_FEATURES:
        deployment.tasks.spawn(damage.delete_unrecoverable(deployment), "unrecoverable versions")
    await course(deployment, workload)
    await check_final_state(deployment, workload.writes)


def run_seed(seed, plan=None, course=random_course, listener=None):
    """Runs a seed. A directed scenario supplies its own plan and course.

    Raises:
        ProductFailedError: a check has failed.
    """
    with small_limits():
        deployment = ModelledDeployment(seed, Trace(listener), plan or Plan.of(seed))
        deployment.log(
            f"{deployment.plan.node_counts} {' '.join(sorted(deployment.plan.features))}"
        )
        with deployment.reporting(seed), counting_unmapped_copies(deployment.unmapped_copies):
            deployment.run(_live(deployment, course))
            return deployment.result()._replace(pairs=deployment.activity.pairs())
