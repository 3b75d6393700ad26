"""Validates the regions' `backup` sections, and adds the buckets and users that they need."""

from __future__ import annotations

import re
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import TopologyError
from rucket_platform.topology.model import Bucket, User
from rucket_platform.topology.setting_checks import settings_in

if TYPE_CHECKING:
    from rucket_platform.topology.model import Backup, Region, Topology

BACKUP = "backup"
"""The section of `rucket.toml` that schedules backups."""

_TUNING_SETTINGS = ("max_bytes_per_s", "skip_damaged", "timeout_s")
_NUMBERED_PREFIX = re.compile(r"(.+)-([0-9]+)")
_EARLIER_PREFIXES_MAX = 8  # The size of a policy is limited.


def backup_name(region: str) -> str:
    """Return the name of the user that stores a region's backups, and of the default bucket."""
    return f"rucket-backup-{region}"


def check_backups(topology: Topology) -> None:
    """Check that each backup has its own target, which is not backed up into the region again."""
    targets: dict[str, str] = {}
    for position, region in enumerate(topology.regions):
        path, backup = f"regions[{position}]", region.backup
        if backup is None:
            continue
        for field_path, section, key, _ in settings_in(region, path):
            if section == BACKUP and key not in _TUNING_SETTINGS:
                raise TopologyError(
                    field_path, "this setting is controlled by the region's `backup`. Remove it."
                )
        store = backup.region or str(backup.url).rstrip("/").lower()
        target = f"{store}/{backup.bucket}/{backup.prefix}/"
        for name, other in targets.items():
            if target.startswith(other) or other.startswith(target):
                raise TopologyError(
                    f"{path}.backup.prefix",
                    f"region {name} uses this prefix, or a prefix that overlaps it. Choose another "
                    "prefix.",
                )
        targets[region.name] = target
        if backup.region is not None:
            _check_destination(topology, region, backup, f"{path}.backup")
    destinations_first(topology)


def _check_destination(topology: Topology, source: Region, backup: Backup, path: str) -> None:
    others = {region.name: region for region in topology.regions if region is not source}
    if topology.replicate:
        raise TopologyError(
            f"{path}.region",
            "with `replicate`, the backup would be copied back into the region that it protects. "
            "Set `url` and `bucket` to use a bucket outside the stack.",
        )
    if backup.region not in others:
        raise TopologyError(
            f"{path}.region",
            f"{backup.region!r} is not another region of this stack. Choose from: "
            f"{', '.join(others) or '(none)'}",
        )
    destination = others[backup.region]
    if destination.kubernetes is not None and destination.kubernetes.endpoint is None:
        raise TopologyError(
            f"{path}.region",
            f"set `kubernetes.endpoint` of region {destination.name}, so that `up` can create the "
            "bucket for the backups",
        )
    for bucket in destination.buckets:
        if bucket.name == backup.bucket and _expires_files(bucket, f"{backup.prefix}/"):
            raise TopologyError(
                f"{path}.bucket",
                f"a lifecycle rule of bucket {bucket.name} expires current objects, which would "
                "damage even the newest backup, because backups share files. Limit the rule to "
                "noncurrent versions or to another prefix, and set `backup.keep` instead.",
            )
    for region in topology.regions:
        if any(user.name.lower() == backup_name(source.name) for user in region.users):
            raise TopologyError(
                path,
                f"the backups need the user name {backup_name(source.name)}. Rename that user in "
                f"region {region.name}.",
            )
        if any(bucket.name == backup.bucket and bucket.copies for bucket in region.buckets):
            raise TopologyError(
                f"{path}.bucket",
                f"bucket {backup.bucket} has `copies`, so a backup could contain the earlier "
                "backups. Choose a bucket without copies.",
            )


def _expires_files(bucket: Bucket, prefix: str) -> bool:
    """Whether a lifecycle rule can delete current, untagged objects below the prefix."""
    for rule in (bucket.settings.get("lifecycle") or {}).get("Rules", ()):
        selection = rule.get("Filter", rule)
        selection = selection.get("And", selection)
        selected = selection.get("Prefix", "")
        if (
            rule["Status"] == "Enabled"
            and rule.get("Expiration", {}).keys() & {"Days", "Date"}
            and not (selection.get("Tag") or selection.get("Tags"))
            and (prefix.startswith(selected) or selected.startswith(prefix))
        ):
            return True
    return False


def destinations_first(topology: Topology) -> list[Region]:
    """Return the regions so that each follows the region that stores its backups.

    Raises:
        TopologyError: Regions store each other's backups.
    """
    needs = {
        region.name: [region.backup.region] if region.backup and region.backup.region else []
        for region in topology.regions
    }
    try:
        return [topology.region_named(name) for name in TopologicalSorter(needs).static_order()]
    except CycleError as error:
        names = sorted(set(error.args[1]))
        raise TopologyError(
            f"regions[{list(needs).index(names[0])}].backup.region",
            f"regions {', '.join(names)} store each other's backups, so each backup would contain "
            "all earlier backups. Back up one of them to a further region or an outside bucket.",
        ) from None


def with_backups(topology: Topology) -> Topology:
    """Add a bucket and a restricted user to each region that stores another region's backups."""
    regions = {region.name: region for region in topology.regions}
    for source in topology.regions:
        if (backup := source.backup) is None or backup.region is None:
            continue
        destination = regions[backup.region]
        buckets = destination.buckets
        if all(bucket.name != backup.bucket for bucket in buckets):
            buckets += (Bucket(backup.bucket, is_retained=True),)
        user = User(backup_name(source.name), policy=_policy(backup, _readable(topology, source)))
        regions[destination.name] = replace(
            destination, buckets=buckets, users=(*destination.users, user)
        )
    return replace(topology, regions=tuple(regions.values()))


def _readable(topology: Topology, source: Region) -> list[str]:
    """Return the key patterns of a region's earlier backups, which a restore leaves behind.

    A bucket that is not the region's own may hold other data, so only the earlier prefixes count.
    """
    backups = {region.name: region.backup for region in topology.regions if region.backup}
    own = backups.pop(source.name)
    foreign = [
        f"{prefix}/"
        for name, other in backups.items()
        if (other.region, other.bucket) == (own.region, own.bucket)
        for prefix in (other.prefix, *_earlier_prefixes(name, other))
    ]
    if own.bucket == backup_name(source.name) and not foreign:
        return ["*"]
    folders = (f"{prefix}/" for prefix in _earlier_prefixes(source.name, own))
    return [
        f"{folder}*"
        for folder in folders
        if not any(folder.startswith(other) or other.startswith(folder) for other in foreign)
    ]


def _earlier_prefixes(region: str, backup: Backup) -> list[str]:
    """Return the predecessors of a numbered prefix, such as `eu`, `eu-1` and `eu-2` for `eu-3`."""
    numbered = _NUMBERED_PREFIX.fullmatch(backup.prefix)
    if numbered is None or backup.prefix == region:
        return []
    stem, numbers = numbered[1], range(1, int(numbered[2]))[-_EARLIER_PREFIXES_MAX:]
    return [stem, *(f"{stem}-{number}" for number in numbers)]


def _policy(backup: Backup, readable: list[str]) -> dict[str, Any]:
    arn = f"arn:aws:s3:::{backup.bucket}"
    earlier = [f"{arn}/{pattern}" for pattern in readable]
    reading = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": earlier}
    on_objects = ["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:GetObject", "s3:PutObject"]
    on_objects += ["s3:GetObjectRetention", "s3:PutObjectRetention"]  # These cannot shorten a lock.
    return {
        "Version": "2012-10-17",
        "Statement": [
            # Without an unconditional ListBucket, a missing file gets 403 instead of 404.
            {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": arn},
            {"Effect": "Allow", "Action": on_objects, "Resource": f"{arn}/{backup.prefix}/*"},
            *([reading] if earlier else []),
        ],
    }
