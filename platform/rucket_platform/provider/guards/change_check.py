"""Two resources that reject an unsafe change to a deployment before anything is modified.

Every resource of a deployment waits for its `ChangeCheck`, whose inputs are the layouts of the
regions and their contents. The engine passes the previous and the new inputs to the provider's
`Check`.

The `RemovalGuard` depends on resources such as the deployment's credentials, buckets and users, so
the engine must delete the guard before it can delete them. If the deployment is dropped from the
program, the guard refuses to be deleted, which protects those resources.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.engine.operation import is_destroying
from rucket_platform.provider.guards.data_guard import discard_data_advice
from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.provider.removal.region_removal import lost_regions
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties


class RecordKind(ResourceKind):
    """A resource that exists only in the stack's state."""

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Record the inputs."""
        return "record", dict(inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Return the recorded state."""
        del resource_id
        return ReadResult(state, inputs) if state else None

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Record the new inputs."""
        del resource_id, state
        return dict(inputs)


class ChangeCheckKind(RecordKind):
    """`rucket:platform:ChangeCheck`. Each element of `layouts` is a `RegionLayout`."""

    token = "rucket:platform:ChangeCheck"
    inputs: Mapping[str, bool] = {
        "layouts": True,
        **dict.fromkeys(("owner", "declared_keys", "contents"), False),
    }

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Always report no change. The engine still records the new inputs."""
        del state, inputs
        return {}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the resource exists only in the state."""


class RemovalGuardKind(RecordKind):
    """The `rucket:platform:RemovalGuard` resource, which records the deployment's region names."""

    token = "rucket:platform:RemovalGuard"
    inputs: Mapping[str, bool] = {"regions": True}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the resource when the region names change."""
        return dict.fromkeys(changed(("regions",), state, inputs), Effect.UPDATE)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Refuse the deletion unless the user intends to remove the deployment.

        The deletion is allowed during `pulumi destroy`, or if `RUCKET_LOST_REGIONS` lists all
        regions.
        """
        del resource_id
        unconfirmed = sorted(set(state["regions"]) - lost_regions())
        if unconfirmed and not is_destroying():
            raise ResourceRefused(
                "The Pulumi program no longer declares the deployment of "
                f"{', '.join(unconfirmed)}, so `up` would remove all of its nodes. No data was "
                "removed. Restore the deployment under its previous name, or run `pulumi "
                f"destroy`. {discard_data_advice(unconfirmed)}"
            )


def layouts_of(inputs: Properties) -> list[RegionLayout]:
    """Return the region layouts from a `ChangeCheck`'s inputs.

    The result is empty if the resource does not exist yet.
    """
    return [RegionLayout(**layout) for layout in inputs.get("layouts", ())]
