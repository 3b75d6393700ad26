"""Selects the store that a load test runs against."""

from __future__ import annotations

import argparse
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.clients.pacing import Pacer
from rucket_platform.targets.selection import selected_target

if TYPE_CHECKING:
    from collections.abc import Iterator

    from loadtests.execution import LoadTest
    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress
    from rucket_platform.topology import SettingValue

TEMPORARY_SETTINGS: dict[str, dict[str, SettingValue]] = {"logging": {"log_requests": False}}


@contextmanager
def load_target(
    options: argparse.Namespace, test: LoadTest, progress: Progress
) -> Iterator[Target]:
    """Select the target. Unlike the other harnesses, this one accepts several endpoints."""
    urls = [None] if options.endpoint is None else map(str.strip, options.endpoint.split(","))
    bucket, prefix = test.workload.bucket or None, test.workload.prefix
    pacer = Pacer(test.rate_max) if test.rate_max else None
    with ExitStack() as stack:
        targets = []
        for url in urls:
            single = argparse.Namespace(**vars(options) | {"endpoint": url})
            selected = selected_target(
                single,
                progress,
                settings=TEMPORARY_SETTINGS,
                bucket=bucket,
                prefix=prefix,
                pacer=pacer,
                program=vars(options).get("program"),
            )
            targets.append(stack.enter_context(selected))
        endpoints = dict.fromkeys(url for target in targets for url in target.endpoints)
        authority = next((target.authority for target in targets if target.authority), None)
        # A store that accepts paths on only some endpoints still needs virtual hosts on the others.
        is_virtual = any(target.addressing_style == "virtual" for target in targets)
        yield replace(
            targets[0],
            endpoints=tuple(endpoints),
            authority=authority,
            addressing_style="virtual" if is_virtual else "path",
        )
