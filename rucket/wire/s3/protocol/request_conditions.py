"""Provides the values of policy condition keys for a request.

Source: IAM User Guide, "AWS global condition context keys", and Service Authorization Reference,
"Condition keys for Amazon S3".
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import parse_qsl

import msgspec

from rucket.model.encoding.dates import parse_iso8601
from rucket.policy.condition_keys import ABSENT_KEYS, LISTING_ACTIONS, LISTING_KEYS
from rucket.service.authorization.decision import Access
from rucket.service.authorization.principal_keys import principal_values
from rucket.wire.http.timestamps import format_iso8601, parse_basic
from rucket.wire.s3.protocol.copy_source import parse_copy_source

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.buckets.configurations import Tag
    from rucket.wire.s3.protocol.operation import S3Request

_REQUEST_TAG = "s3:requestobjecttag/"
_HEADER = "s3:x-amz-"
_COPY_SOURCE = "s3:x-amz-copy-source"
_RETAIN_UNTIL = "x-amz-object-lock-retain-until-date"
_WRITE_METHODS = frozenset({"POST", "PUT"})
_METADATA_SUBRESOURCES = frozenset({"acl", "legal-hold", "restore", "retention", "tagging"})
_SECOND_MS = 1000
_DAY_MS = 24 * 60 * 60 * _SECOND_MS


class RequestConditions(msgspec.Struct, frozen=True, eq=False):
    """Implements `ConditionContext` for a request. This class is a `msgspec.Struct` for speed,
    because every request creates an instance.

    Attributes:
        prefix: the ``s3:prefix`` value for a request that is not a listing. It is used to check
            whether the requester may list the object.
        version_id, etag: the values for an object other than the request's own target.
        is_listing: whether listing parameters are exposed as condition keys. Only listings expose
            them. Other operations ignore these parameters, so a client could otherwise add them
            just to satisfy a condition.
    """

    request: S3Request
    prefix: str | None = None
    version_id: str | None = None
    etag: str | None = None
    is_listing: bool = True

    def values(self, key: str) -> Sequence[str] | None:
        """Returns the values of a condition key, or None if the key is absent from the request."""
        request, name = self.request, key.lower()
        if request.read_condition is not None:
            return request.read_condition(self, key)
        if name.startswith(_REQUEST_TAG):
            value = _tags(request).get(key[len(_REQUEST_TAG) :])
        elif name == "s3:requestobjecttagkeys":
            return tuple(_tags(request)) or None
        elif name == _COPY_SOURCE:
            value = _copy_source(request)
        elif name.startswith(_HEADER):
            value = None if name in ABSENT_KEYS else request.headers.get(name[3:])
        elif name == "s3:prefix" and self.prefix is not None:
            value = self.prefix
        elif name == "s3:versionid" and self.version_id is not None:
            value = self.version_id
        elif name == "s3:if-match" and self.etag is not None:
            value = self.etag
        elif name in _KEYS:
            value = _KEYS[name](request) if self.is_listing or name not in LISTING_KEYS else None
        else:
            return principal_values(request.requester, name)
        return None if value is None else (value,)


def access_of(
    request: S3Request,
    action: str,
    *,
    key: str | None = None,
    prefix: str | None = None,
    version_id: str | None = None,
    etag: str | None = None,
) -> Access:
    """Describes the access that a request needs.

    Args:
        action: the policy action.
        key: the object key, if it differs from the request's key.
        prefix: the ``s3:prefix`` value used to check whether the requester may list the object.
        version_id: the version of that object, if the request specifies it.
        etag: the ETag that the object is required to have.
    """
    object_key = request.key if key is None else key
    conditions = RequestConditions(request, prefix, version_id, etag, action in LISTING_ACTIONS)
    return Access(
        request.requester, action, object_key, conditions, request.trail, request.owner_accounts
    )


def tag_values(tags: Sequence[Tag]) -> dict[str, Sequence[str]]:
    """Returns the condition keys for the tags that a request sets on a bucket."""
    values: dict[str, list[str]] = {"aws:tagkeys": [tag.key for tag in tags]}
    for tag in tags:
        values.setdefault(f"aws:requesttag/{tag.key.lower()}", []).append(tag.value)
    return {**values}


def _tags(request: S3Request) -> dict[str, str]:
    """Returns the tags in the request's ``x-amz-tagging`` header."""
    return dict(parse_qsl(request.headers.get("x-amz-tagging", ""), keep_blank_values=True))


def _copy_source(request: S3Request) -> str | None:
    header = request.headers.get("x-amz-copy-source")
    if header is None:
        return None
    source = parse_copy_source(header)
    return f"{source.bucket}/{source.key}"


def _signature_identifier(request: S3Request) -> str:
    """Returns the header or parameter value that identifies the signature version. The fields of a
    form upload are treated as headers.
    """
    headers, query = request.headers, request.query
    if "authorization" in headers:
        return headers["authorization"]
    return query.get("X-Amz-Algorithm") or headers.get("x-amz-algorithm", "")


def _signature_version(request: S3Request) -> str | None:
    if request.requester.is_anonymous:
        return None
    return "AWS4-HMAC-SHA256" if _signature_identifier(request).startswith("AWS4") else "AWS"


def _signature_age(request: S3Request) -> str | None:
    """Returns the signature's age in milliseconds. Version 2 signatures have no signing time."""
    if request.requester.is_anonymous or not _signature_identifier(request).startswith("AWS4"):
        return None
    text = request.query.get("X-Amz-Date") or request.headers.get("x-amz-date", "")
    signed_ms = parse_basic(text)
    return None if signed_ms is None else str(max(0, request.received_ms - signed_ms))


def _auth_type(request: S3Request) -> str | None:
    if request.requester.is_anonymous:
        return None
    if "authorization" in request.headers:
        return "REST-HEADER"
    is_url = "X-Amz-Algorithm" in request.query or "AWSAccessKeyId" in request.query
    return "REST-QUERY-STRING" if is_url else "POST"


def _retention_days(request: S3Request) -> str | None:
    """Returns the new object's remaining retention in days."""
    until_ms = parse_iso8601(request.headers.get(_RETAIN_UNTIL, ""))
    return None if until_ms is None else str(-(-(until_ms - request.received_ms) // _DAY_MS))


def _creates_object(request: S3Request) -> str | None:
    """Returns whether the request creates an object.

    Starting a multipart upload or uploading a part does not create an object. Returns None for
    requests that write no object data, such as tagging.
    """
    query = request.query
    if (
        request.key is None
        or request.method not in _WRITE_METHODS
        or not _METADATA_SUBRESOURCES.isdisjoint(query)
    ):
        return None
    return "false" if "partNumber" in query or "uploads" in query else "true"


def _header_getter(name: str) -> Callable[[S3Request], str | None]:
    return lambda request: request.headers.get(name)


def _query_getter(name: str) -> Callable[[S3Request], str | None]:
    return lambda request: request.query.get(name)


_KEYS: dict[str, Callable[[S3Request], str | None]] = {
    "aws:currenttime": lambda request: format_iso8601(request.received_ms),
    "aws:epochtime": lambda request: str(request.received_ms // _SECOND_MS),
    "aws:referer": _header_getter("referer"),
    "aws:requestedregion": lambda request: request.region or None,
    # The evaluator replaces the resource's account if the resource is an existing bucket.
    "aws:resourceaccount": lambda request: request.requester.account_id or None,
    "s3:resourceaccount": lambda request: request.requester.account_id or None,
    "aws:securetransport": lambda request: "true" if request.scheme == "https" else "false",
    "aws:sourceaccount": lambda request: request.source_account_id or None,
    "aws:sourcearn": lambda request: request.source_arn or None,
    "aws:sourceip": lambda request: request.remote.rpartition(":")[0].strip("[]") or None,
    "aws:useragent": _header_getter("user-agent"),
    "aws:viaawsservice": lambda _: "false",
    "s3:authtype": _auth_type,
    "s3:delimiter": _query_getter("delimiter"),
    "s3:if-match": _header_getter("if-match"),
    "s3:if-none-match": _header_getter("if-none-match"),
    "s3:max-keys": _query_getter("max-keys"),
    "s3:object-lock-legal-hold": _header_getter("x-amz-object-lock-legal-hold"),
    "s3:object-lock-mode": _header_getter("x-amz-object-lock-mode"),
    "s3:object-lock-remaining-retention-days": _retention_days,
    "s3:object-lock-retain-until-date": _header_getter(_RETAIN_UNTIL),
    "s3:objectcreationoperation": _creates_object,
    "s3:prefix": _query_getter("prefix"),
    "s3:signatureage": _signature_age,
    "s3:signatureversion": _signature_version,
    "s3:tlsversion": lambda request: request.tls_version.removeprefix("TLSv") or None,
    "s3:versionid": _query_getter("versionId"),
}
