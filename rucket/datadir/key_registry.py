"""``keys/encryption.json``, the registry of master keys that stored objects may need.

The registry lets a server with a missing key fail at startup instead of during a GET.

::

    {"format_version": 1, "check": CRC32C of the JSON of "keys",
     "keys": [{"id": 16 hexadecimal digits, "since_ms": …}, …]}

A key ID is derived from the key and reveals nothing about it. A key is registered durably before
anything is encrypted under it. Maintenance unregisters a key after confirming that it is unused.
The file is replaced atomically.
"""

from __future__ import annotations

import posixpath
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import ConfigurationError, CorruptionError
from rucket.store.small_documents import DocumentFormat, read_small_file, replace_small_file

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.ports.disk import Disk
    from rucket.service.encryption.key_ring import KeyRing

KEY_REGISTRY_FORMAT_VERSION: Final = 1
_ID_LENGTH: Final = 16
_MISTAKEN_KEY_HINT: Final = (
    ". If this node was started with the missing key by mistake, run `rucket admin master-key "
    "list` on another node. If the key is not listed, or is pending with 0 rows, delete that file "
    "on this node only and start the node again"
)


@dataclass(frozen=True, slots=True)
class RegisteredKey:
    """A master key that objects may be encrypted under.

    Attributes:
        id: the key ID in hexadecimal.
        since_ms: the time of registration, in milliseconds since the Unix epoch.
    """

    id: str
    since_ms: int


def _decode(fields: list[dict[str, Any]]) -> tuple[RegisteredKey, ...]:
    return tuple(
        RegisteredKey(bytes.fromhex(key["id"]).hex(), int(key["since_ms"])) for key in fields
    )


_FORMAT: Final = DocumentFormat[tuple[RegisteredKey, ...]](
    KEY_REGISTRY_FORMAT_VERSION, "keys", lambda keys: [asdict(key) for key in keys], _decode
)


def encode_registry(keys: Sequence[RegisteredKey]) -> bytes:
    """Encodes the content of the registry file."""
    return _FORMAT.encode(tuple(keys))


def decode_registry(text: bytes, name: str) -> tuple[RegisteredKey, ...]:
    """Decodes the output of `encode_registry`.

    Raises:
        CorruptionError: the file is corrupt.
        UnknownFormatError: a newer release wrote the file.
    """
    keys = _FORMAT.decode(text, name)
    if any(len(bytes.fromhex(key.id)) * 2 != _ID_LENGTH for key in keys):
        raise CorruptionError(name, "a key ID has the wrong length")
    return keys


class KeyRegistry:
    """Reads and updates the key registry file. All methods block."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._path = path

    def read(self) -> tuple[RegisteredKey, ...]:
        """Returns the registered keys. A missing file counts as an empty registry.

        Raises:
            CorruptionError, UnknownFormatError: see `decode_registry`.
            DeviceError: the file cannot be read.
        """
        try:
            return decode_registry(read_small_file(self._disk, self._path), self._path)
        except FileNotFoundError:
            return ()

    def key_ids(self) -> list[bytes]:
        """Returns the IDs of the registered keys, oldest first. Raises like `read`."""
        return [bytes.fromhex(key.id) for key in self.read()]

    def check(self, ring: KeyRing | None, *, has_peers: bool = False) -> None:
        """Checks that every registered key is in `ring`.

        Args:
            has_peers: whether other nodes can confirm that a key is unused. A node on a new disk
                registers even a wrong key, and needs a majority to unregister that key.

        Raises:
            ConfigurationError: a registered key is not configured.
            CorruptionError, UnknownFormatError, DeviceError: see `read`.
        """
        configured = [] if ring is None else [key_id.hex() for key_id in ring.key_ids]
        missing = [key.id for key in self.read() if key.id not in configured]
        if missing:
            raise ConfigurationError(
                "storage.encryption: objects are encrypted under master key "
                f"{', '.join(missing)}, which is not configured (configured keys: "
                f"{', '.join(configured) or 'none'}). Provide the missing key through key_file, "
                "master_key or previous_keys. The required keys are listed in the file "
                f"{self._path}{_MISTAKEN_KEY_HINT if has_peers else ''}"
            )

    def add(self, key_id: bytes, now_ms: int) -> None:
        """Registers a key. The change is durable on return.

        Raises:
            StorageFullError, DeviceError: the file could not be written and was left unchanged.
            CorruptionError, UnknownFormatError: see `read`.
        """
        keys = self.read()
        if key_id.hex() not in [key.id for key in keys]:
            self._write([*keys, RegisteredKey(key_id.hex(), now_ms)])
        else:
            # The process that registered the key may have been killed before it synced the
            # directory.
            self._disk.sync_directory(posixpath.dirname(self._path))

    def remove(self, key_ids: Collection[bytes]) -> None:
        """Unregisters keys. The change is durable on return. Raises the same errors as `add`."""
        removed_ids = {key_id.hex() for key_id in key_ids}
        self._write([key for key in self.read() if key.id not in removed_ids])

    def _write(self, keys: Sequence[RegisteredKey]) -> None:
        self._disk.make_directory(posixpath.dirname(self._path))
        replace_small_file(self._disk, self._path, encode_registry(keys))
