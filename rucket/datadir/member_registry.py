"""``state/members.json``: the nodes that ``cluster.discover`` found at the first start, each with
its last address.

::

    {"format_version": 1, "check": CRC32C of the JSON of "members",
     "members": {NAME: "HOST:PORT", …}}

Later announcements never remove a name. The file is replaced as a whole; a crash leaves the one or
the other.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any, Final

from rucket.model.bind_address import BindAddress, parse_bind_address
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Disk

MEMBER_REGISTER_FORMAT_VERSION: Final = 1


def _interpret(fields: Any) -> dict[str, BindAddress]:
    if not isinstance(fields, dict):
        raise TypeError("members have names")
    return {name: parse_bind_address(address) for name, address in fields.items()}


MEMBERS: Final = DocumentFormat[dict[str, BindAddress]](
    MEMBER_REGISTER_FORMAT_VERSION,
    "members",
    lambda members: {name: str(address) for name, address in sorted(members.items())},
    _interpret,
)


class MemberRegister:
    """The file. All calls block."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._path = path

    def read(self) -> dict[str, BindAddress]:
        """The last known address of each node; empty before the first start.

        Raises:
            CorruptionError, UnknownFormatError: it isn't what was written.
            DeviceError: it can't be read.
        """
        try:
            return MEMBERS.read(self._disk, self._path)
        except FileNotFoundError:
            return {}

    def write(self, members: Mapping[str, BindAddress]) -> None:
        """Durable when this returns.

        Raises:
            StorageFullError, DeviceError: it can't be written; the old file stays.
        """
        self._disk.make_directory(posixpath.dirname(self._path))
        MEMBERS.write(self._disk, self._path, dict(members))
