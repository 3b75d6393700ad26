"""Makes a stack usable again after an engine was killed during an operation.

The file backend's lock identifies the process that holds it. A lock is removed only if that process
is dead. Interrupted operations on Rucket's resources are dropped from the state. They are safe to
repeat, because each resource adopts what an earlier attempt left behind. If the engine was creating
any other resource, such as an EC2 instance, that operation stays in the state until the operator
resolves it.
"""

from __future__ import annotations

import json
import shlex
import socket
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import psutil
from pulumi import automation

from rucket_platform.errors import StackError
from rucket_platform.invocation import command

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from rucket_platform.stacks.workspace import Workspace


@dataclass(frozen=True, slots=True)
class Lock:
    """A stack lock in Pulumi's file backend."""

    path: Path
    pid: int
    hostname: str
    timestamp: str


def locks(workspace: Workspace) -> list[Lock]:
    """Read the stack's lock files."""
    found: list[Lock] = []
    for path in workspace.locks.glob("*.json"):
        try:
            body = json.loads(path.read_text(encoding="utf-8"))
            found.append(
                Lock(path, int(body["pid"]), str(body["hostname"]), str(body["timestamp"]))
            )
        except FileNotFoundError, ValueError, KeyError:
            # The lock was just released or only partly written. Treat its holder as dead.
            found.append(Lock(path, 0, socket.gethostname(), "an unknown time"))
    return [lock for lock in found if lock.path.exists()]


def break_stale_locks(workspace: Workspace) -> bool:
    """Remove locks held by dead processes, and return whether there were any.

    Raises:
        StackError: A running process or another machine holds a lock.
    """
    stale = locks(workspace)
    for lock in stale:
        if lock.hostname != socket.gethostname():
            raise StackError(
                f"stack {workspace.stack} was locked on host {lock.hostname} at {lock.timestamp}. "
                f"If no operation is running on that host, remove {lock.path}"
            )
        if _is_engine(lock.pid):
            raise StackError(
                f"stack {workspace.stack} is locked by process {lock.pid}, which started at "
                f"{lock.timestamp}. Wait for the process to finish, or stop it (kill {lock.pid}) "
                "and try again."
            )
    for lock in stale:
        lock.path.unlink(missing_ok=True)
    return bool(stale)


def may_have_pending_operations(workspace: Workspace) -> bool:
    """Check a local state's file, because exporting the state is slow and is rarely needed."""
    return (
        not workspace.has_local_state or b"pending_operations" in workspace.checkpoint.read_bytes()
    )


def drop_pending_operations(workspace: Workspace, stack: automation.Stack) -> int:
    """Drop the interrupted operations that are safe to repeat, and return how many there were.

    Raises:
        StackError: Another provider was interrupted while creating a resource.
    """
    state = stack.export_stack()
    deployment = dict(state.deployment or {})
    pending = deployment.pop("pending_operations", None) or []
    unresolved = [operation for operation in pending if _may_have_left_an_orphan(operation)]
    if unresolved:
        # Importing a state clears all its pending operations, so the state must stay as it is.
        raise StackError(_resolution_advice(workspace, unresolved))
    if pending:
        stack.import_stack(automation.Deployment(version=state.version, deployment=deployment))
    return len(pending)


def _may_have_left_an_orphan(operation: Mapping[str, Any]) -> bool:
    """Whether an interrupted operation may have created a resource that Pulumi did not record.

    This can happen only if a provider other than Rucket's was creating a resource. Updates,
    deletions and reads affect resources that are already in the state.
    """
    kind = str(operation["resource"]["type"])
    return operation["type"] == "creating" and not kind.startswith(("rucket:", "pulumi:providers:"))


def _resolution_advice(workspace: Workspace, operations: list[Mapping[str, Any]]) -> str:
    urns = "".join(f"\n  {operation['resource']['urn']}" for operation in operations)
    return (
        f"an earlier run was interrupted while it created these resources:{urns}\n"
        f"They may exist without being recorded in the state, so nothing was changed. Look for "
        f"each resource at its provider, then run:\n"
        f'  eval "$({command("env", workspace.stack)})"; cd {shlex.quote(str(workspace.infra))}\n'
        f"  pulumi refresh --import-pending-creates URN --import-pending-creates ID"
        f"   # for each resource that exists\n"
        f"  pulumi refresh --clear-pending-creates   # when none of the remaining ones exists"
    )


def _is_engine(pid: int) -> bool:
    try:
        process = psutil.Process(pid)
        return process.status() != psutil.STATUS_ZOMBIE and process.name().startswith("pulumi")
    except psutil.NoSuchProcess:
        return False
