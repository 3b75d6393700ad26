"""Records recent requests without their bodies or credentials.

Values are recorded only for headers and parameters that are known to be harmless. A list of secret
names would miss the extensions of other stores.
"""

from __future__ import annotations

import itertools
import re
import time
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.proxy.operations import S3Call

REQUEST_COUNT_MAX = 10_000
_REDACTED = "[redacted]"
_FIELD_COUNT_MAX = 32
_NAME_LENGTH_MAX = 64
_VALUE_LENGTH_MAX = 256
_KEY_LENGTH_MAX = 1024
_NAME = re.compile(r"[\w.-]*", re.ASCII)
_HARMLESS = re.compile(
    r"""content-(encoding|length|md5|type) | if-(none-)?match | if-(un)?modified-since
    | range | host | expect | user-agent | transfer-encoding | amz-sdk-(request|invocation-id)
    | x-amz-(acl|date|storage-class|trailer|decoded-content-length|server-side-encryption)
    | x-amz-checksum-(mode|type|crc32c?|crc64nvme|sha1|sha256) | x-amz-copy-source(-range)?
    | prefix | delimiter | marker | start-after | max-keys | list-type | encoding-type
    | partNumber | uploadId | versionId""",
    re.VERBOSE,
)


@dataclass(slots=True)
class RecordedRequest:
    """A request that the proxy has received.

    Attributes:
        id: The position of the request since the proxy started, counting from 1.
        started_at: The Unix time of arrival.
        status: The status that the client received, if any.
        upstream_status: The status that the store returned, if any.
        duration_ms: None while the request is in progress.
    """

    id: int
    started_at: float
    method: str
    operation: str
    bucket: str
    key: str
    query: dict[str, str]
    headers: dict[str, str]
    faults: list[str] = field(default_factory=list)
    status: int | None = None
    upstream_status: int | None = None
    duration_ms: float | None = None

    def __str__(self) -> str:
        path = f"{self.bucket}/{self.key}"
        line = f"{self.operation} {path!r} -> {self.status or 'no response'}"
        notes = list(self.faults)
        if self.upstream_status not in {None, self.status}:
            notes.append(f"the store returned {self.upstream_status}")
        return f"{line} ({', '.join(notes)})" if notes else line


class Recording:
    """The most recent requests, in order of arrival."""

    def __init__(self) -> None:
        self._requests: deque[RecordedRequest] = deque(maxlen=REQUEST_COUNT_MAX)
        self._ids = itertools.count(1)

    def add(self, method: str, call: S3Call, headers: Mapping[str, str]) -> RecordedRequest:
        """Record the arrival of a request. The caller fills in the outcome."""
        record = RecordedRequest(
            next(self._ids),
            time.time(),
            method,
            call.operation,
            _excerpt(call.bucket),
            call.key[:_KEY_LENGTH_MAX],
            _redact(call.query),
            _redact({name.lower(): value for name, value in headers.items()}),
        )
        self._requests.append(record)
        return record

    def requests(self) -> list[RecordedRequest]:
        """Return the recorded requests. Any thread may call this method."""
        return list(self._requests.copy())

    def clear(self) -> None:
        """Discard the recorded requests."""
        self._requests.clear()


def _redact(fields: Mapping[str, str]) -> dict[str, str]:
    return {
        name: _excerpt(value) if not value or _HARMLESS.fullmatch(name) else _REDACTED
        for name, value in itertools.islice(fields.items(), _FIELD_COUNT_MAX)
        # If a client encodes a presigned query twice, the whole query arrives as one name.
        if len(name) <= _NAME_LENGTH_MAX and _NAME.fullmatch(name)
    }


def _excerpt(value: str) -> str:
    return value[:_VALUE_LENGTH_MAX].encode(errors="replace").decode()
