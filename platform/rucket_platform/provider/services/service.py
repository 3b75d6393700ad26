"""Shared logic for auxiliary services, such as the load balancer and monitoring.

A service runs either in a directory on this machine or on a host. A move forces a replacement, and
any other change causes a restart in place.
"""

from __future__ import annotations

import logging
from abc import abstractmethod
from typing import TYPE_CHECKING, Any, Protocol

from rucket_platform.errors import HostOff, ResourceRefused
from rucket_platform.provider.host_properties import location_changes, lost_hosts
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties
    from rucket_platform.topology import Host

_logger = logging.getLogger(__name__)


class _HasHost(Protocol):
    @property
    def host(self) -> Host | None: ...


class Services[Plan: _HasHost, View](Protocol):
    """Runs services of a given type. All methods are idempotent."""

    def ensure(self, plan: Plan) -> View:
        """Ensure that the service is running as planned, restarting only if necessary."""

    def observe(self, plan: Plan) -> View:
        """Return the current state of the service."""

    def remove(self, plan: Plan) -> None:
        """Stop and remove the service."""


class ServiceDispatcher[Plan: _HasHost, View]:
    """Runs a service on this machine, or on the host that its plan specifies."""

    def __init__(self, local: Services[Plan, View], on_hosts: Services[Plan, View]) -> None:
        self._local, self._on_hosts = local, on_hosts

    def ensure(self, plan: Plan) -> View:
        """Ensure that the service is running as planned, restarting only if necessary."""
        return self._services_for(plan).ensure(plan)

    def observe(self, plan: Plan) -> View:
        """Return the current state of the service."""
        return self._services_for(plan).observe(plan)

    def remove(self, plan: Plan) -> None:
        """Stop and remove the service."""
        self._services_for(plan).remove(plan)

    def _services_for(self, plan: Plan) -> Services[Plan, View]:
        return self._local if plan.host is None else self._on_hosts


class ServiceKind[Plan: _HasHost, View](ResourceKind):
    """The base class of the resource types for auxiliary services.

    Attributes:
        compared: The inputs that are compared with the state to detect changes.
    """

    compared: tuple[str, ...]
    desired: Mapping[str, Any] = {"status": NodeStatus.RUNNING.value}

    def __init__(self, services: Services[Plan, View]) -> None:
        self._services = services

    @abstractmethod
    def plan(self, values: Mapping[str, Any]) -> Plan:
        """Build a plan from inputs or from recorded state."""

    @abstractmethod
    def state(self, inputs: Properties, observation: View) -> Properties:
        """Build the state from the inputs and the service's observed status."""

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Compare the inputs with the recorded or refreshed state."""
        in_place = changed((*self.compared, "host", "start_timeout_s", "status"), state, inputs)
        moves = location_changes(state, inputs)
        return dict.fromkeys(in_place, Effect.UPDATE) | dict.fromkeys(moves, Effect.REPLACE)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Start the service, or adopt a service that is already running as declared."""
        return inputs["directory"], self._ensure(inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Restart the service to apply new inputs or to repair it."""
        del resource_id
        try:
            return self._ensure(inputs)
        except HostOff as error:
            if changed(("host",), state, inputs):
                raise
            _logger.warning(
                "%s. The host's services will be updated the next time that `up` can connect to "
                "it.",
                error,
            )
            return {**state, "status": NodeStatus.UNREACHABLE.value}

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check whether the service is running."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. Declare it in the stack file instead."
            )
        return ReadResult(self.state(inputs, self._services.observe(self.plan(inputs))), inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Stop the service, unless its host has been declared lost."""
        del resource_id
        plan = self.plan(state)
        if plan.host is None or plan.host.name not in lost_hosts():
            self._services.remove(plan)

    def _ensure(self, inputs: Properties) -> Properties:
        return self.state(inputs, self._services.ensure(self.plan(inputs)))
