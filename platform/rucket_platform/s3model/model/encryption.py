"""The model of SSE-S3 and SSE-C. A client can observe only headers and refusals, not the disks."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING

from rucket_platform.s3model.model.content import checksum_of

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket, Protection

_READS = frozenset({"GetObject", "HeadObject", "GetObjectAttributes"})
_UNSUPPORTED = (400, 501)


def key_of(exchange: Exchange, prefix: str = "") -> str:
    """Return the digest of a request's key, or with the prefix "CopySource" its source's key."""
    key = exchange.given.get(f"{prefix}SSECustomerKey")
    return checksum_of("MD5", base64.b64decode(key)) if key else ""


def _require_key(exchange: Exchange, protection: Protection, prefix: str = "") -> None:
    stored, sent = protection.customer_key, key_of(exchange, prefix)
    if stored and sent != stored:
        if prefix:
            exchange.variant = "-".join(filter(None, (exchange.variant, "source")))
        exchange.must_refuse("wrong-customer-key" if sent else "missing-customer-key", (400, 403))
    elif sent and not stored:
        exchange.may_refuse((400, 403))


def check(bucket: Bucket, exchange: Exchange) -> None:
    """Add the reasons to refuse a request because of its keys."""
    given, operation = exchange.given, exchange.call.operation
    exchange.has_opaque_etag = bool(key_of(exchange) or key_of(exchange, "CopySource"))
    for prefix in ("", "CopySource"):
        if key_of(exchange, prefix) != given.get(f"{prefix}SSECustomerKeyMD5", ""):
            exchange.must_refuse("encryption-parameters", (400, 403))
    algorithm = given.get("ServerSideEncryption")
    if algorithm and (algorithm != "AES256" or key_of(exchange)):
        exchange.must_refuse("encryption-parameters", 400)
    elif algorithm and operation == "PutObject" and not exchange.is_refusable:
        bucket.lacks_sse_s3 = exchange.response.status in _UNSUPPORTED
    version = bucket.find(given.get("Key", ""), given.get("VersionId"))
    if operation in _READS and version and not version.is_marker:
        _require_key(exchange, version.protection)
    elif operation in _READS and key_of(exchange):
        exchange.may_refuse(400)
    if named := given.get("CopySource"):
        source = bucket.named(named).find(named["Key"], named.get("VersionId"))
        if source and not source.is_marker:
            _require_key(exchange, source.protection, "CopySource")
            # Amazon S3 encrypts such a copy with SSE-S3. Refusing it is safer than plaintext.
            if source.protection.customer_key and bucket.lacks_sse_s3 and not key_of(exchange):
                exchange.may_refuse(_UNSUPPORTED)
    upload = next((one for one in bucket.uploads if one.id == given.get("UploadId")), None)
    if upload and upload.protection.customer_key:
        exchange.has_opaque_etag = True
        if operation in {"ListParts", "CompleteMultipartUpload"} and not key_of(exchange):
            exchange.may_refuse(400)
    if upload and operation.startswith("UploadPart"):
        if key_of(exchange) and not upload.protection.customer_key:
            exchange.must_refuse("encryption-parameters", 400)
        _require_key(exchange, upload.protection)


def check_headers(exchange: Exchange, protection: Protection, writer: str) -> None:
    """Check the encryption that a response reports. A store may encrypt without being asked."""
    digest = protection.customer_key or None
    exchange.expect("customer-encryption", "SSECustomerKeyMD5", digest, subject=writer)
    if protection.is_encrypted:
        exchange.expect("server-encryption", "ServerSideEncryption", "AES256", subject=writer)
