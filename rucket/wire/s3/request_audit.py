"""Describes requests for the audit log.

An audit record contains only a fixed set of fields. The raw query, the headers and the body are
never copied, because they contain signatures, session tokens, identity tokens and encryption keys.
"""

from __future__ import annotations

import logging
import re
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl, unquote_to_bytes

from rucket.model.encoding.json_lines import encode_line
from rucket.model.errors import InvalidAccessKeyId, S3Error, SignatureDoesNotMatch
from rucket.service.audit.changes import AUDITED_REQUEST
from rucket.service.audit.timestamps import audit_time
from rucket.service.authorization.decision import KEYS_PER_RECORD_MAX, DecisionTrail
from rucket.wire.http.url_headers import headers_from_query
from rucket.wire.s3.protocol.copy_source import parse_copy_source

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rucket.policy.requester import Requester, Session
    from rucket.service.audit.changes import AuditedRequest
    from rucket.service.audit.request_queue import RequestQueue
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.exchange import Exchange

    _Results = Callable[[Exchange, float], Iterable[tuple[str, dict[str, object]]]]
    """Yields the suffix of the ID and the result for each record of a request."""

_QUERY_PARAMETERS: Final = frozenset(
    "versionId uploadId partNumber prefix suffix force dry_run time keep-new "
    "include-uncertain".split()
)
_FORM_PARAMETERS: Final = frozenset(
    "UserName NewUserName GroupName NewGroupName RoleName PolicyName PolicyArn VersionId Status "
    "AccessKeyId PermissionsBoundary OpenIDConnectProviderArn ClientID RoleArn RoleSessionName "
    "DurationSeconds SourceIdentity BucketName".split()
)
_CLAIMED_KEY: Final = re.compile(
    r"(?:Credential=|AWSAccessKeyId=|^AWS )([A-Za-z0-9_+.@-]{3,128})(?:[/:&]|%2[Ff]|$)"
)
_TEXT_LENGTH_MAX: Final = 256
_PATH_LENGTH_MAX: Final = 2048
_MS_PER_S: Final = 1000
_RENAME_SOURCE: Final = "x-amz-rename-source"

_logger = logging.getLogger(__name__)


class RequestAudit:
    """Tracks the requests handled by a gateway process while the audit log is enabled.

    Args:
        scope: the value of ``audit.requests``.
    """

    def __init__(self, context: ServiceContext, queues: Sequence[RequestQueue], scope: str) -> None:
        self._context = context
        self._queues = queues
        self._scope = scope

    @property
    def records_reads(self) -> bool:
        """Whether a successful GET or HEAD gets a record."""
        return self._scope == "all"

    def begin(self, exchange: Exchange) -> None:
        """Associates the current task with this request, so that the audit log can attribute the
        task's changes to the request.
        """
        exchange.trail = DecisionTrail()
        AUDITED_REQUEST.set(_Request(self._context, exchange, self._add))

    def finish(self, exchange: Exchange) -> None:
        """Queues the record of the request that the current task has served. Never raises."""
        request = AUDITED_REQUEST.get()
        AUDITED_REQUEST.set(None)
        if request is not None:
            self._add(request, exchange, _final_results)

    def _add(self, request: AuditedRequest, exchange: Exchange, results: _Results) -> None:
        if not self._is_recorded(exchange):
            return
        try:
            duration_s = self._context.clock.monotonic_s() - exchange.started_s
            fields = request.describe()
            for suffix, result in results(exchange, duration_s):
                record = {
                    "time": audit_time(exchange.received_ms),
                    "id": exchange.request_id + suffix,
                    "type": "request",
                    **fields,
                    "result": result,
                }
                line = encode_line(record) + b"\n"
                for queue in self._queues:
                    queue.add(line)
        except Exception:
            for queue in self._queues:
                queue.count_dropped()
            _logger.exception("The audit record of request %s was dropped.", exchange.request_id)

    def _is_recorded(self, exchange: Exchange) -> bool:
        if self._scope == "none" or exchange.operation == "Health":
            return False
        is_read = exchange.method in {"GET", "HEAD"} and not exchange.form
        is_read |= exchange.operation == "GetCallerAccess"  # The console sends it for every page.
        return self.records_reads or not is_read or exchange.status == HTTPStatus.FORBIDDEN


class _Request:
    """Implements `AuditedRequest`."""

    __slots__ = ("_access_key_id", "_add", "_context", "_exchange", "_issued", "_requester")

    def __init__(
        self,
        context: ServiceContext,
        exchange: Exchange,
        add: Callable[[AuditedRequest, Exchange, _Results], None],
    ) -> None:
        self._add = add
        self._context = context
        self._exchange = exchange
        self._requester: Requester | None = None
        self._access_key_id = ""
        self._issued: dict[str, object] | None = None

    def authenticated(self, requester: Requester, access_key_id: str) -> None:
        self._requester, self._access_key_id = requester, access_key_id

    def issued(self, requester: Requester, access_key_id: str) -> None:
        self._issued = _actor(requester, access_key_id)

    def opened(self) -> None:
        self._add(self, self._exchange, _opening_results)

    def describe(self) -> dict[str, object]:
        exchange, settings, requester = self._exchange, self._context.settings, self._requester
        decision = None if exchange.trail is None else exchange.trail.summary()
        actor = (
            _unauthenticated_actor(exchange)
            if requester is None
            else _actor(requester, self._access_key_id)
        )
        fields: dict[str, object] = {
            "request_id": exchange.request_id,
            "region": settings.region,
            "node": settings.node_id,
            "actor": actor,
            "source": {
                "address": exchange.remote.rpartition(":")[0],
                "scheme": exchange.scheme,
                "tls_version": exchange.tls_version,
                "user_agent": exchange.headers.get("user-agent", "")[:_TEXT_LENGTH_MAX],
            },
            "request": _request(exchange),
            "decision": None if decision is None else decision._asdict(),
        }
        if self._issued is not None:
            fields["issued"] = self._issued
        return fields


def _actor(requester: Requester, access_key_id: str) -> dict[str, object]:
    identity = requester.identity
    actor: dict[str, object] = {
        "type": "account" if identity is None else "role" if identity.is_role else "user",
        "name": requester.name,
        "arn": requester.caller_arn,
        "id": requester.user_id,
        "account_id": requester.account_id,
        "access_key_id": access_key_id,
    }
    if requester.session is not None:
        actor["session"] = _session(requester.session)
    return actor


def _unauthenticated_actor(exchange: Exchange) -> dict[str, object]:
    """Describes an unauthenticated requester. The access key ID is included only if that key
    exists, because users sometimes send their secret in place of the ID.
    """
    if exchange.error_code == SignatureDoesNotMatch.code:
        claim = _CLAIMED_KEY.search(exchange.headers.get("authorization") or exchange.target)
        return {"type": "unauthenticated", "access_key_id": claim[1] if claim else ""}
    is_signed = "authorization" in exchange.headers or b"Signature=" in exchange.raw_query
    is_signed = is_signed or exchange.error_code == InvalidAccessKeyId.code
    return {"type": "unauthenticated" if is_signed else "anonymous"}


def _session(session: Session) -> dict[str, object]:
    fields: dict[str, object] = {
        "kind": "ShareLink" if session.is_share_link else session.kind.value,
        "name": session.name,
        "issued": audit_time(session.issued_ms),
    }
    if session.origin is not None:
        fields["origin"] = {name: text for name, text in session.origin._asdict().items() if text}
    if session.source_identity:
        fields["source_identity"] = session.source_identity
    if (web := session.web_identity) is not None:
        fields["provider"] = web.provider
        fields["subject"] = "".join(dict(web.claims).get("sub", ()))
    return fields


def _request(exchange: Exchange) -> dict[str, object]:
    path = _decode_path(exchange.raw_path.decode("latin-1"))
    fields: dict[str, object] = {
        "operation": exchange.operation,
        "method": exchange.method,
        "path": path,
    }
    if exchange.bucket:
        path_key = path[1:] if exchange.host_bucket else path[1:].partition("/")[2]
        fields["bucket"] = exchange.bucket[:_TEXT_LENGTH_MAX]
        if key := exchange.form_key or ("" if exchange.is_for_control else path_key):
            fields["key"] = key
    headers = exchange.resolved_headers or exchange.headers
    if source := headers.get("x-amz-copy-source"):
        fields |= _source_fields("copy_source", source)
    if exchange.operation == "RenameObject":
        source = headers.get(_RENAME_SOURCE)
        if source is None:
            with suppress(S3Error):
                source = headers_from_query(exchange.raw_query).get(_RENAME_SOURCE)
        fields |= _source_fields("rename_source", source or "")
    parameters = _select_parameters(exchange.form.items(), _FORM_PARAMETERS)
    if exchange.raw_query:
        query = parse_qsl(exchange.raw_query.decode("latin-1"), errors="replace")
        # Operations use the first value of a repeated parameter.
        parameters |= _select_parameters(reversed(query), _QUERY_PARAMETERS)
    if parameters:
        fields["parameters"] = parameters
    return fields


def _source_fields(name: str, header: str) -> dict[str, str]:
    """Describes the source object as the operation parses it, so that no spelling can hide it."""
    try:
        source = parse_copy_source(header)
    except S3Error:
        return {name: _decode_path(header.partition("?")[0])}
    slash = "/" if header.startswith("/") else ""
    fields = {name: f"{slash}{source.bucket[:_TEXT_LENGTH_MAX]}/{source.key}"}
    if source.version_id is not None:
        fields[f"{name}_version_id"] = source.version_id[:_TEXT_LENGTH_MAX]
    return fields


def _decode_path(path: str) -> str:
    return unquote_to_bytes(path.encode("latin-1")).decode(errors="replace")[:_PATH_LENGTH_MAX]


def _select_parameters(pairs: Iterable[tuple[str, str]], names: frozenset[str]) -> dict[str, str]:
    return {name: value[:_PATH_LENGTH_MAX] for name, value in pairs if name in names}


def _opening_results(
    exchange: Exchange, duration_s: float
) -> Iterator[tuple[str, dict[str, object]]]:
    yield "-open", _result(exchange, duration_s) | {"status": HTTPStatus.OK.value, "is_open": True}


def _final_results(
    exchange: Exchange, duration_s: float
) -> Iterator[tuple[str, dict[str, object]]]:
    result = _result(exchange, duration_s)
    yield "", result
    keys = () if exchange.trail is None else exchange.trail.extracted
    for start in range(KEYS_PER_RECORD_MAX, len(keys), KEYS_PER_RECORD_MAX):
        yield f"-{start}", result | {"extracted": keys[start : start + KEYS_PER_RECORD_MAX]}


def _result(exchange: Exchange, duration_s: float) -> dict[str, object]:
    result: dict[str, object] = {
        "status": exchange.status,
        "error": exchange.error_code,
        "received_bytes": exchange.incoming.received_bytes,
        "sent_bytes": exchange.response_bytes,
        "duration_ms": round(duration_s * _MS_PER_S, 3),
    }
    if version_id := dict(exchange.response_headers).get("x-amz-version-id"):
        result["version_id"] = version_id
    if (trail := exchange.trail) is not None:
        if trail.extracted:
            result["extracted"] = trail.extracted[:KEYS_PER_RECORD_MAX]
            result["extracted_count"] = len(trail.extracted)
        if trail.changed:
            result["changed"] = [each._asdict() for each in trail.changed]
        if trail.streamed:
            result["streamed"], result["streamed_count"] = trail.streamed, trail.streamed_count
    if exchange.deleted:
        result["deleted"] = exchange.deleted
    return result
