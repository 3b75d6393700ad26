"""The hierarchy of errors that Rucket raises deliberately.

::

    RucketError
    ├── S3Error                  returned to the client, with a class per S3 error code
    │   ├── AccessDenied, NoSuchKey, …
    │   └── …
    └── OperatingError           needs the operator, and the message explains the fix
        ├── ConfigurationError   a setting is invalid
        ├── DataDirectoryError   the data directory is unusable
        ├── CorruptionError      stored data is corrupt
        │   └── CorruptRowError  an index row with a known key is corrupt
        ├── UnknownFormatError   a newer release wrote the data
        │   └── OutdatedFormatError  the format is no longer supported
        ├── LogPositionLostError a consumer's next log record has been discarded
        ├── DeliveryFailedError  events were not delivered
        ├── BackupTargetError    the backup target is unreachable or unusable
        ├── EncryptionKeyError   a required master key is not configured
        ├── KeyServiceUnavailableError  the KMS is unavailable (clients can retry)
        ├── StorageFullError     a device is out of space
        ├── DeviceError          a read or write failed
        │   └── DeviceUnavailableError   no usable device (clients can retry)
        │       ├── DeviceForgottenError the device was declared permanently lost
        │       ├── DeviceHungError      the device is unresponsive, so no I/O was attempted
        │       └── WriteQuorumError     too few nodes accepted a blob
        ├── OverloadedError      a queue is full and the request was not executed
        ├── LogFailedError       the log could not be made durable, so the node must stop
        └── CommitUnknownError   the command may or may not have been committed

An ``S3Error`` is independent of HTTP. ``rucket.wire.s3.protocol.error_document`` maps each class to
a status code and a message. Source: S3 API Reference, "Error responses".
"""

from __future__ import annotations

import errno
from typing import ClassVar


class RucketError(Exception):
    """Base class of all errors that Rucket raises deliberately."""


_S3_ERRORS: dict[str, type[S3Error]] = {}


def s3_error_by_code(code: str) -> type[S3Error]:
    """Returns the class for an S3 error code. Raises KeyError for an unknown code."""
    return _S3_ERRORS[code]


class S3Error(RucketError):
    """An error that is returned to the client as an S3 error document.

    Args:
        message: a more specific replacement for the code's standard message.
        details: extra elements of the error document, by their S3 names (``BucketName``, ``Key``,
            ``ArgumentName`` …).

    Attributes:
        delete_marker_id: the version ID of the delete marker found in place of the requested
            object.
        delete_marker_ms: the marker's creation time, or None if S3 omits it from the response.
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


class InvalidBucketNamespace(S3Error): ...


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
    """The KMS key does not exist."""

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


class OperationAborted(S3Error): ...


class OperationNotImplemented(S3Error):
    """S3's ``NotImplemented``, under a name that doesn't shadow the builtin."""

    code = "NotImplemented"


class PreconditionFailed(S3Error): ...


class QuotaExceeded(S3Error): ...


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


# --- Admin API errors
class NoSuchNode(S3Error): ...


class RegionNeedsNode(S3Error): ...


class NoSuchUser(S3Error): ...


class NoSuchAccessKey(S3Error): ...


class UserAlreadyExists(S3Error): ...


class UserOwnsBuckets(S3Error): ...


class UserFromConfig(S3Error): ...


# --- IAM API errors
class NoSuchEntity(S3Error): ...


class EntityAlreadyExists(S3Error): ...


class DeleteConflict(S3Error): ...


class DryRunOperation(S3Error): ...


class LimitExceeded(S3Error): ...


class ConcurrentModification(S3Error): ...


class MalformedPolicyDocument(S3Error): ...


class ValidationError(S3Error): ...


class InvalidInput(S3Error): ...


class InvalidAction(S3Error): ...


class InvalidClientTokenId(S3Error): ...


class MissingAuthenticationToken(S3Error): ...


class ExpiredToken(S3Error): ...


class ExpiredTokenException(S3Error): ...


class IDPCommunicationError(S3Error): ...


class InvalidIdentityToken(S3Error): ...


class PackedPolicyTooLarge(S3Error): ...


# --- Operator errors
class OperatingError(RucketError):
    """A problem that an operator must fix. The message explains how."""


class ConfigurationError(OperatingError):
    """A setting is unknown, malformed or unsafe. The process exits with code 2."""


class DataDirectoryError(OperatingError):
    """The data directory is in use, is not a Rucket data directory, or is not writable."""


class CorruptionError(OperatingError):
    """Data read from storage differs from the data written and must not be served."""

    def __init__(self, subject: str, detail: str) -> None:
        super().__init__(f"{subject} is corrupt: {detail}")
        self.subject = subject
        self.detail = detail


class MissingBlobError(CorruptionError):
    """An object references a blob that does not exist.

    Args:
        cause: The blob store's error, which identifies the blob.
    """

    def __init__(self, subject: str, cause: Exception) -> None:
        super().__init__(
            subject,
            f"some of the object's data is missing ({cause}). If the error persists, upload "
            "the object again or restore it from a backup",
        )


class CorruptRowError(CorruptionError):
    """An index row is corrupt. Subsequent rows can still be read.

    Args:
        key: the row's key, which may itself be corrupt.
    """

    def __init__(self, table: str, key: bytes, detail: str) -> None:
        super().__init__(f"a row of {table}", detail)
        self.key = key


class UnknownFormatError(OperatingError):
    """A newer release wrote a file or message in a format that this release cannot read."""

    def __init__(
        self, subject: str, found: int, known: int, field_name: str = "format_version"
    ) -> None:
        # The deployment tool recognizes this error by the words "a newer Rucket wrote it".
        super().__init__(
            f"cannot read {subject}, because a newer Rucket wrote it. It has "
            f"{field_name} {found}, but this release supports only values up to {known}. Use the "
            "newer release"
        )
        self.found = found
        self.known = known


class OutdatedFormatError(UnknownFormatError):
    """A file or message was written by an older release in a format that is no longer supported.

    Args:
        oldest: the oldest format version that this release reads.
    """

    def __init__(self, subject: str, found: int, oldest: int) -> None:
        OperatingError.__init__(
            self,
            f"cannot read {subject}, because an older Rucket wrote it (format_version {found}, but "
            f"this release requires at least {oldest}). Use the release that wrote it",
        )
        self.found = found
        self.known = oldest


class LogPositionLostError(OperatingError):
    """A log consumer cannot continue because its next record has been discarded.

    Args:
        after: the last record that the consumer has read.
        first_sequence_number: the oldest record that is still available.
    """

    def __init__(self, after: int, first_sequence_number: int) -> None:
        super().__init__(
            f"cannot continue reading the log after record {after}, because records are missing. "
            f"The oldest available record is {first_sequence_number}"
        )
        self.after = after
        self.first_sequence_number = first_sequence_number


class DeliveryFailedError(OperatingError):
    """An event receiver rejected a delivery, or the outcome of the delivery is unknown."""


class MessageRejectedError(DeliveryFailedError):
    """An event receiver is up, and has rejected the content of a message."""


class BackupTargetError(OperatingError):
    """The backup target is unreachable, rejects requests, or is unsuitable for backups."""


class EncryptionKeyError(OperatingError):
    """Stored data is encrypted with a master key that is not configured on this server.

    Args:
        key_id: the ID of the master key, in hexadecimal.
    """

    def __init__(self, key_id: str) -> None:
        super().__init__(
            f"stored data is encrypted with master key {key_id}, which is not configured: add it "
            "to storage.encryption.key_file or storage.encryption.previous_keys"
        )
        self.key_id = key_id


class KeyServiceUnavailableError(OperatingError):
    """The KMS is unreachable or failing. Requests that do not need KMS keys are unaffected."""


class StorageFullError(OperatingError):
    """A device is out of space. Reads continue, and writes fail until space is freed."""


class PinnedIndexError(StorageFullError):
    """A reader's snapshot has made the index grow to its limit. Writes resume when it ends."""


_EXHAUSTED = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EINTR})


class DeviceError(OperatingError):
    """A device failed a read, a write or a sync."""

    @property
    def is_exhaustion(self) -> bool:
        """Whether the process or system ran out of file descriptors or memory.

        This is a transient error and does not indicate a device fault.
        """
        return isinstance(self.__cause__, OSError) and self.__cause__.errno in _EXHAUSTED

    @property
    def is_inconclusive(self) -> bool:
        """Whether the error says nothing about the state of the device or its data.

        Such an error must never be reported as damage, or lead to a repair or a deletion.
        """
        return self.is_exhaustion or isinstance(self, FilePermissionError)


CHOWN_ADVICE = (
    "Use `chown -R` to give the server's user ownership of the whole data directory and of every "
    "device"
)


class FilePermissionError(DeviceError):
    """This user may not access a file or directory. The device and the data may be intact."""


class DeviceUnavailableError(DeviceError):
    """A blob device is lost, or no device accepts blobs. Other requests are unaffected."""


class DeviceForgottenError(DeviceUnavailableError):
    """A blob was on a device that an operator has declared permanently lost."""


class ClusterRequiredError(DeviceUnavailableError):
    """A blob is erasure-coded, so it cannot be read without the other nodes of its cluster."""


class DeviceHungError(DeviceUnavailableError):
    """A device has been unresponsive for a long time, so the operation was not attempted."""


class NoFreeDiskError(DeviceUnavailableError):
    """Each disk that could store a fragment already has another fragment of the same blob."""


class WriteQuorumError(DeviceUnavailableError):
    """Too few nodes accepted the replicas or fragments of a blob. The blob is discarded.

    Args:
        needed_count: the write quorum.
        node_count: the number of nodes that should store the blob.
        lacks_space: whether some of those nodes are too full for the blob.
    """

    def __init__(self, needed_count: int, node_count: int, *, lacks_space: bool = False) -> None:
        cause = ", because there is not enough free space" if lacks_space else ""
        super().__init__(
            f"Fewer than {needed_count} of {node_count} nodes can accept this write{cause}"
        )


class OverloadedError(OperatingError):
    """Too many commands are queued. The command was not accepted, and the client should retry."""


class MajorityLostError(OperatingError):
    """A majority of the cluster's voters is unreachable. The operation had no effect."""


class RegionUnreachableError(OperatingError):
    """A peer region is unreachable. Changes for that region are retained."""


class RegionRejectedError(OperatingError):
    """A peer region rejected a request. The message contains the region's reason."""


class RegionOutdatedError(RegionRejectedError):
    """A peer region is refused until its upgrade. The changes of both regions are retained."""

    def __init__(self, message: str, cluster_version: int) -> None:
        super().__init__(message)
        self.cluster_version = cluster_version


class LogFailedError(OperatingError):
    """The log could not be made durable.

    Its contents are unknown until it is read again, so the node stops and recovers.
    """


class CommitUnknownError(OperatingError):
    """The node did not respond, so the command may or may not have been committed."""
