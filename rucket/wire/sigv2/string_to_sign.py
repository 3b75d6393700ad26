"""Builds the string to sign for Signature Version 2.

::

    method
    Content-MD5
    Content-Type
    date                empty if x-amz-date is signed, or the expiry time of a presigned URL
    x-amz-name:value    a line for each header, sorted
    resource            /bucket/key?subresources

The body, the host and all other headers and parameters are unsigned. The path is signed as it
appears in the request line, and parameter values are decoded before they are signed. All strings
are latin-1, with one character per request byte, and are encoded only once. Source: S3 User Guide,
"Signing and authenticating REST requests" (RESTAuthentication), "Constructing the
CanonicalizedResource element".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.wire.http.percent_encoding import decoded_parameters

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.sigv4.canonical_request import SignedRequest

WHITESPACE = " \t"
"""The whitespace that is stripped from header values before signing."""


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


SIGNED_PARAMETERS = _words(
    """
    accelerate acl analytics cors defaultObjectAcl delete inventory lifecycle location logging
    metrics notification object-lock partNumber policy replication requestPayment restore select
    select-type storageClass tagging torrent uploadId uploads versionId versioning versions website
    response-cache-control response-content-disposition response-content-encoding
    response-content-language response-content-type response-expires
    """
)
"""The signed query parameters: those in the S3 User Guide, plus others that clients sign."""

URL_SIGNED_PARAMETERS = SIGNED_PARAMETERS | _words(
    """
    Action abac annotation annotationName append attributes encryption events intelligent-tiering
    legal-hold max-directory-buckets metadata metadataAnnotationTable metadataConfiguration
    metadataInventoryTable metadataJournalTable metadataTable ownershipControls policyStatus
    x-rucket-import x-rucket-import-changes x-rucket-import-upload x-rucket-import-versions
    lambdaArn publicAccessBlock renameObject retention session
    x-rucket-clone x-rucket-conflict x-rucket-move x-rucket-restore
    notification-targets x-rucket-empty x-rucket-metadata x-rucket-revert x-rucket-share
    x-rucket-usage
    """
)
"""The parameters that must be signed in a URL, so that its recipient cannot change the operation.

The subresources added here are newer than Signature Version 2, so clients do not sign them. Rucket
tolerates this with header authentication, because the key's owner sends the request. A presigned
URL, however, may be used by someone else.
"""


def strings_to_sign(
    request: SignedRequest, date: str, bucket_of_host: str, signed_parameters: frozenset[str]
) -> list[str]:
    """Returns the string to sign in each variant that clients produce.

    Args:
        date: the date line.
        bucket_of_host: the bucket of a virtual-hosted request. Empty for path style.
        signed_parameters: the decoded names of the parameters that are part of the resource.

    Returns:
        Up to four strings, each of which identifies only this request. The first string uses
        the path and parameters exactly as they were sent.
    """
    headers = request.headers
    before_resource = (
        f"{request.method}\n"
        f"{headers.get('content-md5', '').strip(WHITESPACE)}\n"
        f"{headers.get('content-type', '').strip(WHITESPACE)}\n"
        f"{date}\n"
        f"{_amz_headers(headers)}"
    )
    return [
        f"{before_resource}{path}{subresources}"
        for path in _paths(request.raw_path.decode("latin-1"), bucket_of_host)
        for subresources in _subresources(request.raw_query, signed_parameters)
    ]


def _amz_headers(headers: Mapping[str, str]) -> str:
    names = sorted([name for name in headers if name.startswith("x-amz-")])
    return "".join([f"{name}:{headers[name].strip(WHITESPACE)}\n" for name in names])


def _paths(path: str, bucket_of_host: str) -> list[str]:
    """Returns the paths that a client may have signed.

    For a bucket, the path is returned both with and without a trailing slash.

    botocore signs ``/bucket/`` but sends ``/bucket``. Other clients sign the path that they send.
    """
    if bucket_of_host:
        path = f"/{bucket_of_host}{path}"
    bucket = path[1:].removesuffix("/")
    if not bucket or "/" in bucket:
        return [path]
    return [path, path.removesuffix("/") if path.endswith("/") else f"{path}/"]


def _subresources(raw_query: bytes, signed_parameters: frozenset[str]) -> list[str]:
    """Returns ``?name=value&name``, plus a variant without ``=`` if there are empty values.

    Go clients sign ``acl`` but send ``acl=``.
    """
    signed = [
        (name, value) for name, value in decoded_parameters(raw_query) if name in signed_parameters
    ]
    if not signed:
        return [""]
    signed.sort(key=lambda parameter: parameter[0])
    as_sent = "&".join([name if value is None else f"{name}={value}" for name, value in signed])
    if all(value != "" for _, value in signed):
        return [f"?{as_sent}"]
    without_equals = "&".join([f"{name}={value}" if value else name for name, value in signed])
    return [f"?{as_sent}", f"?{without_equals}"]
