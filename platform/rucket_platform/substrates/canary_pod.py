"""Runs a deployment's canary in Kubernetes, from the chart's template `canary.yaml`.

The canary cannot be part of a region's Helm release, because the servers generate its keys after
all releases have been installed. The template is therefore rendered and applied separately.
"""

from __future__ import annotations

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.helm_objects import compare_objects
from rucket_platform.substrates.helm_releases import ReleasePlan, render_template
from rucket_platform.substrates.substrate import NodeStatus

_TEMPLATE = "templates/canary.yaml"
_APPLY = ("apply", "--server-side", "--force-conflicts", "--field-manager=rucket", "--filename=-")


def apply_canary(plan: ReleasePlan) -> None:
    """Create or update the canary's objects, and wait until its pod is ready.

    Raises:
        SubstrateError: Kubernetes refused an object, or the pod was not ready in time.
    """
    plan.pods.kubectl(*_APPLY, text=render_template(plan, _TEMPLATE))
    wait = ("rollout", "status", _deployment(plan), f"--timeout={plan.timeout_s:.0f}s")
    try:
        plan.pods.kubectl(*wait, timeout_s=plan.timeout_s * 2)
    except SubstrateError as error:
        raise SubstrateError(
            f"the canary was not ready in time ({error}). It needs a volume, and an image that is "
            f"newer than 0.5.0. See `kubectl -n {plan.namespace} get pods,pvc,events`."
        ) from error


def observe_canary(plan: ReleasePlan) -> NodeStatus:
    """Return whether the canary is running as planned."""
    if compare_objects(plan.pods, render_template(plan, _TEMPLATE)).differences:
        return NodeStatus.DEAD
    is_ready = plan.pods.get(_deployment(plan)).get("status", {}).get("readyReplicas")
    return NodeStatus.RUNNING if is_ready else NodeStatus.NOT_READY


def remove_canary(plan: ReleasePlan) -> None:
    """Delete the canary's objects. The deletion of its volume waits until the pod has stopped."""
    plan.pods.kubectl(
        *("delete", "--ignore-not-found", "--filename=-"),
        text=render_template(plan, _TEMPLATE),
        timeout_s=plan.timeout_s * 2,
    )


def _deployment(plan: ReleasePlan) -> str:
    return f"deployment/{plan.name}-canary"
