"""The HTTP service that receives changes from other regions.

`rucket.model.region_messages` defines the messages, `rucket.net.region_client` is the client, and
`rucket.service.geo` applies the changes. Every caller has already authenticated with a certificate
issued for this deployment.
"""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from rucket.model.comparison_messages import CompareRequest
from rucket.model.errors import (
    CommitUnknownError,
    CorruptionError,
    OperatingError,
    OverloadedError,
    RegionRejectedError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.key_messages import ConditionalWrite, KeyRequest
from rucket.model.region_messages import (
    FORWARDED_BUCKET_PARAMETER,
    FORWARDED_HEADER,
    FORWARDED_SCHEME_HEADER,
    FORWARDED_TLS_PARAMETER,
    MESSAGE_SIZE_BYTES_MAX,
    PATH,
    PIECE_SIZE_BYTES_MAX,
    PROTOCOL_VERSION,
    Batch,
    MalformedMessageError,
    RegionHandshake,
    UploadRequest,
    decode_message,
    decode_piece,
    encode_message,
)
from rucket.ports.asgi import FORWARDED_BUCKET, IS_FORWARDED, IS_OVER_CONNECTION_LIMIT, TLS_VERSION
from rucket.service.bucket_replication.status import replication_watermarks
from rucket.service.geo.comparison.responder import respond_to_comparison
from rucket.service.geo.coordination import coordinator_of
from rucket.service.geo.incoming import RECEIVED_PREFIX, IncomingChanges
from rucket.service.geo.uploads import open_upload, store_piece
from rucket.service.geo.watermarks import replicated_from_region
from rucket.state.authorization_epoch import authorization_epoch
from rucket.state.cluster_version import cluster_version
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.service.context import ServiceContext

IN_MEMORY_BYTES_MAX: Final = 256 * 1024 * 1024
IDLE_S_MAX: Final = 60.0

_FORWARDED: Final = FORWARDED_HEADER.encode()
_FORWARDED_SCHEME: Final = FORWARDED_SCHEME_HEADER.encode()
_ID = "[0-9a-f]{32}"
_CHUNK_PATH = re.compile(rf"/uploads/([0-9a-f]{{48}})/({_ID})/([0-9]{{1,5}})")


class _RefusedError(Exception):
    """Rejects a request with an HTTP status and a reason."""

    def __init__(self, status: HTTPStatus, reason: str) -> None:
        super().__init__(reason)
        self.status = status


class RegionsApp:
    """The ASGI application for requests from other regions.

    Args:
        s3: the application that handles forwarded client requests.
    """

    def __init__(self, context: ServiceContext, s3: Application) -> None:
        self._context = context
        self._s3 = s3
        self._incoming = IncomingChanges(context)
        self._coordinator = coordinator_of(context)
        self._reserved_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles a request."""
        headers = dict(scope["headers"])
        if _FORWARDED in headers:
            forwarded = headers[_FORWARDED].decode("latin-1")
            forwarded, _, tls_version = forwarded.partition(FORWARDED_TLS_PARAMETER)
            remote, has_bucket, bucket = forwarded.partition(FORWARDED_BUCKET_PARAMETER)
            host, _, port = remote.rpartition(":")
            scheme = headers.get(_FORWARDED_SCHEME, b"http").decode("latin-1")
            client = (host, int(port) if port.isdigit() else 0)
            scope = {**scope, "client": client, "scheme": scheme, IS_FORWARDED: True}
            if has_bucket:
                scope[FORWARDED_BUCKET] = unquote(bucket)
            scope[TLS_VERSION] = tls_version
            await self._s3(scope, receive, send)
            return
        try:
            status, body = HTTPStatus.OK, await self._response_for(scope, receive)
        except _RefusedError as error:
            status, body = error.status, str(error).encode()
        except MalformedMessageError as error:
            status, body = HTTPStatus.BAD_REQUEST, str(error).encode()
        except RegionRejectedError as error:
            status, body = HTTPStatus.CONFLICT, str(error).encode()
        except StorageFullError as error:
            status, body = HTTPStatus.INSUFFICIENT_STORAGE, str(error).encode()
        except (CorruptionError, UnknownFormatError) as error:
            status, body = HTTPStatus.INTERNAL_SERVER_ERROR, str(error).encode()
        except (CommitUnknownError, OverloadedError, OperatingError) as error:
            status, body = HTTPStatus.SERVICE_UNAVAILABLE, str(error).encode()
        start = {
            "type": "http.response.start",
            "status": status,
            "headers": [(b"content-length", b"%d" % len(body))],
            "body": body,
        }
        await send(start)

    async def _response_for(self, scope: Scope, receive: Receive) -> bytes:
        if scope[IS_OVER_CONNECTION_LIMIT]:
            raise _RefusedError(HTTPStatus.SERVICE_UNAVAILABLE, "too many connections")
        path = scope["raw_path"].decode("latin-1").removeprefix(PATH)
        match scope["method"], path:
            case "GET", "":
                return encode_message(self._handshake(scope["query_string"].decode("latin-1")))
            case "POST", "/changes":
                batch = decode_message(await self._read(scope, receive), Batch)
                self._check_joined()
                return encode_message(await self._incoming.apply(batch))
            case "POST", "/uploads":
                request = decode_message(await self._read(scope, receive), UploadRequest)
                self._check_joined()
                return encode_message(await open_upload(self._context, request))
            case "POST", "/keys" if self._coordinator is not None:
                keys = decode_message(await self._read(scope, receive), KeyRequest)
                self._check_joined()
                return encode_message(await self._coordinator.keys.respond(keys))
            case "POST", "/writes" if self._coordinator is not None:
                write = decode_message(await self._read(scope, receive), ConditionalWrite)
                self._check_joined()
                return encode_message(await self._coordinator.decisions.respond(write))
            case "POST", "/compare":
                query = decode_message(await self._read(scope, receive), CompareRequest)
                return encode_message(await respond_to_comparison(self._context, query))
            case "PUT", _ if found := _CHUNK_PATH.fullmatch(path):
                data = decode_piece(await self._read(scope, receive))
                name, upload_id, number = found.groups()
                location = name, bytes.fromhex(upload_id), int(number)
                if not await store_piece(self._context, *location, data):
                    raise _RefusedError(
                        HTTPStatus.NOT_FOUND, "the upload does not exist in the receiving region"
                    )
                return b""
            case _:
                raise _RefusedError(HTTPStatus.NOT_FOUND, "the requested operation is unknown")

    def _handshake(self, region: str) -> RegionHandshake:
        with self._context.index.snapshot() as snapshot:
            joined = joined_region_name(snapshot)
            received_position = (
                stream_position(snapshot, RECEIVED_PREFIX + region) if region else None
            )
            reported = replicated_from_region(snapshot, self._context.settings.other_regions)
            replicated = replication_watermarks(snapshot)
            version, epoch = cluster_version(snapshot), authorization_epoch(snapshot)
        wall_ms = self._context.clock.wall_ms()
        local_region = self._context.settings.region
        return RegionHandshake(
            PROTOCOL_VERSION,
            local_region,
            joined,
            wall_ms,
            received_position,
            reported,
            replicated,
            version,
            epoch,
        )

    def _check_joined(self) -> None:
        if not self._context.index.read(joined_region_name):
            raise RegionRejectedError(
                "the receiving region has not joined the other regions. Run `rucket geo join` "
                "in that region"
            )

    async def _read(self, scope: Scope, receive: Receive) -> bytearray:
        """Reads the request body, if it fits within the size and memory limits."""
        text = next((value for name, value in scope["headers"] if name == b"content-length"), b"")
        size_bytes = int(text) if bytes(text).isdigit() else -1
        if not 0 <= size_bytes <= max(MESSAGE_SIZE_BYTES_MAX, PIECE_SIZE_BYTES_MAX) + 16:
            raise _RefusedError(
                HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "the request body is too large"
            )
        if self._reserved_bytes and self._reserved_bytes + size_bytes > IN_MEMORY_BYTES_MAX:
            raise _RefusedError(
                HTTPStatus.SERVICE_UNAVAILABLE,
                "the receiving node has reached its memory limit for incoming data",
            )
        self._reserved_bytes += size_bytes
        try:
            body = bytearray()
            is_last = False
            while not is_last:
                try:
                    message = await self._context.tasks.within(IDLE_S_MAX, receive())
                except TimeoutError as error:
                    raise _RefusedError(
                        HTTPStatus.REQUEST_TIMEOUT, "timed out waiting for the request body"
                    ) from error
                if message["type"] != "http.request":
                    raise _RefusedError(HTTPStatus.BAD_REQUEST, "the request body is incomplete")
                body += message["body"]
                is_last = not message["more_body"]
            return body
        finally:
            self._reserved_bytes -= size_bytes
