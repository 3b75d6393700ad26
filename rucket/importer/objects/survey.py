"""Establishes the contents of a source bucket from independent evidence.

A repeated listing repeats its own faults. A second listing therefore uses another operation and
other page boundaries, and direct requests settle each key on which the listings disagree.
"""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket.importer.objects.connection import RejectedError, TransientError
from rucket.importer.objects.listing import ADDED_MARKER_PREFIX, Listed
from rucket.importer.objects.report import PAGE_SIZE
from rucket.importer.objects.source import ChangedError
from rucket.importer.objects.source_listing import Walk
from rucket.importer.objects.views import Fingerprint, View
from rucket.importer.objects.workers import drain, run_all
from rucket.model.errors import OperatingError
from rucket.wire.s3_client.paging import IncompleteListingError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.importer.objects.report import Observer, Options
    from rucket.importer.objects.source_listing import SourceListing
    from rucket.importer.objects.views import Views

STOP_WRITERS: Final = "Stop all writers and the source's lifecycle rules, and run the command again"
_BEFORE_SLASH: Final = frozenset(map(chr, range(ord(" "), ord("/"))))
_SIBLINGS_PER_PROBE: Final = 50
_UNREADABLE: Final = ""
_VERSION_ID_CHARACTERS_MAX: Final = 255


class _UnsettledError(Exception):
    """Direct requests do not reveal the versions of a key."""


class Survey:
    """Lists a bucket into `views`. Call `list_first`, and then `cross_check` or `matches`.

    Args:
        is_strict: Whether the source should be idle, so that a disagreement suggests a fault.

    Attributes:
        has_overlapped: Whether `cross_check` has also listed the bucket in overlapping pages.
    """

    def __init__(
        self,
        listing: SourceListing,
        views: Views,
        options: Options,
        observer: Observer,
        *,
        is_strict: bool,
    ) -> None:
        self._listing = listing
        self._views = views
        self._options = options
        self._observer = observer
        self._is_strict = is_strict
        self._tasks = listing.source.connection.tasks
        self._walk = Walk(options.prefix, options.page_size)
        self._last_key = ""
        self._second: list[View] = []
        self.has_overlapped = False

    async def list_first(self) -> None:
        """Lists the bucket once. If that already leaves disputed keys, call `cross_check`."""
        with _listing_errors():
            await self._list(View.FIRST, self._walk)
            await run_all(self._tasks, self._list_siblings, self._check_end)
        self._views.compare(View.SIBLINGS)
        if self._listing.lacks_markers:
            self._add_markers()
        else:
            for version in self._views.deleted_without_marker():
                self._views.dispute(version.key)

    def fingerprint(self) -> Fingerprint:
        """Identifies the bucket's contents, as far as they are known."""
        views, has_dates = self._views, not self._listing.is_versioned
        current = views.current_digest(View.FIRST, has_dates=has_dates)
        return Fingerprint(views.versions_digest(View.FIRST), current)

    async def matches(self, expected: Fingerprint) -> bool:
        """Returns whether the independent listings alone show the expected contents."""
        views, has_dates = self._views, not self._listing.is_versioned
        return all(
            views.current_digest(view, has_dates=has_dates) == expected.current
            if view is View.CURRENT
            else views.versions_digest(view) == expected.versions
            for view in await self._list_second()
        )

    async def cross_check(self, *, suspects_fault: bool = False) -> None:
        """Lists the bucket in other ways, and corrects the first listing."""
        views = self._views
        if self.has_overlapped:
            return
        views.remove_added_markers()
        if not self._second:
            self._second = await self._list_second()
            for view in self._second:
                views.compare(view)
        # Markers that the source has not issued can be slow, and writers cause disputes too.
        if suspects_fault or (self._is_strict and views.disputed_count()):
            self.has_overlapped = True
            with _listing_errors():
                await self._list(View.OVERLAPPING, self._walk._replace(on_gap=self._note_gap))
            views.compare(View.OVERLAPPING)
        views.clear_unsettled()

        async def settle(key: str) -> None:
            try:
                if self._listing.is_versioned:
                    await self._settle_history(key)
                    if View.CURRENT in self._second:
                        await self._settle_current(key)
                else:
                    await self._settle_object(key)
            except (_UnsettledError, IncompleteListingError, ChangedError, RejectedError) as error:
                views.add_unsettled(key, str(error))
            self._observer.advance(1)

        if count := views.disputed_count():
            self._observer.begin_stage(f"Disputed keys in {self._listing.source.name}", count)
            with _listing_errors():
                await drain(self._tasks, views.disputed(), settle, self._options.concurrency)
        self._add_markers()

    def _add_markers(self) -> None:
        """Keeps a key deleted if the source lists only noncurrent versions of it."""
        if not (self._listing.lacks_markers or View.CURRENT in self._second):
            return  # Nothing confirms the deletion, and the source may never set IsLatest.
        for newest in self._views.deleted_without_marker():
            if not (newest.is_delete_marker or self._views.is_unsettled(newest.key)):
                name = (ADDED_MARKER_PREFIX + newest.version_id)[:_VERSION_ID_CHARACTERS_MAX]
                marker = Listed(newest.key, name, newest.modified_ms, is_delete_marker=True)
                self._views.add(View.FIRST, [marker])

    async def _list(self, view: View, walk: Walk) -> None:
        def record(page: list[Listed], end: str) -> int:
            if view is not View.OWN:
                self._observer.advance(len(page))
            if view in {View.FIRST, View.SIBLINGS}:
                self._last_key = max([self._last_key, *(each.key for each in page)])
                while (end := end.rpartition("/")[0]) and end.startswith(self._options.prefix):
                    self._views.add_folder(end)
            new_count = self._views.add(view, page)
            return len(page) if view is View.SIBLINGS else new_count  # Folders can be nested.

        await self._listing.walk(walk, record)

    async def _list_second(self) -> list[View]:
        """Runs the independent listings that the source supports, and returns their views."""
        listing, done = self._listing, []
        walk = self._walk._replace(is_shifted=True)

        async def list_shifted() -> None:
            await self._list(View.SHIFTED, walk)
            done.append(View.SHIFTED)

        async def list_current() -> None:
            try:
                await self._list(View.CURRENT, walk._replace(is_current=True))
                done.append(View.CURRENT)
            except RejectedError as error:
                if not error.is_unsupported:
                    raise

        self._observer.begin_stage(f"Second listing of {listing.source.name}")
        with _listing_errors():
            if listing.is_versioned:
                await run_all(self._tasks, list_shifted, list_current)
            else:
                await list_current()
            if not done:
                await list_shifted()
        return done

    async def _list_siblings(self) -> None:
        """Lists the keys such as ``a.b`` beside each folder ``a/`` in which a page has ended.

        A store that walks a directory tree, such as SeaweedFS, visits the folder first, although
        these keys sort earlier. The next page then skips them, wherever the boundary lies.
        """

        async def list_beside(folder: str) -> None:
            for character in sorted(await self._sibling_characters(folder)):
                await self._list(View.SIBLINGS, self._walk._replace(prefix=folder + character))

        count = 0
        while not self._listing.source.is_minio and (folders := self._views.folders_after(count)):
            count += len(folders)
            await drain(self._tasks, iter(folders), list_beside, self._options.concurrency)

    async def _sibling_characters(self, folder: str) -> frozenset[str]:
        try:
            page = await self._listing.page(folder, _SIBLINGS_PER_PROBE, {"delimiter": "/"})
        except RejectedError as error:
            if not error.is_unsupported:
                raise
            return _BEFORE_SLASH
        names = [*page.folders, *(each.key for each in page.entries)]
        found = {name[len(folder) :][:1] for name in names if name.startswith(folder)}
        is_complete = page.fields.get("IsTruncated", "").strip().lower() == "false"
        return (
            _BEFORE_SLASH & found if is_complete or max(found, default="") > "/" else _BEFORE_SLASH
        )

    async def _check_end(self) -> None:
        key, listing = self._last_key, self._listing
        if self._is_strict and key:
            marker = {"key-marker" if listing.source.lists_versions else "start-after": key}
            page = await listing.page(self._walk.prefix, self._walk.page_size, marker)
            if any(
                each.key > key and each.key.startswith(self._walk.prefix) for each in page.entries
            ):
                raise OperatingError(
                    f"the source has more keys after the end of its listing at {key!r}. "
                    f"{STOP_WRITERS}"
                )
            if await self._ends_early(View.FIRST, key):
                self._views.dispute(key)

    async def _ends_early(self, view: View, key: str) -> bool:
        """Returns whether the source has more versions after the end of a key's history."""
        last = self._views.last_entry(view, key)
        if last is None or not self._listing.is_versioned:
            return False
        marker = {"key-marker": key, "version-id-marker": last.version_id}
        try:
            page = await self._listing.page(key, PAGE_SIZE, marker)
        except RejectedError:
            return False  # A store need not accept a marker that it has not issued.
        return any(each.key == key and not self._views.has(view, each) for each in page.entries)

    def _note_gap(self, omitted: Listed, is_inside_key: bool) -> None:  # noqa: FBT001 -- a callback
        self._views.dispute(omitted.key)
        if self._is_strict and not is_inside_key:
            raise IncompleteListingError(
                f"a page that starts before {omitted.key!r} omits that key, so the pages may omit "
                "other keys too. Stop all writers, or try another --page-size"
            )

    async def _readable_etag(self, key: str, *, is_empty: bool) -> str | None:
        """A key that cannot be read stays in the inventory, so that its copy names the error."""
        try:
            return await self._listing.current_etag(key, is_empty=is_empty, is_brief=True)
        except RejectedError:
            return _UNREADABLE
        except TransientError as error:
            if error.status:
                return _UNREADABLE
        return await self._listing.current_etag(key, is_empty=is_empty)

    async def _settle_object(self, key: str) -> None:
        views = self._views
        candidates = [entry for view in View for entry in views.entries(view, key)]
        is_empty = not all(each.size_bytes for each in candidates)
        etag = await self._readable_etag(key, is_empty=is_empty)
        matching = [each for each in candidates if each.etag == etag]
        if etag is not None and not matching:
            if len({(each.size_bytes, each.etag) for each in candidates}) > 1:
                raise _UnsettledError("the object matches none of its listed ETags")
            matching = candidates
        views.clear(View.FIRST, key)
        views.add(View.FIRST, matching[:1])

    async def _settle_history(self, key: str) -> None:
        def refuse_gap(*_: object) -> None:
            raise _UnsettledError("the pages of the key's own listing skip versions")

        views = self._views
        views.clear(View.OWN, key)
        await self._list(View.OWN, Walk(key, PAGE_SIZE, on_gap=refuse_gap, key=key))
        for version in views.missing_from(View.OWN, key):
            if await self._listing.is_absent(version):
                views.discard(version)
        complete = views.complete_view(key)
        if complete is None:
            raise _UnsettledError("no listing has all of the key's versions")
        views.adopt(complete, key)
        if await self._ends_early(View.FIRST, key):
            raise _UnsettledError("every listing ends before the key's oldest version")

    async def _settle_current(self, key: str) -> None:
        """Checks the settled history against ListObjectsV2."""
        views = self._views
        shown = next(views.entries(View.CURRENT, key), None)
        latest = next((each for each in views.entries(View.FIRST, key) if each.is_latest), None)
        if latest is None and shown is not None:  # The source may never set IsLatest.
            versions = views.entries(View.FIRST, key)
            latest = next((each for each in versions if each.etag == shown.etag), None)
        expected = None if latest is None or latest.is_delete_marker else latest.etag
        if latest is not None and expected == (shown and shown.etag):
            return
        etag = await self._readable_etag(key, is_empty=True)
        if etag != expected and not (etag == _UNREADABLE and shown is None and expected):
            raise _UnsettledError("the listed versions do not match the key's current object")
        if expected is None:
            views.clear(View.CURRENT, key)


@contextmanager
def _listing_errors() -> Iterator[None]:
    try:
        yield
    except (IncompleteListingError, RejectedError, TransientError) as error:
        raise OperatingError(f"the source's listing is incomplete: {error}") from error
