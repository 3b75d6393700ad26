"""A store under test, with its endpoint, a temporary bucket and reproducible object contents."""

from __future__ import annotations

import hashlib
import random
import secrets
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.clients.distinct_bodies import DistinctBody, distinct_body
from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.http_load import LoadError, Request, Script, run_scripts
from loadtests.bench.clients.signing import UNSIGNED_PAYLOAD, Signer
from rucket_platform.clients.listings import pages_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from mypy_boto3_s3 import S3Client

CONNECTION_COUNT = 16
BODY_COUNT = 8
BODIES_BYTES_MAX = 64 * 1024 * 1024
SEED_SECONDS_MAX = 300.0
READ_BACK_COUNT = 8
PROBE_TIMEOUT_S = 10


@dataclass(frozen=True, slots=True)
class Body:
    """An object body and its hash."""

    data: bytes
    sha256: str


@cache
def bodies(size_bytes: int) -> tuple[Body, ...]:
    """Return a small pool of bodies of the given size.

    Object n uses body n modulo the pool size.
    """
    count = max(1, min(BODY_COUNT, BODIES_BYTES_MAX // size_bytes))
    contents = [random.Random(f"{size_bytes}/{n}").randbytes(size_bytes) for n in range(count)]
    return tuple(Body(data, hashlib.sha256(data).hexdigest()) for data in contents)


def body_of(index: int, size_bytes: int) -> Body:
    """Return a body from the pool. Use `distinct_body` if a store may deduplicate."""
    pool = bodies(size_bytes)
    return pool[index % len(pool)]


@dataclass(slots=True)
class Store:
    """An endpoint and a bucket that exists for the duration of the benchmark.

    `kept_bucket` names a second bucket that is created if needed and never deleted. That bucket
    holds the keys for large listings, which take a long time to upload.
    """

    endpoint: Endpoint
    kept_bucket: str | None = None
    bucket: str = field(default_factory=lambda: f"bench-{secrets.token_hex(4)}")
    _run_count: int = 0
    _client: S3Client | None = field(default=None, init=False)

    @property
    def listing_bucket(self) -> str:
        """The bucket that holds the keys for listing workloads."""
        return self.kept_bucket or self.bucket

    @property
    def name(self) -> str:
        """The store's name in the report."""
        return self.endpoint.name

    def new_prefix(self, label: str) -> str:
        """Return a key prefix that no earlier run has used."""
        self._run_count += 1
        return f"{label}/{self._run_count:04d}"

    def signer(self) -> Signer:
        """Return a signer whose signatures are valid for the next few minutes."""
        return Signer(self.endpoint, datetime.now(UTC))

    def path(self, key: str, bucket: str | None = None) -> str:
        """Return the path-style request path of a key."""
        return f"/{bucket or self.bucket}/{key}"

    def s3(self) -> S3Client:
        """Return a standard boto3 client with retries disabled."""
        self._client = self._client or boto3.client(
            "s3",
            endpoint_url=self.endpoint.url,
            region_name=self.endpoint.region,
            aws_access_key_id=self.endpoint.access_key,
            aws_secret_access_key=self.endpoint.secret_key,
            verify=str(self.endpoint.ca_file) if self.endpoint.ca_file else None,
            config=Config(
                s3={"addressing_style": "path"},
                retries={"total_max_attempts": 1},
                connect_timeout=PROBE_TIMEOUT_S,
            ),
        )
        return self._client

    def open(self) -> str:
        """Create the bucket and return the `Server` header of the response.

        Raises:
            EndpointError: The store is unreachable or rejects the credentials.
        """
        try:
            response = self.s3().create_bucket(Bucket=self.bucket)
            if self.kept_bucket is not None:
                self._ensure_kept_bucket(self.kept_bucket)
        except ClientError as error:
            code = error.response["Error"]["Code"]
            raise EndpointError(
                f"{self.name} at {self.endpoint.url} refused to create a bucket: {code} (access "
                f"key {self.endpoint.access_key})"
            ) from error
        except BotoCoreError as error:
            raise EndpointError(f"{self.name} at {self.endpoint.url}: {error}") from error
        return str(response["ResponseMetadata"]["HTTPHeaders"].get("server", "unknown"))

    def _ensure_kept_bucket(self, name: str) -> None:
        s3 = self.s3()
        try:
            s3.create_bucket(Bucket=name)
        except s3.exceptions.BucketAlreadyOwnedByYou, s3.exceptions.BucketAlreadyExists:
            s3.head_bucket(Bucket=name)

    def close(self) -> None:
        """Delete the bucket and all its contents.

        Raises:
            EndpointError: The bucket could not be deleted.
        """
        try:
            self._remove_bucket()
        except (ClientError, BotoCoreError) as error:
            raise EndpointError(
                f"{self.name}: bucket {self.bucket} could not be removed: {error}"
            ) from error

    def _remove_bucket(self) -> None:
        s3 = self.s3()
        for upload_page in pages_of(s3, "list_multipart_uploads", Bucket=self.bucket):
            for upload in upload_page.get("Uploads", []):
                s3.abort_multipart_upload(
                    Bucket=self.bucket, Key=upload["Key"], UploadId=upload["UploadId"]
                )
        for page in pages_of(s3, "list_objects_v2", Bucket=self.bucket):
            rows = page.get("Contents", [])
            if rows:
                s3.delete_objects(
                    Bucket=self.bucket,
                    Delete={"Objects": [{"Key": row["Key"]} for row in rows], "Quiet": True},
                )
        s3.delete_bucket(Bucket=self.bucket)

    def put_requests(
        self,
        prefix: str,
        indexes: Sequence[int],
        size: int,
        *,
        bucket: str | None = None,
        signs_bodies: bool = True,
    ) -> list[Request]:
        """Return signed PUT requests for the numbered objects. Signing the bodies is optional."""
        signer = self.signer()
        requests = []
        for index in indexes:
            key = object_key(prefix, index)
            body = distinct_body(key, size)
            head = signer.head(
                "PUT",
                self.path(key, bucket),
                body_sha256=body.sha256 if signs_bodies else UNSIGNED_PAYLOAD,
                body_size=size,
            )
            requests.append(Request("PUT", head, body.shared, body_suffix=body.suffix))
        return requests

    def seed(self, prefix: str, count: int, size: int) -> None:
        """Upload `count` objects, numbered from 0, before timing starts.

        Raises:
            LoadError: A PUT failed, or the upload took too long.
        """
        self.send_all(self.put_requests(prefix, range(count), size))

    def send_all(
        self, requests: Sequence[Request], connection_count: int = CONNECTION_COUNT
    ) -> float:
        """Send each request once, and return the elapsed seconds."""
        scripts = [send_once(requests[n::connection_count]) for n in range(connection_count)]
        measured = run_scripts(self.endpoint, scripts, SEED_SECONDS_MAX)
        if measured.unit_count != len(requests):
            raise LoadError(
                f"{self.name}: uploading {len(requests)} objects took over {SEED_SECONDS_MAX} s"
            )
        return measured.elapsed_s

    def read_back(self, prefix: str, indexes: Sequence[int], size: int) -> None:
        """Download a sample of the objects and verify their contents.

        Raises:
            LoadError: An object differs from the uploaded body.
        """
        s3 = self.s3()
        step = max(1, len(indexes) // READ_BACK_COUNT)
        for index in islice(indexes, 0, None, step):
            key = object_key(prefix, index)
            data = s3.get_object(Bucket=self.bucket, Key=key)["Body"].read()
            check_content(self.name, key, data, distinct_body(key, size))


def object_key(prefix: str, index: int) -> str:
    """Return the key of the object numbered `index`."""
    return f"{prefix}/{index:06d}"


def check_content(store_name: str, key: str, data: bytes, body: Body | DistinctBody) -> None:
    """Verify that downloaded data has the same hash as the uploaded body.

    Raises:
        LoadError: The hashes differ.
    """
    if hashlib.sha256(data).hexdigest() != body.sha256:
        raise LoadError(
            f"{store_name}: the content of {key} differs from the uploaded data ({len(data)} bytes)"
        )


def send_once(requests: Sequence[Request]) -> Script:
    """Return a script that sends each request once."""
    # `yield from` would forward the responses to an iterator that cannot receive them.
    for position in range(len(requests)):
        yield requests[position]
