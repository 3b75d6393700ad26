"""The restrictions that a bucket keeps after it has met another bucket with the same name.

`apply` derives these documents, mostly from `rucket.state.buckets.incarnations`, so that a request
finds them in the bucket's row. They are never replicated.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import LIFECYCLE
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.records import Record

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

SUSPENSION: Final = "suspension"
"""The key of a `Suspension` in `BucketInfo.configurations`."""

FORMER_NAMES: Final = "former-names"
"""The key in `BucketInfo.configurations` of the names that the bucket has lost, one per line."""

DISPUTED_LIFECYCLE: Final = "disputed-lifecycle"
"""The key of an empty document that exists while regions disagree on the lifecycle rules.

It is derived from the setting's conflict (`rucket.state.grants.setting_conflicts`).
"""


class Suspension(Record, frozen=True):
    """The settings on which the incarnations of a bucket disagree.

    Attributes:
        states: For each incarnation, the documents that differ from the bucket's own documents.
            None means that the incarnation lacks the document.
        changed: The timestamp of the last change to each suspended setting.
    """

    states: tuple[dict[str, bytes | None], ...]
    changed: dict[str, int]


_NO_SUSPENSION: Final = Suspension((), {})


@lru_cache(maxsize=64)
def _decode(document: bytes) -> Suspension:
    return msgpack_decoder(Suspension).decode(document)


def suspension_of(bucket: BucketInfo) -> Suspension:
    """Returns a bucket's suspended settings, which are usually empty."""
    document = bucket.configurations.get(SUSPENSION)
    return _NO_SUSPENSION if document is None else _decode(document)


def is_suspended(bucket: BucketInfo, document_name: str) -> bool:
    """Returns whether a setting lacks its full effect until a client stores it again."""
    return document_name in suspension_of(bucket).changed


def active_lifecycle(bucket: BucketInfo) -> bytes | None:
    """Returns a bucket's lifecycle document, or None if there is none or if it must not run."""
    document = bucket.configurations.get(LIFECYCLE)
    if document is None or DISPUTED_LIFECYCLE in bucket.configurations:
        return None
    return None if is_suspended(bucket, LIFECYCLE) else document


def former_names(bucket: BucketInfo) -> list[str]:
    """Returns the names that a bucket has lost to the buckets of other accounts."""
    return bucket.configurations.get(FORMER_NAMES, b"").decode().split()
