"""Runs the Pulumi engine on a stack and reads its state."""

from __future__ import annotations

import os
import tempfile
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml
from pulumi import automation

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import StackError
from rucket_platform.invocation import command
from rucket_platform.provider.engine.operation import Operation, announced
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.plan.conversion import release_protected
from rucket_platform.stacks.display import Changes, EngineDisplay
from rucket_platform.stacks.engine_process import EngineProcess
from rucket_platform.stacks.executable import PulumiExecutable
from rucket_platform.stacks.local_state import local_resources
from rucket_platform.stacks.recovery import (
    break_stale_locks,
    drop_pending_operations,
    may_have_pending_operations,
)
from rucket_platform.stacks.stack_file import engine_stack_file
from rucket_platform.stacks.toolchain import select_toolchain
from rucket_platform.stacks.validation import check_stack_file, with_lines
from rucket_platform.stacks.workspace import (
    Workspace,
    environment,
    missing_stack_file,
    overriding_variables,
    prepare,
)
from rucket_platform.tools.install import ensure_tools

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.tools.pinned import ToolSet
    from rucket_platform.tools.progress import Progress

# The nodes of a new cluster wait for each other, so parallelism must not depend on the core count.
_PARALLEL = 128
_ROOT_TYPE = "pulumi:pulumi:Stack"


class PausedForRestore(StackError):
    """`up` has stopped where the operator requested. The message gives the next steps."""


class Engine:
    """Runs Pulumi operations on a single stack.

    Args:
        tools: The Pulumi to run. None finds or installs Pulumi when it is first needed, which
            reading a local state avoids.
    """

    def __init__(self, workspace: Workspace, tools: ToolSet | None, progress: Progress) -> None:
        self._workspace = workspace
        self._progress = progress
        self._given_tools = tools
        self._selected: automation.Stack | None = None
        # `up` reads its result several times, and each export takes another engine run.
        self._has_updated = False
        self._result: list[dict[str, Any]] | None = None

    @cached_property
    def tools(self) -> ToolSet:
        """The Pulumi that runs the operations."""
        return self._given_tools or ensure_tools(self._progress)

    @cached_property
    def _command(self) -> PulumiExecutable:
        return PulumiExecutable(self.tools.pulumi)

    def create_stack(self) -> None:
        """Create the stack's state if it does not exist.

        Unless the stack uses the user's own Pulumi login, it is created from a temporary project.
        This prevents the engine from writing its encryption settings to the checked-in stack file.
        """
        prepare(self._workspace)
        if file := select_toolchain(self._workspace.infra):
            self._progress.log(
                f"added `toolchain: pip` to {file}, so that Pulumi ignores the lock files of other "
                "Python projects"
            )
        if (
            self._stack_exists()
        ):  # Creating needs the lock, which an interrupted `up` may still hold.
            return
        workspace = self._workspace
        if not workspace.stack_file.exists():
            raise missing_stack_file(workspace)
        with tempfile.TemporaryDirectory(prefix="rucket-stack-") as stub:
            project = yaml.safe_dump({"name": workspace.project, "runtime": "python"})
            (Path(stub) / "Pulumi.yaml").write_text(project, encoding="utf-8")
            # Plain `pulumi` expects the encryption settings in the stack file of the project.
            directory = str(workspace.infra) if workspace.uses_login else stub
            # With a remote backend, a colleague may have created the stack in the meantime.
            with _as_stack_error(), suppress(automation.StackAlreadyExistsError):
                automation.create_stack(
                    workspace.qualified_stack, work_dir=directory, opts=self._options()
                )

    def up(self) -> Changes:
        """Deploy the stack and return its changes.

        Raises:
            PausedForRestore: The deployment stopped before the contents of an empty region.
            StackError: The deployment failed. The message names the resources and the reasons.
        """
        check_stack_file(self._workspace)
        self.create_stack()
        if self._prepare_protected_resources():
            # The engine refuses their deletion only after the plan has been carried out.
            self.preview(is_quiet=True)
        with announced(Operation.UPDATE):
            changes = self._run_operation("deploying", "under half a minute", "up")
        self._has_updated = True
        return changes

    def preview(self, *, is_quiet: bool = False) -> Changes:
        """Return what `up` would change, and show each change unless `is_quiet` is set.

        Raises:
            StackError: `up` would be refused. The message gives the reason.
        """
        check_stack_file(self._workspace)
        self.create_stack()
        self._prepare_protected_resources()
        return self._run_operation("previewing", "a few seconds", "preview", is_quiet=is_quiet)

    def destroy(self) -> int:
        """Destroy the stack and return the number of removed resources.

        Raises:
            StackError: A resource could not be removed.
        """
        self.require_stack()
        with announced(Operation.DESTROY):
            return self._run_operation("removing", "under half a minute", "destroy").count

    def outputs(self) -> dict[str, Any]:
        """Return the stack's outputs with secrets decrypted.

        Raises:
            StackError: Nothing has been deployed.
        """
        self.require_stack()
        found = self.last_outputs()
        if "regions" not in found:
            stack = self._workspace.stack
            raise StackError(
                f"nothing is running in stack {stack}, so run `{command('up', stack)}` first"
            )
        return found

    def last_outputs(self) -> dict[str, Any]:
        """Like `outputs`, but returns an empty dict if nothing has been deployed."""
        if not self._stack_exists():
            return {}
        roots = (each for each in self.resources() if each["type"] == _ROOT_TYPE)
        values: dict[str, Any] = plaintext(next(roots, {}).get("outputs") or {})
        # Programs in other languages export the component's summary as a single output.
        summary = values.get("rucket")
        return values | summary if isinstance(summary, dict) and "regions" in summary else values

    def resources(self) -> list[dict[str, Any]]:
        """Return the resources recorded in the state, with secrets decrypted."""
        self.require_stack()
        if (resources := local_resources(self._workspace)) is not None:
            return resources
        if self._result is None or not self._has_updated:
            with _as_stack_error():
                deployment = self._stack().export_stack().deployment or {}
            self._result = list(deployment.get("resources") or [])
        return self._result

    def require_stack(self) -> None:
        """Verify that the stack has been deployed at least once.

        Raises:
            StackError: The stack does not exist.
        """
        if not self._stack_exists():
            raise StackError(
                f"stack {self._workspace.stack} has not been brought up yet, so run "
                f"`{command('up', self._workspace.stack)}` first"
            )

    def _prepare_protected_resources(self) -> bool:
        """Prepare the conversion of an earlier state. Returns whether anything is protected."""
        # Check the file first, because exporting the state is slow and is rarely needed.
        workspace = self._workspace
        if workspace.has_local_state and b'"protect"' not in workspace.checkpoint.read_bytes():
            return False
        with _as_stack_error():
            state = self._stack().export_stack()
            resources = (state.deployment or {}).get("resources") or []
            if release_protected(resources):
                break_stale_locks(workspace)
                drop_pending_operations(workspace, self._stack())
                self._stack().import_stack(state)
        return any(each.get("protect") and each["type"].startswith("rucket:") for each in resources)

    def _stack_exists(self) -> bool:
        if self._workspace.has_local_state and not self._workspace.checkpoint.exists():
            return False
        prepare(self._workspace)
        if self._workspace.has_local_state:
            return True
        with _as_stack_error():
            try:
                self._select()
            except automation.StackNotFoundError:
                return False
        return True

    def _salt(self) -> str | None:
        """Fetch the encryption salt from a backend whose files cannot be read directly."""
        if self._workspace.has_local_state:
            return None
        deployment = self._stack().export_stack().deployment or {}
        salt = (deployment.get("secrets_providers") or {}).get("state", {}).get("salt")
        return None if salt is None else str(salt)

    def _run_operation(
        self, title: str, typical_duration: str, name: str, *, is_quiet: bool = False
    ) -> Changes:
        workspace, is_preview = self._workspace, name == "preview"
        self._has_updated, self._result = False, None
        self._recover()
        process = EngineProcess(
            self.tools.pulumi, workspace.infra, self._variables(), workspace.engine_log
        )
        arguments = [name, *([] if is_preview else ["--yes", "--skip-preview"]), "--color=never"]
        arguments += [f"--stack={workspace.qualified_stack}", f"--parallel={_PARALLEL}"]
        step = self._progress.step(f"{title} {workspace.stack}", typical_duration=typical_duration)
        # Ctrl-C also reaches the engine. Wait for the engine, so that it can release its lock.
        with (
            step as show,
            engine_stack_file(workspace, self._salt) as config_file,
            interrupts_deferred(),
        ):
            print_line = (lambda _: None) if is_quiet else self._progress.log
            display = EngineDisplay(print_line, show, is_preview=is_preview)
            arguments += [] if config_file is None else [f"--config-file={config_file}"]
            if (error := process.run(arguments, display.on_event)) is not None:
                if display.pause and not display.problems:
                    raise PausedForRestore(display.pause)
                raise self._failure(title, error, display.problems)
        return display.changes

    def _recover(self) -> None:
        """Clean up after an engine that was killed."""
        if break_stale_locks(self._workspace):
            self._progress.log("removing the lock left by an interrupted run")
        if may_have_pending_operations(self._workspace):
            with _as_stack_error():
                dropped = drop_pending_operations(self._workspace, self._stack())
            if dropped:
                self._progress.log(f"retrying {dropped} operations from an interrupted run")

    def _failure(self, title: str, error: str, problems: list[str]) -> StackError:
        reasons = with_lines(self._workspace, problems) or [_error_message(error)]
        return StackError(
            f"{title} {self._workspace.stack} failed:\n"
            + "\n".join(f"  {reason}" for reason in reasons)
            + f"\n(full engine output: {self._workspace.engine_log})"
        )

    def _stack(self) -> automation.Stack:
        with _as_stack_error():
            return self._select()

    def _select(self) -> automation.Stack:
        if self._selected is None:
            self._selected = automation.select_stack(
                self._workspace.qualified_stack,
                work_dir=str(self._workspace.infra),
                opts=self._options(),
            )
        return self._selected

    def _variables(self) -> dict[str, str]:
        variables = dict(environment(self._workspace, self.tools))
        for variable in overriding_variables(self._workspace):
            os.environ.pop(variable, None)
        return variables

    def _options(self) -> automation.LocalWorkspaceOptions:
        variables = self._variables()
        return automation.LocalWorkspaceOptions(
            env_vars=variables,
            pulumi_home=variables.get("PULUMI_HOME"),
            pulumi_command=self._command,
        )


@contextmanager
def _as_stack_error() -> Iterator[None]:
    try:
        yield
    except automation.CommandError as error:
        raise StackError(_error_message(str(error))) from error


def _error_message(text: str) -> str:
    # The engine has no error code for a wrong passphrase.
    if "incorrect passphrase" in text:
        return (
            "the passphrase cannot decrypt this stack's secrets. Either the stack was "
            "created with a different passphrase file, or the stack file contains an "
            "encryptionsalt from another machine. In that case, remove the encryptionsalt line."
        )
    _, _, standard_error = text.partition("stderr:")
    return standard_error.strip() or text.strip()
