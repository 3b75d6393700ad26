"""Accesses the pods of a Kubernetes region through `kubectl`."""

from __future__ import annotations

import json
import shutil
import subprocess
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.clients.admin import (
    GeoStatus,
    PeerComparison,
    parse_comparison,
    parse_geo_status,
)
from rucket_platform.errors import SubstrateError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

CONTAINER: Final = "rucket"
"""The name of the container that runs the server in each pod."""
SETTINGS: Final = ("-c", "/etc/rucket/rucket.toml")
"""The option that lets `rucket` find the server address and root credentials inside a pod."""
_POD_NAME_LABEL: Final = "statefulset.kubernetes.io/pod-name"
_TIMEOUT_S: Final = 90.0
# This limit only ends a hung kubectl. A comparison that stalls ends much earlier.
_COMPARISON_TIMEOUT_S: Final = 14 * 24 * 60 * 60.0
_LOG_TAIL_LENGTH: Final = 600


@dataclass(frozen=True, slots=True)
class Pods:
    """The pods of a Helm release. Methods raise `SubstrateError` if kubectl is missing or fails.

    Attributes:
        release: The release name, which is also the name of its StatefulSet.
        context: The kubeconfig context, or None for the current context.
    """

    release: str
    namespace: str
    context: str | None = None

    @property
    def title(self) -> str:
        """A description of the release for messages."""
        suffix = "" if self.context is None else f" of {self.context}"
        return f"release {self.release} in namespace {self.namespace}{suffix}"

    def command(self, *arguments: str) -> list[str]:
        """Return a kubectl command line for the release's namespace and context."""
        kubectl = shutil.which("kubectl")
        if kubectl is None:
            raise SubstrateError(
                "kubectl is not on PATH. Install it from https://kubernetes.io/docs/tasks/tools"
            )
        context = () if self.context is None else ("--context", self.context)
        return [kubectl, "--namespace", self.namespace, *context, *arguments]

    def kubectl(
        self,
        *arguments: str,
        text: str = "",
        timeout_s: float = _TIMEOUT_S,
        reports_failure: bool = False,
    ) -> str:
        """Run kubectl with `text` on stdin, and return its stdout.

        With `reports_failure`, a command that fails but prints a result does not raise an error.
        """
        try:
            result = subprocess.run(
                self.command(*arguments),
                input=text,
                capture_output=True,
                text=True,
                check=False,
                timeout=timeout_s,
            )
        except subprocess.TimeoutExpired as error:
            raise SubstrateError(
                f"{self.title}: kubectl did not respond within {timeout_s:.0f} s"
            ) from error
        if result.returncode != 0 and not (reports_failure and result.stdout):
            raise SubstrateError(f"{self.title}: {result.stderr.strip()}")
        return result.stdout

    def get(self, *arguments: str) -> dict[str, Any]:
        """Fetch a Kubernetes object, such as `pod/eu-0`."""
        return self._parsed(self.kubectl("get", *arguments, "--output=json"))

    def all(self) -> list[dict[str, Any]]:
        """Return the pods of the StatefulSet, excluding the pods of jobs and tests."""
        selector = f"app.kubernetes.io/instance={self.release},{_POD_NAME_LABEL}"
        return list(self.get("pods", f"--selector={selector}")["items"])

    def blockers(self) -> list[str]:
        """Return messages that explain any failed or waiting Helm hooks and any paused update."""
        instance = f"app.kubernetes.io/instance={self.release}"
        found = []
        for pod in self.get("pods", f"--selector={instance},app.kubernetes.io/component")["items"]:
            name, labels = pod["metadata"]["name"], pod["metadata"].get("labels", {})
            if "app.kubernetes.io/component" not in labels or _POD_NAME_LABEL in labels:
                continue
            if pod["status"]["phase"] == "Pending":
                found.append(problem_of(pod))
            elif pod["status"]["phase"] != "Succeeded":
                log = " ".join(self.kubectl("logs", f"pod/{name}", "--tail=2").split())
                found.append(f"pod {name} reports: {log[-_LOG_TAIL_LENGTH:]}")
        return found

    def execute(
        self, pod: str | None, command: Sequence[str], *, reports_failure: bool = False
    ) -> str:
        """Run a command in a pod's server container.

        `pod` has the form `pod/NAME`. If it is None, any ready pod is used.
        """
        target = pod or f"statefulset/{self.release}"
        return self.kubectl(
            "exec",
            target,
            "--container",
            CONTAINER,
            "--",
            *command,
            reports_failure=reports_failure,
        )

    def request(
        self, pod: str | None, command: Sequence[str], *, reports_failure: bool = False
    ) -> dict[str, Any]:
        """Run a command with `execute`, and parse its output as JSON."""
        return self._parsed(self.execute(pod, command, reports_failure=reports_failure))

    def geo_status(self) -> GeoStatus:
        """Return the replication status that a ready pod reports."""
        return parse_geo_status(
            self.request(None, ("rucket", "geo", "status", *SETTINGS, "-f", "json"))
        )

    def mark_first_deployment(self) -> None:
        """See `AdminClient.mark_first_deployment`."""
        self.execute(None, ("rucket", "geo", "serve", "--first-deployment", "--yes", *SETTINGS))

    def compare_regions(self) -> dict[str, PeerComparison]:
        """Run `rucket geo verify --data` in a ready pod, and return the results by S3 region name.

        The command waits as long as the check makes progress. `--timeout` would disable that.
        """
        output = self.kubectl(
            *("exec", f"statefulset/{self.release}", "--container", CONTAINER, "--"),
            *("rucket", "geo", "verify", "--data", *SETTINGS, "-f", "json"),
            timeout_s=_COMPARISON_TIMEOUT_S,
            reports_failure=True,
        )
        return parse_comparison(self._parsed(output))

    def _parsed(self, text: str) -> dict[str, Any]:
        try:
            return dict(json.loads(text))
        except (ValueError, TypeError) as error:
            raise SubstrateError(
                f"{self.title}: kubectl did not return a JSON object: {text[:200]}"
            ) from error


def is_ready(pod: Mapping[str, Any]) -> bool:
    """Whether Services route to the pod."""
    return "deletionTimestamp" not in pod["metadata"] and any(
        condition["type"] == "Ready" and condition["status"] == "True"
        for condition in pod["status"].get("conditions", ())
    )


def problem_of(pod: Mapping[str, Any]) -> str:
    """Explain why a pod is not ready, using its termination message or waiting reason."""
    status = pod["status"]
    reasons = []
    for container in (
        *status.get("initContainerStatuses", ()),
        *status.get("containerStatuses", ()),
    ):
        state, last_state = container["state"], container.get("lastState", {})
        terminated = state.get("terminated") or last_state.get("terminated") or {}
        if terminated.get("exitCode") and not container["ready"]:
            reasons.append(terminated.get("message") or terminated.get("reason"))
        reasons.append(state.get("waiting", {}).get("message"))
    reasons += [condition.get("message") for condition in status.get("conditions", ())]
    reason = " ".join(str(next(filter(None, reasons), status.get("phase"))).split())
    return f"pod {pod['metadata']['name']} isn't ready: {reason[-_LOG_TAIL_LENGTH:]}"
