"""Asks Rucket for its claims of success, and checks each claim at the moment it is made.

A function that asks for a claim returns whether Rucket made it, and raises if the claim is false.
A claim must cover everything that existed when the request for it was sent.
"""

from __future__ import annotations

import json
from functools import partial

from rucket.ports.index import Table
from rucket.service.encryption.key_ring import MasterKey
from rucket.service.geo.membership.absences import find_absences
from rucket.service.geo.receiving.incoming import RECEIVED_PREFIX
from rucket.state.inspection.recount import all_rows
from rucket.state.rules.stream_rules import stream_position
from tests.simulation.cluster.claims import FalseClaimError
from tests.simulation.cluster.safety import needed_to_read
from tests.simulation.product.features.model import VersionLostError, WrongResponseError
from tests.simulation.product.features.plan import REPLICA, VERSIONED, Feature
from tests.simulation.s3_client import WRITE_ID_HEADER

_ENCRYPTED_TABLES = (Table.OBJECTS, Table.OBJECT_VERSIONS, Table.UPLOADS, Table.CONFLICTS)


def judge(deployment, region, claim, objections):
    """Counts a claim, and raises if there is an objection to it."""
    deployment.counts[claim] += 1
    if objections := list(objections):
        raise FalseClaimError(f"{region.name} claims '{claim}', but {'; '.join(objections[:3])}")


# --- replication


def _known_peers(deployment, region):
    """Omits a peer that has lost its disks, for as long as the region cannot know about that."""
    return [
        peer
        for peer in deployment.peers_of(region)
        if peer.name in region.others
        and peer.contents.snapshot
        and _position(peer.contents.snapshot, region)
        not in (None, _position(peer.contents.inherited_snapshot, region))
    ]


def _position(snapshot, sender):
    return snapshot and stream_position(snapshot, RECEIVED_PREFIX + sender.name)


def _has_received(model, contents, version):
    if version.is_null and not version.write_id:  # A marker that loses a conflict leaves no trace.
        return model.is_deleted_later_in(contents, version) or any(
            it.path == version.path and it.is_null and it >= version for it in contents.added
        )
    return version in contents.added


def _unreplicated(deployment, peers, versions, deletions=()):
    model = deployment.model
    for peer in (each for each in peers if not each.is_destroyed):
        for version in sorted(versions):
            if not (version in model.deleted or _has_received(model, peer.contents, version)):
                yield f"{peer.name} lacks {version}"
        for version in sorted(peer.contents.versions.intersection(deletions)):
            if not model.may_return(version):
                yield f"{peer.name} still has {version}"


async def read(deployment, region, version):
    """Reads a version, and checks its data and its status. Returns whether there was a response."""
    peers, was_unreplicated = _known_peers(deployment, region), region.shows_unreplicated_commit
    response = await region.send("GET", f"{version.path}?versionId={version.version_id}")
    if response is None:
        return False
    write_id = response.headers.get(WRITE_ID_HEADER)
    if write_id and response.body != deployment.bodies[write_id]:
        raise WrongResponseError(f"{region.name} returns wrong data for {version}")
    if version not in region.contents.versions:
        return True
    if write_id != version.write_id:
        if was_unreplicated or region.shows_unreplicated_commit:
            return False  # The manual admits that a GET can see a commit that a failover drops.
        raise VersionLostError(f"{region.name} returns {response.status} for {version}")
    if response.headers.get("x-amz-replication-status") == "COMPLETED":
        objections = list(_unreplicated(deployment, peers, [version]))
        if region in deployment.regions.values() and lacks_replica(deployment, version):
            objections.append(f"the destination bucket lacks {version}")
        judge(deployment, region, "COMPLETED", objections)
    return True


def lacks_replica(deployment, version):
    """Whether bucket replication has yet to copy a version, in any region."""
    return (
        Feature.BUCKET_REPLICATION in deployment.plan.features
        and version.bucket == VERSIONED
        and version.write_id
        not in {"", *(it.write_id for it in deployment.model.origins if it.bucket == REPLICA)}
    )


def serves_alone(region):
    """Whether the operator has declared all peers away, so that the region is its own majority."""
    snapshot, peers = region.contents.snapshot, region.others
    return region.is_overridden and len(find_absences(snapshot, peers)) == len(peers)


def check_majority(deployment, region, write):
    """Checks an acknowledged write to a Global bucket. Up to three regions, one peer suffices."""
    if region.others and not serves_alone(region):
        model, peers = deployment.model, _known_peers(deployment, region)
        objections = (
            f"no other region has received {version}"
            for version in model.written_by(write)
            if len(model.holders[version]) == 1
            and version not in model.deleted
            and not any(peer.contents.has_overwritten(version, region.name) for peer in peers)
        )
        judge(deployment, region, "stored by a majority", objections)
        deployment.activity.note(Feature.GLOBAL_WRITES)


async def read_all(deployment, region):
    """Reads every version of a region, with retries."""
    await deployment.gather(
        deployment.until(partial(read, deployment, region, it), f"a read of {it} in {region.name}")
        for it in sorted(region.contents.versions)
        if it.write_id
    )


async def has_no_lag(deployment, region):
    """Runs `geo status`, which covers the changes that were made in this region."""
    model, contents = deployment.model, region.contents
    peers = _known_peers(deployment, region)
    written = {it for it in contents.versions if model.origins[it] is contents}
    deleted = {it for it in contents.deletions if model.deleted[it] is contents and not it.is_null}
    # Only the operator can remove a version that returned after its tombstone had been purged.
    deleted.difference_update(*(peer.contents.inherited for peer in peers))
    current = {
        each["name"]
        for each in (await region.admin("/_geo/status")).get("regions", ())
        if each["state"] == "following" and not (each["lag_s"] or each["waiting_records"])
    }
    if peers := [each for each in peers if each.name in current]:
        judge(deployment, region, "no lag", _unreplicated(deployment, peers, written, deleted))
    return {each.name for each in peers} >= set(region.others)


async def is_verified(deployment, region):
    """Returns whether `compare` reports `equal`."""
    return (await compare(deployment, region))["result"] == "equal"


async def comparison_result(deployment, region, token):
    """Waits for the result of a comparison."""

    async def poll():
        view = await region.admin(f"/_geo/verify?token={token}")
        return view.get("result") != "running" and view

    return await deployment.until(poll, f"geo verify in {region.name}")


async def compare(deployment, region, *, reads_data=False):
    """Runs `geo verify`, which covers the changes and the known losses of all regions.

    With ``--data``, the result also covers the losses that Rucket has not noticed yet.
    """
    peers = deployment.peers_of(region)
    before = {it: (it.contents.versions, it.contents.deletions) for it in (region, *peers)}
    losses = {it: set(it.lost_blobs if reads_data else it.known_losses) for it in (region, *peers)}
    request = json.dumps({"data": reads_data}).encode()
    token = json.loads((await region.require("POST", "/_geo/verify", request)).body)["token"]
    view = await comparison_result(deployment, region, token)
    if view["result"] != "equal":
        return view
    objections = list(_unreplicated(deployment, peers, *before[region]))
    for peer in (each for each in peers if not each.is_destroyed):
        objections += _unreplicated(deployment, [region], *before[peer])
    objections += (
        f"{each.name} cannot read {version}"
        for each, lost in losses.items()
        if not each.is_destroyed
        for version in sorted(each.unreadable_versions(lost) & before[each][0])
    )
    judge(deployment, region, "regions equal", objections)
    return view


# --- keys, devices and nodes


async def is_key_unused(deployment, region, key):
    """Runs `admin master-key list`, and searches the raw rows for the ID of an unused key."""
    key_id = MasterKey(key).key_id
    keys = (await region.admin("/_admin/v1/master-keys")).get("keys", ())
    if not any(each["id"] == key_id.hex() and each["state"] == "unused" for each in keys):
        return False
    objections = (
        f"row {row_key!r} of {table.name} needs it"
        for table in _ENCRYPTED_TABLES
        for row_key, value in all_rows(region.contents.snapshot, table)
        if key_id in value
    )
    judge(deployment, region, "key unused", objections)
    return True


def is_drained(deployment, region, node, path):
    """Reads the state of a device. On a single server, only later reads can refute the claim."""
    if not node.running_gateways() or node.device_states().get(path) != "drained":
        return False
    objections = []
    if region.cluster:
        checker = region.cluster.checker
        objections = [
            f"only that device has the node's copy of {checker.describe(blob_id)}"
            for blob_id, copies in checker.inventories[node.name].copies.items()
            if blob_id in checker.live and all(each.startswith(path) for each in copies)
        ]
    judge(deployment, region, "drained", objections)
    return True


async def is_dispensable(deployment, region, node, claim):
    """Runs `cluster ok-to-stop` or `cluster safe-to-destroy`."""
    if not (await region.admin(f"/_cluster/{claim}?nodes={node.name}")).get("is_safe"):
        return False
    checker, others = region.cluster.checker, region.cluster.nodes.keys() - {node.name}
    objections = (
        f"{checker.describe(blob_id)} is unreadable without node {node.name}"
        for blob_id in sorted(checker.live)
        if checker.count_on(blob_id, others) < needed_to_read(blob_id)
    )
    judge(deployment, region, claim, objections)
    return True
