"""Prepares volume changes, which need a hook because StatefulSet claim templates are immutable.

The hook enlarges the claims directly, and deletes the StatefulSet while leaving its pods running.
Helm then recreates the StatefulSet with the new templates, and the new StatefulSet adopts the pods.
No claim is ever deleted or made smaller, so a rollback keeps the larger volumes.
"""

from __future__ import annotations

import math
import re
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from admin_api import AdminError
from change import RefusedError
from check_restart import check_restart
from reporting import log
from workload import delete_pod, ordinal_of

if TYPE_CHECKING:
    from change import Change
    from workload import Workload


def enlarge_volumes(change: Change) -> None:
    """Prepares the volumes so that Kubernetes will accept the new claim templates.

    Raises:
        RefusedError: the change would detach a volume that still holds data.
    """
    workload = change.current()
    _require_same_data_claim(change, workload)
    before, desired = (
        {name: bytes_of(size) for name, size in each.claim_sizes.items()}
        for each in (workload, change)
    )
    if before == desired:
        return
    is_adding = bool(desired.keys() - before.keys() - {"data"})
    if is_adding and workload.is_cluster and not change.is_guarded:
        raise RefusedError(
            "Adding volumes to a cluster requires the chart's guard controller. Set "
            "guard.enabled=true."
        )
    items = change.api.request("GET", "persistentvolumeclaims")["items"]
    claims = {item["metadata"]["name"]: item for item in items}
    for volume in sorted(before.keys() - desired.keys() - {"data"}):
        _require_drained(change, workload, volume, claims)
    if workload.was_restarted:  # The new StatefulSet lacks the annotation, so the pods restart.
        check_restart(change, always_restarts=True)
    for volume, size in change.claim_sizes.items():
        for name, claim in claims.items():
            if ordinal_of(f"{volume}-{change.name}", name) is not None:
                _enlarge(change, claim, size)
    path = f"statefulsets/{change.name}"
    change.api.request("DELETE", path, {"propagationPolicy": "Orphan"})
    waiting = f"Waiting until StatefulSet {change.name} has released its pods."
    change.wait(lambda: waiting if change.api.request("GET", path) else "")
    if is_adding and not workload.is_cluster:
        for pod in workload.pods:  # Kubernetes does not replace a pod that lacks a volume.
            delete_pod(change.api, pod)


def bytes_of(quantity: str) -> int:
    """Converts a Kubernetes quantity to bytes.

    Sizes cannot be compared as strings, because Kubernetes normalizes them (1024Gi becomes 1Ti).
    """
    found = re.fullmatch(r"([0-9.]+(?:e[0-9]+)?)([mkKMGTPE]?)(i?)", quantity)
    if found is None:
        raise RefusedError(f"The volume size {quantity!r} is invalid. Use a size such as 100Gi.")
    number, prefix, is_binary = found.groups()
    power = -1 if prefix == "m" else " KMGTPE".index(prefix.upper() or " ")
    return math.ceil(Decimal(number) * Decimal(1024 if is_binary else 1000) ** power)


def _require_same_data_claim(change: Change, workload: Workload) -> None:
    before, desired = (
        each.existing_claim or f"data-{change.name}-0" for each in (workload, change)
    )
    if before != desired:
        raise RefusedError(
            f"The data is on volume claim {before}, but this change would start the server on a "
            f"different claim, {desired}. Set persistence.existingClaim={before}, or uninstall "
            "the release first."
        )


def _require_drained(
    change: Change, workload: Workload, volume: str, claims: dict[str, Any]
) -> None:
    advice = (
        f"Set draining: true for {volume} in persistence.devices, and wait until "
        "`rucket admin device list` shows it as drained in every pod."
    )
    for ordinal in range(min(workload.replicas, change.replicas)):
        name = f"{change.name}-{ordinal}"
        if not claims.get(f"{volume}-{name}", {}).get("spec", {}).get("volumeName"):
            continue  # The claim was never bound.
        pod = workload.pod(name)
        try:
            found = change.admin.request_any([pod] if pod else [], "GET", "/_admin/v1/devices")
        except AdminError as error:
            raise RefusedError(
                f"Cannot verify that volume {volume} of pod {name} is drained, so it may still "
                f"hold data. {error}"
            ) from error
        for device in found["devices"]:
            if device["path"].startswith(f"/devices/{volume}/") and device["state"] != "drained":
                raise RefusedError(f"Volume {volume} of pod {name} has not been drained. {advice}")


def _enlarge(change: Change, claim: dict[str, Any], size: str) -> None:
    name, requested = claim["metadata"]["name"], claim["spec"]["resources"]["requests"]["storage"]
    if bytes_of(requested) < bytes_of(size):
        patch = {"spec": {"resources": {"requests": {"storage": size}}}}
        change.api.request("PATCH", f"persistentvolumeclaims/{name}", patch)
        log(f"Increased the requested size of volume claim {name} to {size}.")
    elif bytes_of(requested) > bytes_of(size):
        log(
            f"Volume claim {name} keeps its current size of {requested}, because volumes cannot "
            "shrink."
        )
