"""Counts requests as activity (`rucket.runtime.activity`)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.runtime.activity import ACTIVITY
from rucket.wire.health import HEALTH_PREFIX

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from rucket.ports.asgi import Application, Receive, Scope, Send


def wake_on_requests(application: Application) -> Application:
    """Notes the start of each request. Health checks are exempt, because they never stop."""

    def serve(scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        if not scope["raw_path"].startswith(HEALTH_PREFIX):
            ACTIVITY.note()
        return application(scope, receive, send)

    return serve
