"""``state/members.json``, which lists the nodes that ``cluster.discover`` found on the first start,
each with its last known address.

::

    {"format_version": 1, "check": CRC32C of the JSON of "members",
     "members": {NAME: "HOST:PORT", …}}

Later discovery results never remove a name. The file is replaced atomically.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any, Final

from rucket.model.encoding.bind_address import BindAddress, parse_bind_address
from rucket.model.errors import CorruptionError
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Disk

MEMBER_REGISTRY_FORMAT_VERSION: Final = 1


def _decode(fields: Any) -> dict[str, BindAddress]:
    if not isinstance(fields, dict):
        raise TypeError("members must be a JSON object")
    return {name: parse_bind_address(address) for name, address in fields.items()}


MEMBERS: Final = DocumentFormat[dict[str, BindAddress]](
    MEMBER_REGISTRY_FORMAT_VERSION,
    "members",
    lambda members: {name: str(address) for name, address in sorted(members.items())},
    _decode,
)

OWN_NAME: Final = DocumentFormat[str](MEMBER_REGISTRY_FORMAT_VERSION, "name", str, str)


class MemberRegistry:
    """Reads and writes the node registry file. All methods block."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._path = path
        self._name_path = posixpath.join(posixpath.dirname(path), "name.json")

    def read(self) -> dict[str, BindAddress]:
        """Returns the last known address of each node. Empty before the first start.

        Raises:
            CorruptionError, UnknownFormatError: the file is corrupt or has an unknown format.
            DeviceError: the file cannot be read.
        """
        try:
            return MEMBERS.read(self._disk, self._path)
        except FileNotFoundError:
            return {}

    def write(self, members: Mapping[str, BindAddress]) -> None:
        """Replaces the registry. The change is durable on return.

        Raises:
            StorageFullError, DeviceError: the file could not be written and was left unchanged.
        """
        self._disk.make_directory(posixpath.dirname(self._path))
        MEMBERS.write(self._disk, self._path, dict(members))

    def read_own_name(self) -> str:
        """Returns the name of this node's last start, or an empty string if it is not known."""
        try:
            return OWN_NAME.read(self._disk, self._name_path)
        except FileNotFoundError, CorruptionError:
            return ""

    def write_own_name(self, name: str) -> None:
        """Records this node's name beside the registry, and raises the errors of `write`."""
        if name != self.read_own_name():
            OWN_NAME.write(self._disk, self._name_path, name)
