"""The simulated users that perform the operation mix of a workload."""

from __future__ import annotations

import itertools
import math
import random
from abc import ABC, abstractmethod
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import gevent

from loadtests.distributions import GOLDEN_RATIO, Weighted
from loadtests.generator.client import Payload, S3Client
from loadtests.generator.keyspace import DIRECTORY_KEYS, Keyspace
from loadtests.generator.meter import Meter, Request, RequestFailed
from loadtests.generator.routes import Route, find_routes
from loadtests.generator.schedule import Schedule
from loadtests.generator.transport import S3Error, Transport
from loadtests.generator.verification import (
    VerifiedRead,
    verify_etag,
    verify_head,
    verify_listed_size,
    verify_listing,
)
from loadtests.manifest.entries import Entry
from loadtests.recording import CHECK, LISTING_CHECK
from loadtests.workload import BOTO3, REQUEST_NAMES
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.retries import Retries

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from loadtests.contents import ObjectContent
    from loadtests.generator.client import Listed
    from loadtests.generator.keyspace import Change
    from loadtests.generator.verification import Allowed
    from loadtests.plan import Plan
    from rucket_platform.targets.target import Account

_DELETES_PER_CHECK = 10
_PAGE_SIZE = 100
_PATIENT_ATTEMPT = 5
"""The attempt at which the backoff stays while other unmeasured requests succeed."""


class WorkerContext:
    """The state shared by all users of a worker."""

    def __init__(self, plan: Plan, account: Account) -> None:
        self.plan = plan
        self.account = account
        self.rng = random.Random(plan.number)
        urls = {url: self._connection(url).bucket_url(plan.bucket) for url in plan.endpoints}
        routes, problems = find_routes(urls)
        self.routes = {str(route): route for route in routes}
        self.meter = Meter(list(self.routes))
        self.meter.recording.unused_addresses += problems
        self.schedule = Schedule(plan, self.meter)
        self.keys = Keyspace(plan.workload, f"{plan.prefix}{plan.number}/", self.rng)
        self.endpoints = itertools.cycle(self.rng.sample(list(self.routes), len(self.routes)))
        self.user_numbers = itertools.count()
        self.operation_numbers = itertools.count()
        self.delete_numbers = itertools.count()
        self.retries = Retries()

    def client(
        self,
        endpoint: str,
        retry: Callable[[int, S3Error], bool] = lambda *_: False,
        pace: Callable[[], None] = lambda: None,
    ) -> S3Client:
        """Create a client with its own connection. `endpoint` is a key of `routes`."""
        plan, route = self.plan, self.routes.get(endpoint, Route(endpoint))
        connection = self._connection(route.endpoint)
        transport = Transport(
            route.endpoint,
            plan.authority,
            plan.timeout_s,
            partial(self.meter.note_progress, endpoint),
            route.address,
            connection.bucket_url(plan.bucket),
        )
        storage_class, is_boto3 = plan.workload.storage_class, plan.workload.client == BOTO3
        return S3Client(
            connection, plan.bucket, transport, retry, pace, storage_class, imitates_boto3=is_boto3
        )

    def entries(self) -> Iterator[Entry]:
        """Yield the state of each key for a manifest."""
        for index, change in enumerate(self.keys.acknowledged):
            allowed = dict.fromkeys(self.keys.allowed(index, change))
            yield Entry(self.keys.key(index), tuple(allowed))

    def _connection(self, endpoint: str) -> Connection:
        return Connection(
            endpoint,
            self.plan.s3_region,
            self.account.access_key_id,
            self.account.secret_access_key,
            session_token=self.account.session_token,
            addressing_style=self.plan.addressing_style,
        )


class S3User(ABC):
    """Sends one request at a time. A failed request raises `RequestFailed`."""

    def __init__(self, work: WorkerContext) -> None:
        self.work = work
        self.name = f"{work.plan.number}-{next(work.user_numbers)}"
        self._clients = {name: work.client(name, self._retry, self._pace) for name in work.routes}
        self._endpoint = next(iter(work.routes))
        self._due_s = math.inf
        self._request: Request | None = None
        self._has_turn = False
        self._attempt_count = self._seen_success_count = 0
        self.s3 = self._clients[self._endpoint]

    def prepare(self, due_s: float = math.inf) -> None:
        """Select the endpoint and the intended start of the next operation."""
        self._due_s = due_s
        self._endpoint = next(self.work.endpoints)
        self.s3 = self._clients[self._endpoint]

    @abstractmethod
    def operate(self) -> None:
        """Perform the next operation of the workload."""

    def entries(self) -> Iterator[Entry]:
        """Yield the objects that only this user knows. The key space is not among them."""
        return iter(())

    def close(self) -> None:
        """Close the user's connections."""
        for client in self._clients.values():
            client.transport.close()

    def timed(self, name: str, size_bytes: int = 0) -> Request:
        """Return a context that times a request. An operation's first request includes its wait."""
        due_s, self._due_s = self._due_s, math.inf
        if due_s == math.inf:
            self.work.schedule.await_request()
        self._has_turn = True
        self._request = Request(self.work.meter, name, self._endpoint, due_s, size_bytes)
        return self._request

    def untimed(self) -> None:
        """Wait until a request may be sent outside `timed`."""
        self.work.schedule.await_request()
        self._has_turn = True

    def _pace(self) -> None:
        """Give each further page of a listing its own turn."""
        if not self._has_turn and self._request is not None:
            self.work.meter.exclude(self._request, self.work.schedule.await_request)
        self._has_turn = False

    def _retry(self, attempt: int, error: S3Error) -> bool:
        work, meter = self.work, self.work.meter
        is_deferrable = error.is_throttled and not meter.is_measuring
        if not (is_deferrable or work.plan.has_retries):
            return False
        self._attempt_count = 1 if attempt == 1 else self._attempt_count + 1
        # A store that serves the other users will also serve this user, at the latest after them.
        if is_deferrable and meter.success_count > self._seen_success_count:
            self._attempt_count = min(self._attempt_count, _PATIENT_ATTEMPT)
        self._seen_success_count = meter.success_count
        pause_s = work.retries.pause_s(self._attempt_count, error.status, error.code)
        if pause_s is None:
            return False
        meter.recording.retries[f"{error.status} {error.code}"] += 1
        gevent.sleep(pause_s)
        self.untimed()
        return True

    def read(
        self,
        name: str,
        key: str,
        allowed: Allowed,
        span: range | None = None,
        version_id: str = "",
        etag: Callable[[], str] = str,
    ) -> None:
        """Read an object or a range, and verify every byte and the metadata."""
        with self.timed(name) as request:
            size_bytes = VerifiedRead(key, allowed, span).run(self.s3, version_id)
            if size_bytes is not None:
                verify_etag(key, self.s3.response.header(b"etag"), etag(), "GET")
                request.size_bytes = size_bytes
                request.first_byte_s = self.s3.transport.first_byte_s
                self.work.meter.recording.verified_reads += 1


class MixUser(S3User):
    """Performs the operations of a mix on the worker's key space."""

    def __init__(self, work: WorkerContext) -> None:
        super().__init__(work)
        self._keys = work.keys
        self._mix = Weighted(work.plan.workload.mix)

    def operate(self) -> None:
        """Perform the next operation. If no object is available for it, write an object."""
        keys = self._keys
        kind = self._mix.at(next(self.work.operation_numbers) * GOLDEN_RATIO)
        name = REQUEST_NAMES[kind]
        if kind == "create":
            self.write(keys.add())
        elif kind == "put" or (index := keys.choose(is_for_change=kind == "delete")) is None:
            self.write(keys.choose_for_write())
        elif kind == "get":
            self._read_key(name, index)
        elif kind == "range":
            self._read_key(name, index, self._random_span(index))
        elif kind == "head":
            self._head(name, index)
        elif kind == "delete":
            self._delete(index)
        else:
            self._list(name, index, "/" if kind == "folders" else "")

    def check(self, index: int) -> None:
        """Verify a key with a read that is not measured."""
        self._read_key(CHECK, index)

    def check_listing(self, index: int) -> None:
        """Verify the listing of a key's directory with requests that are not measured."""
        self._list(LISTING_CHECK, index, "")

    def write(self, index: int) -> None:
        """Write new content to a key."""
        key, change, is_acknowledged = self._keys.key(index), self._keys.begin(index), False
        content, uncertain_count = change.content, self.s3.uncertain_count
        assert content is not None
        try:
            if content.size_bytes > self.work.plan.workload.part_size:
                self._upload_in_parts(key, content)
            else:
                body = Payload(content.pieces(key, 0, content.size_bytes))
                with self.timed("PutObject", body.size_bytes):
                    self.s3.put(key, body, content.headers(key))
                change.etag = self.s3.response.header(b"etag")
            is_acknowledged = True
        finally:
            may_recur = self.s3.uncertain_count > uncertain_count
            self._keys.finish(index, change, is_acknowledged=is_acknowledged, may_recur=may_recur)

    def _read_key(self, name: str, index: int, span: range | None = None) -> None:
        etag = partial(self._keys.certain_etag, index, self._keys.acknowledged[index])
        self.read(name, self._keys.key(index), self._allowed(index), span, etag=etag)

    def _head(self, name: str, index: int) -> None:
        key, since = self._keys.key(index), self._keys.acknowledged[index]
        with self.timed(name):
            verify_head(self.s3, key, self._allowed(index))
            etag = self._keys.certain_etag(index, since)
            verify_etag(key, self.s3.response.header(b"etag"), etag, "HEAD")

    def _upload_in_parts(self, key: str, content: ObjectContent) -> None:
        part_size = self.work.plan.workload.part_size
        with self.timed("CreateMultipartUpload"):
            upload_id = self.s3.create_upload(key, content.headers(key))
        etags = []
        try:
            for number, start in enumerate(range(0, content.size_bytes, part_size), 1):
                part = Payload(content.pieces(key, start, start + part_size))
                with self.timed("UploadPart", part.size_bytes):
                    etags.append(self.s3.upload_part(key, upload_id, number, part))
            with self.timed("CompleteMultipartUpload"):
                self.s3.complete_upload(key, upload_id, etags)
        except RequestFailed:
            self.untimed()
            with suppress(S3Error):  # The cleanup after the run tries again.
                self.s3.abort_upload(key, upload_id)
            raise

    def _delete(self, index: int) -> None:
        change, is_acknowledged = self._keys.begin(index, is_delete=True), False
        uncertain_count = self.s3.uncertain_count
        try:
            with self.timed("DeleteObject"):
                self.s3.delete(self._keys.key(index))
            is_acknowledged = True
        finally:
            may_recur = self.s3.uncertain_count > uncertain_count
            self._keys.finish(index, change, is_acknowledged=is_acknowledged, may_recur=may_recur)
        if next(self.work.delete_numbers) % _DELETES_PER_CHECK == 0:
            self._keys.retire(index)
            self.check(index)

    def _list(self, name: str, index: int, delimiter: str) -> None:
        keys, first = self._keys, index - index % DIRECTORY_KEYS
        before = keys.acknowledged[first : first + DIRECTORY_KEYS]
        with self.timed(name):
            try:
                listed = self.s3.list_entries(keys.directory(index), delimiter, _PAGE_SIZE)
            except S3Error as error:
                # A workload without listings must not need the permission.
                if name == LISTING_CHECK and error.code == "AccessDenied":
                    return
                raise
            by_name = {entry.name: entry for entry in listed}
            required, allowed = set(), set()
            indexes = range(first, min(first + DIRECTORY_KEYS, len(keys.acknowledged)))
            for neighbor, since in itertools.zip_longest(indexes, before):
                key = keys.key(neighbor)
                entry = key[: key.rindex("/") + 1] if delimiter else key
                contents = keys.allowed(neighbor, since) if since else [None]
                if all(contents):
                    required.add(entry)
                # Without `since`, the key was added during the request.
                if any(contents) or not since:
                    allowed.add(entry)
                if since and key in by_name:
                    self._verify_listed(by_name[key], neighbor, since)
            names = [entry.name for entry in listed]
            verify_listing(keys.directory(index), names, required, allowed)

    def _verify_listed(self, entry: Listed, index: int, since: Change) -> None:
        verify_listed_size(entry, self._keys.allowed(index, since))
        verify_etag(entry.name, entry.etag, self._keys.certain_etag(index, since), "a listing")

    def _allowed(self, index: int) -> Allowed:
        return partial(self._keys.allowed, index, self._keys.acknowledged[index])

    def _random_span(self, index: int) -> range:
        content = self._keys.acknowledged[index].content
        assert content is not None
        first = self.work.rng.randrange(content.size_bytes)
        return range(first, self.work.rng.randrange(first, content.size_bytes) + 1)
