"""Lets the items of a region share their clients, which cost more to create than a request."""

from __future__ import annotations

import threading
from contextlib import ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any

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
    create: Callable[[Connection], AbstractContextManager[Client]], connection: Connection
) -> AbstractContextManager[Client]:
    """Return the shared client of a type, or a new client outside of `sharing_clients`."""
    if (shared := _Shared.clients.get(id(connection))) is None:
        return create(connection)
    stack, clients = shared
    with _Shared.lock:
        if create not in clients:
            clients[create] = stack.enter_context(create(connection))
    return nullcontext(clients[create])
