"""The headers of server-side encryption, in requests and answers.

::

    x-amz-server-side-encryption: AES256      SSE-S3: under the server's master key
    x-amz-server-side-encryption: aws:kms     SSE-KMS: under a key that a key service has sealed
    x-amz-server-side-encryption-customer-…   SSE-C: under a key that comes with every request
    none of them                              the default of the bucket, or else of the server

Source: S3 User Guide, "Protecting data with server-side encryption"; S3 API Reference, PutObject,
CopyObject, CreateMultipartUpload, PutBucketEncryption.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import json
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.encryption import SSE_C, SSE_KMS, decode_encryption_record
from rucket.model.errors import (
    AccessDenied,
    InvalidArgument,
    InvalidEncryptionAlgorithmError,
    InvalidRequest,
    KMSNotFoundException,
    MalformedXML,
    OperationNotImplemented,
)
from rucket.service.encryption.key_ring import KEY_SIZE_BYTES, KeyOrigin, MasterKey
from rucket.service.encryption.object_encryption import Wrapping
from rucket.service.identity.users import derived_account_id
from rucket.wire.s3.protocol.common_headers import ORDINARY_HEADERS
from rucket.wire.xml.reader import read_server_side_encryption_configuration

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.gateway import Gateway, ServiceSettings
    from rucket.wire.s3.protocol.operation import S3Request

HEADER: Final = "x-amz-server-side-encryption"
SSE_S3: Final = "AES256"
_CUSTOMER_KEYS: Final = "SSE-C"
BLOCKABLE: Final = frozenset({_CUSTOMER_KEYS, "NONE"})
"""The kinds of encryption that a bucket can block."""

BUCKET_CONFIGURATION: Final = "encryption"
"""Name of a bucket's own document: the encryption of objects whose requests ask for none."""

CUSTOMER_PREFIX: Final = "x-amz-server-side-encryption-customer-"
COPY_SOURCE_PREFIX: Final = "x-amz-copy-source-server-side-encryption-customer-"
_CUSTOMER_HEADERS: Final = {
    prefix: frozenset(f"{prefix}{end}" for end in ("algorithm", "key", "key-md5"))
    for prefix in (CUSTOMER_PREFIX, COPY_SOURCE_PREFIX)
}
_ALL_CUSTOMER_HEADERS: Final = frozenset().union(*_CUSTOMER_HEADERS.values())
_KMS_KEY_ID: Final = f"{HEADER}-aws-kms-key-id"
_KMS_CONTEXT: Final = f"{HEADER}-context"
_BUCKET_KEY: Final = f"{HEADER}-bucket-key-enabled"
_UNKNOWN_HERE: Final = frozenset({"aws:backup", "aws:fsx", "aws:kms:dsse"})
_ENCRYPTING: Final = frozenset({"CopyObject", "CreateMultipartUpload", "PostObject", "PutObject"})
_READING: Final = frozenset({"GET", "HEAD"})
_CONTEXT_SIZE_BYTES_MAX: Final = 8 * 1024
_WRONG_KEY: Final = (
    "Requests specifying Server Side Encryption with Customer provided keys must provide the "
    "correct secret key."
)

Headers = list[tuple[str, str]]


class _Method(NamedTuple):
    """How an object is to be encrypted; an empty algorithm for not at all."""

    algorithm: str = ""
    kms_key_id: str = ""
    has_bucket_key: bool | None = None
    blocks_customer_keys: bool = False


def check_encryption_header(method: str, operation: str, value: str) -> None:
    """Returns if an operation may be asked how to encrypt. Whether there is such a way is said by
    `encryption_of_write`: a policy that denies others comes first.

    Raises:
        OperationNotImplemented: S3 has this kind, this server doesn't.
        InvalidArgument: there is no such kind, or the operation doesn't choose it.
        InvalidRequest: a question about how to encrypt, where something is read.
    """
    if method in _READING:
        raise InvalidRequest("The encryption parameters are not applicable to this object.")
    if operation not in _ENCRYPTING:
        _check_algorithm(value)
        raise _invalid(HEADER, value, f"{HEADER} header is not supported for this operation.")


def _check_algorithm(value: str) -> None:
    if value in _UNKNOWN_HERE:
        raise OperationNotImplemented(Header=HEADER)
    if value not in (SSE_S3, SSE_KMS):
        raise _invalid(HEADER, value, "The encryption method specified is not supported")


def check_bucket_method(gateway: Gateway, algorithm: str, kms_key_id: str | None) -> None:
    """Returns if a bucket can have its objects encrypted so.

    Raises:
        OperationNotImplemented: S3 has this kind, this server doesn't.
        MalformedXML: there is no such kind.
        InvalidArgument: a key that the kind doesn't have.
        KMSNotFoundException: there is no such key.
    """
    if algorithm in _UNKNOWN_HERE:
        raise OperationNotImplemented(f"Encryption by {algorithm} isn't implemented.")
    if algorithm not in (SSE_S3, SSE_KMS):
        raise MalformedXML
    if algorithm == SSE_KMS:
        _kms_key(gateway, kms_key_id or "")
        return
    if kms_key_id is not None:
        message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms"
        raise _invalid("KMSMasterKeyID", kms_key_id, message)
    _check_master_key(gateway)


async def encryption_of_write(
    request: S3Request, gateway: Gateway, bucket: BucketInfo
) -> ObjectEncryption:
    """How a write to a bucket encrypts: as the request, the bucket or the server asks for. It can
    read objects whose keys the request brings.

    Raises:
        AccessDenied: the bucket takes no objects under customers' keys.
        InvalidArgument, InvalidRequest: headers that contradict each other, or keys that aren't
        any.
        OperationNotImplemented: no master key, or no key service, is configured.
        KMSNotFoundException: there is no such key.
    """
    headers, document = request.headers, bucket.configurations.get(BUCKET_CONFIGURATION)
    if document is None and headers.keys() <= ORDINARY_HEADERS:
        return gateway.encryption
    encryption = encryption_of_read(request, gateway)
    customer_key = _customer_key(request, gateway.settings, CUSTOMER_PREFIX)
    method = _requested_method(headers)
    if customer_key is not None:
        if document is not None and _bucket_method(document).blocks_customer_keys:
            raise AccessDenied("This bucket takes no objects under customers' keys (SSE-C).")
        if method.algorithm:
            message = "Server Side Encryption with Customer provided key is incompatible with the "
            message += "encryption method specified"
            raise _invalid(HEADER, method.algorithm, message)
        return encryption.wrapping_under(Wrapping(customer_key, KeyOrigin(SSE_C)))
    if document is not None:
        default = _bucket_method(document)
        if not method.algorithm:
            method = default
        elif method.has_bucket_key is None:
            method = method._replace(has_bucket_key=default.has_bucket_key)
    if method.algorithm == SSE_KMS:
        context = _context(headers)
        key_id = _kms_key(gateway, method.kms_key_id)
        assert encryption.key_service is not None, "it has the key"
        key, sealed = await gateway.tasks.run_blocking(
            encryption.key_service.new_key, key_id, context
        )
        master_key = MasterKey(key)
        encryption.note_opened(sealed, master_key)
        arn = method.kms_key_id if _is_arn(method.kms_key_id) else ""
        origin = KeyOrigin(SSE_KMS, key_id, sealed, context, bool(method.has_bucket_key), arn)
        return encryption.wrapping_under(Wrapping(master_key, origin))
    if encryption.is_on or not method.algorithm:
        return encryption
    _check_master_key(gateway)
    return encryption.switched_on()


def encryption_of_read(request: S3Request, gateway: Gateway) -> ObjectEncryption:
    """The server's encryption, which can also read objects encrypted under the keys of a request.

    Raises:
        InvalidArgument, InvalidRequest: a key that isn't one, or that came in the clear.
    """
    if _ALL_CUSTOMER_HEADERS.isdisjoint(request.headers):
        return gateway.encryption
    keys = [
        key
        for prefix in (CUSTOMER_PREFIX, COPY_SOURCE_PREFIX)
        if (key := _customer_key(request, gateway.settings, prefix)) is not None
    ]
    return gateway.encryption.with_customer_keys(*keys)


def says_encryption(headers: Mapping[str, str]) -> bool:
    """Whether a request says how to encrypt, or how something was encrypted that it copies."""
    return HEADER in headers or not _ALL_CUSTOMER_HEADERS.isdisjoint(headers)


def check_customer_key(
    request: S3Request,
    settings: ServiceSettings,
    record: bytes | None,
    prefix: str = CUSTOMER_PREFIX,
) -> None:
    """Returns if a request that reads, or adds to, something with this encryption record has
    brought the key that it takes, and none otherwise.

    Args:
        settings: whether keys may come in the clear.
        record: of the object or upload; None where that isn't encrypted.
        prefix: of the headers that have the key.

    Raises:
        InvalidRequest, InvalidArgument: it hasn't.
        AccessDenied: it wants to read, and has brought another key.
    """
    is_read = request.method in _READING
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
    """The headers of an answer about an encryption record. Keys of a key service have ARNs there,
    however clients name them: tools compare these.
    """
    if record is None:
        return []
    headers = described_encryption(record, request)
    return [
        (name, _arn_of(value, settings) if name == _KMS_KEY_ID else value)
        for name, value in headers
    ]


def described_encryption(record: bytes | None, request: S3Request) -> Headers:
    """The headers by which a request asks for the encryption of this record."""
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


def _kms_key(gateway: Gateway, key_id: str) -> str:
    """The name of a key that there is."""
    service = gateway.encryption.key_service
    if service is None:
        raise OperationNotImplemented(
            "Encryption by aws:kms was requested, but this server has no key service."
        )
    name = key_id.rpartition("key/")[2] or service.default_key_id
    if not name or not service.has_key(name):
        raise KMSNotFoundException(f"Key '{key_id}' does not exist")
    return name


def _is_arn(key_id: str) -> bool:
    return key_id.startswith("arn:")


def _arn_of(key_id: str, settings: ServiceSettings) -> str:
    """The ARN of a key. The key service is the server's own, so that its keys are in the account of
    its root user.
    """
    if _is_arn(key_id):
        return key_id
    account_id = derived_account_id(settings.users[0].canonical_id) if settings.users else ""
    return f"arn:aws:kms:{settings.region}:{account_id}:key/{key_id}"


def _context(headers: Mapping[str, str]) -> bytes:
    """The encryption context: a JSON object of texts, in base64."""
    text = headers.get(_KMS_CONTEXT)
    if text is None:
        return b""
    try:
        context = json.loads(base64.b64decode(text, validate=True))
    except (ValueError, RecursionError):
        context = None
    if (
        len(text) > _CONTEXT_SIZE_BYTES_MAX
        or not isinstance(context, dict)
        or not all(isinstance(value, str) for value in context.values())
    ):
        message = "The header 'x-amz-server-side-encryption-context' shall be Base64-encoded UTF-8 "
        raise _invalid(_KMS_CONTEXT, text, f"{message}string holding JSON which represents a map")
    return json.dumps(context, sort_keys=True).encode()


def _customer_key(request: S3Request, settings: ServiceSettings, prefix: str) -> MasterKey | None:
    """The key in the headers that begin so; all three, or none."""
    headers = request.headers
    if _CUSTOMER_HEADERS[prefix].isdisjoint(headers):
        return None
    algorithm = headers.get(f"{prefix}algorithm")
    text, digest = headers.get(f"{prefix}key"), headers.get(f"{prefix}key-md5")
    if request.scheme != "https" and not settings.takes_customer_keys_without_tls:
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
    except (binascii.Error, ValueError):
        key = b""
    if len(key) != KEY_SIZE_BYTES:
        message = "The secret key was invalid for the specified algorithm."
        raise InvalidArgument(message, ArgumentName=f"{prefix}key")
    if digest != base64.b64encode(hashlib.md5(key, usedforsecurity=False).digest()).decode():
        message = "The calculated MD5 hash of the key did not match the hash that was provided."
        raise InvalidArgument(message, ArgumentName=f"{prefix}key-md5")
    return MasterKey(key)


def _check_master_key(gateway: Gateway) -> None:
    if gateway.encryption.ring is None:
        raise OperationNotImplemented(
            "Server-side encryption was requested, but this server has no master key."
        )


def _invalid(name: str, value: str, message: str) -> InvalidArgument:
    return InvalidArgument(message, ArgumentName=name, ArgumentValue=value)
