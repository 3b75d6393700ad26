"""The port for audit log destinations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence


class AuditSink(Protocol):
    """A file or a webhook that receives audit records."""

    def write(self, lines: Sequence[bytes], *, are_changes: bool) -> None:
        """Delivers JSON lines, each of which ends in a newline. This call blocks.

        Args:
            are_changes: whether the lines record changes. Such lines must be durable when the call
                returns, and may use reserved disk space.

        Raises:
            DeliveryFailedError: the delivery failed or its outcome is unknown.
        """
        ...
