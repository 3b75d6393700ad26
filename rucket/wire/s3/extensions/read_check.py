"""Predicts which objects a plain GetObject would refuse, without reading their data."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.objects.encryption import SSE_C, decode_encryption_record
from rucket.service.authorization.decision import decide
from rucket.state.versions.archives import is_archived
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.wire.s3.protocol.operation import S3Request

_EXAMPLES_MAX: Final = 20


class ReadCheck:
    """Counts the objects that the sender of a request cannot read, and names the first few."""

    def __init__(self, request: S3Request, bucket: BucketInfo) -> None:
        self._request = request
        self._bucket = bucket
        self._count = 0
        self._examples: list[dict[str, str]] = []

    def visit(self, key: str, metadata: ObjectMetadata) -> None:
        """Checks one object. Folder markers have no content to read, and are ignored."""
        if (metadata.size_bytes or not key.endswith("/")) and (
            code := self._refusal(key, metadata)
        ):
            self._count += 1
            if len(self._examples) < _EXAMPLES_MAX:
                self._examples.append({"key": key, "code": code})

    def fields(self) -> dict[str, object]:
        """Returns the fields for the response."""
        return {"unreadable_count": self._count, "unreadable": self._examples}

    def _refusal(self, key: str, metadata: ObjectMetadata) -> str:
        access = access_of(self._request, "s3:GetObject", key=key)
        if not decide(access, self._bucket, metadata).is_allowed:
            return "AccessDenied"
        if (
            metadata.encryption is not None
            and decode_encryption_record(metadata.encryption).method == SSE_C
        ):
            return "InvalidRequest"
        return "InvalidObjectState" if is_archived(metadata, self._request.received_ms) else ""
