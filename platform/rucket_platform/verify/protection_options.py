"""The options for checking protections, which `verify` and `conformance explore` share."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.command_line import positive_int
from rucket_platform.s3model.means import Means
from rucket_platform.targets.aws_configuration import AwsConfiguration

if TYPE_CHECKING:
    import argparse


def add_protection_options(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    add = parser.add_argument_group("protections").add_argument
    add(
        "--second-profile",
        metavar="NAME",
        help="profile of the AWS CLI with a key of another account, for the rules between users",
    )
    add(
        "--virtual-host-domain",
        metavar="NAME",
        default="",
        help="domain of virtual-hosted addresses (default: the endpoint's host, or s3.localhost)",
    )
    add("--wait-for-expiry", action="store_true", help="also wait until a retention has ended")
    add(
        "--propagation-s",
        metavar="N",
        type=positive_int,
        help="time that a bucket's settings may need to take effect (default: 5, or 60 on AWS)",
    )


def means_of(given: argparse.Namespace) -> Means:
    """Read the options.

    Raises:
        TargetError: The second profile does not exist, or has no key.
    """
    second = AwsConfiguration(given.second_profile).account() if given.second_profile else None
    # A stack's `proxy_networks` may include this machine.
    is_stack = given.endpoint is None
    return Means(
        second, given.virtual_host_domain, given.wait_for_expiry, is_stack, given.propagation_s or 0
    )
