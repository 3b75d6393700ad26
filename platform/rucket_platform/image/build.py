"""Builds the image from a prepared build context, using the container engine."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from docker.errors import APIError, DockerException

from rucket_platform.errors import ImageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from pathlib import Path

    from docker import DockerClient

_TAIL_LINES = 10


@dataclass(frozen=True, slots=True)
class ImagePlan:
    """The parameters of an image build.

    Attributes:
        tag: The image name, such as `rucket:0.1.0`.
        base: The base image, either Debian or the official slim Python image. Its Python version
            must match `PYTHON_VERSION`.
        architecture: The architecture name that the engine uses.
        arguments: Additional build arguments for the Dockerfile.
    """

    context: Path
    tag: str
    base: str
    architecture: str
    arguments: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class BuiltImage:
    """A built image. The sizes are uncompressed."""

    tag: str
    id: str
    size_bytes: int
    base_size_bytes: int


def build(client: DockerClient, plan: ImagePlan, report: Callable[[str], None]) -> BuiltImage:
    """Build the image.

    Raises:
        ImageError: The build failed. The message includes the end of the engine's output.
    """
    try:
        response = client.api.build(
            path=str(plan.context),
            tag=plan.tag,
            platform=f"linux/{plan.architecture}",
            buildargs={"BASE": plan.base, **plan.arguments},
            rm=True,
            forcerm=True,
            decode=True,
        )
        _stream_output(response, report)
        image = client.images.get(plan.tag)
        base = client.images.get(plan.base)
    except APIError as error:
        raise ImageError(f"building {plan.tag}: {error.explanation or error}") from error
    except DockerException as error:
        raise ImageError(f"building {plan.tag}: {error}") from error
    return BuiltImage(
        tag=plan.tag,
        id=str(image.id),
        size_bytes=int(image.attrs["Size"]),
        base_size_bytes=int(base.attrs["Size"]),
    )


def _stream_output(response: Iterable[dict[str, Any]], report: Callable[[str], None]) -> None:
    lines: list[str] = []
    for event in response:
        if "error" in event:
            last = "\n".join([*lines[-_TAIL_LINES:], str(event["error"]).strip()])
            raise ImageError(f"the container engine could not build the image:\n{last}")
        line = str(event.get("stream") or event.get("status") or "").strip()
        if line:
            lines.append(line)
            report(line)
