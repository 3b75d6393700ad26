"""Parses the parameters of the operations that work through a prefix in steps."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.service.s3.ingest import applied_hlc
from rucket.service.s3.prefix_scan import Cursor, parse_cursor

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request


def check_parameters(request: S3Request, operation: str, *options: str) -> None:
    """Refuses unknown parameters.

    A misspelled prefix would select the whole bucket, and an ignored delimiter would satisfy a
    policy's s3:delimiter condition.
    """
    known = operation, "prefix", "token", *options
    for name in request.query:
        if name not in known and not name.lower().startswith("x-amz-"):
            raise InvalidArgument(
                f"This operation accepts only the parameters prefix, {', '.join(options)} and "
                "token.",
                ArgumentName=name,
            )


def flag_of(request: S3Request, name: str) -> bool:
    """Returns a Boolean parameter, which is false by default."""
    flag = request.query.single(name)
    if flag not in {None, "true", "false"}:
        raise InvalidArgument(f"The parameter `{name}` must be true or false.", ArgumentName=name)
    return flag == "true"


def cursor_of(request: S3Request, context: ServiceContext) -> Cursor:
    """Returns the position in the request's token, or the start of a new scan."""
    token = request.query.single("token")
    return Cursor(applied_hlc(context)) if token is None else parse_cursor(token)
