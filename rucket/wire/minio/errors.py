"""Error responses for MinIO's admin API. Clients and scripts rely on some of the error codes."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import NoSuchUser
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.operation import S3Response

if TYPE_CHECKING:
    from rucket.model.errors import S3Error


class MinioError(Exception):
    """An error with a code that only MinIO's API has."""

    def __init__(self, code: str, message: str, status: int = HTTPStatus.BAD_REQUEST) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.status = int(status)


def not_found(kind: str, name: str) -> MinioError:
    """Builds the error for a user, group or policy that does not exist."""
    message = f"The specified {kind} does not exist: {name}"
    return MinioError(f"XMinioAdminNoSuch{kind.title()}", message, HTTPStatus.NOT_FOUND)


def error_response(error: S3Error | MinioError, request_id: str) -> S3Response:
    """Formats an error as the JSON document that MinIO's admin clients expect."""
    if isinstance(error, NoSuchUser):  # The user was deleted during the request.
        error = MinioError("XMinioAdminNoSuchUser", message_of(error), HTTPStatus.NOT_FOUND)
    if isinstance(error, MinioError):
        status, message = error.status, error.message
    else:
        status, message = status_of(error), message_of(error)
    document = {"Code": error.code, "Message": message, "RequestId": request_id}
    headers = [("content-type", "application/json")]
    return S3Response(status=status, headers=headers, body=msgspec.json.encode(document))
