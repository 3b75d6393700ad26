"""`rucket:platform:DeletionGuard`: stops an update whose program has lost its deployment.

The engine skips the deletion of a resource if it also deletes the resource in `deleted_with`. Two
instances therefore show what a run leaves, without any knowledge of its options:

| Run                                  | Marker, with the deployment | Guard, with the root |
|--------------------------------------|-----------------------------|----------------------|
| A destroy                            | skipped                     | skipped              |
| A destroy that leaves some resources | deleted                     | deleted              |
| An update without the deployment     | skipped                     | deleted              |

The marker has no layouts, and is deleted first. The guard depends on all other resources, which
therefore stay if it refuses.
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
        self._deployment_stays = False

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Record the regions that the last `up` has left."""
        return dict.fromkeys(changed(self.inputs, state, inputs), Effect.UPDATE)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Check the removal of every region.

        Raises:
            ResourceRefused: A region holds data, and the operator has not given it up.
        """
        del resource_id
        self._deployment_stays |= not state.get("layouts")
        if self._deployment_stays or self._has_deployment():
            return
        note_update()
        try:
            for region in layouts_of(state):
                self._guard.check_deletion(region, None)
        except ResourceRefused as error:
            raise ResourceRefused(
                "The program no longer declares the deployment, or a partial destroy would remove "
                f"all of it. {error} No node was changed."
            ) from error
