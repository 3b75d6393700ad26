"""Accounts for the objects that MinIO serves but does not list.

MinIO stores the key ``a/b`` inside the directory of the key ``a``, and never lists the contents of
an object's directory. Only the drives reveal such objects, so the operator supplies their names.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.importer.objects.caveats import HIDDEN_OBJECTS
from rucket.model.errors import ConfigurationError, OperatingError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.importer.objects.inventory import Inventory
    from rucket.importer.objects.report import Options
    from rucket.importer.objects.source import SourceBucket
    from rucket.importer.objects.source_listing import SourceListing

_FOLDER_SUFFIX: Final = "__XLDIR__"
"""Replaces the trailing slash of a key on MinIO's drives."""


def parse_hidden_keys(lines: Iterable[str]) -> dict[str, list[str]]:
    """Converts directories of the form ``BUCKET/KEY/`` to keys by bucket.

    Raises:
        ConfigurationError: A line has another form.
    """
    found: dict[str, set[str]] = {}
    for line in filter(None, lines):
        bucket, _, directory = line.partition("/")
        key = directory.removesuffix("/")
        if not bucket or bucket.startswith(".") or not key or key == directory:
            raise ConfigurationError(
                f"--hidden-objects: the line {line!r} does not have the form BUCKET/KEY/. See "
                f"{HIDDEN_OBJECTS}"
            )
        if key.endswith(_FOLDER_SUFFIX):
            key = key.removesuffix(_FOLDER_SUFFIX) + "/"
        found.setdefault(bucket, set()).add(key)
    return {bucket: sorted(keys) for bucket, keys in found.items()}


def require_hidden_keys(source: SourceBucket, options: Options) -> None:
    """Refuses to finish an import from MinIO unless the operator has checked the drives."""
    is_last = options.finishes and not options.is_dry_run
    if is_last and source.is_minio and options.hidden_keys is None:
        raise OperatingError(
            "MinIO does not list the key a/b if the key a exists, so the import may lack objects. "
            "Check MinIO's drives for such keys, and pass the result with --hidden-objects FILE. "
            f"See {HIDDEN_OBJECTS}"
        )


def check_top_directory(buckets: Collection[str], options: Options) -> None:
    """Refuses a list whose lines start above the buckets, which would match no key."""
    for first, keys in (options.hidden_keys or {}).items():
        # The bucket is followed by an object, and by the object that it hides.
        wrong = (key for key in keys if not set(key.split("/")[:-2]).isdisjoint(buckets))
        if first not in buckets and (key := next(wrong, "")):
            raise OperatingError(
                f"--hidden-objects: the line {first}/{key}/ does not start with an imported "
                "bucket. Create the list in the top directory of a drive, or remove the lines of "
                f"other buckets. See {HIDDEN_OBJECTS}"
            )


async def why_not_copied(listing: SourceListing, inventory: Inventory, key: str) -> str:
    """Returns the problem with a key from the operator's list, or an empty string.

    The list may be outdated. A hidden key that has an earlier copy is reported by the check of the
    deletions instead.
    """
    if inventory.is_listed(key) or inventory.newest_order(key) is not None:
        return ""
    other = inventory.listed_ancestor(key)
    if not other and await listing.current_etag(key, is_empty=True) is None:
        return ""
    cause = f"the key {other!r}" if other else "a shorter key"
    return f"the source does not list this key, because {cause} hides it. See {HIDDEN_OBJECTS}"
