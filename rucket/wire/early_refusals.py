"""Builds the SlowDown response for a raw request that would be shed or exceeds a rate limit."""

from __future__ import annotations

import base64
import re
from typing import TYPE_CHECKING, Final

from rucket.model.errors import SlowDown
from rucket.wire.http.timestamps import format_http_date
from rucket.wire.s3.protocol.error_document import render
from rucket.wire.s3.protocol.request_observer import RequestReport
from rucket.wire.s3.request_ids import request_ids
from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from rucket.service.context import GatewayContext
    from rucket.service.limits.upload_floods import UploadFloods
    from rucket.wire.request_admission import ContendedAdmission
    from rucket.wire.s3.protocol.request_observer import RequestObserver

SHED_OPERATION: Final = "Shed"
_LIMITED_OPERATION: Final = "RateLimited"
"""Differs from `SHED_OPERATION`, which raises an alert about the node's capacity."""

_UPLOAD: Final = re.compile(rb"PUT (/(?!_|minio/|v20180820/)[!-~]+) HTTP/1\.1\r\n")
"""Excludes the admin and S3 Control APIs, which have their own error formats."""

_LENGTH: Final = re.compile(rb"\r\ncontent-length: *(\d{1,19})\r\n")
_AUTHORIZATION: Final = b"\r\nauthorization: "
_HEAD: Final = (
    "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/xml\r\nretry-after: 1\r\n"
    "x-amz-request-id: {}\r\nx-amz-id-2: {}\r\nserver: Rucket\r\ndate: {}\r\n"
    "content-length: {}\r\nconnection: close\r\n\r\n"
)


class UploadRefusals:
    """Implements `EarlyRefusals` for uploads that wait for ``100 Continue``.

    Other requests are left to the application, which refuses them without closing the connection.
    """

    def __init__(
        self,
        context: GatewayContext,
        admission: ContendedAdmission,
        observer: RequestObserver,
        floods: UploadFloods | None = None,
    ) -> None:
        self._context = context
        self._admission = admission
        self._observer = observer
        self._floods = floods
        self._host_id = base64.b64encode(context.settings.node_id.encode()).decode()
        self._request_ids = request_ids(context.random)
        self._document = self._template_of(SlowDown())

    @property
    def is_shedding(self) -> bool:
        """See `EarlyRefusals.is_shedding`."""
        return self._admission.is_shedding or (self._floods is not None and self._floods.is_active)

    def response_to(self, data: bytes, remote: str) -> bytes | None:
        """See `EarlyRefusals.response_to`."""
        lowercase, upload = data.lower(), _UPLOAD.match(data)
        start = lowercase.find(_AUTHORIZATION)
        if (
            upload is None
            or start < 0
            or data.find(b"\r\n\r\n") != len(data) - len(b"\r\n\r\n")
            or b"\r\nexpect: 100-continue\r\n" not in lowercase
            or b"\r\norigin:" in lowercase  # A browser needs the bucket's CORS headers.
        ):
            return None
        credential = data[start + len(_AUTHORIZATION) : data.find(b"/", start)].decode("latin-1")
        context = self._context
        if self._admission.is_refusing(credential, context.clock.monotonic_s()):
            operation, document = SHED_OPERATION, self._document
        elif self._floods is not None and (
            error := self._floods.refusal(credential, _length_of(lowercase))
        ):
            operation, document = _LIMITED_OPERATION, self._template_of(error)
        else:
            return None
        target, now_ms = upload[1].decode(), context.clock.wall_ms()
        request_id, resource = next(self._request_ids), escape(target.partition("?")[0])
        body = document.format(resource=resource, request_id=request_id).encode()
        self._observer.finished(
            RequestReport(
                finished_ms=now_ms,
                request_id=request_id,
                remote=remote,
                access_key_id="",
                operation=operation,
                method="PUT",
                target=target,
                status=503,
                error_code=SlowDown.code,
                request_bytes=0,
                response_bytes=len(body),
                duration_s=0.0,
            )
        )
        head = _HEAD.format(request_id, self._host_id, format_http_date(now_ms), len(body))
        return head.encode() + body

    def _template_of(self, error: SlowDown) -> str:
        return render(error, "{resource}", "{request_id}", self._host_id).decode()


def _length_of(lowercase_head: bytes) -> int:
    length = _LENGTH.search(lowercase_head)
    return 0 if length is None else int(length[1])
