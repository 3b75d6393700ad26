"""The entry point of the Helm hooks. The arguments name the steps to run.

Each step compares the desired state with the live StatefulSet. The hooks therefore also work in a
rollback and under Argo CD, where the templates cannot read the cluster.
"""

from __future__ import annotations

import json
import os
import sys

from admin_api import AdminApi
from change import Change, RefusedError
from check_restart import check_restart
from enlarge_volumes import enlarge_volumes
from kubernetes_api import KubernetesApi, KubernetesError
from remove_nodes import remove_nodes
from reporting import log
from workload import read_workload

STEPS = {
    "remove-nodes": remove_nodes,
    "check-restart": check_restart,
    "enlarge-volumes": enlarge_volumes,
}


def main(steps: list[str]) -> int:
    """Returns 0 if the change can proceed."""
    api, admin = KubernetesApi(os.environ["NAMESPACE"]), AdminApi(os.environ["PODS_DOMAIN"])
    change = Change(api, admin, os.environ["NAME"], **json.loads(os.environ["CHANGE"]))
    try:
        if read_workload(api, change.name) is None:
            log(f"StatefulSet {change.name} does not exist yet, so there is nothing to prepare.")
            return 0
        for step in steps:
            STEPS[step](change)
    except (RefusedError, KubernetesError) as error:
        log(f"{error}\nThe change was stopped, and no pod was removed.")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
