"""A stack's files, backend and Pulumi environment variables.

```
<state>/                          .rucket in the project, or RUCKET_STATE_DIR
├── pulumi/passphrase             0600, generated; encrypts the secrets in the state
├── pulumi/state/                 the private file backend
├── pulumi/home/                  Pulumi's own files (PULUMI_HOME)
├── pulumi/projects/<stack>/      the generated project of a standalone stack file
└── <stack>/<region>/…            files of the substrate
```

The backend is the first of these that applies:

1. `RUCKET_BACKEND_URL`, with the passphrase in `RUCKET_PASSPHRASE_FILE`.
2. The private file backend, if it already contains the stack.
3. The backend that plain `pulumi` would use, with the user's own Pulumi settings. This does not
   apply to projects in a Rucket source checkout or to standalone stack files, because their project
   names are not unique.
4. The private file backend.
"""

from __future__ import annotations

import os
import secrets
import shutil
import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import StackError
from rucket_platform.installation import (
    default_state_directory,
    is_checkout_project,
    scripts_directory,
)
from rucket_platform.provider.engine.login import credentials_directory, has_login, selected_backend
from rucket_platform.stacks.location import PROJECT_VARIABLE, locate_stack, stack_files
from rucket_platform.stacks.standalone import write_project
from rucket_platform.substrates.node_files import write_private

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.tools.pinned import ToolSet

PROJECT = "rucket"
_PASSPHRASE_BYTES = 32


@dataclass(frozen=True, slots=True)
class Workspace:
    """The files and backend of a stack.

    Attributes:
        infra: The Pulumi project.
        state: The directory for all persistent local files.
        stack: The stack's name, which determines the name of the stack file.
        shared_backend_url: The backend URL, as passed to `pulumi login`. None selects a
            directory in `state`.
        shared_passphrase_file: The passphrase for the backend's secrets. None selects a file in
            `state`.
        project: The name of the Pulumi project.
        organization: The prefix of the stack's name in Pulumi Cloud, with a trailing slash.
        file: The stack file, if it is not `Pulumi.<stack>.yaml` in `infra`.
        is_standalone: Whether the project in `infra` is generated for `file`.
        uses_login: Whether Pulumi runs with the user's own backend, login and passphrase.
        confirms: Whether the project wants `up` to ask before a destructive change.
    """

    infra: Path
    state: Path
    stack: str
    shared_backend_url: str | None = None
    shared_passphrase_file: Path | None = None
    project: str = PROJECT
    organization: str = ""
    file: Path | None = None
    is_standalone: bool = False
    uses_login: bool = False
    confirms: bool = False

    @property
    def qualified_stack(self) -> str:
        """The name by which Pulumi selects the stack."""
        return self.organization + self.stack

    @property
    def stack_file(self) -> Path:
        """The stack file that declares the topology."""
        return self.file or self.infra / f"Pulumi.{self.stack}.yaml"

    @property
    def backend_url(self) -> str:
        """The URL of the backend that stores the Pulumi state."""
        return self.shared_backend_url or f"file://{self.backend}"

    @property
    def has_local_state(self) -> bool:
        """Whether the state is in a local directory whose files and locks Rucket may read."""
        return self.backend_url.startswith("file://") and not self.uses_login

    @property
    def backend(self) -> Path:
        """The directory of the file backend. Unused if the stack has another kind of backend."""
        if self.shared_backend_url is not None and self.has_local_state:
            return Path(self.shared_backend_url.removeprefix("file://")).expanduser()
        return self.state / "pulumi" / "state"

    @property
    def passphrase_file(self) -> Path:
        """The file with the passphrase that encrypts the secrets in the state."""
        return self.shared_passphrase_file or self.state / "pulumi" / "passphrase"

    @property
    def checkpoint(self) -> Path:
        """The stack's state file, which does not exist before the first `up`."""
        return self.backend / ".pulumi" / "stacks" / self.project / f"{self.stack}.json"

    @property
    def locks(self) -> Path:
        """The directory that holds a lock file while the engine works on the stack."""
        return self.backend / ".pulumi" / "locks" / "organization" / self.project / self.stack

    @property
    def ca_file(self) -> Path:
        """The file with the nodes' CA certificate, for use by clients."""
        return self.state / self.stack / "authority.pem"

    @property
    def valid_digest_file(self) -> Path:
        """The file with the digest of the last stack file that had no mistake."""
        return self.state / self.stack / "valid-stack-file"

    @property
    def engine_log(self) -> Path:
        """The file with the engine's complete output from its last run."""
        return self.state / self.stack / "engine.log"


def open_workspace(stack: str | None) -> Workspace:
    """Return the workspace for a stack name, the path of a stack file, or the default stack.

    Raises:
        StackError: There is no such project or stack file.
    """
    location = locate_stack(stack)
    directory = location.directory
    default = default_state_directory(directory)
    if (override := os.environ.get(PROJECT_VARIABLE)) and directory == Path(override).absolute():
        default = directory.parent / ".rucket"
    state = Path(os.environ.get("RUCKET_STATE_DIR") or default).absolute()
    passphrase_file = os.environ.get("RUCKET_PASSPHRASE_FILE")
    project = location.project
    workspace = Workspace(
        directory if project else state / "pulumi" / "projects" / location.name,
        state,
        location.name,
        os.environ.get("RUCKET_BACKEND_URL") or None,
        Path(passphrase_file).absolute() if passphrase_file else None,
        project=str(project["name"]) if project else PROJECT,
        organization=location.organization,
        file=location.file,
        is_standalone=project is None,
        confirms=_confirms(project or {}),
    )
    if project and not _has_own_backend(workspace):
        backend = selected_backend(project)
        if backend is not None and not _is_exported_by_env(backend):
            return replace(workspace, shared_backend_url=backend, uses_login=True)
    if not workspace.stack_file.exists():
        raise missing_stack_file(workspace)
    return workspace


def missing_stack_file(workspace: Workspace) -> StackError:
    """Return the error for a missing stack file, listing the available stacks."""
    known = ", ".join(stack_files(workspace.stack_file.parent)) or "(none)"
    return StackError(
        f"the stack file {workspace.stack_file} does not exist. Available stacks: {known}"
    )


def _confirms(project: Mapping[str, object]) -> bool:
    match project.get("rucketctl"):
        case None | {"confirm": False}:
            return False
        case {"confirm": True}:
            return True
        case other:
            raise StackError(
                f"`rucketctl` in Pulumi.yaml is {other!r}. Set it to `{{confirm: true}}` or "
                "`{confirm: false}`."
            )


def _has_own_backend(workspace: Workspace) -> bool:
    return (
        workspace.shared_backend_url is not None
        or workspace.checkpoint.exists()
        or _belongs_to_checkout(workspace)
    )


def _is_exported_by_env(backend: str) -> bool:
    """Whether this is a project's private file backend, exported to the shell by `rucketctl env`.

    Such a backend must not be used for other projects that are run from the same shell.
    """
    home = os.environ.get("PULUMI_HOME")
    return home is not None and backend == f"file://{Path(home).parent / 'state'}"


def _belongs_to_checkout(workspace: Workspace) -> bool:
    """Whether the project is `infra` or `infra/aws` in a Rucket checkout.

    Also true if `RUCKET_INFRA_DIR` is set, because that project is assumed to have the same name.
    """
    candidates = (workspace.infra, workspace.infra.parent)
    return bool(os.environ.get(PROJECT_VARIABLE)) or any(map(is_checkout_project, candidates))


def prepare(workspace: Workspace) -> None:
    """Create the directories and the passphrase. A lost passphrase is never replaced.

    Raises:
        StackError: The stack exists, but its passphrase file is missing.
    """
    directories = [workspace.state, workspace.state / "pulumi"]
    for directory in (*directories, *([workspace.backend] if workspace.has_local_state else [])):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    ignore = workspace.state / ".gitignore"
    if workspace.state.name == ".rucket" and not ignore.exists():
        ignore.write_text("# This directory contains secrets and data.\n*\n", encoding="utf-8")
    if workspace.is_standalone:
        write_project(
            workspace.infra,
            workspace.project,
            workspace.stack,
            workspace.stack_file,
            workspace.state,
        )
    if workspace.uses_login or workspace.passphrase_file.exists():
        return
    if workspace.shared_passphrase_file is not None:
        raise StackError(
            f"{workspace.passphrase_file} does not exist. The file must contain the passphrase "
            "that your team shares. To generate a new passphrase, run: openssl rand -base64 32"
        )
    if workspace.checkpoint.exists():
        raise StackError(
            f"{workspace.passphrase_file} is missing, so the stack's secrets can't be read. "
            "Restore the file. If the file is lost, stop the running nodes, delete the Pulumi "
            f"state directory {workspace.backend}, and run `up` with the regions listed in "
            "RUCKET_ADOPT_REGIONS. The nodes keep their data and credentials."
        )
    write_private(workspace.passphrase_file, secrets.token_urlsafe(_PASSPHRASE_BYTES) + "\n")


def environment(workspace: Workspace, tools: ToolSet) -> Mapping[str, str]:
    """Return the variables that Pulumi needs in addition to the caller's environment."""
    path = list(dict.fromkeys([str(Path(sys.executable).parent), str(scripts_directory())]))
    if shutil.which("pulumi") != str(tools.pulumi):
        path.append(str(tools.directory))
    inherited = [part for part in os.environ.get("PATH", "").split(os.pathsep) if part not in path]
    variables = {
        "PATH": os.pathsep.join([*path, *inherited]),
        "PULUMI_STACK": workspace.qualified_stack,
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "RUCKET_PYTHON": sys.executable,
    }
    # If a shell kept this variable needlessly, the next project would share this one's data.
    if _belongs_to_checkout(workspace) or os.environ.get("RUCKET_STATE_DIR"):
        variables["RUCKET_STATE_DIR"] = str(workspace.state)
    if workspace.uses_login:
        if workspace.shared_passphrase_file is not None:
            variables["PULUMI_CONFIG_PASSPHRASE_FILE"] = str(workspace.shared_passphrase_file)
        return variables
    home = workspace.state / "pulumi" / "home"
    variables |= {
        "PULUMI_BACKEND_URL": workspace.backend_url,
        "PULUMI_HOME": str(home),
        "PULUMI_CONFIG_PASSPHRASE_FILE": str(workspace.passphrase_file),
        # The state records how secrets are encrypted, so the stack file does not have to.
        "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER": "true",
    }
    if _belongs_to_checkout(workspace):
        variables["PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION"] = "true"
    is_service = workspace.backend_url.startswith(("https://", "http://"))
    if is_service and not has_login(home, workspace.backend_url):
        variables["PULUMI_CREDENTIALS_PATH"] = str(credentials_directory())
    return variables


def overriding_variables(workspace: Workspace) -> tuple[str, ...]:
    """Return the variables that would override the stack's Pulumi settings and must be unset."""
    has_own_passphrase = workspace.uses_login and workspace.shared_passphrase_file is None
    return () if has_own_passphrase else ("PULUMI_CONFIG_PASSPHRASE",)
