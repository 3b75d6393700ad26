"""Sends the model's requests.

botocore serializes the parameters and parses the responses, so the model sees what boto3 would see.
A boto3 client is not used, because it hides redirects and retries, and needs several times the CPU.
"""

from __future__ import annotations

import re
import threading
import time
from collections import deque
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import cache, lru_cache, partial
from http import HTTPStatus
from itertools import cycle
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote_plus, urlencode

from botocore.awsrequest import AWSPreparedRequest
from botocore.credentials import Credentials
from botocore.parsers import ResponseParserError, RestXMLParser
from botocore.serialize import create_serializer
from botocore.session import Session

from rucket_platform.clients import signing
from rucket_platform.clients.retries import may_have_applied
from rucket_platform.clients.transport import NoResponse, Transport
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.s3model.means import Means
from rucket_platform.s3model.model.content import checksum_of
from rucket_platform.s3model.model.exchange import Response
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.clients.connection import Connection
    from rucket_platform.clients.retries import Retries
    from rucket_platform.s3model.model.exchange import Call

ENCODED_LISTINGS = frozenset({"ListObjects", "ListObjectsV2", "ListObjectVersions"})
_CONNECTION_COUNT = 16
_TIMEOUT_S = 20
_LOST_RESPONSES_MAX = 2
# After a longer pause of this process, the store may rightly refuse a signature as too old.
_PAUSE_S_MAX = 300
_CLOCK_READING_S_MAX = 2
_ENCODED_FIELDS = frozenset(
    "Key Prefix Delimiter StartAfter Marker NextMarker KeyMarker NextKeyMarker".split()
)
_HTTP_DATE = re.compile(r"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT")


class Stopped(Exception):
    """The run has ended, so the request was not sent."""


class _Slots:
    """A semaphore that serves threads in order, so that a slow store starves no program."""

    def __init__(self, slot_count: int) -> None:
        self._slot_count = self._free_count = slot_count
        self._waiting: deque[threading.Lock] = deque()
        self._lock = threading.Lock()

    @property
    def is_idle(self) -> bool:
        return self._free_count == self._slot_count

    def __enter__(self) -> None:
        with self._lock:
            if self._free_count:
                self._free_count -= 1
                return
            # A plain lock wakes its thread with much less work than an event.
            self._waiting.append(turn := threading.Lock())
            turn.acquire()
        turn.acquire()

    def __exit__(self, *_: object) -> None:
        with self._lock:
            if self._waiting:
                self._waiting.popleft().release()
            else:
                self._free_count += 1


@cache
def service_model() -> Any:
    """Return botocore's description of the S3 API."""
    # A boto3 client would remove the bucket from the paths of a shared model.
    return Session().get_service_model("s3")


class Client:
    """Sends requests to the nodes of a store in turn. Threads may share it.

    Attributes:
        is_amazon: Whether a response has named Amazon S3 as its server.
    """

    def __init__(
        self,
        connections: Sequence[Connection],
        retries: Retries,
        stopping: threading.Event,
        means: Means | None = None,
        watchdog: Watchdog | None = None,
    ) -> None:
        self.endpoints = [one.endpoint for one in connections]
        self.means = means or Means()
        self.region = connections[0].s3_region
        self.is_amazon = False
        self._retries = retries
        self._stopping = stopping
        self._watchdog = watchdog = watchdog or Watchdog()
        self._sessions = [
            (one, Transport(one, _TIMEOUT_S, partial(watchdog.note_progress, one.endpoint)))
            for one in connections
        ]
        self._turns = cycle(self._sessions)
        self._slots = _Slots(_CONNECTION_COUNT)
        self._service = service_model()
        self._serializer = create_serializer("rest-xml", include_validation=False)
        self._parser: Any = _Parser(timestamp_parser=_parse_time)
        self._clock_offset: timedelta | None = None

    def now(self) -> datetime:
        """Return the server's time, as its latest response implies it."""
        return datetime.now(UTC) + (self._clock_offset or timedelta())

    def stop(self) -> None:
        """Send no more requests, and wait until those in flight have ended or timed out."""
        self._stopping.set()
        poll(lambda: self._slots.is_idle, timeout_s=_TIMEOUT_S)

    def close(self) -> None:
        """Close the connections."""
        for _, session in self._sessions:
            session.close()

    def send(self, bucket: str, call: Call, *, is_repeatable: bool, deadline_s: float) -> Response:
        """Send a request, and repeat it after a transient error if that is safe.

        Raises:
            Stopped: The run has ended, or the monotonic time `deadline_s` has passed.
        """
        attempt, lost_count, started_s = 0, 0, time.monotonic()
        while True:
            attempt += 1
            with self._slots:
                if self._stopping.is_set() or time.monotonic() >= deadline_s:
                    raise Stopped
                attempted_s = time.monotonic()
                response = self._attempt(bucket, call)
            status, code = response.status, response.code
            lost_count += not status and not self._watchdog.longest_pause_s(attempted_s)
            is_uncertain = not status or may_have_applied(status, code)
            if call.flaw == "cut-off" or (is_uncertain and not is_repeatable):
                break
            if status:
                retry_after = response.fields["Headers"].get("retry-after", "")
                pause_s = self._retries.pause_s(attempt, status, code, retry_after)
            else:  # The server may have closed an idle connection.
                is_final = lost_count > _LOST_RESPONSES_MAX - (response.problem == "timeout")
                pause_s = None if is_final else 0.1
            if pause_s is None:
                break
            self._stopping.wait(pause_s)
        return replace(response, sent_s=started_s)

    def _attempt(self, bucket: str, call: Call) -> Response:
        connection, session = next(self._turns)
        operation = self._service.operation_model(call.boto3_operation)
        started_s = time.monotonic()
        request = self._request(connection, bucket, call, operation)
        try:
            with self._watchdog.request(connection.endpoint):
                status, headers, body = session.send(request)
        except NoResponse as error:
            problem = str(error)[:200]
            if call.flaw != "cut-off" and not self._watchdog.longest_pause_s(started_s):
                self._retries.add_loss(idle_s=error.idle_s, is_timeout=problem == "timeout")
            return Response(0, problem=re.sub(r"\?\S*", "", problem))  # A query may hold a token.
        duration_s = time.monotonic() - started_s
        if duration_s > _PAUSE_S_MAX and self._watchdog.longest_pause_s(started_s):
            return Response(0, problem="this process was paused during the request")
        length = headers.get("content-length")
        has_body = request.method != "HEAD" and status not in {204, 304}
        if has_body and length not in {None, str(len(body))}:
            return Response(0, problem=f"the body has {len(body)} of {length} bytes")
        self.is_amazon |= headers.get("server") == "AmazonS3"
        server_time = None
        with suppress(KeyError, ValueError):
            server_time = _parse_time(headers["date"])
            # A response that was read late would set the clock back.
            if duration_s < _CLOCK_READING_S_MAX or self._clock_offset is None:
                self._clock_offset = server_time - datetime.now(UTC)
        fields, problem = {}, ""
        # A copy or a completion reports a late error in the body of a 200 response.
        if (
            status == HTTPStatus.OK
            and call.operation != "GetObject"
            and b"<Error><Code" in body[:99]
        ):
            status = 500 if call.operation != "DeleteObjects" else status
        try:
            fields = self._parse(operation, status, headers, body)
        except (ResponseParserError, ValueError, LookupError, TypeError, AttributeError) as error:
            problem = str(error).partition("\n")[0][:200]
        fields |= {"Headers": headers, "HTTPStatusCode": status}
        code = fields.get("Error", {}).get("Code") or ""
        code = "" if code == str(status) else code
        return Response(status, code, fields, 0, time.monotonic(), server_time, problem)

    def _request(self, connection: Connection, bucket: str, call: Call, operation: Any) -> Any:
        parameters = {"Bucket": bucket, **call.parameters}
        extras = {name: parameters.pop(name) for name in signing.EXTRAS & parameters.keys()}
        extras.setdefault("VirtualHost", connection.domain_for(parameters["Bucket"]))
        if call.operation == "ListBuckets":
            del parameters["Bucket"]
        if "Body" in parameters:
            parameters["Body"] = parameters["Body"].body
        if source := parameters.get("CopySource"):
            version = f"?versionId={source['VersionId']}" if "VersionId" in source else ""
            origin = source.get("Bucket", parameters["Bucket"])
            parameters["CopySource"] = quote(f"{origin}/{source['Key']}") + version
        if call.operation in ENCODED_LISTINGS and call.via != "unencoded":
            parameters["EncodingType"] = "url"
        parts = self._serializer.serialize_to_request(parameters, operation)
        url, headers, body = (
            connection.endpoint + parts["url_path"],
            parts["headers"],
            parts["body"],
        )
        if parts["query_string"]:
            url += "&?"["?" not in url] + urlencode(parts["query_string"], quote_via=quote)
        body = body.encode() if isinstance(body, str) else body
        if operation.http_checksum.get("requestChecksumRequired"):
            headers["Content-MD5"] = checksum_of("MD5", body)
        request = AWSPreparedRequest(parts["method"], url, headers, body, stream_output=False)
        key = self.means.second if self.means.second and call.caller == "second" else connection
        keys = Credentials(key.access_key_id, key.secret_access_key, key.session_token)
        # An expired URL must be expired by the server's clock.
        signer = signing.Signer(keys, self.region, self.now(), call.flaw)
        signing.prepare(request, signer, signing.WAYS[call.via][0], **extras)
        return request

    def _parse(self, operation: Any, status: int, headers: dict[str, str], body: bytes) -> Any:
        # The model compares Expires as text.
        known = _Headers(headers)
        known.pop("expires", None)
        if not _HTTP_DATE.fullmatch(modified := headers.get("last-modified", "")) and modified:
            raise ValueError(f"Last-Modified is {modified!r}, which is not an HTTP date")
        if operation.has_event_stream_output and status < HTTPStatus.MULTIPLE_CHOICES:
            return {}
        is_content = operation.name == "GetObject" and status < HTTPStatus.MULTIPLE_CHOICES
        response = {"status_code": status, "headers": known, "body": b"" if is_content else body}
        fields = self._parser.parse(response, operation.output_shape)
        fields |= {"Body": body} if is_content else {}
        del fields["ResponseMetadata"]
        if "TagSet" in fields:
            fields["TagSet"] = sorted((tag["Key"], tag["Value"]) for tag in fields["TagSet"])
        if fields.get("EncodingType") == "url":
            lists = (value for value in fields.values() if isinstance(value, list))
            for entry in (fields, *(entry for entries in lists for entry in entries)):
                entry.update(
                    {name: unquote_plus(entry[name]) for name in _ENCODED_FIELDS & {*entry}}
                )
        return fields


class _Headers(dict[str, str]):
    """Lowercase headers that botocore's parser can look up in any case, faster than its own."""

    def __contains__(self, name: Any) -> bool:
        return dict.__contains__(self, name.lower())

    def __missing__(self, name: str) -> str:
        if name not in self:
            raise KeyError(name)
        return self[name.lower()]


class _Parser(RestXMLParser):
    """botocore's parser, without the work that is the same for every response."""

    def _parse_non_payload_attrs(self, response: Any, shape: Any, members: Any, fields: Any) -> Any:
        """Skip the headers that are absent. GetObject has about forty optional headers."""
        received = response["headers"].keys()
        present = {
            name: members[name]
            for name, header in _header_names(shape)
            if not header or header in received
        }
        return super()._parse_non_payload_attrs(response, shape, present, fields)  # type: ignore[misc]

    def _node_tag(self, node: Any) -> Any:
        return node.tag.rpartition("}")[2]


@cache
def _header_names(shape: Any) -> list[tuple[str, str]]:
    """Return each member outside the body, with its lowercase header if it is a single header."""
    return [
        (name, one.serialization.get("name", name).lower() if place == "header" else "")
        for name, one in shape.members.items()
        if (place := one.serialization.get("location"))
    ]


@lru_cache(maxsize=256)
def _parse_time(text: str) -> datetime:
    """Parse only the two formats of S3, because stricter SDKs reject any other format."""
    if _HTTP_DATE.fullmatch(text):
        return parsedate_to_datetime(text)
    if "T" not in text or (parsed := datetime.fromisoformat(text)).tzinfo is None:
        raise ValueError(f"{text!r} is not a timestamp with a time zone")
    return parsed
