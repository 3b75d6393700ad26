"""Encodes and decodes the JSON documents of the admin API."""

from __future__ import annotations

from typing import Final

import msgspec
from starlette.responses import Response

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import InvalidArgument
from rucket.model.records import UNDECODABLE

JSON: Final = "application/json"


def decode_document[T](body: bytes, record_type: type[T]) -> T:
    """Decodes a JSON request body into `record_type`.

    Raises:
        InvalidArgument: the body is not valid JSON of that type.
    """
    try:
        return json_decoder(record_type).decode(body)
    except UNDECODABLE as error:
        raise InvalidArgument(f"The request body is invalid: {error}") from error


def json_response(value: object, status: int = 200) -> Response:
    """Builds a JSON response."""
    return Response(msgspec.json.encode(value), status_code=status, media_type=JSON)
