"""Runs a safety check in a thread, because a check examines every blob and can take hours."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from admin_api import AdminApi, Verdict
    from workload import Workload

VALID_S = 30
RETRY_S = 5


class BackgroundCheck:
    """Runs at most one check at a time. A verdict is discarded if a pod has changed meanwhile."""

    def __init__(self, admin: AdminApi, check: str) -> None:
        self._admin, self._check = admin, check
        self._thread: threading.Thread | None = None
        self._subject: object = None
        self._verdict: Verdict | None = None
        self._expires_at = 0.0

    def poll(self, workload: Workload, name: str) -> Verdict | None:
        """Returns the verdict for a node, or None while the check is running.

        A positive verdict is returned only once, so it permits only one action.
        """
        if self._thread is not None and self._thread.is_alive():
            return None
        pods = [(pod.uid, pod.restart_count, pod.is_serving) for pod in workload.pods]
        subject, verdict = (name, workload.replicas, pods), self._verdict
        if verdict is not None and subject == self._subject and time.monotonic() < self._expires_at:
            if verdict.is_safe:
                self._verdict = None
            return verdict
        self._subject, self._verdict = subject, None
        self._thread = threading.Thread(target=self._run, args=(workload, name), daemon=True)
        self._thread.start()
        return None

    def _run(self, workload: Workload, name: str) -> None:
        started_at = time.monotonic()
        verdict = self._admin.check(workload.pods, self._check, [name])
        now = time.monotonic()
        # The pause after a refusal keeps checks from running more than half of the time.
        self._expires_at = now + (VALID_S if verdict.is_safe else max(RETRY_S, now - started_at))
        self._verdict = verdict
