"""Runs nodes as local processes."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
from pathlib import Path

from rucket_platform.clients.health import is_node_ready
from rucket_platform.image.packages import server_files
from rucket_platform.installation import scripts_directory
from rucket_platform.settings_file.server_config import render
from rucket_platform.substrates.certificate_files import (
    read_certificate,
    remove_certificate,
    write_certificate,
)
from rucket_platform.substrates.detached_process import DetachedProcess, process_environment
from rucket_platform.substrates.node_files import (
    NodeFiles,
    NodeRecord,
    digest,
    write_private,
)
from rucket_platform.substrates.peers import LocalPeers
from rucket_platform.substrates.ports import require_free, require_free_peer_ports
from rucket_platform.substrates.process_identity import live_process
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

# The server is killed only if it outlasts its shutdown timeout (15 s by default) by this long.
_STOP_GRACE_S = 10.0
_PROBE_TIMEOUT_S = 2.0
# A busy node may respond slowly, so it counts as not ready only after this long.
_OBSERVE_TIMEOUT_S = 10.0


class LocalProcesses:
    """The substrate that runs nodes as processes on this machine.

    Args:
        failed_nodes: See `LocalPeers`.
    """

    def __init__(self, failed_nodes: set[Path] | None = None) -> None:
        self._failed_nodes = failed_nodes

    def ensure(self, plan: NodePlan) -> Observation:
        """Start or restart the node as planned. See `Substrate`."""
        files = NodeFiles(plan.directory)
        files.prepare()
        with files.locked():
            if plan.certificate is not None:
                write_certificate(plan.directory, plan.certificate)
            observation = ensure_rolling(
                plan,
                lambda: self.observe(plan),
                lambda: self._restart(plan, files),
                LocalPeers(plan.directory, self._failed_nodes),
            )
            if plan.certificate is None:
                remove_certificate(plan.directory)
            return observation

    def observe(self, plan: NodePlan) -> Observation:
        """Return the node's current state. See `Substrate`."""
        files = NodeFiles(plan.directory)
        status, pid = self.status(plan.directory, plan.settings.endpoint)
        config = _config_on_disk(plan, files.read_config())
        if (
            config is ConfigStatus.AS_DECLARED
            and plan.certificate is not None
            and read_certificate(plan.directory) != plan.certificate
        ):
            config = ConfigStatus.CHANGED_BY_HAND
        if (
            pid is not None
            and config is ConfigStatus.AS_DECLARED
            and not _has_loaded(plan, files.read_record())
        ):
            config = ConfigStatus.NOT_LOADED
        return Observation(status, config, pid)

    def status(self, directory: Path, endpoint: str) -> tuple[NodeStatus, int | None]:
        """Return the node's status and process ID. See `Substrate`."""
        files = NodeFiles(directory)
        process = _process(files).running()
        if process is None:
            status = NodeStatus.ABSENT if files.read_config() is None else NodeStatus.DEAD
            return status, None
        if not poll(
            lambda: is_node_ready(endpoint, timeout_s=_PROBE_TIMEOUT_S),
            timeout_s=_OBSERVE_TIMEOUT_S,
        ):
            return NodeStatus.NOT_READY, process.pid
        return NodeStatus.RUNNING, process.pid

    def remove(self, directory: Path, data_dir: Path, *, delete_data: bool) -> None:
        """Stop and remove the node. See `Substrate`."""
        files = NodeFiles(directory)
        if not directory.exists():  # The process may have outlived its directory.
            _process(files).stop(timeout_s=_stop_timeout_s(files))
            return
        with files.locked():
            _process(files).stop(timeout_s=_stop_timeout_s(files))
            files.clean_up(data_dir, delete_data=delete_data)

    def check(self, plan: NodePlan) -> None:
        """Verify that a process could start as planned, without stopping the running node.

        Raises:
            SubstrateError: The server rejects the settings, or a new port is in use.
        """
        if plan.certificate is not None:
            write_certificate(plan.directory, plan.certificate)
        with NodeFiles(plan.directory).staged_config(render(plan.settings)) as staged:
            try:
                result = subprocess.run(
                    [*plan.command, "serve", "--check", "-c", str(staged)],
                    cwd=plan.directory,
                    env=process_environment(),
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    text=True,
                    timeout=CHECK_TIMEOUT_S,
                    check=False,
                )
            except (OSError, subprocess.TimeoutExpired) as error:
                raise refusal(plan, str(error)) from error
        if is_conclusive(plan, result.returncode):
            raise refusal(plan, result.stderr or result.stdout)
        require_new_ports_free(plan)

    def _restart(self, plan: NodePlan, files: NodeFiles) -> None:
        settings, process = plan.settings, _process(files)
        if process.running() is not None:
            self.check(plan)
        else:
            plan = with_time_to_join(plan, LocalPeers(plan.directory))
        process.stop(timeout_s=_stop_timeout_s(files))
        write_private(files.config, render(settings))
        require_free(settings.bind, *settings.client_ports)
        require_free_peer_ports(settings, plan.name)
        process.start(
            plan.command,
            digest(render(settings)),
            is_ready=lambda: is_node_ready(settings.endpoint, timeout_s=_PROBE_TIMEOUT_S),
            timeout_s=plan.start_timeout_s,
            stop_timeout_s=_stop_timeout_s(files),
            release=plan.release,
            variables=names_environment(plan.stack_names),
        )


def code_fingerprint(command: tuple[str, ...]) -> str:
    """Return a value that changes when the server that `command` starts is upgraded.

    The version number is not enough, because a checkout keeps its version between releases.
    """
    program = shutil.which(command[0]) if command else None
    content = hashlib.sha256()
    if program is None or Path(program).resolve() == (scripts_directory() / "rucket").resolve():
        for name, path in sorted(server_files().items()):
            content.update(name.encode() + hashlib.sha256(path.read_bytes()).digest())
    else:
        # The code of another installation cannot be found, but pip rewrites its launcher.
        content.update(str(Path(program).stat().st_mtime_ns).encode())
    return content.hexdigest()[:16]


def _process(files: NodeFiles) -> DetachedProcess:
    title = f"node {files.directory.parent.name}/{files.directory.name}"
    return DetachedProcess(title, files, ("serve", "-c", str(files.config)))


def _stop_timeout_s(files: NodeFiles) -> float:
    return files.drain_timeout_s() + _STOP_GRACE_S


def _config_on_disk(plan: NodePlan, on_disk: str | None) -> ConfigStatus:
    if on_disk is None:
        return ConfigStatus.MISSING
    declared = render(plan.settings)
    return ConfigStatus.AS_DECLARED if on_disk == declared else ConfigStatus.CHANGED_BY_HAND


def _has_loaded(plan: NodePlan, record: NodeRecord | None) -> bool:
    return (
        record is not None
        and live_process(record.process) is not None
        and record.config_digest == digest(render(plan.settings))
        and record.command == plan.command
        and plan.release in (None, record.release)
    )
