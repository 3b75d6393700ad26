"""Writes to the container's log, and records Kubernetes events on the StatefulSet."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING

from kubernetes_api import KubernetesError

if TYPE_CHECKING:
    from kubernetes_api import KubernetesApi
    from workload import Workload

REPEAT_S = 30 * 60
"""The interval at which an ongoing warning is recorded again.

Warnings must be repeated because Kubernetes deletes events after an hour.
"""


def log(text: str) -> None:
    """Writes one line to the log."""
    print(text, file=sys.stderr, flush=True)


class Warnings:
    """Reports new and changed warnings."""

    def __init__(self, api: KubernetesApi) -> None:
        self._api = api
        self._reported: dict[str, tuple[str, float]] = {}

    def report(self, workload: Workload, reason: str, message: str) -> None:
        """Sets the current warning for `reason`. An empty message clears the warning."""
        previous, reported_at = self._reported.get(reason, ("", 0.0))
        if message == previous and time.monotonic() - reported_at < REPEAT_S:
            return
        self._reported[reason] = (message, time.monotonic())
        if not message:
            if previous:
                log(f"{reason}: resolved.")
            return
        log(f"{reason}: {message}")
        timestamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        event = {
            "metadata": {"generateName": f"{workload.name}-guard-"},
            "involvedObject": {
                "apiVersion": "apps/v1",
                "kind": "StatefulSet",
                "namespace": self._api.namespace,
                "name": workload.name,
                "uid": workload.uid,
            },
            "type": "Warning",
            "reason": reason,
            "message": message,
            "source": {"component": "rucket-guard"},
            "firstTimestamp": timestamp,
            "lastTimestamp": timestamp,
        }
        try:
            self._api.request("POST", "events", event)
        except KubernetesError as error:
            log(str(error))
