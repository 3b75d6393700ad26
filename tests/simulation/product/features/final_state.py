"""The checks at the end of a run, when all faults and procedures have ended."""

from __future__ import annotations

import json
from functools import partial

from tests.simulation.final_checks import check_rows
from tests.simulation.outside import check_order_per_key
from tests.simulation.product.conflicts.agreement import RegionsDisagreeError
from tests.simulation.product.features import claims, liveness
from tests.simulation.product.features.lock_clients import check_locks
from tests.simulation.product.features.plan import IMPORTED, PLAIN, REPLICA, VERSIONED, Feature
from tests.simulator.errors import SimulationError
from tests.support.object_import import control_body

_TIMEOUT_S = 40.0


class NotDeliveredError(SimulationError):
    """A notification or a copy in a destination bucket never arrives."""


async def until_converged(deployment):
    """Waits until all regions report no lag and hold the same buckets and versions."""
    await deployment.gather(
        deployment.until(partial(claims.has_no_lag, deployment, it), f"no lag in {it.name}")
        for it in deployment.regions.values()
        if it.others
    )
    await _until_none(deployment, partial(_differences, deployment), RegionsDisagreeError)


async def check_final_state(deployment, writes):
    """Checks that the regions agree, that everything was delivered, and that all data is intact."""
    regions = list(deployment.regions.values())
    if not deployment.has_old_state:  # The regions must converge without the operator.
        await until_converged(deployment)
    await deployment.gather(liveness.until_equal(deployment, it) for it in regions if it.others)
    await until_converged(deployment)
    if Feature.IMPORT in deployment.plan.features:
        await _abandon_import(deployment, min(regions, key=lambda each: each.name))
    if Feature.BUCKET_REPLICATION in deployment.plan.features:
        await _retry_bucket_replication(deployment)
    if Feature.NOTIFICATIONS in deployment.plan.features:
        await deployment.gather(map(_retry_events, deployment.regions.values()))
    await _until_none(deployment, partial(_undelivered, deployment, writes), NotDeliveredError)
    if Feature.NOTIFICATIONS in deployment.plan.features:
        await _release_set_aside(deployment, writes)
    await deployment.gather(_check_data(deployment, it) for it in regions)
    await deployment.gather(liveness.check_progress(deployment, it) for it in regions)


async def _abandon_import(deployment, home):
    """Ends an import that the loss of its region has interrupted."""
    target = f"/{IMPORTED}?x-rucket-import="
    if json.loads((await home.require("GET", target)).body)["phase"] == "running":
        await home.require("POST", target, control_body("abandon"))
        await until_converged(deployment)


async def _release_set_aside(deployment, writes):
    """Repairs the consumers. Their rejected events must then arrive, in order per key."""
    for region in deployment.regions.values():
        region.outside.bad_keys.clear()
        region.outside.failure_rate = 0.0
    # The failure of an attempt that is still running would replace the requested time of the retry.
    await deployment.sleep(1.0)
    for region in deployment.regions.values():
        await _retry_events(region)
    await _until_none(deployment, partial(_undelivered, deployment, writes), NotDeliveredError)
    for region in deployment.regions.values():
        check_order_per_key(region.outside.notifications["hook:webhook"])


async def _retry_events(region):
    region.outside.failure_rate = 0.0
    await region.require("POST", "/_admin/v1/set-aside-events/hook:webhook/retry", b'{"all": true}')


async def _retry_bucket_replication(deployment):
    """Performs the manual steps for FAILED versions, and for a removed or restored region."""
    path, regions = f"/_admin/v1/replication/{VERSIONED}/retry", list(deployment.regions.values())
    for region in regions:
        await region.require("POST", path, b"{}")
    if deployment.has_old_state or len(regions) < len(deployment.plan.node_counts):
        await regions[0].require("POST", path, b'{"all": true}')


async def _check_data(deployment, region):
    await claims.read_all(deployment, region)
    await check_locks(deployment, region)
    await deployment.workload.access.check(region)
    if region.cluster:
        region.cluster.compare_logs()
    else:
        with region.nodes[0].onlooker() as context:
            await context.tasks.run_blocking(check_rows, context, region.lost_blobs)


async def _until_none(deployment, find_problems, error):
    await deployment.until_none(find_problems, error, _TIMEOUT_S)


def _differences(deployment):
    for region in deployment.regions.values():
        for peer in deployment.peers_of(region):
            ours, theirs = region.contents, peer.contents
            for each in sorted(ours.buckets - theirs.buckets) + sorted(
                ours.versions - theirs.versions
            ):
                yield f"{region.name} has {each}, but {peer.name} does not"


def _undelivered(deployment, writes):
    for region in deployment.regions.values():
        versions = sorted(region.contents.versions)
        copied = {"", *(each.write_id for each in versions if each.bucket == REPLICA)}
        for version in versions if REPLICA in region.contents.buckets else ():
            if version.bucket == VERSIONED and version.write_id not in copied:
                yield f"the destination bucket in {region.name} lacks {version}"
        if Feature.NOTIFICATIONS not in deployment.plan.features:
            continue
        etags = {
            record["s3"]["object"]["eTag"]
            for message in region.outside.notifications["hook:webhook"]
            for record in json.loads(message.body).get("Records", ())
        }
        for write, etag in writes.items():
            is_due = write.region is region.contents and write.path.startswith(f"/{PLAIN}/")
            if is_due and etag not in etags and write.path[1:] not in region.outside.bad_keys:
                yield f"{region.name} sent no notification for {write.write_id}"
