"""Self-verifying object bodies.

Each body is derived from its write ID, so a reader can detect even a single byte from another
write. No block of a body repeats, so misordered blocks are detected too.
"""

from __future__ import annotations

from loadtests.contents import ObjectContent


def body_of(write_id: str, size_bytes: int) -> bytes:
    """Return a body that starts with the write ID and size, followed by bytes derived from both."""
    header = f"{write_id} {size_bytes}\n"
    filler = ObjectContent(0, size_bytes - len(header.encode()))
    return header.encode() + filler.body(header)


def write_id_of(body: bytes) -> str | None:
    """Return the ID of the write that produced `body`, or None if the body is corrupt."""
    try:
        write_id, size = body[: body.index(b"\n")].decode().split(" ")
        # A damaged size must not make the reader generate a huge body.
        is_intact = int(size) <= len(body) and body == body_of(write_id, int(size))
    except ValueError:
        return None
    return write_id if is_intact else None
