"""Clients of a bucket with versions and object lock, and what they remember of it.

Each keeps the versions that it has made: nobody else touches those, so that it knows, over all
crashes, what a version has to be. What had no answer may have happened or not. In the end all of
them are compared with the listing of the bucket.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import quote

from defusedxml.ElementTree import fromstring

from rucket.ports.transport import ConnectionLostError
from tests.simulation.bodies import make_body
from tests.simulation.s3_client import WRITE_ID_HEADER, UnavailableError, child_text
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable
    from xml.etree.ElementTree import Element

    from tests.simulation.http_exchange import HttpResponse
    from tests.simulation.s3_client import S3Client
    from tests.simulation.world import World

VERSIONED_BUCKET = "versions"
_KEYS = ("a", "a/b", "c")
_PAUSE_S_MAX = 0.05
_VERSIONS_PER_PAGE = 7
_XMLNS = "{http://s3.amazonaws.com/doc/2006-03-01/}"


class VersionsDisagreeError(SimulationError):
    """A version isn't what its client knows that it is."""


@dataclass(slots=True)
class _Kept:
    """A version, or a delete marker, as its client knows it.

    Attributes:
        body: None for a delete marker.
        tags, holds: what may be so: the last that was acknowledged, and what had no answer since.
        may_be_gone: whether it was to be deleted.
    """

    key: str
    version_id: str
    write_id: str = ""
    body: bytes | None = None
    tags: set[str] = field(default_factory=lambda: {""})
    holds: set[bool] = field(default_factory=lambda: {False})
    may_be_gone: bool = False
    is_gone: bool = False


@dataclass(slots=True)
class UnansweredWrites:
    """What may be in the bucket, though no client knows its version id."""

    write_ids: set[str] = field(default_factory=set)
    marker_count: int = 0


class VersionKeeper:
    """One client and its versions."""

    def __init__(self, world: World, name: str, s3: S3Client, unanswered: UnansweredWrites) -> None:
        self.name = name
        self.counts: dict[str, int] = {}
        self._world = world
        self._s3 = s3
        self._unanswered = unanswered
        self._random: random.Random = world.scheduler.random_stream(f"versions/{name}")
        self._kept: list[_Kept] = []
        self._write_count = 0

    async def run(self, request_count: int) -> None:
        """Sends about so many requests."""
        actions: tuple[tuple[int, Callable[[], Awaitable[None]]], ...] = (
            (8, self._put),
            (2, self._hide),
            (4, self._delete),
            (4, self._tag),
            (3, self._hold),
            (6, self._check_one),
        )
        weights = [weight for weight, _ in actions]
        for _ in range(request_count):
            await self._world.client_tasks.sleep(self._random.random() * _PAUSE_S_MAX)
            (_, act) = self._random.choices(actions, weights)[0]
            try:
                await act()
            except ConnectionLostError, TimeoutError, UnavailableError:
                self._count("no answer about versions")

    def _count(self, what: str) -> None:
        self.counts[what] = self.counts.get(what, 0) + 1

    def _some(self) -> _Kept | None:
        """A version that isn't gone for sure."""
        there = [kept for kept in self._kept if not kept.is_gone and kept.body is not None]
        return self._random.choice(there) if there else None

    async def _send(
        self,
        method: str,
        key: str,
        query: str = "",
        headers: dict[str, str] | None = None,
        body: bytes = b"",
    ) -> HttpResponse:
        """The answer.

        Raises:
            UnavailableError: it says nothing.
        """
        path = f"/{VERSIONED_BUCKET}/{key}" if key else f"/{VERSIONED_BUCKET}"
        request, response = await self._s3.send(method, path, query, headers, body)
        if response.status >= 500:
            self._s3.unknown(request, response)
            raise UnavailableError
        return response

    async def _put(self) -> None:
        self._write_count += 1
        key, write_id = self._random.choice(_KEYS), f"{self.name}-{self._write_count}"
        body = make_body(write_id, self._random.choice((0, 100, 10_000)))
        self._unanswered.write_ids.add(write_id)
        response = await self._send("PUT", key, "", {WRITE_ID_HEADER: write_id}, body)
        self._expect(response, f"PUT {key}", 200)
        self._unanswered.write_ids.remove(write_id)
        self._kept.append(_Kept(key, response.headers["x-amz-version-id"], write_id, body))
        self._count("version made")

    async def _hide(self) -> None:
        key = self._random.choice(_KEYS)
        self._unanswered.marker_count += 1
        response = await self._send("DELETE", key)
        self._expect(response, f"DELETE {key}", 204)
        self._unanswered.marker_count -= 1
        self._kept.append(_Kept(key, response.headers["x-amz-version-id"]))
        self._count("delete marker made")

    async def _delete(self) -> None:
        """By its id; a legal hold keeps it."""
        kept = self._some()
        if kept is None:
            return
        before, kept.may_be_gone = kept.may_be_gone, kept.may_be_gone or False in kept.holds
        response = await self._send("DELETE", kept.key, _named(kept))
        if response.status == 403 and True in kept.holds:
            kept.may_be_gone = before
            self._count("version kept by a hold")
            return
        self._expect(response, f"DELETE {kept}", 204)
        if False not in kept.holds:
            raise VersionsDisagreeError(f"{kept} is held, and was deleted")
        kept.is_gone = True
        self._count("version deleted")

    async def _tag(self) -> None:
        kept = self._some()
        if kept is None:
            return
        value = str(self._random.randrange(1_000_000))
        document = (
            f"<Tagging><TagSet><Tag><Key>n</Key><Value>{value}</Value></Tag></TagSet></Tagging>"
        )
        if await self._change(kept, "tagging", document, lambda: kept.tags.add(value)):
            kept.tags = {value}

    async def _hold(self) -> None:
        kept = self._some()
        if kept is None:
            return
        is_held = self._random.random() < 0.5
        document = f"<LegalHold><Status>{'ON' if is_held else 'OFF'}</Status></LegalHold>"
        if await self._change(kept, "legal-hold", document, lambda: kept.holds.add(is_held)):
            kept.holds = {is_held}

    async def _change(
        self, kept: _Kept, what: str, document: str, note: Callable[[], None]
    ) -> bool:
        """Changes something of a version in place; whether it was there."""
        note()
        response = await self._send(
            "PUT", kept.key, f"{what}=&{_named(kept)}", {}, document.encode()
        )
        if self._is_missing(kept, response):
            return False
        self._expect(response, f"PUT {what} of {kept}", 200)
        self._count(f"{what} changed")
        return True

    def _is_missing(self, kept: _Kept, response: HttpResponse) -> bool:
        if response.status != 404:
            if kept.is_gone:
                raise VersionsDisagreeError(f"{kept} was deleted, and answers {response.status}")
            return False
        if not kept.may_be_gone:
            raise VersionsDisagreeError(f"{kept} isn't there any more")
        kept.is_gone = True
        return True

    async def _check_one(self) -> None:
        if self._kept:
            await self._check(self._random.choice(self._kept))

    async def _check(self, kept: _Kept) -> None:
        response = await self._send("GET", kept.key, _named(kept))
        if self._is_missing(kept, response):
            return
        if kept.body is None:
            self._expect(response, f"GET {kept}", 405)
            return
        self._expect(response, f"GET {kept}", 200)
        if response.headers[WRITE_ID_HEADER] != kept.write_id or response.body != kept.body:
            raise VersionsDisagreeError(f"{kept} has other bytes, or is another one")
        response = await self._send("GET", kept.key, f"tagging=&{_named(kept)}")
        self._expect(response, f"GET tagging of {kept}", 200)
        tag = next(fromstring(response.body).iter(f"{_XMLNS}Value"), None)
        value = "" if tag is None else tag.text
        if value not in kept.tags:
            raise VersionsDisagreeError(f"{kept} has the tag {value!r}")
        self._count("version checked")

    def _expect(self, response: HttpResponse, what: str, status: int) -> None:
        if response.status != status:
            raise VersionsDisagreeError(f"{what}: {response.status} {response.body[:500]!r}")

    async def check_all(self) -> None:
        """Looks at each version, once nothing is going on any more."""
        for kept in self._kept:
            await self._check(kept)

    def check_places(self, places: dict[str, int]) -> set[str]:
        """Compares its versions with where a listing has them; returns their ids.

        Raises:
            VersionsDisagreeError: one is missing, or was deleted; or an older one comes first.
        """
        newest: dict[str, int] = {}
        for kept in reversed(self._kept):
            place = places.get(kept.version_id)
            if (place is None and not kept.may_be_gone) or (place is not None and kept.is_gone):
                raise VersionsDisagreeError(f"{kept} is at place {place} of the listing")
            if place is None:
                continue
            if place < newest.get(kept.key, -1):
                raise VersionsDisagreeError(f"{kept} comes before one that is newer")
            newest[kept.key] = place
        return {kept.version_id for kept in self._kept}

    async def list_all(self) -> list[Element]:
        """All versions and delete markers, as a listing has them."""
        entries: list[Element] = []
        markers = ""
        while True:
            query = f"max-keys={_VERSIONS_PER_PAGE}&versions={markers}"
            response = await self._send("GET", "", query)
            self._expect(response, "GET ?versions", 200)
            root = fromstring(response.body)
            wanted = (f"{_XMLNS}Version", f"{_XMLNS}DeleteMarker")
            entries += [entry for entry in root if entry.tag in wanted]
            if child_text(root, "IsTruncated") != "true":
                return entries
            key, version_id = (
                quote(child_text(root, name), safe="")
                for name in ("NextKeyMarker", "NextVersionIdMarker")
            )
            markers = f"&key-marker={key}&version-id-marker={version_id}"


async def check_listing(keepers: list[VersionKeeper], unanswered: UnansweredWrites) -> None:
    """Compares what all clients know with the listing, once nothing is going on any more.

    Raises:
        VersionsDisagreeError: a version is missing, was deleted or made by nobody, or lies wrong.
    """
    entries = await keepers[0].list_all()
    listed = [
        (child_text(entry, "Key"), child_text(entry, "VersionId"), child_text(entry, "IsLatest"))
        for entry in entries
    ]
    places = {version_id: place for place, (_, version_id, _) in enumerate(listed)}
    if len(places) != len(listed) or [key for key, _, _ in listed] != sorted(
        key for key, _, _ in listed
    ):
        raise VersionsDisagreeError(f"a listing in no order: {listed}")
    for place, (key, _, is_latest) in enumerate(listed):
        is_first = place == 0 or listed[place - 1][0] != key
        if is_latest != ("true" if is_first else "false"):
            raise VersionsDisagreeError(f"{listed[place]} is the latest, or isn't")
    known: set[str] = set()
    for keeper in keepers:
        known |= keeper.check_places(places)
    others = [entry for entry in entries if child_text(entry, "VersionId") not in known]
    marker_count = sum(entry.tag.endswith("DeleteMarker") for entry in others)
    made_count = len(others) - marker_count
    if marker_count > unanswered.marker_count or made_count > len(unanswered.write_ids):
        raise VersionsDisagreeError(f"nobody made all of {len(others)} versions")


def _named(kept: _Kept) -> str:
    return f"versionId={quote(kept.version_id, safe='')}"
