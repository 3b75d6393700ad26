"""Runs a deployment's canary as a local process.

<directory>/    config.json · log/canary.log · canary.json · state/manifest.json
"""

from __future__ import annotations

import shutil
import sys
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket_platform.substrates.monitoring_files import MONITORING_ADDRESS, MonitoringProgram
from rucket_platform.substrates.monitoring_processes import MonitoringProcess
from rucket_platform.substrates.node_files import NodeFiles

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.substrates.substrate import NodeStatus
    from rucket_platform.topology import Host


@dataclass(frozen=True, slots=True)
class CanaryPlan:
    """The desired state of a canary that runs beside Prometheus.

    Attributes:
        directory: The canary's local directory. Ignored on a host.
        config: The content of the file for `--config`, which contains access keys.
        release: The release on the host, or Rucket's version on this machine.
        host: The host to run on, or None for this machine.
        deletes_data: Whether removing the canary also deletes its manifest.
    """

    directory: Path
    port: int
    config: str = field(repr=False)
    release: str
    start_timeout_s: float
    stack: str
    host: Host | None
    deletes_data: bool

    @property
    def metrics(self) -> str:
        """The URL of the metrics, which is also the readiness check."""
        return f"http://{MONITORING_ADDRESS}:{self.port}/metrics"

    def arguments(self, config: Path | str, state: Path) -> tuple[str, ...]:
        """Return the canary's command-line arguments."""
        listen = f"--listen={MONITORING_ADDRESS}:{self.port}"
        return (f"--config={config}", f"--state={state}", listen)


class CanaryProcesses:
    """Runs canaries. All methods are idempotent and can be retried after an interruption."""

    def ensure(self, plan: CanaryPlan) -> NodeStatus:
        """Start or restart the canary unless it is running as planned."""
        _process(plan).ensure(plan.start_timeout_s)
        return self.observe(plan)

    def observe(self, plan: CanaryPlan) -> NodeStatus:
        """Return whether the canary is running as planned."""
        return _process(plan).status()

    def remove(self, plan: CanaryPlan) -> None:
        """Stop the canary, and delete its keys."""
        _process(plan).stop()
        (plan.directory / "config.json").unlink(missing_ok=True)
        if plan.deletes_data:
            shutil.rmtree(plan.directory, ignore_errors=True)


def _process(plan: CanaryPlan) -> MonitoringProcess:
    arguments = plan.arguments(plan.directory / "config.json", plan.directory / "state")
    # A change of either file restarts the process.
    files = {"config.json": plan.config, "release": plan.release}
    return MonitoringProcess(
        MonitoringProgram("canary", plan.port, plan.metrics, arguments, files),
        NodeFiles(plan.directory, "canary"),
        (sys.executable, "-m", "rucket_platform.watch"),
    )
