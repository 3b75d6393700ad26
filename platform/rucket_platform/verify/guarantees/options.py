"""The command-line options for grading the guarantees."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.errors import TargetError
from rucket_platform.targets.selection import endpoint_target
from rucket_platform.verify.guarantees.trials import Permit
from rucket_platform.verify.subject import Region

if TYPE_CHECKING:
    import argparse

    from rucket_platform.targets.target import Target


def add_guarantee_options(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    add = parser.add_argument_group("guarantees between sites").add_argument
    add(
        "--site",
        metavar="[REGION=]URL",
        action="append",
        default=[],
        help="another site of the store at --endpoint, which accepts the same key",
    )
    add(
        "--allow",
        choices=[permit.value for permit in Permit],
        action="append",
        default=[],
        help="let the checks of the guarantees create these on --endpoint and its sites",
    )


def check_guarantee_options(given: argparse.Namespace) -> None:
    """Refuse options that would have no effect.

    Raises:
        TargetError: The options contradict each other.
    """
    if given.site and (given.endpoint is None or given.bucket):
        raise TargetError("--site needs --endpoint, and cannot be combined with --bucket")
    if given.allow and not given.site:
        raise TargetError("--allow needs --site. On a stack, the checks need no permission.")


def further_sites(given: argparse.Namespace, first: Target) -> tuple[Region, ...]:
    """Return the sites besides `--endpoint`. Each is named after its host and port.

    Raises:
        TargetError: A URL is invalid, or two sites have the same address.
    """
    sites, names = [], {urlsplit(first.endpoint).netloc}
    for text in given.site:
        s3_region, url = text.split("=", 1) if re.match(r"[\w-]+=", text) else ("", text)
        target = endpoint_target(
            url,
            s3_region or first.s3_region,
            None,
            profile=given.aws_profile,
            ca_bundle=given.ca_bundle,
            addressing_style=given.addressing_style,
        )
        if (name := urlsplit(url).netloc) in names:
            raise TargetError(f"{name} is given twice. Pass the address of each site once.")
        names.add(name)
        sites.append(Region(name, replace(target, product=given.product)))
    return tuple(sites)
