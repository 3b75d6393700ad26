"""Creates the boto3 clients of all test suites."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.server import ROOT, Credentials, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_boto3_s3 import S3Client

    from tests.support.target import Target


SINGLE_ATTEMPT = Config(
    s3={"addressing_style": "path"},
    retries={"total_max_attempts": 1},
    max_pool_connections=16,
    signature_version="s3v4",  # which presigned URLs don't have by default
)


def s3_client(
    target: Target, credentials: Credentials, config: Config = SINGLE_ATTEMPT
) -> S3Client:
    """A boto3 client of a user."""
    return boto3.client(
        "s3",
        endpoint_url=target.endpoint,
        region_name=target.region,
        aws_access_key_id=credentials.access_key,
        aws_secret_access_key=credentials.secret_key,
        config=config,
    )


def remove_bucket(s3: S3Client, bucket: str) -> None:
    """Removes a bucket and all versions in it; one that isn't there is fine."""
    try:
        for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
            for listed in page.get("Versions", []) + page.get("DeleteMarkers", []):
                s3.delete_object(
                    Bucket=bucket,
                    Key=listed["Key"],
                    VersionId=listed["VersionId"],
                    BypassGovernanceRetention=True,
                )
        s3.delete_bucket(Bucket=bucket)
    except s3.exceptions.NoSuchBucket:
        return


def client_of(server: RucketProcess, attempts: int = 5) -> Any:
    """An S3 client of a server."""
    return boto3.client(
        "s3",
        endpoint_url=server.endpoint,
        aws_access_key_id=ROOT.access_key,
        aws_secret_access_key=ROOT.secret_key,
        region_name="us-east-1",
        config=Config(retries={"total_max_attempts": attempts, "mode": "standard"}),
    )


def code_of(call: Callable[..., Any], **arguments: Any) -> str:
    """Return the error code of a request, or ``ok``."""
    try:
        call(**arguments)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "ok"


def regional_client(server: RucketProcess, region: str) -> Any:
    """An S3 client."""
    return boto3.client(
        "s3",
        endpoint_url=server.endpoint,
        aws_access_key_id=ROOT.access_key,
        aws_secret_access_key=ROOT.secret_key,
        region_name=region,
        config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}),
    )
