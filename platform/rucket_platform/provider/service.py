"""What services beside the nodes have in common, such as the endpoint of all regions.

They run on this machine, in a directory of their own, or on a host. Every change restarts them in
place, but for another place, which is another service.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar

from rucket_platform.errors import HostOff, ResourceRefused
from rucket_platform.provider.host_properties import changes_of_place, lost_hosts
from rucket_platform.provider.resource_kind import Effect, Found, changed
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties
    from rucket_platform.topology import Host

_logger = logging.getLogger(__name__)


class _Placed(Protocol):
    @property
    def host(self) -> Host | None: ...


_Plan = TypeVar("_Plan", bound=_Placed)
_Plan_contra = TypeVar("_Plan_contra", bound=_Placed, contravariant=True)
_View = TypeVar("_View")
_View_co = TypeVar("_View_co", covariant=True)


class Services(Protocol[_Plan_contra, _View_co]):
    """Runs services of a kind. Every method may be repeated."""

    def ensure(self, plan: _Plan_contra) -> _View_co:
        """Make it run exactly as planned; leave it alone if it does."""

    def observe(self, plan: _Plan_contra) -> _View_co:
        """Look at it."""

    def remove(self, plan: _Plan_contra) -> None:
        """Stop it."""


class ServicesByPlace(Generic[_Plan, _View]):
    """Runs them on this machine, or on the host that a plan names."""

    def __init__(self, here: Services[_Plan, _View], on_hosts: Services[_Plan, _View]) -> None:
        self._here, self._on_hosts = here, on_hosts

    def ensure(self, plan: _Plan) -> _View:
        """Make it run exactly as planned; leave it alone if it does."""
        return self._at(plan).ensure(plan)

    def observe(self, plan: _Plan) -> _View:
        """Look at it."""
        return self._at(plan).observe(plan)

    def remove(self, plan: _Plan) -> None:
        """Stop it."""
        self._at(plan).remove(plan)

    def _at(self, plan: _Plan) -> Services[_Plan, _View]:
        return self._here if plan.host is None else self._on_hosts


class ServiceKind(ABC, Generic[_Plan, _View]):
    """What is done with a resource that is such a service.

    Attributes:
        compared: The inputs that can differ from what runs.
    """

    compared: tuple[str, ...]
    secrets: frozenset[str] = frozenset()
    desired: Mapping[str, Any] = {"status": NodeStatus.RUNNING.value}

    def __init__(self, services: Services[_Plan, _View]) -> None:
        self._services = services

    @abstractmethod
    def plan(self, values: Mapping[str, Any]) -> _Plan:
        """What inputs or a recorded state describe."""

    @abstractmethod
    def state(self, inputs: Properties, seen: _View) -> Properties:
        """What is recorded of a service that was looked at."""

    def check(self, inputs: Properties) -> dict[str, str]:
        """Nothing can be wrong that the topology hasn't judged."""
        del inputs
        return {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Tell what differs from what was declared last, or was found by refresh."""
        in_place = changed((*self.compared, "host", "start_timeout_s", "status"), state, inputs)
        elsewhere = changes_of_place(state, inputs)
        return dict.fromkeys(in_place, Effect.UPDATE) | dict.fromkeys(elsewhere, Effect.REPLACE)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Start it, or take over one that already runs as declared."""
        return inputs["directory"], self._ensured(inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Restart it if it has to go by something else; heal it."""
        del resource_id
        try:
            return self._ensured(inputs)
        except HostOff as error:
            if changed(("host",), state, inputs):
                raise
            _logger.warning("%s. Its services are updated by the next `up` that reaches it.", error)
            return {**state, "status": NodeStatus.UNREACHABLE.value}

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> Found | None:
        """Look whether it runs."""
        if not state:
            raise ResourceRefused(f"{resource_id} can't be imported; declare it in the stack file")
        return Found(self.state(inputs, self._services.observe(self.plan(inputs))), inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Stop it, unless its host is lost."""
        del resource_id
        plan = self.plan(state)
        if plan.host is None or plan.host.name not in lost_hosts():
            self._services.remove(plan)

    def _ensured(self, inputs: Properties) -> Properties:
        return self.state(inputs, self._services.ensure(self.plan(inputs)))
