"""Listing workloads: pages of 1,000 keys, and first pages of listings with a delimiter.

The keys are spread evenly over 1,000 folders, 50 for each initial letter. The folders are the same
whether the data set has ten thousand keys or a million, so the same page can be requested from
both. Comparing the two shows whether the cost of a page grows with the number of skipped keys.
"""

import enum
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

from loadtests.bench.clients.http_load import LoadError, Request, Script, run_scripts
from loadtests.bench.clients.signing import Signer
from loadtests.bench.clients.store import CONNECTION_COUNT, Store
from loadtests.bench.workloads.basic_workloads import StagedRun
from rucket_platform.clients.listings import keys_of

LETTERS = "abcdefghijklmnopqrst"
FOLDERS_PER_LETTER = 50
FOLDER_COUNT = len(LETTERS) * FOLDERS_PER_LETTER
PAGE_COUNT = 1000
FOLDERS_PER_BATCH = 20


class Page(enum.Enum):
    """The kinds of listing page that a workload can request."""

    KEYS = "1000 keys"
    ALL_FOLDERS = "1000 folders"
    SOME_FOLDERS = "50 folders"


@dataclass(frozen=True, slots=True)
class ListPages:
    """Requests ListObjectsV2 pages of a given kind. The number of stored objects must be a multiple
    of 1,000.
    """

    object_count: int
    page: Page

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"{CONNECTION_COUNT} clients LIST {self.page.value} of {self.object_count}"

    def prepare(self, store: Store) -> None:
        """Upload the objects, unless an earlier workload or run has already done so."""
        upload_listing_objects(store, self.object_count)

    def stage(self, store: Store) -> StagedRun:
        """Sign requests for pages across the key space. Each response's entry count is checked."""
        requests = list(self.requests(store))
        entry_tag = b"<Key>" if self.page is Page.KEYS else b"<CommonPrefixes>"
        expected = FOLDERS_PER_LETTER if self.page is Page.SOME_FOLDERS else PAGE_COUNT

        def script(first: int) -> Script:
            for number in count(first):
                response = yield requests[number % len(requests)]
                found = response.body.count(entry_tag)
                if found != expected:
                    raise LoadError(
                        f"{store.name}: a listing page has {found} entries, expected {expected}"
                    )

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, [script(first) for first in range(CONNECTION_COUNT)], seconds
            ),
        )

    def requests(self, store: Store) -> Iterator[Request]:
        """Yield the signed requests."""
        signer = store.signer()
        prefix = listed_prefix(self.object_count)
        if self.page is Page.ALL_FOLDERS:
            yield _list(signer, store, {"prefix": prefix, "delimiter": "/"})
        elif self.page is Page.SOME_FOLDERS:
            for letter in LETTERS:
                yield _list(signer, store, {"prefix": prefix + letter, "delimiter": "/"})
        else:
            # At least a full page of keys follows each of these folders.
            keys_per_folder = self.object_count // FOLDER_COUNT
            for folder in folders()[
                : FOLDER_COUNT - max(1, PAGE_COUNT // keys_per_folder) + 1 : 50
            ]:
                yield _list(signer, store, {"prefix": prefix, "start-after": f"{prefix}{folder}"})


def listed_prefix(object_count: int) -> str:
    """Return the key prefix of the data set with `object_count` objects."""
    return f"listed-{object_count}/"


def folders() -> list[str]:
    """Return the folder names in listing order."""
    return [f"{letter}{n:02d}" for letter in LETTERS for n in range(FOLDERS_PER_LETTER)]


def upload_listing_objects(store: Store, object_count: int) -> None:
    """Upload `object_count` one-byte objects, spread evenly across the folders.

    Does nothing if the objects have already been uploaded.

    Raises:
        LoadError: A PUT failed, or a batch took too long.
    """
    prefix = listed_prefix(object_count)
    marker_key = f"{prefix.rstrip('/')}.complete"
    s3 = store.s3()
    if any(keys_of(s3, Bucket=store.listing_bucket, Prefix=marker_key)):
        return
    keys_per_folder = object_count // FOLDER_COUNT
    names = folders()
    for start in range(0, FOLDER_COUNT, FOLDERS_PER_BATCH):
        requests: list[Request] = []
        for folder in names[start : start + FOLDERS_PER_BATCH]:
            requests += store.put_requests(
                f"{prefix}{folder}", range(keys_per_folder), 1, bucket=store.listing_bucket
            )
        store.send_all(requests)
    s3.put_object(Bucket=store.listing_bucket, Key=marker_key, Body=b"")


def _list(signer: Signer, store: Store, query: dict[str, str]) -> Request:
    requested = {"list-type": "2", "max-keys": str(PAGE_COUNT), **query}
    head = signer.head("GET", f"/{store.listing_bucket}", query=requested)
    return Request("LIST", head, keep_body=True)
