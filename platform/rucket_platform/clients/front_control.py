"""The files through which a load balancer reports its state and receives an operator's requests.

::

    routing.json    `Routing`, written by the load balancer
    request.json    `PinRequest`, written by the operator

The permissions of the directory are the only access control. This module uses only the standard
library, because the load balancer and the agent import it on hosts.
"""

from __future__ import annotations

import json
import os
import secrets
import tempfile
import time
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Final

DIRECTORY_VARIABLE: Final = "RUCKET_FRONT_STATE_DIR"

_ROUTING: Final = "routing.json"
_REQUEST: Final = "request.json"
_SIZE_BYTES_MAX: Final = 64 * 1024
_POLL_S: Final = 0.05
_LAST_ATTEMPT_S: Final = 30.0
"""How long the load balancer may need for an attempt that it begins just before the deadline."""


@dataclass(frozen=True, slots=True)
class Routing:
    """Where a load balancer sends its clients.

    Attributes:
        pinned: The region that the operator has chosen, if any.
        waiting: Why the clients are not in the pinned or preferred region. Empty if they are.
        answered: The ID of the last request that the load balancer has finished.
        refusal: Why that request has changed nothing. Empty if it has succeeded.
        pause_s: How long that request held the clients. None if it did not move them.
        interrupted_count: The number of running requests that it ended.
        earlier: The regions that the clients have left, and whose writes a third region may lack.
    """

    active: str = ""
    pinned: str = ""
    waiting: str = ""
    answered: str = ""
    refusal: str = ""
    pause_s: float | None = None
    interrupted_count: int = 0
    earlier: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class PinRequest:
    """A request to move the clients to a region and to keep them there.

    Attributes:
        region: The region's name. An empty name removes the pin.
        timeout_s: How long the load balancer keeps trying.
        interrupts: Whether to end requests that do not finish in time.
        is_forced: Whether to move the clients even if the region lacks their writes.
        id, sent_s: A unique ID and the wall-clock time, which `send_request` fills in.
    """

    region: str = ""
    timeout_s: float = 0.0
    interrupts: bool = False
    is_forced: bool = False
    id: str = ""
    sent_s: float = 0.0


def read_routing(directory: Path) -> Routing | None:
    """Return what a load balancer has last reported, or None if there is no valid report."""
    return _read(directory / _ROUTING, Routing)


def write_routing(directory: Path, routing: Routing) -> None:
    """Durably replace the report.

    Raises:
        OSError: The report was not written. The outdated report is removed if that is possible.
    """
    try:
        _write(directory / _ROUTING, asdict(routing))
    except OSError:
        (directory / _ROUTING).unlink(missing_ok=True)
        raise


def read_request(directory: Path) -> PinRequest | None:
    """Return the operator's last request, unless the operator has stopped waiting for it."""
    request = _read(directory / _REQUEST, PinRequest)
    is_current = request is not None and time.time() < request.sent_s + request.timeout_s
    return request if is_current else None


def send_request(directory: Path, request: PinRequest) -> Routing | None:
    """Send a request. Return the report that answers it, or None if no answer arrives in time."""
    request_id = secrets.token_hex(8)
    _write(directory / _REQUEST, {**asdict(request), "id": request_id, "sent_s": time.time()})
    deadline_s = time.monotonic() + request.timeout_s + _LAST_ATTEMPT_S
    while time.monotonic() < deadline_s:
        if (routing := read_routing(directory)) is not None and routing.answered == request_id:
            return routing
        time.sleep(_POLL_S)
    return None


def _read[Document: (Routing, PinRequest)](path: Path, kind: type[Document]) -> Document | None:
    try:
        # On a host, root reads from a directory that an unprivileged user owns.
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            found = json.loads(file.read(_SIZE_BYTES_MAX))
        return kind(**{each.name: found[each.name] for each in fields(kind) if each.name in found})
    except OSError, ValueError, TypeError:
        return None


def _write(path: Path, document: dict[str, object]) -> None:
    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}")
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            os.fchmod(descriptor, 0o644)
            json.dump(document, file)
            file.flush()
            os.fsync(descriptor)
        Path(name).replace(path)
    finally:
        Path(name).unlink(missing_ok=True)
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
