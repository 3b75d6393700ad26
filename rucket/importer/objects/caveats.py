"""The warnings about a whole bucket that passes, comparisons and additions share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from rucket.importer.objects.report import BucketReport, Options
    from rucket.importer.objects.source import SourceBucket

HIDDEN_OBJECTS: Final = '"Hidden objects" in the guide "Moving from MinIO"'
MISLEADING_ETAGS: Final = (
    "Some copies have an ETag that resembles an MD5 digest but may not be one, as when an earlier "
    "release has imported SSE-KMS objects. Clients that verify downloads reject such copies until "
    "you upload them again"
)


def listing_caveats(source: SourceBucket, options: Options) -> list[str]:
    """Returns what the source's listings leave out."""
    caveats = []
    if options.is_current_only:
        caveats.append("Noncurrent versions and version IDs were not copied")
    elif not source.lists_versions:
        caveats.append("The source lists only the current objects")
    if options.prefix:
        caveats.append(f"The pass covers only keys that start with {options.prefix!r}")
    is_amazon = (urlsplit(source.connection.url).hostname or "").endswith(".amazonaws.com")
    if options.hidden_keys is None and (source.is_minio or not is_amazon):
        store = "MinIO does" if source.is_minio else "a store that is based on MinIO does"
        caveats.append(
            f"If the keys a and a/b both exist, {store} not list a/b, which is then not copied. "
            f"See {HIDDEN_OBJECTS}"
        )
    return caveats


def warn_about_copies(source: SourceBucket, options: Options, report: BucketReport) -> None:
    """Reports what the copies lack because of the options or the source."""
    for applies, text in (
        (not source.supports_tags, "The source does not support tags"),
        (options.skips_tags, "Tags were neither copied nor compared"),
        (options.skips_locks, "Retention and legal holds were neither copied nor compared"),
        (options.skips_annotations, "Annotations were neither copied nor looked for"),
    ):
        if applies:
            report.warn(text)
