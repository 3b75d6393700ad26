"""The Pulumi provider, which dispatches each engine request to the matching resource type."""

from __future__ import annotations

import asyncio
import json
import logging
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from pulumi.provider.experimental.provider import (
    CheckFailure,
    CheckRequest,
    CheckResponse,
    ConfigureRequest,
    ConfigureResponse,
    CreateRequest,
    CreateResponse,
    DeleteRequest,
    DiffRequest,
    DiffResponse,
    GetSchemaRequest,
    GetSchemaResponse,
    PropertyDiff,
    PropertyDiffKind,
    Provider,
    ReadRequest,
    ReadResponse,
    UpdateRequest,
    UpdateResponse,
)

from rucket_platform.errors import ResourceRefused
from rucket_platform.hosts.agent import layout
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.provider import erasure
from rucket_platform.provider.contents.copy_key import CopySecretKind
from rucket_platform.provider.engine.operation import note_update
from rucket_platform.provider.guards import ownership
from rucket_platform.provider.guards.change_check import (
    layouts_of,
)
from rucket_platform.provider.guards.data_guard import DataGuard
from rucket_platform.provider.guards.deletion_guard import DeletionGuardKind
from rucket_platform.provider.guards.identity import IdentityKind
from rucket_platform.provider.guards.key_backup import KeyBackupKind
from rucket_platform.provider.guards.master_keys import MasterKeysKind, require_encryption_field
from rucket_platform.provider.guards.ownership import OWNER, Placement
from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.provider.guards.restore_pause import RestorePauseKind
from rucket_platform.provider.guards.sites import credentials_in_kubernetes, has_kept_volumes
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.plan.conversion import EARLIER_TYPES, EarlierKind
from rucket_platform.provider.plan.kinds import ChangeCheckKind, RemovalsKind
from rucket_platform.provider.plan.planner import Planner
from rucket_platform.provider.plan.region_contents import ContentsKind, RoutingKind
from rucket_platform.provider.properties import (
    UNKNOWN,
    Properties,
    from_engine,
    to_engine,
)
from rucket_platform.provider.regions.catch_up import CatchUpKind
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.regions.replication import ReplicationKind
from rucket_platform.provider.removal.handovers import handed_over, keep_handovers, with_handovers
from rucket_platform.provider.removal.replication_shutdown import check_replication_shutdown
from rucket_platform.provider.resource_kind import (
    Effect,
    PartialCreateError,
    ReadResult,
    ResourceKind,
    check_input_keys,
)
from rucket_platform.provider.schema.provider_schema import schema
from rucket_platform.provider.services.canary import CanaryKind
from rucket_platform.provider.services.canary_pod import CanaryPodKind
from rucket_platform.provider.services.endpoint import EndpointKind, LoadBalancers
from rucket_platform.provider.services.monitoring import MonitoringKind, MonitoringServices
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket_platform.substrates.substrate import Substrate

# The kinds that hold a region's data.
_LAYOUTS = {
    NodeKind.token: RegionLayout.from_node,
    HostNodeKind.token: RegionLayout.from_node,
    HelmReleaseKind.token: RegionLayout.from_release,
}
_SERVICE_DIRECTORIES = {
    EndpointKind.token: layout.LOAD_BALANCER,
    MonitoringKind.token: layout.MONITORING,
    CanaryKind.token: layout.CANARY,
}
_DIFF_KINDS = {
    (Effect.UPDATE, True, True): PropertyDiffKind.UPDATE,
    (Effect.UPDATE, False, True): PropertyDiffKind.ADD,
    (Effect.UPDATE, True, False): PropertyDiffKind.DELETE,
    (Effect.REPLACE, True, True): PropertyDiffKind.UPDATE_REPLACE,
    (Effect.REPLACE, False, True): PropertyDiffKind.ADD_REPLACE,
    (Effect.REPLACE, True, False): PropertyDiffKind.DELETE_REPLACE,
}

_logger = logging.getLogger(__name__)


class RucketProvider(Provider):
    """The Pulumi provider for Rucket deployments."""

    def __init__(self, substrate: Substrate) -> None:
        self._substrate = substrate
        self._guard = DataGuard(HelmReleases())
        self._planner = Planner(HelmReleases())
        self._kinds = _by_token(_kinds(substrate, self._guard, self._planner))
        # The resources that the program still declares. `pulumi up --replace` creates first,
        # which adopts the existing resource. It then deletes the old record with the same ID, in
        # this run or a later one, and that deletion must leave the resource alone.
        # The same applies to a second record under another parent.
        self._in_use: set[tuple[str, str]] = set()
        # A refresh also diffs the resources that are about to be removed, but does not check them.
        self._declared: set[str] = set()
        # The URNs of the resources whose claims are missing or out of date.
        self._unclaimed: set[str] = set()

    async def get_schema(self, request: GetSchemaRequest) -> GetSchemaResponse:
        """Return the schema, which commands such as `pulumi import` need."""
        del request
        return GetSchemaResponse(schema(self._kinds.values()))

    async def configure(self, request: ConfigureRequest) -> ConfigureResponse:
        """Report the capabilities. The provider has no settings."""
        del request
        return ConfigureResponse(accept_secrets=True, supports_preview=True)

    async def check(self, request: CheckRequest) -> CheckResponse:
        """Validate inputs."""
        self._declared.add(request.urn)
        note_update()
        kind = self._kind(request.type)
        inputs = from_engine(request.new_inputs) | dict(kind.desired)
        errors = (
            check_input_keys(kind, inputs)
            or kind.check(inputs)
            or check_replication_shutdown(from_engine(request.old_inputs), inputs)
        )
        if not errors:
            await asyncio.to_thread(
                self._check_safety, request, kind, from_engine(request.old_inputs), inputs
            )
        return CheckResponse(
            inputs=to_engine(inputs, kind.secrets),
            failures=[CheckFailure(key, reason) for key, reason in errors.items()],
        )

    async def diff(self, request: DiffRequest) -> DiffResponse:
        """Report which properties would change and whether they force a replacement."""
        kind = self._kind(request.type)
        state = from_engine(request.old_state)
        inputs = from_engine(request.new_inputs)
        self._guard.note_handovers(handed_over(state))
        layout_of = _LAYOUTS.get(kind.token)
        if layout_of is not None:
            # An input that a preview does not know yet is checked by `up`.
            known = inputs | {key: state.get(key) for key in inputs if inputs[key] == UNKNOWN}
            await asyncio.to_thread(self._guard.check_resource, layout_of(state), layout_of(known))
        effects = {
            key: effect
            for key, effect in kind.diff(state, inputs).items()
            if key not in request.ignore_changes
        }
        if (
            OWNER in inputs
            and _placement(kind, inputs)
            and (request.urn in self._unclaimed or state.get(OWNER) != inputs[OWNER])
        ):
            effects[OWNER] = Effect.UPDATE
        if Effect.REPLACE in effects.values():
            self._in_use.discard(_key(request.urn, request.resource_id))
        elif request.urn in self._declared:
            self._in_use.add(_key(request.urn, request.resource_id))
        return DiffResponse(
            changes=bool(effects),
            diffs=sorted({key.partition("[")[0] for key in effects}),
            replaces=sorted(key for key, effect in effects.items() if effect is Effect.REPLACE),
            # A replacement node needs the old node's ports and data directory.
            delete_before_replace=True,
            detailed_diff={
                key: PropertyDiff(
                    _DIFF_KINDS[effect, *_presence(key, state, inputs)], input_diff=False
                )
                for key, effect in effects.items()
            },
        )

    async def create(self, request: CreateRequest) -> CreateResponse:
        """Create a resource, or predict its state during a preview."""
        kind = self._kind(request.type)
        inputs = from_engine(request.properties)
        if request.preview:
            return CreateResponse("", to_engine(kind.preview({}, inputs), kind.secrets))
        with _partial_state(kind):
            resource_id, state = await asyncio.to_thread(_create, kind, inputs)
        self._in_use.add(_key(request.urn, resource_id))
        return CreateResponse(resource_id, to_engine(state, kind.secrets))

    async def read(self, request: ReadRequest) -> ReadResponse:
        """Read a resource for a refresh or an import."""
        kind = self._kind(request.type)
        state, inputs = from_engine(request.properties), from_engine(request.inputs)
        found = await asyncio.to_thread(_read, kind, request.resource_id, state, inputs)
        if found is None:
            # An empty ID reports that the resource no longer exists.
            return ReadResponse("")
        return ReadResponse(
            request.resource_id,
            to_engine(keep_handovers(state, found.state), kind.secrets),
            to_engine(found.inputs, kind.secrets),
        )

    async def update(self, request: UpdateRequest) -> UpdateResponse:
        """Update a resource in place, or predict its state during a preview."""
        kind = self._kind(request.type)
        state, inputs = from_engine(request.olds), from_engine(request.news)
        if request.preview:
            new_state = kind.preview(state, inputs)
        else:
            with _partial_state(kind):
                new_state = await asyncio.to_thread(
                    _update, kind, request.resource_id, state, inputs
                )
            new_state = with_handovers(kind, state, new_state)
            self._guard.note_handovers(handed_over(new_state))
        return UpdateResponse(to_engine(new_state, kind.secrets))

    async def delete(self, request: DeleteRequest) -> None:
        """Remove a resource, unless its replacement has adopted it."""
        if _key(request.urn, request.resource_id) in self._in_use:
            return
        kind = self._kind(request.type)
        state, layout_of = from_engine(request.properties), _LAYOUTS.get(kind.token)
        if layout_of is not None:
            await asyncio.to_thread(self._guard.check_deletion, layout_of(state), state.get("node"))
        stack, project = _stack_and_project(request.urn)
        state = erasure.permitted_state(kind.token, state, self._planner.declared_data)
        delete = partial(_delete, kind, request.resource_id, state)
        if (placement := _placement(kind, state)) is None:
            await asyncio.to_thread(delete)
        else:
            await asyncio.to_thread(
                ownership.delete_if_owned, placement, f"{project}/{stack}", delete
            )

    def _check_safety(
        self, request: CheckRequest, kind: ResourceKind, old: Properties, inputs: Properties
    ) -> None:
        if kind.token == ChangeCheckKind.token:
            before, after = layouts_of(old), layouts_of(inputs)
            if OWNER in inputs:
                ownership.check_claims(before, after, inputs[OWNER])
            self._guard.check_deployment(before, after)
            require_encryption_field(inputs)
            if "contents" in inputs:
                inputs |= self._planner.check(old, inputs, request.random_seed)
            if not old and isinstance(catch_ups := self._kinds[CatchUpKind.token], CatchUpKind):
                catch_ups.inspect_new_stack(after)
        elif kind.token == HostSecretsKind.token and inputs["section"] == CLUSTER and not old:
            ownership.check_new_region(RegionLayout.from_host_secrets(inputs))
        elif (new := _placement(kind, inputs)) and ownership.check_placement(
            _placement(kind, old), new
        ):
            self._unclaimed.add(request.urn)

    def _kind(self, types: str) -> ResourceKind:
        # A URN lists the types of all parents, followed by the resource's own type.
        token = types.rpartition("$")[2]
        if token in EARLIER_TYPES:
            return EarlierKind()
        try:
            return self._kinds[token]
        except KeyError:
            raise ResourceRefused(f"this provider has no resource type {token}") from None


def _stack_and_project(urn: str) -> list[str]:
    return urn.removeprefix("urn:pulumi:").split("::")[:2]


def _presence(path: str, state: Properties, inputs: Properties) -> tuple[bool, bool]:
    """Return whether the state and the inputs have a property, or an item such as `items["a"]`."""
    key, _, index = path.partition("[")
    if not index:
        return key in state, key in inputs
    title = json.loads(index.rpartition("]")[0])
    return title in (state.get(key) or {}), title in inputs[key]


@contextmanager
def _partial_state(kind: ResourceKind) -> Iterator[None]:
    try:
        yield
    except PartialCreateError as error:
        error.state = to_engine(error.state, kind.secrets)  # The servicer sends this state.
        raise


def _key(urn: str, resource_id: str) -> tuple[str, str]:
    """Identify a resource by its type, name and ID, regardless of its parents."""
    _, _, types, name = urn.split("::", 3)
    return f"{types.rpartition('$')[2]}::{name}", resource_id


def _placement(kind: ResourceKind, values: Properties) -> Placement | None:
    # A preview does not know a release's chart values until its credentials exist.
    if not values or values.get("values") == UNKNOWN:
        return None
    if kind.token in _LAYOUTS:
        return Placement.of_node(_LAYOUTS[kind.token](values), values)
    if kind.token in _SERVICE_DIRECTORIES:
        return Placement.of_service(str(_SERVICE_DIRECTORIES[kind.token]), values)
    return None


def _delete(kind: ResourceKind, resource_id: str, state: Properties) -> None:
    kind.delete(resource_id, state)
    if (erased := erasure.erased_data(kind.token, state)) is not None:
        _logger.warning("Erased %s.", erased)


def _create(kind: ResourceKind, inputs: Properties) -> tuple[str, Properties]:
    with ownership.claimed(None, _placement(kind, inputs)):
        return kind.create(inputs)


def _read(
    kind: ResourceKind, resource_id: str, state: Properties, inputs: Properties
) -> ReadResult | None:
    found = kind.read(resource_id, state, inputs)
    if found is None and state and kind.token in _LAYOUTS:
        # If the state forgot the region, the next `up` would recreate the region without its data.
        # In a state from 0.5.0, the `deleted_with` option of a cluster's contents names the first
        # node. Without that node, `down` would delete the contents even with `data: keep`.
        return ReadResult({**state, "status": NodeStatus.ABSENT.value}, inputs)
    return found


def _update(
    kind: ResourceKind, resource_id: str, state: Properties, inputs: Properties
) -> Properties:
    placement = _placement(kind, inputs)
    with ownership.claimed(_placement(kind, state), placement):
        if placement is None or placement.owner is None or kind.diff(state, inputs):
            return kind.update(resource_id, state, inputs)
        return {**state, OWNER: placement.owner}


def _kinds(substrate: Substrate, guard: DataGuard, planner: Planner) -> tuple[ResourceKind, ...]:
    nodes, releases = NodeKind(substrate, guard.may_start_empty), HelmReleases()
    restarts = RestartLock()
    return (
        nodes,
        CredentialsKind(credentials_in_kubernetes, has_kept_volumes),
        CertificatesKind(),
        ReplicationKind(nodes, releases, credentials_in_kubernetes),
        EndpointKind(LoadBalancers()),
        MonitoringKind(MonitoringServices()),
        CanaryKind(),
        CanaryPodKind(),
        HelmReleaseKind(releases, restarts),
        HostCheckKind(),
        HostSecretsKind(releases),
        HostNodeKind(HostNodes(restarts), guard.may_start_empty),
        IdentityKind(),
        ChangeCheckKind(planner),
        DeletionGuardKind(guard, lambda: planner.is_checked),
        RestorePauseKind(),
        CatchUpKind(releases),
        ContentsKind(planner),
        RoutingKind(planner),
        RemovalsKind(planner),
        CopySecretKind(),
        KeyBackupKind(),
        MasterKeysKind(),
    )


def _by_token(kinds: Iterable[ResourceKind]) -> dict[str, ResourceKind]:
    return {kind.token: kind for kind in kinds}
