"""The options of an object import, and the record of what a pass has compared and changed."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

CONCURRENCY: Final = 16
PAGE_SIZE: Final = 1000
PROBLEMS_KEPT: Final = 1000


@dataclass(frozen=True)
class Options:
    """Selects what a pass does.

    Attributes:
        rechecks: Whether to compare the tags and locks of the versions from earlier passes.
        accepts_missing: Whether permanent problems still allow the import to finish.
        accepts_losses: Whether to copy versions that lose annotations, lock fields or their ETag.
        has_opaque_etags: Whether an ETag that looks like an MD5 digest may be something else.
        prefix: Limits the pass to the keys that start with it.
        is_current_only: Whether to copy only the current objects, as null versions.
        strips_slashes: Whether new buckets strip leading slashes, or None to follow the source.
        estimates_downtime: Whether to send a few more requests to time the last pass.
        throttle: Returns the seconds to pause after reading a number of bytes.
        hidden_keys: The keys that MinIO's drives hold below other keys, by bucket, or None if the
            operator has not checked the drives.
    """

    is_dry_run: bool = False
    finishes: bool = False
    rechecks: bool = False
    accepts_missing: bool = False
    accepts_losses: bool = False
    allows_empty_source: bool = False
    changes_used_buckets: bool = False
    skips_tags: bool = False
    skips_locks: bool = False
    skips_annotations: bool = False
    has_opaque_etags: bool = False
    prefix: str = ""
    is_current_only: bool = False
    keeps_acls: bool = False
    strips_slashes: bool | None = None
    estimates_downtime: bool = False
    concurrency: int = CONCURRENCY
    page_size: int = PAGE_SIZE
    throttle: Callable[[int], float] | None = None
    hidden_keys: Mapping[str, Sequence[str]] | None = None


@dataclass(frozen=True)
class Problem:
    """A version that differs between the stores. A retry cannot fix a permanent problem."""

    key: str
    version_id: str
    reason: str
    is_permanent: bool


@dataclass
class BucketReport:
    """The result of a pass over one bucket. In a dry run, the changes are only planned.

    Attributes:
        unchanged: The versions and delete markers that were equal in both listings.
        verified_by_digest: The copies that matched the source's ETag or checksum.
        verified_by_rereading: The other copies, which matched a second read of the source.
        rechecked: The unchanged versions whose tags and locks were compared.
        deferred: The versions that changed in the source during the pass.
        confirmed: The equal entries in the final comparison, or None if it has not succeeded.
        disputed_keys: The keys on which the source's listings disagreed.
        downtime_s: The estimated duration of a last pass, if this pass has measured it.
        is_covered: False for a bucket that the pass has only named.
        problems: The first `PROBLEMS_KEPT` problems. The observer receives all problems.
        warnings: The number of versions to which each warning applies, or 0 for the bucket.
        error: The reason why the pass stopped early.
    """

    source: str
    destination: str
    versions: int = 0
    delete_markers: int = 0
    size_bytes: int = 0
    unchanged: int = 0
    copied: int = 0
    copied_bytes: int = 0
    verified_by_digest: int = 0
    verified_by_rereading: int = 0
    rechecked: int = 0
    updated: int = 0
    removed: int = 0
    deferred: int = 0
    failed: int = 0
    failed_permanently: int = 0
    confirmed: int | None = None
    finished: bool = False
    problems: list[Problem] = field(default_factory=list)
    warnings: dict[str, int] = field(default_factory=dict)
    error: str = ""
    disputed_keys: int = 0
    downtime_s: float | None = None
    downtime_without_recheck_s: float | None = None
    is_covered: bool = True

    def warn(self, text: str, version_count: int = 0) -> None:
        """Records a difference that does not make the pass fail."""
        self.warnings[text] = self.warnings.get(text, 0) + version_count


class Observer:
    """Receives the events of a pass. This base class ignores them."""

    def begin_stage(self, name: str, count: int | None = None, size_bytes: int = 0) -> None:
        """Announces a stage with its total number of versions and bytes, if they are known."""

    def advance(self, count: int, size_bytes: int = 0) -> None:
        """Adds to the progress of the current stage."""

    def report_problem(self, bucket: str, problem: Problem) -> None:
        """Names a version that the pass cannot copy, compare or remove."""
