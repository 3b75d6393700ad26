"""What regions store and exchange about the changes that a third region has not confirmed.

An *item* is a bucket, an identity or a key (`rucket.service.geo.progress.new_items`).
"""

from __future__ import annotations

import msgspec

from rucket.model.entities import EntityKey  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import Record


class NamedRequest(Record, frozen=True):
    """Identifies a request by what it names, so that the retries of a deletion can be recognized.

    Attributes:
        account_id: The account of the requester. Empty for the admin API, which spans all accounts.
        names: The values of the parameters, in lower case. They are sorted, so that every process
            encodes a request alike.
    """

    action: str
    account_id: str
    names: tuple[str, ...]

    def __post_init__(self) -> None:
        msgspec.structs.force_setattr(self, "names", tuple(sorted(set(self.names))))

    def overlaps(self, other: NamedRequest) -> bool:
        """Returns whether two requests may concern the same thing, such as a user and its key."""
        accounts = {self.account_id, other.account_id} - {""}
        shared = tuple(sorted({*self.names} & {*other.names}))
        return len(accounts) <= 1 and bool(shared) and shared in (self.names, other.names)


class UnconfirmedChange(Record, frozen=True):
    """The rows of one item that a request has changed, and that a region may lack.

    Attributes:
        users: The fields of each `UserChange`.
        deleted_buckets: The name and the owner of each deleted bucket.
        due_ms: When the request has certainly committed or failed. This is 0 once it has ended.
    """

    item: str
    buckets: tuple[str, ...] = ()
    users: tuple[tuple[str, str, str], ...] = ()
    access_keys: tuple[str, ...] = ()
    entities: tuple[EntityKey, ...] = ()
    deleted_buckets: tuple[tuple[str, str], ...] = ()
    deletion: NamedRequest | None = None
    due_ms: int = 0


class OutageQuery(Record, frozen=True):
    """A message to a responding region about a third region that does not confirm.

    Attributes:
        created: The items that the sender is about to create. The receiver must withhold them too.
        checked: The response lists those of these items that the receiver still withholds.
        unconfirmed: Changes that the receiver has merged, and must deliver too.
    """

    region: str
    created: tuple[str, ...] = ()
    checked: tuple[str, ...] = ()
    unconfirmed: tuple[UnconfirmedChange, ...] = ()
