"""Reports readiness to systemd, for units with ``Type=notify``.

Source: sd_notify(3).
"""

from __future__ import annotations

import os
import socket
from typing import Final

from rucket.observe.log import get_logger

_SEND_S_MAX: Final = 5.0

_log = get_logger(__name__)


def report_ready() -> None:
    """Tells the service manager that the server is ready, if the server has such a manager."""
    name = os.environ.get("NOTIFY_SOCKET", "")
    if not name.startswith(("/", "@")):
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.settimeout(_SEND_S_MAX)
            manager.sendto(b"READY=1", f"\0{name[1:]}" if name.startswith("@") else name)
    except OSError as error:
        _log.warning("cannot report readiness to systemd", socket=name, reason=str(error))
