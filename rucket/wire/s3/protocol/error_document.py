"""Maps each error to its HTTP status and standard message, and renders S3 error documents.

A test checks that the table covers every ``S3Error``. Source: S3 API Reference, "Error responses".
"""

from __future__ import annotations

from rucket.model import errors
from rucket.wire.http.timestamps import format_http_date
from rucket.wire.xml.escaping import escape

_MESSAGES: dict[int, dict[type[errors.S3Error], str]] = {
    400: {
        errors.AccessControlListNotSupported: "The bucket does not allow ACLs",
        errors.AuthorizationHeaderMalformed: "The authorization header you provided is invalid.",
        errors.AuthorizationQueryParametersError: (
            "The authorization query parameters that you provided are not valid."
        ),
        errors.BadDigest: (
            "The Content-MD5 or checksum value that you specified did not match what the server "
            "received."
        ),
        errors.BadRequest: "Bad Request",
        errors.EntityTooLarge: "Your proposed upload exceeds the maximum allowed size",
        errors.EntityTooSmall: "Your proposed upload is smaller than the minimum allowed size",
        errors.ExpiredToken: "The provided token has expired.",
        errors.ExpiredTokenException: "The web identity token has expired.",
        errors.IDPCommunicationError: "The identity provider cannot be reached.",
        errors.IllegalLocationConstraintException: (
            "The specified location constraint is incompatible for the region specific endpoint "
            "this request was sent to."
        ),
        errors.IllegalVersioningConfigurationException: "The Versioning element must be specified",
        errors.IncompleteBody: (
            "You did not provide the number of bytes specified by the Content-Length HTTP header"
        ),
        errors.InvalidAction: "The operation is not supported.",
        errors.InvalidArgument: "Invalid Argument",
        errors.InvalidBucketAclWithObjectOwnership: (
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting"
        ),
        errors.InvalidBucketName: "The specified bucket is not valid.",
        errors.InvalidBucketNamespace: "The bucket name does not fit the requested namespace.",
        errors.InvalidBucketOwnerAWSAccountID: (
            "The value of the expected bucket owner parameter must be an AWS Account ID"
        ),
        errors.InvalidDigest: "The Content-MD5 you specified was invalid.",
        errors.InvalidEncryptionAlgorithmError: (
            "The Encryption request you specified is not valid. Supported value: AES256."
        ),
        errors.InvalidIdentityToken: "The web identity token is not valid.",
        errors.InvalidInput: "A parameter has a value that is not allowed.",
        errors.InvalidPart: (
            "One or more of the specified parts could not be found.  The part may not have been "
            "uploaded, or the specified entity tag may not match the part's entity tag."
        ),
        errors.InvalidPartOrder: (
            "The list of parts was not in ascending order. Parts must be ordered by part number."
        ),
        errors.InvalidPolicyDocument: (
            "The content of the form does not meet the conditions specified in the policy document."
        ),
        errors.InvalidRedirectLocation: (
            "The website redirect location must have a prefix of 'http://' or 'https://' or '/'."
        ),
        errors.InvalidRequest: "Invalid Request",
        errors.InvalidRetentionPeriod: "The retention period must be a positive integer value",
        errors.InvalidStorageClass: "The storage class you specified is not valid",
        errors.InvalidTag: "The tag provided was not a valid tag.",
        errors.InvalidTargetBucketForLogging: (
            "The target bucket for logging does not exist or is not owned by you"
        ),
        errors.InvalidToken: "The provided token is malformed or otherwise invalid.",
        errors.InvalidURI: "Couldn't parse the specified URI.",
        errors.KMSNotFoundException: "The specified key does not exist.",
        errors.KeyTooLongError: "Your key is too long",
        errors.MalformedACLError: (
            "The XML you provided was not well-formed or did not validate against our published "
            "schema"
        ),
        errors.MalformedPOSTRequest: (
            "The body of your POST request is not well-formed multipart/form-data."
        ),
        errors.MalformedPolicy: "Policy has invalid format",
        errors.MalformedPolicyDocument: "The policy document is malformed.",
        errors.MalformedXML: (
            "The XML you provided was not well-formed or did not validate against our published "
            "schema"
        ),
        errors.MaxMessageLengthExceeded: "Your request was too large.",
        errors.MaxPostPreDataLengthExceededError: (
            "Your POST request fields preceding the upload file were too large."
        ),
        errors.MetadataTooLarge: "Your metadata headers exceed the maximum allowed metadata size",
        errors.MissingSecurityHeader: "Your request was missing a required header",
        errors.RequestTimeout: (
            "Your socket connection to the server was not read from or written to within the "
            "timeout period."
        ),
        errors.UnresolvableGrantByEmailAddress: (
            "The email address you provided does not match any account on record."
        ),
        errors.PackedPolicyTooLarge: "The session policies and tags are too large.",
        errors.ValidationError: "A parameter is missing or has an invalid value.",
        errors.XAmzContentSHA256Mismatch: (
            "The provided 'x-amz-content-sha256' header does not match what was computed."
        ),
    },
    403: {
        errors.AccessDenied: "Access Denied",
        errors.AccessForbidden: "Access Forbidden",
        errors.InvalidAccessKeyId: (
            "The AWS Access Key Id you provided does not exist in our records."
        ),
        errors.InvalidClientTokenId: "The security token included in the request is invalid.",
        errors.InvalidObjectState: "The operation is not valid for the object's storage class",
        errors.MissingAuthenticationToken: "The request must be signed.",
        errors.QuotaExceeded: "The request would exceed the quota of the bucket.",
        errors.RequestTimeTooSkewed: (
            "The difference between the request time and the current time is too large."
        ),
        errors.SignatureDoesNotMatch: (
            "The request signature we calculated does not match the signature you provided. Check "
            "your key and signing method."
        ),
    },
    404: {
        errors.NoSuchAccessKey: "The user has no such access key.",
        errors.NoSuchBucket: "The specified bucket does not exist",
        errors.NoSuchBucketPolicy: "The bucket policy does not exist",
        errors.NoSuchCORSConfiguration: "The CORS configuration does not exist",
        errors.NoSuchConfiguration: "The specified configuration does not exist.",
        errors.NoSuchEntity: "There is no such entity.",
        errors.NoSuchKey: "The specified key does not exist.",
        errors.NoSuchLifecycleConfiguration: "The lifecycle configuration does not exist",
        errors.NoSuchNode: "The cluster has no such node.",
        errors.NoSuchObjectLockConfiguration: (
            "The specified object does not have a ObjectLock configuration"
        ),
        errors.NoSuchPublicAccessBlockConfiguration: (
            "The public access block configuration was not found"
        ),
        errors.NoSuchTagSet: "The TagSet does not exist",
        errors.NoSuchUpload: (
            "The specified upload does not exist. The upload ID may be invalid, or the upload may "
            "have been aborted or completed."
        ),
        errors.NoSuchUser: "There is no such user.",
        errors.NoSuchVersion: "The specified version does not exist.",
        errors.NoSuchWebsiteConfiguration: (
            "The specified bucket does not have a website configuration"
        ),
        errors.ObjectLockConfigurationNotFoundError: (
            "Object Lock configuration does not exist for this bucket"
        ),
        errors.OwnershipControlsNotFoundError: "The bucket ownership controls were not found",
        errors.ReplicationConfigurationNotFoundError: "The replication configuration was not found",
        errors.ServerSideEncryptionConfigurationNotFoundError: (
            "The server side encryption configuration was not found"
        ),
    },
    405: {
        errors.MethodNotAllowed: "The specified method is not allowed against this resource.",
    },
    409: {
        errors.BucketAlreadyExists: (
            "The requested bucket name is not available. The bucket namespace is shared by all "
            "users of the system. Please select a different name and try again."
        ),
        errors.BucketAlreadyOwnedByYou: (
            "Your previous request to create the named bucket succeeded and you already own it."
        ),
        errors.BucketNotEmpty: "The bucket you tried to delete is not empty",
        errors.ConcurrentModification: "The user is being modified by another request. Try again.",
        errors.ConditionalRequestConflict: (
            "A conflicting operation occurred. If using PutObject you can retry the request. If "
            "using multipart upload you should initiate another CreateMultipartUpload request and "
            "re-upload each part."
        ),
        errors.DeleteConflict: "The user still has access keys or policies. Remove them first.",
        errors.EntityAlreadyExists: "The entity already exists.",
        errors.InvalidBucketState: "The request is not valid with the current state of the bucket.",
        errors.LimitExceeded: "The limit for this kind of entity has been reached.",
        errors.OperationAborted: (
            "A conflicting conditional operation is currently in progress against this resource. "
            "Please try again."
        ),
        errors.RegionNeedsNode: "The cluster cannot operate without this node.",
        errors.RestoreAlreadyInProgress: "Object restore is already in progress",
        errors.UserAlreadyExists: (
            "The name, canonical ID, email address or access key belongs to another user."
        ),
        errors.UserFromConfig: "The user is defined in the configuration. Change it there.",
        errors.UserOwnsBuckets: "The user owns buckets and can't be deleted.",
    },
    411: {
        errors.MissingContentLength: "You must provide the Content-Length HTTP header.",
    },
    412: {
        errors.DryRunOperation: "The request is allowed, but DryRun is set, so nothing changed.",
        errors.PreconditionFailed: "At least one of the pre-conditions you specified did not hold",
    },
    416: {
        errors.InvalidPartNumber: "The requested partnumber is not satisfiable",
        errors.InvalidRange: "The requested range is not satisfiable",
    },
    500: {
        errors.InternalError: "We encountered an internal error. Please try again.",
    },
    501: {
        errors.OperationNotImplemented: (
            "A header you provided implies functionality that is not implemented"
        ),
    },
    503: {
        errors.ServiceUnavailable: "Service is unable to handle request.",
        errors.SlowDown: "Please reduce your request rate.",
    },
}
"""The standard message of each error, grouped by HTTP status."""

_TABLE = {
    error: (status, message)
    for status, messages in _MESSAGES.items()
    for error, message in messages.items()
}


def status_of(error: errors.S3Error) -> int:
    """Returns the HTTP status of an error."""
    return _TABLE[type(error)][0]


def message_of(error: errors.S3Error) -> str:
    """Returns the error's own message, or the standard message for its code."""
    return error.message or _TABLE[type(error)][1]


def marker_headers(error: errors.S3Error) -> list[tuple[str, str]]:
    """Returns the headers that describe a delete marker found in place of the object."""
    if error.delete_marker_id is None:
        return []
    headers = [("x-amz-delete-marker", "true"), ("x-amz-version-id", error.delete_marker_id)]
    if isinstance(error, errors.MethodNotAllowed):
        headers.append(("allow", "DELETE"))
    if error.delete_marker_ms is not None:
        headers.append(("last-modified", format_http_date(error.delete_marker_ms)))
    return headers


def render(error: errors.S3Error, resource: str, request_id: str, host_id: str) -> bytes:
    """Renders the error document. Responses to HEAD omit it.

    Args:
        resource: the decoded path of the request.
    """
    details = "".join(f"<{name}>{escape(value)}</{name}>" for name, value in error.details.items())
    return (
        '<?xml version="1.0" encoding="UTF-8"?>\n'
        f"<Error><Code>{error.code}</Code><Message>{escape(message_of(error))}</Message>{details}"
        f"<Resource>{escape(resource)}</Resource><RequestId>{escape(request_id)}</RequestId>"
        f"<HostId>{escape(host_id)}</HostId></Error>"
    ).encode("utf-8", "xmlcharrefreplace")
