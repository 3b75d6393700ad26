"""`rucket:platform:HelmRelease`: the pods of a region in Kubernetes.

| changed                            | effect                                                    |
|------------------------------------|-----------------------------------------------------------|
| region, namespace, context         | replacement, the old one first                            |
| context, for the same Kubernetes   | in place                                                  |
| values, endpoint, start_timeout_s  | in place: `helm upgrade`, which restarts what it has to   |
| status (found by refresh)          | in place: heal                                            |

Changes go region after region, and end at one that isn't well afterwards. `image` is that of the
stack file; the state has the one before as `previous_image`, for `make rollback`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.hosts.restart_turns import RestartTurns
from rucket_platform.provider.resource_kind import Effect, Found, HalfMade, changed
from rucket_platform.substrates.helm_releases import HelmReleases, ReleasePlan
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties

_REPLACING = ("region", "namespace", "context")
_IN_PLACE = ("values", "endpoint", "start_timeout_s", "image")


class HelmReleaseKind:
    """Regions in Kubernetes."""

    token = "rucket:platform:HelmRelease"
    secrets = frozenset({"secretKey", "clusterSecret", "secret"})
    inputs: Mapping[str, bool] = {
        **dict.fromkeys((*_REPLACING, *_IN_PLACE), True),
        **dict.fromkeys(("context", "stack", "image"), False),
    }
    desired: Mapping[str, str] = {"status": NodeStatus.RUNNING.value}

    def __init__(self, releases: HelmReleases, turns: RestartTurns | None = None) -> None:
        self._releases = releases
        self._turns = turns or RestartTurns()

    def check(self, inputs: Properties) -> dict[str, str]:
        """Nothing can be wrong that neither the topology nor the chart judges."""
        del inputs
        return {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Tell what differs from what was declared last, or was found by refresh.

        Raises:
            SubstrateError: A new context leads nowhere, which is found before the release goes.
        """
        effects = dict.fromkeys(changed((*_IN_PLACE, "status"), state, inputs), Effect.UPDATE)
        effects |= dict.fromkeys(changed(_REPLACING, state, inputs), Effect.REPLACE)
        context = inputs.get("context")
        if "context" in effects and self._releases.is_also_in(release_plan(state), context):
            effects["context"] = Effect.UPDATE
        return effects

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict."""
        return _updated(state, inputs)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Install it, or take over one of that name.

        Raises:
            HalfMade: That has failed, and the release is there: its pods say why.
        """
        plan, resource_id = release_plan(inputs), f"{inputs['namespace']}/{inputs['region']}"
        try:
            self._releases.ensure(plan)
        except SubstrateError as error:
            if not self._has_failed(plan):
                raise
            # An image that never ran well is none to go back to.
            state = _state({**inputs, "image": None}, NodeStatus.NOT_READY)
            raise HalfMade(str(error), resource_id, state) from error
        return resource_id, _updated({}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Upgrade it, in its turn."""
        del resource_id
        plan, stack = release_plan(inputs), str(inputs.get("stack", ""))
        with self._turns.take((stack, plan.name)):
            if (unwell := self._turns.stopped.get(stack)) is not None:
                raise SubstrateError(
                    f"region {plan.name} goes on as it was: {unwell} couldn't be changed; mend "
                    f"that, then run `up` again"
                )
            try:
                self._releases.ensure(plan)
            except SubstrateError:
                self._turns.stopped[stack] = f"region {plan.name}"
                raise
        return _updated(state, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> Found | None:
        """Look whether it is there, and its last upgrade went well."""
        if not state:
            raise ResourceRefused(f"{resource_id} can't be imported; declare the region instead")
        status = self._releases.status(release_plan(state))
        return None if status is NodeStatus.ABSENT else Found(_state(state, status), inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Uninstall it."""
        del resource_id
        self._releases.remove(release_plan(state))

    def _has_failed(self, plan: ReleasePlan) -> bool:
        """One that Helm hasn't touched isn't ours; a wrong context would fail later commands."""
        try:
            return self._releases.status(plan) is NodeStatus.NOT_READY
        except SubstrateError:
            return False


def release_plan(inputs: Mapping[str, object]) -> ReleasePlan:
    """What a release's inputs or recorded state describe."""
    context, values = inputs.get("context"), inputs["values"]
    assert isinstance(values, dict)
    return ReleasePlan(
        name=str(inputs["region"]),
        namespace=str(inputs["namespace"]),
        context=None if context is None else str(context),
        values=values,
        timeout_s=float(str(inputs["start_timeout_s"])),
    )


def _updated(state: Properties, inputs: Properties) -> Properties:
    before = state.get("previous_image" if state.get("image") == inputs.get("image") else "image")
    noted = {} if before is None else {"previous_image": before}
    return _state({**inputs, **noted}, NodeStatus.RUNNING)


def _state(inputs: Properties, status: NodeStatus) -> Properties:
    pods = f"{inputs['region']}-headless.{inputs['namespace']}.svc"
    return {**inputs, "metrics": f"http://{pods}:9001/metrics", "status": status.value}
