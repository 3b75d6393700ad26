"""Validates the buckets and users that are declared once for several independent regions."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.copies import with_copies
from rucket_platform.topology.value_checks import check_unique

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.topology.model import Bucket, Region, Topology


@contextmanager
def checking_copies(topology: Topology) -> Iterator[Topology]:
    """Check the lists of regions, and yield the expanded topology for all other checks.

    The stack file has no entry for a copy, so an error in a copy is reported for its region. The
    copy of a top-level declaration keeps its path, which `settings_file.top_level` translates.
    """
    check_unique([region.name for region in topology.regions], "regions", "name")
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        check_unique([bucket.name for bucket in region.buckets], f"{path}.buckets", "name")
        for number, user in enumerate(region.users):
            _check_regions(topology, region, user.regions, f"{path}.users[{number}].regions")
        for number, bucket in enumerate(region.buckets):
            _check_bucket(topology, region, bucket, f"{path}.buckets[{number}].copies")
    expanded = with_copies(topology)
    try:
        yield expanded
    except TopologyError as error:
        raise _located(error, topology, expanded) from None


def _located(error: TopologyError, declared: Topology, expanded: Topology) -> TopologyError:
    for position, region in enumerate(expanded.regions):
        for key in ("buckets", "users", "groups", "policies"):
            entries, path = getattr(region, key), f"regions[{position}].{key}"
            for number in range(len(getattr(declared.regions[position], key)), len(entries)):
                prefix = f"{path}[{number}]."
                is_top_level = key in ("buckets", "users") and entries[number].is_top_level
                if error.path.startswith(prefix) and not is_top_level:
                    return TopologyError(
                        path,
                        f"region {region.name} gets a copy of {entries[number].name!r}, whose "
                        f"`{error.path.removeprefix(prefix)}` is invalid there: {error.reason}",
                    )
    return error


def _check_regions(topology: Topology, origin: Region, names: Sequence[str], path: str) -> None:
    if names and topology.replicate:
        raise TopologyError(
            path,
            "with `replicate: true`, every region already has all buckets and users. Remove this "
            "field.",
        )
    others = [region.name for region in topology.regions if region.name != origin.name]
    for name in names:
        if name not in others:
            raise TopologyError(
                path,
                f"{name!r} is not the name of another region. The other regions are: "
                f"{', '.join(others) or 'none'}",
            )
        if names.count(name) > 1:
            raise TopologyError(path, f"this field lists {name!r} twice. Remove the duplicate.")


def _check_bucket(topology: Topology, origin: Region, bucket: Bucket, path: str) -> None:
    if bucket.copies is None:
        return
    _check_regions(topology, origin, bucket.copies.regions, f"{path}.regions")
    for name in (origin.name, *bucket.copies.regions):
        for other in topology.region_named(name).buckets:
            is_source = other is bucket or bucket.copies.is_mutual
            if other.name == bucket.name and (
                problem := _conflict(bucket, other, is_source=is_source)
            ):
                raise TopologyError(path, f"bucket {bucket.name} in region {name} {problem}")
    for region in topology.regions:
        for other in region.buckets:
            is_rival = other is not bucket and other.name == bucket.name
            if is_rival and other.copies and {*other.copies.regions} & {*bucket.copies.regions}:
                raise TopologyError(
                    path,
                    f"region {region.name} copies another bucket named {bucket.name} to the same "
                    "region, which would mix their objects. Rename one of the buckets.",
                )


def _conflict(original: Bucket, bucket: Bucket, *, is_source: bool) -> str | None:
    """Explain why a declaration cannot take part in the copying of `original`."""
    if bucket is not original and bucket.copies is not None:
        return (
            "also has `copies`, but replicas are not copied again. List all regions in one "
            "declaration, with `direction: both` if each region accepts writes."
        )
    if bucket.settings.get("versioning") == "Suspended":
        return "suspends versioning, which copies need. Remove `versioning`."
    is_locked, needs_lock = "object_lock" in bucket.settings, "object_lock" in original.settings
    if is_locked != needs_lock and (needs_lock or is_source):
        return (
            "differs from the original in `object_lock`, so locked objects could not be copied. "
            "Declare `object_lock` in both regions."
        )
    if is_source and any(
        rule["ApplyServerSideEncryptionByDefault"]["SSEAlgorithm"] != "AES256"
        for rule in bucket.settings.get("encryption", {}).get("Rules", ())
    ):
        return "uses SSE-KMS, whose objects are never copied. Use `SSEAlgorithm: AES256`."
    rules = bucket.routing.get("replication", {}).get("Rules", ())
    if is_source and any("Prefix" in rule for rule in rules):
        return "has a replication rule in the legacy format. Move its `Prefix` into a `Filter`."
    return None
