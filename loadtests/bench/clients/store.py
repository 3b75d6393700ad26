"""A bucket of a store under test, and reproducible objects to fill it with."""

from __future__ import annotations

import hashlib
import random
import secrets
from dataclasses import dataclass, field
from functools import cache
from itertools import batched
from typing import TYPE_CHECKING

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.http_load import LoadError, Request, run_scripts

if TYPE_CHECKING:
    from collections.abc import Sequence

    from mypy_boto3_s3 import S3Client

CONNECTION_COUNT = 16
_BODY_COUNT = 8
_SIGNED_COUNT_MAX = 10_000
_SEND_S_MAX = 300.0
_CONNECT_TIMEOUT_S = 10


@dataclass(frozen=True, slots=True)
class Body:
    """An object body and its hash."""

    data: bytes
    sha256: str


def body_of(number: int, size_bytes: int) -> Body:
    """Return one of a few bodies. A store that deduplicates would write only those few."""
    return _body(number % _BODY_COUNT, size_bytes)


@cache
def _body(number: int, size_bytes: int) -> Body:
    data = random.Random(f"{size_bytes}/{number}").randbytes(size_bytes)
    return Body(data, hashlib.sha256(data).hexdigest())


def object_key(prefix: str, number: int) -> str:
    """Return the key of a numbered object."""
    return f"{prefix}/{number:06d}"


@dataclass(slots=True)
class Store:
    """An endpoint and a bucket, which is deleted together with the store's data."""

    endpoint: Endpoint
    bucket: str = field(default_factory=lambda: f"bench-{secrets.token_hex(4)}")
    _client: S3Client | None = field(default=None, init=False)

    @property
    def name(self) -> str:
        """The store's name in the report."""
        return self.endpoint.name

    def path(self, key: str) -> str:
        """Return the path-style request path of a key."""
        return f"/{self.bucket}/{key}"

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
                connect_timeout=_CONNECT_TIMEOUT_S,
            ),
        )
        return self._client

    def open(self) -> None:
        """Create the bucket.

        Raises:
            EndpointError: The store is unreachable or rejects the credentials.
        """
        try:
            self.s3().create_bucket(Bucket=self.bucket)
        except (BotoCoreError, ClientError) as error:
            raise EndpointError(
                f"cannot create a bucket in {self.name} at {self.endpoint.url}: {error}"
            ) from error

    def seed(
        self, prefix: str, count: int, size_bytes: int, connection_count: int = CONNECTION_COUNT
    ) -> None:
        """Upload `count` objects, numbered from 0, with the bodies of `body_of`."""
        for numbers in batched(range(count), _SIGNED_COUNT_MAX, strict=False):
            signer, requests = self.endpoint.signer(), []
            for number in numbers:
                path, body = self.path(object_key(prefix, number)), body_of(number, size_bytes)
                head = signer.head("PUT", path, body_sha256=body.sha256, body_size=size_bytes)
                requests.append(Request("PUT", head, body.data))
            self.send_all(requests, connection_count)

    def send_all(
        self, requests: Sequence[Request], connection_count: int = CONNECTION_COUNT
    ) -> float:
        """Send each request once, and return the elapsed seconds.

        Raises:
            LoadError: A request failed, or the requests took too long.
        """
        scripts = [requests[n::connection_count] for n in range(connection_count)]
        measured = run_scripts(self.endpoint, [*filter(None, scripts)], _SEND_S_MAX)
        if len(measured.latencies_s) != len(requests):
            raise LoadError(f"{self.name}: {len(requests):,} requests took over {_SEND_S_MAX:g} s")
        return measured.elapsed_s
