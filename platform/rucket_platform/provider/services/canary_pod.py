"""`rucket:platform:CanaryPod`: `rucketctl watch` in the namespace of a Kubernetes region."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.provider.resource_kind import (
    Effect,
    PartialCreateError,
    ReadResult,
    ResourceKind,
    changed,
)
from rucket_platform.substrates.canary_pod import apply_canary, observe_canary, remove_canary
from rucket_platform.substrates.helm_releases import ReleasePlan
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties

_REPLACING = ("region", "namespace", "context")
_IN_PLACE = ("config", "chart_values", "chart", "start_timeout_s")


class CanaryPodKind(ResourceKind):
    """Manages the canary's objects in Kubernetes."""

    token = "rucket:platform:CanaryPod"
    secrets = frozenset({"config"})
    inputs: Mapping[str, bool] = {key: key != "context" for key in (*_REPLACING, *_IN_PLACE)}
    desired: Mapping[str, str] = {"status": NodeStatus.RUNNING.value}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Compare the inputs with the recorded or refreshed state."""
        effects = dict.fromkeys(changed((*_IN_PLACE, "status"), state, inputs), Effect.UPDATE)
        return effects | dict.fromkeys(changed(_REPLACING, state, inputs), Effect.REPLACE)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Apply the objects. They are recorded even after a failure, so `down` removes them."""
        resource_id = f"{inputs['namespace']}/{inputs['region']}-canary"
        try:
            return resource_id, self.update(resource_id, {}, inputs)
        except SubstrateError as error:
            state = {**inputs, "status": NodeStatus.NOT_READY.value}
            raise PartialCreateError(str(error), resource_id, state) from error

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Apply the objects."""
        del resource_id, state
        apply_canary(_plan(inputs))
        return {**inputs, **self.desired}

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check that the live objects match the state, and that the pod is ready."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. Declare it in the stack file instead."
            )
        return ReadResult({**state, "status": observe_canary(_plan(state)).value}, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the objects, including the volume with the manifest."""
        del resource_id
        remove_canary(_plan(state))


def _plan(inputs: Properties) -> ReleasePlan:
    values = inputs["chart_values"]
    canary = {**values.get("canary", {}), "enabled": True, "config": inputs["config"]}
    return ReleasePlan(
        name=inputs["region"],
        namespace=inputs["namespace"],
        context=inputs.get("context"),
        values={**values, "canary": canary},
        timeout_s=float(inputs["start_timeout_s"]),
    )
