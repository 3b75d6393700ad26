"""What regions store and exchange about the changes that a third region has not confirmed.

An *item* is a bucket, an identity or a key (`rucket.service.geo.progress.new_items`).
"""

from __future__ import annotations

from rucket.model.entities import EntityKey  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import Record


class DeletionRequest(Record, frozen=True):
    """Identifies a request that deletes something, so that its retries can be recognized.

    Attributes:
        account_id: The account of the requester. Empty for the admin API, which spans all accounts.
        names: The values of the parameters that name the deleted thing.
    """

    action: str
    account_id: str
    names: frozenset[str]

    def overlaps(self, other: DeletionRequest) -> bool:
        """Returns whether one request may delete what the other names, such as a user's key."""
        accounts = {self.account_id, other.account_id} - {""}
        return len(accounts) <= 1 and (self.names <= other.names or other.names <= self.names)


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
    deletion: DeletionRequest | None = None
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
