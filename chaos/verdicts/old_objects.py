"""Objects that are written once before or during a scenario, and checked at its end.

The workload overwrites its few keys many times a second, so it cannot notice a store that loses or
revives older data. These objects also cover the requests that the workload never sends.
"""

from __future__ import annotations

import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from chaos.verdicts.history_verdicts import verdict_of
from loadtests.contents import CONTENT_TYPE, LABEL_NAME, ObjectContent, plain_etag
from loadtests.manifest.checking import ObjectReader, Thoroughness, WrongObjectError, check_objects
from loadtests.manifest.entries import Entry
from rucket_platform.clients.retries import Cause, UncertainOutcome, cause_of, status_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from chaos.verdicts.history_verdicts import Verdict

PREFIX = "old/"
_KIB, _MIB = 1024, 1024 * 1024
# The sizes reach the inline, replicated and erasure-coded layouts, and end inside a block.
_SIZES_BYTES = (0, 1, 700, 4 * _KIB, 9_001, 64 * _KIB, 200_003, 2_100, _MIB + 70_001)
_SIZES_DURING_FAULTS_BYTES = (300, 5_000, 70_001, 1_500, 200_003)
_PART_BYTES = 5 * _MIB
_SPARE_COUNT = 24
_FAILURES_IN_A_ROW_MAX = 3
_FIRST_PAUSE_S, _PAUSE_GROWTH = 0.3, 1.015
"""The pause grows, so that a long scenario writes only a few hundred objects."""
_PAGE_SIZE = 23
_ERRORS = (BotoCoreError, ClientError, ResponseParserError, UncertainOutcome, OSError, KeyError)


class OldObjects:
    """Writes the objects, and keeps their manifest in memory.

    A key is changed only after its previous change was acknowledged. Objects that are read, copied
    or changed during the faults were written beforehand, so every region already has them.
    """

    def __init__(self, bucket: str, seed: int, *, is_versioned: bool) -> None:
        self._bucket = bucket
        self._is_versioned = is_versioned
        self._rng = random.Random(seed)
        self._numbers = itertools.count()
        self._entries: dict[str, Entry] = {}
        self._versions: list[Entry] = []
        self._untouched: list[str] = []
        self._spare: list[str] = []
        self._uploads: list[Callable[[Any], None]] = []
        self._succeeded: set[str] = set()
        self._unsupported: set[str] = set()
        self._errors: dict[str, str] = {}
        self._problems: list[str] = []

    def write_before(self, client: Any) -> None:
        """Write, copy, overwrite and delete objects, and start uploads that outlast the faults."""
        steps: list[tuple[str, Callable[[Any], object]]] = [
            *(("writes", partial(self._add, self._untouched, size)) for size in _SIZES_BYTES),
            *(("writes", partial(self._add, self._spare, 500 * n)) for n in range(_SPARE_COUNT)),
            ("multipart uploads", partial(self._upload, _PART_BYTES + 100_001)),
            ("multipart uploads", partial(self._start_lasting_upload, 150_001)),
            ("aborted uploads", self._abort),
            ("copies", partial(self._copy, -1)),
            ("copies", self._move),
            ("overwrites", self._overwrite),
            ("deletions", self._delete),
            ("batch deletions", partial(self._delete, is_batch=True)),
        ]
        failures = 0
        for kind, step in steps:
            failures = 0 if self._try(kind, step, client) else failures + 1
            if failures == _FAILURES_IN_A_ROW_MAX:
                self._problems.append(f"{kind} failed before any fault: {self._errors[kind]}")
                return

    @contextmanager
    def writing(self, clients: Sequence[Any]) -> Iterator[None]:
        """Send a few requests per second while the context is open. None is retried."""
        stopping = threading.Event()

        def run() -> None:
            def size() -> int:
                return self._rng.choice(_SIZES_DURING_FAULTS_BYTES)

            write = ("writes", lambda client: self._add([], size(), client))
            steps: list[tuple[str, Callable[[Any], object]]] = [
                write,
                ("range reads", self._read_ranges),
                ("multipart uploads", lambda client: self._upload(size(), client)),
                ("deletions", self._delete),
                write,
                ("copies", lambda client: self._copy(self._rng.randrange(100), client)),
                ("range reads", self._read_ranges),
                ("overwrites", self._overwrite),
            ]
            pause_s = _FIRST_PAUSE_S
            for kind, step in itertools.cycle(steps):
                if stopping.wait(pause_s):
                    return
                self._try(kind, step, self._rng.choice(clients))
                pause_s *= _PAUSE_GROWTH

        with ThreadPoolExecutor(1, thread_name_prefix="chaos-old-objects") as threads:
            writer = threads.submit(run)
            try:
                yield
            finally:
                stopping.set()
            writer.result()

    def complete_uploads(self, client: Any, timeout_s: float) -> None:
        """Complete the uploads whose parts were acknowledged before the faults."""
        deadline_s = time.monotonic() + timeout_s
        for complete in self._uploads:
            # A node may still be recovering. `check` finds the object if a response was lost.
            while not self._try("uploads across the faults", complete, client):
                is_gone = "NoSuchUpload" in self._errors["uploads across the faults"]
                if is_gone or time.monotonic() > deadline_s:
                    break
                time.sleep(1)

    def check(self, clients: Sequence[Any]) -> Verdict:
        """Read and list every object through each client."""
        entries, problems = [*self._entries.values(), *self._versions], list(self._problems)
        for number, client in enumerate(clients):
            thoroughness = Thoroughness(len(clients), number, _PAGE_SIZE)
            found = check_objects(client, self._bucket, PREFIX, entries, thoroughness)
            place = f" (at {client.meta.endpoint_url})" if len(clients) > 1 else ""
            problems += [text + place for text in (*found.wrong, *found.listing, *found.unchecked)]
        problems += [
            f"{kind} never succeeded: {error}"
            for kind, error in self._errors.items()
            if kind not in self._succeeded
        ]
        deleted = sum(entry.allowed == (None,) for entry in entries)
        observed = f"{len(entries) - deleted} objects and {deleted} deleted keys"
        if self._unsupported:
            observed += f". Not supported or denied: {', '.join(sorted(self._unsupported))}"
        return verdict_of("old objects", problems, observed)

    def _try(self, kind: str, step: Callable[[Any], object], client: Any) -> bool:
        """Run a step, and return False if it failed. Its key then has two valid states."""
        if kind in self._unsupported:
            return True
        try:
            step(client)
        except WrongObjectError as error:
            self._problems.append(str(error))
        except _ERRORS as error:
            if not _is_unsupported(error) or kind in self._succeeded:
                self._errors[kind] = str(error)
                return False
            self._unsupported.add(kind)
        else:
            self._succeeded.add(kind)
        return True

    def _new_key(self, kind: str) -> str:
        return f"{PREFIX}{kind}/{next(self._numbers)}"

    def _change(
        self, key: str, content: ObjectContent | None, send: Callable[[], Any], source: str = ""
    ) -> None:
        """Record that both states are valid, until the store acknowledges the change."""
        before = self._entries[key].allowed if key in self._entries else (None,)
        self._entries[key] = Entry(key, tuple(dict.fromkeys((*before, content))), source=source)
        response = send()
        etag = plain_etag(response.get("CopyObjectResult", response).get("ETag", ""))
        self._entries[key] = Entry(key, (content,), etag=etag, source=source)
        if self._is_versioned and content and (version_id := response.get("VersionId")):
            self._versions.append(Entry(key, (content,), version_id, etag, source))

    def _where(self, key: str, content: ObjectContent | None = None) -> dict[str, Any]:
        where: dict[str, Any] = {"Bucket": self._bucket, "Key": key}
        if content is not None:
            where |= {"ContentType": CONTENT_TYPE, "Metadata": {LABEL_NAME: content.label(key)}}
        return where

    def _put(self, key: str, content: ObjectContent, client: Any) -> None:
        where = self._where(key, content)
        self._change(key, content, lambda: client.put_object(**where, Body=content.body(key)))

    def _add(self, keys: list[str], size_bytes: int, client: Any) -> None:
        key = self._new_key("written")
        self._put(key, ObjectContent(1, size_bytes), client)
        keys.append(key)

    def _overwrite(self, client: Any) -> None:
        if self._spare:
            self._put(self._spare.pop(), ObjectContent(2, 20_000), client)

    def _delete(self, client: Any, *, is_batch: bool = False) -> None:
        if not self._spare:
            return
        key = self._spare.pop()

        def delete_batch() -> dict[str, Any]:
            response = client.delete_objects(
                Bucket=self._bucket, Delete={"Objects": [{"Key": key}]}
            )
            if errors := response.get("Errors"):
                raise ClientError({"Error": errors[0]}, "DeleteObjects")
            return {}

        delete = delete_batch if is_batch else lambda: client.delete_object(**self._where(key))
        self._change(key, None, delete)

    def _copy(self, index: int, client: Any) -> None:
        if self._untouched:
            # Only the first copy is large, because some scenarios have small disks.
            sources = self._untouched if index < 0 else self._untouched[:-1] or self._untouched
            self._copy_from(sources[index % len(sources)], client)

    def _move(self, client: Any) -> None:
        """Delete the source of a copy, with which the copy may share its data."""
        self._add(self._spare, 300_001, client)
        self._copy_from(self._spare[-1], client)
        self._delete(client)

    def _copy_from(self, source: str, client: Any) -> None:
        key, (content,) = self._new_key("copied"), self._entries[source].allowed
        send = partial(client.copy_object, **self._where(key), CopySource=self._where(source))
        self._change(key, content, send, source)

    def _send_parts(self, size_bytes: int, client: Any) -> tuple[dict[str, Any], list[Any]]:
        key, content = self._new_key("uploaded"), ObjectContent(1, size_bytes)
        self._entries[key] = Entry(key, (None,))
        upload_id = client.create_multipart_upload(**self._where(key, content))["UploadId"]
        upload, body, parts = self._where(key) | {"UploadId": upload_id}, content.body(key), []
        for number, start in enumerate(range(0, size_bytes, _PART_BYTES), 1):
            part = body[start : start + _PART_BYTES]
            etag = client.upload_part(**upload, PartNumber=number, Body=part)["ETag"]
            parts.append({"PartNumber": number, "ETag": etag})
        return upload, parts

    def _complete(
        self, size_bytes: int, upload: dict[str, Any], parts: list[Any], client: Any
    ) -> None:
        send = partial(client.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts})
        self._change(upload["Key"], ObjectContent(1, size_bytes), send)

    def _upload(self, size_bytes: int, client: Any) -> None:
        self._complete(size_bytes, *self._send_parts(size_bytes, client), client)

    def _start_lasting_upload(self, size_bytes: int, client: Any) -> None:
        upload, parts = self._send_parts(size_bytes, client)

        def complete(client: Any) -> None:
            try:
                self._complete(size_bytes, upload, parts, client)
            except ClientError, UncertainOutcome:
                # An earlier attempt may have completed the upload.
                with suppress(*_ERRORS):
                    client.head_object(**self._where(upload["Key"]))
                    return
                raise

        self._uploads.append(complete)

    def _abort(self, client: Any) -> None:
        client.abort_multipart_upload(**self._send_parts(10_000, client)[0])

    def _read_ranges(self, client: Any) -> None:
        if self._untouched:
            entry = self._entries[self._rng.choice(self._untouched)]
            try:
                ObjectReader(client, self._bucket, entry).check_ranges(self._rng)
            except WrongObjectError as error:
                raise WrongObjectError(f"{entry}: {error}, during the scenario") from None


def _is_unsupported(error: Exception) -> bool:
    if not isinstance(error, ClientError):
        return False
    # Some stores reject the checksum that boto3 sends with DeleteObjects.
    is_batch = error.operation_name == "DeleteObjects"
    is_lacking = cause_of(error) in {Cause.NOT_SUPPORTED, Cause.DENIED}
    return is_lacking or (is_batch and status_of(error) == HTTPStatus.BAD_REQUEST)
