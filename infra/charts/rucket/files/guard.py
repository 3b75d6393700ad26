"""The guard: a controller that keeps evictions and rolling updates from endangering data.

The guard is stateless and serves no requests. While the guard is down, the cluster keeps serving, a
rolling update pauses, and only evictions that were already allowed can take place.
"""

from __future__ import annotations

import os
import signal
import sys
import time

from admin_api import OK_TO_STOP, SAFE_TO_DESTROY, AdminApi
from background_check import BackgroundCheck
from evictions import EvictionController
from kubernetes_api import KubernetesApi, KubernetesError
from reporting import Warnings, log
from rollouts import RolloutController
from workload import read_workload

POLL_S = 2


def main() -> None:
    """Runs the reconciliation loop until the pod is stopped."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    api, admin = KubernetesApi(os.environ["NAMESPACE"]), AdminApi(os.environ["PODS_DOMAIN"])
    name, warnings = os.environ["NAME"], Warnings(api)
    is_forced = os.environ["ALLOW_UNREADY_PODS"] == "true"
    controllers = (
        EvictionController(api, admin, BackgroundCheck(admin, SAFE_TO_DESTROY), warnings),
        RolloutController(api, None if is_forced else BackgroundCheck(admin, OK_TO_STOP), warnings),
    )
    log(f"Guarding StatefulSet {name}.")
    while True:
        try:
            if workload := read_workload(api, name):
                for controller in controllers:
                    controller.reconcile(workload, time.monotonic())
        except KubernetesError as error:
            log(str(error))
        time.sleep(POLL_S)


if __name__ == "__main__":
    main()
