"""Prints the canary's configuration for the options of `rucketctl watch`, given as JSON."""

from __future__ import annotations

import argparse
import json
import sys
from itertools import permutations
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.stacks.declared_buckets import declared_buckets
from rucket_platform.stacks.outputs import read_outputs
from rucket_platform.targets.aws_configuration import AwsConfiguration
from rucket_platform.targets.selection import endpoint_target
from rucket_platform.targets.stack import stack_engine, target_of
from rucket_platform.tools.progress import Progress
from rucket_platform.topology.canary import BUCKET, PREFIX, user_name
from rucket_platform.topology.copies import CopyLink

if TYPE_CHECKING:
    from rucket_platform.targets.target import Account, Target


def _print_config(options: argparse.Namespace) -> ExitCode:
    given = options.given
    bucket = BUCKET if given["bucket"] is None else given["bucket"]
    prefix = PREFIX if given["prefix"] is None else given["prefix"]
    users, bundle = (Path(given[key]) if given[key] else None for key in ("users", "ca_bundle"))
    if given["stack"] is not None:
        config = _stack_config(given["stack"], bucket, prefix, bundle)
    else:
        endpoint, profile = given["endpoint"], given["aws_profile"]
        target = endpoint_target(
            endpoint,
            given["s3_region"],
            users,
            profile=profile,
            ca_bundle=bundle,
            addressing_style=given.get("addressing_style"),
        )
        config = {"regions": [_region("default", target, target.accounts[0])]}
    json.dump({"bucket": bucket, "prefix": prefix, **config}, sys.stdout)
    return ExitCode.PASSED


def _stack_config(stack: str, bucket: str, prefix: str, bundle: Path | None) -> dict[str, Any]:
    engine = stack_engine(stack, Progress(Console(stderr=True)))
    deployment = read_outputs(engine.outputs())
    names = [region.name for region in deployment.regions]
    directions = list(permutations(names, 2))
    if not deployment.replicates:
        buckets = [one for one in declared_buckets(engine.resources()) if one.name == bucket]
        names = [name for name in names if any(one.region == name for one in buckets)] or names
        links = {str(link) for one in buckets for link in one.links}
        directions = [pair for pair in directions if str(CopyLink(bucket, *pair)) in links]
    regions = []
    for name in names:
        target = target_of(stack, deployment, name)
        account = target.accounts[0]
        if bucket == BUCKET and prefix.startswith(PREFIX):
            account = next((one for one in target.accounts if one.name == user_name(name)), account)
        region = _region(name, target, account)
        if target.endpoint.startswith("https:") and (bundle or target.authority is None):
            region["authority"] = AwsConfiguration().authority(bundle)
        regions.append(region)
    return {"regions": regions, "directions": directions}


def _region(name: str, target: Target, account: Account) -> dict[str, Any]:
    return {
        "name": name,
        "endpoints": target.endpoints,
        "s3_region": target.s3_region,
        "access_key": account.access_key_id,
        "secret_key": account.secret_access_key,
        "token": account.session_token,
        "authority": target.authority,
        "proxy": target.connection().proxy,
        "addressing_style": target.addressing_style,
    }


if __name__ == "__main__":
    _parser = argparse.ArgumentParser()
    _parser.add_argument("given", type=json.loads)
    _parser.set_defaults(run=_print_config)
    sys.exit(run_command(_parser, None))
