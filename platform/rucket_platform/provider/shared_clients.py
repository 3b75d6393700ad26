"""Lets the items of a region share their clients, which cost more to create than a request."""

from __future__ import annotations

import threading
from contextlib import ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any

from rucket_platform.provider.resource_kind import require_connection

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from contextlib import AbstractContextManager

    from rucket_platform.clients.connection import Connection


class _Shared:
    lock = threading.Lock()
    clients: dict[int, tuple[ExitStack, dict[object, Any]]] = {}  # noqa: RUF012 -- a namespace
    """The open clients, by the identity of the connection."""


@contextmanager
def sharing_clients(connection: Connection | None) -> Iterator[None]:
    """Keep the clients of this very connection object open until the block ends."""
    with ExitStack() as stack:
        _Shared.clients[id(connection)] = stack, {}
        stack.callback(_Shared.clients.pop, id(connection))
        yield


def client_for[Client](
    create: Callable[[Connection], AbstractContextManager[Client]], connection: Connection | None
) -> AbstractContextManager[Client]:
    """Return the shared client for a ready node, or a new client outside of `sharing_clients`."""
    ready = require_connection(connection)
    if (shared := _Shared.clients.get(id(connection))) is None:
        return create(ready)
    stack, clients = shared
    with _Shared.lock:
        if (key := (create, ready.endpoint)) not in clients:
            clients[key] = stack.enter_context(create(ready))
    return nullcontext(clients[key])
