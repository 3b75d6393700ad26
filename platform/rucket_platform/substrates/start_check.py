"""Shared rules for validating a local node's new settings before the running server stops."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.container_files import ContainerFiles
from rucket_platform.substrates.data_directories import configured_data_dir
from rucket_platform.substrates.node_files import NodeFiles, digest
from rucket_platform.substrates.ports import require_free

if TYPE_CHECKING:
    from rucket_platform.substrates.substrate import NodePlan

CHECK_TIMEOUT_S = 120.0
_EXIT_INVALID_SETTINGS = 2


def is_conclusive(plan: NodePlan, exit_code: int) -> bool:
    """Whether the exit code of `rucket serve --check` proves that the node would not start.

    With a new data directory, the check reports the running server's own ports as taken. When a
    node moves into or out of a container, its files may still belong to another user. In these
    cases, only invalid settings count.
    """
    data_dir = configured_data_dir(NodeFiles(plan.directory).read_settings())
    is_switching = ContainerFiles(plan.directory).record.exists() != (plan.image is not None)
    if is_switching or data_dir != plan.settings.data_dir:
        return exit_code == _EXIT_INVALID_SETTINGS
    return exit_code != 0


def require_new_ports_free(plan: NodePlan) -> None:
    """Check the client ports that appear nowhere in the running server's settings.

    Raises:
        PortInUse: Another process listens on such a port.
    """
    current = NodeFiles(plan.directory).read_config()
    record = NodeFiles(plan.directory).read_record() or ContainerFiles(plan.directory).read_record()
    if current is None or record is None or record.config_digest != digest(current):
        return  # The ports of the running server are unknown.
    numbers = re.findall(r"\d+", current)
    new_ports = [port for port in plan.settings.client_ports if str(port) not in numbers]
    require_free(plan.settings.bind, *new_ports)


def refusal(plan: NodePlan, output: str) -> SubstrateError:
    """Return the error for a failed check."""
    return SubstrateError(
        f"node {plan.region}/{plan.name} keeps running with its previous settings, because "
        f"`rucket serve --check` failed: {output.strip()}"
    )
