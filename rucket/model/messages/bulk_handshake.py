"""The HTTP upgrade that opens a bulk connection. Performs no I/O.

A bulk connection carries the messages of the blob link (`rucket.model.messages.link_messages`) in
large records (`rucket.net.cluster.bulk_records`).

::

    client                                          server
      GET /copies/bulk, with a secret     ── TLS ──>
                                          <── TLS ──  101, with a secret, then close_notify
      close_notify                        ── TLS ──>
                                          <── TCP ──  `READY`
      records                             <── TCP ──> records

Each side sends only after the other side's previous step, so no TLS implementation can consume the
bytes of a record.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rucket.model.messages.replica_messages import PATH, MalformedMessageError

if TYPE_CHECKING:
    from collections.abc import Iterable

BULK_PATH: Final = f"{PATH}/bulk"
BULK_PROTOCOL: Final = "rucket-bulk/1"
SECRET_SIZE_BYTES: Final = 32
READY: Final = b"\x01"

_SECRET_HEADER: Final = b"x-rucket-bulk-secret"
_NETWORK_HEADER: Final = b"x-rucket-trusted-network"


@dataclass(frozen=True, slots=True)
class BulkOffer:
    """What one side contributes to a bulk connection.

    Attributes:
        secret: random bytes that are used for this connection only.
        trusted_network: names the network within which this side permits unencrypted bodies. It is
            empty if this side requires encryption.
    """

    secret: bytes = field(repr=False)
    trusted_network: bytes = b""

    def needs_encryption(self, other: BulkOffer) -> bool:
        """Returns True unless both sides trust the same network."""
        return not self.trusted_network or self.trusted_network != other.trusted_network

    def encode(self) -> bytes:
        """Returns the headers of the request or the response, and the empty line after them."""
        headers = {
            b"connection": b"upgrade",
            b"upgrade": BULK_PROTOCOL.encode(),
            _SECRET_HEADER: self.secret.hex().encode(),
        }
        if self.trusted_network:
            headers[_NETWORK_HEADER] = self.trusted_network.hex().encode()
        return b"".join(b"%s: %s\r\n" % header for header in headers.items()) + b"\r\n"


def decode_offer(headers: Iterable[tuple[bytes, bytes]]) -> BulkOffer:
    """Returns the offer in the headers of a request or a response.

    Raises:
        MalformedMessageError: the headers contain no valid offer.
    """
    values = dict(headers)
    try:
        secret, network = (
            bytes.fromhex(values.get(name, b"").decode())
            for name in (_SECRET_HEADER, _NETWORK_HEADER)
        )
    except ValueError:
        secret = network = b""
    if values.get(b"upgrade") != BULK_PROTOCOL.encode() or len(secret) != SECRET_SIZE_BYTES:
        raise MalformedMessageError(f"the headers are not a valid upgrade to {BULK_PROTOCOL}")
    return BulkOffer(secret, network)
