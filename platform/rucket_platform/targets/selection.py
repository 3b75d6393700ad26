"""The command-line options that select a target. All test harnesses share them."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.errors import TargetError
from rucket_platform.targets.aws_configuration import AwsConfiguration
from rucket_platform.targets.product import identify
from rucket_platform.targets.reachability import check_reachable
from rucket_platform.targets.target import Target
from rucket_platform.targets.users_file import read_users_file
lazy from rucket_platform.targets.local_server import local_server
lazy from rucket_platform.targets.stack import stack_target

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Mapping

    from rucket_platform.clients.connection import AddressingStyle
    from rucket_platform.clients.pacing import Pacer
    from rucket_platform.targets.local_server import UserSpec
    from rucket_platform.tools.progress import Progress
    from rucket_platform.topology import SettingValue

SERVER_OPTIONS = ("users", "region", "aws_profile", "ca_bundle", "product", "addressing_style")
"""The options that describe an existing server."""


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that select a server and its credentials."""
    group = parser.add_argument_group(
        "target",
        "if you specify neither --endpoint nor --stack, a temporary Rucket server is started",
    )
    exclusive = group.add_mutually_exclusive_group()
    exclusive.add_argument("--endpoint", metavar="URL", help="any S3 server")
    exclusive.add_argument(
        "--stack", metavar="NAME|FILE", help="name or stack file of a deployed stack"
    )
    add_access_options(group)


def add_access_options(group: argparse._ActionsContainer) -> None:
    """Add the options that say how to reach the selected server."""
    group.add_argument(
        "--users",
        metavar="FILE",
        type=Path,
        help="TOML file with the accounts to test with. Each [[users]] entry has a name, "
        "access_key and secret_key. By default, the credentials of the AWS CLI are used",
    )
    group.add_argument(
        "--aws-profile",
        metavar="NAME",
        help="AWS profile with the credentials, region and CA of --endpoint (default: AWS_PROFILE)",
    )
    group.add_argument(
        "--ca-bundle",
        metavar="FILE",
        type=Path,
        help="CA certificates in PEM format (default: AWS_CA_BUNDLE or the profile's ca_bundle)",
    )
    add_addressing_option(group)
    group.add_argument(
        "--product",
        metavar="TEXT",
        help="product and version to show in the report, if the server does not reveal them",
    )
    group.add_argument(
        "--s3-region",
        metavar="NAME",
        help="region for signing requests (default: AWS_REGION, the profile's, or us-east-1)",
    )
    group.add_argument(
        "--region",
        metavar="NAME",
        help=(
            "region of the stack to test. By default, a replicated stack is tested through its "
            "shared endpoint. If there is no shared endpoint, the first region is tested"
        ),
    )


def add_addressing_option(parser: argparse._ActionsContainer) -> None:
    """Add the option that says where a request names its bucket."""
    parser.add_argument(
        "--addressing-style",
        choices=("auto", "path", "virtual"),
        help="whether the path or the host name of --endpoint has the bucket (default: the "
        "profile's, or auto, which uses the path unless the store refuses that)",
    )


@contextmanager
def selected_target(
    options: argparse.Namespace,
    progress: Progress,
    *,
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    users: tuple[UserSpec, ...] = (),
    bucket: str | None = None,
    prefix: str = "",
    pacer: Pacer | None = None,
    program: Path | None = None,
) -> Iterator[Target]:
    """Yield a reachable target for the options. A local server runs until the context exits.

    Args:
        options: The parsed options from `add_options`.
        progress: Reports slow steps.
        settings: The settings for a local server.
        users: The users to create on a local server, in addition to root.
        bucket: The existing bucket that the run uses, if any. See `check_reachable`.
        prefix: The parent of the run's prefix in `bucket`.
        pacer: Limits the rate of the requests, including those of the check.
        program: The `rucket` program of a local server. By default, it is that of this package.

    Raises:
        TargetError: The target does not respond or rejects the credentials.
        StackError: The stack is not deployed.
        SubstrateError: The local server did not start.
    """
    target = external_target(options, progress)
    if target is None:
        with local_server(settings, users) as server:
            if program is not None:
                server.plan = replace(server.plan, command=(str(program.absolute()),))
            progress.log("starting a Rucket server for this run")
            yield identify(replace(server.start(), pacer=pacer))
        return
    yield identify(check_reachable(replace(target, pacer=pacer), bucket, prefix=prefix))


def external_target(options: argparse.Namespace, progress: Progress) -> Target | None:
    """Return the target of --endpoint or --stack, or None if neither option was given.

    Raises:
        TargetError: An option, the AWS configuration or the users file is invalid.
        StackError: The stack is not deployed.
    """
    given = vars(options)
    profile, ca_bundle = given.get("aws_profile"), given.get("ca_bundle")
    if options.stack is not None:
        if given.get("users"):
            progress.log("warning: --users is ignored, because --stack uses the stack's own keys")
        if given.get("s3_region"):
            progress.log("warning: --s3-region is ignored. Select a stack's region with --region.")
        if given.get("addressing_style"):
            progress.log("warning: --addressing-style is ignored, because a stack uses paths")
        target = stack_target(options.stack, options.region, progress, ca_bundle, profile)
    elif options.endpoint is not None:
        if given.get("region"):
            progress.log("warning: --region is ignored. Set an endpoint's region with --s3-region.")
        target = endpoint_target(
            options.endpoint,
            options.s3_region,
            options.users,
            profile=profile,
            ca_bundle=ca_bundle,
            addressing_style=given.get("addressing_style"),
        )
    else:
        # Otherwise, a gate would pass for a temporary server instead of the intended server.
        for name in SERVER_OPTIONS:
            if given.get(name):
                raise TargetError(
                    f"--{name.replace('_', '-')} describes an existing server. Select that server "
                    "with --endpoint or --stack."
                )
        return None
    return replace(target, product=given.get("product") or "")


def endpoint_target(
    endpoint: str,
    s3_region: str | None,
    users_file: Path | None,
    *,
    profile: str | None = None,
    ca_bundle: Path | None = None,
    addressing_style: AddressingStyle | None = None,
) -> Target:
    """Return a target for an external server. The AWS configuration supplies missing values.

    Raises:
        TargetError: There are no credentials, or the endpoint or a file is invalid.
    """
    if "@" in endpoint:
        raise TargetError("the endpoint must not contain credentials, because reports show it")
    if {"?", "#"} & {*endpoint}:
        raise TargetError("the endpoint must not contain ? or #. Pass only the URL of the service.")
    if not _is_url(endpoint):
        raise TargetError(f"{endpoint} is not a URL. Use an endpoint such as http://127.0.0.1:9000")
    configuration = AwsConfiguration(profile)
    return Target(
        endpoint,
        (endpoint.rstrip("/"),),
        s3_region or configuration.region(),
        (configuration.account(),) if users_file is None else read_users_file(users_file),
        authority=configuration.authority(ca_bundle) if endpoint.startswith("https:") else None,
        addressing_style=addressing_style or configuration.addressing_style(),
    )


def _is_url(text: str) -> bool:
    try:
        url = urlsplit(text)
        return text.startswith(("http://", "https://")) and bool(url.hostname) and url.port != 0
    except ValueError:
        return False
