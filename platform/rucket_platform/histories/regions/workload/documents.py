"""Builds the requests and policies that several stories use, and parses responses."""

from __future__ import annotations

import base64
import hashlib
import json
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlencode

from rucket_platform.histories.regions.workload.sites import Request

if TYPE_CHECKING:
    from collections.abc import Mapping

WRITE_HEADER: Final = "x-amz-meta-write"
"""Holds the ID of the request that created a version. The data has the ID of its upload."""


def s3(
    method: str, target: str, body: str | bytes = b"", headers: Mapping[str, str] | None = None
) -> Request:
    """Returns an S3 request with the checksum that some operations require."""
    data = body.encode() if isinstance(body, str) else body
    digest = hashlib.md5(data, usedforsecurity=False).digest()
    checksum = {"content-md5": base64.b64encode(digest).decode()} if data else {}
    return Request(method, target, data, {**(headers or {}), **checksum})


def iam(action: str, parameters: Mapping[str, str]) -> Request:
    """Returns an IAM request."""
    body = urlencode({"Action": action, "Version": "2010-05-08", **parameters}).encode()
    return Request("POST", "/", body, {"content-type": "application/x-www-form-urlencoded"}, "iam")


def sts(action: str, parameters: Mapping[str, str]) -> Request:
    """Returns an STS request."""
    return replace(iam(action, {"Version": "2011-06-15", **parameters}), service="sts")


def minio(operation: str, parameters: Mapping[str, str], body: str = "") -> Request:
    """Returns a request to MinIO's admin API."""
    query = urlencode(parameters, quote_via=quote)
    return Request("PUT", f"/minio/admin/v3/{operation}{'?' * bool(query)}{query}", body.encode())


def admin(method: str, target: str, document: Mapping[str, object] | None = None) -> Request:
    """Returns a request to Rucket's admin API."""
    return Request(method, target, b"" if document is None else json.dumps(document).encode())


def reading(bucket: str, *prefixes: str, **elements: object) -> dict[str, object]:
    """Returns a policy statement that allows reading some prefixes, unless `elements` differ."""
    resources = [f"arn:aws:s3:::{bucket}/{prefix}*" for prefix in prefixes]
    return {"Effect": "Allow", "Action": "s3:GetObject", "Resource": resources, **elements}


def policy(value: str, *statements: Mapping[str, object]) -> str:
    """Returns a policy whose ID is the value that the checker knows it by."""
    return json.dumps({"Version": "2012-10-17", "Id": value, "Statement": statements})


def lifecycle(value: str, prefix: str) -> str:
    """Returns a rule that expires the objects under a prefix as soon as it runs."""
    return (
        f"<LifecycleConfiguration><Rule><ID>{value}</ID><Status>Enabled</Status>"
        f"<Filter><Prefix>{prefix}</Prefix></Filter>"
        "<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>"
    )


def tagging(value: str) -> str:
    """Returns a set with one tag."""
    return f"<Tagging><TagSet><Tag><Key>mark</Key><Value>{value}</Value></Tag></TagSet></Tagging>"


def elements(document: str, name: str) -> list[str]:
    """Returns the content of each XML element with a name."""
    return re.findall(f"<{name}>(.*?)</{name}>", document, re.DOTALL)


def element(document: str, name: str) -> str:
    """Returns the content of the first XML element with a name, or an empty string."""
    return next(iter(elements(document, name)), "")


def plain_etag(text: str) -> str:
    """Removes the quotes from an ETag, in any of their encodings."""
    return re.sub(r'"|&quot;|&#34;', "", text)


def version_id(text: str) -> str:
    """Returns a version ID, or an empty string for the null version."""
    return "" if text == "null" else text
