"""Clients that write, read, delete and list objects, and record every request and result.

Each request is sent once, unless the workload sets `has_retries`.
"""

from __future__ import annotations

import random
import threading
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache, partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import boto3
from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectTimeoutError,
    EndpointConnectionError,
    FlexibleChecksumError,
    HTTPClientError,
)

from chaos.clients.bodies import body_of, write_id_of
from chaos.errors import ChaosError
from chaos.system.route import Route, redirect
from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.clients.listings import pages_of
from rucket_platform.clients.outbound_proxy import proxy_for
from rucket_platform.clients.retries import Retries, is_rate_limit
from rucket_platform.clients.s3 import WITHOUT_SDK_CHECKSUMS, request_amazon_format
from rucket_platform.histories.availability import Attempt
from rucket_platform.histories.history import History, Kind, OperationOutcome
from rucket_platform.histories.listing import Listing
from rucket_platform.histories.versions import VersionRead, Versions, VersionWrite

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from mypy_boto3_s3.client import S3Client

    from chaos.clients.convergence import Convergence
    from chaos.clients.spare_replicas import SpareReplicaResult
    from chaos.scenario import Load
    from rucket_platform.clients.connection import Connection
    from rucket_platform.histories.history import Operation


PREFIX = "k/"
READS = frozenset({"GetObject", "ListObjectsV2"})
"""The names of the read-only operations."""
_CONNECT_TIMEOUT_S = 2
_READ_TIMEOUT_S = 6
_PAUSE_AFTER_ERROR_S = 0.1
_NODE_BACKOFF_S = 3.0
"""How long a client avoids a node after a failed request, if other nodes are available."""
_VERSIONS_TRACKED = 200
_NOT_FOUND_CODES = frozenset({"NoSuchKey", "NoSuchVersion", "404"})
_EXPECTED_TAGGING_ERRORS = _NOT_FOUND_CODES | {"MethodNotAllowed"}
"""The error codes that are expected when tagging an object that may have been deleted.

Tagging a delete marker returns `MethodNotAllowed`.
"""
_EXPECTED_REJECTIONS = {
    Kind.WRITE: frozenset[str](),
    Kind.DELETE: frozenset[str](),
    Kind.CREATE: frozenset({"PreconditionFailed"}),
    Kind.REPLACE: frozenset({"PreconditionFailed", "NoSuchKey"}),
}
"""The error codes with which the server may legitimately reject each kind of change."""
_NEVER_SENT = frozenset({EndpointConnectionError.__name__, ConnectTimeoutError.__name__})
_NO_RESPONSE = (BotoCoreError, HTTPClientError, OSError)
_DEFAULT_CONFIG = Config(s3={"addressing_style": "path"})
_DIRECT = Route()
_FAIL_FAST_CONFIG = _DEFAULT_CONFIG.merge(
    Config(
        retries={"total_max_attempts": 1},
        connect_timeout=_CONNECT_TIMEOUT_S,
        read_timeout=_READ_TIMEOUT_S,
        max_pool_connections=4,
    )
)


def connect(
    connection: Connection,
    endpoint: str,
    route: Route = _DIRECT,
    *,
    has_retries: bool = False,
    has_sdk_checksums: bool = True,
) -> S3Client:
    """Create a client with short timeouts and no retries, or with boto3's defaults if requested."""
    proxy = route.proxy or proxy_for(endpoint)
    config = (_DEFAULT_CONFIG if has_retries else _FAIL_FAST_CONFIG).merge(
        Config(proxies=dict.fromkeys(("http", "https"), proxy) if proxy else {})
    )
    is_redirected = connection.uses_virtual_hosts and bool(route.host)
    if connection.uses_virtual_hosts:
        config = config.merge(Config(s3={"addressing_style": "virtual"}))
    client: S3Client = _session().client(
        "s3",
        endpoint_url=connection.endpoint if is_redirected else endpoint,
        region_name=connection.s3_region,
        aws_access_key_id=connection.access_key_id,
        aws_secret_access_key=connection.secret_access_key,
        aws_session_token=connection.session_token,
        verify=ca_file_for(connection.authority),
        config=config if has_sdk_checksums else config.merge(WITHOUT_SDK_CHECKSUMS),
    )
    if is_redirected:
        client.meta.events.register("before-send.s3", partial(redirect, endpoint))
    else:
        client.meta.events.register("before-call.s3", route.set_host)
    client.meta.events.register("before-call.s3.ListObjectVersions", request_amazon_format)
    client.meta.events.register("before-parse.s3", _refuse_cut_headers)
    return client


def _refuse_cut_headers(operation_model: Any, response_dict: dict[str, Any], **_: object) -> None:
    """Fail a response whose length is unknown. `http.client` accepts headers that end early."""
    headers = response_dict["headers"]
    if (
        response_dict["status_code"] == HTTPStatus.OK
        and operation_model.http["method"] != "HEAD"
        and not headers.get("content-length", "").isdigit()
        and "transfer-encoding" not in headers
        and headers.get("connection", "").lower() != "close"
    ):
        raise HTTPClientError(error="the connection was closed during the response's headers")


@cache
def _session() -> boto3.session.Session:
    """Return a shared session, because loading the S3 service model is slower than a request."""
    return boto3.session.Session()


@dataclass(slots=True)
class ClientRecords:
    """The recorded requests and results of all clients. Safe to use from any thread.

    Attributes:
        modified_s: The start time, end time and Last-Modified value of each read, by key.
        final_values: The write ID that each node returned for each key at the end, or None for no
            object. Keys that could not be read are omitted.
        spare_replicas: Whether the cluster could survive losing any two nodes at the end.
        convergence: Whether all regions had converged at the end.
        divergence_count: The number of entries that differed between regions just before a repair.
        lost_writes: The acknowledged writes that existed only in the failed region, as determined
            just before that region was restored.
    """

    history: History = field(default_factory=History)
    attempts: list[Attempt] = field(default_factory=list)
    listings: list[Listing] = field(default_factory=list)
    torn_reads: list[str] = field(default_factory=list)
    versions: Versions = field(default_factory=Versions)
    modified_s: dict[str, list[tuple[float, float, float]]] = field(default_factory=dict)
    final_values: dict[str, dict[str, str | None]] = field(default_factory=dict)
    spare_replicas: SpareReplicaResult | None = None
    convergence: Convergence | None = None
    divergence_count: int = 0
    lost_writes: list[VersionWrite] | None = None


class Clients:
    """Runs the client threads of a workload.

    Args:
        connection: Provides the credentials.
        endpoints: The endpoints of a single store. Each request goes to a random endpoint.
        bucket: A bucket that only these clients use.
        load: The workload to run.
        seed: Makes the clients' random choices reproducible.
    """

    def __init__(
        self,
        connection: Connection,
        endpoints: Sequence[str],
        bucket: str,
        load: Load,
        seed: int,
        route: Route = _DIRECT,
    ) -> None:
        self.records = ClientRecords()
        self._stopping = threading.Event()
        self._start_s = time.monotonic()
        self._failures: list[Exception] = []
        self._clients = [
            _Client(
                f"client-{number}",
                [
                    connect(
                        connection,
                        endpoint,
                        route,
                        has_retries=load.has_retries,
                        has_sdk_checksums=load.has_sdk_checksums,
                    )
                    for endpoint in endpoints
                ],
                bucket,
                load,
                random.Random(f"{seed}/{number}"),
                self,
            )
            for number in range(load.client_count + load.reader_count)
        ]
        loops = [client.run for client in self._clients[: load.client_count]]
        loops += [client.run_read_only for client in self._clients[load.client_count :]]
        self._threads = [
            threading.Thread(
                target=self._run, args=(loop,), name=f"chaos-client-{number}", daemon=True
            )
            for number, loop in enumerate(loops)
        ]

    def now_s(self) -> float:
        """Seconds since the load began."""
        return time.monotonic() - self._start_s

    @property
    def is_stopping(self) -> bool:
        """Whether the clients have been asked to stop sending requests."""
        return self._stopping.is_set()

    def start(self) -> None:
        """Start the clock and the client threads."""
        self._start_s = time.monotonic()
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Stop the clients after their in-flight requests finish."""
        self._stopping.set()
        for thread in self._threads:
            thread.join(_CONNECT_TIMEOUT_S + 4 * _READ_TIMEOUT_S)
        for client in self._clients:
            client.close()

    def check(self) -> None:
        """Verify that no client thread has crashed. A crash would invalidate the run.

        Raises:
            ChaosError: A client thread raised an exception.
        """
        if self._failures:
            first = self._failures[0]
            raise ChaosError(f"a workload client has failed: {first!r}") from first

    def _run(self, loop: Callable[[], None]) -> None:
        try:
            loop()
        except Exception as error:  # noqa: BLE001 - `check` re-raises it in the main thread
            self._failures.append(error)

    def read_all(self, client: S3Client, bucket: str, load: Load) -> None:
        """Read and list all keys after the faults have ended, and record the results.

        Raises:
            ChaosError: The store still limited the rate after all retries.
        """
        endpoint = client.meta.endpoint_url
        reader = _Client(
            f"last reader of {endpoint}", [client], bucket, load, random.Random(0), self
        )
        final_values = self.records.final_values.setdefault(endpoint, {})
        with _waiting_out_rate_limits(client):
            for key in keys_of(load):
                if (found := reader.read(key)) is not None:
                    (final_values[key],) = found
            reader.list_all()
            if load.is_versioned:
                for write in list(self.records.versions.writes):
                    reader.read_version(write)
                reader.list_versions()


@contextmanager
def _waiting_out_rate_limits(client: S3Client) -> Iterator[None]:
    """Repeat requests that exceed a rate limit. Any other error still counts against the store."""
    retries = Retries()

    def after_attempt(response: Any, attempts: int, **_: object) -> float | None:
        if response is None:
            return None
        status, code = response[0].status_code, response[1].get("Error", {}).get("Code") or ""
        if not is_rate_limit(status, code):
            return None
        pause_s = retries.pause_s(
            attempts, status, code, response[0].headers.get("Retry-After", "")
        )
        if pause_s is None:
            raise ChaosError(
                f"{client.meta.endpoint_url} still throttled the final reads after all retries "
                f"({code or status}), so the scenario has no verdict. Raise the store's rate limit."
            )
        return pause_s

    events: Any = client.meta.events
    events.register_first("needs-retry.s3", after_attempt)
    try:
        yield
    finally:
        events.unregister("needs-retry.s3", after_attempt)


def keys_of(load: Load) -> list[str]:
    """Return the keys that the clients contend for."""
    return [f"{PREFIX}{number:02}" for number in range(load.key_count)]


class _Client:
    def __init__(
        self,
        name: str,
        nodes: Sequence[S3Client],
        bucket: str,
        load: Load,
        rng: random.Random,
        clients: Clients,
    ) -> None:
        self._name = name
        self._nodes = nodes
        self._node = 0
        self._backoff_until_s = [0.0] * len(nodes)
        self._bucket = bucket
        self._keys = keys_of(load)
        self._sizes_bytes = load.sizes_bytes
        self._is_versioned = load.is_versioned
        self._has_metadata = load.has_metadata
        self._pause_s_max = load.pause_s_max
        self._conditions = load.conditions
        self._fails_over = load.fails_over
        self._rng = rng
        self._clients = clients
        self._records = clients.records
        self._write_count = 0
        self._last_error = ""
        self._last_read: dict[str, tuple[str, str]] = {}
        """The write ID and ETag that this client last read for each key."""
        self._retry_count = 0
        for node in nodes:
            node.meta.events.register("needs-retry.s3", self._count_retries)

    @property
    def _s3(self) -> S3Client:
        """The S3 client for the currently selected node."""
        return self._nodes[self._node]

    def _choose_node(self) -> None:
        """Select the next node after a failure, or a random node that has not failed recently."""
        if self._fails_over and self._last_error:
            self._node = (self._node + 1) % len(self._nodes)
        if self._fails_over or len(self._nodes) == 1:
            return
        now_s = self._clients.now_s()
        available = [node for node, until_s in enumerate(self._backoff_until_s) if until_s <= now_s]
        self._node = self._rng.choice(available or range(len(self._nodes)))

    def close(self) -> None:
        """Close the client's connections."""
        for node in self._nodes:
            node.close()

    def run(self) -> None:
        """Send random requests in sequence until the clients are stopped."""
        while not self._clients.is_stopping:
            key = self._rng.choice(self._keys)
            roll = self._rng.random()
            if roll < 0.25:
                self._write(key, Kind.WRITE)
            elif roll < 0.35:
                self._write(key, Kind.REPLACE if key in self._last_read else Kind.WRITE)
            elif roll < 0.45:
                self._write(key, Kind.CREATE)
            elif roll < 0.55:
                self._delete(key)
            elif roll < 0.62 and self._has_metadata:
                self._change_tags(key)
            elif roll < 0.70 and self._is_versioned:
                self._read_random_version()
            elif roll < 0.95:
                self.read(key)
            else:
                self.list_all()
            time.sleep(self._rng.random() * self._pause_s_max)

    def run_read_only(self) -> None:
        """Send only reads and listings until the clients are stopped."""
        while not self._clients.is_stopping:
            if self._rng.random() < 0.9:
                self.read(self._rng.choice(self._keys))
            else:
                self.list_all()
            time.sleep(self._rng.random() * self._pause_s_max)

    def read(self, key: str) -> tuple[str | None] | None:
        """Read a key and verify every byte of the body.

        Returns:
            A tuple with the write ID, `(None,)` if the object does not exist, or None if the read
            failed.
        """
        started_s = self._clients.now_s()

        def get() -> tuple[bytes | None, float, str, str]:
            try:
                outcome = self._s3.get_object(Bucket=self._bucket, Key=key)
            except ClientError as error:
                if error.response["Error"]["Code"] in _NOT_FOUND_CODES:
                    return None, 0.0, "", ""
                raise
            body = self._body(key, outcome)  # This fails first if the headers were cut off.
            version_id = outcome.get("VersionId", "")
            return body, outcome["LastModified"].timestamp(), version_id, outcome["ETag"]

        found = self._attempt("GetObject", started_s, get)
        if found is None:
            return None
        body, modified_s, version_id, etag = found
        ended_s = self._clients.now_s()
        value = None if body is None else self._verify_body(key, body)
        if body is not None and value is None:
            return None
        self._records.history.read(
            self._name, key, (value,), started_s, ended_s, endpoint=self._s3.meta.endpoint_url
        )
        self._last_read.pop(key, None)
        if value is not None:
            self._last_read[key] = (value, etag)
        if body is not None:
            times = self._records.modified_s.setdefault(key, [])
            times.append((started_s, ended_s, modified_s))
        if body is not None and self._is_versioned:
            self._records.versions.reads.append(
                VersionRead(
                    self._name,
                    key,
                    version_id,
                    value,
                    started_s,
                    ended_s,
                    was_requested_by_id=False,
                )
            )
        return (value,)

    def read_version(self, write: VersionWrite) -> None:
        """Read a version by ID and verify every byte of the body."""
        started_s = self._clients.now_s()

        def get() -> tuple[bytes | None]:
            try:
                outcome = self._s3.get_object(
                    Bucket=self._bucket, Key=write.key, VersionId=write.version_id
                )
            except ClientError as error:
                if error.response["Error"]["Code"] in _NOT_FOUND_CODES:
                    return (None,)
                raise
            return (self._body(write.key, outcome),)

        found = self._attempt("GetObject (version)", started_s, get)
        if found is None:
            return
        (body,) = found
        value = None if body is None else self._verify_body(write.key, body)
        if body is None or value is not None:
            ended_s = self._clients.now_s()
            self._records.versions.reads.append(
                VersionRead(
                    self._name,
                    write.key,
                    write.version_id,
                    value,
                    started_s,
                    ended_s,
                    was_requested_by_id=True,
                )
            )

    def list_versions(self) -> None:
        """List all versions of all keys and record them in the server's order."""

        def pages() -> dict[str, list[str]]:
            listed: dict[str, list[str]] = {}
            found = pages_of(
                self._s3, "list_object_versions", Bucket=self._bucket, Prefix=PREFIX, MaxKeys=7
            )
            for page in found:
                for item in page.get("Versions", []):
                    listed.setdefault(item["Key"], []).append(item["VersionId"])
            return listed

        listed = self._attempt("ListObjectVersions", self._clients.now_s(), pages)
        if listed is not None:
            self._records.versions.listed = listed

    def _read_random_version(self) -> None:
        newest = self._records.versions.writes[-_VERSIONS_TRACKED:]
        if newest:
            self.read_version(self._rng.choice(newest))

    def _body(self, key: str, response: Any) -> bytes:
        """Read a body. A checksum mismatch is damage, and not merely a failed request."""
        try:
            body: bytes = response["Body"].read()
        except FlexibleChecksumError as error:
            self._records.torn_reads.append(f"{self._name} read key {key}: {error}")
            raise
        return body

    def _verify_body(self, key: str, body: bytes) -> str | None:
        """Return the write ID of a body, or record an error and return None if it is corrupt."""
        value = write_id_of(body)
        if value is None:
            self._records.torn_reads.append(
                f"{self._name} read {len(body)} bytes from key {key}, but the data does not "
                f"match any write. The data begins with {body[:40]!r}"
            )
        return value

    def list_all(self) -> None:
        """List all keys, in small pages."""
        started_s = self._clients.now_s()

        def pages() -> frozenset[str]:
            found = pages_of(
                self._s3, "list_objects_v2", Bucket=self._bucket, Prefix=PREFIX, MaxKeys=3
            )
            return frozenset(item["Key"] for page in found for item in page.get("Contents", []))

        keys = self._attempt("ListObjectsV2", started_s, pages)
        if keys is not None:
            listing = Listing(self._name, keys, started_s, self._clients.now_s())
            self._records.listings.append(listing)

    def _write(self, key: str, kind: Kind) -> None:
        if kind not in self._conditions:
            kind = Kind.WRITE
        self._write_count += 1
        write_id = f"{self._name}/{self._write_count}"
        body = body_of(write_id, self._rng.choice(self._sizes_bytes))
        extra_args: dict[str, object] = {"IfNoneMatch": "*"} if kind is Kind.CREATE else {}
        if self._has_metadata:
            extra_args |= {
                "Metadata": {"write": write_id},
                "Tagging": urlencode({"write": write_id}),
            }
        started_s = self._clients.now_s()
        operation = self._records.history.start(self._name, key, kind, write_id, started_s)
        if kind is Kind.REPLACE:
            operation.expected, extra_args["IfMatch"] = self._last_read[key]

        version_ids: list[str] = []

        def put() -> None:
            outcome = self._s3.put_object(
                Bucket=self._bucket,
                Key=key,
                Body=body,
                **extra_args,  # type: ignore[arg-type]
            )
            version_ids.append(outcome.get("VersionId", ""))

        self._send_and_record("PutObject", operation, put)
        if self._is_versioned and operation.outcome is OperationOutcome.DONE:
            self._records.versions.writes.append(
                VersionWrite(key, version_ids[0], write_id, started_s, operation.ended_s)
            )

    def _delete(self, key: str) -> None:
        started_s = self._clients.now_s()
        operation = self._records.history.start(self._name, key, Kind.DELETE, None, started_s)

        def delete() -> None:
            self._s3.delete_object(Bucket=self._bucket, Key=key)

        self._send_and_record("DeleteObject", operation, delete)

    def _change_tags(self, key: str) -> None:
        """Replace the tags of the current version, which may have just been deleted."""
        self._write_count += 1
        tags = [{"Key": "changed", "Value": f"{self._name}/{self._write_count}"}]

        def change() -> bool:
            try:
                self._s3.put_object_tagging(
                    Bucket=self._bucket,
                    Key=key,
                    Tagging={"TagSet": tags},  # type: ignore[typeddict-item]
                )
            except ClientError as error:
                if error.response["Error"]["Code"] not in _EXPECTED_TAGGING_ERRORS:
                    raise
            return True

        self._attempt("PutObjectTagging", self._clients.now_s(), change)

    def _send_and_record(self, name: str, operation: Operation, send: Callable[[], None]) -> None:
        """Send a write or delete request, and record the result in the history.

        The result remains unknown unless the server acknowledges the request or rejects it with an
        expected error.
        """

        def send_and_classify() -> OperationOutcome:
            try:
                send()
            except ClientError as error:
                if error.response["Error"]["Code"] in _EXPECTED_REJECTIONS[operation.kind]:
                    return OperationOutcome.REFUSED
                raise
            return OperationOutcome.DONE

        outcome = self._attempt(name, operation.started_s, send_and_classify)
        operation.endpoint = self._s3.meta.endpoint_url
        if outcome is OperationOutcome.REFUSED and self._retry_count:
            outcome = None  # The retry may have conflicted with its own first attempt.
        if outcome is None and self._last_error in _NEVER_SENT:
            self._records.history.discard(operation)
        if outcome is not None:
            operation.ended_s = self._clients.now_s()
            operation.outcome = outcome

    def _attempt[T](self, name: str, started_s: float, send: Callable[[], T]) -> T | None:
        error = ""
        result: T | None = None
        self._retry_count = 0
        self._choose_node()
        try:
            result = send()
        except ClientError as caught:
            error = caught.response["Error"]["Code"] or "ClientError"
        except _NO_RESPONSE as caught:
            error = type(caught).__name__
        ended_s = self._clients.now_s()
        self._records.attempts.append(Attempt(name, started_s, ended_s, error, self._retry_count))
        self._last_error = error
        if error:
            self._backoff_until_s[self._node] = ended_s + _NODE_BACKOFF_S
            time.sleep(_PAUSE_AFTER_ERROR_S)
        return result

    def _count_retries(self, attempts: int, **_: object) -> None:
        """Count retries. boto3 calls this hook after every attempt."""
        self._retry_count += attempts > 1
