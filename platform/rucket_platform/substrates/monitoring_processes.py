"""Runs a deployment's Prometheus and Grafana as local processes.

    <directory>/
    ├── prometheus/    prometheus.yaml · alerts.yaml · data/ · log/prometheus.log · prometheus.json
    └── grafana/       grafana.ini · provisioning/ · data/ · log/grafana.log · grafana.json

Both programs are found on PATH. Prometheus is required, and Grafana is optional. They listen only
on loopback, so they need no password. Grafana allows anonymous read-only access.
"""

from __future__ import annotations

import json
import shutil
from dataclasses import dataclass
from pathlib import Path

import httpx

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.detached_process import DetachedProcess
from rucket_platform.substrates.monitoring_files import (
    DASHBOARDS,
    MONITORING_ADDRESS,
    MonitoringPlan,
    MonitoringProgram,
    MonitoringView,
    grafana,
    prometheus,
    view_of,
)
from rucket_platform.substrates.node_files import NodeFiles, digest, write_private
from rucket_platform.substrates.ports import require_free
from rucket_platform.substrates.substrate import NodeStatus

_STOP_TIMEOUT_S = 30.0
_HEALTH_TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class MonitoringProcess:
    """A process of Prometheus, Grafana or the canary.

    Attributes:
        command: The command to run. Empty if the program is not installed.
    """

    program: MonitoringProgram
    files: NodeFiles
    command: tuple[str, ...]

    @property
    def digest(self) -> str:
        """The digest of the command and its configuration."""
        program = self.program
        return digest(
            json.dumps(
                [self.command, program.arguments, dict(program.config_files)], sort_keys=True
            )
        )

    @property
    def process(self) -> DetachedProcess:
        """The handle of the process."""
        name = self.program.name.capitalize()
        return DetachedProcess(name, self.files, self.program.arguments)

    def status(self) -> NodeStatus:
        """Return the status. A process with an outdated configuration counts as dead."""
        record = self.files.read_record()
        if self.process.running() is None or record is None or record.config_digest != self.digest:
            return NodeStatus.DEAD
        if not self._has_planned_files():
            return NodeStatus.DEAD
        return NodeStatus.RUNNING if self.is_ready() else NodeStatus.NOT_READY

    def _has_planned_files(self) -> bool:
        try:
            return all(
                (self.files.directory / name).read_bytes() == text.encode()
                for name, text in self.program.config_files.items()
            )
        except FileNotFoundError:
            return False

    def is_ready(self) -> bool:
        """Whether the readiness check passes."""
        try:
            response = httpx.get(
                self.program.health,
                timeout=_HEALTH_TIMEOUT_S,
                trust_env=False,
                verify=ssl_context_for(None),
            )
        except httpx.HTTPError:
            return False
        return response.is_success

    def ensure(self, timeout_s: float) -> None:
        """Start or restart the process unless it is running as planned."""
        self.files.prepare()
        with self.files.locked():
            if self.status() is not NodeStatus.RUNNING:
                self._restart(timeout_s)

    def stop(self) -> None:
        """Stop the process, and remove its record."""
        if not self.files.directory.exists():  # The process may have outlived it.
            self.process.stop(timeout_s=_STOP_TIMEOUT_S)
            return
        with self.files.locked():
            self.process.stop(timeout_s=_STOP_TIMEOUT_S)
            self.files.record.unlink(missing_ok=True)

    def _restart(self, timeout_s: float) -> None:
        self.process.stop(timeout_s=_STOP_TIMEOUT_S)
        for name, text in self.program.config_files.items():
            path = self.files.directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            write_private(path, text)
        require_free(MONITORING_ADDRESS, self.program.port)
        self.process.start(
            self.command,
            self.digest,
            is_ready=self.is_ready,
            timeout_s=timeout_s,
            stop_timeout_s=_STOP_TIMEOUT_S,
        )


class MonitoringProcesses:
    """Runs Prometheus and Grafana.

    All methods are idempotent and can be retried after an interruption.
    """

    def ensure(self, plan: MonitoringPlan) -> MonitoringView:
        """Start or restart each service that is not running as planned.

        Raises:
            SubstrateError: Prometheus is not installed.
            PortInUse: Another process uses a required port.
            NodeStartFailed: A service exited or was not ready in time.
        """
        for program in _installed(plan):
            if not program.command:
                raise SubstrateError(
                    "Prometheus isn't installed, but `monitoring` in the stack file requires it. "
                    "Run `sudo apt install prometheus` on Debian and Ubuntu or `brew install "
                    "prometheus` on macOS, or download the binary from "
                    "https://prometheus.io/download and put it on PATH."
                )
            program.ensure(plan.start_timeout_s)
        return self.observe(plan)

    def observe(self, plan: MonitoringPlan) -> MonitoringView:
        """Check Prometheus and Grafana, and report the worse status."""
        states = {service.program.name: service.status() for service in _installed(plan)}
        return view_of(plan, states)

    def remove(self, plan: MonitoringPlan) -> None:
        """Stop Prometheus and Grafana. Metrics are kept unless `plan.deletes_data` is set."""
        for service in _processes(plan):
            service.stop()
        if plan.deletes_data:
            shutil.rmtree(plan.directory, ignore_errors=True)


def _installed(plan: MonitoringPlan) -> list[MonitoringProcess]:
    """Return Prometheus, followed by Grafana if it is installed."""
    prometheus_process, grafana_process = _processes(plan)
    return (
        [prometheus_process, grafana_process] if grafana_process.command else [prometheus_process]
    )


def _processes(plan: MonitoringPlan) -> tuple[MonitoringProcess, MonitoringProcess]:
    files = NodeFiles(plan.directory / "prometheus", "prometheus")
    found = shutil.which("prometheus")
    prometheus_process = MonitoringProcess(
        prometheus(plan, files.directory, files.directory / "data"),
        files,
        () if found is None else (found,),
    )
    files = NodeFiles(plan.directory / "grafana", "grafana")
    command, home = _grafana_command()
    data = files.directory / "data"
    return prometheus_process, MonitoringProcess(
        grafana(plan, files.directory, data, DASHBOARDS, home), files, command
    )


def _grafana_command() -> tuple[tuple[str, ...], Path | None]:
    """Return Grafana's command and home directory, or `((), None)` if it is not installed."""
    for name, subcommand in (("grafana", ("server",)), ("grafana-server", ())):
        found = shutil.which(name)
        if found is None:
            continue
        prefix = Path(found).resolve().parents[1]
        for home in (prefix, prefix / "share" / "grafana", Path("/usr/share/grafana")):
            if (home / "conf" / "defaults.ini").is_file():
                return (found, *subcommand), home
    return (), None
