"""Reads the accounts and buckets of a region with a few listings, instead of one request each."""

from __future__ import annotations

import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient, belongs_to_root
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.provider.resource_kind import require_connection

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket_platform.clients.admin import UserRecord
    from rucket_platform.clients.connection import Connection


class Inventory:
    """Serves one pass over a region's items, because it reads each listing only once.

    A listing only confirms that something exists. Everything that it lacks needs its own request,
    which also reports why a listing has failed.
    """

    def __init__(self, connect: Callable[[], AdminClient]) -> None:
        self._connect = connect
        self._lock = threading.Lock()
        self._listings: dict[object, Mapping[str, Any]] = {}

    @classmethod
    def of(cls, connection: Connection | None) -> Inventory:
        """Return an inventory that asks a ready node of the region."""
        return cls(lambda: AdminClient(require_connection(connection)))

    def find_user(self, name: str) -> UserRecord | None:
        """Like `AdminClient.find_user`."""
        return self._listing(AdminClient.first_users).get(name) or self._connect().find_user(name)

    def lists_own_bucket(self, name: str) -> bool:
        """Whether the root account is known to have the bucket."""
        return belongs_to_root(self._listing(AdminClient.buckets).get(name, {}))

    def _listing[Value](
        self, read: Callable[[AdminClient], Mapping[str, Value]]
    ) -> Mapping[str, Value]:
        with self._lock:
            if read not in self._listings:
                self._listings[read] = {}
                with suppress(AdminApiError, ServerUnreachable):
                    self._listings[read] = read(self._connect())
            return self._listings[read]
