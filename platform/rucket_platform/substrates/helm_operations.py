"""Waits for a running Helm operation, and ends an operation whose Helm process has died.

Helm locks a release by storing a revision with a pending status. Nothing removes that lock if Helm
is killed, and the revision does not say whether Helm is still running. An operation is considered
dead if no Helm process on this machine works on the release, and one of these conditions holds:

- Rucket started the operation on this machine.
- Helm has had nothing to wait for during `SETTLED_S`, so a running Helm would have finished.
- No hook is running, and the operation has exceeded its time limit.

A dead revision is marked as failed, as Helm itself does when it is interrupted. The next upgrade
continues from there, so no object is deleted. Source: Flux's helm-controller, which unlocks
releases in the same way.
"""

from __future__ import annotations

import base64
import gzip
import hashlib
import json
import logging
import secrets
import socket
import time
from contextlib import suppress
from itertools import pairwise
from pathlib import Path, PurePath
from typing import TYPE_CHECKING, Any, Final

import psutil

from rucket_platform.errors import SubstrateError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.substrates.pods import Pods

SETTLED_S: Final = 30.0
HELM_TIMEOUT_S: Final = 300.0
"""The default of Helm's `--timeout`."""
_POLL_S: Final = 3.0
_LABEL: Final = "rucket-run"
_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
_PID_NAMESPACE: Final = Path("/proc/self/ns/pid")
_UNFINISHED: Final = ("pending-install", "pending-upgrade", "pending-rollback", "uninstalling")
_OPERATIONS: Final = frozenset({"install", "upgrade", "rollback", "uninstall", "delete"})

_logger = logging.getLogger(__name__)


def run_label() -> str:
    """Return a release label that identifies this machine and a single run of Helm."""
    return f"{_LABEL}={_machine_id()}.{secrets.token_hex(8)}"


def finish_operation(
    pods: Pods,
    timeout_s: float,
    clock: Callable[[], float] = time.time,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Return when no operation locks the release.

    Raises:
        SubstrateError: An operation may still be running, or Kubernetes does not respond.
    """
    limit_s = max(timeout_s, HELM_TIMEOUT_S)
    started_s = unsettled_s = clock()
    hook_s, watched = 0.0, None
    while (revisions := _revisions(pods)) and _labels(revisions[-1])["status"] in _UNFINISHED:
        labels, now_s = _labels(revisions[-1]), clock()
        operation = f"revision {labels['version']} ({labels['status']})"
        items = _workloads(pods)
        if operation != watched or not all(map(_is_settled, items)):
            unsettled_s = now_s
        if any(map(_is_running_hook, items)):
            hook_s = now_s
        written_s = float(labels.get("modifiedAt") or labels.get("createdAt") or started_s)
        pid = _helm_process(pods)
        if pid is None and (
            _was_started_here(revisions)
            or now_s - unsettled_s >= SETTLED_S
            or now_s - max(written_s, hook_s) >= limit_s
        ):
            if _mark_failed(pods, revisions[-1]):
                _logger.warning("%s: marked the interrupted %s as failed.", pods.title, operation)
                return
        elif operation != watched:
            _logger.warning("%s: waiting for Helm to finish %s.", pods.title, operation)
        if now_s - started_s >= limit_s + SETTLED_S:
            holder = "on another machine" if pid is None else f"in process {pid}"
            raise SubstrateError(
                f"{pods.title}: Helm is still working on {operation} {holder}, so the release "
                "was left unchanged. Repeat the command when that operation has ended."
            )
        watched = operation
        sleep(_POLL_S)


def _revisions(pods: Pods) -> list[dict[str, Any]]:
    """Return the Secrets in which Helm stores the release, from the oldest to the newest."""
    found = pods.get("secrets", f"--selector=owner=helm,name={pods.release}")["items"]
    return sorted(found, key=lambda secret: int(_labels(secret)["version"]))


def _labels(item: Mapping[str, Any]) -> dict[str, str]:
    return dict(item["metadata"].get("labels", {}))


def _was_started_here(revisions: Sequence[Mapping[str, Any]]) -> bool:
    # A manual upgrade or rollback inherits the label, and an uninstall reuses the revision.
    *earlier, last = (_labels(revision).get(_LABEL, "") for revision in revisions)
    is_uninstall = _labels(revisions[-1])["status"] == "uninstalling"
    return last.startswith(f"{_machine_id()}.") and last not in earlier and not is_uninstall


def _machine_id() -> str:
    """Identify the processes that `_helm_process` can see.

    CI runners and containers often share a host name. Linux distinguishes them.
    """
    parts = [socket.gethostname()]
    with suppress(OSError):
        parts += [_BOOT_ID.read_text(encoding="ascii"), str(_PID_NAMESPACE.stat().st_ino)]
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:16]


def _helm_process(pods: Pods) -> int | None:
    """Return the ID of a Helm process on this machine that may be changing the release."""
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            if is_helm_operation(process.cmdline(), pods):
                return int(process.pid)
    return None


def is_helm_operation(command: Sequence[str], pods: Pods) -> bool:
    """Whether a command line may change the release."""
    if not command or not PurePath(command[0]).name.startswith("helm"):
        return False
    words = [part for word in command[1:] for part in word.split("=", 1)]
    namespaces = {value for option, value in pairwise(words) if option in {"-n", "--namespace"}}
    return pods.release in words and bool(_OPERATIONS & {*words}) and namespaces <= {pods.namespace}


def _workloads(pods: Pods) -> list[dict[str, Any]]:
    selector = f"--selector=app.kubernetes.io/instance={pods.release}"
    return list(pods.get("statefulsets,deployments,services,pods", selector)["items"])


def _is_settled(item: Mapping[str, Any]) -> bool:
    """Whether Helm would not wait for an object."""
    spec, status = item["spec"], item.get("status", {})
    if "deletionTimestamp" in item["metadata"]:
        return False
    if item["kind"] == "Service":
        return spec.get("type") != "LoadBalancer" or bool(status.get("loadBalancer"))
    if item["kind"] == "Pod":
        return not _is_hook(item) or status["phase"] in {"Succeeded", "Failed"}
    counts = {status.get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
    is_observed = status.get("observedGeneration") == item["metadata"]["generation"]
    return is_observed and counts == {spec["replicas"]}


def _is_hook(item: Mapping[str, Any]) -> bool:
    return "job-name" in _labels(item)


def _is_running_hook(item: Mapping[str, Any]) -> bool:
    return _is_hook(item) and item["status"]["phase"] == "Running"


def _mark_failed(pods: Pods, secret: Mapping[str, Any]) -> bool:
    """Mark a revision as failed. Return False if the revision has changed since it was read."""
    # Helm encodes the compressed document in base64, and Kubernetes encodes the result again.
    packed = base64.b64decode(base64.b64decode(secret["data"]["release"]))
    release = json.loads(gzip.decompress(packed))
    release["info"] |= {"status": "failed", "description": "Helm was interrupted"}
    packed = gzip.compress(json.dumps(release).encode())
    updated = {
        **secret,
        "metadata": {**secret["metadata"], "labels": {**_labels(secret), "status": "failed"}},
        "data": {"release": base64.b64encode(base64.b64encode(packed)).decode()},
    }
    try:
        pods.kubectl("replace", "--validate=false", "--filename=-", text=json.dumps(updated))
    except SubstrateError as error:
        if "(Conflict)" in str(error) or "(NotFound)" in str(error):
            return False
        raise
    return True
