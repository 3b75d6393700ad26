"""Self-verifying object bodies.

Each body is derived from its write ID, so a reader can detect even a single byte from another
write.
"""

from __future__ import annotations

import hashlib


def body_of(write_id: str, size_bytes: int) -> bytes:
    """Return a body that starts with the write ID and size, followed by bytes derived from both."""
    header = f"{write_id} {size_bytes}\n".encode()
    seed = hashlib.sha256(header).digest()
    return (header + seed * (size_bytes // len(seed) + 1))[: max(size_bytes, len(header))]


def write_id_of(body: bytes) -> str | None:
    """Return the ID of the write that produced `body`, or None if the body is corrupt."""
    try:
        write_id, size = body[: body.index(b"\n")].decode().split(" ")
        return write_id if body == body_of(write_id, int(size)) else None
    except ValueError:
        return None
