"""Checks that work gets done after the faults have ended, although a small disk stays small.

The operator does only what the manual asks for: resolve undecided versions, and add space if the
live data does not fit.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from functools import partial
from itertools import groupby, pairwise

from tests.simulation.product.features import claims
from tests.simulation.product.features.disks import stored_blobs
from tests.simulation.product.features.model import DAY_S, Rules
from tests.simulation.product.features.plan import LOCK_BUCKETS, LOGS, PLAIN, Feature
from tests.simulator.errors import SimulationError

_TIMEOUT_S = 40.0
_LOG_SIZE_BYTES = 20_000
_HEADROOM_BYTES = 100_000
_LOG_COUNT_MAX = 20


class ExpirationStalledError(SimulationError):
    """A version is due to expire, but stays."""


class SpaceNotReturnedError(SimulationError):
    """The bytes of a deleted version stay on a disk."""


class NeverEqualError(SimulationError):
    """`geo verify` never reports `equal`, although the operator has done everything needed."""


class NeedlessDecisionError(SimulationError):
    """A version is undecided, although no region has returned with old state."""


# --- full disks


async def fill_disk(deployment, region):
    """Shrinks a region's disks for good, fills them with logs, and adds a rule that expires these.

    A write in another region then waits for the space that only the rule can free.
    """
    workload = deployment.workload
    for node in region.nodes:
        node.volume.capacity_bytes = (node.volume.used_bytes() + _HEADROOM_BYTES) * 8 // 7
    for number in range(_LOG_COUNT_MAX):
        if not await workload.put(region, f"/{LOGS}/log-{number}", _LOG_SIZE_BYTES):
            break
    for peer in deployment.peers_of(region):
        await workload.put(peer, f"/{PLAIN}/waits-for-space", _LOG_SIZE_BYTES)
    await deployment.sleep(1.0)
    set_rule = partial(workload.set_rules, region, LOGS, Rules(expiration_days=1))
    await deployment.until(set_rule, f"the expiration rule in {region.name}")

    def remaining_logs():
        logs = sorted(each for each in region.contents.versions if each.bucket == LOGS)
        return (f"{each} does not expire on the full disk of {region.name}" for each in logs)

    await deployment.until_none(remaining_logs, ExpirationStalledError, 1.5 * _TIMEOUT_S)
    await _until_space_returns(deployment, region)
    region.procedures.append(deployment.tasks.spawn(_add_space(deployment, region), "add space"))


async def _add_space(deployment, region):
    """Runs forever. Adds space to a disk that is almost full although it holds no garbage."""
    # Refetching leaves 15% more than clients do, and then asks the operator for space.
    may_refetch = region.others and deployment.plan.features & {
        Feature.DEVICE_LOSS,
        Feature.CORRUPTION,
    }
    kept_share = 1 / 8 + (0.15 if may_refetch else 0)
    while True:
        for node in region.nodes:
            volume = node.volume
            if volume.free_bytes() < int(kept_share * volume.capacity_bytes) + 2 * _LOG_SIZE_BYTES:
                await _until_space_returns(deployment, region)
                volume.capacity_bytes += _HEADROOM_BYTES
                deployment.log(f"{node.prefix}volume grows to {volume.capacity_bytes} bytes")
        await deployment.sleep(2.0)


async def _until_space_returns(deployment, region):
    """Waits until the blobs that are garbage now have left the disks."""
    contents = region.contents
    garbage = contents.past_blobs - contents.referenced_blobs()

    def remaining():
        unreferenced = (garbage & contents.past_blobs) - contents.referenced_blobs()
        copies = defaultdict(list)
        for node in region.nodes:
            for blob_id, paths in sorted(stored_blobs(node).items()):
                # A segment cannot be compacted for as long as its writer holds the lock.
                is_open = node.machine.device.names.find(paths[0]).locked_by is not None
                is_unwritable = paths[0].startswith(tuple(node.device_faults))
                if blob_id in unreferenced and not is_open and not is_unwritable:
                    copies[blob_id].append(f"{node.prefix}disk:{paths[0]}")
        for blob_id, paths in copies.items():
            # A replica outside the write quorum may arrive after the deletion, and is an orphan.
            if len(paths) > (1 if region.cluster else 0) + deployment.unmapped_copies[blob_id]:
                yield f"{region.name} keeps the deleted blob {blob_id.hex()} in {paths[0]}"

    await deployment.until_none(remaining, SpaceNotReturnedError, _TIMEOUT_S)
    deployment.counts["space returned"] += len(garbage)


# --- equal regions


async def verify(deployment, region, *, keeps_all=False):
    """Runs `geo verify` once, and resolves any undecided versions. Returns the result."""
    view = await claims.compare(deployment, region, reads_data=deployment.random.random() < 0.3)
    gaps = [gap for peer in view["regions"] for gap in peer["gaps"]]
    if gaps and not deployment.has_old_state:
        raise NeedlessDecisionError(f"{region.name} asks for a decision about {gaps[0]}")
    for bucket in sorted({gap["bucket"] for gap in gaps}):
        keeps = keeps_all or bucket in LOCK_BUCKETS or deployment.random.random() < 0.3
        deployment.model.decided(bucket, [gap for gap in gaps if gap["bucket"] == bucket], keeps)
        request = {"action": "keep" if keeps else "delete", "bucket": bucket}
        if keeps:
            request["allows_expiry"] = True
        response = await region.send("POST", "/_geo/resolve", json.dumps(request).encode())
        if response and response.status == 200:
            await claims.comparison_result(deployment, region, json.loads(response.body)["token"])
    return view


async def until_equal(deployment, region, *, keeps_all=False):
    """Repeats `verify` until the result is `equal`."""
    views = []

    async def is_equal():
        views.append(await verify(deployment, region, keeps_all=keeps_all))
        return views[-1]["result"] == "equal"

    if not await deployment.holds_within(is_equal, 2 * _TIMEOUT_S):
        peers = (f"{it['name']} is {it['result']}: {it['reason']}" for it in views[-1]["regions"])
        raise NeverEqualError(f"in {region.name}, {'; '.join(peers)}")


# --- expirations


async def check_progress(deployment, region):
    """Checks that the versions that are due now expire, and that deleted data frees its space."""
    due = set()
    for bucket in sorted(region.contents.buckets & deployment.model.buckets_with_rules()):
        due |= _due_versions(
            deployment, region, bucket, await _rules_of(deployment, region, bucket)
        )

    def remaining():
        versions = region.contents.versions
        for version, must_disappear in sorted(due):
            is_current = not any(it.path == version.path and it > version for it in versions)
            if version in versions and (must_disappear or is_current):
                yield f"{version} does not expire in {region.name}"

    await deployment.until_none(remaining, ExpirationStalledError, _TIMEOUT_S)
    await _until_space_returns(deployment, region)


async def _rules_of(deployment, region, bucket):
    get = partial(region.send, "GET", f"/{bucket}?lifecycle=")
    text = (await deployment.until(get, f"the rules of {bucket} in {region.name}")).body.decode()
    days = re.search(r"<Expiration><Days>(\d+)", text)
    noncurrent_days = re.search(r"<NoncurrentDays>(\d+)", text)
    return Rules(int(days[1]) if days else 0, int(noncurrent_days[1]) if noncurrent_days else 0)


def _due_versions(deployment, region, bucket, rules):
    """Returns each due version, and whether a newer delete marker is not enough to expire it."""
    model, due = deployment.model, set()

    def is_due(days, since_s):
        # A version becomes due at the next midnight.
        return days and since_s + (days + 1) * DAY_S + model.skew_s < deployment.now_s()

    versions = sorted(each for each in region.contents.versions if each.bucket == bucket)
    for _, group in groupby(versions, lambda each: each.key):
        history = list(group)
        if history[-1].write_id and is_due(rules.expiration_days, history[-1].created_s):
            due.add((history[-1], False))
        for version, newer in pairwise(history):
            is_unlocked = not model.locks.was_ever_locked(version)
            if is_unlocked and is_due(rules.noncurrent_days, newer.created_s):
                due.add((version, True))
    return due
