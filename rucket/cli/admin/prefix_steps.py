"""Runs the operations that work through a prefix in steps."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from rucket.cli.admin.options import without_none
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.cli.admin.client import AdminClient

BucketPrefixArgument = Annotated[
    str, typer.Argument(metavar="BUCKET[/PREFIX]", help="A bucket, or a prefix in a bucket.")
]


def prefix_steps(
    client: AdminClient, method: str, path: str, query: dict[str, str], token: str | None = None
) -> Iterator[dict[str, Any]]:
    """Yields the response of each step for a path of the form BUCKET[/PREFIX]."""
    bucket, _, prefix = path.partition("/")
    if not bucket:
        raise ConfigurationError(
            f"{path!r} does not include a bucket name. Specify BUCKET or BUCKET/PREFIX"
        )
    while True:
        step = client.request(
            method,
            bucket,
            prefix="",
            query={**query, "prefix": prefix, **without_none(token=token)},
        )
        yield step
        token = step["next_token"]
        if token is None:
            return


def numbers_of(step: dict[str, Any]) -> dict[str, int]:
    """Returns the counts in a response."""
    return {name: value for name, value in step.items() if isinstance(value, int)}
