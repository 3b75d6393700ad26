"""Every error that Rucket raises on purpose, and who has to act on it.

::

    RucketError
    ├── S3Error                  the client's to mend; one class per S3 error code
    │   ├── AccessDenied, NoSuchKey, …
    │   └── …
    └── OperatingError           the operator's to mend; says what to do
        ├── ConfigurationError   a setting is wrong: named, with the mend
        ├── DataDirectoryError   the data directory can't be used as it is
        ├── CorruptionError      bytes on disk aren't what was written
        │   └── CorruptRowError  those of one row, whose key is known
        ├── UnknownFormatError   written by a newer Rucket
        │   └── OutdatedFormatError  by one so old that its format isn't read any more
        ├── LogPositionLostError what a consumer of the log would read next is gone
        ├── DeliveryFailedError  events weren't taken
        ├── BackupTargetError    where backups go doesn't answer, refuses, or isn't fit for them
        ├── EncryptionKeyError   a master key that is needed isn't configured
        ├── KeyServiceUnavailableError  it doesn't answer, or can't: passing, for a client
        ├── StorageFullError     no room left
        ├── DeviceError          the device refused a read or a write
        │   └── DeviceUnavailableError   it is lost, or no device takes blobs: passing, for a client
        │       ├── DeviceHangsError     it doesn't answer, and wasn't asked any more
        │       └── WriteQuorumError     too few nodes take a blob
        ├── OverloadedError      more waits than may; nothing happened, try again later
        ├── LogFailedError       the log could not be made durable; the node must stop
        └── CommitUnknownError   the node went away; the command may or may not have happened

An ``S3Error`` knows nothing of HTTP: ``rucket.wire.s3.protocol.error_document`` holds the one table
from class to status and message. Source: the S3 API Reference, "Error responses".
"""

from __future__ import annotations

import errno
from typing import ClassVar


class RucketError(Exception):
    """The root of everything raised on purpose."""


_S3_ERRORS: dict[str, type[S3Error]] = {}


def s3_error_by_code(code: str) -> type[S3Error]:
    """The class of an S3 error code; KeyError for a code that no class has."""
    return _S3_ERRORS[code]


class S3Error(RucketError):
    """An answer the client gets as an S3 error document.

    Args:
        message: replaces the standard message of the code where more can be said.
        details: extra elements of the error document, by their S3 names
            (``BucketName``, ``Key``, ``ArgumentName`` …).

    Attributes:
        delete_marker_id: the version id of the delete marker that stands where an object was asked
            for.
        delete_marker_ms: when that was made; None where S3 doesn't say.
    """

    code: ClassVar[str] = ""

    def __init__(self, message: str = "", **details: str) -> None:
        super().__init__(message or self.code)
        self.message = message
        self.details = details
        self.delete_marker_id: str | None = None
        self.delete_marker_ms: int | None = None

    def __init_subclass__(cls) -> None:
        cls.code = cls.__dict__.get("code", cls.__name__)
        _S3_ERRORS[cls.code] = cls


class AccessControlListNotSupported(S3Error): ...


class AccessDenied(S3Error): ...


class AccessForbidden(S3Error): ...


class AuthorizationHeaderMalformed(S3Error): ...


class AuthorizationQueryParametersError(S3Error): ...


class BadDigest(S3Error): ...


class BadRequest(S3Error): ...


class BucketAlreadyExists(S3Error): ...


class BucketAlreadyOwnedByYou(S3Error): ...


class BucketNotEmpty(S3Error): ...


class ConditionalRequestConflict(S3Error): ...


class EntityTooLarge(S3Error): ...


class EntityTooSmall(S3Error): ...


class IllegalLocationConstraintException(S3Error): ...


class IllegalVersioningConfigurationException(S3Error): ...


class IncompleteBody(S3Error): ...


class InternalError(S3Error): ...


class InvalidAccessKeyId(S3Error): ...


class InvalidArgument(S3Error): ...


class InvalidBucketAclWithObjectOwnership(S3Error): ...


class InvalidBucketName(S3Error): ...


class InvalidBucketOwnerAWSAccountID(S3Error): ...


class InvalidBucketState(S3Error): ...


class InvalidDigest(S3Error): ...


class InvalidEncryptionAlgorithmError(S3Error): ...


class InvalidObjectState(S3Error): ...


class InvalidPart(S3Error): ...


class InvalidPartNumber(S3Error): ...


class InvalidPartOrder(S3Error): ...


class InvalidPolicyDocument(S3Error): ...


class InvalidRange(S3Error): ...


class InvalidRedirectLocation(S3Error): ...


class InvalidRequest(S3Error): ...


class InvalidRetentionPeriod(S3Error): ...


class InvalidStorageClass(S3Error): ...


class InvalidTag(S3Error): ...


class InvalidTargetBucketForLogging(S3Error): ...


class InvalidToken(S3Error): ...


class InvalidURI(S3Error): ...


class KMSNotFoundException(S3Error):
    """There is no such key."""

    code = "KMS.NotFoundException"


class KeyTooLongError(S3Error): ...


class MalformedACLError(S3Error): ...


class MalformedPOSTRequest(S3Error): ...


class MalformedPolicy(S3Error): ...


class MalformedXML(S3Error): ...


class MaxMessageLengthExceeded(S3Error): ...


class MaxPostPreDataLengthExceededError(S3Error): ...


class MetadataTooLarge(S3Error): ...


class MethodNotAllowed(S3Error): ...


class MissingContentLength(S3Error): ...


class MissingSecurityHeader(S3Error): ...


class NoSuchBucket(S3Error): ...


class NoSuchKey(S3Error): ...


class NoSuchUpload(S3Error): ...


class NoSuchVersion(S3Error): ...


class OperationNotImplemented(S3Error):
    """S3's ``NotImplemented``, under a name that doesn't shadow the builtin."""

    code = "NotImplemented"


class PreconditionFailed(S3Error): ...


class RequestTimeout(S3Error): ...


class RequestTimeTooSkewed(S3Error): ...


class RestoreAlreadyInProgress(S3Error): ...


class ServiceUnavailable(S3Error): ...


class SignatureDoesNotMatch(S3Error): ...


class SlowDown(S3Error): ...


class UnresolvableGrantByEmailAddress(S3Error): ...


class XAmzContentSHA256Mismatch(S3Error): ...


class NoSuchBucketPolicy(S3Error): ...


class NoSuchCORSConfiguration(S3Error): ...


class NoSuchConfiguration(S3Error): ...


class NoSuchLifecycleConfiguration(S3Error): ...


class NoSuchPublicAccessBlockConfiguration(S3Error): ...


class NoSuchObjectLockConfiguration(S3Error): ...


class NoSuchTagSet(S3Error): ...


class NoSuchWebsiteConfiguration(S3Error): ...


class ObjectLockConfigurationNotFoundError(S3Error): ...


class OwnershipControlsNotFoundError(S3Error): ...


class ReplicationConfigurationNotFoundError(S3Error): ...


class ServerSideEncryptionConfigurationNotFoundError(S3Error): ...


# --- of the admin API
class NoSuchNode(S3Error): ...


class RegionNeedsNode(S3Error): ...


class NoSuchUser(S3Error): ...


class NoSuchAccessKey(S3Error): ...


class UserAlreadyExists(S3Error): ...


class UserOwnsBuckets(S3Error): ...


class UserFromConfig(S3Error): ...


# --- of the IAM API
class NoSuchEntity(S3Error): ...


class EntityAlreadyExists(S3Error): ...


class DeleteConflict(S3Error): ...


class LimitExceeded(S3Error): ...


class ConcurrentModification(S3Error): ...


class MalformedPolicyDocument(S3Error): ...


class ValidationError(S3Error): ...


class InvalidAction(S3Error): ...


class InvalidClientTokenId(S3Error): ...


class MissingAuthenticationToken(S3Error): ...


# --- for operators
class OperatingError(RucketError):
    """Something an operator has to mend; the message says what to do."""


class ConfigurationError(OperatingError):
    """A setting is unknown, malformed or unsafe. The process exits with code 2."""


class DataDirectoryError(OperatingError):
    """The data directory is in use, not ours, or not writable."""


class CorruptionError(OperatingError):
    """Bytes read back aren't the bytes written: nothing of them may be served."""

    def __init__(self, what: str, detail: str) -> None:
        super().__init__(f"{what} is corrupt: {detail}")
        self.what = what
        self.detail = detail


class CorruptRowError(CorruptionError):
    """A row of the index isn't what was written; the rows after it can still be read.

    Args:
        key: the row's key, as far as it can be trusted.
    """

    def __init__(self, table: str, key: bytes, detail: str) -> None:
        super().__init__(f"a row of {table}", detail)
        self.key = key


class UnknownFormatError(OperatingError):
    """A newer Rucket wrote a file or message: it has something this one doesn't know."""

    def __init__(self, what: str, found: int, known: int, number: str = "format_version") -> None:
        super().__init__(
            f"{what}: a newer Rucket wrote it ({number} {found}; this one knows up to {known}): "
            "use the newer one"
        )
        self.found = found
        self.known = known


class OutdatedFormatError(UnknownFormatError):
    """An older Rucket wrote a file or message, in a format that isn't read any more.

    Args:
        oldest: the first one that is read here.
    """

    def __init__(self, what: str, found: int, oldest: int) -> None:
        OperatingError.__init__(
            self,
            f"{what}: an older Rucket wrote it (format_version {found}; this one reads them from "
            f"{oldest} on): use one of its time",
        )
        self.found = found
        self.known = oldest


class LogPositionLostError(OperatingError):
    """The next entry for a consumer of the log is no longer there.

    Args:
        after: the last record it has read.
        first_sequence_number: of the oldest record that it can still read.
    """

    def __init__(self, after: int, first_sequence_number: int) -> None:
        super().__init__(
            f"the record after {after} can't be read any more; the first that can is "
            f"{first_sequence_number}"
        )
        self.after = after
        self.first_sequence_number = first_sequence_number


class DeliveryFailedError(OperatingError):
    """A receiver of events didn't take them, or it isn't known whether it did."""


class BackupTargetError(OperatingError):
    """Where backups go doesn't answer, refuses, or isn't fit for them."""


class EncryptionKeyError(OperatingError):
    """Stored data is encrypted under a master key that isn't configured.

    Args:
        key_id: of the master key, hexadecimal digits.
    """

    def __init__(self, key_id: str) -> None:
        super().__init__(
            f"master key {key_id} is needed to read what is stored, and isn't configured: "
            "add it to storage.encryption.key_file or storage.encryption.previous_keys"
        )
        self.key_id = key_id


class KeyServiceUnavailableError(OperatingError):
    """The key service of SSE-KMS doesn't answer, or can't. What isn't under its keys goes on."""


class StorageFullError(OperatingError):
    """No space is left; reads go on, writes are refused until space returns."""


_EXHAUSTED = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EINTR})


class DeviceError(OperatingError):
    """A device failed a read, a write or a sync."""

    @property
    def is_exhaustion(self) -> bool:
        """Whether the process, or the whole system, had no descriptor or memory left for it: that
        passes, and says nothing about the device.
        """
        return isinstance(self.__cause__, OSError) and self.__cause__.errno in _EXHAUSTED


class DeviceUnavailableError(DeviceError):
    """A device that blobs are on is lost, or no device takes any; what needs none goes on."""


class DeviceHangsError(DeviceUnavailableError):
    """A device hasn't answered for long, so that it wasn't even asked."""


class WriteQuorumError(DeviceUnavailableError):
    """Too few nodes take the replicas or fragments of a blob. Nothing of it is kept.

    Args:
        needed_count: nodes that have to take it.
        node_count: nodes that it belongs on.
    """

    def __init__(self, needed_count: int, node_count: int) -> None:
        super().__init__(f"Fewer than {needed_count} of {node_count} nodes can take this write")


class OverloadedError(OperatingError):
    """More commands wait than may wait. This one wasn't taken; the client tries again later."""


class MajorityLostError(OperatingError):
    """A majority of the cluster's voters can't be reached. Nothing happened."""


class RegionUnreachableError(OperatingError):
    """Another region that holds the same objects doesn't answer. What it is to get is kept."""


class RegionRefusesError(OperatingError):
    """Another region answers, but doesn't take what it is told; the message has its reason."""


class LogFailedError(OperatingError):
    """The log could not be made durable. What it holds is unknown until it is read again:
    the node stops and recovers.
    """


class CommitUnknownError(OperatingError):
    """The node went away before it answered: the command may or may not have been committed."""
