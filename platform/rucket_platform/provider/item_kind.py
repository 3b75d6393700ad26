"""The interface of the code that reads and changes one type of item in a region."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties
    from rucket_platform.provider.resource_kind import Effect, ReadResult


class ItemKind(ABC):
    """Like a `ResourceKind`, except that the engine never calls it and only the plan deletes.

    Attributes:
        inputs: Maps the name of each input to whether it is required.
        desired: The desired values for properties that are observed rather than declared.
    """

    inputs: Mapping[str, bool]
    desired: Mapping[str, Any] = {}

    @abstractmethod
    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Return the changed properties."""

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state after a create (empty `state`) or an update."""
        del state
        return dict(inputs)

    @abstractmethod
    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create or adopt the item, and return its ID and state."""

    @abstractmethod
    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the item, or return None if it is gone."""

    @abstractmethod
    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Update the item in place and return its new state."""
