"""Checks that endpoints and nodes work, and that a cluster's data is fully redundant."""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import replace
from itertools import accumulate
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.health import Health, probe
from rucket_platform.clients.retries import Cause, cause_of
from rucket_platform.errors import TargetError
from rucket_platform.targets.endpoint_check import WrongEndpoint
from rucket_platform.targets.product import identify
from rucket_platform.targets.reachability import checked_target
from rucket_platform.verify.results import CheckEnded, Evidence, Status, require
from rucket_platform.verify.runner import explain
lazy from rucket_platform.stacks.status import format_size
lazy from rucket_platform.substrates.pods import SETTINGS, is_ready, problem_of

if TYPE_CHECKING:
    from rucket_platform.clients.admin import BlobLocation
    from rucket_platform.clients.connection import Connection
    from rucket_platform.verify.runner import Runner
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Region

_PROBE_TIMEOUT_S = 10
# By default, the first object is replicated and the second is erasure-coded.
_SAMPLE_SIZES_BYTES = (512 * 1024, 2 * 1024 * 1024)


def check_endpoint(region: Region, scratch: Scratch) -> Evidence:
    """Check the only URL of a store. A failure may be the caller's, so it is inconclusive."""
    url = region.target.endpoint
    bucket, prefix = (one.name, one.prefix) if (one := scratch.existing) else (None, "")
    try:
        region.target = checked_target(region.target, bucket, prefix, scratch.retries)
        client = scratch.client(region.target.connection())
        if scratch.existing is None:
            client.list_buckets()
        else:
            scratch.existing.check_access(client)
    except WrongEndpoint as error:
        return Evidence(str(error), Status.UNCHECKED)
    except (BotoCoreError, ClientError, ResponseParserError, TargetError) as error:
        advice = "Check the URL, the key and --s3-region."
        if scratch.existing is not None:
            advice = "Check the URL, the key, --s3-region, --bucket and --prefix."
        elif isinstance(error, ClientError) and cause_of(error) is Cause.DENIED:
            advice += " If the key is limited to one bucket, pass --bucket NAME."
        if region.pods is not None:
            advice = "Set `kubernetes.endpoint` to a URL that this machine can reach."
        return Evidence(f"{explain(error).text.rstrip('.')}. {advice}", Status.UNCHECKED)
    region.responding.append(url)
    region.target = identify(region.target)
    return Evidence(f"{url} accepted the key.", brief="The key is accepted")


def check_load_balancer(connection: Connection, scratch: Scratch) -> Evidence:
    """Send a signed request through a load balancer."""
    scratch.client(connection).list_buckets()
    return Evidence("A signed request reached a region.", brief="The load balancer responds")


def check_node(region: Region, name: str, scratch: Scratch) -> Evidence:
    """Require a node to be ready, to accept the stack's key, and to have working devices."""
    url = region.nodes[name]
    connection = region.target.connection(endpoint=url)
    health = probe(url, timeout_s=_PROBE_TIMEOUT_S, proxy=connection.proxy)
    require(health is Health.READY, f"Node {name} at {url} is {health}. Check the node's log.")
    scratch.client(connection).list_buckets()
    if url not in region.responding:  # The check is repeated after a pause of this process.
        region.responding.append(url)
    admin = AdminClient(connection)
    product = f"Rucket {admin.info().version}"
    region.target = replace(region.target, product=region.target.product or product)
    devices = _check_devices(name, admin.document("/_admin/v1/devices"))
    return Evidence(f"{product} is ready at {url}, with {devices}.")


def check_pod(region: Region, name: str) -> Evidence:
    """Require a declared pod to be ready and to have working devices."""
    assert region.pods is not None
    pod = next((pod for pod in region.pods.all() if pod["metadata"]["name"] == name), None)
    if pod is None:
        raise CheckEnded(f"Pod {name} of {region.pods.title} does not exist.")
    if not is_ready(pod):
        raise CheckEnded(f"The {problem_of(pod)}")
    command = ("rucket", "admin", "device", "list", *SETTINGS, "-f", "json")
    devices = _check_devices(name, region.pods.request(f"pod/{name}", command))
    return Evidence(f"The pod is ready, with {devices}.")


def _check_devices(node: str, document: dict[str, Any]) -> str:
    for device in document["devices"]:
        require(
            device["state"] in {"ok", "draining", "drained"},
            f"Device {device['path']} of node {node} has the state {device['state']}. See "
            "`rucket admin device list`.",
        )
    free = [device["free_bytes"] for device in document["devices"] if device["state"] == "ok"]
    require(free, f"No device of node {node} accepts data.")
    return f"{format_size(sum(free))} free on {len(free)} device{'s' * (len(free) > 1)}"


def describe_single_server(*, replicates: bool) -> Evidence:
    """Point out that a region was declared without redundancy."""
    if replicates:
        text = "The region is a single server, so it relies on replication."
        return Evidence(text, Status.NOT_APPLICABLE, "Single server")
    text = "The region is a single server without replication. Losing its disk loses data."
    return Evidence(text, Status.WARNING, "Single server")


def require_running_job(admin: AdminClient, region: Region, job: str) -> None:
    """Fail the check if an operator has paused a background job."""
    require(
        job not in admin.document("/_admin/v1/jobs")["paused"],
        f"The job {job} is paused in region {region.name}. Run `rucket admin job resume {job}`.",
    )


def check_stored_data(region: Region, runner: Runner, timeout_s: float) -> Evidence:
    """Require every node to be a member, and to report a complete count of no missing blobs."""
    admin = region.admin()
    require_running_job(admin, region, "repair")
    # In a busy cluster, the nodes need not all be complete at the same instant.
    complete: set[str] = set()

    def inspect() -> None:
        nodes = {node["name"]: node for node in admin.document("/_cluster/nodes")["nodes"]}
        problems = [f"Node {name} is not a member." for name in region.nodes if name not in nodes]
        for name, node in nodes.items():
            if node["role"] == "unreachable" or node["health"] == "failed" or node.get("is_out"):
                problems.append(f"Node {name} is down, so its replicas are unavailable.")
            elif node["work"] and node["work"][0] and name not in complete:
                problems.append(f"Node {name} lacks {node['work'][0]:,} replicas or fragments.")
            elif node["work"] and not node.get("is_counting", node["work"][3]):
                complete.add(name)
        if sum(node["role"] in {"leader", "follower"} for node in nodes.values()) < 3:
            problems.append("Fewer than three nodes can serve the metadata.")
        require(not problems, " ".join([*problems, "See `rucket cluster list-nodes`."]))
        if counting := ", ".join(sorted(set(nodes) - complete)):
            text = f"The missing blobs of {counting} are still being counted. Try again later."
            raise CheckEnded(text, Status.UNCHECKED)

    runner.retry(inspect, timeout_s)
    return Evidence(f"All {len(complete)} nodes counted their blobs, and none is missing.")


def check_new_data(region: Region, scratch: Scratch, runner: Runner, timeout_s: float) -> Evidence:
    """Write objects, and require every replica and fragment to be on its node."""
    admin, client, bucket = (
        region.admin(),
        scratch.client(region.connection()),
        scratch.bucket(region),
    )
    for size in _SAMPLE_SIZES_BYTES:
        client.put_object(Bucket=bucket, Key=str(size), Body=os.urandom(size))

    def locate() -> list[BlobLocation]:
        blobs = [blob for size in _SAMPLE_SIZES_BYTES for blob in admin.locate(bucket, str(size))]
        lacking = {
            holder.node or "a node that the cluster lacks"
            for blob in blobs
            for holder in blob.holders
            if holder.state not in {"present", "surplus"}
        }
        require(not lacking, f"A new object was not stored on {', '.join(sorted(lacking))}.")
        return blobs

    blobs = runner.retry(locate, timeout_s)
    losses = min(map(tolerated_node_losses, blobs))
    require(losses, "A new object would not survive the loss of one node.")
    layouts = " and as ".join(
        dict.fromkeys(
            f"{len(blob.holders)} replicas"
            if blob.layout == "copies"
            else f"{blob.layout} fragments"
            for blob in blobs
        )
    )
    voters = sum(member.role in {"leader", "follower"} for member in admin.members())
    brief = f"Data survives the loss of {losses} node{'s' * (losses > 1)}"
    brief += f". Reads continue with {min(losses, max(0, voters - 1) // 2)} down"
    return Evidence(f"New objects were found on their nodes as {layouts}. {brief}.", brief=brief)


def tolerated_node_losses(blob: BlobLocation) -> int:
    """Return how many nodes can be lost, in the worst case, while the blob stays readable."""
    pieces = Counter(holder.node for holder in blob.holders if holder.state == "present")
    required = 1 if blob.layout == "copies" else int(blob.layout.partition("+")[0])
    lost = accumulate(sorted(pieces.values(), reverse=True))
    return sum(pieces.total() - count >= required for count in lost)
