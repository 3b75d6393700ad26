"""Combines the images of an OCI layout into one multi-architecture image.

The digest of the result is known before anything is pushed, so the chart and the attestations can
refer to it. Source: OCI Image Format Specification, "Image Layout" and "Image Index".
"""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ImageError

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

_INDEX_TYPE = "application/vnd.oci.image.index.v1+json"
_NAME = "org.opencontainers.image.ref.name"


def add_index(layout: Path, architectures: Iterable[str], name: str) -> str:
    """Add a multi-architecture image index to the layout, and return the index's digest.

    The index lists one image per architecture. Each image must be named after its architecture.

    Raises:
        ImageError: An image was built for a different architecture than its name indicates.
    """
    contents = json.loads((layout / "index.json").read_bytes())
    by_name = {entry["annotations"][_NAME]: entry for entry in contents["manifests"]}
    manifests = [
        _with_platform(layout, by_name[architecture], architecture)
        for architecture in architectures
    ]
    index = json.dumps({"schemaVersion": 2, "mediaType": _INDEX_TYPE, "manifests": manifests})
    digest = f"sha256:{hashlib.sha256(index.encode()).hexdigest()}"
    size = _blob(layout, digest).write_bytes(index.encode())
    contents["manifests"].append(
        {"mediaType": _INDEX_TYPE, "digest": digest, "size": size, "annotations": {_NAME: name}}
    )
    (layout / "index.json").write_text(json.dumps(contents), encoding="utf-8")
    return digest


def _with_platform(layout: Path, entry: dict[str, Any], architecture: str) -> dict[str, Any]:
    manifest = json.loads(_blob(layout, entry["digest"]).read_bytes())
    config = json.loads(_blob(layout, manifest["config"]["digest"]).read_bytes())
    if config["architecture"] != architecture:
        raise ImageError(
            f"architecture mismatch: the image supplied for {architecture} was built for "
            f"{config['architecture']}. Rebuild it from a base image for {architecture}."
        )
    platform = {key: config[key] for key in ("architecture", "os", "variant") if key in config}
    return {key: entry[key] for key in ("mediaType", "digest", "size")} | {"platform": platform}


def _blob(layout: Path, digest: str) -> Path:
    return layout.joinpath("blobs", *digest.split(":"))
