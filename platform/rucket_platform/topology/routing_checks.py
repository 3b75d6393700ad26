"""Validates the bucket settings that refer to other regions, buckets or servers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from rucket_platform.topology.model import Bucket, Region, Topology

_LOG_SERVICE = "logging.s3.amazonaws.com"
_LOG_GROUP = "http://acs.amazonaws.com/groups/s3/LogDelivery"


def check_routing(topology: Topology, region: Region, path: str) -> None:
    """Check the `ROUTING_SETTINGS` of a region's buckets."""
    for position, bucket in enumerate(region.buckets):
        bucket_path = f"{path}.buckets[{position}]"
        _check_placement(topology, bucket, bucket_path)
        if topology.replicate and bucket.routing:
            _check_other_regions(topology, bucket, bucket_path)
        if logging := bucket.routing.get("logging"):
            target_path = f"{bucket_path}.logging.TargetBucket"
            _check_log_target(_declared(region, logging["TargetBucket"], target_path), target_path)
        for number, rule in enumerate(bucket.routing.get("replication", {}).get("Rules", ())):
            _require_versioning(bucket, f"{bucket_path}.replication")
            rule_path = f"{bucket_path}.replication.Rules[{number}].Destination.Bucket"
            _check_destination(topology, region, bucket, rule["Destination"]["Bucket"], rule_path)


def _check_placement(topology: Topology, bucket: Bucket, path: str) -> None:
    for key, value in bucket.routing.items():
        needs_regions = key in ("home", "reads", "conditional_writes") or value == "Global"
        if needs_regions and not topology.replicate:
            raise TopologyError(
                f"{path}.{key}",
                f"`{key}: {value}` requires `replicate: true`, because independent regions do "
                "not coordinate requests. Remove this field.",
            )
    names = [region.name for region in topology.regions]
    if (home := bucket.routing.get("home", names[0])) not in names:
        raise TopologyError(
            f"{path}.home", f"{home!r} is not the name of a region. Use one of {', '.join(names)}"
        )


def _check_other_regions(topology: Topology, bucket: Bucket, path: str) -> None:
    for position, region in enumerate(topology.regions):
        if region.kubernetes is not None and region.kubernetes.endpoint is None:
            raise TopologyError(
                f"regions[{position}].kubernetes.endpoint",
                "this field is missing. Set it to a URL at which this machine can reach the "
                f"region, so that `up` can confirm the settings of bucket {bucket.name} there.",
            )
        for other in (one for one in region.buckets if one.name == bucket.name):
            for key, value in bucket.routing.items():
                if other.routing.get(key) != value:
                    raise TopologyError(
                        f"{path}.{key}",
                        f"region {region.name} declares the same bucket without this value, but "
                        "replicating regions share a bucket's settings. Use the same value in "
                        "both declarations.",
                    )


def _check_log_target(target: Bucket, path: str) -> None:
    if "object_lock" in target.settings:
        raise TopologyError(
            path, f"bucket {target.name} has `object_lock`, so it cannot receive access logs"
        )
    # The server accepts a target without this permission, and then fails to deliver the logs.
    policy, acl = str(target.settings.get("policy")), str(target.settings.get("acl"))
    if _LOG_SERVICE not in policy and _LOG_GROUP not in acl:
        raise TopologyError(
            path,
            f"bucket {target.name} does not accept access logs. Add this statement to its "
            f"`policy`: {{Effect: Allow, Principal: {{Service: {_LOG_SERVICE}}}, "
            f'Action: "s3:PutObject", Resource: "arn:aws:s3:::{target.name}/*"}}',
        )


def _check_destination(
    topology: Topology, region: Region, bucket: Bucket, arn: str, path: str
) -> None:
    *_, target, _, name = arn.split(":")
    if not target:
        if name == bucket.name:
            raise TopologyError(path, "a bucket cannot replicate to itself. Name another bucket.")
        _require_versioning(_declared(region, name, path), path)
        return
    # Each replicating region sends the objects that were written there.
    for sender in topology.regions if topology.replicate else (region,):
        if target not in [one.get("name") for one in sender.replication_targets]:
            raise TopologyError(
                path,
                f"region {sender.name} has no target {target!r}. Add it to "
                "`settings.replication.targets`. For another region of this stack, use `copies`.",
            )


def _declared(region: Region, name: str, path: str) -> Bucket:
    for bucket in region.buckets:
        if bucket.name == name:
            return bucket
    raise TopologyError(
        path, f"bucket {name!r} is not declared in region {region.name}. Add it to `buckets`."
    )


def _require_versioning(bucket: Bucket, path: str) -> None:
    if bucket.settings.get("versioning") != "Enabled" and "object_lock" not in bucket.settings:
        raise TopologyError(
            path, f"replication needs versioning. Set `versioning: Enabled` on {bucket.name}."
        )
