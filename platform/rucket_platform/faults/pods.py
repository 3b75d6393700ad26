"""Injects faults into the pods of a deployment through the Kubernetes API."""

from __future__ import annotations

import json
import re
import secrets
import select
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import FaultError, SubstrateError, WaitTimeout
from rucket_platform.faults import pod_agent
from rucket_platform.faults.hosts import FAULT_DURATION_S_MAX
from rucket_platform.substrates.pods import CONTAINER, is_ready
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.substrates.pods import Pods

_AGENT: Final = ("python3", "-I", "-S", "-c", Path(pod_agent.__file__).read_text(encoding="utf-8"))
_RESPONSE_TIMEOUT_S: Final = 120.0
_RECOVERY_TIMEOUT_S: Final = 600.0
_QUANTITY: Final = re.compile(r"([0-9.]+)(?:([kKMGTPE])(i?))?")
_NETWORK_ADMIN: Final = {
    "runAsNonRoot": False,
    "runAsUser": 0,
    "allowPrivilegeEscalation": False,
    "readOnlyRootFilesystem": True,
    "capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN"]},
}


class PodFault(StrEnum):
    """The faults that can be injected into a pod. See `pod_agent.py`."""

    KILL = "kill -9"
    FREEZE = "frozen"
    DELETE = "deleted"
    CUT_OFF = "cut off"
    FILL = "volume full"


@dataclass(frozen=True, slots=True)
class BreakablePod:
    """A pod that is available for fault injection. It has the same name as its Rucket node.

    Attributes:
        keeps_data: Whether the stack file has `data: keep`.
    """

    pods: Pods
    name: str
    keeps_data: bool

    @contextmanager
    def inject_fault(self, fault: PodFault) -> Iterator[None]:
        """Inject a fault for the duration of the block, then wait until the pod is ready again.

        Raises:
            FaultError: The fault could not be injected, or the pod did not come back.
        """
        try:
            pod = self.pods.get(f"pod/{self.name}")
            if fault in {PodFault.KILL, PodFault.DELETE}:
                self._delete(fault)
                yield
                self._await_ready(replaced_uid=pod["metadata"]["uid"])
            else:
                container = self._add_network_admin() if fault is PodFault.CUT_OFF else CONTAINER
                with self._agent(container, fault):
                    yield
                self._await_ready()
        except (SubstrateError, WaitTimeout) as error:
            raise FaultError(f"pod {self.name} ({fault}): {error}") from error

    def _delete(self, fault: PodFault) -> None:
        delete = ("delete", f"pod/{self.name}", "--wait=false")
        if fault is PodFault.DELETE:
            self.pods.kubectl(*delete)
            return
        # Only the kubelet can kill the supervisor. Avoid --force, which could let two pods use the
        # same volume.
        self.pods.execute(f"pod/{self.name}", (*_AGENT, fault.name, "0"))
        self.pods.kubectl(*delete, "--grace-period=1")

    @contextmanager
    def _agent(self, container: str, fault: PodFault) -> Iterator[None]:
        arguments = [fault.name, str(FAULT_DURATION_S_MAX)]
        if fault is PodFault.FILL:
            claim = self.pods.get(f"pvc/data-{self.name}")
            arguments.append(str(parse_quantity(claim["status"]["capacity"]["storage"])))
        exec_arguments = ("exec", "--stdin", f"pod/{self.name}", "--container", container)
        pipe = subprocess.PIPE
        # A separate session keeps Ctrl-C from killing the agent before it clears the fault.
        with subprocess.Popen(
            self.pods.command(*exec_arguments, "--", *_AGENT, *arguments),
            stdin=pipe,
            stdout=pipe,
            stderr=pipe,
            text=True,
            start_new_session=True,
        ) as agent:
            assert agent.stdout is not None
            try:
                has_responded = select.select([agent.stdout], [], [], _RESPONSE_TIMEOUT_S)[0]
                is_injected = (
                    bool(has_responded)
                    and agent.stdout.readline().strip() == pod_agent.FAULT_ACTIVE
                )
                if is_injected:
                    yield
            finally:
                text = _stop_agent(agent)
        if not is_injected:
            raise SubstrateError(text or f"no response within {_RESPONSE_TIMEOUT_S:.0f} s")

    def _add_network_admin(self) -> str:
        """Add an ephemeral container that can change the pod's routes, and return its name."""
        name = f"chaos-{secrets.token_hex(3)}"
        pod = self.pods.get(f"pod/{self.name}")
        (server,) = (one for one in pod["spec"]["containers"] if one["name"] == CONTAINER)
        container = {
            "name": name,
            "image": server["image"],
            "imagePullPolicy": "IfNotPresent",
            # The container must outlive the fault, because the fault is cleared from inside it.
            "command": [
                *_AGENT,
                pod_agent.WAIT,
                str(2 * _RESPONSE_TIMEOUT_S + FAULT_DURATION_S_MAX),
            ],
            "securityContext": _NETWORK_ADMIN,
        }
        pod["spec"].setdefault("ephemeralContainers", []).append(container)
        del pod["metadata"]["resourceVersion"]  # The kubelet may update the pod concurrently.
        namespace = self.pods.namespace
        path = f"/api/v1/namespaces/{namespace}/pods/{self.name}/ephemeralcontainers"
        try:
            self.pods.kubectl("replace", "--raw", path, "-f", "-", text=json.dumps(pod))
        except SubstrateError as error:
            if "violates PodSecurity" not in str(error):
                raise
            context_option = "" if self.pods.context is None else f" --context {self.pods.context}"
            raise SubstrateError(
                "simulating a network partition requires the NET_ADMIN capability, which "
                f"namespace {namespace} does not allow. To allow it during the test, run: kubectl "
                f"label --overwrite namespace {namespace} "
                f"pod-security.kubernetes.io/enforce=privileged{context_option}"
            ) from error

        def is_running() -> bool:
            found = self.pods.get(f"pod/{self.name}")["status"].get(
                "ephemeralContainerStatuses", ()
            )
            return any(one["name"] == name and "running" in one["state"] for one in found)

        if not poll(is_running, timeout_s=_RESPONSE_TIMEOUT_S):
            raise WaitTimeout(f"container {name} did not start within {_RESPONSE_TIMEOUT_S:g} s")
        return name

    def _await_ready(self, replaced_uid: str = "") -> None:
        def has_recovered(pod: dict[str, Any]) -> bool:
            metadata = pod["metadata"]
            return (
                metadata["name"] == self.name and metadata["uid"] != replaced_uid and is_ready(pod)
            )

        if not poll(
            lambda: any(map(has_recovered, self.pods.all())), timeout_s=_RECOVERY_TIMEOUT_S
        ):
            raise WaitTimeout(
                f"the pod was not ready within {_RECOVERY_TIMEOUT_S:g} s. Check its events with "
                "`kubectl describe pod`"
            )


def parse_quantity(quantity: str) -> int:
    """Parse a Kubernetes quantity such as `5Gi`, `100G` or `1073741824`.

    Raises:
        SubstrateError: The quantity has an unsupported format.
    """
    found = _QUANTITY.fullmatch(quantity)
    if found is None:
        raise SubstrateError(f"cannot parse the size {quantity!r} of the pod's volume")
    number, prefix, is_binary = found.groups()
    power = "KMGTPE".index(prefix.upper()) + 1 if prefix else 0
    return int(float(number) * (1024 if is_binary else 1000) ** power)


def _stop_agent(agent: subprocess.Popen[str]) -> str:
    """Close the agent's stdin to clear the fault, and return the agent's stderr."""
    try:
        return agent.communicate(timeout=_RESPONSE_TIMEOUT_S)[1].strip()
    except subprocess.TimeoutExpired:
        agent.kill()
        return ""
