"""The files that a containerized node has in addition to its `NodeFiles`.

`container.json` (mode 0600) records the node's container. The record is first written without an
ID, before the container is created, so that an interrupted start can be recovered. Secrets are kept
in private files rather than in the container's configuration, which anyone with access to the
engine can inspect.
"""

from __future__ import annotations

import hashlib
import json
import os
from dataclasses import dataclass
from pathlib import Path

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.node_files import write_private

_FORMAT_VERSION = 1


@dataclass(frozen=True, slots=True)
class ContainerRecord:
    """The details of a node's container, as saved in `container.json`.

    Attributes:
        container_id: None until the container has been created.
        image: The image name from the plan.
        image_id: The ID that the image name resolved to. None until the container has been
            created.
        bind: The address on which the ports are published.
        config_digest: The hexadecimal SHA-256 of the `rucket.toml` that the server read.
    """

    container_id: str | None
    image: str
    image_id: str | None
    bind: str
    config_digest: str


@dataclass(frozen=True, slots=True)
class ContainerFiles:
    """Manages a node's `container.json`, and provides the name for its container."""

    directory: Path

    @property
    def record(self) -> Path:
        """The path of the `ContainerRecord`."""
        return self.directory / "container.json"

    @property
    def container_name(self) -> str:
        """A name that is unique on this machine, because it is derived from the directory."""
        suffix = hashlib.sha256(os.fsencode(self.directory)).hexdigest()[:12]
        return f"rucket-{self.directory.parent.name}-{self.directory.name}-{suffix}"

    def read_record(self) -> ContainerRecord | None:
        """Read `container.json`. Returns None if the file is missing or truncated.

        Raises:
            SubstrateError: The file was written by a newer release.
        """
        try:
            body = json.loads(self.record.read_text(encoding="utf-8"))
        except FileNotFoundError, json.JSONDecodeError:
            return None
        if body.get("format_version") != _FORMAT_VERSION:
            raise SubstrateError(
                f"{self.record} has format_version {body.get('format_version')}, but this release "
                f"supports only {_FORMAT_VERSION}. Use the Rucket release that wrote the file."
            )
        return ContainerRecord(
            container_id=body["container_id"],
            image=str(body["image"]),
            image_id=body["image_id"],
            bind=str(body["bind"]),
            config_digest=str(body["config_digest"]),
        )

    def write_record(self, record: ContainerRecord) -> None:
        """Record a container that has been or is about to be created."""
        body = {
            "format_version": _FORMAT_VERSION,
            "container_id": record.container_id,
            "image": record.image,
            "image_id": record.image_id,
            "bind": record.bind,
            "config_digest": record.config_digest,
        }
        write_private(self.record, json.dumps(body, indent=2) + "\n")


def chown_recursive(path: Path, owner: int) -> None:
    """Change the owner of `path` recursively. Requires root."""
    os.chown(path, owner, owner)
    for folder, folders, files in os.walk(path):
        for name in (*folders, *files):
            os.chown(Path(folder) / name, owner, owner, follow_symlinks=False)
