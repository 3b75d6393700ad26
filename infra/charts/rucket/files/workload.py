"""A snapshot of the release's StatefulSet and its pods."""

from __future__ import annotations

import urllib.parse
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kubernetes_api import KubernetesApi

GATE = "rucket/rollout-may-continue"
"""The readiness gate. Kubernetes restarts the next pod only after this condition is true."""
STATE_LABEL = "rucket/state"
"""The label that assigns a pod to a PodDisruptionBudget. Only the guard sets this label."""


@dataclass(frozen=True)
class Pod:
    """A pod of the StatefulSet. The pod and its Rucket node share a name.

    Attributes:
        is_serving: whether the server is ready, regardless of the readiness gate.
        is_held: whether the readiness gate is still closed.
        state: the value of `STATE_LABEL`, or an empty string.
    """

    name: str
    ordinal: int
    address: str = ""
    scheme: str = "http"
    uid: str = ""
    revision: str = ""
    machine: str = ""
    volumes: frozenset[str] = frozenset()
    restart_count: int = 0
    is_terminating: bool = False
    is_serving: bool = False
    is_held: bool = False
    state: str = ""

    @property
    def is_ready(self) -> bool:
        """Whether Services route to the pod."""
        return self.is_serving and not self.is_held


@dataclass(frozen=True)
class Workload:
    """The StatefulSet and its pods, in the order of their ordinals.

    Attributes:
        update_revision: the revision that all pods should run. Empty until Kubernetes has
            processed the latest change.
        claim_sizes: the size of each volume claim template, by name.
        existing_claim: the existing claim that is used as the data volume, if any.
        was_restarted: whether `kubectl rollout restart` has annotated the pod template.
    """

    name: str
    uid: str
    replicas: int
    is_cluster: bool
    update_revision: str
    pod_checksum: str
    claim_sizes: dict[str, str]
    existing_claim: str
    was_restarted: bool
    pods: tuple[Pod, ...]

    def pod(self, name: str) -> Pod | None:
        """Returns the pod with this name, if it exists."""
        return next((pod for pod in self.pods if pod.name == name), None)

    def restarts_after(self, pod: Pod) -> Pod | None:
        """Returns the next pod in a rolling update, which restarts as soon as `pod` is ready."""
        lower = [other for other in self.pods if other.ordinal < pod.ordinal]
        return next((other for other in reversed(lower) if other.revision != pod.revision), None)


def ordinal_of(set_name: str, name: str) -> int | None:
    """Returns the ordinal in a pod or node name, or None if it is not from this StatefulSet."""
    prefix, _, number = name.rpartition("-")
    return int(number) if prefix == set_name and number.isdecimal() else None


def read_workload(api: KubernetesApi, name: str) -> Workload | None:
    """Reads the StatefulSet and its pods. Returns None if the StatefulSet does not exist."""
    found = api.request("GET", f"statefulsets/{name}")
    if found is None:
        return None
    metadata, spec, status = found["metadata"], found["spec"], found.get("status", {})
    selector = ",".join(f"{key}={value}" for key, value in spec["selector"]["matchLabels"].items())
    items = api.request("GET", f"pods?labelSelector={urllib.parse.quote(selector)}")["items"]
    pods = [
        _parse_pod(item, ordinal)
        for item in items
        if (ordinal := ordinal_of(name, item["metadata"]["name"])) is not None
    ]
    template = spec["template"]["spec"]
    annotations = spec["template"].get("metadata", {}).get("annotations", {})
    data: Any = next((each for each in template["volumes"] if each["name"] == "data"), {})
    is_current = status.get("observedGeneration") == metadata["generation"]
    return Workload(
        name=name,
        uid=metadata["uid"],
        replicas=spec["replicas"],
        is_cluster=any(port["name"] == "metadata" for port in _server(template)["ports"]),
        update_revision=status.get("updateRevision", "") if is_current else "",
        pod_checksum=metadata.get("annotations", {}).get("checksum/pod", ""),
        claim_sizes={
            claim["metadata"]["name"]: claim["spec"]["resources"]["requests"]["storage"]
            for claim in spec.get("volumeClaimTemplates", ())
        },
        existing_claim=data.get("persistentVolumeClaim", {}).get("claimName", ""),
        was_restarted="kubectl.kubernetes.io/restartedAt" in annotations,
        pods=tuple(sorted(pods, key=lambda pod: pod.ordinal)),
    )


def open_gate(api: KubernetesApi, pod: Pod) -> None:
    """Opens the pod's readiness gate, so that the pod can become ready.

    The patch includes the pod's UID, so it cannot affect a newer pod with the same name.
    """
    status = {"conditions": [{"type": GATE, "status": "True"}]}
    patch = {"metadata": {"uid": pod.uid}, "status": status}
    api.request("PATCH", f"pods/{pod.name}/status", patch)


def clear_state(api: KubernetesApi, name: str) -> None:
    """Removes `STATE_LABEL` from a pod.

    The request uses the status subresource, so it needs no permission to change the pod's spec.
    """
    api.request("PATCH", f"pods/{name}/status", {"metadata": {"labels": {STATE_LABEL: None}}})


def delete_pod(api: KubernetesApi, pod: Pod) -> None:
    """Deletes the pod. A newer pod with the same name is never deleted."""
    api.request("DELETE", f"pods/{pod.name}", {"preconditions": {"uid": pod.uid}})


def _server(pod_spec: dict[str, Any]) -> Any:
    return next(each for each in pod_spec["containers"] if each["name"] == "rucket")


def _parse_pod(item: dict[str, Any], ordinal: int) -> Pod:
    metadata, spec, status = item["metadata"], item["spec"], item.get("status", {})
    true_conditions = {
        each["type"] for each in status.get("conditions", ()) if each["status"] == "True"
    }
    is_held = {"conditionType": GATE} in spec.get(
        "readinessGates", ()
    ) and GATE not in true_conditions
    is_terminating = "deletionTimestamp" in metadata
    return Pod(
        name=metadata["name"],
        ordinal=ordinal,
        uid=metadata["uid"],
        revision=metadata["labels"].get("controller-revision-hash", ""),
        address=status.get("podIP", ""),
        scheme=_server(spec)["readinessProbe"]["httpGet"].get("scheme", "HTTP").lower(),
        machine=spec.get("nodeName", ""),
        volumes=frozenset(volume["name"] for volume in spec["volumes"]),
        restart_count=sum(each["restartCount"] for each in status.get("containerStatuses", ())),
        is_terminating=is_terminating,
        # When a machine fails, Kubernetes resets only the Ready condition of its pods.
        is_serving=("ContainersReady" if is_held else "Ready") in true_conditions
        and not is_terminating,
        is_held=is_held,
        state=metadata["labels"].get(STATE_LABEL, ""),
    )
