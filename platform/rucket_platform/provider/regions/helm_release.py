"""`rucket:platform:HelmRelease`: the pods of a region in Kubernetes.

| changed                            | effect                                                    |
|------------------------------------|-----------------------------------------------------------|
| region, namespace, context         | replacement, deleting the old release first               |
| context, for the same cluster      | in place                                                  |
| values, endpoint, start_timeout_s  | in place: `helm upgrade` restarts pods as needed          |
| chart (the digest of its files)    | likewise                                                  |
| status (found by refresh)          | in place: repair                                          |

Regions are updated in sequence, and the update halts at the first region that fails. `image` is the
image in the stack file. The state keeps the earlier image as `previous_image` for rollbacks.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.provider.resource_kind import (
    Effect,
    PartialCreateError,
    ReadResult,
    ResourceKind,
    changed,
)
from rucket_platform.substrates.helm_releases import HelmReleases, ReleasePlan
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties

_REPLACING = ("region", "namespace", "context")
_IN_PLACE = ("values", "endpoint", "start_timeout_s", "image", "chart")

_logger = logging.getLogger(__name__)


class HelmReleaseKind(ResourceKind):
    """Manages the Helm release of a region."""

    token = "rucket:platform:HelmRelease"
    secrets = frozenset({"secretKey", "clusterSecret", "secret", "tls.key"})
    inputs: Mapping[str, bool] = {
        **dict.fromkeys((*_REPLACING, *_IN_PLACE), True),
        **dict.fromkeys(("context", "stack", "image", "chart", "owner"), False),
    }
    desired: Mapping[str, str] = {"status": NodeStatus.RUNNING.value}

    def __init__(self, releases: HelmReleases, restarts: RestartLock | None = None) -> None:
        self._releases = releases
        self._restarts = restarts or RestartLock()

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Compare the inputs with the recorded or refreshed state.

        Raises:
            SubstrateError: The kubeconfig context has changed, and the new one is unreachable.
                Failing here prevents the old release from being deleted.
        """
        effects = dict.fromkeys(changed((*_IN_PLACE, "status"), state, inputs), Effect.UPDATE)
        effects |= dict.fromkeys(changed(_REPLACING, state, inputs), Effect.REPLACE)
        context = inputs.get("context")
        if "context" in effects and self._releases.is_same_release_in(release_plan(state), context):
            effects["context"] = Effect.UPDATE
        return effects

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state after an install or upgrade."""
        return _updated(state, inputs)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Install the release, or adopt an existing release with the same name.

        Raises:
            PartialCreateError: The installation failed. The release remains, so that its pods can
                be inspected.
        """
        plan, resource_id = release_plan(inputs), f"{inputs['namespace']}/{inputs['region']}"
        try:
            self._releases.ensure(plan)
        except SubstrateError as error:
            if not self._has_failed(plan):
                raise
            # An image that never became ready must not become a rollback target.
            state = _state({**inputs, "image": None}, NodeStatus.NOT_READY)
            raise PartialCreateError(str(error), resource_id, state) from error
        return resource_id, _updated({}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Upgrade the release once no other region is restarting."""
        del resource_id
        plan, stack = release_plan(inputs), str(inputs.get("stack", ""))
        with self._restarts.acquire((stack, plan.name)):
            if (failed := self._restarts.failed_nodes.get(stack)) is not None:
                raise SubstrateError(
                    f"region {plan.name} was left unchanged, because the update of {failed} "
                    "failed. Fix that failure, and run `up` again."
                )
            try:
                if state.get("status") == NodeStatus.NOT_READY:
                    self._releases.prepare_repair(plan)
                self._releases.ensure(plan)
            except SubstrateError:
                self._restarts.failed_nodes[stack] = f"region {plan.name}"
                raise
        return _updated(state, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check that the live objects match the state, and that most pods are ready."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. Declare the region in the stack file, and run "
                "`up` instead."
            )
        plan = release_plan(state)
        found = self._releases.observe(plan)
        if found.status is NodeStatus.ABSENT:
            return None
        if found.problem:
            _logger.warning("%s: %s.", plan.pods.title, found.problem)
        # A single lost machine must not make every `up` wait and fail.
        status = NodeStatus.RUNNING if found.heals_itself else found.status
        return ReadResult(_state(state, status), inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Uninstall the release."""
        del resource_id
        plan = release_plan(state)
        self._releases.await_operation(plan)
        self._releases.remove(plan)

    def _has_failed(self, plan: ReleasePlan) -> bool:
        """Return whether Helm left a failed release behind.

        A failed installation is recorded in the state only if this is true. Without this check, the
        stack could claim an existing release that Helm never modified, or record an invalid
        kubeconfig context that would break later commands.
        """
        try:
            return self._releases.status(plan) is NodeStatus.NOT_READY
        except SubstrateError:
            return False


def release_plan(inputs: Mapping[str, object]) -> ReleasePlan:
    """Build a release's plan from inputs or from recorded state."""
    context, chart, values = inputs.get("context"), inputs.get("chart"), inputs["values"]
    assert isinstance(values, dict)
    return ReleasePlan(
        name=str(inputs["region"]),
        namespace=str(inputs["namespace"]),
        context=None if context is None else str(context),
        values=values,
        timeout_s=float(str(inputs["start_timeout_s"])),
        chart=None if chart is None else str(chart),
    )


def _updated(state: Properties, inputs: Properties) -> Properties:
    previous_image = state.get(
        "previous_image" if state.get("image") == inputs.get("image") else "image"
    )
    history = {} if previous_image is None else {"previous_image": previous_image}
    return _state({**inputs, **history}, NodeStatus.RUNNING)


def _state(inputs: Properties, status: NodeStatus) -> Properties:
    pods = f"{inputs['region']}-headless.{inputs['namespace']}.svc"
    return {**inputs, "metrics": f"http://{pods}:9001/metrics", "status": status.value}
