"""`rucket:platform:DeletionGuard`: stops an update whose program has lost its deployment.

Such an update deletes the same resources as a destroy, except for the stack's root. This resource
has the option `deleted_with` for that root, so the engine asks the provider to delete it only in an
update. It depends on all other resources, which therefore stay if it refuses.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.engine.operation import note_update
from rucket_platform.provider.guards.change_check import RecordKind, layouts_of
from rucket_platform.provider.resource_kind import Effect, changed

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket_platform.provider.guards.data_guard import DataGuard
    from rucket_platform.provider.properties import Properties


class DeletionGuardKind(RecordKind):
    """Refuses to remove regions that hold data.

    Args:
        has_deployment: Whether the program declares a deployment, which checks its own changes.
    """

    token = "rucket:platform:DeletionGuard"
    inputs: Mapping[str, bool] = {"layouts": True}

    def __init__(self, guard: DataGuard, has_deployment: Callable[[], bool]) -> None:
        self._guard, self._has_deployment = guard, has_deployment

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Record the regions that the last `up` has left."""
        return dict.fromkeys(changed(self.inputs, state, inputs), Effect.UPDATE)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Check the removal of every region.

        Raises:
            ResourceRefused: A region holds data, and the operator has not given it up.
        """
        del resource_id
        if self._has_deployment():
            return
        note_update()
        try:
            for region in layouts_of(state):
                self._guard.check_deletion(region, None)
        except ResourceRefused as error:
            raise ResourceRefused(
                f"The program no longer declares the deployment. {error} Nothing was changed."
            ) from error
