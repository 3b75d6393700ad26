"""Runs nodes as containers on this machine.

A node has the same directory layout as a local process, and its `rucket.toml` and data directory
are mounted into the container. The server binds all of the container's addresses, and the engine
publishes the ports on the planned address. Containers are replaced rather than modified, and the
engine never restarts them.

If a node is part of a cluster or replicates to other regions, it uses the host network and binds
the planned address. This lets such nodes reach each other just as local processes would. Nodes with
`proxy_networks` also use the host network, because all connections to a published port appear to
come from the engine's address. So do nodes with their own `metrics.bind`.
"""

from __future__ import annotations

import os
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from docker.errors import APIError, ImageNotFound, NotFound
from docker.types import LogConfig, Mount
from requests import RequestException

from rucket_platform.clients.container_engine import connect_engine
from rucket_platform.clients.health import is_node_ready
from rucket_platform.errors import NodeStartFailed, SubstrateError
from rucket_platform.invocation import command as user_command
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.settings_file.proxy_networks import PROXY_NETWORKS, SERVER
from rucket_platform.settings_file.replication_section import REPLICATION
from rucket_platform.settings_file.server_config import (
    CONSOLE,
    ServerSettings,
    console_settings,
    join_address,
    metrics_bind,
    render,
)
from rucket_platform.substrates.container_files import (
    ContainerFiles,
    ContainerRecord,
    chown_recursive,
)
from rucket_platform.substrates.node_files import NodeFiles, digest, write_private
from rucket_platform.substrates.peers import LocalPeers
from rucket_platform.substrates.ports import require_free, require_free_peer_ports
from rucket_platform.substrates.rolling_restarts import ensure_rolling, with_time_to_join
from rucket_platform.substrates.stack_names import names_environment
from rucket_platform.substrates.start_check import (
    CHECK_TIMEOUT_S,
    is_conclusive,
    refusal,
    require_new_ports_free,
)
from rucket_platform.substrates.substrate import (
    ConfigStatus,
    NodePlan,
    NodeStatus,
    Observation,
)
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Iterator

    from docker import DockerClient
    from docker.models.containers import Container

# The image's user. The server never runs as root, even if the deployment does.
_UNPRIVILEGED_UID = 10001
_WILDCARD_ADDRESS = "0.0.0.0"
_CONFIG_IN_CONTAINER = "/etc/rucket/rucket.toml"
_STOP_GRACE_S = 10
_PROBE_TIMEOUT_S = 2.0
_OBSERVE_TIMEOUT_S = 10.0
_LOG_TAIL_LINES = 20
# Limit each node's log to two files of 16 MiB.
_LOG_OPTIONS = {"max-size": "16m", "max-file": "2"}


class Containers:
    """The substrate that runs nodes in a local container engine.

    Args:
        failed_nodes: See `LocalPeers`.
    """

    def __init__(self, failed_nodes: set[Path] | None = None) -> None:
        self._failed_nodes = failed_nodes

    def ensure(self, plan: NodePlan) -> Observation:
        """Start or restart the node as planned. See `Substrate`."""
        files = NodeFiles(plan.directory)
        files.prepare()
        with files.locked(), _engine() as engine:
            return ensure_rolling(
                plan,
                lambda: _observe(engine, plan),
                lambda: self._restart(engine, plan, files),
                LocalPeers(plan.directory, self._failed_nodes),
            )

    def observe(self, plan: NodePlan) -> Observation:
        """Return the node's current state. See `Substrate`."""
        with _engine() as engine:
            return _observe(engine, plan)

    def status(self, directory: Path, endpoint: str) -> tuple[NodeStatus, int | None]:
        """Return the node's status and process ID. See `Substrate`."""
        with _engine() as engine:
            return _status(_find(engine, directory), directory, endpoint)

    def remove(self, directory: Path, data_dir: Path, *, delete_data: bool) -> None:
        """Stop and remove the node. See `Substrate`."""
        files = NodeFiles(directory)
        if not directory.exists():  # The container may have outlived its directory.
            with _engine() as engine:
                _remove_container(engine, directory)
            return
        with files.locked(), _engine() as engine:
            _remove_container(engine, directory)
            ContainerFiles(directory).record.unlink(missing_ok=True)
            files.clean_up(data_dir, delete_data=delete_data)

    def check(self, plan: NodePlan) -> None:
        """Verify that a container could start as planned, without stopping the running node.

        Raises:
            SubstrateError: The image is missing, the server rejects the settings, or a new port is
                in use.
        """
        text = render(_container_settings(plan.settings))
        with NodeFiles(plan.directory).staged_config(text) as staged, _engine() as engine:
            if os.getuid() == 0:
                chown_recursive(staged, _user())
            _remove_check_container(engine, plan.directory)
            container = _create(engine, plan, _user(), checked_config=staged)
            try:
                container.start()
                if is_conclusive(plan, container.wait(timeout=CHECK_TIMEOUT_S)["StatusCode"]):
                    raise refusal(plan, container.logs().decode("utf-8", "replace"))
            finally:
                container.remove(force=True, v=True)
        require_new_ports_free(plan)

    def _restart(self, engine: DockerClient, plan: NodePlan, files: NodeFiles) -> None:
        container = _find(engine, plan.directory)
        if container is not None and container.status == "running":
            self.check(plan)
        else:
            plan = with_time_to_join(plan, LocalPeers(plan.directory))
        _remove_container(engine, plan.directory)
        self._start(engine, plan, files)

    def _start(self, engine: DockerClient, plan: NodePlan, files: NodeFiles) -> None:
        assert plan.image is not None
        settings = plan.settings
        require_free(_publish_address(settings), *settings.client_ports)
        require_free_peer_ports(settings, plan.name)
        text = render(_container_settings(settings))
        write_private(files.config, text)
        data_dir, user = Path(settings.data_dir), _user()
        is_new = not data_dir.exists()
        data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        if os.getuid() == 0:
            chown_recursive(files.config, user)
            # Fix the ownership of all files if the node may have last run as a root process.
            if is_new or ContainerFiles(plan.directory).read_record() is None:
                chown_recursive(data_dir, user)
        record = ContainerRecord(None, plan.image, None, settings.bind, digest(text))
        ContainerFiles(plan.directory).write_record(record)
        container = _create(engine, plan, user)
        record = replace(record, container_id=container.id, image_id=container.image.id)
        ContainerFiles(plan.directory).write_record(record)
        try:
            container.start()
        except APIError as error:
            container.remove(force=True, v=True)
            raise SubstrateError(f"{_name(plan)}: {error.explanation or error}") from error
        _wait_ready(plan, container)


@contextmanager
def _engine() -> Iterator[DockerClient]:
    client = connect_engine()
    try:
        yield client
    except APIError as error:
        raise SubstrateError(
            f"the container engine failed: {error.explanation or error}"
        ) from error
    except RequestException as error:
        raise SubstrateError(
            f"the connection to the container engine was lost: {error}. Try again."
        ) from error
    finally:
        client.close()


def _observe(engine: DockerClient, plan: NodePlan) -> Observation:
    container = _find(engine, plan.directory)
    endpoint = f"http://{join_address(plan.settings.bind, plan.settings.port)}"
    status, pid = _status(container, plan.directory, endpoint)
    on_disk, declared = (
        NodeFiles(plan.directory).read_config(),
        render(_container_settings(plan.settings)),
    )
    if on_disk is None:
        config = ConfigStatus.MISSING
    elif on_disk != declared:
        config = ConfigStatus.CHANGED_BY_HAND
    elif pid is not None and not _matches_plan(engine, container, plan):
        config = ConfigStatus.NOT_LOADED
    else:
        config = ConfigStatus.AS_DECLARED
    return Observation(status, config, pid)


def _status(
    container: Container | None, directory: Path, endpoint: str
) -> tuple[NodeStatus, int | None]:
    if container is None or container.status not in {"running", "paused"}:
        is_absent = NodeFiles(directory).read_config() is None and container is None
        return (NodeStatus.ABSENT if is_absent else NodeStatus.DEAD), None
    pid = int(container.attrs["State"]["Pid"])
    if not poll(
        lambda: is_node_ready(endpoint, timeout_s=_PROBE_TIMEOUT_S),
        timeout_s=_OBSERVE_TIMEOUT_S,
    ):
        return NodeStatus.NOT_READY, pid
    return NodeStatus.RUNNING, pid


def _matches_plan(engine: DockerClient, container: Container | None, plan: NodePlan) -> bool:
    """Return whether the container matches its record and the planned image and settings.

    If the image tag now points to a different image, the container is out of date. This is how
    `rucketctl image` followed by `up` upgrades a node. If the engine no longer has the tag, the
    image is treated as unchanged.
    """
    record = ContainerFiles(plan.directory).read_record()
    if record is None or container is None:
        return False
    try:
        image_id = engine.images.get(plan.image).id
    except ImageNotFound:
        image_id = record.image_id
    return (
        record.container_id == container.id
        and record.config_digest == digest(render(_container_settings(plan.settings)))
        and record.bind == plan.settings.bind
        and (record.image, record.image_id) == (plan.image, image_id)
    )


def _create(
    engine: DockerClient, plan: NodePlan, user: int, checked_config: Path | None = None
) -> Container:
    """Create the node's container, or a container that only validates `checked_config`."""
    settings = plan.settings
    data_dir = settings.data_dir
    options: dict[str, Any] = {
        "name": ContainerFiles(plan.directory).container_name,
        "labels": {"rucket.region": plan.region, "rucket.node": plan.name},
        "command": ["serve", "-c", _CONFIG_IN_CONTAINER],
        "user": f"{user}:{user if user == _UNPRIVILEGED_UID else os.getgid()}",
        "mounts": [
            Mount(
                _CONFIG_IN_CONTAINER,
                str(checked_config or NodeFiles(plan.directory).config),
                "bind",
                read_only=True,
            ),
            Mount(data_dir, data_dir, "bind"),
        ],
        "environment": names_environment(plan.stack_names),
        "read_only": True,
        "tmpfs": {"/tmp": "size=64m"},
        "cap_drop": ["ALL"],
        "security_opt": ["no-new-privileges"],
        "stop_signal": "SIGTERM",
        "log_config": LogConfig(type="json-file", config=_LOG_OPTIONS),
        **_network(settings),
    }
    if checked_config is not None:
        name = _check_container_name(plan.directory)
        options |= {"name": name, "ports": None, "command": [*options["command"], "--check"]}
        if not Path(data_dir).is_dir():
            options["mounts"].pop()
    try:
        return engine.containers.create(plan.image, **options)
    except ImageNotFound:
        raise SubstrateError(
            f"{_name(plan)}: image {plan.image} was not found in the container engine. Build it "
            f"({user_command('image')}), pull it (docker pull {plan.image}), or specify another "
            "image in the stack file."
        ) from None


def _wait_ready(plan: NodePlan, container: Container) -> None:
    endpoint = f"http://{join_address(plan.settings.bind, plan.settings.port)}"

    def has_exited() -> bool:
        container.reload()
        return container.status in {"exited", "dead"}

    reason = f"not ready within {plan.start_timeout_s:g} s"
    exit_code = None
    if poll(
        lambda: has_exited() or is_node_ready(endpoint, timeout_s=_PROBE_TIMEOUT_S),
        timeout_s=plan.start_timeout_s,
    ):
        if not has_exited():
            return
        exit_code = int(container.attrs["State"]["ExitCode"])
        reason = f"the process exited with code {exit_code}"
    tail = container.logs(tail=_LOG_TAIL_LINES).decode("utf-8", "replace").splitlines()
    # Remove the container after a failed start, just as a failed process would be stopped.
    container.remove(force=True, v=True)
    raise NodeStartFailed(_name(plan), reason, exit_code=exit_code, log_tail=tuple(tail))


def _check_container_name(directory: Path) -> str:
    return f"{ContainerFiles(directory).container_name}-check"


def _remove_check_container(engine: DockerClient, directory: Path) -> None:
    """Remove the container that an interrupted `check` has left behind, if there is one."""
    with suppress(NotFound):
        engine.containers.get(_check_container_name(directory)).remove(force=True, v=True)


def _remove_container(engine: DockerClient, directory: Path) -> None:
    _remove_check_container(engine, directory)
    container = _find(engine, directory)
    if container is None:
        return
    try:
        if container.status == "paused":
            container.unpause()
        container.stop(timeout=int(NodeFiles(directory).drain_timeout_s() + _STOP_GRACE_S))
        container.remove(force=True, v=True)
    except NotFound:
        # The container has already been removed.
        return


def _find(engine: DockerClient, directory: Path) -> Container | None:
    try:
        return engine.containers.get(ContainerFiles(directory).container_name)
    except NotFound:
        return None


def _network(settings: ServerSettings) -> dict[str, Any]:
    if _shares_network(settings):
        return {"network_mode": "host"}
    address = _publish_address(settings)
    addresses = dict.fromkeys(settings.client_ports, address)
    metrics = replace(settings, bind=metrics_bind(settings.bind, settings.sections))
    addresses[settings.metrics_port] = _publish_address(metrics)
    return {"ports": {f"{port}/tcp": (address, port) for port, address in addresses.items()}}


def _shares_network(settings: ServerSettings) -> bool:
    sections = settings.sections
    has_proxies = sections.get(SERVER, {}).get(PROXY_NETWORKS)
    has_targets = sections.get(REPLICATION, {}).get("targets") or _backs_up_locally(settings)
    has_addresses = member_addresses(sections) or sections.get(GEO) or sections.get("metrics")
    return bool(has_addresses or has_proxies or has_targets)


def _backs_up_locally(settings: ServerSettings) -> bool:
    host = urlsplit(str(settings.sections.get("backup", {}).get("url", ""))).hostname
    return host in {settings.bind, "127.0.0.1", "::1", "localhost"}


def _container_settings(settings: ServerSettings) -> ServerSettings:
    if _shares_network(settings):
        return settings
    sections = {**settings.sections, "metrics": {"bind": _WILDCARD_ADDRESS}}
    if settings.console_port is not None:
        sections[CONSOLE] = {
            **sections[CONSOLE],
            **console_settings(_WILDCARD_ADDRESS, settings.console_port),
        }
    return replace(settings, bind=_WILDCARD_ADDRESS, sections=sections)


def _publish_address(settings: ServerSettings) -> str:
    # The engine can publish ports only on IP addresses.
    return "127.0.0.1" if settings.bind == "localhost" else settings.bind


def _user() -> int:
    """Return the current user's UID, or the image's unprivileged UID when running as root."""
    return os.getuid() or _UNPRIVILEGED_UID


def _name(plan: NodePlan) -> str:
    return f"node {plan.region}/{plan.name}"
