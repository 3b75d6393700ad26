"""Expands the buckets and users that are declared once for several independent regions."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from itertools import permutations
from typing import TYPE_CHECKING, Any

from rucket_platform.topology.model import Bucket

if TYPE_CHECKING:
    from rucket_platform.topology.model import Region, Topology, User

_TARGET_LABEL_LENGTH = 23  # A target's name has at most 32 characters, including the digest.
_OBJECT_ACTIONS = (
    *("AbortMultipartUpload", "DeleteObject", "GetObject", "GetObjectRetention", "PutObject"),
    *("PutObjectLegalHold", "PutObjectRetention", "PutObjectTagging", "PutObjectVersionTagging"),
    *("ReplicateDelete", "ReplicateObject", "ReplicateTags"),
)


@dataclass(frozen=True, slots=True)
class CopyLink:
    """The replication of a bucket in one direction, between two regions of the stack."""

    bucket: str
    source: str
    destination: str
    key_version: int = 1

    def __str__(self) -> str:
        return f"{self.bucket}/{self.source}/{self.destination}"

    @property
    def target(self) -> str:
        """The name in the source's `replication.targets`, which is also the rule's ID."""
        label = f"{self.destination}-{self.bucket}".replace(".", "-")[:_TARGET_LABEL_LENGTH]
        return f"{label}-{self._digest[:8]}"

    @property
    def access_key_id(self) -> str:
        """The ID of the key in the destination. It is fixed, so a lost state leaves no key."""
        return f"COPY{self._digest[:16].upper()}"

    @property
    def policy(self) -> dict[str, Any]:
        """The policy of that key. It permits neither erasing a version nor bypassing a lock."""
        arn = f"arn:aws:s3:::{self.bucket}"
        actions = {arn: ("ListBucket", "ListBucketVersions"), f"{arn}/*": _OBJECT_ACTIONS}
        statements = [
            {"Effect": "Allow", "Action": [f"s3:{name}" for name in names], "Resource": resource}
            for resource, names in actions.items()
        ]
        return {"Version": "2012-10-17", "Statement": statements}

    @property
    def _digest(self) -> str:
        return hashlib.sha256(str(self).encode()).hexdigest()


def copy_links(topology: Topology) -> list[CopyLink]:
    """Return every direction in which a bucket is copied.

    The order determines the nodes' settings, so it must not depend on where a bucket is declared.
    """
    links = [
        CopyLink(bucket.name, source, destination, bucket.copies.key_version)
        for region in topology.regions
        for bucket in region.buckets
        if bucket.copies is not None
        for source, destination in permutations((region.name, *sorted(bucket.copies.regions)), 2)
        if bucket.copies.is_mutual or source == region.name
    ]
    return sorted(links, key=lambda link: link.bucket)


def with_copies(topology: Topology) -> Topology:
    """Append each copied bucket and shared user to the other regions that it lists."""
    regions = {region.name: region for region in topology.regions}
    for origin in topology.regions:
        for bucket in origin.buckets:
            for name in (origin.name, *bucket.copies.regions) if bucket.copies else ():
                regions[name] = _with_bucket(regions[name], bucket)
        for user in origin.users:
            for name in user.regions:
                regions[name] = _with_user(regions[name], user, origin)
    return replace(topology, regions=tuple(regions.values()))


def routing_of(topology: Topology, region: Region, bucket: Bucket) -> dict[str, Any]:
    """Return a bucket's `ROUTING_SETTINGS` for the server, including the rules for its copies."""
    routing = dict(bucket.routing)
    if "home" in routing:
        routing["home"] = topology.region_named(routing["home"]).s3_region
    for link in copy_links(topology):
        if (link.bucket, link.source) == (bucket.name, region.name):
            document = routing.get("replication") or {"Role": "", "Rules": []}
            rule = {
                "ID": link.target,
                "Status": "Enabled",
                "Priority": max((one["Priority"] for one in document["Rules"]), default=0) + 1,
                "Filter": {},
                "DeleteMarkerReplication": {"Status": "Enabled"},
                "ExistingObjectReplication": {"Status": "Enabled"},
                "SourceSelectionCriteria": {"ReplicaModifications": {"Status": "Enabled"}},
                "Destination": {"Bucket": f"arn:aws:s3:{link.target}::{link.bucket}"},
            }
            routing["replication"] = {**document, "Rules": [*document["Rules"], rule]}
    return routing


def _with_bucket(region: Region, original: Bucket) -> Region:
    # Notification targets belong to a region, and a copy would report every object again.
    inherited = {key: value for key, value in original.settings.items() if key != "notifications"}
    buckets = {bucket.name: bucket for bucket in region.buckets}
    copy = Bucket(
        original.name,
        inherited,
        force_destroy=original.force_destroy,
        is_top_level=original.is_top_level,
    )
    bucket = buckets.get(original.name, copy)
    buckets[bucket.name] = replace(bucket, settings={"versioning": "Enabled", **bucket.settings})
    return replace(region, buckets=tuple(buckets.values()))


def _with_user(region: Region, user: User, origin: Region) -> Region:
    """Add a user with its groups and policies, so that it has the same permissions everywhere.

    A different group or policy of the same name becomes a duplicate, which validation rejects.
    """
    copy = replace(user, regions=())
    if copy in region.users:
        return region
    groups, references = list(region.groups), {*(user.policies or ()), user.boundary}
    for group in (one for one in origin.groups if user.name in one.members):
        references.update(group.policies)
        for position, other in enumerate(groups):
            if replace(group, members=other.members) == other:
                members = tuple(dict.fromkeys((*other.members, user.name)))
                groups[position] = replace(other, members=members)
                break
        else:
            groups.append(replace(group, members=(user.name,)))
    policies = [
        one for one in origin.policies if one.name in references and one not in region.policies
    ]
    return replace(
        region,
        users=(*region.users, copy),
        groups=tuple(groups),
        policies=(*region.policies, *policies),
    )
