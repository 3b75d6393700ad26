"""The change that a Helm hook prepares: an upgrade, a rollback or an Argo CD sync."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from reporting import log
from workload import read_workload

if TYPE_CHECKING:
    from collections.abc import Callable

    from admin_api import AdminApi
    from kubernetes_api import KubernetesApi
    from workload import Workload

POLL_S = 3


class RefusedError(Exception):
    """The change is unsafe or impossible. The message says what to do."""


@dataclass(frozen=True)
class Change:
    """The desired state of the StatefulSet, and the API clients that the hook uses.

    Attributes:
        claim_sizes, existing_claim, pod_checksum: see `Workload`.
    """

    api: KubernetesApi
    admin: AdminApi
    name: str
    replicas: int
    pod_checksum: str
    claim_sizes: dict[str, str]
    existing_claim: str
    is_guarded: bool
    allows_unready_pods: bool
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep

    def current(self) -> Workload:
        """Reads the current state.

        Raises:
            RefusedError: the StatefulSet was deleted while the hook was running.
        """
        workload = read_workload(self.api, self.name)
        if workload is None:
            raise RefusedError(
                f"StatefulSet {self.name} was deleted during the change. Run the command again."
            )
        return workload

    def wait(self, get_blocker: Callable[[], str]) -> None:
        """Polls `get_blocker` until it returns an empty string.

        Any other result is logged as the reason for waiting. The wait is limited only by the
        deadline of the Kubernetes Job.
        """
        reported = ""
        while text := get_blocker():
            if text != reported:
                log(text)
                reported = text
            self.sleep(POLL_S)
