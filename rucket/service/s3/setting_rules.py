"""Enforces the table of bucket settings (`rucket.model.bucket_settings`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.access_effect import AccessEffect
from rucket.model.bucket_settings import BUCKET_SETTINGS
from rucket.model.errors import InvalidRequest, OperationAborted
from rucket.service.node_versions import require_version
from rucket.service.region_support import regions_behind
from rucket.state.rules.bucket_rules import document_digest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

_ATTEMPT_COUNT_MAX: Final = 64
"""One of the competing requests succeeds in each round, so this many can run at once."""


def require_support(context: ServiceContext, names: Iterable[str]) -> None:
    """Checks that every node would obey these documents.

    A document that affects access must also be obeyed in the other regions. A region that has never
    reported its version is not waited for, because a region that is cut off accepts changes.

    Raises:
        InvalidRequest: An upgrade has not been finalized.
    """
    for name in names:
        version, effect, _ = BUCKET_SETTINGS[name]
        with context.index.snapshot() as snapshot:
            require_version(snapshot, version)
            behind = regions_behind(snapshot, context.settings.other_regions, version)
        if behind and effect is not AccessEffect.NONE:
            raise InvalidRequest(
                f"The bucket's {name} configuration is unavailable until the upgrade is finalized "
                f"in the region {behind[0]}. Upgrade all regions to this release."
            )


def seen_documents(bucket: BucketInfo, name: str) -> tuple[tuple[str, bytes], ...]:
    """Returns the value of `PutBucketConfiguration.seen` for a change to a document."""
    others = BUCKET_SETTINGS[name].checked_against
    return tuple((other, document_digest(bucket, other)) for other in others)


async def retry_if_overtaken(change: Callable[[], Awaitable[None]]) -> None:
    """Repeats a change until no other change comes between its checks and its commit.

    Args:
        change: Looks up the bucket, checks the request against it, and stores the document.

    Raises:
        OperationAborted: Every attempt was overtaken.
    """
    for _ in range(_ATTEMPT_COUNT_MAX - 1):
        try:
            return await change()
        except OperationAborted:
            continue
    return await change()
