"""Parses and renders the server-side encryption headers.

::

    x-amz-server-side-encryption: AES256      SSE-S3: the server's master key
    x-amz-server-side-encryption: aws:kms     SSE-KMS: a key that the KMS protects
    x-amz-server-side-encryption-customer-…   SSE-C: a key that is sent with every request
    no header                                 the bucket's default, or else the server's

Source: S3 User Guide, "Protecting data with server-side encryption", and S3 API Reference,
PutObject, CopyObject, CreateMultipartUpload, PutBucketEncryption.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import json
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import (
    AccessDenied,
    InvalidArgument,
    InvalidEncryptionAlgorithmError,
    InvalidRequest,
    KMSNotFoundException,
    MalformedXML,
    OperationNotImplemented,
)
from rucket.model.objects.encryption import SSE_C, SSE_KMS, decode_encryption_record
from rucket.service.encryption.key_ring import KEY_SIZE_BYTES, KeyOrigin, MasterKey
from rucket.service.encryption.object_encryption import Wrapping
from rucket.service.identity.users import derived_account_id
from rucket.service.settings_checks.settings_guard import require_kms_key
from rucket.wire.s3.protocol.common_headers import COMMON_HEADERS
from rucket.wire.xml.reader import read_server_side_encryption_configuration

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.wire.s3.protocol.operation import S3Request

HEADER: Final = "x-amz-server-side-encryption"
SSE_S3: Final = "AES256"
_CUSTOMER_KEYS: Final = "SSE-C"
BLOCKABLE_TYPES: Final = frozenset({_CUSTOMER_KEYS, "NONE"})
"""The kinds of encryption that a bucket can block."""

BUCKET_CONFIGURATION: Final = "encryption"
"""The name of the bucket configuration that sets the default encryption."""

CUSTOMER_PREFIX: Final = "x-amz-server-side-encryption-customer-"
COPY_SOURCE_PREFIX: Final = "x-amz-copy-source-server-side-encryption-customer-"
_CUSTOMER_HEADERS: Final = {
    prefix: frozenset(f"{prefix}{end}" for end in ("algorithm", "key", "key-md5"))
    for prefix in (CUSTOMER_PREFIX, COPY_SOURCE_PREFIX)
}
_ALL_CUSTOMER_HEADERS: Final = frozenset().union(*_CUSTOMER_HEADERS.values())
_KMS_KEY_ID: Final = f"{HEADER}-aws-kms-key-id"
_MINIO_ARN_PREFIX: Final = "arn:aws:kms:"  # In MinIO, the name of the key follows directly.
_KMS_CONTEXT: Final = f"{HEADER}-context"
_BUCKET_KEY: Final = f"{HEADER}-bucket-key-enabled"
_UNSUPPORTED_ALGORITHMS: Final = frozenset({"aws:backup", "aws:fsx", "aws:kms:dsse"})
_ENCRYPTING_OPERATIONS: Final = frozenset(
    {"CopyObject", "CreateMultipartUpload", "PostObject", "PutObject"}
)
_READ_METHODS: Final = frozenset({"GET", "HEAD"})
_CONTEXT_SIZE_BYTES_MAX: Final = 8 * 1024
_WRONG_KEY: Final = (
    "Requests specifying Server Side Encryption with Customer provided keys must provide the "
    "correct secret key."
)

Headers = list[tuple[str, str]]


class _Method(NamedTuple):
    """The encryption settings for an object. An empty algorithm means no encryption."""

    algorithm: str = ""
    kms_key_id: str = ""
    has_bucket_key: bool | None = None
    blocks_customer_keys: bool = False


def check_encryption_header(method: str, operation: str, value: str) -> None:
    """Checks that an operation accepts the encryption header.

    For writes, `encryption_of_write` validates the value later, so that a policy denial takes
    precedence over a validation error.

    Raises:
        OperationNotImplemented: S3 supports the method, but Rucket does not.
        InvalidArgument: the method is unknown, or the operation does not accept the header.
        InvalidRequest: the header was sent with a read.
    """
    if method in _READ_METHODS:
        raise InvalidRequest("The encryption parameters are not applicable to this object.")
    if operation not in _ENCRYPTING_OPERATIONS:
        _check_algorithm(value)
        raise _invalid(HEADER, value, f"{HEADER} header is not supported for this operation.")


def _check_algorithm(value: str) -> None:
    if value in _UNSUPPORTED_ALGORITHMS:
        raise OperationNotImplemented(Header=HEADER)
    if value not in (SSE_S3, SSE_KMS):
        raise _invalid(HEADER, value, "The encryption method specified is not supported")


def check_bucket_method(context: ServiceContext, algorithm: str, kms_key_id: str | None) -> None:
    """Validates a bucket's default encryption method.

    Raises:
        OperationNotImplemented: S3 supports the method, but this server does not.
        MalformedXML: the method is unknown.
        InvalidArgument: a KMS key was given for a method other than SSE-KMS.
        KMSNotFoundException: the KMS key does not exist.
    """
    if algorithm in _UNSUPPORTED_ALGORITHMS:
        raise OperationNotImplemented(f"The encryption algorithm {algorithm} isn't implemented.")
    if algorithm not in (SSE_S3, SSE_KMS):
        raise MalformedXML
    if algorithm == SSE_KMS:
        _kms_key(context, kms_key_id or "")
        return
    if kms_key_id is not None:
        message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms"
        raise _invalid("KMSMasterKeyID", kms_key_id, message)
    _check_master_key(context)


async def encryption_of_write(
    request: S3Request, context: ServiceContext, bucket: BucketInfo
) -> ObjectEncryption:
    """Returns the encryption for a write, as chosen by the request, the bucket or the server.

    The result also holds any SSE-C keys from the request, for decrypting existing objects.

    Raises:
        AccessDenied: the bucket blocks SSE-C.
        InvalidArgument, InvalidRequest: the headers conflict, or a key is invalid.
        OperationNotImplemented: the required master key or KMS is not configured.
        KMSNotFoundException: the KMS key does not exist.
    """
    headers, document = request.headers, bucket.configurations.get(BUCKET_CONFIGURATION)
    if document is None and headers.keys() <= COMMON_HEADERS:
        return context.encryption
    encryption = encryption_of_read(request, context)
    customer_key = _customer_key(request, context.settings, CUSTOMER_PREFIX)
    method = _requested_method(headers)
    if customer_key is not None:
        _check_customer_keys_allowed(bucket)
        if method.algorithm:
            message = "Server Side Encryption with Customer provided key is incompatible with the "
            message += "encryption method specified"
            raise _invalid(HEADER, method.algorithm, message)
        return encryption.with_wrapping(Wrapping(customer_key, KeyOrigin(SSE_C)))
    if document is not None:
        default = _bucket_method(document)
        if not method.algorithm:
            method = default
        elif method.has_bucket_key is None:
            method = method._replace(has_bucket_key=default.has_bucket_key)
    if method.algorithm == SSE_KMS:
        kms_context = _context(headers)
        await require_kms_key(context, _kms_key_name(context, method.kms_key_id))
        key_id = _kms_key(context, method.kms_key_id)
        assert encryption.key_service is not None, "a KMS must be configured if a KMS key was found"
        key, sealed = await context.tasks.run_blocking(
            encryption.key_service.generate_key, key_id, kms_context
        )
        master_key = MasterKey(key)
        encryption.cache_kms_key(sealed, master_key)
        arn = method.kms_key_id if _is_arn(method.kms_key_id) else ""
        origin = KeyOrigin(SSE_KMS, key_id, sealed, kms_context, bool(method.has_bucket_key), arn)
        return encryption.with_wrapping(Wrapping(master_key, origin))
    if encryption.is_enabled or not method.algorithm:
        return encryption
    _check_master_key(context)
    return encryption.with_encryption_enabled()


def check_existing_encryption(bucket: BucketInfo, record: bytes | None) -> None:
    """Checks that the bucket allows a new version to reuse an existing encryption record.

    Raises:
        AccessDenied: the record is for SSE-C, which the bucket blocks.
    """
    if record is not None and decode_encryption_record(record).method == SSE_C:
        _check_customer_keys_allowed(bucket)


def _check_customer_keys_allowed(bucket: BucketInfo) -> None:
    document = bucket.configurations.get(BUCKET_CONFIGURATION)
    if document is not None and _bucket_method(document).blocks_customer_keys:
        raise AccessDenied(
            "This bucket does not allow encryption with customer-provided keys (SSE-C)."
        )


def encryption_of_read(request: S3Request, context: ServiceContext) -> ObjectEncryption:
    """Returns the `ObjectEncryption` used to decrypt data for a read.

    It uses the server's keys and any SSE-C keys in the request.

    Raises:
        InvalidArgument, InvalidRequest: a key is invalid or was sent without TLS.
    """
    if _ALL_CUSTOMER_HEADERS.isdisjoint(request.headers):
        return context.encryption
    keys = [
        key
        for prefix in (CUSTOMER_PREFIX, COPY_SOURCE_PREFIX)
        if (key := _customer_key(request, context.settings, prefix)) is not None
    ]
    return context.encryption.with_customer_keys(*keys)


def has_encryption_headers(headers: Mapping[str, str]) -> bool:
    """Whether a request has encryption headers for its target or its copy source."""
    return HEADER in headers or not _ALL_CUSTOMER_HEADERS.isdisjoint(headers)


def check_customer_key(
    request: S3Request,
    settings: ServiceSettings,
    record: bytes | None,
    prefix: str = CUSTOMER_PREFIX,
) -> None:
    """Checks that a request has the right SSE-C key if the object needs one, and no key otherwise.

    Args:
        settings: determines whether keys may be sent without TLS.
        record: the encryption record of the object or upload, or None if it is not encrypted.
        prefix: the prefix of the headers that carry the key.

    Raises:
        InvalidRequest, InvalidArgument: the key is missing, invalid or unexpected.
        AccessDenied: a read supplied the wrong key.
    """
    is_read = request.method in _READ_METHODS
    digest = f"{prefix}key-md5"
    if is_read and f"{prefix}key" in request.headers and digest not in request.headers:
        raise AccessDenied(_WRONG_KEY)
    key = _customer_key(request, settings, prefix)
    found = None if record is None else decode_encryption_record(record)
    if found is None or found.method != SSE_C:
        if key is not None:
            raise InvalidRequest("The encryption parameters are not applicable to this object.")
        return
    if key is None:
        raise InvalidRequest(
            "The object was stored using a form of Server Side Encryption. The correct parameters "
            "must be provided to retrieve the object."
        )
    if key.key_id != found.key_id:
        if is_read:
            raise AccessDenied(_WRONG_KEY)
        raise InvalidRequest(
            "The provided encryption parameters did not match the ones used originally."
        )


def encryption_headers(
    record: bytes | None, request: S3Request, settings: ServiceSettings
) -> Headers:
    """Returns the response headers for an encryption record. KMS keys are always reported as ARNs,
    because tools compare them in that form.
    """
    if record is None:
        return []
    headers = encryption_request_headers(record, request)
    return [
        (name, _arn_of(value, settings) if name == _KMS_KEY_ID else value)
        for name, value in headers
    ]


def encryption_request_headers(record: bytes | None, request: S3Request) -> Headers:
    """Returns the request headers that a client would send to select the encryption in this
    record.
    """
    if record is None:
        return []
    found = decode_encryption_record(record)
    if found.method == SSE_C:
        headers = [(f"{CUSTOMER_PREFIX}algorithm", SSE_S3)]
        digest = request.headers.get(f"{CUSTOMER_PREFIX}key-md5")
        return headers if digest is None else [*headers, (f"{CUSTOMER_PREFIX}key-md5", digest)]
    if found.method != SSE_KMS:
        return [(HEADER, SSE_S3)]
    headers = [(HEADER, SSE_KMS), (_KMS_KEY_ID, found.kms_key_arn or found.kms_key_id)]
    if found.has_bucket_key:
        headers.append((_BUCKET_KEY, "true"))
    return headers


def default_encryption_headers(bucket: BucketInfo) -> dict[str, str]:
    """Returns the request headers that would select a bucket's default encryption, if any."""
    document = bucket.configurations.get(BUCKET_CONFIGURATION)
    method = _Method() if document is None else _bucket_method(document)
    headers = {HEADER: method.algorithm, _KMS_KEY_ID: method.kms_key_id}
    return {name: value for name, value in headers.items() if value}


def _requested_method(headers: Mapping[str, str]) -> _Method:
    algorithm, key_id = headers.get(HEADER, ""), headers.get(_KMS_KEY_ID)
    if HEADER in headers:
        _check_algorithm(algorithm)
    if key_id is not None and algorithm != SSE_KMS:
        message = "Server Side Encryption with AWS KMS managed key requires HTTP header "
        raise _invalid(_KMS_KEY_ID, key_id, f"{message}{HEADER} : {SSE_KMS}")
    bucket_key = headers.get(_BUCKET_KEY)
    has_bucket_key = None if bucket_key is None else bucket_key.lower() == "true"
    return _Method(algorithm, key_id or "", has_bucket_key)


@lru_cache(maxsize=64)
def _bucket_method(document: bytes) -> _Method:
    found = read_server_side_encryption_configuration(document)
    return _Method(
        found.algorithm,
        found.kms_key_id or "",
        found.is_bucket_key_enabled,
        _CUSTOMER_KEYS in found.blocked,
    )


def _kms_key(context: ServiceContext, key_id: str) -> str:
    """Resolves a key ID or ARN to the name of an existing KMS key."""
    service = context.encryption.key_service
    if service is None:
        raise OperationNotImplemented(
            "Encryption with aws:kms was requested, but this server has no KMS configured."
        )
    name = _kms_key_name(context, key_id)
    if not name or not service.has_key(name):
        raise KMSNotFoundException(f"Key '{key_id}' does not exist")
    return name


def _kms_key_name(context: ServiceContext, key_id: str) -> str:
    service = context.encryption.key_service
    name = key_id.removeprefix(_MINIO_ARN_PREFIX).rpartition("key/")[2]
    return name or ("" if service is None else service.default_key_id)


def _is_arn(key_id: str) -> bool:
    return key_id.startswith("arn:")


def _arn_of(key_id: str, settings: ServiceSettings) -> str:
    """Returns the ARN of a KMS key. The keys belong to the server, so the ARN uses the root user's
    account.
    """
    if _is_arn(key_id):
        return key_id
    account_id = derived_account_id(settings.users[0].canonical_id) if settings.users else ""
    return f"arn:aws:kms:{settings.region}:{account_id}:key/{key_id}"


def _context(headers: Mapping[str, str]) -> bytes:
    """Parses the encryption context, which is a base64-encoded JSON object of strings."""
    text = headers.get(_KMS_CONTEXT)
    if text is None:
        return b""
    try:
        context = json.loads(base64.b64decode(text, validate=True))
    except ValueError, RecursionError:
        context = None
    if (
        len(text) > _CONTEXT_SIZE_BYTES_MAX
        or not isinstance(context, dict)
        or not all(isinstance(value, str) for value in context.values())
    ):
        raise _invalid(
            _KMS_CONTEXT,
            text,
            "The x-amz-server-side-encryption-context header must be a Base64-encoded JSON "
            "object with string values.",
        )
    return json.dumps(context, sort_keys=True).encode()


def _customer_key(request: S3Request, settings: ServiceSettings, prefix: str) -> MasterKey | None:
    """Parses the SSE-C key from the headers that start with `prefix`.

    If any of the three SSE-C headers is present, all three are required.
    """
    headers = request.headers
    if _CUSTOMER_HEADERS[prefix].isdisjoint(headers):
        return None
    algorithm = headers.get(f"{prefix}algorithm")
    text, digest = headers.get(f"{prefix}key"), headers.get(f"{prefix}key-md5")
    if request.scheme != "https" and not settings.customer_keys_without_tls:
        raise InvalidRequest(
            "Requests specifying Server Side Encryption with Customer provided keys must be made "
            "over a secure connection."
        )
    if algorithm not in (None, SSE_S3):
        raise InvalidEncryptionAlgorithmError(ArgumentName=HEADER, ArgumentValue=algorithm)
    if algorithm is None:
        message = "Requests specifying Server Side Encryption with Customer provided keys must "
        message += "provide a valid encryption algorithm."
        raise InvalidArgument(message, ArgumentName=f"{prefix}algorithm")
    try:
        key = base64.b64decode(text or "", validate=True)
    except binascii.Error, ValueError:
        key = b""
    if len(key) != KEY_SIZE_BYTES:
        message = "The secret key was invalid for the specified algorithm."
        raise InvalidArgument(message, ArgumentName=f"{prefix}key")
    if digest != base64.b64encode(hashlib.md5(key, usedforsecurity=False).digest()).decode():
        message = "The calculated MD5 hash of the key did not match the hash that was provided."
        raise InvalidArgument(message, ArgumentName=f"{prefix}key-md5")
    return MasterKey(key)


def _check_master_key(context: ServiceContext) -> None:
    if context.encryption.ring is None:
        raise OperationNotImplemented(
            "Server-side encryption was requested, but this server has no master key."
        )


def _invalid(name: str, value: str, message: str) -> InvalidArgument:
    return InvalidArgument(message, ArgumentName=name, ArgumentValue=value)
