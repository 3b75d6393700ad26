"""The base of the resources that exist only in the state, and the inputs of a `ChangeCheck`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.provider.resource_kind import ReadResult, ResourceKind

if TYPE_CHECKING:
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


def layouts_of(inputs: Properties) -> list[RegionLayout]:
    """Return the region layouts from a `ChangeCheck`'s inputs.

    The result is empty if the resource does not exist yet.
    """
    return [RegionLayout(**layout) for layout in inputs.get("layouts", ())]
