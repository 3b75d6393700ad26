"""Adds the canary's bucket and users to a topology."""

from dataclasses import replace
from itertools import permutations

from rucket_platform.topology.copies import copy_links
from rucket_platform.topology.model import Bucket, Copies, Topology, User

BUCKET = "rucket-canary"
PREFIX = "canary/"

_ARN = f"arn:aws:s3:::{BUCKET}"
_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Action": ["s3:PutObject", "s3:GetObject", "s3:DeleteObject", "s3:DeleteObjectVersion"],
            "Resource": f"{_ARN}/{PREFIX}*",
        },
        # With a condition on the prefix, each read of a deleted object would be a denied access.
        {
            "Effect": "Allow",
            "Action": [
                "s3:ListBucket",
                "s3:ListBucketVersions",
                "s3:GetBucketObjectLockConfiguration",
            ],
            "Resource": _ARN,
        },
    ],
}


def with_canary(topology: Topology) -> Topology:
    """Return the topology with the resources that its canary needs.

    Even replicating regions each declare the bucket and a user. Removing or reordering regions
    therefore never moves a declaration, which the data guard would refuse.
    """
    if topology.monitoring is None or not topology.monitoring.canary:
        return topology
    copied = [] if topology.replicate else directions(topology)
    regions = []
    for region in topology.regions:
        targets = tuple(target for source, target in copied if source == region.name)
        bucket = Bucket(BUCKET, force_destroy=True, copies=Copies(targets) if targets else None)
        user = User(user_name(region.name), policy=_POLICY)
        regions.append(
            replace(region, buckets=(*region.buckets, bucket), users=(*region.users, user))
        )
    return replace(topology, regions=tuple(regions))


def user_name(region: str) -> str:
    """Return the name of the canary's IAM user in a region."""
    return f"{BUCKET}-{region}"


def directions(topology: Topology) -> list[tuple[str, str]]:
    """Return the source and destination regions of each declared direction of replication."""
    if topology.replicate:
        return list(permutations((region.name for region in topology.regions), 2))
    return sorted({(link.source, link.destination) for link in copy_links(topology)})
