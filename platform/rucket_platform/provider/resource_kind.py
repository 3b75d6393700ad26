"""The interface that each resource type implements, and helpers for the implementations."""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.health import first_ready_endpoint
from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.provider.properties import Properties, is_unknown

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket_platform.clients.connection import Connection


class Effect(StrEnum):
    """The effect of a changed property on its resource."""

    UPDATE = "update"
    REPLACE = "replace"


@dataclass(frozen=True, slots=True)
class ReadResult:
    """The result of reading a resource.

    Attributes:
        state: The inputs and outputs together, as recorded by the engine.
    """

    state: Properties
    inputs: Properties


class PartialCreateError(SubstrateError):
    """A `create` or `update` failed partway. The engine must record what it has done so far."""

    def __init__(self, reason: str, resource_id: str, state: Properties) -> None:
        super().__init__(reason)
        self.resource_id, self.state = resource_id, state


class ItemKind(ABC):
    """Compares, reads and changes one type of resource, or one type of item in a `Contents`.

    The engine never calls the kind of an item, and only the plan deletes an item.

    Attributes:
        inputs: Maps the name of each input to whether it is required.
        desired: The desired values for properties that are observed rather than declared. These
            properties can drift, and an update restores them. They are treated as inputs, so that
            a preview shows `"dead" => "running"`.
    """

    inputs: Mapping[str, bool]
    desired: Mapping[str, Any] = {}

    @abstractmethod
    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Return the effect of each changed property. Empty if nothing needs to be done."""

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state after a create (empty `state`) or an update. Defaults to the inputs."""
        del state
        return dict(inputs)

    @abstractmethod
    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the resource and return its ID and state. Safe to retry after an interruption."""

    @abstractmethod
    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the resource, or return None if it is gone. `state` is empty during an import."""

    @abstractmethod
    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Update the resource in place and return its new state."""


class ResourceKind(ItemKind):
    """A type that the engine knows, and that it therefore also checks and deletes.

    Attributes:
        token: The Pulumi type token.
        secrets: The names of the properties that are encrypted in the state.
    """

    token: str
    secrets: frozenset[str] = frozenset()

    def check(self, inputs: Properties) -> dict[str, str]:
        """Validate the inputs, and return an error message for each invalid property.

        The default accepts all inputs, because most are validated as part of the topology.
        """
        del inputs
        return {}

    def replicating_regions(self, state: Properties) -> set[str]:
        """Return the regions whose handover an update awaits before it drops them."""
        del state
        return set()

    @abstractmethod
    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the resource if it exists."""


def changed(
    keys: Collection[str], state: Mapping[str, Any], inputs: Mapping[str, Any]
) -> list[str]:
    """Return each key in `keys` whose new value is unknown or differs from the recorded value."""
    return [
        key
        for key in keys
        if is_unknown(inputs.get(key)) or _normalize(state.get(key)) != _normalize(inputs.get(key))
    ]


def check_input_keys(kind: ResourceKind, inputs: Properties) -> dict[str, str]:
    """Return an error message for each unrecognized input and each missing required input."""
    unrecognized = {
        key: "this is not a valid key"
        for key in inputs
        if key not in kind.inputs and key not in kind.desired
    }
    missing = {
        key: "this field is missing"
        for key, required in kind.inputs.items()
        if required and inputs.get(key) is None
    }
    return unrecognized | missing


def require_connection(connection: Connection | None) -> Connection:
    """Return a connection to the region, preferring a node that is ready.

    Raises:
        ResourceRefused: There is no connection, as in a preview.
    """
    if connection is None:
        raise ResourceRefused("the address of the region is not known yet")
    endpoint = first_ready_endpoint((connection.endpoint, *connection.other_endpoints))
    return replace(connection, endpoint=endpoint)


def _normalize(value: Any) -> Any:
    # An empty collection is equivalent to a missing value.
    return value if value not in ({}, []) else None
