"""`rucket:platform:Node`: a local server with its settings and data.

`change_classes.py` lists the inputs that restart the node. Changing the directory, region or name
replaces the node, as does changing a standalone server's data directory. `data_guard.py` refuses a
replacement that would lose data.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable, WaitTimeout
from rucket_platform.provider.erasure import has_consent
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.regions.credentials import stored_sealing_key
from rucket_platform.provider.removal.node_removal import decommission_local_node
from rucket_platform.provider.removal.region_removal import is_declared_lost
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.settings_file.cluster_section import CLUSTER, member_addresses
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.settings_file.server_config import ServerSettings, join_address, metrics_bind
from rucket_platform.settings_file.text_file import read_toml
from rucket_platform.substrates.certificate_files import (
    certificate_of,
    certificate_properties,
    read_certificate,
    tls_settings,
)
from rucket_platform.substrates.container_files import ContainerFiles
from rucket_platform.substrates.data_directories import machine_disks
from rucket_platform.substrates.disk_changes import DiskLayout
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.substrate import (
    ConfigStatus,
    NodePlan,
    NodeStatus,
    Observation,
    Substrate,
)
from rucket_platform.topology import (
    SECRET_SETTINGS,
    Credentials,
    DataRemoval,
    is_loopback,
)
from rucket_platform.topology.change_classes import ChangeClass, node_properties
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_REPLACING = ("directory", "region", "node")
_RESTARTING = node_properties(ChangeClass.ROLLING, without=())
CERTIFICATE = ("certificate", "certificate_key", "authority")
"""The TLS inputs. The server reloads a changed certificate without a restart."""
_IN_PLACE = node_properties(ChangeClass.IN_PLACE, without=("hosts", "root_disk_paths"))
_DESIRED = {"status": NodeStatus.RUNNING.value, "config": ConfigStatus.AS_DECLARED.value}


class NodeKind(ResourceKind):
    """Manages nodes that run as local processes or containers.

    Args:
        may_start_empty: Returns whether nodes in the given region may start without their previous
            data.
    """

    token = "rucket:platform:Node"
    secrets = frozenset({"secret_access_key", "certificate_key", *SECRET_SETTINGS})
    inputs: Mapping[str, bool] = {
        **dict.fromkeys((*_REPLACING, *_RESTARTING, *_IN_PLACE), True),
        "sections": False,
        "image": False,
        "owner": False,
        "release": False,
        "stack_names": False,
        **dict.fromkeys(CERTIFICATE, False),
    }
    desired: Mapping[str, str] = _DESIRED

    def __init__(
        self, substrate: Substrate, may_start_empty: Callable[[str], bool] = is_declared_lost
    ) -> None:
        self._substrate, self._may_start_empty = substrate, may_start_empty

    def check(self, inputs: Properties) -> dict[str, str]:
        """Reject inputs that would cause a failure later."""
        errors: dict[str, str] = {}
        for key in ("directory", "data_dir"):
            if not is_unknown(inputs[key]) and not Path(inputs[key]).is_absolute():
                errors[key] = "the value must be an absolute path"
        if not is_unknown(inputs["data"]) and inputs["data"] not in tuple(DataRemoval):
            errors["data"] = "the value must be `keep` or `delete`"
        secret = inputs["secret_access_key"]
        is_weak = not is_unknown(secret) and Credentials("", secret).are_weak
        if is_weak and (inputs.get("image") is not None or not is_loopback(inputs["bind"])):
            errors["secret_access_key"] = (
                "a short or publicly known secret is allowed only for a process on loopback"
            )
        return errors

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Compare the inputs with the recorded or refreshed state."""
        in_place = changed((*_RESTARTING, *_IN_PLACE, *CERTIFICATE, *_DESIRED), state, inputs)
        is_single = not member_addresses(state.get("sections") or {})
        replacing = changed((*_REPLACING, "data_dir") if is_single else _REPLACING, state, inputs)
        return dict.fromkeys(in_place, Effect.UPDATE) | dict.fromkeys(replacing, Effect.REPLACE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The process ID and version are unknown if a restart is needed."""
        toggles_tls = bool(state.get("certificate")) != bool(inputs.get("certificate"))
        other_changes = changed((*_RESTARTING, *_DESIRED), state, inputs)
        restarts = not state or toggles_tls or bool(other_changes)
        return {
            **inputs,
            **_addresses(inputs),
            "pid": UNKNOWN if restarts else state["pid"],
            "version": UNKNOWN if restarts else state["version"],
        }

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Start the node, or adopt a node that is already running as declared."""
        return inputs["directory"], self._ensure({}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Restart the node to apply new settings or to repair it."""
        del resource_id
        return self._ensure(state, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check whether the node is running with the declared settings."""
        declared = inputs if state else _imported(Path(resource_id))
        observation = self._substrate.observe(_plan(declared))
        if observation.status is NodeStatus.ABSENT and not Path(declared["data_dir"]).exists():
            return None
        return ReadResult(state=_state(declared, observation), inputs=declared)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Drain and stop the node, then keep or delete its data as declared."""
        decommission_local_node(Path(resource_id), lambda: self._is_dead(Path(resource_id), state))
        self._substrate.remove(
            Path(resource_id),
            Path(state["data_dir"]),
            delete_data=state["data"] == DataRemoval.DELETE,
            in_container=state.get("image") is not None,
        )

    def _is_dead(self, directory: Path, state: Properties) -> bool:
        status, _ = self._substrate.status(directory, _addresses(state)["endpoint"])
        return status in (NodeStatus.DEAD, NodeStatus.ABSENT)

    def _ensure(self, state: Properties, inputs: Properties) -> Properties:
        plan = with_history(_plan(inputs), state, inputs, self._may_start_empty)
        observation = self._substrate.ensure(plan)
        if plan.settings.sections.get(GEO):
            wait_until_joined(inputs, _addresses(inputs)["endpoint"])
        return _state(inputs, observation)


def _plan(inputs: Properties) -> NodePlan:
    return NodePlan(
        region=inputs["region"],
        name=inputs["node"],
        directory=Path(inputs["directory"]),
        command=tuple(inputs["command"]),
        settings=ServerSettings(
            bind=inputs["bind"],
            port=inputs["port"],
            metrics_port=inputs["metrics_port"],
            s3_region=inputs["s3_region"],
            data_dir=inputs["data_dir"],
            access_key_id=inputs["access_key_id"],
            secret_access_key=inputs["secret_access_key"],
            sections=_sections(inputs),
        ),
        start_timeout_s=float(inputs["start_timeout_s"]),
        image=inputs.get("image"),
        release=inputs.get("release"),
        stack_names=inputs.get("stack_names"),
        certificate=certificate_of(inputs),
    )


def with_history(
    plan: NodePlan, state: Properties, inputs: Properties, may_start_empty: Callable[[str], bool]
) -> NodePlan:
    """Add the node's former directories and its data removal policy to a plan."""
    former = (
        DiskLayout.from_settings(state["data_dir"], state.get("sections") or {}) if state else None
    )
    return replace(
        plan,
        may_start_empty=may_start_empty(plan.region),
        former_directories=() if former is None else former.directories,
        # An `up` that introduces `data: delete` does not erase anything yet.
        deletes_data=state.get("data") == inputs["data"] == DataRemoval.DELETE and has_consent(),
    )


def _sections(inputs: Properties) -> dict[str, Any]:
    """Return the declared settings. For a cluster node, add the region's stored sealing key."""
    sections = sections_of(inputs, Path(inputs["directory"]))
    sealing_key = stored_sealing_key(Path(inputs["directory"]).parent)
    if sealing_key is None or CLUSTER not in sections:
        return sections
    return {**sections, "auth": {"sealing_key": sealing_key, **sections.get("auth", {})}}


def sections_of(inputs: Mapping[str, Any], directory: Path) -> dict[str, Any]:
    """Return the declared settings, plus the certificate paths if the node uses TLS."""
    sections = dict(inputs.get("sections") or {})
    if inputs.get("certificate") is not None:
        sections["server"] = {**sections.get("server", {}), **tls_settings(directory)}
    return sections


def _state(inputs: Properties, observation: Observation) -> Properties:
    return {
        **inputs,
        **_addresses(inputs),
        "status": observation.status.value,
        "config": observation.config.value,
        "pid": observation.pid,
        "version": _version(inputs) if observation.status is NodeStatus.RUNNING else None,
    }


def _addresses(inputs: Properties) -> Properties:
    address = join_address(inputs["bind"], inputs["port"])
    sections, bind = inputs.get("sections"), inputs["bind"]
    if isinstance(sections, dict) and not is_unknown(bind):
        bind = metrics_bind(bind, sections)
    metrics = join_address(bind, inputs["metrics_port"])
    return {"endpoint": f"{scheme_of(inputs)}://{address}", "metrics": f"http://{metrics}/metrics"}


def scheme_of(inputs: Mapping[str, Any]) -> str:
    """Return the URL scheme of a node's endpoint."""
    return "https" if inputs.get("certificate") else "http"


def wait_until_joined(inputs: Properties, endpoint: str) -> None:
    """Wait until a new region has joined replication.

    This must happen before buckets and users are created, because a region with data does not join
    automatically.
    """
    admin = _admin(inputs, endpoint)
    timeout_s = float(inputs["start_timeout_s"])
    try:
        if not poll(lambda: not admin.is_about_to_join(), timeout_s=timeout_s):
            raise WaitTimeout(
                f"region {inputs['region']} did not join the deployment within {timeout_s:g} s. "
                "Check that it can reach the other regions, and run `up` again."
            )
    except AdminApiError, ServerUnreachable:
        # Creating buckets and users will fail too, and the next `up` checks again.
        return


def _admin(inputs: Properties, endpoint: str) -> AdminClient:
    return AdminClient(
        Connection(
            endpoint,
            inputs["s3_region"],
            inputs["access_key_id"],
            inputs["secret_access_key"],
            authority=inputs.get("authority"),
        )
    )


def _version(inputs: Properties) -> str | None:
    try:
        return _admin(inputs, _addresses(inputs)["endpoint"]).info().version
    except AdminApiError, ServerUnreachable:
        # A manually changed node may have different credentials. That is drift to repair, and must
        # not fail the refresh.
        return None


def _imported(directory: Path) -> Properties:
    """Build the inputs of an imported node from its `rucket.toml`."""
    file = directory / "rucket.toml"
    if not file.is_file():
        raise ResourceRefused(
            f"cannot import the node, because {file} does not exist. The import ID must be a "
            "node directory that contains rucket.toml"
        )
    sections = read_toml(file)

    def pop_setting(section: str, key: str) -> Any:
        try:
            return sections[section].pop(key)
        except KeyError, AttributeError:
            raise ResourceRefused(
                f"cannot import the node, because {file} does not set {section}.{key}. Add this "
                "setting with the server's current value."
            ) from None

    certificate = read_certificate(directory)
    if certificate is not None:
        for key in tls_settings(directory):
            sections["server"].pop(key, None)
    bind, _, port = str(pop_setting("server", "bind")).rpartition(":")
    container = ContainerFiles(directory).read_record()
    return {
        "directory": str(directory),
        "region": directory.parent.name,
        "node": directory.name,
        "s3_region": pop_setting("server", "region"),
        "data_dir": next(iter(machine_disks(sections)), None) or pop_setting("storage", "data_dir"),
        "bind": bind.strip("[]") if container is None else container.bind,
        "port": int(port),
        "metrics_port": pop_setting("metrics", "port"),
        "access_key_id": pop_setting("auth", "access_key"),
        "secret_access_key": pop_setting("auth", "secret_key"),
        "sections": {
            name: values for name, values in sections.items() if values and name != "metrics"
        },
        "command": _imported_command(directory) if container is None else [],
        "image": None if container is None else container.image,
        "data": DataRemoval.KEEP.value,
        "start_timeout_s": 60,
        **({} if certificate is None else certificate_properties(certificate)),
    }


def _imported_command(directory: Path) -> list[str]:
    record = NodeFiles(directory).read_record()
    return ["rucket"] if record is None else list(record.command)
