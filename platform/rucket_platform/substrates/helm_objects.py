"""Compares the live Kubernetes objects of a Helm release with the release's manifest.

Kubernetes adds defaults, rewrites quantities and runs admission webhooks, so a manifest cannot be
compared with a live object directly. The manifest is applied in a server-side dry run instead, and
the result is compared with the live object. `kubectl diff --server-side` uses the same method.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

import yaml

from rucket_platform.errors import SubstrateError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.substrates.pods import Pods

_DRY_RUN: Final = (
    *("apply", "--server-side", "--dry-run=server", "--force-conflicts", "--validate=false"),
    "--field-manager=rucket-drift-check",
)
_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)


@dataclass(frozen=True, slots=True)
class LiveObjects:
    """The result of a comparison.

    Attributes:
        differences: A message for each object that is missing or was changed.
        ready_count: The number of ready pods in the release's StatefulSet.
        pod_count: The number of pods that the StatefulSet should have.
    """

    differences: list[str]
    ready_count: int
    pod_count: int


def compare_objects(pods: Pods, manifest: str) -> LiveObjects:
    """Compare the objects in `manifest` with their live versions, without changing them.

    If the user may not patch an object, only the object's existence is checked.

    Raises:
        SubstrateError: Kubernetes does not respond.
    """
    differences, ready_count, pod_count = [], 0, 0
    for namespace, documents in _documents(manifest, pods.namespace).items():
        client, text = replace(pods, namespace=namespace), "\n---\n".join(documents.values())
        live, applied = _objects(client, text, "get", "--ignore-not-found"), {}
        with suppress(SubstrateError):
            applied = _objects(client, text, *_DRY_RUN)
        for title in documents:
            found = live.get(title)
            if found is None or "deletionTimestamp" in found["metadata"]:
                differences.append(f"{title} is missing")
            elif title in applied and _content(applied[title]) != _content(found):
                differences.append(f"{title} was changed")
            elif "checksum/pod" in found["metadata"].get("annotations", {}):
                ready_count = found["status"].get("readyReplicas", 0)
                pod_count = found["spec"]["replicas"]
    return LiveObjects(differences, ready_count, pod_count)


def restore_settings(pods: Pods, manifest: str) -> None:
    """Revert an edit of the servers' ConfigMap, and replace the pods that are crashing.

    A pod reads the ConfigMap only once. It would keep crashing after Helm has reverted the edit.

    Raises:
        SubstrateError: Kubernetes refused a request or does not respond.
    """
    for title, text in _documents(manifest, pods.namespace)[pods.namespace].items():
        data = yaml.load(text, _LOADER).get("data", {}) if title.startswith("ConfigMap ") else {}
        if "rucket.toml" not in data:
            continue
        live = _objects(pods, text, "get", "--ignore-not-found").get(title)
        if live is None or live.get("data", {}).items() >= data.items():
            continue
        patch = ("patch", *title.split(), "--field-manager=helm", "--patch-file=/dev/stdin")
        pods.kubectl(*patch, text=json.dumps({"data": data}))
        if crashing := [pod["metadata"]["name"] for pod in pods.all() if _is_crashing(pod)]:
            pods.kubectl("delete", "pods", *crashing, "--wait=false")


def _is_crashing(pod: Mapping[str, Any]) -> bool:
    """Whether a container has failed, and has not passed its startup probe since then."""
    return any(
        (container["restartCount"] or "terminated" in container["state"])
        and not container.get("started")
        for container in pod["status"].get("containerStatuses", ())
    )


def _documents(manifest: str, default_namespace: str) -> dict[str, dict[str, str]]:
    """Return the text of each object by namespace and title."""
    found: dict[str, dict[str, str]] = defaultdict(dict)
    for text in re.split(r"(?m)^---[ \t]*$", manifest):
        document = yaml.load(text, _LOADER)
        if isinstance(document, dict) and "name" in document.get("metadata", ()):
            namespace = document["metadata"].get("namespace") or default_namespace
            found[namespace][_title(document)] = text
    return found


def _objects(pods: Pods, text: str, *command: str) -> dict[str, Any]:
    output = pods.kubectl(
        *command, "--filename=-", "--output=json", text=text, reports_failure=True
    )
    if not output.strip():
        return {}
    found = json.loads(output)
    return {_title(item): item for item in found.get("items", [found])}


def _title(item: Mapping[str, Any]) -> str:
    return f"{item['kind']} {item['metadata']['name']}"


def _content(item: Mapping[str, Any]) -> dict[str, Any]:
    """Return an object without the fields that Kubernetes updates by itself."""
    metadata = {key: item["metadata"].get(key) for key in ("labels", "annotations")}
    return {**item, "metadata": metadata, "status": None}
