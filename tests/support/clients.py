"""Creates boto3 clients for the servers under test."""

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


def boto_client(
    server: RucketProcess | Target, service: str, credentials: Credentials = ROOT, **options: Any
) -> Any:
    """Returns a client of the server. `options` override the arguments of `boto3.client`."""
    defaults = {
        "endpoint_url": server.endpoint,
        "region_name": server.region,
        "aws_access_key_id": credentials.access_key,
        "aws_secret_access_key": credentials.secret_key,
    }
    return boto3.client(service, **defaults | options)


def s3_client(
    target: RucketProcess | Target, credentials: Credentials, config: Config = SINGLE_ATTEMPT
) -> S3Client:
    """Returns a user's S3 client, which by default never retries."""
    return boto_client(target, "s3", credentials, config=config)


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
    """Returns the root user's S3 client, which retries as an application would."""
    return boto_client(
        server,
        "s3",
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
    """Returns the root user's S3 client, which signs for `region` and never retries."""
    return boto_client(
        server,
        "s3",
        region_name=region,
        config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}),
    )
