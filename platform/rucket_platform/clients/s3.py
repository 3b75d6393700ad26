"""Creates boto3 S3 clients and manages the buckets of a region."""

from __future__ import annotations

from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, Self

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.clients.boto_session import shared_session
from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.clients.emptying import delete_current_objects, empty_bucket
from rucket_platform.clients.listings import IncompleteListingError, pages_of
from rucket_platform.clients.retries import Retries
from rucket_platform.errors import ResourceRefused, ServerUnreachable
lazy from rucket_platform.clients.bucket_settings import (
    application_order,
    read_setting,
    write_setting,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from mypy_boto3_s3.client import S3Client

    from rucket_platform.clients.connection import Connection

WITHOUT_SDK_CHECKSUMS: Final = Config(
    request_checksum_calculation="when_required", response_checksum_validation="when_required"
)


def s3_client(
    connection: Connection, *, attempt_count_max: int = 5, has_sdk_checksums: bool = True
) -> S3Client:
    """Create a boto3 client that uses only the connection's proxy.

    The caller must close the client.

    Args:
        has_sdk_checksums: Whether to send and request the optional checksums that the AWS
            configuration selects. Some stores reject them.
    """
    with shared_session() as session:
        client: S3Client = session.client(
            "s3",
            endpoint_url=connection.endpoint,
            region_name=connection.s3_region,
            aws_access_key_id=connection.access_key_id,
            aws_secret_access_key=connection.secret_access_key,
            aws_session_token=connection.session_token,
            verify=ca_file_for(connection.authority),
            config=Config(
                s3={"addressing_style": "virtual" if connection.uses_virtual_hosts else "path"},
                retries={"max_attempts": attempt_count_max, "mode": "standard"},
                connect_timeout=5,
                read_timeout=30,
                proxies=connection.proxies,
            ).merge(Config() if has_sdk_checksums else WITHOUT_SDK_CHECKSUMS),
        )
    client.meta.events.register("before-call.s3.ListObjectVersions", request_amazon_format)
    client.meta.events.register("needs-retry.s3", partial(_reconnect_after_refused_upload, client))
    if connection.pacer is not None:
        # This event occurs for each attempt, and a signature must not age during the wait.
        client.meta.events.register("before-sign.s3", connection.pacer.wait)
    return client


def _reconnect_after_refused_upload(
    client: S3Client, response: Any, request_dict: dict[str, Any], **_: object
) -> None:
    """boto3 withholds the body, so a proxy such as nginx would take the next request for it."""
    is_refused = response is not None and response[0].status_code >= HTTPStatus.MULTIPLE_CHOICES
    if is_refused and "Expect" in request_dict["headers"]:
        client.close()  # Requests in progress continue, and later requests open new connections.


def retrying_client(
    connection: Connection, retries: Retries | None = None, *, has_sdk_checksums: bool = False
) -> S3Client:
    """Create the client for checking any store. It retries only what `Retries` allows."""
    client = s3_client(connection, attempt_count_max=0, has_sdk_checksums=has_sdk_checksums)
    (retries or Retries()).attach(client)
    return client


def request_amazon_format(params: dict[str, Any], **_: object) -> None:
    """Without this header, Google Cloud Storage lists generations instead of version IDs."""
    params["headers"]["x-amz-interop-list-objects-format"] = "enabled"


def bucket_location(s3_region: str) -> dict[str, Any]:
    """Return the arguments of CreateBucket for a region. In us-east-1, S3 accepts no constraint."""
    if s3_region == "us-east-1":
        return {}
    return {"CreateBucketConfiguration": {"LocationConstraint": s3_region}}


class Buckets:
    """Manages the buckets of a region. Use as a context manager to close the connections."""

    def __init__(
        self, connection: Connection, *, attempt_count_max: int = 5, retries: Retries | None = None
    ) -> None:
        self._endpoint = connection.endpoint
        self._region = connection.s3_region
        self._client = s3_client(connection, attempt_count_max=attempt_count_max)
        if retries is not None:
            retries.attach(self._client)

    @property
    def client(self) -> S3Client:
        """The client that sends the requests."""
        return self._client

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._client.close()

    def names(self) -> list[str]:
        """Return the names of the buckets that the requester owns.

        Raises:
            ResourceRefused: The server refused the request, for example because of bad credentials.
            ServerUnreachable: The region did not respond.
        """
        try:
            pages = list(pages_of(self._client, "list_buckets"))
        except ClientError as error:
            detail = error.response.get("Error", {})
            raise ResourceRefused(
                f"{detail.get('Code', _status(error))}: {detail.get('Message', '')}".rstrip(": ")
            ) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error
        return [bucket["Name"] for page in pages for bucket in page.get("Buckets", [])]

    def exists(self, bucket: str) -> bool:
        """Return whether the bucket exists.

        Raises:
            ResourceRefused: The bucket belongs to another account.
            ServerUnreachable: The region did not respond.
        """
        try:
            self._client.head_bucket(Bucket=bucket)
        except ClientError as error:
            if _status(error) == 404:
                return False
            raise self._refused(bucket, error) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error
        return True

    def has_versions(self, bucket: str, prefix: str = "") -> bool:
        """Return whether the bucket contains any version or delete marker under `prefix`."""
        pages = pages_of(
            self._client, "list_object_versions", Bucket=bucket, Prefix=prefix, MaxKeys=1
        )
        try:
            return any(page.get("Versions") or page.get("DeleteMarkers") for page in pages)
        except ClientError as error:
            raise self._refused(bucket, error) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error

    def erase_prefix(self, bucket: str, prefix: str) -> None:
        """Permanently delete all versions under a prefix."""
        assert prefix, "an empty prefix would erase the whole bucket"
        try:
            empty_bucket(self._client, bucket, prefix)
        except ClientError as error:
            raise self._refused(bucket, error) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error

    def accepts_key(self, bucket: str) -> bool:
        """Return whether a request for the bucket is authenticated, even if it is then denied."""
        try:
            next(pages_of(self._client, "list_object_versions", Bucket=bucket, MaxKeys=1))
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code")
            return code not in ("InvalidAccessKeyId", "SignatureDoesNotMatch")
        except BotoCoreError as error:
            raise self._unreachable(error) from error
        return True

    def create(self, bucket: str) -> None:
        """Create the bucket.

        Raises:
            ResourceRefused: The server refused the request, for example because the bucket exists.
            ServerUnreachable: The region did not respond.
        """
        try:
            self._client.create_bucket(Bucket=bucket, **bucket_location(self._region))
        except ClientError as error:
            raise self._refused(bucket, error) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error

    def settings(self, bucket: str, declared: Mapping[str, object]) -> dict[str, Any]:
        """Read the current value of each declared setting.

        A value that is equivalent to its declaration is returned in the declared form.

        Raises:
            ResourceRefused: The server refused a request.
            ServerUnreachable: The region did not respond.
        """
        try:
            return {
                name: read_setting(self._client, bucket, name, value)
                for name, value in declared.items()
            }
        except ClientError as error:
            raise self._refused(bucket, error) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error

    def configure(self, bucket: str, changes: Mapping[str, object]) -> None:
        """Change the bucket's settings.

        A value of None removes the setting. The call is idempotent.

        Raises:
            ResourceRefused: The server refused a change. The message names the setting.
            ServerUnreachable: The region did not respond.
        """
        for name in application_order(changes):
            try:
                write_setting(self._client, bucket, name, changes[name])
            except ClientError as error:
                raise self._refused(f"{bucket}, {name}", error) from error
            except BotoCoreError as error:
                raise self._unreachable(error) from error

    def delete(self, bucket: str, *, force: bool) -> None:
        """Delete the bucket if it exists.

        Args:
            force: First delete all objects, versions and unfinished uploads, bypassing governance
                retention if the requester is allowed to.

        Raises:
            ResourceRefused: The bucket is not empty and `force` is false, or the server refused a
                request.
            ServerUnreachable: The region did not respond.
        """
        try:
            if force:
                empty_bucket(self._client, bucket)
            self._delete_bucket(bucket, force=force)
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code")
            if code == "NoSuchBucket":
                return
            if code == "BucketNotEmpty" and not force:
                raise ResourceRefused(
                    f"bucket {bucket} is not empty. Empty the bucket first. Alternatively, set "
                    "`force_destroy: true`, run `up`, and then remove the bucket."
                ) from error
            raise self._refused(bucket, error) from error
        except BotoCoreError as error:
            raise self._unreachable(error) from error

    def _delete_bucket(self, bucket: str, *, force: bool) -> None:
        try:
            self._client.delete_bucket(Bucket=bucket)
        except ClientError as error:
            if not force or error.response.get("Error", {}).get("Code") != "BucketNotEmpty":
                raise
            # Some stores without versioning return an empty version listing.
            delete_current_objects(self._client, bucket)
            self._client.delete_bucket(Bucket=bucket)

    def _refused(self, bucket: str, error: ClientError) -> ResourceRefused:
        detail = error.response.get("Error", {})
        return ResourceRefused(
            f"bucket {bucket}: {self._endpoint} returned {detail.get('Code', _status(error))}: "
            f"{detail.get('Message', '')}".rstrip(": ")
        )

    def _unreachable(self, error: BotoCoreError) -> ServerUnreachable:
        if isinstance(error, IncompleteListingError):
            return ServerUnreachable(f"a request to the region at {self._endpoint} failed: {error}")
        return ServerUnreachable(f"the region at {self._endpoint} is not responding: {error}")


def _status(error: ClientError) -> int:
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))
