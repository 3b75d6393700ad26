"""The Pulumi provider, which dispatches each engine request to the matching resource type.

An unconfigured instance manages nodes, credentials and shared resources. Each region also has an
instance that is configured with the region's endpoint and root credentials. That instance manages
buckets, users and access keys.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING
from urllib.parse import quote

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

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.hosts.agent import layout
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.provider import erasure
from rucket_platform.provider.contents.access_key import AccessKeyKind
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.contents.bucket_routing import BucketRoutingKind
from rucket_platform.provider.contents.copy_key import CopyKeyKind, CopySecretKind
from rucket_platform.provider.contents.region_contents import refresh_content
from rucket_platform.provider.contents.user import UserKind
from rucket_platform.provider.contents.user_keys import UserKeysKind
from rucket_platform.provider.engine.operation import current_stack_file, is_destroying, is_targeted
from rucket_platform.provider.guards import ownership
from rucket_platform.provider.guards.change_check import (
    ChangeCheckKind,
    RemovalGuardKind,
    layouts_of,
)
from rucket_platform.provider.guards.data_guard import DataGuard
from rucket_platform.provider.guards.identity import IdentityKind
from rucket_platform.provider.guards.key_backup import KeyBackupKind, SavedKeys
from rucket_platform.provider.guards.master_keys import MasterKeysKind, require_encryption_field
from rucket_platform.provider.guards.ownership import OWNER, Placement
from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.provider.guards.restore_pause import RestorePauseKind
from rucket_platform.provider.guards.sites import credentials_in_kubernetes, has_kept_volumes
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.iam.group import IamGroupKind
from rucket_platform.provider.iam.oidc_provider import OidcProviderKind
from rucket_platform.provider.iam.policy import IamPolicyKind
from rucket_platform.provider.iam.role import IamRoleKind
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.plan.kinds import IntentKind, RemovalsKind
from rucket_platform.provider.plan.ledger import IN_LEDGER
from rucket_platform.provider.plan.planner import LEDGER, Planner
from rucket_platform.provider.properties import (
    UNKNOWN,
    Properties,
    from_engine,
    is_unknown,
    to_engine,
)
from rucket_platform.provider.regions.catch_up import CatchUpKind
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.regions.replication import ReplicationKind
from rucket_platform.provider.removal.region_removal import lost_regions
from rucket_platform.provider.removal.replication_shutdown import check_replication_shutdown
from rucket_platform.provider.resource_kind import (
    Effect,
    PartialCreateError,
    ReadResult,
    ResourceKind,
    check_input_keys,
    require_connection,
)
from rucket_platform.provider.schema.provider_schema import schema
from rucket_platform.provider.services.canary import CanaryKind
from rucket_platform.provider.services.canary_pod import CanaryPodKind
from rucket_platform.provider.services.endpoint import EndpointKind, LoadBalancers
from rucket_platform.provider.services.monitoring import MonitoringKind, MonitoringServices
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.topology.model import ROUTING_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform.substrates.substrate import Substrate

_CONNECTION_KEYS = ("endpoint", "s3_region", "access_key_id", "secret_access_key")
# The kinds that hold a region's data.
_LAYOUTS = {
    NodeKind.token: RegionLayout.from_node,
    HostNodeKind.token: RegionLayout.from_node,
    HelmReleaseKind.token: RegionLayout.from_release,
}
# The kinds that a deployment only forgets, because `provider/plan` decides about their removal.
_CONTENTS = frozenset(
    kind.token
    for kind in (
        *(BucketKind, BucketRoutingKind, CopyKeyKind, UserKind, UserKeysKind, AccessKeyKind),
        *(IamUserKind, IamGroupKind, IamRoleKind, IamPolicyKind, OidcProviderKind),
    )
)
_IN_DEPLOYMENT = "rucket:platform:Deployment$rucket:platform:Region$"
# The first ledger of a stack from an earlier release lacks these kinds.
_NOT_IN_LAYOUTS = (BucketRoutingKind.token, CopyKeyKind.token)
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
        self._connection: Connection | None = None
        self._guard = DataGuard(HelmReleases())
        self._planner = Planner(HelmReleases())
        self._declared_elsewhere: list[str] = []
        self._kinds = _by_token(_kinds(substrate, self._guard, self._planner, None))
        # The resources that the program still declares. `pulumi up --replace` creates first,
        # which adopts the existing resource. It then deletes the old record with the same ID, in
        # this run or a later one, and that deletion must leave the resource alone.
        # The same applies to a second record under another parent.
        self._in_use: set[tuple[str, str]] = set()
        # A refresh also diffs the resources that are about to be removed, but does not check them.
        self._declared: set[str] = set()
        # The URNs of the resources whose claims are missing or out of date.
        self._unclaimed: set[str] = set()
        # The URNs of the resources that disappeared with their region's data.
        self._lost: set[str] = set()
        self._in_stack_file = cache(_is_in_stack_file)

    async def get_schema(self, request: GetSchemaRequest) -> GetSchemaResponse:
        """Return the schema, which commands such as `pulumi import` need."""
        del request
        return GetSchemaResponse(schema(self._kinds.values()))

    async def configure(self, request: ConfigureRequest) -> ConfigureResponse:
        """Bind this instance to a region if the configuration specifies an endpoint."""
        args = from_engine(request.args)
        self._declared_elsewhere = str(args.get("declared_elsewhere") or "").split()
        given = [key for key in _CONNECTION_KEYS if args.get(key) is not None]
        if given and not is_unknown(args):
            missing = [key for key in _CONNECTION_KEYS if key not in given]
            if missing:
                raise ResourceRefused(f"the provider setting {missing[0]} is missing")
            connection = Connection(
                endpoint=str(args["endpoint"]),
                s3_region=str(args["s3_region"]),
                access_key_id=str(args["access_key_id"]),
                secret_access_key=str(args["secret_access_key"]),
                other_endpoints=tuple(str(args.get("other_endpoints") or "").split()),
                authority=args.get("authority"),
            )
            self._connection = connection
            self._kinds = _by_token(_kinds(self._substrate, self._guard, self._planner, connection))
        return ConfigureResponse(accept_secrets=True, supports_preview=True)

    async def check(self, request: CheckRequest) -> CheckResponse:
        """Validate inputs."""
        self._declared.add(request.urn)
        kind = self._kind(request.type)
        inputs = from_engine(request.new_inputs) | dict(kind.desired)
        errors = (
            check_input_keys(kind, inputs)
            or kind.check(inputs)
            or check_replication_shutdown(from_engine(request.old_inputs), inputs)
        )
        if not errors:
            await asyncio.to_thread(
                self._check_safety, request.urn, kind, from_engine(request.old_inputs), inputs
            )
        stack, _ = _stack_and_project(request.urn)
        if erasure.ERASING_INPUTS & kind.inputs.keys() and self._in_stack_file(stack):
            inputs[erasure.IN_STACK_FILE] = True
        if kind.token in _NOT_IN_LAYOUTS:
            inputs[IN_LEDGER] = True
        return CheckResponse(
            inputs=to_engine(inputs, kind.secrets),
            failures=[CheckFailure(key, reason) for key, reason in errors.items()],
        )

    async def diff(self, request: DiffRequest) -> DiffResponse:
        """Report which properties would change and whether they force a replacement."""
        kind = self._kind(request.type)
        state = from_engine(request.old_state)
        inputs = from_engine(request.new_inputs)
        layout_of = _LAYOUTS.get(kind.token)
        if layout_of is not None:
            # An input that a preview does not know yet is checked by `up`.
            known = inputs | {key: state.get(key) for key in inputs if inputs[key] == UNKNOWN}
            await asyncio.to_thread(self._guard.check_resource, layout_of(state), layout_of(known))
        if request.urn in self._declared and await asyncio.to_thread(
            self._was_lost, kind, request.resource_id, state
        ):
            self._lost.add(request.urn)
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
        if request.urn in self._lost:
            effects.setdefault(next(iter(kind.inputs)), Effect.UPDATE)
        if Effect.REPLACE in effects.values():
            self._in_use.discard(_key(request.urn, request.resource_id))
        elif request.urn in self._declared:
            self._in_use.add(_key(request.urn, request.resource_id))
        return DiffResponse(
            changes=bool(effects),
            diffs=sorted(effects),
            replaces=sorted(key for key, effect in effects.items() if effect is Effect.REPLACE),
            # A replacement node needs the old node's ports and data directory.
            delete_before_replace=True,
            detailed_diff={
                key: PropertyDiff(
                    _DIFF_KINDS[effect, key in state, key in inputs], input_diff=False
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
        try:
            resource_id, state = await asyncio.to_thread(_create, kind, inputs)
        except PartialCreateError as error:
            error.state = to_engine(error.state, kind.secrets)  # The servicer sends this state.
            raise
        self._in_use.add(_key(request.urn, resource_id))
        return CreateResponse(resource_id, to_engine(state, kind.secrets))

    async def read(self, request: ReadRequest) -> ReadResponse:
        """Read a resource for a refresh or an import."""
        kind = self._kind(request.type)
        state, inputs = from_engine(request.properties), from_engine(request.inputs)
        if self._connection is not None and state and kind.token not in _LAYOUTS:
            recorded = ReadResult(state, inputs)
            found = await asyncio.to_thread(
                refresh_content, self._connection, kind, request.resource_id, recorded
            )
        else:
            found = await asyncio.to_thread(_read, kind, request.resource_id, state, inputs)
        if found is None:
            # An empty ID reports that the resource no longer exists.
            return ReadResponse("")
        return ReadResponse(
            request.resource_id,
            to_engine(found.state, kind.secrets),
            to_engine(found.inputs, kind.secrets),
        )

    async def update(self, request: UpdateRequest) -> UpdateResponse:
        """Update a resource in place, or predict its state during a preview."""
        kind = self._kind(request.type)
        state, inputs = from_engine(request.olds), from_engine(request.news)
        if request.preview:
            new_state = kind.preview(state, inputs)
        elif request.urn in self._lost:
            _, new_state = await asyncio.to_thread(kind.create, inputs)
        else:
            new_state = await asyncio.to_thread(_update, kind, request.resource_id, state, inputs)
        return UpdateResponse(to_engine(new_state, kind.secrets))

    async def delete(self, request: DeleteRequest) -> None:
        """Remove a resource, unless its replacement has adopted it or the plan removes it."""
        if _key(request.urn, request.resource_id) in self._in_use:
            return
        kind = self._kind(request.type)
        state, layout_of = from_engine(request.properties), _LAYOUTS.get(kind.token)
        if _is_planned(kind, request.urn):
            if not is_destroying():
                _refuse_if_targeted("delete")
            _report_unplanned(kind.token, request.resource_id, state)
            return
        if _content_name(kind.token, request.resource_id) in self._declared_elsewhere:
            _logger.warning("%s was kept, because another region declares it.", request.resource_id)
            return
        if layout_of is not None:
            await asyncio.to_thread(self._guard.check_deletion, layout_of(state), state.get("node"))
        stack, project = _stack_and_project(request.urn)
        if erasure.may_erase(state):
            consent = erasure.read_consent(current_stack_file(stack))
            if is_destroying():
                erasure.require_stack_file(state, consent)
            state = erasure.permitted_state(kind.token, state, consent)
        delete = partial(_delete, kind, request.resource_id, state)
        if (placement := _placement(kind, state)) is None:
            await asyncio.to_thread(delete)
        else:
            await asyncio.to_thread(
                ownership.delete_if_owned, placement, f"{project}/{stack}", delete
            )

    def _check_safety(
        self, urn: str, kind: ResourceKind, old: Properties, inputs: Properties
    ) -> None:
        if kind.token == ChangeCheckKind.token:
            before, after = layouts_of(old), layouts_of(inputs)
            if OWNER in inputs:
                ownership.check_claims(before, after, inputs[OWNER])
            self._guard.check_deployment(before, after)
            require_encryption_field(inputs)
            if "contents" in inputs:
                inputs[LEDGER] = self._planner.check(old, inputs)
            if not old and isinstance(catch_ups := self._kinds[CatchUpKind.token], CatchUpKind):
                catch_ups.inspect_new_stack(after)
        elif _is_planned(kind, urn):
            if not old:
                _refuse_if_targeted("create")
            elif old.get("force_destroy") and not inputs.get("force_destroy"):
                _refuse_if_targeted("remove `force_destroy` from")
        elif kind.token == HostSecretsKind.token and inputs["section"] == CLUSTER and not old:
            ownership.check_new_region(RegionLayout.from_host_secrets(inputs))
        elif (new := _placement(kind, inputs)) and ownership.check_placement(
            _placement(kind, old), new
        ):
            self._unclaimed.add(urn)

    def _was_lost(self, kind: ResourceKind, resource_id: str, state: Properties) -> bool:
        """Whether a bucket, user or key is missing from a region that this run has recreated.

        The refresh could not detect this, because the region was down.
        """
        if self._connection is None or not lost_regions() or kind.token == AccessKeyKind.token:
            return False
        with suppress(AdminApiError, ServerUnreachable):
            status = AdminClient(require_connection(self._connection)).geo_status()
            if status.is_joined and len(lost_regions()) <= len(status.peers):
                return False  # A surviving region restores the resource.
        inputs = {key: state[key] for key in kind.inputs if key in state}
        found = kind.read(resource_id, state, inputs)
        return found is None or (bool(state.get("access_keys")) and not found.state["access_keys"])

    def _kind(self, types: str) -> ResourceKind:
        # A URN lists the types of all parents, followed by the resource's own type.
        token = types.rpartition("$")[2]
        try:
            return self._kinds[token]
        except KeyError:
            raise ResourceRefused(f"this provider has no resource type {token}") from None


def _stack_and_project(urn: str) -> list[str]:
    return urn.removeprefix("urn:pulumi:").split("::")[:2]


def _is_in_stack_file(stack: str) -> bool:
    return erasure.declares_topology(current_stack_file(stack))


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


def _content_name(token: str, resource_id: str) -> str:
    """Return the name by which the setting `declared_elsewhere` protects a resource."""
    name = token.rpartition(":")[2]
    owner = {"UserKeys": "User", "BucketRouting": "Bucket"}.get(name, name)
    return f"{owner}/{quote(resource_id)}"


def _is_planned(kind: ResourceKind, urn: str) -> bool:
    return kind.token in _CONTENTS and _IN_DEPLOYMENT in urn


def _refuse_if_targeted(action: str) -> None:
    """A targeted run can leave out the resources that keep the ledger and carry out the plan."""
    if is_targeted():
        raise ResourceRefused(
            f"To {action} this resource, run `up` without `--target`, because the stack's ledger "
            "must record the change."
        )


def _report_unplanned(token: str, resource_id: str, state: Properties) -> None:
    if token not in _NOT_IN_LAYOUTS or state.get(IN_LEDGER) or is_destroying():
        return
    parts = [name for name in ROUTING_SETTINGS if state.get(name)]
    if parts or token == CopyKeyKind.token:
        _logger.warning(
            "The `up` that upgrades a stack does not remove %s of bucket %s. To remove that, "
            "declare it again for one `up`.",
            ", ".join(parts) or f"the key {resource_id}",
            state["bucket"],
        )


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


def _kinds(
    substrate: Substrate, guard: DataGuard, planner: Planner, connection: Connection | None
) -> tuple[ResourceKind, ...]:
    nodes, releases = NodeKind(substrate, guard.may_start_empty), HelmReleases()
    restarts = RestartLock()
    saved_keys = SavedKeys()
    managed_key_ids: set[str] = set()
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
        ChangeCheckKind(),
        RemovalGuardKind(),
        RestorePauseKind(),
        CatchUpKind(releases),
        IntentKind(planner),
        RemovalsKind(planner),
        BucketKind(connection),
        BucketRoutingKind(connection),
        CopySecretKind(),
        CopyKeyKind(connection),
        UserKind(connection),
        IamUserKind(connection, saved_keys.of),
        IamGroupKind(connection),
        IamPolicyKind(connection),
        IamRoleKind(connection),
        OidcProviderKind(connection),
        AccessKeyKind(connection, managed_key_ids),
        UserKeysKind(connection, saved_keys.of, managed_key_ids),
        KeyBackupKind(),
        MasterKeysKind(),
    )


def _by_token(kinds: Iterable[ResourceKind]) -> dict[str, ResourceKind]:
    return {kind.token: kind for kind in kinds}
