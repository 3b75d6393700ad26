"""The command-line options that select a target. All test harnesses share them."""

from __future__ import annotations

import os
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import TargetError
from rucket_platform.targets.local_server import local_server
from rucket_platform.targets.reachability import check_reachable
from rucket_platform.targets.stack import stack_target
from rucket_platform.targets.target import Account, Target
from rucket_platform.targets.users_file import read_users_file

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Mapping

    from rucket_platform.targets.local_server import UserSpec
    from rucket_platform.tools.progress import Progress
    from rucket_platform.topology import SettingValue


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add --endpoint, --users, --s3-region, --stack and --region."""
    group = parser.add_argument_group(
        "target",
        "if you specify neither --endpoint nor --stack, a temporary Rucket server is started",
    )
    exclusive = group.add_mutually_exclusive_group()
    exclusive.add_argument("--endpoint", metavar="URL", help="any S3 server")
    exclusive.add_argument(
        "--stack", metavar="NAME|FILE", help="name or stack file of a deployed stack"
    )
    group.add_argument(
        "--users",
        metavar="FILE",
        type=Path,
        help="TOML file with the accounts to test with. Each [[users]] entry has a name, "
        "access_key and secret_key. By default, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are "
        "used",
    )
    group.add_argument(
        "--s3-region",
        metavar="NAME",
        default="us-east-1",
        help="S3 region name to use when signing requests",
    )
    group.add_argument(
        "--region",
        metavar="NAME",
        help=(
            "region of the stack to test. By default, a replicated stack is tested through its "
            "shared endpoint. If there is no shared endpoint, the first region is tested"
        ),
    )


@contextmanager
def selected_target(
    options: argparse.Namespace,
    progress: Progress,
    *,
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    users: tuple[UserSpec, ...] = (),
) -> Iterator[Target]:
    """Yield a reachable target for the options. A local server runs until the context exits.

    Args:
        options: The parsed options from `add_options`.
        progress: Reports slow steps.
        settings: The settings for a local server.
        users: The users to create on a local server, in addition to root.

    Raises:
        TargetError: The target does not respond or rejects the credentials.
        StackError: The stack is not deployed.
        SubstrateError: The local server did not start.
    """
    if options.endpoint is None and options.stack is None:
        with local_server(settings, users) as server:
            progress.log("starting a Rucket server for this run")
            yield server.start()
        return
    if options.stack is not None:
        target = stack_target(options.stack, options.region, progress)
    else:
        target = endpoint_target(options.endpoint, options.s3_region, options.users)
    check_reachable(target)
    yield target


def endpoint_target(endpoint: str, s3_region: str, users_file: Path | None) -> Target:
    """Return a target for an external server, with accounts from a file or the environment.

    Raises:
        TargetError: No accounts were given, or the users file is invalid.
    """
    if not endpoint.startswith(("http://", "https://")):
        raise TargetError(f"{endpoint} is not a URL. Use an endpoint such as http://127.0.0.1:9000")
    if users_file is not None:
        accounts = read_users_file(users_file)
    else:
        accounts = (_account_from_environment(),)
    return Target(endpoint, (endpoint.rstrip("/"),), s3_region, accounts)


def _account_from_environment() -> Account:
    try:
        return Account("main", os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
    except KeyError as error:
        raise TargetError(
            "credentials are required to test an endpoint. Pass --users FILE, or set "
            "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
        ) from error
