"""`rucket:platform:Identity`: the random ID of a deployment.

The resource has no parent, and its name does not depend on the stack's name. It therefore keeps its
state when the program is refactored, and can report where the deployment was declared before.
"""

from __future__ import annotations

import hashlib
import os
import secrets
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import parse_qs, unquote

import yaml

from rucket_platform.installation import enclosing_project, project_file
from rucket_platform.provider.engine.login import selected_backend, without_secrets
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed

if TYPE_CHECKING:
    from collections.abc import Mapping

_ID_BYTES = 16


class IdentityKind(ResourceKind):
    """Generates a deployment's ID.

    The input `stack` has the form `ORGANIZATION/PROJECT/STACK`. `parent_types` is the part of the
    deployment's URN that its parents determine.
    """

    token = "rucket:platform:Identity"
    inputs: Mapping[str, bool] = {"stack": True, "parent_types": True}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the resource if the deployment has moved, or the state is in another backend."""
        keys = changed(self.inputs, state, inputs)
        if state["state_id"] != state_id(inputs["stack"]):
            keys.append("stack")
        return dict.fromkeys(keys, Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The ID of a new deployment is unknown."""
        has_moved = state.get("parent_types") != inputs["parent_types"]
        return {
            **inputs,
            "deployment_id": state.get("deployment_id", UNKNOWN),
            "state_id": state_id(inputs["stack"]),
            "former_parent_types": state.get(
                "parent_types" if has_moved else "former_parent_types", ""
            ),
        }

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Generate the ID."""
        deployment_id = secrets.token_hex(_ID_BYTES)
        return deployment_id, self.preview({"deployment_id": deployment_id}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Return the recorded state."""
        del resource_id
        return ReadResult(state, inputs) if state else None

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Record the new inputs, and keep the ID."""
        del resource_id
        return self.preview(state, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the resource exists only in the state."""


def state_id(stack: str) -> str:
    """Identify a stack in the current backend. Empty if the backend cannot be identified.

    `pulumi destroy` removes the deployment's ID from the state. This value stays the same, for all
    users of the backend, so the stack recognizes the data that it kept.
    """
    directory = enclosing_project(Path.cwd()) or Path.cwd()
    file = project_file(directory)
    url = selected_backend(yaml.safe_load(file.read_bytes()) if file else {})
    if url is None:
        return ""
    location, _, query = url.partition("?")
    if location.startswith("file://"):
        path = Path(unquote(location.removeprefix("file://"))).expanduser()
        backend = _file_backend_id(directory / path / ".pulumi")
    else:
        backend = " ".join([without_secrets(url).rstrip("/"), *parse_qs(query).get("endpoint", ())])
    return backend and hashlib.sha256(f"{backend}\0{stack}".encode()).hexdigest()


def _file_backend_id(directory: Path) -> str:
    """Return a random ID that is stored in the backend, because two machines can use one path."""
    file = directory / "rucket-backend-id"
    try:
        with suppress(FileExistsError), file.open("x", encoding="ascii") as created:
            created.write(secrets.token_hex(_ID_BYTES))
            created.flush()
            os.fsync(created.fileno())
        return file.read_text(encoding="ascii")
    except OSError:
        return ""
