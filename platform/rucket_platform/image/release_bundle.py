"""Assembles and checks everything that a release publishes, without pushing anything.

```
images/rucket-ARCH.tar              input: `docker save` of each architecture's image
release/rucket-image-ARCH.cdx.json  input: the SBOM of each image
release/rucket.cdx.json             input: the SBOM of the wheel
oci/                                output: the multi-architecture image, named `release`
release/rucket-VERSION.tgz          output: the chart, which refers to that image by its digest
release/image.txt                   output: REPOSITORY:VERSION@DIGEST
```
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from rich.console import Console

from rucket_platform.errors import ImageError, PlatformError
from rucket_platform.image.context import ARCHITECTURES
from rucket_platform.image.oci_index import add_index
from rucket_platform.image.packages import remove
from rucket_platform.resources import product_version, resource
from rucket_platform.tools.helm import ensure_helm
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from collections.abc import Collection

_REPOSITORY = re.compile(r"[a-z0-9.-]+(:[0-9]+)?(/[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*)+")
_SBOM_BYTES_MAX = 16 * 1024 * 1024
_TIMEOUT_S = 600


def check_sbom(file: Path) -> None:
    """Reject an SBOM that the `actions/attest` action would reject (see its `src/sbom.ts`)."""
    content = file.read_bytes()
    if len(content) > _SBOM_BYTES_MAX:
        raise ImageError(
            f"{file} is larger than 16 MiB, which is the size limit for a release attestation"
        )
    sbom = json.loads(content)
    for key in ("bomFormat", "serialNumber", "specVersion"):
        if not sbom.get(key):
            raise ImageError(
                f"{file} has no {key} field, so it cannot be attested. Regenerate the SBOM with "
                "that field."
            )


def package_chart(helm: Path | str, repository: str, tag: str, destination: Path) -> Path:
    """Package the chart with `repository:tag` as its default image, and return the archive.

    Raises:
        ImageError: The packaged chart is invalid, or a container uses a different image.
    """
    version = product_version()
    with TemporaryDirectory() as temporary:
        chart = shutil.copytree(resource("chart"), Path(temporary) / "rucket")
        values = (chart / "values.yaml").read_text(encoding="utf-8")
        # The text is edited in place because `helm show values` prints its comments.
        for key, value in (("repository", repository), ("tag", tag)):
            line = rf"^(image:.*\n(?: .*\n)*?  {key}:).*"
            values = re.sub(line, rf'\1 "{value}"', values, count=1, flags=re.MULTILINE)
        (chart / "values.yaml").write_text(values, encoding="utf-8")
        versions = ("--version", version, "--app-version", version)
        _run(helm, "package", chart, *versions, "--destination", destination)
    archive = destination / f"rucket-{version}.tgz"
    _run(helm, "lint", "--strict", archive)
    manifests = _run(helm, "template", "rucket", archive)
    images = set(re.findall(r"^[ -]*image: \"?([^\"\s]+)", manifests, re.MULTILINE))
    if images != {f"{repository}:{tag}"}:
        raise ImageError(f"{archive} uses {sorted(images)} instead of {repository}:{tag}")
    return archive


def assemble(
    directory: Path, repository: str, architectures: Collection[str] = tuple(ARCHITECTURES)
) -> str:
    """Assemble the release artifacts in `directory`, and return the image reference."""
    if not _REPOSITORY.fullmatch(repository):
        raise ImageError(
            f"{repository!r} is not an image repository. Use a lowercase name such as "
            "ghcr.io/owner/rucket."
        )
    release, layout = directory / "release", directory / "oci"
    for name in ("rucket", *(f"rucket-image-{architecture}" for architecture in architectures)):
        check_sbom(release / f"{name}.cdx.json")
    remove(layout)
    for architecture in architectures:
        archive = directory / "images" / f"rucket-{architecture}.tar"
        _run("skopeo", "copy", f"docker-archive:{archive}", f"oci:{layout}:{architecture}")
    # The digest is part of the tag because the chart's `image.digest` would override a user's tag.
    tag = f"{product_version()}@{add_index(layout, architectures, 'release')}"
    package_chart(ensure_helm(Progress(Console(stderr=True))), repository, tag, release)
    (release / "image.txt").write_text(f"{repository}:{tag}\n", encoding="utf-8")
    return f"{repository}:{tag}"


def _run(*command: str | Path) -> str:
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False
    )
    if result.returncode != 0:
        raise ImageError(f"{command[0]} {command[1]} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def main() -> int:
    """Run the command and return its exit code."""
    parser = argparse.ArgumentParser(description="Assemble and check the files of a release.")
    parser.add_argument("repository", help="where the image will be published")
    parser.add_argument("--directory", type=Path, default=Path("dist"))
    parser.add_argument("--arch", nargs="+", choices=ARCHITECTURES, default=list(ARCHITECTURES))
    options = parser.parse_args()
    try:
        print(assemble(options.directory, options.repository, options.arch))  # noqa: T201
    except (PlatformError, OSError, subprocess.TimeoutExpired) as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
