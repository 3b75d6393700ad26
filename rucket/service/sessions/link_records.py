"""Records share links, so that their creators can list and withdraw them.

A record contains nothing from which the link could be rebuilt. The records stay in the region that
issued the links, but a withdrawal is a revocation, which applies in every region.
"""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.delegation import Revocable  # noqa: TC001 - msgspec reads the type
from rucket.model.errors import InvalidArgument
from rucket.model.records import Record
from rucket.service.commits import committed, new_commit_id
from rucket.service.index_prefetch import read_index
from rucket.service.sessions.revocation import is_any_revoked, revoke_session
from rucket.state.commands import NoteStream
from rucket.state.notes import Note
from rucket.state.rows import Codec

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

LINKS_PER_PAGE: Final = 100
_EXPIRED_PER_COMMIT: Final = 20
_CREATOR_SIZE_BYTES: Final = 16
_LINK_ID: Final = re.compile("[0-9]{12}-[A-Z0-9]{20}")


class LinkRecord(Record, frozen=True):
    """A share link.

    Attributes:
        revocations: The revocations that end the link.
    """

    access_key_id: str
    bucket: str
    key: str
    version_id: str
    created_ms: int
    expires_ms: int
    revocations: tuple[Revocable, ...] = ()

    @property
    def link_id(self) -> str:
        """The ID that withdraws the link. IDs sort by the expiration."""
        return f"{_position(self.expires_ms)}-{self.access_key_id}"


SHARE_LINK: Final = Note("share-links", b"link/", Codec(LinkRecord), None)
"""A link, named by a digest of its creator and by its ID."""


async def record_link(context: ServiceContext, creator: Requester, link: LinkRecord) -> None:
    """Stores a new link, and deletes some of the creator's expired records."""
    owner = _digest(creator)
    oldest = await read_index(context, lambda it: SHARE_LINK[owner].names(it, _EXPIRED_PER_COMMIT))
    first_valid = owner + _position(link.created_ms).encode()
    expired = [SHARE_LINK[name].deletion() for name in oldest if name < first_valid]
    notes = *expired, SHARE_LINK[owner][link.link_id].update(link)
    command = NoteStream(new_commit_id(context), SHARE_LINK.stream, None, notes)
    committed(await context.commits.commit(command))


async def list_links(
    context: ServiceContext, creator: Requester, after: str
) -> tuple[list[LinkRecord], str | None]:
    """Returns a page of links that are neither expired nor revoked, and the next page's marker."""
    owner = _digest(creator)
    start = owner + max(after, f"{_position(context.clock.wall_ms())}~").encode(errors="replace")

    def read(snapshot: Snapshot) -> tuple[list[LinkRecord], str | None]:
        found = list(SHARE_LINK[owner].scan(snapshot, LINKS_PER_PAGE, start).values())
        valid = [link for link in found if not is_any_revoked(snapshot, link.revocations)]
        return valid, found[-1].link_id if len(found) == LINKS_PER_PAGE else None

    return await read_index(context, read)


async def withdraw_link(context: ServiceContext, creator: Requester, link_id: str) -> None:
    """Ends one of the creator's links. Repeating the request is safe.

    Raises:
        InvalidArgument: The creator has no link with this ID.
    """
    link = None
    if _LINK_ID.fullmatch(link_id):
        link = await read_index(context, SHARE_LINK[_digest(creator)][link_id].read)
    if link is None:
        raise InvalidArgument(
            "You have created no share link with this ID in this region. Use an ID from the list "
            "of your links.",
            ArgumentName="id",
        )
    await revoke_session(context, link.access_key_id)


def _position(time_ms: int) -> str:
    return f"{time_ms // 1000:012}"


def _digest(creator: Requester) -> bytes:
    """Identifies a person across sessions.

    A role and a narrowing policy each give a separate list, because the list reveals object keys.
    """
    origin = None if creator.session is None else creator.session.origin
    person = ("", "", creator.user_id)
    if origin is not None:
        person = origin.issuer, origin.subject, origin.id
    limits = [[policy.document for policy in layer] for layer in creator.limits]
    encoded = msgspec.msgpack.encode((creator.canonical_id, person, creator.role_arn, limits))
    return hashlib.sha256(encoded).digest()[:_CREATOR_SIZE_BYTES]
