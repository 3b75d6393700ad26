"""Implements the `BackupTarget` port with a bucket in another S3 store."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

from rucket.model.errors import BackupTargetError, S3Error
from rucket.ports.backup_target import BLOBS, ListedFile, folder_layout
from rucket.service.bucket_replication.targets import ReplicaRefusedError
from rucket.wire.s3_client.backup_bucket import BackupBucket, S3Location
from rucket.wire.s3_client.backup_lock import PERIOD_S, S3BackupLock
from rucket.wire.s3_client.backup_retention import (
    RetentionUnknownError,
    extend_retention,
    is_versioned,
    read_retention,
)
from rucket.wire.s3_client.paging import IncompleteListingError, ListingCursor, decode_key
from rucket.wire.s3_client.peer import RESPONSE_SIZE_BYTES_MAX
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from contextlib import AbstractContextManager

    from rucket.ports.disk import Buffer
    from rucket.ports.random import Random
    from rucket.ports.threads import Signal, Threads
    from rucket.wire.s3_client.peer import S3Peer
    from rucket.wire.xml.reader import Element


_EXTENSIONS_AT_ONCE: Final = 64


class S3BackupTarget:
    """See `BackupTarget`.

    Args:
        threads: provides the thread that watches the lock, and the threads of `for_each`.
        random: generates the lock tokens.
        period_s: how often the lock is checked.
    """

    def __init__(
        self,
        peer: S3Peer,
        location: S3Location,
        threads: Threads,
        random: Random,
        sleep: Callable[[float], None],
        period_s: float = PERIOD_S,
    ) -> None:
        self._prefix = location.prefix
        self._threads = threads
        self._bucket = BackupBucket(peer, location, sleep)
        self._lock = S3BackupLock(self._bucket, threads, random, peer.clock, sleep, period_s)

    def lock(self) -> AbstractContextManager[None]:
        """See `BackupTarget.lock` and `S3BackupLock.held`."""
        return self._lock.held()

    def check_lock(self) -> None:
        """See `BackupTarget.check_lock`."""
        self._lock.check()

    def write(self, name: str, data: Buffer) -> None:
        """See `BackupTarget.write`."""
        self._bucket.request("PUT", name, body=data, before_attempt=self._lock.raise_if_lost)

    def read(self, name: str, size_bytes_max: int | None = None) -> bytes:
        """See `BackupTarget.read`."""
        data = b""
        while True:
            range_bytes = RESPONSE_SIZE_BYTES_MAX
            if size_bytes_max is not None:
                range_bytes = min(range_bytes, size_bytes_max - len(data))
            headers = {"range": f"bytes={len(data)}-{len(data) + range_bytes - 1}"}
            try:
                response = self._bucket.request("GET", name, headers=headers)
            except BackupTargetError as error:
                cause = error.__cause__
                if isinstance(cause, ReplicaRefusedError) and cause.code == "InvalidRange":
                    return data  # an empty object satisfies no range
                raise
            data += response.body
            total_text = response.headers.get("content-range", "").rpartition("/")[2]
            total_bytes = int(total_text) if total_text.isdecimal() else len(data)
            if len(data) >= min(total_bytes, size_bytes_max or total_bytes) or not response.body:
                return data

    def list_names(self, folder: str) -> list[str]:
        """See `BackupTarget.list_names`."""
        return sorted({file.name.removeprefix(f"{folder}/") for file in self._list(folder)})

    def list_blob_files(self) -> Iterator[ListedFile]:
        """See `BackupTarget.list_blob_files`."""
        return self._list(BLOBS)

    def for_each[T](
        self, items: Iterable[T], work: Callable[[T], object], concurrency: int
    ) -> None:
        """See `BackupTarget.for_each`."""
        remaining, mutex = iter(items), self._threads.lock()
        errors: list[Exception] = []

        def run_worker(finished: Signal) -> None:
            try:
                while not errors:
                    with mutex:
                        taken = list(islice(remaining, 1))
                    if not taken:
                        return
                    work(taken[0])
            except Exception as error:  # noqa: BLE001 -- raised after all workers finish
                errors.append(error)
            finally:
                finished.set()

        workers = [self._threads.signal() for _ in range(concurrency)]
        for finished in workers:
            self._threads.start(partial(run_worker, finished), "backup-request")
        for finished in workers:
            finished.wait()
        if errors:
            raise errors[0]

    def extend_retention(self, model: str, names: Iterable[str]) -> str:
        """See `BackupTarget.extend_retention`."""
        bucket = self._bucket
        try:
            wanted = read_retention(bucket, model) if is_versioned(bucket, model) else None
        except RetentionUnknownError as error:
            return str(error)
        if wanted is not None:
            self.for_each(names, partial(extend_retention, bucket, wanted), _EXTENSIONS_AT_ONCE)
        return ""

    def remove(self, name: str) -> None:
        """See `BackupTarget.remove`. In a versioned bucket this creates a delete marker."""
        try:
            with suppress(FileNotFoundError):
                self._bucket.request("DELETE", name, before_attempt=self._lock.check_unless_recent)
        except BackupTargetError as error:
            if not isinstance(error.__cause__, ReplicaRefusedError):
                raise
            raise self._bucket.error(
                f"the backup target refused to delete {name} ({error.__cause__}). The next backup "
                "tries again. To allow deletions, grant s3:DeleteObject to the backup "
                "credentials."
            ) from error

    def _list(self, folder: str) -> Iterator[ListedFile]:
        prefix = f"{self._prefix}{folder}/"
        cursor = ListingCursor(has_versions=False)
        greatest_key = ""
        try:
            while cursor.marker is not None:
                # Another program's key may have characters that XML cannot represent.
                query = {
                    "list-type": "2",
                    "prefix": prefix,
                    "encoding-type": "url",
                    **cursor.marker,
                }
                body = self._bucket.request("GET", "", query).body
                page = parse_document(body, "ListBucketResult", RESPONSE_SIZE_BYTES_MAX)
                entries = [_entry(each) for each in page.children_named("Contents")]
                for key, size_bytes in entries:
                    parent, _, name = key.removeprefix(self._prefix).rpartition("/")
                    if key.startswith(prefix) and folder_layout(parent).has_file(name):
                        yield ListedFile(key.removeprefix(self._prefix), size_bytes)
                last = max((key for key, _ in entries), default="")
                fields = {each.name: each.text for each in page.children}
                names = [(key, "") for key, _ in entries]
                cursor.advance(fields, names, has_new_entries=last > greatest_key)
                greatest_key = max(greatest_key, last)
        except S3Error as error:
            raise self._bucket.error(
                f"the listing of {prefix} is not a valid ListObjectsV2 response. Check that "
                "backup.url is an S3 endpoint."
            ) from error
        except IncompleteListingError as error:
            raise self._bucket.error(
                f"the listing of {prefix} is incomplete: {error}. Try again, and check the backup "
                "target if the error persists."
            ) from error


def _entry(element: Element) -> tuple[str, int | None]:
    size = element.optional_text("Size") or ""
    return decode_key(element.required_text("Key")), int(size) if size.isdecimal() else None
