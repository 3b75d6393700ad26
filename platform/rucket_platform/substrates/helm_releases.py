"""Deploys regions as releases of the Helm chart, in a cluster selected by the kubeconfig."""

from __future__ import annotations

import hashlib
import json
import subprocess
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final

lazy from rich.console import Console

from rucket_platform.errors import SubstrateError
from rucket_platform.resources import resource
from rucket_platform.substrates.helm_objects import compare_objects, restore_settings
from rucket_platform.substrates.helm_operations import finish_operation, run_label
from rucket_platform.substrates.helm_volumes import ReleaseVolumes
from rucket_platform.substrates.pods import Pods, is_ready, problem_of
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.tools.helm import ensure_helm
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

CHART: Final = resource("chart")
_CHART_SUFFIXES: Final = frozenset({".json", ".py", ".tpl", ".txt", ".yaml"})
_STATUS_TIMEOUT_S: Final = 30.0
_DEPLOYED: Final = "deployed"
_LEAVING: Final = "refuses clients: it leaves its deployment"
_RETAINING: Final = "keeps its volumes: it is being uninstalled"
_FIELD_CONFLICT: Final = "conflict occurred while applying"
_LOCKED: Final = ("another operation", "has no deployed releases")
_NOT_FOUND: Final = "release: not found"
_UNREACHABLE: Final = "cluster unreachable"
_ADDRESS_REFUSED: Final = "failed to allocate IP"


@dataclass(frozen=True, slots=True)
class ReleasePlan:
    """The desired state of a Helm release.

    Attributes:
        name: The release name, which is also the region's name.
        namespace: The namespace, which is created if necessary.
        context: The kubeconfig context, or None for the current context.
        values: The chart values, including secrets.
        timeout_s: The maximum time for pods to become ready and for data to move.
        chart: The digest of the chart, or None if it was not recorded.
    """

    name: str
    namespace: str
    context: str | None
    values: Mapping[str, Any]
    timeout_s: float
    chart: str | None = None

    @property
    def pods(self) -> Pods:
        """The pods of the release."""
        return Pods(self.name, self.namespace, self.context)


@dataclass(frozen=True, slots=True)
class Observation:
    """The live state of a release.

    Attributes:
        problem: The reason why the release is not ready, or an empty string.
        heals_itself: Whether the only problem is a minority of unready pods. Kubernetes restarts
            those pods, and the region keeps serving.
    """

    status: NodeStatus
    problem: str = ""
    heals_itself: bool = False


@cache
def chart_digest(chart: Path = CHART) -> str:
    """Return a digest of the chart's files, which is the same in every checkout."""
    digest = hashlib.sha256()
    for file in sorted(chart.rglob("*")):
        if file.is_file() and file.suffix in _CHART_SUFFIXES and not file.name.startswith("."):
            digest.update(f"{file.relative_to(chart).as_posix()}\0".encode())
            digest.update(hashlib.sha256(file.read_bytes()).digest())
    return digest.hexdigest()[:16]


class HelmReleases:
    """Runs `helm`. Values are passed on stdin, so that secrets never appear in a process list."""

    def ensure(self, plan: ReleasePlan) -> None:
        """Install or upgrade the release, and wait until its pods are ready.

        Raises:
            SubstrateError: Helm failed, or the pods were not ready in time.
        """
        command = ("--install", plan.name, str(CHART), "--create-namespace")
        result = _upgrade(plan, command, _description(plan.chart), plan.values)
        if result.returncode != 0:
            reason = _reason(result)
            raise SubstrateError(f"{plan.pods.title}: {reason}; {_advice(plan, reason)}")

    def status(self, plan: ReleasePlan) -> NodeStatus:
        """Return whether the release exists and its last upgrade succeeded.

        Raises:
            SubstrateError: Kubernetes does not respond.
        """
        info = _info(plan)
        if info is None:
            return NodeStatus.ABSENT
        return NodeStatus.NOT_READY if _status_problem(info) else NodeStatus.RUNNING

    def observe(self, plan: ReleasePlan) -> Observation:
        """Compare Helm's record with the plan, and the live objects with Helm's record.

        Raises:
            SubstrateError: Kubernetes does not respond.
        """
        release = _release(plan)
        if release is None:
            return Observation(NodeStatus.ABSENT)
        if problem := _record_problem(plan, release):
            return Observation(NodeStatus.NOT_READY, problem)
        live = compare_objects(plan.pods, release.get("manifest", ""))
        if live.differences:
            return Observation(NodeStatus.NOT_READY, ", ".join(live.differences))
        if live.ready_count < live.pod_count:
            problem = f"{live.ready_count} of {live.pod_count} pods are ready"
            return Observation(NodeStatus.NOT_READY, problem, 2 * live.ready_count > live.pod_count)
        return Observation(NodeStatus.RUNNING)

    def prepare_repair(self, plan: ReleasePlan) -> None:
        """Undo the drift that an upgrade alone would not repair.

        Raises:
            SubstrateError: Kubernetes refused a request or does not respond.
        """
        self.await_operation(plan)
        restore_settings(plan.pods, (_release(plan) or {}).get("manifest", ""))

    def await_operation(self, plan: ReleasePlan) -> None:
        """Return when no install, upgrade or rollback of the release is running.

        Raises:
            SubstrateError: An operation did not end in time, or Kubernetes does not respond.
        """
        if (_info(plan) or {}).get("status", "").startswith("pending-"):
            finish_operation(plan.pods, plan.timeout_s)

    def is_same_release_in(self, plan: ReleasePlan, context: str | None) -> bool:
        """Return whether `context` and the plan's context point to the same release.

        Two releases are considered the same if their install times match.

        Raises:
            SubstrateError: Either context points to an unreachable cluster.
        """
        other_info, info = _info(replace(plan, context=context)), _info(plan)
        if other_info is None or info is None:
            return False
        return bool(other_info["first_deployed"] == info["first_deployed"])

    def refuse_clients(self, plan: ReleasePlan) -> None:
        """Disconnect all clients from the pods, which keep running. `ensure` reverses this.

        Args:
            plan: The release. Its existing values are kept.

        Raises:
            SubstrateError: Helm failed, or the pods were not ready in time.
        """
        command = (plan.name, str(CHART), "--reset-then-reuse-values")
        result = _upgrade(plan, command, _LEAVING, {"geo": {"leaving": True}})
        if result.returncode != 0:
            raise SubstrateError(f"{plan.pods.title}: {_reason(result)}")

    def remove(self, plan: ReleasePlan) -> None:
        """Uninstall the release. The plan's values determine whether the volumes are kept.

        Raises:
            SubstrateError: Helm failed, or the volumes that the plan keeps would be lost.
        """
        keeps_volumes = volume_policy(plan.values) != "Delete"
        if keeps_volumes and volume_policy(_values(plan)) == "Delete":
            _retain_volumes(plan)
        volumes = ReleaseVolumes(plan.pods, plan.values)
        if keeps_volumes:
            volumes.protect()
        options = ("--ignore-not-found", "--wait", "--timeout", f"{plan.timeout_s:.0f}s")
        result = _helm(plan, "uninstall", plan.name, *options, timeout_s=plan.timeout_s * 2)
        if result.returncode != 0:
            raise SubstrateError(f"{plan.pods.title}: {_reason(result)}")
        if not keeps_volumes:
            volumes.report_erasure()


def render_template(plan: ReleasePlan, template: str) -> str:
    """Return the objects of one template of the chart, without contacting Kubernetes.

    Raises:
        SubstrateError: The chart has rejected the values.
    """
    command = ("template", plan.name, str(CHART), "--show-only", template, "-f", "-")
    result = _helm(plan, *command, values=plan.values, timeout_s=_STATUS_TIMEOUT_S)
    if result.returncode != 0:
        raise SubstrateError(f"{plan.pods.title}: {_reason(result)}")
    return result.stdout


def volume_policy(values: Mapping[str, Any] | None) -> str | None:
    """Return what the chart values do with the volumes on deletion: `Retain`, `Delete` or None."""
    policy: str | None = ((values or {}).get("persistence") or {}).get("whenDeleted")
    return policy


def with_kept_volumes(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return chart values with which an uninstall keeps the volumes and their Secret."""
    return {**values, "persistence": {**values.get("persistence", {}), "whenDeleted": "Retain"}}


def _retain_volumes(plan: ReleasePlan) -> None:
    """Change the installed policy. Patches would not do, because Helm reads its own record."""
    command = (plan.name, str(CHART), "--reset-then-reuse-values", "--no-hooks")
    result = _upgrade(plan, command, _RETAINING, with_kept_volumes({}), waits=False)
    if result.returncode != 0:
        raise SubstrateError(
            f"{plan.pods.title}: Helm could not change the release to keep its volumes: "
            f"{_reason(result).rstrip('.')}. No data was erased. Run `up` with `data: keep`, and "
            "then repeat this command."
        )


def _upgrade(
    plan: ReleasePlan,
    arguments: tuple[str, ...],
    description: str,
    values: Mapping[str, Any],
    *,
    waits: bool = True,
) -> subprocess.CompletedProcess[str]:
    """Run `helm upgrade`, and repeat it after an unfinished operation or a field conflict."""
    options = ("--timeout", f"{plan.timeout_s:.0f}s", "--description", description)
    command = ("upgrade", *arguments, *["--wait"] * waits, *options, "-f", "-")
    upgrade = partial(_helm, plan, *command, values=values, timeout_s=plan.timeout_s * 3)
    result = upgrade("--labels", run_label())
    if any(message in result.stderr for message in _LOCKED):
        finish_operation(plan.pods, plan.timeout_s)
        result = upgrade("--labels", run_label())
    if _FIELD_CONFLICT in result.stderr:
        # Helm 3 does not need this flag.
        result = upgrade("--labels", run_label(), "--force-conflicts")
    return result


def _description(chart: str | None) -> str:
    return f"Rucket deployed chart {chart or chart_digest()}"


def _status_problem(info: Mapping[str, Any]) -> str:
    """Explain why Helm's latest revision does not serve clients, or return an empty string."""
    if info["status"] != _DEPLOYED:
        return f"Helm reports the status {info['status']}"
    return "the region refuses clients" if info.get("description") == _LEAVING else ""


def _record_problem(plan: ReleasePlan, release: Mapping[str, Any]) -> str:
    """Explain why Helm's latest revision is not the planned one, or return an empty string."""
    info = release["info"]
    if problem := _status_problem(info):
        return problem
    has_other_values = "config" in release and _pruned(release["config"]) != _pruned(plan.values)
    if has_other_values or (plan.chart and info.get("description") != _description(plan.chart)):
        return "the installed revision differs from the last successful `up`"
    return ""


def _pruned(value: Any) -> Any:
    """Return chart values without the empty entries, which Helm and Pulumi may drop."""
    if not isinstance(value, dict):
        return value
    entries = {key: _pruned(item) for key, item in value.items()}
    return {key: item for key, item in entries.items() if item not in (None, {}, [])}


def _helm(
    plan: ReleasePlan, *command: str, timeout_s: float, values: Mapping[str, Any] | None = None
) -> subprocess.CompletedProcess[str]:
    helm = ensure_helm(Progress(Console(quiet=True)))
    context = () if plan.context is None else ("--kube-context", plan.context)
    line = [str(helm), *command, "--namespace", plan.namespace, *context]
    try:
        return subprocess.run(
            line,
            input="" if values is None else json.dumps(values),
            capture_output=True,
            text=True,
            check=False,
            timeout=timeout_s,
        )
    except subprocess.TimeoutExpired as error:
        raise SubstrateError(
            f"{plan.pods.title}: Helm did not respond within {timeout_s:.0f} s"
        ) from error


def _info(plan: ReleasePlan) -> dict[str, Any] | None:
    """Return Helm's status information for the release, or None if it is not installed."""
    release = _release(plan)
    return None if release is None else dict(release["info"])


def _release(plan: ReleasePlan) -> dict[str, Any] | None:
    """Return Helm's record of the latest revision, or None if the release is not installed."""
    result = _helm(plan, "status", plan.name, "-o", "json", timeout_s=_STATUS_TIMEOUT_S)
    if result.returncode == 0:
        return dict(json.loads(result.stdout))
    if _NOT_FOUND in result.stderr:
        return None
    raise SubstrateError(f"{plan.pods.title}: {_reason(result)}")


def _values(plan: ReleasePlan) -> dict[str, Any] | None:
    """Return the values of the release's latest revision, or None if there are none."""
    result = _helm(plan, "get", "values", plan.name, "-o", "json", timeout_s=_STATUS_TIMEOUT_S)
    if result.returncode == 0:
        values: dict[str, Any] | None = json.loads(result.stdout)
        return values
    if _NOT_FOUND in result.stderr:
        return None
    raise SubstrateError(f"{plan.pods.title}: {_reason(result)}")


def _advice(plan: ReleasePlan, reason: str) -> str:
    """Return advice for a failed install or upgrade."""
    if _UNREACHABLE in reason:
        return "`kubectl config get-contexts` lists the valid values of `kubernetes.context`"
    if _ADDRESS_REFUSED in reason:
        return (
            "`region_address` must be a free Service address in this Kubernetes cluster. For "
            "regions in two Kubernetes clusters, use the address of a load balancer with "
            "`values: {geo: {service: {type: LoadBalancer}}}`"
        )
    kubectl, helm = f"kubectl -n {plan.namespace}", f"helm -n {plan.namespace}"
    if plan.context is not None:
        kubectl += f" --context {plan.context}"
        helm += f" --kube-context {plan.context}"
    commands = (
        f"`{kubectl} get pods,events` shows details, and `{helm} rollback {plan.name}` reverts a "
        "failed upgrade"
    )
    return "; ".join([*_problems(plan), commands])


def _problems(plan: ReleasePlan) -> list[str]:
    """Use kubectl to find out why pods are not ready or why an update is delayed."""
    problems = []
    with suppress(SubstrateError):
        problems += [problem_of(pod) for pod in plan.pods.all() if not is_ready(pod)]
        problems += plan.pods.blockers()
    return problems


def _reason(result: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in result.stderr.splitlines() if not line.startswith("level=")]
    return (
        " ".join(lines).removeprefix("Error: ").strip()
        or f"helm exited with code {result.returncode}"
    )
