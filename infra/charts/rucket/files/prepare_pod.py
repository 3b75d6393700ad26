"""The init container of every pod.

The script writes the pod's settings. In a cluster, it also adds a new pod's node to the
cluster, marks the pod's data as unverified, and opens the pod's readiness gate unless a rolling
update is in progress.

During an upgrade, a pod created by the previous chart version may restart and run this script. The
script must therefore work without the environment variables NAMESPACE, ZONES and GUARDED.
"""

from __future__ import annotations

import http.client
import os
import re
import sys
import time
import tomllib
from contextlib import closing, suppress
from pathlib import Path

from admin_api import CONNECT_TIMEOUT_S, AccessError, AdminApi, AdminError
from kubernetes_api import ACCOUNT, KubernetesApi, KubernetesError
from reporting import log
from signing import Credentials
from workload import Pod, clear_state, open_gate, read_workload

BOOTSTRAP_NODE_COUNT = 3
POLL_S = 2
ATTEMPT_COUNT = 4
WAIT_WITHOUT_METRICS_S = 60
ZONE = "topology.kubernetes.io/zone"


def main() -> None:
    """Prepares the pod, and returns when the server can start."""
    name, address = os.environ["POD_NAME"], os.environ["POD_IP"]
    set_name, _, ordinal = name.rpartition("-")
    api = KubernetesApi(os.environ.get("NAMESPACE", ""))
    is_cluster = "PODS_URL" in os.environ
    pod_file = Path(f"/config/rucket-{ordinal}.toml")
    template = (pod_file if pod_file.exists() else Path("/config/rucket.toml")).read_text()
    location = read_location(api, os.environ["NODE_NAME"]) if is_cluster else ""
    Path("/etc/rucket/rucket.toml").write_text(pod_settings(template, address, location))
    if is_cluster and int(ordinal) >= BOOTSTRAP_NODE_COUNT:
        scheme, _, domain = os.environ["PODS_URL"].removesuffix(":9000").partition("://{}.")
        root = Credentials(*(os.environ[f"RUCKET_{key.upper()}"] for key in Credentials._fields))
        bootstrap_pods = [
            Pod(f"{set_name}-{each}", each, f"{set_name}-{each}.{domain}", scheme)
            for each in range(BOOTSTRAP_NODE_COUNT)
        ]
        join(AdminApi(domain, root), bootstrap_pods, name, address, metrics_port(template))
    if os.environ.get("GUARDED") == "true":
        report_start(api, set_name, name)


def pod_settings(template: str, address: str, location: str) -> str:
    """Adds the failure domain to the settings, and selects IPv6 if the pod's address is IPv6."""
    if location and "\nlocation = " not in template:
        template = template.replace("[cluster]\n", f'[cluster]\nlocation = "{location}"\n', 1)
        log(f"This node's failure domain is {location}.")
    if ":" in address:
        template = re.sub(r'(?m)^bind = "0\.0\.0\.0:', 'bind = "[::]:', template)
        template = re.sub(r'(?m)^bind = "0\.0\.0\.0"', 'bind = "::"', template)
    return template


def read_location(api: KubernetesApi, machine: str) -> str:
    """Returns the failure domain of a Kubernetes node."""
    zone = ""
    if os.environ.get("ZONES") != "false" and (ACCOUNT / "token").exists():
        zone = api.request("GET", f"/api/v1/nodes/{machine}")["metadata"]["labels"].get(ZONE, "")
    return f"zone={zone},host={machine[:64]}" if zone else f"host={machine[:64]}"


def metrics_port(template: str) -> int | None:
    """Returns the port of the metrics endpoint, or None if other pods cannot reach the endpoint."""
    metrics = tomllib.loads(template).get("metrics", {})
    is_reachable = metrics.get("enabled", True) and metrics.get("bind") in {"0.0.0.0", "::"}
    return metrics.get("port") if is_reachable else None


def join(
    admin: AdminApi, bootstrap_pods: list[Pod], name: str, address: str, port: int | None
) -> None:
    """Returns once this node belongs to the cluster, and adds the node if necessary.

    The bootstrap pods restart last in a rolling update. If the update changes the root key or the
    TLS settings, this pod cannot use their admin API. Their metrics on `port` need neither a key
    nor TLS, and show whether this node is already a member. The node's volume does not show that,
    because a removed node keeps its volume.
    """
    address = f"[{address}]:9002" if ":" in address else f"{address}:9002"
    reported, started_at = "", time.monotonic()
    while True:
        try:
            add_node(admin, bootstrap_pods, name, address)
        except AdminError as error:
            problem = error
        else:
            return
        if port is None:
            if time.monotonic() - started_at >= WAIT_WITHOUT_METRICS_S:
                log(
                    f"Starting without a check of this node's membership. {problem} If this node "
                    "is new, delete its pod after you have fixed that problem."
                )
                return
        elif any(reports_member(pod, port, name) for pod in bootstrap_pods):
            log("This node is a member of the cluster.")
            return
        elif isinstance(problem, AccessError):
            # Kubernetes restarts the container with the Secret's current keys.
            sys.exit(
                f"This new node cannot join the cluster. {problem} Restore the root key and the CA "
                "that the running pods use, and change them after all new pods have joined."
            )
        if str(problem) != reported:
            reported = str(problem)
            log(f"Waiting for the cluster. {problem}")
        time.sleep(POLL_S)


def add_node(admin: AdminApi, bootstrap_pods: list[Pod], name: str, address: str) -> None:
    """Adds this node to the cluster, unless it is already a member or a bootstrap node.

    Raises:
        AdminError: no pod accepted the request.
    """
    terms, problem = [], AdminError("No quorum exists yet.")
    for pod in bootstrap_pods:
        try:
            terms.append(admin.request(pod, "GET", "/_cluster/status")["term"])
            if not terms[-1]:
                continue
            nodes = admin.request(pod, "GET", "/_cluster/nodes")["nodes"]
            if all(node["name"] != name for node in nodes):
                admin.request(pod, "POST", "/_cluster/nodes", {"name": name, "address": address})
        except AdminError as error:
            problem = error
        else:
            log("This node is a member of the cluster.")
            return
    if terms != [0] * len(bootstrap_pods):
        raise problem
    log("This node is one of the initial nodes that bootstrap the cluster.")


def reports_member(pod: Pod, port: int, name: str) -> bool:
    """Whether a pod's metrics list the node `name`. A removed node has the value NaN."""
    series = rf'(?m)^rucket_cluster_node_in_reach\{{[^}}]*\bnode="{re.escape(name)}"[^}}]*\}} [01]'
    with (
        suppress(OSError, http.client.HTTPException),
        closing(http.client.HTTPConnection(pod.address, port, CONNECT_TIMEOUT_S)) as connection,
    ):
        connection.request("GET", "/metrics")
        return bool(re.search(series, connection.getresponse().read().decode(errors="replace")))
    return False


def report_start(api: KubernetesApi, set_name: str, name: str) -> None:
    """Clears the pod's state label, and opens its readiness gate if that is safe.

    The label must be cleared because a pod keeps its labels when its machine reboots, although a
    local disk may be empty after the reboot. The server starts even if Kubernetes does not respond.
    """
    for attempt in range(ATTEMPT_COUNT):
        time.sleep(POLL_S if attempt else 0)
        try:
            clear_state(api, name)
            open_gate_outside_rollouts(api, set_name, name)
        except KubernetesError as error:
            log(str(error))
        else:
            return
    log("This pod is waiting for the chart's controller (the `guard` pod) to mark it as ready.")


def open_gate_outside_rollouts(api: KubernetesApi, set_name: str, name: str) -> None:
    """Opens the pod's readiness gate, unless the gate must pause a rolling update.

    Pod N keeps its gate closed if the update will restart pod N-1 next. The gate of the first pod
    never stays closed, and two adjacent pods never both keep their gates closed. A cluster with a
    quorum therefore has a ready pod even while the guard is down.
    """
    workload = read_workload(api, set_name)
    if workload is None or (pod := workload.pod(name)) is None or not pod.is_held:
        return
    next_pod = workload.restarts_after(pod)
    if next_pod and next_pod.ordinal == pod.ordinal - 1 and not next_pod.is_held:
        log(
            f"The rolling update is paused until pod {next_pod.name} can be stopped safely. The "
            "`guard` pod will then resume the update by marking this pod as ready."
        )
        # The pod with the next higher ordinal may still be waiting for the old instance of this
        # pod. Open its gate, because this pod now pauses the update.
        if (previous_pod := workload.pod(f"{set_name}-{pod.ordinal + 1}")) and previous_pod.is_held:
            open_gate(api, previous_pod)
    else:
        open_gate(api, pod)


if __name__ == "__main__":
    main()
