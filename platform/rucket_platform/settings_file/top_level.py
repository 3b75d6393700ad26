"""Folds the top-level `buckets` and `users` of a stack into its regions.

Each declaration becomes a declaration of the first region that it lists, so both forms result in
the same resources. The other regions get it through `with_copies` or through replication.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file import stack_models as declared
from rucket_platform.topology.copies import with_copies
from rucket_platform.topology.value_checks import check_unique

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.topology import Topology


TOP_LEVEL_FIELDS = ("regions", "direction", "key_version")
_ENTRY_PATH = re.compile(r"regions\[(\d+)\]\.(buckets|users)\[(\d+)\](.*)", re.DOTALL)
_MISSING_REFERENCE = re.compile(r"is not declared in (this )?region")


@dataclass(frozen=True, slots=True)
class Declaration[Entry: (declared.Bucket, declared.User)]:
    """A bucket or user in the form in which a region declares it.

    Attributes:
        path: The declaration's location in the stack file.
        region: The name of the region that manages the bucket or user.
    """

    entry: Entry
    path: str
    region: str
    is_top_level: bool = False


def declared_buckets(stack: declared.Stack) -> list[Declaration[declared.Bucket]]:
    """Return the buckets of the regions, followed by the top-level buckets."""
    found = [
        Declaration(bucket, f"regions[{position}].buckets[{number}]", region.name)
        for position, region in enumerate(stack.regions)
        for number, bucket in enumerate(region.buckets)
    ]
    for nested in found:
        _check_nested_bucket(nested.entry, nested.path)
    check_unique([bucket.name for bucket in stack.buckets], "buckets", "name")
    for number, bucket in enumerate(stack.buckets if stack.regions else ()):
        path = f"buckets[{number}]"
        first, *others = _regions_of(stack, bucket, path)
        _check_top_level_bucket(stack, bucket, path, [first, *others])
        # As with `copies`, a further region may declare its own settings for its copy.
        _require_one_declaration(bucket, path, found, _names(stack) if stack.replicate else [first])
        copies = declared.Copies(
            regions=others, direction=bucket.direction, key_version=bucket.key_version
        )
        folded = bucket.model_copy(update={"copies": copies if others else None})
        found.append(Declaration(folded, path, first, is_top_level=True))
    return found


def declared_users(stack: declared.Stack) -> list[Declaration[declared.User]]:
    """Return the users of the regions, followed by the top-level users."""
    found = [
        Declaration(user, f"regions[{position}].users[{number}]", region.name)
        for position, region in enumerate(stack.regions)
        for number, user in enumerate(region.users)
    ]
    check_unique([user.name for user in stack.users], "users", "name")
    for number, user in enumerate(stack.users if stack.regions else ()):
        path = f"users[{number}]"
        first, *others = _regions_of(stack, user, path)
        regions = _names(stack) if stack.replicate else [first, *others]
        _require_one_declaration(user, path, found, regions)
        folded = user.model_copy(update={"regions": others})
        found.append(Declaration(folded, path, first, is_top_level=True))
    return found


def located(error: TopologyError, stack: declared.Stack, topology: Topology) -> TopologyError:
    """Point an error in a folded bucket or user, or in its copy, at the top-level declaration."""
    match = _ENTRY_PATH.fullmatch(error.path)
    if match is None:
        return error
    position, key, number, field = int(match[1]), match[2], int(match[3]), match[4]
    region = topology.regions[position]
    is_copy = number >= len(getattr(region, key))
    entry = getattr(with_copies(topology).regions[position] if is_copy else region, key)[number]
    reason = error.reason
    if not entry.is_top_level:
        return error
    if is_copy:
        reason = f"the copy in region {region.name} is invalid: {reason}"
    elif len(stack.regions) > 1 and _MISSING_REFERENCE.search(reason):
        reason = (
            f"{reason.removesuffix('.')}. The names in this declaration refer to region "
            f"{region.name}. To use another region's names, list that region first in `regions`."
        )
    index = [one.name for one in getattr(stack, key)].index(entry.name)
    return TopologyError(f"{key}[{index}]{'.regions' if field == '.copies' else field}", reason)


def _names(stack: declared.Stack) -> list[str]:
    return [region.name for region in stack.regions]


def _regions_of(
    stack: declared.Stack, entry: declared.Bucket | declared.User, path: str
) -> list[str]:
    """Return the region that manages a declaration, followed by the regions that get a copy."""
    names, path = _names(stack), f"{path}.regions"
    if "regions" in entry.model_fields_set:
        _check_list(entry.regions, names, path)
    elif len(names) > 1 and not stack.replicate:
        raise TopologyError(
            path,
            f"this field is missing. List the regions that get {entry.name!r}. Choose from: "
            f"{', '.join(names)}",
        )
    listed = list(entry.regions) or names
    if not stack.replicate:
        return listed
    if missing := [name for name in names if name not in listed]:
        raise TopologyError(
            path,
            "with `replicate: true`, every region has all buckets and users. Remove this field, "
            f"or set it to [{', '.join([*listed, *missing])}].",
        )
    # Without an endpoint, `up` cannot create anything in a region in Kubernetes.
    unreachable = {
        one.name for one in stack.regions if one.kubernetes and one.kubernetes.endpoint is None
    }
    return [next((name for name in listed if name not in unreachable), listed[0])]


def _check_list(listed: Sequence[str], names: Sequence[str], path: str) -> None:
    # Removing the last name must not move the bucket or user to a region that never had it.
    if not listed:
        raise TopologyError(path, "the list is empty. Add a region, or remove the declaration.")
    for position, name in enumerate(listed):
        if name not in names:
            raise TopologyError(
                f"{path}[{position}]",
                f"{name!r} is not the name of a region. Remove it from this list, or choose from: "
                f"{', '.join(names)}",
            )
        if listed.count(name) > 1:
            raise TopologyError(path, f"this field lists {name!r} twice. Remove the duplicate.")


def _require_one_declaration[Entry: (declared.Bucket, declared.User)](
    entry: Entry, path: str, others: Sequence[Declaration[Entry]], regions: Sequence[str]
) -> None:
    for other in others:
        if other.entry.name == entry.name and other.region in regions:
            raise TopologyError(
                f"{path}.name",
                f"{entry.name!r} is also declared in {other.path}. Remove one of the declarations.",
            )


def _check_nested_bucket(bucket: declared.Bucket, path: str) -> None:
    for key in TOP_LEVEL_FIELDS:
        if getattr(bucket, key) != declared.Bucket.model_fields[key].default:
            raise TopologyError(
                f"{path}.{key}",
                "this field applies only to the top-level `buckets`. Move the bucket there, or "
                "use `copies`.",
            )


def _check_top_level_bucket(
    stack: declared.Stack, bucket: declared.Bucket, path: str, regions: Sequence[str]
) -> None:
    if (copies := bucket.copies) is not None:
        raise TopologyError(
            f"{path}.copies",
            "a top-level bucket lists its copies in `regions`, after the original's region. "
            f"Replace this field with `regions`, `direction: {copies.direction}`, `key_version: "
            f"{copies.key_version}` and `versioning: Enabled`.",
        )
    for key in ("direction", "key_version") if stack.replicate else ():
        if getattr(bucket, key) != declared.Bucket.model_fields[key].default:
            raise TopologyError(
                f"{path}.{key}",
                "this field applies only to copies, but with `replicate: true`, all regions share "
                "the bucket. Remove this field.",
            )
    # Implied versioning would be suspended when the list shrinks to one region.
    if len(regions) > 1 and bucket.versioning != "Enabled":
        raise TopologyError(
            f"{path}.versioning",
            f"copies between {' and '.join(regions)} need versioning. Set `versioning: Enabled`.",
        )
